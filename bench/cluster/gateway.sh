#!/bin/bash
# Measures what gateways cost. lost_jobs.sh measures what their applications see when a server fails.
#
#   bench/cluster/gateway.sh [--rounds 3] [--seconds 2]      about 4 minutes
#
# BENCH_ROWS is a regular expression that selects among these tables:
#   latency   commands at a gateway and at a follower, in the cloud profile of speed.sh
#   polls     the log entries that the empty polls of idle workers cause
#   idle      a gateway's time until it is ready, and its resident set
#   many      BENCH_GATEWAYS gateways (default: 300): the servers' CPU time while they idle, and restarts under load
#
# The exit code is 1 if a command failed. bench/methods.md describes the method.
set -u
cd "$(dirname "$0")/../.." || exit 1
. bench/lib.sh
. bench/common/jobs_lib.sh

bench_times --seconds 2 "$@"
BENCH_KEYS=${BENCH_KEYS:-100000}
. bench/speed/speed_cloud.sh
raw=$results/gateway.jsonl
name=Synaxis

# speed_cloud.sh sends its loads through this function.
drive() { "$work/rate_driver" -ports "${gw_resp[0]}" -keys "$keys" "$@"; }

# median_us ROW PORT: prints the median latency. There are so many keys that nearly every GET misses a member's cache.
median_us() {
    case "$1" in
    get) drive -ports "$2" -rate 500 -ms $((seconds * 500)) get ;;
    set) drive -ports "$2" -rate 100 -ms $((seconds * 500)) set ;;
    *) latency_load "latency-$1" "$2" ;;
    esac | python3 -c 'import json, sys; print(json.load(sys.stdin)["latency_us"]["p50"])'
}

measure_latency() {
    local preload round_trip_us row place us # The profile's delays end with this function.
    bench_build_driver common/rate_driver
    prepare_profile
    sx_start_settled
    gw_start 1
    fill "$(sx_client_port leader)"
    expect_delay $((flush_us + 2 * round_trip_us))
    system_port=([follower]=$(sx_client_port follower) [gateway]=${gw_resp[0]})
    : >"$raw"
    for _ in $(seq "$rounds"); do
        for row in get hget xrange eval-ro rpop set-nx del set blpop publish; do
            for place in follower gateway; do
                us=$(median_us $row "${system_port[$place]}") || die "$row fails at the $place"
                figure $place "$row, p50, µs" "$us"
            done
        done
    done
    python3 bench/common/beside_table.py "$raw"
    gw_stop
    sx_stop
}

measure_polls() {
    need_library bullmq
    sx_start_settled
    gw_start 1
    "$python" bench/cluster/gateway_clients.py polls "${sx_http[1]}" "$(sx_client_port follower)" "${gw_resp[0]}" ||
        die "a poll failed"
    gw_stop
    sx_stop
}

# Prints the largest resident set among the given processes.
largest_resident() {
    ps -o rss= -p "$(join "$@")" | sort -n | awk '{ kib = $1 } END { printf "%.1f MB", kib * 1024 / 1e6 }'
}

measure_idle() {
    local began ms slowest=0
    sx_start_settled
    for _ in {1..10}; do
        gw_stop
        began=$(date +%s%3N)
        gw_start 1
        ms=$(($(date +%s%3N) - began))
        slowest=$((ms > slowest ? ms : slowest))
    done
    sleep "$seconds"
    printf '| an idle gateway | |\n| --- | --- |\n| ready, slowest of ten starts | %s ms |\n' $slowest
    echo "| resident set | $(largest_resident "${gw_pid[0]}") |"
    gw_stop
    sx_stop
}

# Prints the share of a core that the busiest server uses in the next 5 * $seconds seconds.
busiest_server() {
    local n before=() span=$((5 * seconds))
    for n in "${sx_all[@]}"; do
        before[n]=$(process_ticks "${sx_pid[n]}")
    done
    sleep $span
    for n in "${sx_all[@]}"; do
        echo $(($(process_ticks "${sx_pid[n]}") - before[n]))
    done | sort -n | tail -1 | awk -v all=$((span * $(getconf CLK_TCK))) '{ printf "%.1f%% of a core", 100 * $1 / all }'
}

has_gateways() {
    curl -sf --noproxy '*' "http://127.0.0.1:${sx_http[$1]}/metrics" | grep -qx "synaxis_gateway_links{.*} $2"
}

# restart_servers SIGNAL: restarts each server in turn, when all gateways have linked to the previous one again.
restart_servers() {
    local n
    for n in "${sx_all[@]}"; do
        wait_until 30 "the cluster to spare n$n" "$bin" status --nodes "$sx_nodes" --can-stop "n$n"
        quit "$1" "${sx_pid[n]}"
        sleep 1
        sx_start_node "$n"
        sx_wait_ready "$n"
        wait_until 30 "the gateways to link to n$n" has_gateways "$n" ${#gw_pid[@]}
    done
}

measure_many() {
    local count=${BENCH_GATEWAYS:-300} clients
    sx_start_settled
    printf '| %s gateways | |\n| --- | --- |\n' "$count"
    echo "| the busiest idle server, without them | $(busiest_server) |"
    gw_start "$count"
    sleep 2
    echo "| the busiest idle server, with them | $(busiest_server) |"
    echo "| the largest resident set of a gateway | $(largest_resident "${gw_pid[@]}") |"
    echo "| the largest resident set of a server | $(largest_resident "${sx_pid[@]}") |"
    "$python" bench/cluster/gateway_clients.py count "${gw_resp[@]}" &
    clients=$!
    pids+=("$clients")
    sleep 2
    restart_servers TERM
    restart_servers KILL
    sleep 4 # The last server takes its groups back after 3 s.
    kill -TERM $clients
    wait $clients || die "a command failed while the servers restarted"
    gw_stop
    sx_stop
}

tables=()
for table in latency polls idle many; do
    ! selected $table || tables+=("$table")
done
[ ${#tables[@]} -gt 0 ] || die "BENCH_ROWS='${BENCH_ROWS:-}' selects no table (see --help)"
bench_need_synaxis
bench_begin
bench_install redis-tools python3-redis gcc libc6-dev curl procps
sx_env=("$gw_secret")
for table in "${tables[@]}"; do
    "measure_$table"
    echo
done
