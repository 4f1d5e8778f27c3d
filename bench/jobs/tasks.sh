#!/bin/bash
# Measures what tasks cost beside a plain work() handler: the empty jobs that one worker finishes per second, and its
# processor time for each, on three nodes on this machine. A task with an outcome should reach 90 % of the plain rate.
#
#   bench/jobs/tasks.sh           3 rounds of 20,000 jobs; raw results go to bench/results/
#   bench/jobs/tasks.sh --rounds 5 --seconds 10       A round has 5,000 jobs for each second.
#
# BENCH_LIBRARIES     by default "node python"
# BENCH_CONCURRENCY   that of the worker, by default 50
# SYNAXIS             the program to measure
set -u
cd "$(dirname "$0")/../.." || exit 1
. bench/lib.sh
. bench/common/jobs_lib.sh

bench_times --seconds 4 "$@"
raw=$results/tasks.jsonl

bench_need_synaxis
bench_begin
build_node_library
rm -f "$raw"
sx_start_settled
port=$(sx_client_port) || die "database 0 has no leader"
for round in $(seq "$rounds"); do
    say "round $round of $rounds"
    for library in ${BENCH_LIBRARIES:-node python}; do
        case $library in
        node) command=(node "$programs/tasks.mjs") ;;
        python) command=(env PYTHONPATH=clients/python "$python" "$programs/tasks.py") ;;
        *) die "BENCH_LIBRARIES may contain only node and python" ;;
        esac
        for kind in plain unrecorded recorded; do
            figures=$(timeout --foreground $((60 + 30 * seconds)) \
                "${command[@]}" $kind "$port" $((5000 * seconds)) "${BENCH_CONCURRENCY:-50}") || die "the $library worker has failed"
            figure $kind "$library, jobs/s" "${figures% *}"
            figure $kind "$library, processor time of the worker for each job, µs" "${figures#* }"
        done
    done
done
sx_stop
python3 bench/common/beside_table.py "$raw"
