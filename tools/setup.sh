#!/bin/sh
# Installs from Debian what a step needs and is missing; touches nothing else.
#
#   tools/setup.sh [-n | -l] STEP...      -n only prints what is missing, and -l all packages
#
#   run         what ./run needs: compiler, build system, libraries, redis-cli and curl
#   test        everything that ./test --full needs. ./test itself asks only for those of these steps that its selection needs:
#     unit        the compiler, the libraries and cmocka
#     lint        the linters
#     process     what most process tests use: a Redis server, redis-py and system tools
#     drivers     Node.js and Celery
#     more-drivers  Go, and further libraries written for Redis
#     job-queues  RQ, Sidekiq, Symfony and Laravel, with Ruby and PHP (BullMQ and Celery come with drivers)
#     prometheus  Prometheus and promtool
#     browser     Chromium and its driver, for the console
#     lintian     the checker of Debian packages
#     helm        Helm, for the chart
#     site        MkDocs, which builds the manual as a site
#     wheel       pip and setuptools, which build and install the Python library
#   kubernetes  what ./test --long kubernetes needs besides Helm: the API server, the controller manager, kubectl and etcd
#   bench       Valkey and a recent Redis, which the benchmarks compare with
#   package     the compiler and libraries, and what tools/package.sh needs
#   cross       what tools/sysroot.sh needs: the compiler for the other architecture, and qemu-user
#   libraries   the libraries alone, which tools/sysroot.sh fetches
#   clang       the second compiler
#   ccache      a compiler cache, which Meson uses for the build folders that it creates from then on
#   fuzz        clang with libFuzzer
#   diagrams    Graphviz and mscgen, with which tools/docs/diagrams.sh draws the diagrams of the manual
#   fresh       what tools/fresh-machine.sh needs: debootstrap
#   engine      what tools/testing/engine.sh needs: Docker's engine, unpacked into .run/tools, and Compose
#
# When nothing is missing it is one dpkg query. It needs root or sudo only when something must be installed.
# Prometheus and Docker's engine are unpacked into .run/tools, because installing Debian's packages would start a daemon. What the console is tested with
# comes there from npm, and Chromium and libraries written for Redis from Debian; without them the tests that need them are skipped.
# Helm and Kubernetes come there from conda-forge, if micromamba is installed; otherwise their tests are skipped too.
# So do Valkey and Redis for the benchmarks, which otherwise use Debian's Redis.
set -eu
root=$(cd "$(dirname "$0")/.." && pwd)

# Debian 12 has llhttp only as C sources, in node-llhttp. Later releases have a library instead.
# They also ship promtool and Docker's command line as packages of their own.
case "$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release 2>/dev/null)" in
bookworm) llhttp_package=node-llhttp promtool_package='' docker_cli_package='' ;;
*) llhttp_package=libllhttp-dev promtool_package=promtool docker_cli_package=docker-cli ;;
esac
libraries="libc6-dev libuv1-dev libjansson-dev libmpack-dev libzstd-dev libssl-dev libsodium-dev libhiredis-dev
libjemalloc-dev liblua5.1-0-dev lua-cjson-dev lua-bitop-dev $llhttp_package liblzf-dev"
run_packages="gcc meson ninja-build pkg-config python3 $libraries redis-tools curl ca-certificates"
test_libraries="libcmocka-dev libmsgpack-dev"
lint_packages="clang-format clang-tidy cppcheck shellcheck flake8 mypy librabbitmq-dev" # clang-tidy needs the headers that bench/ includes.
process_packages="redis-tools curl git python3-redis python3-jsonschema iproute2 util-linux procps"
libraries_of_redis="python3-django-redis python3-flask-limiter golang-gopkg-redis.v5-dev"
job_queue_libraries="python3-rq ruby-sidekiq php-cli php-redis php-symfony-lock php-symfony-messenger php-symfony-redis-messenger
php-illuminate-queue php-illuminate-redis php-illuminate-events php-illuminate-bus"
package_packages="build-essential debhelper dpkg-dev git"
fuzz_packages="clang llvm"
engine_packages="docker-compose iptables iproute2 slirp4netns util-linux libdevmapper1.02.1 libseccomp2"

say() { printf '%s\n' "setup: $*" >&2; }

missing_of() {
    # dpkg-query prints one line per known package and complains on stderr about unknown ones.
    have=" $(dpkg-query -W -f '${Package} ${db:Status-Status}\n' "$@" 2>/dev/null |
        awk '$2 == "installed" { printf "%s ", $1 }')"
    for package in "$@"; do
        case "$have" in
        *" $package "*) ;;
        *) printf '%s ' "$package" ;;
        esac
    done
}

as_root() {
    if [ "$(id -u)" -eq 0 ]; then
        "$@"
    elif command -v sudo >/dev/null 2>&1; then
        sudo -- "$@"
    else
        say "these packages are missing and only root can install them: $missing"
        say "run as root: apt-get update && apt-get install --no-install-recommends $missing"
        exit 1
    fi
}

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

install_missing() {
    update_once
    say "installing $(echo "$missing" | wc -w) packages: $missing"
    # shellcheck disable=SC2086
    as_root env LC_ALL=C DEBIAN_FRONTEND=noninteractive apt-get install -y -q --no-install-recommends \
        -o Dpkg::Use-Pty=0 -o DPkg::Lock::Timeout=300 $missing | show_progress # a new machine may still be updating itself
    # shellcheck disable=SC2086
    left=$(missing_of $missing)
    [ -z "$left" ] || { say "could not install: $left"; exit 1; }
    say "installed"
}

