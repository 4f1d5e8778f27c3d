#!/bin/bash
# Do more servers give more capacity? Prints the busiest server's CPU time per operation at 3 and at 9 servers.
#
#   bench/scale.sh [--rounds 3] [--seconds 3]      about 3 minutes
#
# Each round starts a cluster of each size with KEYSPACE=sharded. The row `set` gives each server one gateway, through
# which 50 clients send unpipelined SETs. Each other row changes one thing, and BENCH_ROWS selects among them.
# BENCH_GROUPS sets GROUPS for both sizes, in place of the default of two for each server.
#
# The busiest server limits a cluster whose servers have machines of their own. Here they share one with the gateways and
# the clients, so the rates do not show what such a cluster can do.
set -u
cd "$(dirname "$0")/.." || exit 1
. bench/lib.sh

bench_times --seconds 3 "$@"
raw=$results/scale.jsonl

# Prints each server's CPU time in nanoseconds. Clock ticks are too coarse for a server with a tenth of a core.
cpu_times() {
    local n
    for n in "${sx_all[@]}"; do
        awk '{ ns += $1 } END { printf "%.0f\n", ns }' "/proc/${sx_pid[n]}"/task/*/schedstat
    done | paste -sd,
}

leaders_are_even() {
    "$bin" status --json --nodes "$sx_nodes" | python3 -c '
import json, sys
groups, size = json.load(sys.stdin)["groups"], int(sys.argv[1])
leads = [sum(group["leader"] == f"n{n + 1}" for group in groups) for n in range(size)]
sys.exit(sum(leads) != len(groups) or max(leads) - min(leads) > 1)' "${#sx_all[@]}"
}

# measure ROW GATEWAYS CLIENTS_PER_SERVER LOAD...: runs `synaxis bench LOAD...` without a warm-up, so that the CPU time and
# the count cover the same work.
measure() {
    local row=$1 gateways=$2 clients=$(($3 * size)) before result addresses=$sx_nodes
    shift 3
    selected "$row" || return 0
    wait_until 30 "evenly spread leaders" leaders_are_even
    gw_start "$gateways"
    [ "$gateways" = 0 ] || addresses=$(join "${gw_resp[@]/#/127.0.0.1:}")
    before=$(cpu_times)
    result=$("$bin" bench "$@" --json -q --nodes "$addresses" -c $clients -P 1 -s "$seconds" --warmup 0 \
        --timeout 30s 2>>"$work/client.log") || die "$row: $(tail -2 "$work/client.log")"
    printf '{"row":"%s","nodes":%s,"before":[%s],"after":[%s],"result":%s}\n' \
        "$row" "$size" "$before" "$(cpu_times)" "$result" >>"$raw"
    gw_stop
}

bench_need_synaxis
bench_begin
: >"$raw"
sx_env=("GROUPS=${BENCH_GROUPS:-}" KEYSPACE=sharded "$gw_secret")
sets=(cache set --bytes 32 --keys 100000)
for round in $(seq "$rounds"); do
    for size in 3 9; do
        say "round $round, $size servers"
        mapfile -t sx_all < <(seq "$size")
        sx_resp=()
        rm -rf "$work"/n[1-9]
        sx_start
        measure set $size 50 "${sets[@]}"
        measure 16-clients $size 16 "${sets[@]}"
        measure 200-clients $size 200 "${sets[@]}"
        measure 3-gateways 3 50 "${sets[@]}"
        measure no-gateways 0 50 "${sets[@]}"
        measure publish $size 50 queue publish --partitions $((2 * ${BENCH_GROUPS:-2 * size}))
        sx_stop
    done
done
python3 - "$raw" <<'EOF'
import json
import statistics
import sys


def cpu_us(run: dict) -> list[float]:
    """Returns each node's CPU time per operation."""
    count = run['result']['messages' if run['row'] == 'publish' else 'operations']
    return [(b - a) / 1000 / count for a, b in zip(run['before'], run['after'])]


runs = [json.loads(line) for line in open(sys.argv[1], encoding='utf-8')]
print('| CPU per operation | busiest of 3 | busiest of 9 | ratio | all 3 | all 9 |')
print('| --- | --- | --- | --- | --- | --- |')
for row in dict.fromkeys(run['row'] for run in runs):
    top3, top9, all3, all9 = (
        statistics.median(combine(cpu_us(run)) for run in runs if (run['row'], run['nodes']) == (row, size))
        for combine in (max, sum) for size in (3, 9))
    print(f'| {row} | {top3:.1f} µs | {top9:.1f} µs | {top9 / top3:.2f} | {all3:.1f} µs | {all9:.1f} µs |')
EOF
