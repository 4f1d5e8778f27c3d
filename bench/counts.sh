#!/bin/bash
# Counts the work that three nodes do per operation. Unlike times, these counts hardly depend on the machine's load.
#
#   bench/counts.sh                                       measures build/synaxis, 5 s for each load
#   BEFORE=/var/tmp/old/build/synaxis bench/counts.sh     also measures another build, for comparison
#
# perf, which needs root, counts system calls, disk flushes and context switches. callgrind counts instructions, copies
# (calls of memcpy and memmove) and allocations in a separate run. Nodes are fifty times slower under callgrind, so
# their batch sizes differ.
set -u
cd "$(dirname "$0")/.." || exit 1
. bench/lib.sh

bench_times "$@"
client=$bin
raw=$results/counts
events=raw_syscalls:sys_enter,syscalls:sys_enter_fdatasync,syscalls:sys_enter_futex,context-switches
declare -A loads=([lock]='lock -c 64' [set]='cache set -c 50 --bytes 32' [get]='cache get -c 50 --bytes 32 --keys 1000')

# run_load NAME SECONDS [COMMAND...]: runs the named load, wrapped in COMMAND if one is given.
run_load() {
    local words time=$2
    read -ra words <<<"${loads[$1]}"
    shift 2
    "$@" "$client" bench "${words[@]}" --json -q --nodes "$sx_nodes" -s "$time" --warmup 0 2>>"$work/client.log" || die "$(tail -2 "$work/client.log")"
}

# count_kernel PROGRAM LOAD FOLDER: counts kernel events with perf, and writes the results to FOLDER.
count_kernel() {
    bin=$1 sx_env=()
    sx_start
    run_load "$2" 1 >/dev/null
    run_load "$2" "$seconds" perf stat -x, -o "$3/perf" -e "$events" -p "$(sx_pids)" -- >"$3/perf.json"
    sx_stop
}

# count_own PROGRAM LOAD FOLDER: counts instructions and calls with callgrind, and writes the results to FOLDER.
count_own() {
    printf '#!/bin/bash\nexec valgrind -q --tool=callgrind --compress-strings=no --callgrind-out-file=%q/callgrind.%%p %q "$@"\n' "$3" "$1" >"$work/slow"
    chmod +x "$work/slow"
    sx_env=(ELECTION_TIMEOUT_MIN=2000 ELECTION_TIMEOUT_MAX=3000 HEARTBEAT_INTERVAL=500)
    bin=$work/slow
    sx_start
    run_load "$2" 3 >/dev/null
    callgrind_control --zero "${sx_pid[@]}" >/dev/null 2>&1 || die "callgrind does not answer"
    run_load "$2" "$seconds" >"$3/callgrind.json"
    sx_stop
}

bench_need_synaxis
bench_begin
bench_install linux-perf valgrind python3
rm -rf "$raw"
for side in ${BEFORE:+before} after; do
    program=$client
    [ "$side" = after ] || program=$BEFORE
    for name in "${!loads[@]}"; do
        say "$side, $name"
        mkdir -p "$raw/$side/$name"
        count_kernel "$program" "$name" "$raw/$side/$name"
        count_own "$program" "$name" "$raw/$side/$name"
    done
done
python3 bench/counts_table.py "$raw"
