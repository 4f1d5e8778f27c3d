#!/bin/bash
# Measures the cost of TLS. It compares three nodes that use TLS for clients and peers with three nodes that do not, all
# on this machine.
#
#   bench/cluster/tls.sh                   3 alternating rounds of 5 s; prints a table, raw results go to bench/results/
#   bench/cluster/tls.sh --rounds 5 --seconds 20
#
# The certificates come from `synaxis keygen --tls`. docs/internals/benchmarks.md has the figures.
set -u
cd "$(dirname "$0")/../.." || exit 1
. bench/lib.sh

bench_times "$@"
warmup=2
raw=$results/tls.jsonl

# record SIDE WHAT OPTION...: runs `synaxis bench` with these options and appends its result to the raw results.
record() {
    local side=$1 what=$2 line
    shift 2
    line=$("$bin" bench "$@" --json -q --nodes "$sx_nodes" -c 64 -s "$seconds" --warmup "$warmup" --server-pids "$(sx_pids)" 2>>"$work/client.log") ||
        die "$side, $what: $(tail -2 "$work/client.log")"
    printf '{"system":"%s","what":"%s","result":%s}\n' "$side" "$what" "$line" >>"$raw"
    say "  $side, $what: done"
}

round_of() {
    sx_tls=''
    unset SYNAXIS_TLS_CA
    if [ "$1" = tls ]; then
        sx_tls=$work/tls
        export SYNAXIS_TLS_CA=$sx_tls/ca.crt # read by `synaxis bench`
    fi
    sx_start
    record "$1" locks lock
    record "$1" reads cache get --preload
    sx_stop
}

bench_need_synaxis
bench_begin
"$bin" keygen --tls n1 n2 n3 --out "$work/tls" >/dev/null || die "no certificates"
rm -f "$raw"
for round in $(seq "$rounds"); do
    say "round $round of $rounds"
    round_of plain
    round_of tls
done
python3 bench/common/beside_table.py "$raw"
