# The local profile of speed.sh, which sources this file and provides the functions that all profiles use.
# shellcheck shell=bash disable=SC2034,SC2154

keys=10000 stored_keys=1000000 bullmq_jobs=$((8000 * seconds))
rows=(set-1 set-16 get-1 get-16 evalsha multi locks-etcd locks-redis pbft publish-64 publish-batches bullmq memory-{mean,largest}
    beside-{acquire,sets})

# Every key is read before the measurement, so that the node has a cached copy of it.
read_load() {
    "$work/cache_driver" -ports "${system_port[server]}" -n "$keys" -bytes 32 fill >/dev/null &&
        "$work/cache_driver" -ports "${system_port[server]}" -n "$keys" read >/dev/null && key_load get "$1"
}

# beside_load MODE: acquires 200 free locks a second beside four pipelines of 1,000 SETs, and prints both results.
beside_load() {
    local sets acquires
    key_load "$1" 1 -rate 200 >"$work/acquires.json" &
    acquires=$!
    sets=$(key_load set 1000 -connections 4) && wait "$acquires" &&
        printf '{"sets":%s,"acquires":%s}' "$sets" "$(<"$work/acquires.json")"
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
    if wanted beside-{acquire,sets}; then
        start_cluster
        record beside beside_load native-acquire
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

round_redis() {
    redis_server=$1 name=$(redis_version "$1")
    if wanted {set,get}-{1,16} locks-redis bullmq; then
        start_redis
        ! wanted locks-redis || record locks own_load lock -c 64 --target redis --nodes "127.0.0.1:$redis_port"
        measure_keys redis
        redis_stop
    fi
    if wanted beside-{acquire,sets}; then
        start_redis
        record beside beside_load acquire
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

round_peers() {
    local program
    for program in "${redis_servers[@]}"; do
        round_redis "$program"
    done
    ! wanted locks-etcd || round_etcd
    ! wanted publish-{64,batches} || round_nats
}

prepare_profile() {
    bench_build_driver cache_driver
    ! wanted locks-etcd || { bench_etcd && bench_build_tools; }
    ! wanted publish-{64,batches} || { bench_install nats-server && bench_build_driver nats_queue; }
    ! wanted memory-{mean,largest} || awk -v keys="$stored_keys" 'BEGIN {
        for (i = 0; i < keys; i++) printf "*3\r\n$3\r\nSET\r\n$16\r\nkey:%012d\r\n$32\r\n%032d\r\n", i, i }' >"$work/keys.resp"
}

probe() { name=machine && record probe "$work/probe" "$work" 500; }
