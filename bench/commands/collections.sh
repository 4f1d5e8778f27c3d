#!/bin/bash
# Measures the speed and memory of lists, hashes, sorted sets and sets. It compares three nodes on this machine with one
# Redis server that syncs every write to disk.
#
#   bench/commands/collections.sh           3 alternating rounds of 1 s, then memory; raw results go to bench/results/
#   bench/commands/collections.sh --rounds 5 --seconds 5
#   BENCH_ROWS='hset|memory-zset' bench/commands/collections.sh
#
# BENCH_ROWS       a regular expression that selects rows: lpush-1, lpush-16 (the pipeline), the same for hset, zadd, sadd,
#                  hget, zscore and lrange; memory-list-large, memory-list-small, the same for hash, zset and set
# BENCH_ELEMENTS   the size of a large collection, and the number of small ones (default: 1000000)
# BENCH_NODE       where the clients connect: leader (default) or follower
# SYNAXIS, REDIS_SERVER   the programs to measure
#
# bench/methods.md describes the method.
set -u
cd "$(dirname "$0")/../.." || exit 1
. bench/lib.sh
. bench/common/jobs_lib.sh

bench_times --seconds 1 "$@"
raw=$results/collections.jsonl
elements=${BENCH_ELEMENTS:-1000000}
read_elements=10000

# fill SYSTEM TYPE KEYS SIZE: creates KEYS collections of SIZE elements each. A single one is named after its type.
# Keys, members and values have 16 bytes.
fill() {
    awk -v type="$2" -v keys="$3" -v size="$4" 'BEGIN {
        command = type == "list" ? "RPUSH" : type == "hash" ? "HSET" : type == "zset" ? "ZADD" : "SADD"
        for (k = 0; k < keys; k++) {
            key = keys == 1 ? type : sprintf("key:%012d", k)
            for (first = 0; first < size; first += 100) {
                n = size - first < 100 ? size - first : 100
                printf "*%d\r\n$%d\r\n%s\r\n$%d\r\n%s\r\n", 2 + n * (type == "hash" || type == "zset" ? 2 : 1), length(command), command, length(key), key
                for (i = first; i < first + n; i++) {
                    # The multiplier is a prime, so this visits every number below size, out of order.
                    number = k * size + i * 15485863 % size
                    if (type == "zset") printf "$8\r\n%08d\r\n", i
                    printf "$16\r\nelement:%08d\r\n", number
                    if (type == "hash") printf "$16\r\nvalue:%010d\r\n", number
                }
            }
        }
    }' | redis-cli -p "${system_port[$1]}" --pipe >"$work/fill.log" 2>&1 || die "$1: cannot fill a $2: $(tail -3 "$work/fill.log")"
}

# record_rate SYSTEM COMMAND PIPELINE
record_rate() {
    local line type='' keys=100000000
    case "$2" in
    hget) type='hash' ;;
    zscore) type=zset ;;
    lrange) type=list ;;
    esac
    [ -z "$type" ] || { fill "$1" "$type" 1 $read_elements && keys=$read_elements; }
    line=$("$work/rate_driver" -ports "${system_port[$1]}" -connections 50 -pipeline "$3" -keys $keys -bytes 16 -ms $((seconds * 1000)) \
        -pids "${system_pids[$1]}" "$2" 2>>"$work/client.log") || die "$1, $2: $(tail -1 "$work/client.log")"
    [[ $line =~ \"messages_per_s\":([0-9.]+) ]] || die "$1, $2: no rate in $line"
    figure "$1" "${2^^}/s, pipelines of $3" "${BASH_REMATCH[1]}"
    redis-cli -e -p "${system_port[$1]}" DEL list hash zset set >/dev/null || die "$1: DEL failed"
}

# Every round has new servers, so that the log of earlier rounds causes no snapshot or AOF rewrite in a later one.
measure_rates() {
    local row round system rows=()
    for row in {lpush,hset,zadd,sadd,hget,zscore,lrange}-{1,16}; do
        ! selected "$row" || rows+=("$row")
    done
    [ ${#rows[@]} -gt 0 ] || return 0
    for round in $(seq "$rounds"); do
        say "round $round of $rounds"
        both_start
        for row in "${rows[@]}"; do
            system_port[synaxis]=$(sx_client_port) || die "database 0 has no leader"
            for system in redis synaxis; do
                record_rate $system "${row%-*}" "${row#*-}"
            done
        done
        both_stop
    done
}

# Prints the mean resident set of a system's processes in bytes.
resident_bytes() {
    local pid
    for pid in ${system_pids[$1]//,/ }; do
        cat "/proc/$pid/status"
    done | awk '/^VmRSS/ { sum += $2; n++ } END { printf "%.0f\n", sum * 1024 / n }'
}

# record_memory SYSTEM TYPE KEYS SIZE TITLE
record_memory() {
    local before after
    fill "$1" "$2" 1 1000 # The first commands allocate buffers that do not depend on the data.
    redis-cli -p "${system_port[$1]}" DEL "$2" >/dev/null
    before=$(resident_bytes "$1")
    fill "$1" "$2" "$3" "$4"
    [ "$(redis-cli -p "${system_port[$1]}" DBSIZE)" = "$3" ] || die "$1 does not have $3 keys"
    sleep 1 # Followers apply the last entries, and Redis finishes rehashing.
    after=$(resident_bytes "$1")
    figure "$1" "$5" "$(awk -v bytes=$((after - before)) -v n=$(($3 * $4)) 'BEGIN { printf "%.1f", bytes / n }')"
}

# measure_memory ROW TYPE KEYS SIZE TITLE
measure_memory() {
    selected "$1" || return 0
    both_start
    record_memory redis "${@:2}"
    record_memory synaxis "${@:2}"
    both_stop
}

bench_need_synaxis
bench_begin
bench_redis
bench_build_driver common/rate_driver
rm -f "$raw"
measure_rates
for type in list hash zset set; do
    measure_memory "memory-$type-large" "$type" 1 "$elements" "bytes per element, one $type of $elements"
    measure_memory "memory-$type-small" "$type" "$elements" 5 "bytes per element, $elements ${type/hash/hashe}s of 5"
done
print_figures
