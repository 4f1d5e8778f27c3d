# The profiles "copies" and "copy-writes" of speed.sh, which sources this file. bench/methods.md describes the method.
# shellcheck shell=bash disable=SC2034,SC2154

. bench/speed/speed_cloud.sh # It provides the delays, their check and the probe.

rows=(hits django)
[ "$profile" = copies ] || rows=(writes)
[ -z "${BEFORE:-}" ] || die "this profile has no BEFORE: run it again with SYNAXIS"
recent_python=.run/tools/recent-python.env/bin/python
# Gateways keep copies of the first database only. With the default settings, the two are in different Raft groups.
with_copies=1 without_copies=2

prepare_profile() {
    need_library bullmq # It comes with ioredis and node-redis.
    if [[ ${chosen[*]} = *django* ]]; then
        tools/setup.sh recent-python
        [ -x $recent_python ] || die "the row django needs micromamba, which fetches Django 6 from conda-forge"
    fi
    slow_down "$flush_us" 1000
}

start_synaxis() {
    local reply
    name="a gateway" sx_env=("$gw_secret")
    sx_start_balanced
    reply=$(redis-cli -p "${sx_resp[1]}" CONFIG SET gateway-copies-db$with_copies yes)
    [ "$reply" = OK ] || die "the cluster does not allow copies at gateways: $reply"
    gw_start 3 # They are on the applications' machines, so their own links to the nodes have the delay.
    system_port[server]=${gw_resp[0]} system_pids[server]=$(sx_pids)
    expect_delay $((flush_us + 2 * round_trip_us))
    gateways=$(join "${gw_resp[@]}")
}

# Starts a Redis that clients reach at $redis_link, and a replica without an AOF on the application's machine.
start_peers() {
    name=$(redis_version "$redis_server")
    redis_launch redis --appendfsync everysec --repl-diskless-sync-delay 0
    redis_port=$port
    reach "$redis_port" 0
    redis_link=${far[0]}
    redis_launch replica --appendonly no --replicaof 127.0.0.1 "$redis_link"
    replica_port=$port
    wait_until 30 "a replica (see $work/replica.log)" redis_has "$replica_port" master_link_status:up
}

node_load() { node bench/copies/node_client.mjs "$@" "$seconds"; }
django_load() { $recent_python bench/copies/django_client.py "$@" "$seconds"; }

round_hits() {
    local redis
    redis=$(redis_version "$redis_server")
    name=Synaxis record hits node_load copies "$gateways" $with_copies
    name="no copies" record hits node_load plain "$gateways" $without_copies
    name=$redis record hits node_load plain "$redis_link,$redis_link" 1
    name=tracking record hits node_load tracking "$redis_link,$redis_link" 1
    name=replica record hits node_load plain "$replica_port,$redis_link" 1
}

round_django() {
    name=Synaxis record django django_load copies "$gateways" $with_copies
    name="no copies" record django django_load plain "$gateways" $without_copies
    name=$(redis_version "$redis_server") record django django_load plain "$redis_link,$redis_link,$redis_link" 1
}

round_writes() {
    name=Synaxis record writes node_load writes "$gateways" $with_copies
    name="no copies" record writes node_load writes "$gateways" $without_copies
}

# The systems start in the first round, and run until the script ends.
run_round() {
    local row
    if [ "$round" = 1 ]; then
        start_synaxis
        [ "$profile" != copies ] || start_peers
    fi
    for row in "${chosen[@]}"; do
        "round_$row"
    done
}
