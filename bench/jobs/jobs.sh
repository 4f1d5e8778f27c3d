#!/bin/bash
# Measures how many jobs BullMQ, Celery and Sidekiq add and complete per second. It compares three nodes on this machine
# with one Redis server that syncs every write to disk.
#
#   bench/jobs/jobs.sh                  3 alternating rounds of about 3 s; raw results go to bench/results/
#   bench/jobs/jobs.sh --rounds 5 --seconds 10
#   BENCH_ROWS=bullmq bench/jobs/jobs.sh
#
# BENCH_ROWS       a regular expression that selects rows: bullmq, celery, sidekiq
# BENCH_NODE       where the clients connect: leader (default) or follower
# SYNAXIS, REDIS_SERVER   the programs to measure
#
# bench/methods.md describes the method.
set -u
cd "$(dirname "$0")/../.." || exit 1
. bench/lib.sh
. bench/common/jobs_lib.sh

bench_times --seconds 3 "$@"
raw=$results/jobs.jsonl
declare -A titles=([bullmq]=BullMQ [celery]=Celery [sidekiq]=Sidekiq)
declare -A warm_up_jobs=([bullmq]=2000 [celery]=300 [sidekiq]=1000)

measure() {
    local system round worker workers=() count=0
    both_start
    for system in redis synaxis; do
        program_of "$1" $system
        launch "$work/$1-$system.log" "${command[@]}" work
        workers+=("$pid")
        run_jobs "$1" $system 10 # This waits for the worker to start.
        run_jobs "$1" $system "${warm_up_jobs[$1]}"
        [ "$count" -gt 0 ] || count=$((${rate%.*} * seconds + 1)) # Both systems get as many jobs as Redis does in a round.
    done
    for round in $(seq "$rounds"); do
        say "${titles[$1]}, round $round of $rounds"
        for system in redis synaxis; do
            run_jobs "$1" $system "$count"
            figure $system "${titles[$1]} jobs/s" "$rate"
            figure $system "${titles[$1]}: processor time of the servers for each job, µs" "$cpu_us"
        done
    done
    for worker in "${workers[@]}"; do
        quit TERM "$worker"
    done
    both_stop
}

bench_need_synaxis
bench_begin
bench_redis
rm -f "$raw"
for library in bullmq celery sidekiq; do
    selected $library || continue
    need_library $library
    measure $library
done
print_figures
