#!/bin/sh
# Checks what a step needs, and installs with apt what is missing. Exits with 1 if the system cannot provide it.
#
#   tools/setup.sh [-n | -l] STEP...      -n only prints what is missing, and -l all packages
#
#   run         what ./run needs: compiler, build system, libraries and curl; also redis-cli, if it can be installed
#   test        everything that ./test --full needs. ./test itself asks only for those of these steps that its selection needs:
#     unit        the compiler, the libraries and cmocka
#     lint        the linters
#     process     what most process tests use: a Redis server, redis-py and system tools
#     drivers     Node.js and Celery
#     more-drivers  Go, and further libraries written for Redis
#     job-queues  RQ, Sidekiq, Symfony and Laravel, with Ruby and PHP (BullMQ and Celery come with drivers)
#     frameworks  FastAPI, uvicorn, gunicorn, uWSGI, gevent and pytest, in which the Python library is tested
#     recent-python  a Python with a recent redis-py, which has a client-side cache, and with Django 6 and OpenTelemetry
#     prometheus  Prometheus and promtool
#     browser     Chromium and its driver, for the console
#     lintian     the checker of Debian packages
#     debhelper   the tool that configures the build of the Debian package
#     helm        Helm, for the chart
#     rclone      rclone, which ships an archive
#     compose     Docker Compose, which checks the Compose files without an engine
#     site        MkDocs, which builds the manual as a site
#     wheel       pip and setuptools, which build and install the Python library
#   kubernetes  what ./test --long kubernetes needs besides Helm: the API server, the controller manager, kubectl and etcd
#   bench       Valkey and a recent Redis, which the benchmarks compare with
#   package     the compiler and libraries, and what tools/package.sh needs
#   toolchain   what tools/sysroot.sh needs: the compiler and the build system
#   cross       the same for the other architecture, with qemu-user
#   libraries, test-libraries  the libraries alone, which tools/sysroot.sh fetches
#   archive     what the test of the tarballs needs: BusyBox, dnsmasq and OpenSSL's command line
#   clang       the second compiler
#   ccache      a compiler cache, which Meson uses for the build folders that it creates from then on
#   fuzz        clang with libFuzzer
#   diagrams    Graphviz and mscgen, with which tools/docs/diagrams.sh draws the diagrams of the manual
#   fresh       what tools/fresh-machine.sh needs: debootstrap
#   engine      what tools/testing/engine.sh needs: Docker's engine, unpacked into .run/tools, and Compose
#
# The name of the distribution does not matter. What the build needs may come from any source, and a missing package is
# chosen from those that apt offers. "a|b" stands for the first of these packages that it offers.
# The script needs root or sudo only when something must be installed.
# Prometheus and Docker's engine are unpacked into .run/tools, because installing Debian's packages would start a daemon. What the console is tested with
# comes there from npm, and Chromium and libraries written for Redis from Debian; without them the tests that need them are skipped.
# Helm, Kubernetes and recent-python come there from conda-forge, if micromamba is installed; otherwise their tests are skipped too.
# So do Valkey and Redis for the benchmarks, which otherwise use Debian's Redis.
set -eu
root=$(cd "$(dirname "$0")/.." && pwd)

# Debian 12 has llhttp only as C sources, in node-llhttp. Later releases have a library instead.
libraries="libc6-dev libuv1-dev libjansson-dev libmpack-dev libzstd-dev libssl-dev libsodium-dev libhiredis-dev
libjemalloc-dev liblua5.1-0-dev lua-cjson-dev lua-bitop-dev libllhttp-dev|node-llhttp liblzf-dev zlib1g-dev"
toolchain="gcc meson ninja-build pkg-config python3"
run_packages="$toolchain $libraries curl"
test_libraries="libcmocka-dev libmsgpack-dev"
lint_packages="clang-format clang-tidy cppcheck shellcheck flake8 mypy librabbitmq-dev" # clang-tidy needs the headers that bench/ includes.
process_packages="redis-tools ca-certificates curl git python3-redis python3-jsonschema iproute2 util-linux procps tini tzdata"
go_packages="golang-go golang-github-gomodule-redigo-dev"
libraries_of_redis="python3-django-redis python3-flask-limiter golang-gopkg-redis.v5-dev"
job_queue_libraries="python3-rq ruby-sidekiq php-cli php-redis php-symfony-lock php-symfony-messenger php-symfony-redis-messenger
php-illuminate-queue php-illuminate-redis php-illuminate-events php-illuminate-bus"
package_packages="build-essential debhelper dpkg-dev git"
fuzz_packages="clang llvm"
engine_packages="docker-compose iptables iproute2 slirp4netns util-linux libdevmapper1.02.1 libseccomp2"

