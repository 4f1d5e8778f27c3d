/* Tests that locks and sessions expire identically on every replica, whatever its settings, and whether or not it was
 * restored from a snapshot or has been the leader (locks.md, K5 and K12). */
#include "lock_world.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "due_v1_writer.h"
#include "utils/limits.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <cmocka.h>

enum { MANY = 3 * LIMIT_DUE_PER_ENTRY };

static void due(struct world *w)
{
    struct buf b = {0};
    lock_op_encode(&b, &(struct lock_op){.kind = LOCK_OP_DUE});
    world_apply(w, buf_slice(&b));
    buf_fini(&b);
}

static void restart_ttls(struct world *w)
{
    struct buf b = {0};
    lock_op_encode(&b, &(struct lock_op){.kind = LOCK_OP_RESTART_TTLS});
    world_apply(w, buf_slice(&b));
    buf_fini(&b);
}

static uint64_t held(const struct world *w)
{
    struct lock_sm_stats s;
    lock_sm_stats(w->sm, &s);
    return s.held_exclusive;
}

static void assert_same_state(const struct world *a, const struct world *b)
{
    assert_true(lock_sm_digest(a->sm) == lock_sm_digest(b->sm));
    assert_true(lock_sm_state_hash(a->sm) == lock_sm_state_hash(b->sm));
}

static void many_locks_expire_at_once(void **state)
{
    struct world w[2];
    (void)state;
    for (int i = 0; i < 2; i++) {
        world_init(&w[i], 0, CLUSTER_VERSION_NEWEST);
        for (int k = 0; k < MANY; k++) {
            char line[64];
            snprintf(line, sizeof line, "a acquire r%d X ttl %d", k, 100 + k % 2);
            world_do(&w[i], line);
        }
        w[i].time_ms += 500;
    }
    for (uint64_t left = MANY; left > 0; left -= LIMIT_DUE_PER_ENTRY) {
        assert_true(held(&w[0]) == left && lock_sm_next_due_ms(w[0].sm) <= w[0].time_ms);
        due(&w[0]);
        due(&w[1]);
        assert_same_state(&w[0], &w[1]);
        world_reincarnate(&w[1], 1000, left); /* Restoring from a snapshot reorders the replica's tables and lists. */
    }
    assert_true(held(&w[0]) == 0 && lock_sm_next_due_ms(w[0].sm) == UINT64_MAX);
    world_fini(&w[0]);
    world_fini(&w[1]);
}

static void restart_ttls_restarts_every_ttl(void **state)
{
    struct world w;
    (void)state;
    world_init(&w, 0, CLUSTER_VERSION_NEWEST);
    world_do(&w, "a acquire r1 X ttl 1000");
    world_do(&w, "session s ttl 1000");
    world_do(&w, "b acquire r2 X session s");
    world_do(&w, "c acquire r3 X ttl 1000 maxhold 1500");
    w.time_ms += 990;
    restart_ttls(&w);
    world_reincarnate(&w, 100, 3);
    world_do(&w, "time 511"); /* 1,501 ms after the grants. */
    assert_true(held(&w) == 2 && world_lock_id(&w, "r3", "c") == 0);
    world_do(&w, "time 488"); /* 1,989 ms after the grants. */
    assert_true(held(&w) == 2);
    world_do(&w, "time 1");
    assert_true(held(&w) == 0);
    world_fini(&w);
}

/* Scripts can call LOCK.INFO, so an older cluster version keeps reporting the deadline from before the restart. */
static void info_reports_a_restarted_ttl(void **state)
{
    (void)state;
    for (uint32_t version = FEATURE_LOCK_INSPECTION - 1; version <= FEATURE_LOCK_INSPECTION; version++) {
        struct world w;
        struct buf info = {0};
        world_init(&w, 0, version);
        world_do(&w, "a acquire r X ttl 1000");
        w.time_ms += 990;
        restart_ttls(&w);
        lock_sm_query(w.sm, w.time_ms, &(struct lock_query){.kind = LOCK_Q_INFO, .resource = SLICE_LIT("r")}, &info);
        const char *left = version == FEATURE_LOCK_INSPECTION ? "ttl_ms\r\n:1000\r" : "ttl_ms\r\n:10\r";
        assert_non_null(memmem(info.ptr, info.len, left, strlen(left)));
        buf_fini(&info);
        world_fini(&w);
    }
}

/* At cluster version 1, a new leader extends deadlines only in its own state. Replicas must agree again after an
 * upgrade. */
