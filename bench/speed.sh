#!/bin/bash
# Measures the table of docs/performance.md: three durable nodes against Valkey, Redis, etcd and NATS on this machine.
#
#   bench/speed.sh                            5 alternating rounds with 1 s for each measurement, about 7 minutes
#   bench/speed.sh --rounds 3 --seconds 5
#   BENCH_ROWS='set|get' bench/speed.sh
#
# BENCH_ROWS     a regular expression that selects rows: set-1, set-16, get-1, get-16, evalsha, multi, locks-etcd,
#                locks-redis, pbft, publish-64, publish-batches, bullmq, memory-mean, memory-largest
# BENCH_NODE     where the clients of keys and BullMQ connect: leader (default) or follower. The clients of locks and
#                queues are spread over all nodes
# SYNAXIS        the program to measure (default: build/synaxis)
# BEFORE         another build of Synaxis, which gets a column of its own
# REDIS_SERVER   the only Redis or Valkey to compare with. By default both run, and each row shows the better one
#
# The table goes to stdout, and the raw results to bench/results/speed.jsonl.
set -u
cd "$(dirname "$0")/.." || exit 1
. bench/lib.sh
. bench/queue_lib.sh
. bench/jobs_lib.sh

bench_times --rounds 5 --seconds 1 "$@"
raw=$results/speed.jsonl
client=$bin keys=10000 stored_keys=1000000 bullmq_jobs=$((8000 * seconds))
rows=(set-1 set-16 get-1 get-16 evalsha multi locks-etcd locks-redis pbft publish-64 publish-batches bullmq memory-{mean,largest})

# The functions below measure the system called $name. For the Redis protocol, it is "server" in system_port and system_pids.
name=

# Succeeds if any of the given rows is selected.
wanted() {
    local row
    for row in "$@"; do
        ! selected "$row" || return 0
    done
    return 1
}

# record LOAD COMMAND...: appends the JSON that COMMAND prints to the raw results.
record() {
    local load=$1 line
    shift
    line=$("$@" 2>>"$work/client.log") || die "$name, $load: $(tail -2 "$work/client.log")"
    printf '{"system":"%s","load":"%s","result":%s}\n' "$name" "$load" "$line" >>"$raw"
}

own_load() { "$client" bench "$@" --json -q -s "$seconds" --warmup 1; }

# key_load MODE PIPELINE: warms up, and prints the result of the measured run.
key_load() {
    local driver=("$work/rate_driver" -ports "${system_port[server]}" -pids "${system_pids[server]}" -keys "$keys" -pipeline "$2")
    "${driver[@]}" -ms 200 "$1" >/dev/null && "${driver[@]}" -ms $((seconds * 1000)) "$1"
}

# Every key is read before the measurement, so that the node has a cached copy of it.
read_load() {
    "$work/cache_driver" -ports "${system_port[server]}" -n "$keys" -bytes 32 fill >/dev/null &&
        "$work/cache_driver" -ports "${system_port[server]}" -n "$keys" read >/dev/null && key_load get "$1"
}

measure_bullmq() {
    local worker
    program_of bullmq server
    launch "$work/bullmq-server.log" "${command[@]}" work
    worker=$pid
    run_jobs bullmq server 2000 # This starts the worker and warms it up.
    run_jobs bullmq server "$bullmq_jobs"
    record bullmq printf '{"jobs_per_s":%s}' "$rate"
    quit TERM "$worker"
}

# Runs the loads that Synaxis and Redis have in common. Writes come before reads, so they find no cached copies.
measure_keys() {
    ! wanted set-1 || record set-1 key_load set 1
    ! wanted set-16 evalsha multi || record set-16 key_load set 16
    if [ "$1" = synaxis ]; then
        ! wanted evalsha || record evalsha key_load evalsha 16
        ! wanted multi || record multi key_load multi 16
    fi
    ! wanted get-1 || record get-1 read_load 1
    ! wanted get-16 || record get-16 read_load 16
    ! wanted bullmq || measure_bullmq
}

