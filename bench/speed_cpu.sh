# The CPU profile of speed.sh, which sources this file and provides the functions that all profiles use.
# shellcheck shell=bash disable=SC2034,SC2154

keys=10000 bullmq_jobs=$((3000 * seconds))
rows=(set-1 set-16 bullmq locks queue)

# All systems run from the first round to the last. By system, these are the leader's client port, and the servers'
# process ids with the leader's first.
declare -A port_of pids_of

# Prints the nanoseconds for which the threads of each server have run, as a JSON array.
cpu_times() {
    local pid times=()
    for pid in ${system_pids[server]//,/ }; do
        times+=("$(awk '{ sum += $1 } END { printf "%.0f", sum }' "/proc/$pid"/task/*/schedstat)")
    done
    echo "[$(join "${times[@]}")]"
}

# metered COMMAND...: adds the servers' CPU times to the JSON object that COMMAND prints.
metered() {
    local before result
    before=$(cpu_times) && result=$("$@") && printf '{"before_ns":%s,"after_ns":%s,%s' "$before" "$(cpu_times)" "${result#\{}"
}

# measure ROW MODE PIPELINE
measure() {
    wanted "$1" || return 0
    [ "$round" != 1 ] || drive -pipeline "$3" -ms 300 "$2" >/dev/null
    record "$1" metered drive -pipeline "$3" -ms $((seconds * 1000)) "$2"
}

# Runs the loads that Synaxis and Valkey have in common. The worker of BullMQ stays for the later rounds.
measure_keys() {
    system_port[server]=${port_of[$name]} system_pids[server]=${pids_of[$name]}
    measure set-1 set 1
    measure set-16 set 16
    wanted bullmq || return 0
    [ "$round" != 1 ] || start_bullmq_worker
    record bullmq metered bullmq_load
}

is_leader() { redis-cli -p "$1" CLUSTER.GROUPS | grep -m 1 -A 1 -x role | grep -q -i -x leader; }

# Starts a cluster in a directory of its own. Group 0 has the keys, locks and topics of all loads.
start_own_cluster() {
    local work=$work/$name n
    mkdir "$work"
    sx_start
    wait_until 30 "the cluster to serve lists" serves_lists "${sx_resp[1]}"
    for n in 1 2 3; do
        redis-cli -p "${sx_resp[n]}" CLUSTER.REBALANCE >/dev/null
    done
    wait_until 30 "the cluster to settle" sx_is_balanced
    redis-cli -p "${sx_resp[1]}" QUEUE.CREATE work PARTITIONS 1 >/dev/null
    read -r n _ < <(sx_leader) || die "group 0 has no leader"
    port_of[$name]=${sx_resp[n]} pids_of[$name]=$(join "${sx_pid[n]}" "${sx_pid[n % 3 + 1]}" "${sx_pid[(n + 1) % 3 + 1]}")
}

round_synaxis() {
    name=$1 bin=$2
    [ "$round" != 1 ] || start_own_cluster
    measure_keys
    measure locks native-lock 1
    measure queue native-queue 1
    is_leader "${port_of[$name]}" || die "the leader of $name has changed"
}

round_peers() {
    wanted set-{1,16} bullmq locks || return 0
    redis_server=${redis_servers[-1]} name="$(redis_version "${redis_servers[-1]}") with replicas"
    if [ "$round" = 1 ]; then
        start_redis
        replicas_start
        port_of[$name]=$redis_port pids_of[$name]=$(join "$redis_pid" "${replica_pids[@]}")
        # A primary holds its stream back until a new replica has sent its first acknowledgement.
        drive -connections 1 -limit 1 -waitaof 2 set >/dev/null || die "the replicas of $name do not catch up"
    fi
    measure_keys
    measure locks lock 1
}

prepare_profile() { [ -r /proc/self/schedstat ] || die "this kernel has no /proc/PID/schedstat"; }

probe() { name=machine && record probe "$work/probe" "$work" 100; }
