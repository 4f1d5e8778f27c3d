/* Tests locks acquired with KEY. Without the secret, nobody can release, renew, convert, force or re-acquire such a
 * lock, even after seeing other clients' requests. */
#include "lock_world.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/lock_manager/machine/lock_internal.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <cmocka.h>

#define assert_reply_has(w, line, part) assert_non_null(strstr(world_do(w, line), part))

static void begin(struct world *w)
{
    world_init(w, 0, CLUSTER_VERSION_NEWEST);
    assert_reply_has(w, "a acquire r X key sesame ttl 1000", "a granted r X token 1");
}

static void only_with_the_key(void **state)
{
    static const char *const without[] = {"b release r 1",         "b renew r 1 ttl 9",
                                          "b convert r S 1",       "b release r 1 key sesam",
                                          "b renew r 1 key other", "b convert r S 1 key other"};
    struct world w;
    (void)state;
    begin(&w);
    for (size_t i = 0; i < sizeof without / sizeof without[0]; i++) {
        uint64_t hash = lock_sm_next_due_ms(w.sm);
        assert_reply_has(&w, without[i], "-NOPERM r was locked with a KEY");
        assert_true(world_lock_id(&w, "r", "a") == 1 && lock_sm_next_due_ms(w.sm) == hash);
        world_reincarnate(&w, 100, i);
    }
    assert_reply_has(&w, "b force r because", "-NOPERM r was locked with a KEY");
    w.time_ms += 900;
    assert_reply_has(&w, "b renew r 1 key sesame ttl 1000", ":1");
    world_do(&w, "time 900");
    assert_int_equal(world_lock_id(&w, "r", "a"), 1);
    assert_reply_has(&w, "b convert r S 1 key sesame", "granted r S");
    assert_reply_has(&w, "b release r 1 key sesame", ":1");
    assert_int_equal(world_lock_id(&w, "r", "a"), 0);
    world_fini(&w);
}

static void a_lock_with_a_key_expires(void **state)
{
    struct world w;
    (void)state;
    begin(&w);
    assert_reply_has(&w, "b acquire r X wait key other", "");
    world_reincarnate(&w, 100, 5);
    assert_reply_has(&w, "time 1000", "b granted r X");
    assert_reply_has(&w, "b release r", "-NOPERM");
    assert_reply_has(&w, "b release r key other", ":1");
    world_fini(&w);
}

/* Re-acquiring a lock renews it and requires one more release, so it needs the secret as well as the owner's name. */
static void the_same_name_is_not_the_same_owner(void **state)
{
    struct world w;
    (void)state;
    begin(&w);
    assert_reply_has(&w, "b acquire r X owner a", "-LOCKED r held by a EXCLUSIVE");
    assert_reply_has(&w, "b acquire r X owner a key other", "-LOCKED r held by a EXCLUSIVE");
    assert_reply_has(&w, "b acquire r X owner a key sesame", "granted r X token 1");
    assert_reply_has(&w, "b release r 1 key sesame", ":1");
    assert_int_equal(world_lock_id(&w, "r", "a"), 1);
    assert_reply_has(&w, "b release r 1 key sesame", ":1");
    assert_int_equal(world_lock_id(&w, "r", "a"), 0);
    world_fini(&w);
}

/* A node copies a signed request and changes its origin, its lock, its kind or its sequence number. None of the copies
 * may have any effect. */
static void a_signature_is_valid_for_one_request(void **state)
{
    struct world w;
    struct lock_op op;
    slice_t names[4], other = SLICE_LIT("q");
    struct buf seen = {0}, forged = {0};
    (void)state;
    begin(&w);
    assert_reply_has(&w, "a acquire q X key sesame", "granted q X");
    assert_reply_has(&w, "a renew r 1 key sesame", ":1");
    buf_append_slice(&seen, buf_slice(&w.clients[0].last));
    for (int i = 0; i < 4; i++) {
        assert_true(lock_op_decode(buf_slice(&seen), &op, names, 4));
        op.req.origin += i == 0 ? 2 : 0;
        op.req.seq += 100 + (uint64_t)i;
        op.resources = i == 1 ? &other : op.resources;
        op.lock_id = i == 1 ? 2 : op.lock_id;
        op.kind = i == 2 ? LOCK_OP_RELEASE : op.kind;
        buf_clear(&forged);
        lock_op_encode(&forged, &op);
        uint64_t before = lock_sm_state_hash(w.sm);
        world_apply(&w, buf_slice(&forged));
        assert_true(w.out.n_results == 0 && lock_sm_state_hash(w.sm) == before);
    }
    assert_true(world_lock_id(&w, "r", "a") == 1 && world_lock_id(&w, "q", "a") == 2);
    buf_fini(&seen);
    buf_fini(&forged);
    world_fini(&w);
}

/* A Byzantine primary sees a request before it is ordered, and orders its own request with the same IDEM ID first. */
static void an_idem_id_cannot_be_preempted(void **state)
{
    struct world w;
    (void)state;
    begin(&w);
    assert_reply_has(&w, "b acquire q X ttl 500 idem one", "granted q X");
    assert_reply_has(&w, "a renew r 1 key sesame ttl 2000 idem one", ":1");
    assert_reply_has(&w, "b acquire p X key other idem two", "granted p X");
    assert_reply_has(&w, "a renew r 1 key sesame ttl 3000 idem two", ":1");
    world_reincarnate(&w, 50, 3);
    assert_reply_has(&w, "a renew r 1 key sesame ttl 9 idem two", ":1"); /* A true retry gets the stored reply. */
    world_do(&w, "time 2999");
    assert_int_equal(world_lock_id(&w, "r", "a"), 1);
    assert_reply_has(&w, "c acquire r X wait key sesame idem three", "");
    assert_reply_has(&w, "b acquire r X wait idem three", "");
    world_reincarnate(&w, 50, 4);
    assert_reply_has(&w, "time 1", "c granted r X");
    world_fini(&w);
}

/* Older cluster versions treat an operation with a key as malformed, as older releases do. Support for keys must also
 * not enlarge the records of locks that have none. */
static void older_versions_and_record_sizes(void **state)
{
    struct world w;
    struct lock_sm_stats s;
    (void)state;
    world_init(&w, 0, FEATURE_HOLDER_KEYS - 1);
    assert_string_equal(world_do(&w, "a acquire r X key sesame"), "");
    lock_sm_stats(w.sm, &s);
    assert_true(s.refused_malformed == 1 && s.resources == 0);
    world_fini(&w);
    assert_int_equal(sizeof(struct owner), 48);
    assert_int_equal(sizeof(struct holder), 144);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_with_the_key),
        cmocka_unit_test(a_lock_with_a_key_expires),
        cmocka_unit_test(the_same_name_is_not_the_same_owner),
        cmocka_unit_test(a_signature_is_valid_for_one_request),
        cmocka_unit_test(an_idem_id_cannot_be_preempted),
        cmocka_unit_test(older_versions_and_record_sizes),
    };
    return cmocka_run_group_tests_name("lock_key", tests, NULL, NULL);
}
