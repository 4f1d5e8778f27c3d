#!/bin/bash
# Measures what the continuous archive costs, and how fast a standby follows and takes over.
#
#   bench/storage/recovery.sh              all rows, each under 3 minutes; raw results go to bench/results/
#   BENCH_ROWS=set-16 bench/storage/recovery.sh --rounds 5 --seconds 10
#
# BENCH_ROWS       a regular expression that selects rows:
#   set-1, set-16                  the SET rate with and without the archiver, by the length of the pipelines
#   lag-small, lag-large           how far the archive is behind, with values of 32 or 4,096 bytes at full speed
#   replay-small, replay-large     how much faster those writes are replayed
#   switch-one, switch-three       the pause of a switch to three nodes, with a standby on one machine or on each
#   switch-sharded                 the same to six nodes and 12 shards; it needs about 14 GB of memory
#   jobs-1, jobs-10, jobs-100, jobs-1000   the archive's bytes for a small BullMQ job, by the jobs per second
# BENCH_MB         the data of a switch (default: 1024)
# SYNAXIS          the program to measure
#
# bench/methods.md describes the method.
set -u
cd "$(dirname "$0")/../.." || exit 1
. bench/lib.sh

bench_times "$@"
rows=()
for row in set-{1,16} {lag,replay}-{small,large} switch-{one,three,sharded} jobs-{1,10,100,1000}; do
    ! selected "$row" || rows+=("$row")
done
[ ${#rows[@]} -gt 0 ] || die "BENCH_ROWS='${BENCH_ROWS:-}' selects no row (see --help)"
bench_need_synaxis
bench_begin
bench_install gcc libc6-dev python3
command -v npm >/dev/null || bench_install nodejs npm
bench_build_driver common/rate_driver
SYNAXIS=$bin python3 -B bench/storage/recovery.py --work "$work" --raw "$results/recovery.jsonl" \
    --rounds "$rounds" --seconds "$seconds" --megabytes "${BENCH_MB:-1024}" "${rows[@]}"
