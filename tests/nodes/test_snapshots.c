/* Tests snapshots of a group with a very large state. Every piece that is written must be short, and the oversized
 * pieces that earlier releases wrote must still be readable. */
#include "nodes/lock_manager/machine/lock_sm.h"
#include "nodes/lock_manager/lock_sim_probes.h"
#include "one_node.h"
#include "utils/assert.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <cmocka.h>

enum {
    SESSIONS = 800000,
    NAME_BYTES = 60,
    LOCKS = 1,
    PIECE_BYTES_MAX = 256 * 1024,
    OLD_PIECE_BYTES_MAX = 80 * 1024 * 1024,
    SLICES_MAX = 4
};

static int begin(void **state)
{
    static struct one_node o;
    one_start(&o, 1);
    one_open(&o, 1, DOOR_RESP);
    *state = &o;
    return 0;
}

static int end(void **state)
{
    one_stop(*state);
    return 0;
}

static void restart(struct one_node *o)
{
    one_close(o, 1);
    assert_true(one_restart(o));
    one_open(o, 1, DOOR_RESP);
}

/* Returns the offset of a snapshot's first piece, which follows three length-prefixed parts. */
static size_t parts_end(slice_t content)
{
    size_t at = 0;
    for (int i = 0; i < 3; i++) {
        at += 4 + le32_get(content.ptr + at);
    }
    return at;
}

static uint32_t longest_piece(slice_t content)
{
    uint32_t longest = 0;
    for (size_t at = parts_end(content); at < content.len;) {
        uint32_t len = le32_get(content.ptr + at + 1);
        longest = len > longest ? len : longest;
        at += 5 + (size_t)len;
        assert_true(at <= content.len);
    }
    return longest;
}

static uint64_t sessions(const struct one_node *o)
{
    struct lock_sm_stats s;
    lock_sm_stats(node_locks(o->node, 0), &s);
    return s.sessions;
}

/* Appends the snapshot records of a lock state machine that has SESSIONS sessions. */
static void many_sessions(struct buf *out)
{
    struct lock_sm *sm = lock_sm_new(&(struct lock_sm_options){
        .default_ttl_ms = 5000, .dedup_ms = 120000, .dedup_count = 1000, .retained_count = 10});
    struct lock_out results = {0};
    struct buf op = {0};
    char name[NAME_BYTES + 1];
    for (uint64_t i = 1; i <= SESSIONS; i++) {
        snprintf(name, sizeof name, "%0*llu", NAME_BYTES, (unsigned long long)i);
        struct lock_op o = {.kind = LOCK_OP_SESSION_CREATE,
                            .req = {9, i},
                            .low = i,
                            .ttl_ms = 24 * 60 * 60 * 1000,
                            .owner = slice_str(name)};
        buf_clear(&op);
        lock_op_encode(&op, &o);
        lock_out_clear(&results);
        lock_sm_apply(sm, i, 1, 0, buf_slice(&op), &results);
    }
    lock_sm_snapshot_begin(sm);
    while (!lock_sm_snapshot_step(sm, 1 << 20, out)) {
    }
    buf_fini(&op);
    lock_out_fini(&results);
    lock_sm_free(sm);
}

/* The release of cluster version 1 wrote all sessions in one piece, which could be longer than it was able to read. */
static void test_an_oversized_piece_is_read_and_rewritten_in_short_ones(void **state)
{
    struct one_node *o = *state;
    struct buf records = {0}, content = {0};
    assert_true(one_make_snapshot(o));
    slice_t old = buf_slice(&o->snapshot);
    size_t at = parts_end(old);
    while (old.ptr[at] != LOCKS) {
        at += 5 + (size_t)le32_get(old.ptr + at + 1);
    }
    buf_append(&content, old.ptr, at);
    many_sessions(&records);
    assert_true(records.len > OLD_PIECE_BYTES_MAX);
    buf_put_u8(&content, LOCKS);
    buf_put_bytes(&content, buf_slice(&records));
    while (at < old.len && old.ptr[at] == LOCKS) {
        at += 5 + (size_t)le32_get(old.ptr + at + 1);
    }
    buf_append(&content, old.ptr + at, old.len - at);
    buf_swap(&o->snapshot, &content);
    o->snapshot_index = SESSIONS;
    o->options.sim_checks = false;
    buf_fini(&content);
    buf_fini(&records);

    restart(o);
    assert_int_equal(sessions(o), SESSIONS);
    assert_true(one_make_snapshot(o));
    assert_true(longest_piece(buf_slice(&o->snapshot)) <= PIECE_BYTES_MAX);
    o->disk_stands = true; /* While the disk stalls, only a few slices of the snapshot may be buffered. */
    assert_false(one_make_snapshot(o));
    assert_in_range(o->n_taken, 1, SLICES_MAX);
    one_disk_goes_on(o);
    assert_true(one_make_snapshot(o));
    restart(o);
    assert_int_equal(sessions(o), SESSIONS);
    assert_true(strstr(one_ask(o, 1, "SESSION.CREATE TTL 5000"), "-") == NULL);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_an_oversized_piece_is_read_and_rewritten_in_short_ones, begin, end),
    };
    return cmocka_run_group_tests_name("snapshots", tests, NULL, NULL);
}
