# shellcheck shell=bash
# Helpers for the checks: fresh Debian machines with a real systemd, made of namespaces.
#
# A check first fetches what it needs, and then calls `isolate`. From there on it has its own processes, mounts and
# network, so nothing outlives it and no packet leaves it. Servers are installed only in the machines.
set -euo pipefail
repo=$(realpath "$(dirname "$0")/../..")
cache=${CARGO_TARGET_DIR:-$repo/target}/check
export DEBIAN_FRONTEND=noninteractive LC_ALL=C.UTF-8
declare -A init launcher

fail() { echo "FAILED: $*" >&2; exit 1; }
step() { printf '%4d s  %s\n' "$SECONDS" "$*"; }
same() { [[ $1 == "$2" ]] || fail "line ${BASH_LINENO[0]}: expected '$2', found '$1'"; }
trap 'echo "FAILED: line $LINENO: $BASH_COMMAND" >&2' ERR
((EUID == 0)) || fail "run this check as root"

# Repeats a command until it succeeds, for two minutes at most.
eventually() {
    local end=$((SECONDS + 120))
    until "$@" &>/dev/null; do
        ((SECONDS < end)) || { "$@"; return; }
        sleep 0.3
    done
}

# Installs tools on this machine.
need() {
    dpkg -s "$@" &>/dev/null && return
    apt-get -o DPkg::Lock::Timeout=300 update -qq
    apt-get -o DPkg::Lock::Timeout=300 install -y -qq --no-install-recommends "$@" >/dev/null
}

# image NAME PACKAGE...: makes a minimal Debian with these packages in $cache/NAME, unless it is there.
image() {
    local at=$cache/$1
    [[ -d $at ]] && return
    need debootstrap iproute2
    mkdir -p "$cache"
    rm -rf "$at.part"
    if [[ $1 == base ]]; then
        debootstrap --variant=minbase --include=systemd,systemd-sysv,dbus,iproute2,curl,ca-certificates bookworm "$at.part" >/dev/null
    else
        image base
        cp -a "$cache/base" "$at.part"
        cp /etc/hosts /etc/resolv.conf "$at.part/etc"
        unshare --pid --fork --root "$at.part" --mount-proc \
            apt-get install -y -qq --no-install-recommends -o DPkg::Options::=--force-unsafe-io "${@:2}" >/dev/null
    fi
    chroot "$at.part" apt-get clean
    mv "$at.part" "$at"
}

# Runs the check again in namespaces of its own, with the folder $work. Pass the check's arguments.
isolate() {
    if (($$ != 1)); then
        work=$(mktemp -d)
        cgroup=$(findmnt -fnt cgroup2 -o TARGET)$(sed -n 's/^0:://p' /proc/self/cgroup)/baton-check-$$
        mkdir "$cgroup"
        trap 'rm -rf "$work"; find "$cgroup" -depth -type d -delete' EXIT
        work=$work cgroup=$cgroup unshare --net --pid --mount-proc --kill-child "$0" "$@" || exit
        echo "ok: $(basename "$0")"
        exit
    fi
    trap 'exit 130' INT TERM
    mount -t tmpfs tmpfs /run
    ip link set lo up
    ip link add lan up type bridge
    ip address add 10.0.0.254/8 dev lan
}

# machine NAME IMAGE ADDRESS: makes a machine. Its files are in $work/NAME.
machine() {
    mkdir "$work/$1"{,.upper,.work}
    mount -t overlay overlay -o "lowerdir=$cache/$2,upperdir=$work/$1.upper,workdir=$work/$1.work" "$work/$1"
    echo "$1" >"$work/$1/etc/hostname"
    echo "127.0.0.1 localhost $1" >"$work/$1/etc/hosts"
    : >"$work/$1/etc/resolv.conf"
    ip netns add "$1"
    ip link add "$1" up master lan type veth peer eth0 netns "$1"
    ip -n "$1" address add "$3/8" dev eth0
    ip -n "$1" link set eth0 up
    ip -n "$1" link set lo up
}

# Starts machines, and waits until they have booted.
boot() {
    local name
    for name; do
        (
            echo 0 >"$(mktemp -d -p "$cgroup")/cgroup.procs"
            exec nsenter --net="/run/netns/$name" unshare --mount --uts --ipc --cgroup --pid --kill-child \
                "$repo/deploy/check/init" "$work/$name"
        ) &
        launcher[$name]=$!
    done
    for name; do
        eventually pgrep -xP "${launcher[$name]}" systemd
        init[$name]=$(pgrep -P "${launcher[$name]}")
        eventually on "$name" 'systemctl is-system-running | grep -E "running|degraded"'
    done
}

# on NAME LINES: runs shell lines on a machine, as root in /root, up to the first that fails.
on() {
    nsenter --all --target "${init[$1]}" env -i HOME=/root PATH=/usr/sbin:/usr/bin DEBIAN_FRONTEND=noninteractive bash -ec "cd; $2"
}

# Shuts a machine down. systemd would wait 90 s for a unit that hangs.
shut_down() {
    local began=$SECONDS
    kill -RTMIN+4 "${init[$1]}"
    wait "${launcher[$1]}" || true
    ((SECONDS - began < 30)) || fail "the shutdown of $1 took $((SECONDS - began)) s"
}

crash() {
    kill -KILL "${init[$1]}"
    wait "${launcher[$1]}" 2>/dev/null || true
}

# recipe FILE HEADING: prints the shell blocks below a heading of a document. Checks run the very lines that people read.
recipe() {
    awk -v heading="$2" '/^```/ { code = !code; shell = /sh$/; next }
        !code && sub(/^#+ /, "") { here = $0 == heading }
        here && shell { print; found = 1 }
        END { if (!found) print "echo no such recipe >&2; false" }' "$repo/$1"
}

# cluster BINARY: runs three nodes without machines. $node has their processes.
# The pages are at the ports 7411, 7421 and 7431.
cluster() {
    local n
    export BATON_CLUSTER=127.0.0.1:7410 BATON_SECRET_FILE=$work/secret
    "$1" secret new >/dev/null
    for n in 1 2 3; do start_node "$1" $n; done
    "$1" status --wait 60 &>/dev/null
}

# start_node BINARY NUMBER: starts a node of that cluster, in its old folder if it has one.
start_node() {
    "$1" node --id "$2" --data "$work/node$2" --no-announce --regions 1=us-west,2=us-west,3=ireland \
        --peers 1=127.0.0.1:7410,2=127.0.0.1:7420,3=127.0.0.1:7430 &>>"$work/node$2.log" &
    # shellcheck disable=SC2034
    node[$2]=$!
}

# mounts BINARY: mounts that cluster at /mnt/web and /mnt/backup. The first mount has its metrics at port 7402.
mounts() {
    mount -t tmpfs tmpfs /mnt
    mkdir /mnt/{web,backup}
    "$1" mount 127.0.0.1:7410 /mnt/web --background --metrics 127.0.0.1:7402 >/dev/null
    "$1" mount 127.0.0.1:7420 /mnt/backup --background >/dev/null
}
