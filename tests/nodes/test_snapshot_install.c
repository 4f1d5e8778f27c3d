/* Tests that a follower installs a snapshot of half a million sessions and a million dead letters without stalling. It
 * frees its old state first, outside the event loop, and then restores one piece per turn. The test prints the
 * longest step. It also tests that a snapshot is refused if its state is ahead of its own index or time, and that one
 * of a newer cluster version is not mistaken for a damaged one. */
#include "../queue/queue_full.h" /* before stdio.h, which has a SEEK_END of its own */

#include "communication/peer_codec.h"
#include "nodes/base_node/membership/placement.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/recovery/node_restore.h"
#include "nodes/cache_node/cache_sim_probes.h"
#include "nodes/lock_manager/group_locks.h"
#include "nodes/lock_manager/machine/lock_sm.h"
#include "nodes/queue_node/group_queue.h"
#include "one_node.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <cmocka.h>

enum {
    PEER = 2,
    TERM = 5,
    SESSIONS = 500 * 1000,
    BATCH = 1000,
    PARTS = 3,
    HEAD_TIME_AT = 8,          /* The offset of the group's log time in a snapshot. */
    LOG_TIME_MS = 3600 * 1000, /* This is later than the last operation of any state machine. */
    MACHINES = 5,              /* Locks, queues, the cache, users and transactions. */
    RELEASED = 3               /* The first three are freed before a snapshot is loaded. */
};

static void put_piece(struct buf *out, uint8_t service, struct buf *records)
{
    buf_put_u8(out, service);
    buf_put_bytes(out, buf_slice(records));
    buf_clear(records);
}

static void put_sessions(struct buf *out)
{
    struct lock_sm *sm = lock_sm_new(&(struct lock_sm_options){
        .default_ttl_ms = 5000, .dedup_ms = 120000, .dedup_count = 1000, .retained_count = 10});
    struct lock_out results = {0};
    struct buf b = {0};
    for (uint64_t i = 1; i <= SESSIONS; i++) {
        buf_clear(&b);
        lock_op_encode(&b, &(struct lock_op){.kind = LOCK_OP_SESSION_CREATE,
                                             .req = {9, i},
                                             .low = i,
                                             .ttl_ms = LIMIT_TTL_MS_MAX,
                                             .owner = SLICE_LIT("a session")});
        lock_out_clear(&results);
        lock_sm_apply(sm, i, 1, 0, buf_slice(&b), &results);
    }
    buf_clear(&b);
    lock_sm_snapshot_begin(sm);
    for (bool done = false; !done;) {
        done = lock_sm_snapshot_step(sm, 1 << 18, &b);
        put_piece(out, SERVICE_LOCKS, &b);
    }
    lock_sm_free(sm);
    lock_out_fini(&results);
    buf_fini(&b);
}

static void put_dead_letters(struct buf *out)
{
    struct buf b = {0};
    struct queue_full q;
    uint64_t reached[BOUND_COUNT] = {0};
    struct bounds bounds = BOUNDS_DEFAULT;
    bounds.reached = reached;
    queue_full_init(&q, &bounds, BATCH);
    queue_full_dead(&q);
    queue_sm_snapshot_begin(q.sm);
    for (bool done = false; !done;) {
        done = queue_sm_snapshot_step(q.sm, 1 << 18, &b);
        put_piece(out, SERVICE_QUEUE, &b);
    }
    queue_full_fini(&q);
    buf_fini(&b);
}

/* Builds the large snapshot. Its leading parts, and everything from the cache on, come from the snapshot of an empty
 * group. */
static void put_content(struct buf *out)
{
    static struct one_node o;
    one_start(&o, 1);
    one_open(&o, 1, DOOR_RESP);
    assert_true(one_make_snapshot(&o));
    slice_t old = buf_slice(&o.snapshot);
    size_t at = 0;
    for (int i = 0; i < PARTS; i++) {
        at += 4 + le32_get(old.ptr + at);
    }
    buf_append(out, old.ptr, at);
    le64_put(out->ptr + HEAD_TIME_AT, LOG_TIME_MS);
    put_sessions(out);
    put_dead_letters(out);
    while (old.ptr[at] != SERVICE_CACHE) {
        at += 5 + (size_t)le32_get(old.ptr + at + 1);
    }
    buf_append(out, old.ptr + at, old.len - at);
    one_stop(&o);
}

/* Starts the node and returns a group that the hash ring does not place on it. The peer then makes it a replica. */
static uint32_t begin(struct one_node *o)
{
    uint32_t group = 0;
    for (uint32_t members = 4; group == 0; members++) {
        one_start(o, members);
        for (uint32_t g = 1; g < o->options.groups; g++) {
            group = config_find(&o->node->groups[g].placement, o->options.self) < 0 ? g : group;
        }
        if (group == 0) {
            one_stop(o);
        }
    }
    one_peer_link(o, PEER);
    o->node->opt.sim_checks = false;
    return group;
}

static void offer_snapshot(struct one_node *o, uint32_t group, uint64_t index, const struct buf *content)
{
    one_leader_says(o, (struct raft_msg){.type = MSG_HEARTBEAT, .group = group, .from = PEER, .term = TERM});
    one_run(o, 1);
    o->step_us_max = 0;
    struct raft_msg m = {
        .type = MSG_SNAPSHOT, .group = group, .from = PEER, .term = TERM, .index = index, .log_term = TERM};
    one_leader_sends_snapshot(o, m, buf_slice(content));
    one_run(o, 1);
}

