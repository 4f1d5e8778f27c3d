/* Tests how a replica that was removed from its group is retired (retire_replica.c): whose confirmation it needs, and
 * when the node may host a new replica of that group.
 *
 * The test plays node 2, which leads every group. */
#include "one_node.h"

#include "communication/peer_codec.h"
#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/base_node/membership/placement.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/lock_manager/group_locks.h"

#include "utils/hash_ring.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <cmocka.h>

enum { PEER = 2, TERM = 5, QUERY_MS = 1500 };

enum { TRANSFER = 1 }; /* RAFT_VOTE_TRANSFER, whose header cannot be included beside the peer messages. */

static struct one_node o;
static uint32_t group;
static uint64_t number; /* The sequence number of the peer's last message. */

static void announce_version(void)
{
    struct peer_msg m = one_peer_report(&o, CLUSTER_VERSION_NEWEST, CLUSTER_VERSION_NEWEST);
    m.u.forward.number = ++number;
    one_peer_says(&o, &m);
}

static void send_heartbeat(uint64_t term)
{
    one_leader_says(&o, (struct raft_msg){.type = MSG_HEARTBEAT, .group = group, .from = PEER, .term = term});
    one_run(&o, 1);
}

static bool is_hosted(void)
{
    return node_consensus(o.node, group) != NULL;
}

static bool is_placed(uint32_t g)
{
    return config_find(&o.node->groups[g].placement, o.options.self) >= 0;
}

/* Starts a node with a replica that the hash ring does not place on it, but that the peer's heartbeat has created. */
static int begin(void **state)
{
    (void)state;
    for (uint32_t members = 4; members < 20; members++) {
        one_start(&o, members);
        for (group = 0; group < o.options.groups && is_placed(group); group++) {
        }
        if (group < o.options.groups) {
            break;
        }
        one_stop(&o);
    }
    number = 0;
    one_peer_link(&o, PEER);
    assert_false(is_hosted());
    send_heartbeat(TERM);
    assert_true(is_hosted());
    return 0;
}

static int end(void **state)
{
    (void)state;
    one_stop(&o);
    return 0;
}

/* Consumes the node's output to the peer. Returns the number of the last matching forwarded request, or 0 if there is
 * none. */
static uint64_t last_request(uint8_t kind, uint8_t service, uint8_t what)
{
    uint64_t req = 0;
    size_t at = 0, used = 0;
    slice_t body;
    const char *why = NULL;
    while (frame_split(slice_of(o.to_peer.ptr + at, o.to_peer.len - at), UINT32_MAX, &body, &used, &why) == FRAME_OK) {
        struct frame_reader r;
        struct peer_msg m;
        frame_read(&r, body);
        while (frame_next(&r, &m)) {
            slice_t op = m.kind == PEER_FORWARD ? m.u.forward.payload : SLICE_NONE;
            req = op.len > 1 && m.u.forward.kind == kind && op.ptr[0] == service && (what == 0 || op.ptr[1] == what)
                      ? m.u.forward.req
                      : req;
        }
        at += used;
    }
    buf_clear(&o.to_peer);
    return req;
}

static uint64_t await_membership_query(void)
{
    uint64_t req = 0;
    for (uint32_t ms = 0; req == 0 && ms < QUERY_MS; ms += 100) {
        announce_version(); /* Without traffic the link would be closed. */
        one_run(&o, 100);
        req = last_request(FORWARD_ADMIN, SERVICE_ADMIN, ADMIN_IS_MEMBER);
    }
    assert_true(req != 0);
    return req;
}

static void reply_with_term(uint64_t req, uint64_t removed_term)
{
    char text[32];
    snprintf(text, sizeof text, ":%llu\r\n", (unsigned long long)removed_term);
    struct peer_msg m = {.kind = PEER_FORWARD_REPLY};
    number++;
    m.u.forward_reply = (struct peer_forward_reply){
        .req = req, .status = FORWARD_RESULT, .payload = slice_str(text), .number = number, .leader = PEER};
    one_peer_says(&o, &m);
}

static void test_a_member_stays(void **state)
{
    (void)state;
    reply_with_term(await_membership_query(), 0);
    one_run(&o, 200);
    assert_true(is_hosted());
}

static void test_a_former_leaders_reply_is_ignored(void **state)
{
    (void)state;
    reply_with_term(await_membership_query(), TERM - 1);
    one_run(&o, 200);
    assert_true(is_hosted());
}

/* The leader no longer talks to the replica, so it never learns of the term that the failed election began. */
static void test_a_failed_election_does_not_keep_the_replica(void **state)
{
    (void)state;
    uint64_t req = await_membership_query();
    struct raft_msg vote = {.type = MSG_VOTE, .group = group, .from = PEER, .term = TERM + 1, .ctx = TRANSFER};
    one_leader_says(&o, vote);
    one_run(&o, 1);
    struct consensus_status st;
    consensus_status(node_consensus(o.node, group), &st);
    assert_int_equal(st.term, TERM + 1);
    reply_with_term(req, TERM);
    one_run(&o, 200);
    assert_false(is_hosted());
}

/* A message from the leader means that the replica may be a member again, and that its log may count towards a
 * quorum. */
static void test_a_replica_contacted_since_its_query_stays(void **state)
{
    (void)state;
    uint64_t req = await_membership_query();
    send_heartbeat(TERM);
    reply_with_term(req, TERM);
    one_run(&o, 200);
    assert_true(is_hosted());
    req = await_membership_query();
    reply_with_term(req, TERM);
    send_heartbeat(TERM);
    one_run(&o, 200);
    assert_true(is_hosted());
}

