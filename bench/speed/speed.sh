#!/bin/bash
# Measures the tables of docs/performance.md: three durable nodes against Valkey, Redis, etcd and NATS on this machine.
#
#   bench/speed/speed.sh                            5 alternating rounds with 1 s for each measurement, about 7 minutes
#   bench/speed/speed.sh --profile libraries        3 rounds of 2 s with the Python and Node.js libraries, about 12 minutes
#   bench/speed/speed.sh --profile cloud            3 rounds with a slow disk and network, about 7 minutes
#   bench/speed/speed.sh --profile cpu              5 rounds of CPU time per operation, about 2 minutes
#   bench/speed/speed.sh --profile copies           3 rounds of reads with copies at gateways, under 3 minutes
#   bench/speed/speed.sh --profile copy-writes      5 rounds of writes with and without such copies, about 2 minutes
#   bench/speed/speed.sh --rounds 3 --seconds 5
#   BENCH_ROWS='set|get' bench/speed/speed.sh
#
# The profile "local" uses the machine as it is. Its rows are
#   set-1, set-16, get-1, get-16, evalsha, multi, locks-etcd, locks-redis, pbft, publish-64, publish-batches, bullmq,
#   memory-mean, memory-largest, beside-acquire, beside-sets
# The profile "cloud" has flushes of 2 ms, round trips of 1 ms between any two machines, and a million keys. Its rows are
#   set-1, set-16, locks, bullmq, set-everysec, mixed, written-{new,again},
#   latency-{hget,zrange,xrange,eval-ro,rpop,set-nx,del,blpop,publish,set},
#   pipeline-{exists,ttl,type,xreadgroup,xclaim,script-load}
# The profile "cpu" measures the leader and the followers apart, with all clients at the leader or a gateway. Its rows are
#   get-1, get-gateway, set-1, set-gateway, set-16, bullmq, locks, queue
# The profile "libraries" has the disk and network of "cloud". Its rows are
#   {lock-free,lock-contended,jobs-1,jobs-50,cache-set,cache-hit}-{python,asyncio,node}
# The profiles "copies" and "copy-writes" also have that disk and network, and no BEFORE. The rows of the first are
#   hits, django
#
# BENCH_ROWS     a regular expression that selects rows
# BENCH_NODE     where the clients of keys and BullMQ connect: leader (default) or follower. The clients of locks and
#                queues are spread over all nodes, and latencies are measured at both
# BENCH_KEYS     the number of strings in the cloud profile (default: 1000000)
# SYNAXIS        the program to measure (default: build-release/synaxis)
# BEFORE         another build of Synaxis, which gets columns of its own
# REDIS_SERVER   the only Redis or Valkey to compare with. By default both run, and each row shows the better one
#
# The profile "libraries" runs no Valkey, and has these variables instead of BENCH_NODE, BENCH_KEYS and BEFORE:
# BENCH_PATHS    some of direct,gateway,redis,everysec,driver (default: all). The last is the Redis library on Synaxis
# BENCH_CLIENTS  a folder to use instead of clients/, in which the Node.js library has been built
# BENCH_AMEND    with "yes", the selected rows replace those of the last run, and the tables show all rows
#
# The tables go to stdout, the reasons for calling a run noisy to stderr, and the raw
# results to bench/results/speed-PROFILE.jsonl.
set -u
cd "$(dirname "$0")/../.." || exit 1
. bench/lib.sh
. bench/queue_lib.sh
. bench/common/jobs_lib.sh

profile=local times=()
while [ $# -gt 0 ]; do
    case "$1" in
    --profile) profile=${2-} && shift ;;
    *) times+=("$1") ;;
    esac
    shift
done
declare -A default_rounds=([local]=5 [cloud]=3 [cpu]=5 [libraries]=3 [copies]=3 [copy-writes]=5) default_seconds=([libraries]=2)
[[ $profile =~ ^(local|cloud|cpu|libraries|copies|copy-writes)$ ]] ||
    die "--profile must be local, cloud, cpu, libraries, copies or copy-writes"
bench_times --rounds "${default_rounds[$profile]}" --seconds "${default_seconds[$profile]:-1}" "${times[@]}"
raw=$results/speed-$profile.jsonl
client=$bin

run_round() {
    round_synaxis Synaxis "$client"
    round_peers
    [ -z "${BEFORE:-}" ] || round_synaxis before "$BEFORE"
}

