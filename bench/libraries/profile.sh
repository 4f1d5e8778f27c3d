# The libraries profile of speed.sh, which sources this file. README.md in this folder describes the method.
# shellcheck shell=bash disable=SC2034,SC2154

. bench/speed/speed_cloud.sh # It provides the delays, their check and the probe.

rows=({lock-free,lock-contended,jobs-1,jobs-50,cache-set,cache-hit}-{python,asyncio,node})
paths=${BENCH_PATHS:-direct,gateway,redis,driver}
[[ ,$paths =~ ^(,(direct|gateway|redis|driver))+$ && $paths =~ direct|gateway ]] ||
    die "BENCH_PATHS must list direct or gateway, and may add redis and driver, with commas between them"
[ -z "${BEFORE:-}" ] || die "this profile has no BEFORE: run it again with SYNAXIS and BENCH_CLIENTS"

# These are the options of measure.py that say where each path leads.
addresses=()

# check_delay NAME PORT ROUND_TRIPS: exits unless a write takes a flush and that many round trips between servers.
check_delay() {
    name=$1 system_port[server]=$2
    expect_delay $((flush_us + $3 * round_trip_us))
}

install_libraries() {
    [[ ! ${chosen[*]} =~ python|asyncio ]] || need_library celery
    [[ ${chosen[*]} =~ node ]] || return 0
    need_library bullmq
    [ -n "${BENCH_CLIENTS:-}" ] || build_node_library
}

prepare_profile() {
    install_libraries
    slow_down "$flush_us" 1000
}

start_systems() {
    local n
    sx_env=("$gw_secret")
    sx_start_balanced
    system_pids[server]=$(sx_pids)
    read -r n _ < <(sx_leader) || die "group 0 has no leader"
    check_delay Synaxis "${sx_resp[n]}" 1
    # An application does not know the leader, so it comes last.
    [[ $paths != *direct* ]] || addresses+=(--direct "${sx_resp[n % 3 + 1]},${sx_resp[(n + 1) % 3 + 1]},${sx_resp[n]}")
    [[ $paths != *driver* ]] || addresses+=(--driver "$(sx_client_port leader)")
    if [[ $paths = *gateway* ]]; then
        gw_start 1
        check_delay "the gateway" "${gw_resp[0]}" 2
        addresses+=(--gateway "${gw_resp[0]}")
    fi
    if [[ $paths = *redis* ]]; then
        start_redis
        check_delay Redis "$redis_port" 0
        addresses+=(--redis "$redis_port" --redis-name "$(redis_version "$redis_server")")
    fi
}

# The clients of a row start and warm up once, so each row has all its rounds before the next begins.
run_rounds() {
    local row
    start_systems
    for row in "${chosen[@]}"; do
        say "$row, after $SECONDS s"
        "$python" bench/libraries/measure.py --rounds "$rounds" --seconds "$seconds" --clients "${BENCH_CLIENTS:-clients}" \
            "${addresses[@]}" "${row%-*}" "${row##*-}" "$raw" || die "$row has failed"
    done
    gw_stop
    sx_stop
    [[ $paths != *redis* ]] || redis_stop
}