static void test_the_next_replica_waits_until_nothing_is_left_of_the_last(void **state)
{
    (void)state;
    reply_with_term(await_membership_query(), TERM);
    one_run(&o, 200);
    assert_false(is_hosted());
    assert_int_equal(o.drops, 1);
    send_heartbeat(TERM + 1);
    assert_false(is_hosted());
    one_dropped(&o, group);
    send_heartbeat(TERM + 1);
    assert_true(is_hosted());
    struct consensus_status st;
    consensus_status(node_consensus(o.node, group), &st);
    assert_int_equal(st.last, 0);
    assert_false(node_is_whole(o.node)); /* The new replica is empty and has not joined its group yet. */
}

/* Finds a lock name that maps to the group under test. */
static void find_name(char *out, size_t size)
{
    uint32_t i = 0;
    do {
        snprintf(out, size, "{%u}", i++);
    } while (name_place(SPREAD_TAGGED, slice_str(out), o.options.groups) != group);
}

static void test_pending_requests_are_forwarded_again(void **state)
{
    (void)state;
    char name[16], command[64];
    find_name(name, sizeof name);
    snprintf(command, sizeof command, "LOCK.ACQUIRE %s EXCLUSIVE WAIT 60000\r\n", name);
    uint64_t req = await_membership_query();
    one_open(&o, 1, DOOR_RESP);
    one_send(&o, 1, command);
    one_run(&o, 1);
    uint64_t waits = last_request(FORWARD_WRITE, SERVICE_LOCKS, 0);
    assert_true(waits != 0);
    reply_with_term(req, TERM);
    one_run(&o, 200);
    assert_false(is_hosted());
    assert_int_equal(last_request(FORWARD_WRITE, SERVICE_LOCKS, 0), waits);
}

/* Blocks a client in the group under test, and returns the number of the request that was forwarded for it. */
static uint64_t forward_a_waiting_request(void)
{
    char name[16], command[64];
    find_name(name, sizeof name);
    snprintf(command, sizeof command, "LOCK.ACQUIRE %s EXCLUSIVE WAIT 60000\r\n", name);
    one_open(&o, 1, DOOR_RESP);
    one_send(&o, 1, command);
    one_run(&o, 1);
    uint64_t waits = last_request(FORWARD_WRITE, SERVICE_LOCKS, 0);
    assert_true(waits != 0);
    return waits;
}

/* The leader has stepped down in between, and has forgotten the requests that waited there. */
static void test_requests_are_resent_when_the_same_leader_has_a_new_term(void **state)
{
    (void)state;
    uint64_t waits = forward_a_waiting_request();
    send_heartbeat(TERM);
    assert_int_equal(last_request(FORWARD_WRITE, SERVICE_LOCKS, 0), 0);
    send_heartbeat(TERM + 1);
    assert_int_equal(last_request(FORWARD_WRITE, SERVICE_LOCKS, 0), waits);
}

/* A removed replica receives no entries, so it learns of a new term only from the leader's announcement. */
static void test_a_removed_replica_resends_requests_once_for_an_announced_term(void **state)
{
    (void)state;
    uint64_t waits = forward_a_waiting_request();
    struct peer_msg m = {.kind = PEER_PLACEMENT, .u.placement = {.group = group, .leader = PEER, .term = TERM + 1}};
    one_peer_says(&o, &m);
    one_run(&o, 1);
    assert_int_equal(last_request(FORWARD_WRITE, SERVICE_LOCKS, 0), waits);
    one_peer_says(&o, &m);
    one_run(&o, 1);
    assert_int_equal(last_request(FORWARD_WRITE, SERVICE_LOCKS, 0), 0);
}

static void test_watchers_are_notified_of_the_move(void **state)
{
    (void)state;
    char name[16], command[64];
    find_name(name, sizeof name);
    snprintf(command, sizeof command, "HELLO 3\r\nLOCK.WATCH %s\r\n", name);
    one_open(&o, 1, DOOR_RESP);
    one_send(&o, 1, command);
    one_take(&o, 1);
    reply_with_term(await_membership_query(), TERM);
    one_run(&o, 200);
    const char *output = one_take(&o, 1);
    assert_non_null(strstr(output, "moved"));
    assert_non_null(strstr(output, name));
    assert_int_equal(o.node->doors != NULL && doors_want_events(o.node), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_a_member_stays, begin, end),
        cmocka_unit_test_setup_teardown(test_a_former_leaders_reply_is_ignored, begin, end),
        cmocka_unit_test_setup_teardown(test_a_failed_election_does_not_keep_the_replica, begin, end),
        cmocka_unit_test_setup_teardown(test_a_replica_contacted_since_its_query_stays, begin, end),
        cmocka_unit_test_setup_teardown(test_the_next_replica_waits_until_nothing_is_left_of_the_last, begin, end),
        cmocka_unit_test_setup_teardown(test_pending_requests_are_forwarded_again, begin, end),
        cmocka_unit_test_setup_teardown(test_requests_are_resent_when_the_same_leader_has_a_new_term, begin, end),
        cmocka_unit_test_setup_teardown(test_a_removed_replica_resends_requests_once_for_an_announced_term, begin, end),
        cmocka_unit_test_setup_teardown(test_watchers_are_notified_of_the_move, begin, end),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