# Fetches packages into the directory $1 without installing them.
download() {
    folder=$1
    shift
    chmod 755 "$folder" # apt fetches as a user of its own
    (cd "$folder" && apt-get download -qq "$@" 2>/dev/null) || { update_once && (cd "$folder" && apt-get download -qq "$@" 2>/dev/null); }
}

has_tool() { [ -x "$root/.run/tools/$1" ] || command -v "$1" >/dev/null 2>&1; }

unpack_prometheus() {
    ! { has_tool promtool && has_tool prometheus; } || return 0
    say "unpacking prometheus and promtool into .run/tools (19 MB, for tests of metrics, alerts and dashboards)"
    scratch=$(mktemp -d)
    mkdir -p "$root/.run/tools"
    if download "$scratch" prometheus $promtool_package; then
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
    download "$scratch" docker.io $docker_cli_package containerd runc || { say "docker.io cannot be downloaded"; exit 1; }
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
    [ -z "$missing" ] || (install_missing) || say "not all could be installed: the tests of these libraries will be skipped"
}

install_browser() {
    ! command -v chromium >/dev/null 2>&1 || return 0
    missing=chromium
    (install_missing) || say "chromium cannot be installed: the tests of the console will be skipped"
}

usage() {
    sed -n '2,/^set -eu/s/^# \{0,1\}//p' "$0"
    exit 2
}

# Prints the package $2 unless the program $1 is already there, possibly from another source.
unless_present() { command -v "$1" >/dev/null 2>&1 || echo "$2"; }

node_packages() { echo "$(unless_present node nodejs) $(unless_present npm npm)"; }

cross_compiler() {
    case "$(uname -m)" in
    aarch64) echo gcc-x86-64-linux-gnu libc6-dev-amd64-cross ;;
    *) echo gcc-aarch64-linux-gnu libc6-dev-arm64-cross ;;
    esac
}

packages_of() {
    case "$1" in
    run) echo "$run_packages" ;;
    libraries) echo "$libraries $test_libraries" ;;
    cross) echo "gcc meson ninja-build pkg-config python3 qemu-user $(cross_compiler)" ;;
    unit) echo "$run_packages $test_libraries" ;;
    lint) echo "$lint_packages $(node_packages)" ;;
    process) echo "$process_packages" ;;
    drivers) echo "python3-celery $(node_packages)" ;;
    more-drivers) echo "golang-github-gomodule-redigo-dev $(unless_present go golang-go)" ;;
    job-queues | prometheus | helm) ;;
    bench) echo redis-tools ;;
    kubernetes) echo curl jq openssl ;;
    browser) node_packages ;;
    lintian | clang | ccache) echo "$1" ;;
    package) echo "$run_packages $package_packages" ;;
    diagrams) echo graphviz mscgen fonts-liberation ;;
    site) echo mkdocs ;;
    wheel) echo python3-pip python3-setuptools python3-wheel python3-venv python3-redis ;;
    fresh) echo debootstrap ;;
    engine) echo "$engine_packages" ;;
    fuzz) echo "$run_packages $test_libraries $fuzz_packages" ;;
    *) return 1 ;;
    esac
}

# Provides what a step needs besides its required Debian packages.
finish_step() {
    case "$1" in
    lint) fetch_console_tools ;;
    process) link_redis_server ;;
    more-drivers) install_libraries "$libraries_of_redis" ;;
    job-queues) install_libraries "$job_queue_libraries" ;;
    prometheus) unpack_prometheus ;;
    browser) fetch_console_tools; install_browser ;;
    engine) unpack_engine ;;
    bench) fetch_benchmark_peers ;;
    helm) fetch_from_conda_forge helm "kubernetes-helm>=4" helm ;;
    kubernetes) fetch_from_conda_forge kubernetes "kubernetes-server kubernetes-client etcd" "kube-apiserver kube-controller-manager kubectl etcd" ;;
    esac
}

dry=no list=no
[ "${1:-}" != -n ] || { dry=yes; shift; }
[ "${1:-}" != -l ] || { list=yes; shift; }
[ $# -gt 0 ] || usage
steps="" packages=""
for step in "$@"; do
    [ "$step" != test ] || step="unit lint process drivers more-drivers job-queues prometheus browser helm site wheel package lintian ccache"
    steps="$steps $step"
done
for step in $steps; do
    packages="$packages $(packages_of "$step")" || usage
done
# shellcheck disable=SC2086
packages=$(printf '%s\n' $packages | sort -u | tr '\n' ' ')

[ "$list" = no ] || { echo "$packages"; exit 0; }

# A machine without dpkg may still have everything: the build says what it lacks.
command -v dpkg-query >/dev/null 2>&1 || { say "not Debian: install the equivalents of: $packages"; exit 0; }
# shellcheck disable=SC2086
missing=$(missing_of $packages)
if [ "$dry" = yes ]; then
    printf '%s\n' "$missing"
    exit 0
fi
[ -z "$missing" ] || install_missing
for step in $steps; do
    finish_step "$step"
done
