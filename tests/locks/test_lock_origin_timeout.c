/* Tests how the waiters of a dead node are removed under PBFT, where no node is trusted to report that another is dead.
 * They time out by log time, in the same entry on every replica. */
#include "lock_world.h"

#include "nodes/state_machine/request_origin.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "utils/limits.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <cmocka.h>

enum { MANY = LIMIT_DUE_PER_ENTRY + 100 };

static void begin(struct world *w, bool is_bft)
{
    world_init(w, 0, FEATURE_BFT);
    w->opt.is_bft = is_bft;
    world_reincarnate(w, 100, 1);
}

static void apply(struct world *w, struct lock_op op)
{
    struct buf b = {0};
    lock_op_encode(&b, &op);
    buf_clear(&w->text);
    world_apply(w, buf_slice(&b));
    buf_put_u8(&w->text, 0);
    buf_fini(&b);
}

/* Applies a request by the given node that waits indefinitely for the resource `name`. */
static void acquire_waiting(struct world *w, uint32_t member, uint64_t seq, const char *name)
{
    slice_t resource = slice_str(name);
    char owner[32];
    snprintf(owner, sizeof owner, "n%u/%llu", member, (unsigned long long)seq);
    apply(w, (struct lock_op){.kind = LOCK_OP_ACQUIRE,
                              .req = {origin_make(member, 1) | 1, seq},
                              .low = 1,
                              .n = 1,
                              .resources = &resource,
                              .mode = LOCK_EXCLUSIVE,
                              .owner = slice_str(owner),
                              .ttl_ms = LIMIT_TTL_MS_MAX,
                              .wait_ms = LOCK_WAIT_FOREVER});
}

static void heartbeat(struct world *w, uint32_t member, uint64_t seq)
{
    apply(w, (struct lock_op){.kind = LOCK_OP_HEARTBEAT, .req = {origin_make(member, 1), seq}, .low = 1});
}

/* Applies a DUE entry. The entry lists nothing, so its log time alone determines what expires. */
static void due(struct world *w)
{
    apply(w, (struct lock_op){.kind = LOCK_OP_DUE});
}

static uint64_t waiting(const struct world *w)
{
    struct lock_sm_stats s;
    lock_sm_stats(w->sm, &s);
    return s.waiters;
}

static void waiters_of_a_silent_node_time_out(void **state)
{
    struct world w;
    (void)state;
    begin(&w, true);
    acquire_waiting(&w, 0, 1, "r"); /* This request is granted. */
    acquire_waiting(&w, 1, 1, "r");
    acquire_waiting(&w, 2, 1, "r");
    for (uint64_t i = 0; i < 4; i++) {
        w.time_ms += LOCK_HEARTBEAT_MS;
        heartbeat(&w, 2, 10 + i);
        due(&w);
        assert_int_equal(waiting(&w), 2);
    }
    w.time_ms += LOCK_HEARTBEAT_MS - 1;
    due(&w);
    assert_int_equal(waiting(&w), 2);
    assert_true(lock_sm_next_due_ms(w.sm) == w.time_ms + 1);
    w.time_ms += 1;
    due(&w);
    assert_int_equal(waiting(&w), 1);
    assert_non_null(strstr((const char *)w.text.ptr, "-UNBLOCKED"));
    assert_true(lock_sm_next_due_ms(w.sm) == w.time_ms - LOCK_HEARTBEAT_MS + LOCK_ORIGIN_TIMEOUT_MS);
    world_fini(&w);
}

/* Restoring from a snapshot does not restart the timeout, and many waiters are removed over several entries. */
static void restored_replicas_agree(void **state)
{
    struct world w[2];
    (void)state;
    for (int i = 0; i < 2; i++) {
        begin(&w[i], true);
        for (uint64_t k = 0; k <= MANY; k++) {
            acquire_waiting(&w[i], 1, 1 + k, "r");
        }
        w[i].time_ms += LOCK_ORIGIN_TIMEOUT_MS - 1;
        heartbeat(&w[i], 2, 1);
    }
    world_reincarnate(&w[1], 1000, 9);
    for (uint64_t left = MANY; left > 0; left = left > LIMIT_DUE_PER_ENTRY ? left - LIMIT_DUE_PER_ENTRY : 0) {
        for (int i = 0; i < 2; i++) {
            assert_int_equal(waiting(&w[i]), left);
            w[i].time_ms += 1;
            assert_true(lock_sm_next_due_ms(w[i].sm) <= w[i].time_ms);
            due(&w[i]);
        }
        assert_true(lock_sm_digest(w[0].sm) == lock_sm_digest(w[1].sm) &&
                    lock_sm_state_hash(w[0].sm) == lock_sm_state_hash(w[1].sm));
    }
    assert_int_equal(waiting(&w[0]), 0);
    world_fini(&w[0]);
    world_fini(&w[1]);
}

/* Under Raft the leader reports dead nodes, so waiters do not time out. */
static void waiters_do_not_time_out_under_raft(void **state)
{
    struct world w;
    struct lock_sm_stats s;
    (void)state;
    begin(&w, false);
    acquire_waiting(&w, 0, 1, "r");
    acquire_waiting(&w, 1, 1, "r");
    w.time_ms += 10 * LOCK_ORIGIN_TIMEOUT_MS;
    due(&w);
    assert_int_equal(waiting(&w), 1);
    world_fini(&w);
    world_init(&w, 0, FEATURE_BFT - 1);
    heartbeat(&w, 1, 1);
    lock_sm_stats(w.sm, &s);
    assert_int_equal(s.refused_malformed, 1);
    world_fini(&w);
}

/* Under PBFT, whether any deadline exists decides how far log time advances, so a restored replica must agree on it. */
static void restored_replicas_agree_that_nothing_can_expire(void **state)
{
    struct world w;
    (void)state;
    begin(&w, true);
    acquire_waiting(&w, 0, 1, "r");
    acquire_waiting(&w, 1, 1, "r");
    assert_true(lock_sm_has_deadlines(w.sm));
    slice_t resource = SLICE_LIT("r");
    for (uint64_t seq = 1; seq <= 2; seq++) { /* The first removes the holder, the second the former waiter. */
        apply(&w, (struct lock_op){.kind = LOCK_OP_FORCE,
                                   .req = {origin_make(2, 1), seq},
                                   .low = 1,
                                   .n = 1,
                                   .resources = &resource,
                                   .reason = SLICE_LIT("test")});
    }
    assert_false(lock_sm_has_deadlines(w.sm));
    world_reincarnate(&w, 1000, 9);
    assert_false(lock_sm_has_deadlines(w.sm));
    world_fini(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(waiters_of_a_silent_node_time_out),
        cmocka_unit_test(restored_replicas_agree),
        cmocka_unit_test(restored_replicas_agree_that_nothing_can_expire),
        cmocka_unit_test(waiters_do_not_time_out_under_raft),
    };
    return cmocka_run_group_tests_name("lock_origin_timeout", tests, NULL, NULL);
}
