#!/bin/bash
# Counts the work that three nodes together do per operation. Unlike times, counts hardly depend on the machine's load.
#
#   bench/commands/counts.sh                                       measures this checkout, 3 s for each load, in under 2 minutes
#   BEFORE=/var/tmp/old/synaxis bench/commands/counts.sh           also measures another build, for comparison
#
# BENCH_ROWS is a regular expression that selects rows: set-1, set-16, lock-1, lock-16, evalsha-16, multi-16. The number
# is the depth of the pipelines. Each load has 50 connections, which are spread over all nodes.
#
# callgrind counts instructions and allocations. Nodes are fifty times slower under it, so their batch sizes differ.
# perf counts system calls, disk flushes and context switches in a separate run. Without root, these columns are omitted.
set -u
cd "$(dirname "$0")/../.." || exit 1
. bench/lib.sh

bench_times --seconds 3 "$@"
client=$bin
raw=$results/counts
events=raw_syscalls:sys_enter,syscalls:sys_enter_fdatasync,context-switches

# run_load ROW SECONDS [COMMAND...]: runs the load of a row, wrapped in COMMAND if one is given.
run_load() {
    local mode=${1%-*} pipeline=${1#*-} time=$2 load
    shift 2
    if [ "$mode" = lock ]; then
        load=("$client" bench lock -c 50 -P "$pipeline" --json -q -t 60s --nodes "$sx_nodes" -s "$time" --warmup 0)
    else
        load=("$work/rate_driver" -ports "$(join "${sx_resp[@]}")" -pipeline "$pipeline" -ms $((time * 1000)) "$mode")
    fi
    "$@" "${load[@]}" 2>>"$work/client.log" || die "$(tail -2 "$work/client.log")"
}

# Creates the keys, and lets the first leaders hand over to the preferred ones, which they do after 3 s.
warm_up() {
    run_load set-16 2 >/dev/null
    sleep 2
}

# count_kernel PROGRAM FOLDER: counts kernel events with perf, and writes the results to FOLDER.
count_kernel() {
    local row
    bin=$1 sx_env=()
    sx_start
    warm_up
    for row in "${rows[@]}"; do
        run_load "$row" 1 perf stat -x, -o "$2/$row/perf" -e "$events" -p "$(sx_pids)" -- >"$2/$row/perf.json"
    done
    sx_stop
}

control() { callgrind_control "$@" "${sx_pid[@]}" >/dev/null 2>&1 || die "callgrind_control $* failed"; }

# count_own PROGRAM FOLDER: counts instructions and calls with callgrind, and writes the results to FOLDER.
count_own() {
    local row n
    bin=$work/slow
    # Only the server runs under callgrind, and instrumentation begins after the warm-up.
    {
        printf '#!/bin/bash\n[ "%s" = server ] || exec %q "$@"\n' "\$1" "$1"
        printf 'exec valgrind -q --tool=callgrind --instr-atstart=no --compress-strings=no --callgrind-out-file=%q/callgrind.%%p %q "$@"\n' "$work" "$1"
    } >"$bin"
    chmod +x "$bin"
    sx_env=(ELECTION_TIMEOUT_MIN=3000 ELECTION_TIMEOUT_MAX=4000 HEARTBEAT_INTERVAL=500 REQUEST_TIMEOUT=30000 SECCOMP=off)
    sx_start
    warm_up
    control --instr=on
    run_load set-16 1 >/dev/null # The first requests are very slow, because callgrind translates the code again.
    for row in "${rows[@]}"; do
        say "  $row"
        run_load "$row" 1 >/dev/null
        control --zero
        run_load "$row" "$seconds" >"$2/$row/callgrind.json"
        control --dump
        for n in "${sx_all[@]}"; do
            mv "$work/callgrind.${sx_pid[n]}".* "$2/$row/callgrind.$n" || die "callgrind wrote no profile for node n$n"
        done
    done
    sx_stop
}

rows=()
for row in {set,lock}-{1,16} evalsha-16 multi-16; do
    ! selected "$row" || rows+=("$row")
done
[ ${#rows[@]} -gt 0 ] || die "BENCH_ROWS='${BENCH_ROWS:-}' selects no row (see --help)"
bench_need_synaxis
bench_begin
bench_install linux-perf valgrind gcc libc6-dev python3
bench_build_driver common/rate_driver
rm -rf "$raw"
for side in ${BEFORE:+before} after; do
    program=$client
    [ "$side" = after ] || program=$BEFORE
    say "$program"
    mkdir -p "${rows[@]/#/$raw/$side/}"
    ! perf stat -e "$events" true 2>/dev/null || count_kernel "$program" "$raw/$side"
    count_own "$program" "$raw/$side"
done
python3 bench/commands/counts_table.py "$raw"
