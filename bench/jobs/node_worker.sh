#!/bin/bash
# Measures how many empty jobs one Node.js worker finishes per second. It compares the library in clients/node, on three
# nodes on this machine, with BullMQ on one Redis server that syncs every write to disk. The target is a ratio of 2.
#
#   bench/jobs/node_worker.sh           3 alternating rounds of 20,000 jobs; raw results go to bench/results/
#   bench/jobs/node_worker.sh --rounds 5 --seconds 10       A round has 5,000 jobs for each second.
#
# BENCH_CONCURRENCY   that of both workers, by default 50
# BENCH_NODE          where the worker connects: leader (default) or follower
# SYNAXIS, REDIS_SERVER   the programs to measure
#
# bench/methods.md describes the method.
set -u
cd "$(dirname "$0")/../.." || exit 1
. bench/lib.sh
. bench/common/jobs_lib.sh

bench_times --seconds 4 "$@"
raw=$results/node_worker.jsonl
concurrency=${BENCH_CONCURRENCY:-50}

bench_need_synaxis
bench_begin
bench_redis
need_library bullmq
build_node_library
rm -f "$raw"
both_start
for round in $(seq "$rounds"); do
    say "round $round of $rounds"
    for system in redis synaxis; do
        rate=$(timeout --foreground $((60 + 30 * seconds)) \
            node "$programs/node_worker.mjs" $system "${system_port[$system]}" $((5000 * seconds)) "$concurrency") ||
            die "the worker on $system has failed"
        figure $system "empty jobs/s at concurrency $concurrency, BullMQ and clients/node" "$rate"
    done
done
both_stop
print_figures