static void replicas_agree_after_an_upgrade(void **state)
{
    struct world w[2];
    struct buf op = {0};
    (void)state;
    for (int i = 0; i < 2; i++) {
        world_init(&w[i], 0, CLUSTER_VERSION_FIRST);
        world_do(&w[i], "a acquire r1 X ttl 1000");
        world_do(&w[i], "session s ttl 1000");
        world_do(&w[i], "b acquire r2 X session s");
        w[i].time_ms += 900;
    }
    lock_sm_lead(w[0].sm, w[0].time_ms);
    assert_false(lock_sm_due(w[0].sm, w[0].time_ms + 500, 10, &op));
    assert_true(lock_sm_next_due_ms(w[0].sm) != lock_sm_next_due_ms(w[1].sm));
    for (int i = 0; i < 2; i++) {
        lock_sm_set_version(w[i].sm, CLUSTER_VERSION_NEWEST, w[i].time_ms);
        w[i].rules = CLUSTER_VERSION_NEWEST;
    }
    assert_same_state(&w[0], &w[1]);
    for (int i = 0; i < 2; i++) {
        world_do(&w[i], "time 999");
        assert_true(held(&w[i]) == 2);
        world_do(&w[i], "time 1");
        assert_true(held(&w[i]) == 0);
    }
    assert_same_state(&w[0], &w[1]);
    world_fini(&w[0]);
    world_fini(&w[1]);
    buf_fini(&op);
}

/* Cluster version 1 has no RESTART_TTLS operation, so it is counted as malformed and ignored. */
static void version_1_ignores_restart_ttls(void **state)
{
    struct world w;
    struct lock_sm_stats s;
    (void)state;
    world_init(&w, 0, CLUSTER_VERSION_FIRST);
    world_do(&w, "a acquire r1 X ttl 1000");
    uint64_t hash = lock_sm_state_hash(w.sm);
    w.time_ms += 900;
    restart_ttls(&w);
    lock_sm_stats(w.sm, &s);
    assert_true(s.refused_malformed == 1 && lock_sm_state_hash(w.sm) == hash);
    world_do(&w, "time 100");
    assert_true(held(&w) == 0);
    world_fini(&w);
}

/* At cluster version 1, the leader lists what is due while renewals may be in its log but not yet applied. */
static void version_1_spares_what_was_renewed_after_it_was_listed(void **state)
{
    struct world w;
    struct buf listed = {0};
    (void)state;
    world_init(&w, 0, CLUSTER_VERSION_FIRST);
    world_do(&w, "a acquire r1 X ttl 1000");
    world_do(&w, "session s ttl 1000");
    world_do(&w, "b acquire r2 X session s");
    world_do(&w, "c acquire r3 X ttl 1000");
    w.time_ms += 999;
    assert_true(lock_sm_due(w.sm, w.time_ms + 1, 10, &listed));
    world_do(&w, "a renew r1 ttl 1000");
    world_do(&w, "keepalive s");
    w.time_ms += 1;
    world_apply(&w, buf_slice(&listed));
    assert_true(held(&w) == 2 && world_lock_id(&w, "r3", "c") == 0);
    world_fini(&w);
    buf_fini(&listed);
}

/* Nodes write the default TTL into each entry, except at cluster version 1. An entry without a TTL must mean the same
 * on all replicas, whatever default they are configured with. */
static void the_default_ttl_setting_changes_no_state(void **state)
{
    struct world w[2];
    (void)state;
    for (int i = 0; i < 2; i++) {
        world_init(&w[i], 0, CLUSTER_VERSION_NEWEST);
        w[i].opt.default_ttl_ms = 1 + (uint64_t)i * 5000;
        world_reincarnate(&w[i], 100, 1);
        world_do(&w[i], "a acquire r1 X");
        world_do(&w[i], "time 10000");
        assert_true(held(&w[i]) == 1);
    }
    assert_same_state(&w[0], &w[1]);
    world_fini(&w[0]);
    world_fini(&w[1]);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(many_locks_expire_at_once),
        cmocka_unit_test(restart_ttls_restarts_every_ttl),
        cmocka_unit_test(info_reports_a_restarted_ttl),
        cmocka_unit_test(replicas_agree_after_an_upgrade),
        cmocka_unit_test(version_1_ignores_restart_ttls),
        cmocka_unit_test(version_1_spares_what_was_renewed_after_it_was_listed),
        cmocka_unit_test(the_default_ttl_setting_changes_no_state),
    };
    return cmocka_run_group_tests_name("lock_due", tests, NULL, NULL);
}
