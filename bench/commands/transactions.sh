#!/bin/bash
# Measures the cost of a transaction by sending five SETs in one write, with and without MULTI and EXEC, to three nodes
# on this machine.
#
#   bench/commands/transactions.sh          3 alternating rounds of 5 s; prints a table, raw results go to bench/results/
#   bench/commands/transactions.sh --rounds 5 --seconds 20
set -u
cd "$(dirname "$0")/../.." || exit 1
. bench/lib.sh

bench_times "$@"
raw=$results/transactions.jsonl

# record MODE CLIENTS: runs exec_driver and appends its JSON result to the raw results.
record() {
    local line
    line=$("$work/exec_driver" -ports "$(join "${sx_resp[@]}")" -pids "$(sx_pids)" -c "$2" -s "$seconds" "$1" 2>>"$work/client.log") || die "$1: $(tail -1 "$work/client.log")"
    [[ $line == *'"errors":0,'* ]] || die "$1: commands were refused: $line"
    printf '{"system":"%s","what":"jobs%s","result":%s}\n' "$1" "$2" "$line" >>"$raw"
    say "  $1, $2 connections: done"
}

bench_need_synaxis
bench_begin
bench_build_driver commands/exec_driver
rm -f "$raw"
sx_start
for round in $(seq "$rounds"); do
    say "round $round of $rounds"
    for clients in 1 64; do
        record singles "$clients"
        record exec "$clients"
    done
done
python3 bench/common/beside_table.py "$raw"
