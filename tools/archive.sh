#!/bin/bash
# Builds self-contained tarballs from this checkout. Their program is linked statically, so it runs on any Linux.
#
#   tools/archive.sh DIRECTORY [x86_64] [aarch64]      without an architecture, builds both
#
# Writes synaxis-VERSION-linux-ARCHITECTURE.tar.gz and SHA256SUMS into DIRECTORY. Needs Debian, and installs missing
# tools. The same sources and Debian packages give the same bytes. SOURCE_DATE_EPOCH sets the time of the files, which
# by default is that of the last commit.
set -euo pipefail
umask 022
export LC_ALL=C
checkout=$(realpath "$(dirname "$0")/..")

usage() { sed -n '2,/^set /s/^# \{0,1\}//p' "$0" && exit "$1"; }
say() { printf 'tarball: %s\n' "$*" >&2; }

# Runs a command, and prints the end of its output only if it fails.
quietly() {
    "$@" >>"$work/log" 2>&1 || { tail -40 "$work/log" >&2 && say "$1 failed (log: $work/log)" && exit 1; }
}

# Builds the program, and installs it with its manual pages, units and examples into $work/files.
build() {
    quietly meson setup "$work/build" "$checkout" --cross-file "$work/sysroot/cross.ini" --prefix /usr/local \
        --strip --prefer-static -Dstatic=true -Dtests=disabled
    quietly meson install -C "$work/build" --destdir "$work/files"
}

# Copies the licences of the linked libraries into the directory $1, and lists their versions there.
add_licences() {
    local package text
    mkdir "$1"
    grep -E "^($("$checkout/tools/setup.sh" -l libraries | tr ' ' '|')libgcc-[0-9]+-dev) " "$work/sysroot/packages" >"$work/versions"
    while read -r package _; do
        cp "$work/sysroot/usr/share/doc/$package/copyright" "$1/$package"
    done <"$work/versions"
    # Debian's copyright files refer to the texts of the common licences instead of including them.
    grep -Eoh '/usr/share/common-licenses/[A-Za-z0-9.-]*[A-Za-z0-9]' "$1"/* | sort -u | while read -r text; do
        cp "$text" "$1/"
    done
    cat - "$work/versions" >"$1/README" <<END
The program is linked statically with libraries from the Debian packages below. This directory has their licences.
Debian keeps the sources of these versions in its snapshot archive. To link with another version of a library, use the
sources of Synaxis and tools/archive.sh.

END
}

# Builds the tarball of the architecture $1. The work directory has a fixed path, so that ccache can reuse its results.
make_tarball() {
    local version name
    work=$checkout/.run/archive-$1
    rm -rf "$work"
    "$checkout/tools/sysroot.sh" "$1" "$work/sysroot"
    say "building for $1, which takes several minutes (log: $work/log)"
    build
    version=$(sed -n "s/^  version : '\(.*\)',$/\1/p" "$checkout/meson.build")
    name=synaxis-$version-linux-$1
    mv "$work/files/usr/local" "$work/$name"
    add_licences "$work/$name/share/doc/synaxis/licenses"
    tar -c -C "$work" --sort=name --owner=0 --group=0 --numeric-owner --mode=u+w,go=rX --mtime="@$SOURCE_DATE_EPOCH" \
        "$name" | gzip -9n >"$work/$name.tar.gz"
    mv "$work/$name.tar.gz" "$out/"
    rm -rf "$work"
}

case "${1:-}" in
-h | --help) usage 0 ;;
'' | -*) usage 2 ;;
esac
out=$(realpath -m "$1")
shift
[ $# -gt 0 ] || set -- x86_64 aarch64
for arch in "$@"; do
    [[ $arch = x86_64 || $arch = aarch64 ]] || usage 2
done
: "${SOURCE_DATE_EPOCH:=$(git -C "$checkout" log -1 --format=%ct 2>/dev/null || stat -c %Y "$checkout/meson.build")}"
mkdir -p "$out"
for arch in "$@"; do
    make_tarball "$arch"
done
cd "$out"
sha256sum synaxis-*-linux-*.tar.gz | tee SHA256SUMS
