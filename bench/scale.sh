#!/bin/bash
# Do more nodes give more capacity? Prints the busiest node's CPU time per operation at 3 and at 9 nodes.
#
#   bench/scale.sh [--rounds 3] [--seconds 3]
#
# Each round starts a cluster of each size with KEYSPACE=sharded and the same number of groups, and saturates it with SETs
# and then with publishes. The same clients are spread over all nodes. The busiest node limits a cluster whose nodes have
# machines of their own, so the ratio shows what such a cluster gains, even though these nodes share one machine.
#
# BENCH_GROUPS sets GROUPS (default 18, two for each of nine nodes), and BENCH_PIPELINE the operations in flight on each of
# the 72 connections (default 256). BENCH_ROWS selects among the rows set and publish. With BENCH_GATEWAYS, the clients
# are spread over that many gateways instead of the nodes.
set -u
cd "$(dirname "$0")/.." || exit 1
. bench/lib.sh

bench_times --seconds 3 "$@"
groups=${BENCH_GROUPS:-18} gateways=${BENCH_GATEWAYS:-0}
raw=$results/scale.jsonl

node_ticks() {
    local n
    for n in "${sx_all[@]}"; do
        process_ticks "${sx_pid[n]}"
    done | paste -sd,
}

leaders_are_even() {
    "$bin" status --json --nodes "$sx_nodes" | python3 -c '
import json, sys
groups, size = json.load(sys.stdin)["groups"], int(sys.argv[1])
leads = [sum(group["leader"] == f"n{n + 1}" for group in groups) for n in range(size)]
sys.exit(sum(leads) != len(groups) or max(leads) - min(leads) > 1)' "${#sx_all[@]}"
}

# measure ROW LOAD...: runs `synaxis bench LOAD...` without a warm-up, so that the CPU time and the count cover the same work.
measure() {
    local row=$1 before result addresses=$sx_nodes
    shift
    selected "$row" || return 0
    wait_until 30 "evenly spread leaders" leaders_are_even
    [ "$gateways" = 0 ] || addresses=$(join "${gw_resp[@]/#/127.0.0.1:}")
    before=$(node_ticks)
    result=$("$bin" bench "$@" --json -q --nodes "$addresses" -c 72 -P "${BENCH_PIPELINE:-256}" -s "$seconds" --warmup 0 \
        --timeout 30s 2>>"$work/client.log") || die "$row: $(tail -2 "$work/client.log")"
    printf '{"row":"%s","nodes":%s,"before":[%s],"after":[%s],"result":%s}\n' \
        "$row" "${#sx_all[@]}" "$before" "$(node_ticks)" "$result" >>"$raw"
}

bench_need_synaxis
bench_begin
: >"$raw"
sx_env=("GROUPS=$groups" KEYSPACE=sharded)
[ "$gateways" = 0 ] || sx_env+=("$gw_secret")
for round in $(seq "$rounds"); do
    for size in 3 9; do
        say "round $round, $size nodes"
        mapfile -t sx_all < <(seq "$size")
        sx_resp=()
        rm -rf "$work"/n[1-9]
        sx_start
        gw_start "$gateways"
        measure set cache set --bytes 32 --keys 100000
        measure publish queue publish --partitions $((2 * groups))
        gw_stop
        sx_stop
    done
done
python3 - "$raw" <<'EOF'
import json
import os
import statistics
import sys


def cpu_us(run):
    """Returns each node's CPU time per operation."""
    count = run['result']['operations' if run['row'] == 'set' else 'messages']
    return [(b - a) * 1e6 / os.sysconf('SC_CLK_TCK') / count for a, b in zip(run['before'], run['after'])]


runs = [json.loads(line) for line in open(sys.argv[1], encoding='utf-8')]
print('| CPU per operation | busiest of 3 nodes | busiest of 9 nodes | ratio | all 3 nodes | all 9 nodes |')
print('| --- | --- | --- | --- | --- | --- |')
for row in dict.fromkeys(run['row'] for run in runs):
    top3, top9, all3, all9 = (
        statistics.median(combine(cpu_us(run)) for run in runs if (run['row'], run['nodes']) == (row, size))
        for combine in (max, sum) for size in (3, 9))
    print(f'| {row} | {top3:.2f} us | {top9:.2f} us | {top9 / top3:.2f} | {all3:.2f} us | {all9:.2f} us |')
EOF