run_rounds() {
    for round in $(seq "$rounds"); do
        say "round $round of $rounds, after $SECONDS s"
        run_round
    done
}

# A profile sets $rows, $keys and $bullmq_jobs, and defines prepare_profile, probe, round_peers and
# round_synaxis NAME PROGRAM. In place of the last two, it may replace run_round or run_rounds.
rows=() keys='' bullmq_jobs=''
# shellcheck source=/dev/null
case "$profile" in
libraries) . bench/libraries/profile.sh ;;
copies | copy-writes) . bench/copies/profile.sh ;;
*) . "bench/speed/speed_$profile.sh" ;;
esac

# The functions below measure the system called $name. For the Redis protocol, it is "server" in system_port and system_pids.
# The clients of that system wait with WAITAOF for $waitaof replicas, unless it is 0.
name='' waitaof=0

# Succeeds if any of the given rows is selected.
wanted() {
    local row
    for row in "$@"; do
        ! selected "$row" || return 0
    done
    return 1
}

# Prints the clock ticks that the hypervisor has stolen from all processors, and their total ticks.
machine_ticks() { awk '/^cpu / { printf "[%.0f,%.0f]", $9, $2 + $3 + $4 + $5 + $6 + $7 + $8 + $9 }' /proc/stat; }

# record LOAD COMMAND...: appends the JSON that COMMAND prints to the raw results, with the ticks before and after.
record() {
    local load=$1 line ticks
    shift
    ticks=$(machine_ticks)
    line=$("$@" 2>>"$work/client.log") || die "$name, $load: $(tail -2 "$work/client.log")"
    printf '{"system":"%s","load":"%s","ticks":[%s,%s],"result":%s}\n' "$name" "$load" "$ticks" "$(machine_ticks)" "$line" >>"$raw"
}

own_load() { "$client" bench "$@" --json -q -s "$seconds" --warmup 1; }

# drive OPTION... MODE: runs rate_driver against the system. The options override those given here.
drive() { "$work/rate_driver" -ports "${system_port[server]}" -pids "${system_pids[server]}" -keys "$keys" -waitaof "$waitaof" "$@"; }

# key_load MODE PIPELINE OPTION...: warms up, and prints the result of the measured run.
key_load() {
    drive -pipeline "${@:2}" -ms 200 "$1" >/dev/null && drive -pipeline "${@:2}" -ms $((seconds * 1000)) "$1"
}

bullmq_load() { run_jobs bullmq server "$bullmq_jobs" && printf '{"jobs_per_s":%s,"messages":%s}' "$rate" "$bullmq_jobs"; }

# Starts a worker, warms it up, and sets $worker to its process id.
start_bullmq_worker() {
    program_of bullmq server
    launch "$work/bullmq-server.log" "${command[@]}" work
    worker=$pid
    run_jobs bullmq server 2000
}

measure_bullmq() {
    local worker
    local -x JOBS_WAITAOF=$waitaof
    start_bullmq_worker
    record bullmq bullmq_load
    quit TERM "$worker"
}

start_cluster() {
    sx_use_raft
    sx_start_settled
    system_pids[server]=$(sx_pids)
    system_port[server]=$(sx_client_port) || die "database 0 has no leader"
}

start_redis() {
    redis_start always
    system_port[server]=$redis_port system_pids[server]=$redis_pid
}

# Installs and builds what the selected rows need.
prepare() {
    bench_redis
    gcc -O2 -pthread -o "$work/probe" bench/probe.c || die "bench/probe.c does not build"
    bench_build_driver common/rate_driver
    ! wanted bullmq || need_library bullmq
    prepare_profile
}

chosen=()
for row in "${rows[@]}"; do
    ! selected "$row" || chosen+=("$row")
done
[ ${#chosen[@]} -gt 0 ] || die "BENCH_ROWS='${BENCH_ROWS:-}' selects no row (see --help)"
[ -z "${BEFORE:-}" ] || [ -x "$BEFORE" ] || die "BEFORE=$BEFORE is not a program"
bench_need_synaxis
bench_begin
prepare
[[ $profile = libraries && ${BENCH_AMEND:-} = yes ]] || rm -f "$raw"
probe
run_rounds
probe
python3 bench/speed/speed_table.py --profile "$profile" --node "${BENCH_NODE:-leader}" --seconds "$seconds" "$raw" "${chosen[@]}"
