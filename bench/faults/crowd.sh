#!/bin/bash
# Checks whether many clients with valid but expensive requests slow down a client that takes uncontended locks.
#
#   bench/faults/crowd.sh                  2 minutes
#   bench/faults/crowd.sh --seconds 30
#
# bench/faults/crowd.py generates the background load. The measured client sends 200 acquire/release pairs per second, open
# loop, over three connections. The run passes if the 99th percentile of acquire latency is under 50 ms and memory is
# stable: no node's peak resident set grows by more than both 5 % and 8 MiB from the second third of the run to the
# last.
set -u
cd "$(dirname "$0")/../.." || exit 1
. bench/lib.sh

seconds=120
while [ $# -gt 0 ]; do
    case "$1" in
    --seconds) seconds=$2 ;;
    -h | --help) sed -n '2,10s/^# \{0,1\}//p' "$0" && exit 0 ;;
    *) die "unknown argument '$1' (see bench/faults/crowd.sh --help)" ;;
    esac
    shift 2 || die "a value is missing (see bench/faults/crowd.sh --help)"
done

bench_need_synaxis
bench_begin
sx_start
launch "$work/crowd.log" python3 bench/faults/crowd.py "$sx_nodes"
wait_until 120 "the crowd (see $work/crowd.log)" grep -q gathered "$work/crowd.log"
"$bin" bench lock --json --nodes "$sx_nodes" -c 3 --resources 100 --rate 200 -s "$seconds" --warmup 5 >"$work/load.json" 2>>"$work/client.log" &
load=$!
pids+=("$load")
samples=$results/crowd.tsv
: >"$samples"
while kill -0 "$load" 2>/dev/null; do
    for n in 1 2 3; do
        awk -v node=n$n '/^VmRSS/ { print node "\t" $2 }' "/proc/${sx_pid[n]}/status" >>"$samples" || die "n$n has ended"
    done
    sleep 1
done
wait "$load" || die "the load failed: $(tail -2 "$work/client.log")"
cat "$work/crowd.log" >&2
python3 bench/faults/crowd_verdict.py "$samples" "$work/load.json"
