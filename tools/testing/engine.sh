#!/bin/bash
# Runs a command with a Docker engine: the host's if one is running, and otherwise a temporary one from Debian.
#
#   tools/testing/engine.sh COMMAND [ARGUMENT...]
#
#   tools/testing/engine.sh bash                    opens a shell for trying Compose by hand
#
# A temporary engine needs root on Debian 12. Its processes, mounts, network and firewall rules are in namespaces that
# end with the command, and it publishes ports on the command's loopback interface. The host sees none of this, and
# nothing remains afterwards.
# The exit code is the command's, or 77 if no engine can run here; the last line of output then gives the reason.
# shellcheck disable=SC2317 # functions are called from a trap and from another shell
set -euo pipefail
tools=$(cd "$(dirname "$0")/.." && pwd)
export engine=$tools/../.run/tools/engine # unpacked by tools/setup.sh

skip() { printf 'engine: %s\n' "$*" >&2 && exit 77; }

[ $# -gt 0 ] || { sed -n '2,11s/^# \{0,1\}//p' "$0" && exit 2; }
if timeout 10 docker info >/dev/null 2>&1; then
    exec "$@"
fi
[ "$(id -u)" -eq 0 ] || skip "no Docker engine runs here, and only root can start one"
refused=$("$tools/testing/check-namespaces.sh") || skip "no Docker engine runs here, and one of its own cannot be isolated: $refused"
[ -c /dev/net/tun ] || skip "no Docker engine runs here, and one of its own has no network without /dev/net/tun"
"$tools/setup.sh" engine || skip "no Docker engine runs here, and Debian's cannot be installed"

export scratch=''
# Removes the control groups and the directory that a temporary engine leaves after its namespaces have ended.
remove() {
    find /sys/fs/cgroup -depth -type d -path "*/$(basename "$1")*" -exec rmdir {} + 2>/dev/null || true
    rm -rf --one-file-system "$1"
}

clean_up() {
    running=$(jobs -pr)
    # shellcheck disable=SC2086
    [ -z "$running" ] || { kill -KILL $running && wait; } 2>/dev/null || true
    remove "$scratch"
}

# Runs as the first process in the namespaces. It starts dockerd and then runs the command.
boot() {
    set -eu
    ip link set lo up
    mount -t tmpfs -o mode=755 run /run # hides the sockets of the host's Docker and containerd
    resolv=$(readlink -m /etc/resolv.conf)
    mkdir -p "$(dirname "$resolv")" && touch "$resolv"
    echo "nameserver 10.0.2.3" >/run/resolv.conf # slirp4netns forwards this address to the host's resolver
    mount --bind /run/resolv.conf "$resolv"
    # Hide AppArmor, because dockerd would otherwise load a profile for the whole host.
    [ ! -d /sys/kernel/security/apparmor ] || mount -t tmpfs none /sys/kernel/security
    until ip route | grep -q default; do sleep 0.05; done
    export PATH=$engine/usr/bin:$engine/usr/sbin:$PATH DOCKER_HOST=unix://$scratch/docker.sock
    dockerd --host "$DOCKER_HOST" --data-root "$scratch/data" --exec-root /run/docker --pidfile /run/docker.pid --exec-opt native.cgroupdriver=cgroupfs \
        --cgroup-parent "/$(basename "$scratch")" --userland-proxy-path "$engine/usr/sbin/docker-proxy" >"$scratch/log" 2>&1 &
    daemon=$!
    until docker info >/dev/null 2>&1; do
        kill -0 "$daemon" 2>/dev/null || { grep -v level=info "$scratch/log" | tail -3 >&2; echo "engine: Debian's dockerd does not start here" >&2; return 77; }
        sleep 0.1
    done
    set +e
    "$@"
}
export -f boot

place=${TMPDIR:-/var/tmp}/synaxis-engine
for left in "$place".*; do # clean up after earlier runs that were killed
    [ ! -d "$left" ] || kill -0 "$(cut -d. -f2 <<<"${left#"${place%/*}/"}")" 2>/dev/null || remove "$left"
done
scratch=$(mktemp -d "$place.$$.XXXXXX")
trap clean_up EXIT
trap 'exit 130' INT
trap 'exit 143' TERM HUP
setpriv --pdeathsig KILL unshare --mount --pid --net --ipc --fork --kill-child --mount-proc bash -c 'boot "$@"' boot "$@" <&0 &
child=$!
while [ "$(readlink /proc/$child/ns/net)" = "$(readlink /proc/self/ns/net)" ]; do sleep 0.01; done
setpriv --pdeathsig KILL slirp4netns --configure --mtu=65520 --disable-host-loopback $child tap0 >/dev/null 2>"$scratch/slirp" &
code=0
wait $child || code=$?
exit $code
