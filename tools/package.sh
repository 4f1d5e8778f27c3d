#!/bin/bash
# Builds the Debian packages from this checkout, including uncommitted changes to tracked files.
#
#   tools/package.sh DIRECTORY      writes the packages synaxis, libsynaxis0 and libsynaxis-dev, debug symbols and the source
#
# `tools/setup.sh package` installs the required tools. debian/control lists the build dependencies.
set -euo pipefail
cd "$(dirname "$0")/.."
case "$#${1:-}" in
1-*) sed -n '2,6s/^# \{0,1\}//p' "$0" && exit 0 ;;
1*) ;;
*) sed -n '2,6s/^# \{0,1\}//p' "$0" && exit 2 ;;
esac
tools/setup.sh package
mkdir -p "$1"
out=$(cd "$1" && pwd)
version=$(dpkg-parsechangelog -S Version)

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
tree=$work/synaxis-$version
mkdir "$tree"
# Copy the tracked files from the working tree, which includes uncommitted changes and excludes build output.
git ls-files -z | while IFS= read -r -d '' name; do [ ! -e "$name" ] || printf '%s\0' "$name"; done | tar -c --null -T - | tar -x -C "$tree"
(cd "$tree" && dpkg-buildpackage --no-sign "-j$(nproc)") >"$work/log" 2>&1 || { tail -40 "$work/log" && exit 1; }
rm -r "$tree"
mv "$work"/*synaxis* "$out/"
ls "$out"/{synaxis,libsynaxis0,libsynaxis-dev}_"$version"_*.deb