say() { printf '%s\n' "setup: $*" >&2; }

has() { command -v "$1" >/dev/null 2>&1; }
has_apt() { has apt-get && has apt-cache && has dpkg-query; }

# Reports that the steps cannot be done on this system, names the alternatives, and exits.
give_up() {
    say "$*"
    say "Synaxis builds on Debian 12 and 13. To run it here without building it:"
    say "  docker compose up      starts three nodes in containers (docs/containers.md)"
    say "  or unpack a tarball, whose program runs on any Linux (docs/install.md)"
    exit 1
}

# Prints the oldest usable version of a package.
minimum_of() {
    case "$1" in
    meson) echo 1.0 ;;
    python3) echo 3.10 ;;
    libssl-dev) echo 3.0 ;;
    *) echo 0 ;;
    esac
}

# Succeeds if $2 is a usable version of the package $1.
is_recent() { [ -n "$2" ] && [ "$(printf '%s\n' "$(minimum_of "$1")" "$2" | sort -t . -k 1,1n -k 2,2n | head -n 1)" = "$(minimum_of "$1")" ]; }

has_library() { pkg-config --exists "$@" 2>/dev/null; }
has_lua_archive() { has_library lua5.1 && [ -f "$(pkg-config --variable=libdir lua5.1)/$1" ]; }
compiler() { if [ -n "${CC:-}" ]; then echo "$CC"; else command -v cc || command -v gcc || command -v clang || echo cc; fi; }

# Looks for the contents of a package, wherever they came from. Returns 0 if they are usable, 1 if not, and 2 if only
# dpkg can tell.
probe() {
    case "$1" in
    gcc) $(compiler) --version >/dev/null 2>&1 ;;
    libc6-dev) echo '#include <stdio.h>' | $(compiler) -E - >/dev/null 2>&1 ;;
    meson) is_recent meson "$(meson --version 2>/dev/null)" ;;
    python3) is_recent python3 "$(python3 -c 'import json, platform; print(platform.python_version())' 2>/dev/null)" ;;
    ninja-build) has ninja ;;
    pkg-config | curl | npm) has "$1" ;;
    nodejs) has node ;;
    golang-go) has go ;;
    libssl-dev) has_library "libssl >= $(minimum_of "$1")" ;;
    zlib1g-dev) has_library zlib ;;
    libuv1-dev) has_library libuv ;;
    libzstd-dev | libsodium-dev | liblzf-dev) has_library "${1%-dev}" ;;
    libjansson-dev | libmpack-dev | libhiredis-dev | libjemalloc-dev | libcmocka-dev) name=${1#lib} && has_library "${name%-dev}" ;;
    libmsgpack-dev) has_library msgpack-c || has_library msgpack ;;
    libllhttp-dev*) has_library libllhttp || [ -f "${PKG_CONFIG_SYSROOT_DIR:-}/usr/share/llhttp/llhttp.c" ] ;;
    liblua5.1-0-dev) has_lua_archive liblua5.1.a ;;
    lua-cjson-dev) has_lua_archive liblua5.1-cjson.a ;;
    lua-bitop-dev) has_lua_archive liblua5.1-bitop.a ;;
    *) return 2 ;;
    esac || return 1
}

# Succeeds if dpkg has installed the package $1, or one of its alternatives. $installed lists what it has.
is_installed() {
    for name in $(alternatives_of "$1"); do
        case "$installed" in *" $name "*) return 0 ;; esac
    done
    return 1
}

alternatives_of() { echo "$*" | tr '|' ' '; }

missing_of() {
    # dpkg-query prints one line per known package and complains on stderr about unknown ones.
    # shellcheck disable=SC2046
    installed=" $(dpkg-query -W -f '${Package} ${db:Status-Status}\n' $(alternatives_of "$@") 2>/dev/null |
        awk '$2 == "installed" { printf "%s ", $1 }')"
    for package in "$@"; do
        probe "$package" && found=0 || found=$?
        case "$found:$from_dpkg " in
        2:* | 0:*" $package "*) is_installed "$package" || printf '%s ' "$package" ;;
        1:*) printf '%s ' "$package" ;;
        esac
    done
}