# Prints the resident set of each server process in KiB, as a JSON array.
resident_sets() {
    local pid sizes=()
    for pid in ${system_pids[server]//,/ }; do
        sizes+=("$(awk '/^VmRSS/ { print $2 }' "/proc/$pid/status")")
    done
    echo "[$(join "${sizes[@]}")]"
}

# Fills an empty server, and prints its resident sets before and after.
memory_load() {
    local before
    before=$(resident_sets)
    redis-cli -p "${system_port[server]}" --pipe <"$work/keys.resp" >&2 || return
    [ "$(redis-cli -p "${system_port[server]}" DBSIZE)" = "$stored_keys" ] || die "the server does not have $stored_keys keys"
    sleep 1 # Followers apply the last entries, and Redis finishes rehashing.
    printf '{"keys":%s,"before_kib":%s,"after_kib":%s}' "$stored_keys" "$before" "$(resident_sets)"
}

start_cluster() {
    sx_use_raft
    sx_start_settled
    system_pids[server]=$(sx_pids)
    system_port[server]=$(sx_client_port) || die "database 0 has no leader"
}

# round_synaxis NAME PROGRAM
round_synaxis() {
    name=$1 bin=$2
    if wanted {set,get}-{1,16} evalsha multi locks-{etcd,redis} pbft publish-{64,batches} bullmq; then
        start_cluster
        ! wanted locks-{etcd,redis} pbft || record locks own_load lock -c 64 --nodes "$sx_nodes"
        measure_keys synaxis
        ! wanted publish-64 || record publish-64 own_load queue publish -c 64 --partitions 1 --nodes "$sx_nodes"
        ! wanted publish-batches || record publish-batches own_load queue publish -c 4 -P 16 --batch 64 --partitions 1 --nodes "$sx_nodes"
        sx_stop
    fi
    if wanted pbft; then
        sx_use_pbft
        sx_start
        record pbft own_load lock -c 64 --nodes "$sx_nodes"
        sx_stop
    fi
    if wanted memory-{mean,largest}; then
        start_cluster
        record memory memory_load
        sx_stop
    fi
}

start_redis() {
    redis_start always
    system_port[server]=$redis_port system_pids[server]=$redis_pid
}

round_redis() {
    redis_server=$1 name=$(redis_version "$1")
    if wanted {set,get}-{1,16} locks-redis bullmq; then
        start_redis
        ! wanted locks-redis || record locks own_load lock -c 64 --target redis --nodes "127.0.0.1:$redis_port"
        measure_keys redis
        redis_stop
    fi
    if wanted memory-{mean,largest}; then
        start_redis
        record memory memory_load
        redis_stop
    fi
}

round_etcd() {
    name="etcd $(etcd --version | sed -n 's/^etcd Version: //p')"
    etcd_start
    record locks "$work/etcd_lock" -endpoints "$etcd_nodes" -connections 64 -clients 3 -seconds "$seconds" -warmup 1
    etcd_stop
}

nats_load() { nats_setup >/dev/null && "$work/nats_queue" -ports "$nats_ports" -warmup 1 -s "$seconds" "$@" publish; }

round_nats() {
    name="NATS $(nats-server --version | sed 's/.* v\{0,1\}//')"
    nats_start
    ! wanted publish-64 || record publish-64 nats_load -c 64 -window 1
    ! wanted publish-batches || record publish-batches nats_load -c 4 -window 256
    nats_stop
    rm -rf "$work"/nats[123] # NATS has not flushed its files, and writing them back would slow down the next system.
}

# Installs and builds what the selected rows need.
prepare() {
    bench_redis
    gcc -O2 -pthread -o "$work/probe" bench/probe.c || die "bench/probe.c does not build"
    bench_build_driver rate_driver
    bench_build_driver cache_driver
    ! wanted locks-etcd || { bench_etcd && bench_build_tools; }
    ! wanted publish-{64,batches} || { bench_install nats-server && bench_build_driver nats_queue; }
    ! wanted bullmq || need_library bullmq
    ! wanted memory-{mean,largest} || awk -v keys="$stored_keys" 'BEGIN {
        for (i = 0; i < keys; i++) printf "*3\r\n$3\r\nSET\r\n$16\r\nkey:%012d\r\n$32\r\n%032d\r\n", i, i }' >"$work/keys.resp"
}

probe() { name=machine && record probe "$work/probe" "$work" 500; }

chosen=()
for row in "${rows[@]}"; do
    ! selected "$row" || chosen+=("$row")
done
[ ${#chosen[@]} -gt 0 ] || die "BENCH_ROWS='${BENCH_ROWS:-}' selects no row (see --help)"
[ -z "${BEFORE:-}" ] || [ -x "$BEFORE" ] || die "BEFORE=$BEFORE is not a program"
bench_need_synaxis
bench_begin
prepare
rm -f "$raw"
probe
for round in $(seq "$rounds"); do
    say "round $round of $rounds, after $SECONDS s"
    round_synaxis Synaxis "$client"
    for program in "${redis_servers[@]}"; do
        round_redis "$program"
    done
    ! wanted locks-etcd || round_etcd
    ! wanted publish-{64,batches} || round_nats
    [ -z "${BEFORE:-}" ] || round_synaxis before "$BEFORE"
done
probe
python3 bench/speed_table.py --node "${BENCH_NODE:-leader}" --seconds "$seconds" "$raw" "${chosen[@]}"
