# The tour of `./run pbft demo`. ./run sources this file after tools/demo/tour.sh, whose helper functions it uses. Four
# nodes are already running. Every command that the tour prints is the command that it runs.
# shellcheck shell=bash disable=SC2154

primary_of() { curl -s --max-time 2 "http://127.0.0.1:$(http_of "$1")/consensus/state" | sed -n 's/.*"primary":"\([^"]*\)".*/\1/p'; }

tour_agree() {
    heading "1. Four nodes tolerate one Byzantine fault. Three must agree on a lock acquired on node 1, so node 3 sees it too."
    cli 1 LOCK.ACQUIRE tour-orders EXCLUSIVE OWNER alice TTL 600000
    lock_id=$(answer_field lock_id) token=$(answer_field token)
    expect token
    cli 3 LOCK.ACQUIRE tour-orders EXCLUSIVE OWNER bob
    expect LOCKED
    heading "2. The same holds for queues and keys."
    cli 1 QUEUE.CREATE tour PARTITIONS 1
    cli 2 QUEUE.PUBLISH tour "parcel 1"
    expect tour:
    cli 3 SET tour-price 10
    cli 4 GET tour-price
    expect 10
}

tour_primary() {
    local primary number other
    primary=$(wait_for_node primary_of 1) || exit 1
    number=${primary#n}
    other=$((number % 4 + 1))
    heading "3. Kill the primary, $primary, with -9. The other nodes time out, and a view change selects a new primary."
    show curl -s "http://127.0.0.1:$(http_of $other)/consensus/state"
    printf '  $ kill -9 %s\n' "$(pid_of "$number")"
    kill -9 "$(pid_of "$number")"
    cli $other LOCK.CHECK tour-orders "$token"
    expect 1
    cli $other QUEUE.CONSUME tour GROUP drivers CONSUMER ann COUNT 1 BLOCK 5000 SHARED
    expect "parcel 1"
    cli $other QUEUE.ACK tour GROUP drivers "$(answer_field receipt)"
    expect 1
    show curl -s "http://127.0.0.1:$(http_of $other)/consensus/state"
    start_node "$number"
    wait_ready "$number"
}

# Prints, by reason, the number of consensus messages that node $1 has rejected.
refused_by() { curl -s "http://127.0.0.1:$(http_of "$1")/metrics" | sed -n 's/^synaxis_consensus_refused_total.*reason="\([a-z]*\)".* \([1-9][0-9]*\)$/\1 \2/p'; }

tour_liar() {
    local i pid deadline=$((SECONDS + 30)) round=0
    heading "4. Node 4 becomes malicious: with its valid key, it forges operations, replays old messages and sends conflicting ones."
    printf '  $ kill %s; %s server   (with the data and the key of n4)\n' "$(pid_of 4)" "$liar"
    pid=$(pid_of 4)
    kill "$pid"
    while kill -0 "$pid" 2>/dev/null; do sleep 0.05; done
    program=$liar start_node 4
    wait_ready 4
    while [ -z "$(refused_by 1)$(refused_by 2)$(refused_by 3)" ] && [ $SECONDS -lt $deadline ]; do
        for i in 1 2 3 4; do # client writes make the faulty node send messages
            redis-cli -p "$(resp_of $i)" SET "tour-$i" $((round++)) >/dev/null
        done
    done
    heading "5. The other nodes reject its invalid messages and continue: alice still holds her lock, and no message is lost or duplicated."
    cli 1 LOCK.CHECK tour-orders "$token"
    expect 1
    cli 2 LOCK.ACQUIRE tour-orders EXCLUSIVE OWNER bob
    expect LOCKED
    for i in 1 2 3; do
        cli "$i" QUEUE.PUBLISH tour "letter $i"
        expect tour:
    done
    cli 3 QUEUE.CONSUME tour GROUP drivers CONSUMER ann COUNT 10 BLOCK 5000 SHARED
    expect "letter 3"
    cli 1 LOCK.RELEASE tour-orders "$lock_id"
    expect 1
    printf '  Messages that node 1 has rejected, by reason: '
    answer=$(refused_by 1 | paste -sd, -)
    printf '%s\n' "${answer:-none yet}"
    show "$bin" status
    expect OK
}

tour() {
    export SYNAXIS_NODES
    SYNAXIS_NODES=$(clients)
    redis-cli -p "$(resp_of 1)" PING >/dev/null || die "redis-cli is missing: install it with tools/setup.sh run"
    redis-cli -p "$(resp_of 1)" LOCK.FORCE tour-orders REASON "the tour begins" >/dev/null 2>&1
    redis-cli -p "$(resp_of 1)" QUEUE.DELETE tour >/dev/null 2>&1
    tour_agree
    tour_primary
    tour_liar
    [ "$tour_failed" = 0 ] || { stop_cluster && die "the tour failed: a command returned an unexpected result"; }
    heading "The tour is complete. docs/pbft.md explains what a client can trust, and what a malicious node can do."
}
