#!/bin/sh
# Copies machines' folders to them with ssh, as root, and runs their install scripts. synaxis init wrote this script.
#
#   push [--force] [NAME...]      the default is all machines: first the nodes, then the standbys, then the gateways
#
# It stops at the first failure, and leaves no copy of a folder behind. --force is passed on to install.
set -eu
cd "$(dirname "$0")"

force=''
[ "${1:-}" != --force ] || { force=--force && shift; }

host_of() {
    awk -F '[ @]' -v name="$1" '$2 == name { print $3 }' machines
}

names=${*:-$(for role in node standby gateway; do sed -n "s/^$role \(.*\)@.*/\1/p" machines; done)}
for name in $names; do
    [ "$(host_of "$name")" ] || { echo "push: $name is not listed in $PWD/machines. Add it with synaxis init." >&2 && exit 2; }
done
receive="set -e; dir=\$(mktemp -d); trap 'rm -r \$dir' EXIT; mkdir \$dir/f; tar -C \$dir/f -xmf -; sh \$dir/f/install $force"
for name in $names; do
    # shellcheck disable=SC2029 # The remote shell is meant to get this text.
    tar -C "$name" -cf - . | ssh "root@$(host_of "$name")" "$receive" || {
        echo "push: $name was not installed, nor any machine after it. Repeat this command, or name the others." >&2
        exit 1
    }
done
