#!/bin/bash
# Compares two builds of Synaxis with each other and with etcd, Redis and NATS, under the same loads in one run.
#
#   BEFORE=/var/tmp/old/build/synaxis bench/before_after.sh     3 rounds of 5 s
#   BEFORE=... bench/before_after.sh --rounds 5 --seconds 3
#
# Prints a table, and writes the raw results to bench/results/. The loads are those of locks.sh, cache.sh and queue.sh
# that have a performance goal. Both builds are measured with the same clients. counts.sh shows where the time goes.
set -u
cd "$(dirname "$0")/.." || exit 1
. bench/lib.sh
. bench/queue_lib.sh

bench_times "$@"
raw=$results/before_after.jsonl
after=$bin keys=10000

# record SIDE WHAT COMMAND...: runs a load and appends its JSON result to the raw results.
record() {
    local side=$1 what=$2 line
    shift 2
    line=$("$@" 2>>"$work/client.log") || die "$side, $what: $(tail -2 "$work/client.log")"
    printf '{"system":"%s","what":"%s","result":%s}\n' "$side" "$what" "$line" >>"$raw"
}

own_load() { "$after" bench "$@" --json -q -s "$seconds" --warmup 1; }

# rate_once PORT COMMAND PIPELINE N: prints the requests per second of one redis-benchmark run of N requests.
rate_once() { redis-benchmark -p "$1" -t "$2" -P "$3" -n "$4" -c 50 -r "$keys" -d 32 --csv | awk -F'"' 'END { print int($4) }'; }

# rate PORT COMMAND PIPELINE: redis-benchmark has no time limit, so a short run sizes the measured one.
rate() {
    local n
    n=$(rate_once "$@" $((10000 * $3)))
    [ "$n" -gt 0 ] && printf '{"per_s":%s}' "$(rate_once "$@" $((n * seconds)))"
}

# rates SIDE WHAT PORT COMMAND PIPELINE...: records the rate for each pipeline depth. All keys are written and read
# first, so that the node has a cached copy of each.
rates() {
    local side=$1 what=$2 port=$3 command=$4 pipeline
    shift 4
    "$work/cache_driver" -ports "$port" -n "$keys" -bytes 32 fill >/dev/null || die "$side, $what: keys were refused"
    for pipeline in "$@"; do
        "$work/cache_driver" -ports "$port" -n "$keys" read >/dev/null || die "$side, $what: keys are not there"
        record "$side" "$what$pipeline" rate "$port" "$command" "$pipeline"
    done
}

# round_synaxis SIDE PROGRAM: runs all loads once against this build.
round_synaxis() {
    local c
    bin=$2 sx_env=()
    sx_start
    for c in 64 256; do
        record "$1" "locks$c" own_load lock -c $c --nodes "$sx_nodes" --server-pids "$(sx_pids)"
    done
    rates "$1" through "${sx_resp[1]}" set 1 16
    rates "$1" get "${sx_resp[1]}" get 1 16 50
    record "$1" deliver own_load queue latency -c 1 -P 64 --rate 1000 --partitions 1 --nodes "$sx_nodes"
    sx_stop
    sx_env=(CACHE_WRITE_POLICY=back)
    sx_start
    rates "$1" back "${sx_resp[1]}" set 1
    sx_stop
}

round_peers() {
    local c
    etcd_start
    for c in 64 256; do
        record etcd "locks$c" "$work/etcd_lock" -endpoints "$etcd_nodes" -connections $c -clients 3 -seconds "$seconds" -warmup 1 -server-pids "$(etcd_pids)"
    done
    etcd_stop
    redis_start
    record redis locks64 own_load lock -c 64 --target redis --nodes "127.0.0.1:$redis_port" --server-pids "$redis_pid"
    rates redis through "$redis_port" set 1 16
    redis_stop
    redis_start memory
    rates redis get "$redis_port" get 1 16 50
    rates redis back "$redis_port" set 1
    redis_stop
    nats_start
    nats_setup
    record nats deliver "$work/nats_queue" -ports "$nats_ports" -warmup 1 -server-pids "$(nats_pids)" -rate 1000 -s "$seconds" latency
    nats_stop
}

[ -x "${BEFORE:-}" ] || die "set BEFORE to the program to compare with (see bench/before_after.sh --help)"
bench_need_synaxis
bench_begin
bench_peers
bench_install nats-server redis-tools
bench_build_tools
for tool in cache_driver nats_queue; do
    gcc -O2 -D_GNU_SOURCE -Isrc -o "$work/$tool" "bench/$tool.c" src/utils/hist.c src/utils/assert.c || die "bench/$tool.c does not build"
done
rm -f "$raw"
for round in $(seq "$rounds"); do
    say "round $round of $rounds: $("$work/probe" "$work")"
    round_synaxis before "$BEFORE"
    round_peers
    round_synaxis after "$after"
done
python3 bench/before_after_table.py "$raw"
