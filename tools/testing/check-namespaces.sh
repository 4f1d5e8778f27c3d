#!/bin/sh
# Checks whether tests can isolate processes here. Exits with 0 if so; otherwise prints the reason on one line and exits with 1.
#
# Being root is not enough: a chroot whose root is not a mount point and an unprivileged container both refuse namespaces.
refuse() { echo "$1" && exit 1; }

[ "$(id -u)" -eq 0 ] || refuse "only root can create namespaces"
for tool in unshare ip; do
    command -v $tool >/dev/null || refuse "$tool is not installed (tools/setup.sh test installs it)"
done
error=$(unshare --mount --net --uts --pid --fork --mount-proc sh -ec '
    mount -t sysfs sysfs /sys
    ip link add probe type bridge
    ip link add left type veth peer name right' 2>&1) ||
    refuse "this system does not offer namespaces, as in a chroot or an unprivileged container ($(echo "$error" | head -1))"
