#!/bin/bash
# Unpacks the Debian libraries that Synaxis needs on one architecture into a directory, and writes a Meson cross file.
#
#   tools/sysroot.sh x86_64|aarch64 DIRECTORY
#   meson setup build-arm64 --cross-file DIRECTORY/cross.ini
#
# The packages come from this machine's apt sources, through a private apt state, so dpkg needs no foreign architecture.
# Programs of another architecture run under qemu-user, with DIRECTORY/run. Remove DIRECTORY to get newer packages.
set -euo pipefail
tools=$(dirname "$(realpath "$0")")

usage() { sed -n '2,/^set /s/^# \{0,1\}//p' "$0" && exit "$1"; }
die() { printf 'sysroot: %s\n' "$*" >&2 && exit 1; }

private_apt() { apt-get -q -c "$work/apt.conf" "$@" >>"$work/log" 2>&1; }

# Downloads the libraries and their dependencies into $work/archives.
download() {
    mkdir -p "$work"/{lists,archives}/partial
    touch "$work/status"
    cat >"$work/apt.conf" <<END
#clear APT::Architectures;
#clear APT::Update::Post-Invoke;
#clear APT::Update::Post-Invoke-Success;
APT::Architecture "$debian_arch";
APT::Architectures { "$debian_arch"; };
APT::Sandbox::User "$(id -un)";
Acquire::Languages "none";
Dir::Cache "$work";
Dir::State "$work";
Dir::State::status "$work/status";
END
    private_apt update || true # A broken third-party source matters only if a package is then missing.
    # shellcheck disable=SC2046
    private_apt satisfy -y --download-only --no-install-recommends $("$tools/setup.sh" -l libraries test-libraries) ||
        { tail "$work/log" >&2 && die "this machine's apt sources do not offer the libraries for $debian_arch"; }
}

# Unpacks the packages into $work/root, and lists their versions in its file "packages".
unpack() {
    local package link
    mkdir -p "$work/root/usr/lib" "$work/root/usr/lib64"
    ln -s usr/lib usr/lib64 "$work/root/"
    for package in "$work"/archives/*.deb; do
        dpkg-deb --fsys-tarfile "$package" | tar -x --keep-directory-symlink -C "$work/root"
        # shellcheck disable=SC2016
        dpkg-deb --show --showformat '${Package} ${Version}\n' "$package" >>"$work/root/packages"
    done
    # An absolute link would lead out of the directory, to a library of this machine.
    find "$work/root" -type l -lname '/*' | while read -r link; do
        ln -sfnr "$work/root$(readlink "$link")" "$link"
    done
}

write_runner() {
    if [ "$arch" = "$(uname -m)" ]; then
        printf '#!/bin/sh\nexec "$@"\n'
    else
        printf '#!/bin/sh\nexec qemu-%s -L "%s" "$@"\n' "$arch" "$sysroot"
    fi >"$sysroot/run"
    chmod +x "$sysroot/run"
}

# -B and -L make the linker prefer the C library of the sysroot to that of the cross compiler, which gets no security updates.
write_cross_file() {
    local triplet=$arch-linux-gnu tool
    local libraries=$sysroot/usr/lib/$triplet
    cat <<END
[host_machine]
system = 'linux'
cpu_family = '$arch'
cpu = '$arch'
endian = 'little'

[properties]
sys_root = '$sysroot'
pkg_config_libdir = ['$libraries/pkgconfig', '$sysroot/usr/lib/pkgconfig', '$sysroot/usr/share/pkgconfig']

[binaries]
c = [$(! command -v ccache >/dev/null || echo "'ccache', ")'$triplet-gcc', '--sysroot=$sysroot', '-B$libraries', '-L$libraries']
ar = '$triplet-gcc-ar'
pkgconfig = 'pkg-config'
pkg-config = 'pkg-config'
exe_wrapper = '$sysroot/run'
END
    for tool in ld nm objcopy strip; do
        echo "$tool = '$triplet-$tool'"
    done
}

case "$#:${1:-}" in
2:x86_64) debian_arch=amd64 ;;
2:aarch64) debian_arch=arm64 ;;
1:-h | 1:--help) usage 0 ;;
*) usage 2 ;;
esac
arch=$1 sysroot=$(realpath -m "$2")
"$tools/setup.sh" "$([ "$arch" = "$(uname -m)" ] && echo toolchain || echo cross)"
if [ ! -f "$sysroot/packages" ]; then
    [ -z "$(ls -A "$sysroot" 2>/dev/null)" ] || die "$sysroot is not empty and is not a sysroot: choose another directory"
    echo "sysroot: fetching the libraries for $debian_arch into $sysroot" >&2
    mkdir -p "$(dirname "$sysroot")"
    work=$(mktemp -d "$sysroot.XXXXXX")
    trap 'rm -rf "$work"' EXIT
    download
    unpack
    mv -T "$work/root" "$sysroot"
fi
[ -d "$sysroot/usr/lib/$arch-linux-gnu" ] || die "$sysroot is the sysroot of another architecture: choose another directory"
write_runner
write_cross_file >"$sysroot/cross.ini"
