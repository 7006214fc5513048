#cloud-config
# The user data of every instance. An instance whose address is in the list becomes that node. Every instance mounts the
# tree at /mnt/baton. README.md, beside this file, fills in the words between @ signs.
write_files:
  - path: /usr/local/sbin/baton-first-boot
    permissions: "0700"
    content: |
      #!/bin/bash
      set -euo pipefail
      package='@PACKAGE@'
      sha256=@SHA256@
      nodes=(@NODES@) # each is ADDRESS=REGION

      curl -fsSL --retry 10 --retry-all-errors -o /var/cache/baton.deb "$package"
      echo "$sha256  /var/cache/baton.deb" | sha256sum --check
      apt-get -o DPkg::Lock::Timeout=300 install -y --no-install-recommends /var/cache/baton.deb

      addresses=("${nodes[@]%=*}")
      for n in "${!nodes[@]}"; do
          echo "peers.$((n + 1)) = \"${addresses[n]}:7400\""
          echo "regions.$((n + 1)) = \"${nodes[n]#*=}\""
          if [[ $(ip address show to "${addresses[n]}") ]]; then echo "id = $((n + 1))"; fi
      done >>/etc/baton/node.toml
      # The node starts when it has the secret. That is no part of the user data, which every local user can read.
      if grep -q '^id' /etc/baton/node.toml; then systemctl enable baton-node; fi

      mkdir -p /mnt/baton
      baton mount --fstab "$(IFS=,; echo "${addresses[*]}")" /mnt/baton >>/etc/fstab
      systemctl daemon-reload
runcmd:
  - [/usr/local/sbin/baton-first-boot]