# Prints those of the packages of which apt offers a usable version.
offered() {
    LC_ALL=C apt-cache policy "$@" 2>/dev/null |
        awk '/^[^ ]+:$/ { sub(/:$/, ""); name = $0 } $1 == "Candidate:" && $2 != "(none)" { print name, $2 }' |
        while read -r name version; do
            ! is_recent "$name" "${version#*:}" || printf '%s ' "$name"
        done
}

# Sets $chosen to the packages with which apt can provide $missing, and $unavailable to the rest of $missing.
choose_packages() {
    # shellcheck disable=SC2046
    on_offer=" $(offered $(alternatives_of "$missing"))" chosen='' unavailable=''
    for package in $missing; do
        for name in $(alternatives_of "$package"); do
            case "$on_offer" in *" $name "*) chosen="$chosen $name" && continue 2 ;; esac
        done
        unavailable="$unavailable $package"
    done
}

# Prints the packages $1 with their minimum versions, for a message.
describe() {
    for package in $1; do
        printf ' %s' "$package"
        [ "$(minimum_of "$package")" = 0 ] || printf ' (%s or later)' "$(minimum_of "$package")"
    done
}

as_root() {
    if [ "$(id -u)" -eq 0 ]; then
        "$@"
    else
        sudo -- "$@"
    fi
}

can_install() { has_apt && { [ "$(id -u)" -eq 0 ] || has sudo; }; }

# One line in five of what apt says, and each package that takes a while to fetch. Not awk or sed: they keep lines until they have many.
show_progress() {
    count=0
    while read -r line; do
        case "$line" in
        *"newly installed"* | "Need to get"* | Get:*" MB]") say "  $line" ;;
        Get:* | "Unpacking "* | "Setting up "*)
            count=$((count + 1))
            [ $((count % 5)) -ne 0 ] || say "  $line"
            ;;
        esac
    done
}

updated=no
update_once() {
    [ "$updated" = no ] || return 0
    say "fetching package lists"
    # One broken third-party list must not stop a machine whose Debian lists are fine; a package not found does.
    as_root env LC_ALL=C apt-get update -q >&2 || say "some package lists could not be fetched; going on with those that could"
    updated=yes
}

# Installs the packages $missing, or none of them if apt does not offer them all. On failure, sets $problem.
install_missing() {
    problem="this system has no apt, and lacks the equivalents of these Debian packages:$(describe "$missing")"
    has_apt || return 1
    problem="only root can install the missing packages:$(describe "$missing"). Run as root: tools/setup.sh$steps"
    can_install || return 1
    update_once
    choose_packages
    problem="this system's package sources do not offer:$(describe "$unavailable")"
    [ -z "$unavailable" ] || return 1
    say "installing $(echo "$chosen" | wc -w) packages:$chosen"
    # shellcheck disable=SC2086
    as_root env LC_ALL=C DEBIAN_FRONTEND=noninteractive apt-get install -y -q --no-install-recommends \
        -o Dpkg::Use-Pty=0 -o DPkg::Lock::Timeout=300 $chosen | show_progress # a new machine may still be updating itself
    # shellcheck disable=SC2086
    left=$(missing_of $missing)
    problem="could not install, or cannot use:$(describe "$left")"
    [ -z "$left" ] || return 1
    say "installed"
}

# Fetches the packages $2 into the directory $1 without installing them, and also the package $3 if apt offers it.
download() {
    has_apt || return 1
    chmod 755 "$1" # apt fetches as a user of its own
    try_download "$@" || { can_install && update_once && try_download "$@"; }
}

# shellcheck disable=SC2046,SC2086
try_download() { (cd "$1" && apt-get download -qq $2 $(offered "$3") 2>/dev/null); }

has_tool() { [ -x "$root/.run/tools/$1" ] || command -v "$1" >/dev/null 2>&1; }

