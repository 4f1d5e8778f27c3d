/* Tests LOCK_OP_BATCH in the state machine (lock_batch.c): order, tokens, duplicates and invalid operations. */
#include "lock_world.h"

#include "communication/resp.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/lock_manager/machine/lock_batch.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <cmocka.h>

enum { BATCH_ORIGIN = 0x4242 };

static const slice_t R = {(const uint8_t *)"r", 1};

static struct lock_op acquire(const char *owner, enum lock_mode mode)
{
    return (struct lock_op){
        .kind = LOCK_OP_ACQUIRE, .n = 1, .resources = &R, .owner = slice_str(owner), .mode = mode, .ttl_ms = 5000};
}

static struct lock_op release(uint64_t lock_id)
{
    return (struct lock_op){.kind = LOCK_OP_RELEASE, .n = 1, .resources = &R, .lock_id = lock_id};
}

/* Applies `ops` as request `seq` in the next entry, and points `replies` at their replies, which are valid until the
 * next entry. Returns false if the batch has no result. */
static bool apply(struct world *w, uint64_t seq, const struct lock_op *ops, uint32_t count, slice_t *replies)
{
    struct buf items = {0}, entry = {0};
    for (uint32_t i = 0; i < count; i++) {
        lock_batch_add(&items, &ops[i]);
    }
    lock_op_encode(&entry,
                   &(struct lock_op){.kind = LOCK_OP_BATCH, .req = {BATCH_ORIGIN, seq}, .items = buf_slice(&items)});
    lock_out_clear(&w->out);
    lock_sm_apply(w->sm, ++w->index, 1, w->time_ms, buf_slice(&entry), &w->out);
    lock_sm_check(w->sm);
    buf_fini(&items);
    buf_fini(&entry);
    if (w->out.n_results == 0) {
        return false;
    }
    const struct lock_result *result = &w->out.results[w->out.n_results - 1];
    struct reader r = reader_of(lock_out_reply(&w->out, result));
    assert_true(result->req.origin == BATCH_ORIGIN && result->req.seq == seq);
    assert_int_equal(reader_u32(&r), count);
    for (uint32_t i = 0; i < count; i++) {
        replies[i] = reader_bytes(&r);
    }
    assert_true(reader_done(&r));
    return true;
}

static uint64_t token_of(slice_t grant)
{
    struct resp_value token;
    assert_true(resp_map_get(grant, "token", &token));
    return (uint64_t)token.num;
}

static void assert_begins(slice_t reply, const char *prefix)
{
    assert_true(reply.len >= strlen(prefix));
    assert_memory_equal(reply.ptr, prefix, strlen(prefix));
}

static void tokens_increase_within_and_after_an_entry(void **state)
{
    (void)state;
    struct world w;
    slice_t replies[5];
    world_init(&w, 0, CLUSTER_VERSION_NEWEST);
    uint64_t index = w.index + 1;
    const struct lock_op ops[] = {acquire("a", LOCK_EXCLUSIVE), acquire("b", LOCK_EXCLUSIVE), release(index),
                                  acquire("b", LOCK_SHARED), acquire("c", LOCK_SHARED)};
    assert_true(apply(&w, 1, ops, 5, replies));
    assert_int_equal(token_of(replies[0]), index);
    assert_begins(replies[1], "-LOCKED r held by a");
    assert_begins(replies[2], ":1\r\n");
    assert_int_equal(token_of(replies[3]), index + 1);
    assert_int_equal(token_of(replies[4]), index + 2);
    const struct lock_op next[] = {acquire("d", LOCK_SHARED), release(index)};
    assert_true(apply(&w, 2, next, 2, replies));
    assert_int_equal(token_of(replies[0]), index + 3);
    assert_begins(replies[1], "-STALE");
    world_fini(&w);
}

static void a_repeated_batch_has_the_same_replies_and_no_effect(void **state)
{
    (void)state;
    struct world w;
    slice_t replies[2];
    world_init(&w, 0, CLUSTER_VERSION_NEWEST);
    const struct lock_op ops[] = {acquire("a", LOCK_SHARED), acquire("b", LOCK_SHARED)};
    assert_true(apply(&w, 1, ops, 2, replies));
    uint64_t a = token_of(replies[0]), b = token_of(replies[1]);
    assert_true(apply(&w, 2, (struct lock_op[]){release(a), release(b)}, 2, replies));
    world_reincarnate(&w, 7, 99);
    assert_true(apply(&w, 1, ops, 2, replies));
    assert_true(token_of(replies[0]) == a && token_of(replies[1]) == b);
    assert_true(world_lock_id(&w, "r", "a") == 0 && world_lock_id(&w, "r", "b") == 0);
    world_fini(&w);
}

