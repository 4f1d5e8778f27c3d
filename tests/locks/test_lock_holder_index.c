/* Tests resources with many holders and waiters. A deadlock search must take time in proportion to their number, not to
 * the number of paths between them, and every holder must be found by its lock ID. */
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/lock_manager/machine/lock_sm.h"
#include "utils/prng.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <cmocka.h>

enum { HOLDERS = 1000, WAITERS = 200 };

struct fixture {
    struct lock_sm *sm;
    struct lock_out out;
    uint64_t index;
    struct buf op;
};

static enum lock_code apply(struct fixture *c, struct lock_op *op)
{
    c->index++;
    op->req = (struct request_id){77, c->index};
    op->low = 1;
    buf_clear(&c->op);
    lock_op_encode(&c->op, op);
    lock_out_clear(&c->out);
    lock_sm_apply(c->sm, c->index, 1, 1000, buf_slice(&c->op), &c->out);
    return c->out.n_results > 0 ? c->out.results[0].code : LOCK_DONE;
}

static enum lock_code acquire(struct fixture *c, const char *name, enum lock_mode mode, int owner, uint64_t wait_ms)
{
    char who[16];
    slice_t resource = slice_str(name);
    snprintf(who, sizeof who, "o%d", owner);
    return apply(c, &(struct lock_op){.kind = LOCK_OP_ACQUIRE,
                                      .n = 1,
                                      .resources = &resource,
                                      .mode = mode,
                                      .owner = slice_str(who),
                                      .ttl_ms = 60000,
                                      .wait_ms = wait_ms});
}

/* Writers wait for readers that are all waiting too. Each writer holds a lock that another owner wants, so each new
 * writer triggers a deadlock search. */
static void a_deadlock_search_is_linear(void **state)
{
    struct lock_sm_options o = {
        .hash_key = 5, .default_ttl_ms = 30000, .dedup_ms = 120000, .dedup_count = 1000, .retained_count = 1000};
    struct fixture c = {.sm = lock_sm_new(&o)};
    struct lock_sm_stats st;
    (void)state;
    lock_sm_set_version(c.sm, CLUSTER_VERSION_NEWEST, 0);
    acquire(&c, "end", LOCK_EXCLUSIVE, -1, 0);
    for (int i = 0; i < HOLDERS; i++) {
        assert_int_equal(acquire(&c, "read", LOCK_SHARED, i, 0), LOCK_DONE);
        acquire(&c, "end", LOCK_EXCLUSIVE, i, LOCK_WAIT_FOREVER);
    }
    for (int i = HOLDERS; i < HOLDERS + WAITERS; i++) {
        char own[16];
        snprintf(own, sizeof own, "own%d", i);
        acquire(&c, own, LOCK_EXCLUSIVE, i, 0);
        acquire(&c, own, LOCK_EXCLUSIVE, i + WAITERS, LOCK_WAIT_FOREVER);
        acquire(&c, "read", LOCK_EXCLUSIVE, i, LOCK_WAIT_FOREVER);
    }
    lock_sm_stats(c.sm, &st);
    assert_int_equal(st.waiters, HOLDERS + 2 * WAITERS);
    assert_int_equal(st.deadlocks, 0);
    /* A search that followed every path would take WAITERS * WAITERS / 2 * HOLDERS steps. */
    assert_in_range(st.looks, WAITERS * HOLDERS, WAITERS * (HOLDERS + 2 * WAITERS));
    /* Everyone ultimately waits for owner -1, so its request is a deadlock. */
    assert_int_equal(acquire(&c, "read", LOCK_EXCLUSIVE, -1, LOCK_WAIT_FOREVER), LOCK_ERROR);
    buf_fini(&c.op);
    lock_out_fini(&c.out);
    lock_sm_free(c.sm);
}

static enum lock_code release(struct fixture *c, uint64_t lock_id)
{
    slice_t resource = slice_str("read");
    return apply(c, &(struct lock_op){.kind = LOCK_OP_RELEASE, .n = 1, .resources = &resource, .lock_id = lock_id});
}

/* Shared holders come and go in random order. Each can be released by its lock ID, but only once. */
static void readers_release_in_any_order(void **state)
{
    struct lock_sm_options o = {
        .hash_key = 5, .default_ttl_ms = 30000, .dedup_ms = 120000, .dedup_count = 1000, .retained_count = 1000};
    struct fixture c = {.sm = lock_sm_new(&o)};
    struct prng p;
    uint64_t held[HOLDERS], gone = 0;
    int n = 0, owner = 0;
    (void)state;
    lock_sm_set_version(c.sm, CLUSTER_VERSION_NEWEST, 0);
    prng_init(&p, 3);
    for (int turn = 0; turn < 40000; turn++) {
        bool grows = turn / 10000 % 2 == 0;
        if (n == 0 || (n < HOLDERS && prng_below(&p, 10) < (grows ? 7u : 3u))) {
            assert_int_equal(acquire(&c, "read", LOCK_SHARED, owner++, 0), LOCK_DONE);
            held[n++] = c.index;
            continue;
        }
        int i = (int)prng_below(&p, (uint64_t)n);
        assert_int_equal(release(&c, held[i]), LOCK_DONE);
        gone = held[i];
        held[i] = held[--n];
        assert_int_equal(release(&c, gone), LOCK_ERROR);
    }
    struct lock_sm_stats st;
    lock_sm_stats(c.sm, &st);
    assert_int_equal(st.held_shared, n);
    while (n > 0) {
        assert_int_equal(release(&c, held[--n]), LOCK_DONE);
    }
    buf_fini(&c.op);
    lock_out_fini(&c.out);
    lock_sm_free(c.sm);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(a_deadlock_search_is_linear),
                                       cmocka_unit_test(readers_release_in_any_order)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