static void send_snapshot(struct one_node *o, uint32_t group, uint64_t index, const struct buf *content)
{
    offer_snapshot(o, group, index, content);
    print_message("installed: the longest step took %.1f ms\n", (double)o->step_us_max / 1000);
    const struct node_group *g = &o->node->groups[group];
    struct lock_sm_stats locks;
    struct queue_sm_stats queue;
    lock_sm_stats(lock_machine(g), &locks);
    queue_sm_stats(queue_machine(g)->sm, &queue);
    assert_true(g->applied == index && locks.sessions == SESSIONS && queue.dead == LIMIT_DEAD_PER_POSITION);
}

static void test_no_step_restores_or_frees_much(void **state)
{
    (void)state;
    static struct one_node o;
    struct buf content = {0};
    put_content(&content);
    uint32_t group = begin(&o);
    send_snapshot(&o, group, SESSIONS, &content);
    uint32_t before = o.discards;
    send_snapshot(&o, group, SESSIONS + 1000, &content);
    assert_true(o.discards - before >= 1 + RELEASED + MACHINES); /* The first one has collected the messages. */
    one_stop(&o);
    buf_fini(&content);
}

static void test_a_bad_snapshot_stops_a_node_that_has_freed_its_state(void **state)
{
    (void)state;
    static struct one_node o;
    struct buf content = {0};
    put_content(&content);
    uint32_t group = begin(&o);
    send_snapshot(&o, group, SESSIONS, &content);
    content.len--;
    offer_snapshot(&o, group, SESSIONS + 1000, &content);
    assert_true(o.stopped && o.node->groups[group].state_released);
    assert_int_equal(o.node->groups[group].applied, SESSIONS);
    one_stop(&o);
    buf_fini(&content);
}

static void start_with_snapshot(struct one_node *o)
{
    one_start(o, 1);
    one_open(o, 1, DOOR_RESP);
    assert_true(one_make_snapshot(o));
    one_close(o, 1);
}

static void test_a_stored_snapshot_with_state_from_later_entries_is_refused(void **state)
{
    (void)state;
    static struct one_node o;
    one_start(&o, 1);
    one_open(&o, 1, DOOR_RESP);
    assert_string_equal(one_ask(&o, 1, "SET a 1"), "+OK\r\n");
    assert_true(one_make_snapshot(&o));
    one_close(&o, 1);
    uint64_t index = o.snapshot_index;
    o.snapshot_index = 1;
    assert_false(one_restart(&o));
    o.snapshot_index = index;
    uint64_t log_ms = le64_get(o.snapshot.ptr + HEAD_TIME_AT);
    le64_put(o.snapshot.ptr + HEAD_TIME_AT, 0);
    assert_false(one_restart(&o));
    le64_put(o.snapshot.ptr + HEAD_TIME_AT, log_ms);
    assert_true(one_restart(&o));
    one_stop(&o);
}

static void test_a_received_snapshot_with_state_from_later_entries_is_refused(void **state)
{
    (void)state;
    static struct one_node o;
    struct buf content = {0};
    put_content(&content);
    uint32_t group = begin(&o);
    offer_snapshot(&o, group, SESSIONS - 1, &content);
    assert_int_equal(o.node->groups[group].applied, 0);
    assert_false(o.stopped);
    buf_put_u8(&o.log, 0);
    assert_non_null(strstr((const char *)o.log.ptr, "inconsistent"));
    one_stop(&o);
    buf_fini(&content);
}

static void test_a_stored_snapshot_of_a_newer_version_is_not_reported_as_damaged(void **state)
{
    (void)state;
    static struct one_node o;
    struct buf error = {0};
    start_with_snapshot(&o);
    o.options.version_max = CLUSTER_VERSION_NEWEST - 1;
    buf_clear(&o.recovered.cluster_meta); /* The snapshot may become durable before the metadata does. */
    assert_false(one_restart(&o));
    assert_int_equal(node_restore(o.node, o.store, &o.recovered, &error), STORE_MISMATCH);
    buf_put_u8(&error, 0);
    assert_string_equal((const char *)error.ptr, "the data was written by a newer program: start that one");
    buf_fini(&error);
    one_stop(&o);
}

static void test_a_received_snapshot_of_a_newer_version_stops_the_node(void **state)
{
    (void)state;
    static struct one_node leader, o;
    start_with_snapshot(&leader);
    uint32_t group = begin(&o);
    o.node->opt.version_max = CLUSTER_VERSION_NEWEST - 1;
    offer_snapshot(&o, group, 1000, &leader.snapshot);
    assert_true(o.stopped);
    assert_int_equal(o.node->groups[group].applied, 0);
    buf_put_u8(&o.log, 0);
    assert_non_null(strstr((const char *)o.log.ptr, "upgrade this node"));
    one_stop(&o);
    one_stop(&leader);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_no_step_restores_or_frees_much),
        cmocka_unit_test(test_a_bad_snapshot_stops_a_node_that_has_freed_its_state),
        cmocka_unit_test(test_a_stored_snapshot_with_state_from_later_entries_is_refused),
        cmocka_unit_test(test_a_received_snapshot_with_state_from_later_entries_is_refused),
        cmocka_unit_test(test_a_stored_snapshot_of_a_newer_version_is_not_reported_as_damaged),
        cmocka_unit_test(test_a_received_snapshot_of_a_newer_version_stops_the_node),
    };
    return cmocka_run_group_tests_name("snapshot_install", tests, NULL, NULL);
}
