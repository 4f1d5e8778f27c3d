#!/bin/sh
# Copies the licences of the libraries that an ordinary build links statically, for the image and the Debian package.
#
#   tools/licenses.sh DIRECTORY
#
# The shared libraries come with their own packages. tools/archive.sh collects the licences of a fully static program.
set -eu
case "$#${1:-}" in
1[!-]*) ;;
*) sed -n '2,/^set /s/^# \{0,1\}//p' "$0" && exit 2 ;;
esac
packages="liblua5.1-0-dev lua-cjson-dev lua-bitop-dev"
pkg-config --exists libllhttp || packages="$packages node-llhttp"
for package in $packages; do
    install -D -m 644 "/usr/share/doc/$package/copyright" "$1/$package"
done
