#!/bin/bash
# A work queue with 100 workers and jobs of uneven length: a shared consumer group of Synaxis, a RabbitMQ quorum queue and a NATS
# JetStream work queue, on three nodes each. It prints jobs per second and how long jobs wait for a worker.
#
#   bench/jobs/workers.sh [--rounds 3] [--seconds 5]
#
# BENCH_RATE sets the jobs per second of the run at a fixed rate (default 1000), which must be below every system's capacity.
# BENCH_ROWS selects among synaxis, rabbit and nats.
# bench/methods.md describes the load.
set -u
cd "$(dirname "$0")/../.." || exit 1
. bench/lib.sh
. bench/queue_lib.sh

bench_times "$@"
raw=$results/workers.jsonl

# measure SYSTEM PORTS PIDS: appends the results of both loads to the raw results.
measure() {
    local rate line
    for rate in 0 "${BENCH_RATE:-1000}"; do
        line=$(timeout $((seconds + 120)) "$work/workers_driver" "$1" "$2" "$3" "$seconds" "$rate" 2>"$work/client.log") ||
            die "$1: the load failed: $(tail -2 "$work/client.log")"
        printf '{"system":"%s","rate":%s,"result":%s}\n' "$1" "$rate" "$line" >>"$raw"
    done
}

round_synaxis() {
    sx_start
    measure synaxis "$(join "${sx_resp[@]}")" "$(sx_pids)"
    sx_stop
}

round_rabbit() {
    rabbit_start
    measure rabbit "$rabbit_ports" "$(rabbit_pids)"
    rabbit_on_three_nodes || die "rabbitmq: the queue does not have three members"
    rabbit_stop
}

round_nats() {
    nats_start
    measure nats "$nats_ports" "$(nats_pids)"
    nats_stop
}

bench_need_synaxis
bench_begin
bench_install nats-server rabbitmq-server librabbitmq-dev libhiredis-dev gcc libc6-dev python3 curl
gcc -O2 -pthread -o "$work/probe" bench/probe.c || die "bench/probe.c does not build"
gcc -O2 -pthread -D_GNU_SOURCE -Isrc -o "$work/workers_driver" bench/jobs/workers_{driver,clients}.c src/utils/{hist,assert}.c -lrabbitmq -lhiredis ||
    die "bench/jobs/workers_driver.c does not build"
say "bench: the peers are RabbitMQ $(dpkg-query -W -f '${Version}' rabbitmq-server) and NATS $(dpkg-query -W -f '${Version}' nats-server)"
rm -f "$raw"
say "machine (before): $("$work/probe" "$work")"
for round in $(seq "$rounds"); do
    say "round $round of $rounds"
    for system in synaxis rabbit nats; do
        ! selected $system || "round_$system"
    done
done
say "machine (after): $("$work/probe" "$work")"
python3 bench/jobs/workers_table.py "$raw"
