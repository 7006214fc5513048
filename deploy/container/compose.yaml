# Three nodes on one machine. The addresses are fixed, so that the host can mount the tree. As root:
#
#     docker load -i baton-*-image-*.tar
#     baton secret new secret && chown 740 secret
#     docker compose up -d
#     baton mount 10.74.0.11 /mnt/baton --background --secret secret
#
# The page is at http://10.74.0.11:7401/. Other containers get the tree as a volume: -v /mnt/baton:/data.
x-node: &node
  image: localhost/baton:0.1.0
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  secrets: [baton]
  security_opt: [no-new-privileges]
  entrypoint:
    - baton
    - node
    - --data=/var/lib/baton
    - --secret=/run/secrets/baton
    - --peers=1=10.74.0.11:7400,2=10.74.0.12:7400,3=10.74.0.13:7400

services:
  node1:
    <<: *node
    command: [--id=1, "--metrics=10.74.0.11:7401"]
    volumes: ["node1:/var/lib/baton"]
    networks: { nodes: { ipv4_address: 10.74.0.11 } }
  node2:
    <<: *node
    command: [--id=2, "--metrics=10.74.0.12:7401"]
    volumes: ["node2:/var/lib/baton"]
    networks: { nodes: { ipv4_address: 10.74.0.12 } }
  node3:
    <<: *node
    command: [--id=3, "--metrics=10.74.0.13:7401"]
    volumes: ["node3:/var/lib/baton"]
    networks: { nodes: { ipv4_address: 10.74.0.13 } }

secrets: { baton: { file: ./secret } }

volumes: { node1: {}, node2: {}, node3: {} }

networks:
  nodes:
    ipam: { config: [{ subnet: 10.74.0.0/24 }] }