unpack_prometheus() {
    ! { has_tool promtool && has_tool prometheus; } || return 0
    say "unpacking prometheus and promtool into .run/tools (19 MB, for tests of metrics, alerts and dashboards)"
    scratch=$(mktemp -d)
    mkdir -p "$root/.run/tools"
    if download "$scratch" prometheus promtool; then
        for package in "$scratch"/*.deb; do
            dpkg-deb -x "$package" "$scratch/files"
        done
        mv "$scratch/files/usr/bin/promtool" "$scratch/files/usr/bin/prometheus" "$root/.run/tools/"
    else
        say "prometheus cannot be downloaded: the tests that need it will be skipped"
    fi
    rm -rf "$scratch"
}

unpack_engine() {
    [ ! -d "$root/.run/tools/engine" ] || return 0
    say "unpacking Docker's engine into .run/tools (60 MB)"
    scratch=$(mktemp -d)
    download "$scratch" "docker.io containerd runc" docker-cli || { say "docker.io cannot be downloaded"; exit 1; }
    for package in "$scratch"/*.deb; do
        dpkg-deb -x "$package" "$scratch/engine"
    done
    mkdir -p "$root/.run/tools"
    mv "$scratch/engine" "$root/.run/tools/"
    rm -rf "$scratch"
}

# Installs the conda-forge packages $2 into .run/tools/$1.env.
create_conda_environment() {
    say "fetching $2 from conda-forge into .run/tools"
    mkdir -p "$root/.run/tools"
    # shellcheck disable=SC2086
    micromamba create --yes --quiet --prefix "$root/.run/tools/$1.env" --override-channels --channel conda-forge $2 >&2
}

# Installs the conda-forge packages $2 into .run/tools/$1.env, and links their programs $3 into .run/tools.
fetch_from_conda_forge() {
    absent=
    for program in $3; do
        has_tool "$program" || absent="$absent $program"
    done
    [ -n "$absent" ] || return 0
    if ! command -v micromamba >/dev/null 2>&1; then
        say "tests will be skipped without:$absent. Put these programs on the PATH (conda-forge has them in: $2), or install micromamba"
        return 0
    fi
    if ! create_conda_environment "$1" "$2"; then
        say "they cannot be fetched: the tests that need them will be skipped"
        return 0
    fi
    for program in $3; do
        ln -sf "$1.env/bin/$program" "$root/.run/tools/$program"
    done
}

# These servers are not linked into .run/tools, because the tests use Debian's Redis.
fetch_benchmark_peers() {
    command -v micromamba >/dev/null 2>&1 || return 0
    for server in valkey-server redis-server; do
        [ -x "$root/.run/tools/$server.env/bin/$server" ] || create_conda_environment "$server" "$server" ||
            say "$server cannot be fetched: the benchmarks will run without it"
    done
}

# Debian's redis-tools brings the whole server under another name; the package redis-server would start a daemon.
link_redis_server() {
    tool="$root/.run/tools/redis-server"
    [ ! -x "$tool" ] && ! command -v redis-server >/dev/null 2>&1 && [ -x /usr/bin/redis-check-rdb ] || return 0
    mkdir -p "$root/.run/tools"
    ln -sf /usr/bin/redis-check-rdb "$tool"
}

# eslint, the type checker, a driver for Chromium and rules of accessibility, at the versions of the lock file.
fetch_console_tools() {
    folder="$root/.run/tools/console"
    ! cmp -s "$root/tests/console/package-lock.json" "$folder/package-lock.json" || return 0
    say "fetching eslint and what drives a browser from npm into .run/tools (55 MB)"
    mkdir -p "$folder"
    cp "$root/tests/console/package.json" "$folder/"
    cp "$root/tests/console/package-lock.json" "$folder/"
    if ! (cd "$folder" && npm ci --no-audit --no-fund --ignore-scripts --fetch-retries=1 >npm.log 2>&1); then
        rm "$folder/package-lock.json" # so that the next time tries again
        say "npm cannot fetch them ($folder/npm.log): JavaScript will not be linted, and the tests of the console will be skipped"
    fi
}

# Installs the packages $1, which the programs of tests/programs use.
install_libraries() {
    # shellcheck disable=SC2086
    missing=$(missing_of $1)
    [ -z "$missing" ] || install_missing || say "$problem. The tests of these libraries will be skipped"
}

install_browser() {
    ! command -v chromium >/dev/null 2>&1 || return 0
    missing=chromium
    install_missing || say "$problem. The tests of the console will be skipped"
}

install_redis_cli() {
    ! has redis-cli || return 0
    missing=redis-tools
    install_missing || say "$problem. The nodes run without redis-cli, but the examples and ./run demo need it"
}

usage() {
    sed -n '2,/^set -eu/s/^# \{0,1\}//p' "$0"
    exit 2
}

cross_compiler() {
    case "$(uname -m)" in
    aarch64) echo gcc-x86-64-linux-gnu libc6-dev-amd64-cross ;;
    *) echo gcc-aarch64-linux-gnu libc6-dev-arm64-cross ;;
    esac
}

packages_of() {
    case "$1" in
    run) echo "$run_packages" ;;
    toolchain) echo "$toolchain" ;;
    libraries) echo "$libraries" ;;
    test-libraries) echo "$test_libraries" ;;
    cross) echo "$toolchain qemu-user $(cross_compiler)" ;;
    unit) echo "$run_packages $test_libraries" ;;
    lint) echo "$lint_packages $go_packages nodejs npm ca-certificates" ;;
    process) echo "$process_packages" ;;
    drivers) echo "python3-celery nodejs npm ca-certificates" ;;
    more-drivers) echo "$go_packages" ;;
    frameworks) echo python3-fastapi python3-uvicorn python3-gunicorn python3-gevent python3-pytest uwsgi-core uwsgi-plugin-python3 ;;
    job-queues | prometheus | recent-python) ;;
    helm) echo jq ;;
    bench) echo redis-tools ;;
    kubernetes) echo curl jq openssl ;;
    browser) echo nodejs npm ca-certificates ;;
    lintian | debhelper | clang | ccache | rclone) echo "$1" ;;
    package) echo "$run_packages $package_packages" ;;
    diagrams) echo graphviz mscgen fonts-liberation ;;
    site) echo mkdocs ;;
    wheel) echo python3-pip python3-setuptools python3-wheel python3-venv python3-redis ;;
    archive) echo busybox-static dnsmasq-base openssl iproute2 ;;
    fresh) echo debootstrap ;;
    compose) echo docker-compose ;;
    engine) echo "$engine_packages" ;;
    fuzz) echo "$run_packages $test_libraries $fuzz_packages" ;;
    *) return 1 ;;
    esac
}

# This Python is not linked into .run/tools, because most tests use Debian's.
fetch_recent_python() {
    wanted="python=3.12 redis-py>=5.1 django>=6,<7 opentelemetry-sdk" record="$root/.run/tools/recent-python.env/wanted"
    [ "$(cat "$record" 2>/dev/null)" != "$wanted" ] || return 0
    if has micromamba && create_conda_environment recent-python "$wanted"; then
        echo "$wanted" >"$record"
    else
        say "tests will be skipped without $wanted, which micromamba fetches from conda-forge"
    fi
}

# Provides what a step needs besides its required Debian packages.
finish_step() {
    case "$1" in
    run) install_redis_cli ;;
    lint) fetch_console_tools ;;
    process) link_redis_server ;;
    more-drivers) install_libraries "$libraries_of_redis" ;;
    job-queues) install_libraries "$job_queue_libraries" ;;
    prometheus) unpack_prometheus ;;
    browser) fetch_console_tools; install_browser ;;
    engine) unpack_engine ;;
    bench) fetch_benchmark_peers ;;
    recent-python) fetch_recent_python ;;
    helm) fetch_from_conda_forge helm "kubernetes-helm>=4" helm ;;
    kubernetes) fetch_from_conda_forge kubernetes "kubernetes-server kubernetes-client etcd" "kube-apiserver kube-controller-manager kubectl etcd" ;;
    esac
}

dry=no list=no
[ "${1:-}" != -n ] || { dry=yes; shift; }
[ "${1:-}" != -l ] || { list=yes; shift; }
[ $# -gt 0 ] || usage
steps="" packages="" from_dpkg=""
for step in "$@"; do
    [ "$step" != test ] || step="unit lint process drivers more-drivers job-queues frameworks recent-python prometheus browser helm rclone compose site wheel package lintian ccache"
    steps="$steps $step"
done
for step in $steps; do
    needed=$(packages_of "$step") || usage
    packages="$packages $needed"
    # A Debian package or a tarball must be built with the distribution's own tools and libraries.
    # shellcheck disable=SC2086
    case "$step" in package | toolchain | cross) from_dpkg="$from_dpkg $(printf '%s ' $needed)" ;; esac
done
# shellcheck disable=SC2086
packages=$(printf '%s\n' $packages | sort -u | tr '\n' ' ')

[ "$list" = no ] || { echo "$packages"; exit 0; }

if [ "$(uname -s)" != Linux ] || [ "$(getconf LONG_BIT 2>/dev/null)" = 32 ]; then
    give_up "the build needs 64-bit Linux, which this system is not"
fi
# shellcheck disable=SC2086
missing=$(missing_of $packages)
if [ "$dry" = yes ]; then
    printf '%s\n' "$missing"
    exit 0
fi
[ -z "$missing" ] || install_missing || give_up "$problem"
for step in $steps; do
    finish_step "$step"
done
