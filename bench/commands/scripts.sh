#!/bin/bash
# Measures the cost of scripts by sending five SETs in one write, either plain or each in an EVAL. It compares three
# nodes on this machine with one Redis server that syncs every write to disk.
#
#   bench/commands/scripts.sh               3 alternating rounds of 5 s; prints a table, raw results go to bench/results/
#   bench/commands/scripts.sh --rounds 5 --seconds 20
set -u
cd "$(dirname "$0")/../.." || exit 1
. bench/lib.sh

bench_times "$@"
raw=$results/scripts.jsonl

# record SYSTEM MODE CLIENTS PORTS PIDS: runs exec_driver and appends its JSON result to the raw results.
record() {
    local line
    line=$("$work/exec_driver" -ports "$4" -pids "$5" -c "$3" -s "$seconds" "$2" 2>>"$work/client.log") || die "$1: $(tail -1 "$work/client.log")"
    [[ $line == *'"errors":0,'* ]] || die "$1: commands were refused: $line"
    printf '{"system":"%s","what":"jobs%s","result":%s}\n' "$1" "$3" "$line" >>"$raw"
    say "  $1, $3 connections: done"
}

bench_need_synaxis
bench_begin
bench_redis
bench_build_driver commands/exec_driver
rm -f "$raw"
sx_start
redis_start always
for round in $(seq "$rounds"); do
    say "round $round of $rounds"
    for clients in 1 64; do
        record singles singles "$clients" "$(join "${sx_resp[@]}")" "$(sx_pids)"
        record evals evals "$clients" "$(join "${sx_resp[@]}")" "$(sx_pids)"
        record redis-singles singles "$clients" "$redis_port" "$redis_pid"
        record redis-evals evals "$clients" "$redis_port" "$redis_pid"
    done
done
python3 bench/common/beside_table.py "$raw"