static void an_idem_id_takes_effect_once_within_and_across_batches(void **state)
{
    (void)state;
    struct world w;
    slice_t replies[3];
    world_init(&w, 0, CLUSTER_VERSION_NEWEST);
    uint64_t token = w.index + 1;
    struct lock_op take = acquire("a", LOCK_SHARED), give = release(token);
    take.user = give.user = 1;
    take.idem = give.idem = SLICE_LIT("take");
    assert_true(apply(&w, 1, (struct lock_op[]){take, take, give}, 3, replies));
    assert_true(token_of(replies[0]) == token && slice_eq(replies[0], replies[1]));
    assert_begins(replies[2], "-IDEMREUSED");
    world_reincarnate(&w, 7, 99);
    give.idem = SLICE_LIT("give");
    assert_true(apply(&w, 2, (struct lock_op[]){give, give, take}, 3, replies));
    assert_begins(replies[0], ":1\r\n");
    assert_begins(replies[1], ":1\r\n");
    assert_begins(replies[2], "-STALE");
    assert_int_equal(world_lock_id(&w, "r", "a"), 0);
    world_fini(&w);
}

static void a_waiter_is_granted_before_the_next_operation(void **state)
{
    (void)state;
    struct world w;
    slice_t replies[2];
    world_init(&w, 0, CLUSTER_VERSION_NEWEST);
    world_do(&w, "a acquire r X");
    world_do(&w, "b acquire r X wait");
    const struct lock_op ops[] = {release(world_lock_id(&w, "r", "a")), acquire("c", LOCK_EXCLUSIVE)};
    assert_true(apply(&w, 1, ops, 2, replies));
    assert_begins(replies[1], "-LOCKED r held by b");
    assert_int_equal(w.out.n_results, 2);
    assert_int_equal(token_of(lock_out_reply(&w.out, &w.out.results[0])), w.index);
    world_fini(&w);
}

static void an_operation_that_needs_its_own_request_is_refused(void **state)
{
    (void)state;
    enum { COUNT = 7 };
    struct world w;
    struct lock_op ops[COUNT];
    slice_t replies[COUNT];
    for (int i = 0; i < COUNT; i++) {
        ops[i] = acquire("a", LOCK_EXCLUSIVE);
    }
    ops[0].wait_ms = 10;
    ops[1].idem = SLICE_LIT("id");
    ops[2].session = 5;
    ops[3].kind = LOCK_OP_RESTART_TTLS;
    ops[4] = (struct lock_op){.kind = LOCK_OP_BATCH, .items = SLICE_LIT("\x01")};
    ops[5].owner = SLICE_NONE;
    ops[6].req = (struct request_id){8, 8}; /* The ID is ignored, so no other node's request gets a reply. */
    world_init(&w, 1, FEATURE_BATCHED_IDS - 1);
    assert_true(apply(&w, 1, ops, COUNT, replies));
    for (int i = 0; i < COUNT - 1; i++) {
        assert_begins(replies[i], "-ERR this operation is not valid in a batch");
    }
    assert_int_equal(token_of(replies[COUNT - 1]), w.index);
    assert_int_equal(w.out.n_results, 1);
    world_fini(&w);
}

static void a_batch_is_ignored_before_its_cluster_version(void **state)
{
    (void)state;
    struct world w;
    slice_t reply;
    world_init(&w, 0, FEATURE_ENGINE - 1);
    assert_false(apply(&w, 1, (struct lock_op[]){acquire("a", LOCK_SHARED)}, 1, &reply));
    assert_int_equal(world_lock_id(&w, "r", "a"), 0);
    world_fini(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(tokens_increase_within_and_after_an_entry),
        cmocka_unit_test(a_repeated_batch_has_the_same_replies_and_no_effect),
        cmocka_unit_test(an_idem_id_takes_effect_once_within_and_across_batches),
        cmocka_unit_test(a_waiter_is_granted_before_the_next_operation),
        cmocka_unit_test(an_operation_that_needs_its_own_request_is_refused),
        cmocka_unit_test(a_batch_is_ignored_before_its_cluster_version),
    };
    return cmocka_run_group_tests_name("lock_batch", tests, NULL, NULL);
}
