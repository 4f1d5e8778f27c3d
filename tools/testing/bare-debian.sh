#!/bin/bash
# Installs a minimal Debian into an empty directory, with the same apt mirrors and proxy as the host.
#
#   tools/testing/bare-debian.sh DIRECTORY [PACKAGE,... [RELEASE]]      RELEASE is bookworm (Debian 12) by default
#
# Needs root on Debian. Each set of packages is fetched once and kept in ~/.cache/bare-debian (or $XDG_CACHE_HOME).
set -euo pipefail
root=$1 packages=${2:-} release=${3:-bookworm}

die() { printf 'bare-debian: %s\n' "$*" >&2 && exit 2; }

[ "$(id -u)" -eq 0 ] || die "only root can make one"
"$(dirname "$0")/../setup.sh" fresh
host_release=$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)
sources=$(apt-get indextargets --format "deb \$(REPO_URI) \$(RELEASE) \$(COMPONENT)" 'Created-By: Packages' 'Origin: Debian' |
    sed "s/ $host_release/ $release/")
mirror=$(awk -v release="$release" '$3 == release { print $2; exit }' <<<"$sources")
[ -n "$mirror" ] || die "apt knows no mirror of $release here: apt-get update"

bare=${XDG_CACHE_HOME:-$HOME/.cache}/bare-debian/$release${packages:+-$packages}.tar
if [ -f "$bare" ]; then
    tar -C "$root" -xpf "$bare"
else
    echo "bare-debian: making a bare $release, once" >&2
    eval "$(apt-config shell http_proxy Acquire::http::Proxy)" && export http_proxy
    # A private mount namespace ensures that debootstrap leaves no mounts behind.
    unshare --mount --pid --fork --kill-child --mount-proc debootstrap --variant=minbase ${packages:+"--include=$packages"} "$release" "$root" "$mirror" >&2
    mkdir -p "$(dirname "$bare")"
    tar -C "$root" --exclude='./dev/*' --exclude='*.deb' -cf "$bare.$$" . && mv "$bare.$$" "$bare"
fi
chmod 755 "$root" # mktemp creates mode 700, but all users need access to /
echo "$sources" >"$root/etc/apt/sources.list"
apt-config dump | grep -E '^Acquire::(https?|Check)' >"$root/etc/apt/apt.conf.d/90host" || true
cp -r /usr/local/share/ca-certificates "$root/usr/local/share/" # includes the proxy's CA, if there is one
