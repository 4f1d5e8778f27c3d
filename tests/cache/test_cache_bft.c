/* Tests the cache's state machine under PBFT: which kinds of entry a node may propose, voting on the memory limit, that
 * the SCAN order is set only once, that replies are bounded and not stored for deduplication, and that concurrent
 * writes do not change a snapshot. */
#include "nodes/state_machine/request_origin.h"
#include "nodes/cache_node/machine/cache_authorize.h"

#include "memory_world.h"

enum { MEMBERS = 4, FIRST_BOUND = 1 << 30, INCARNATION = 9, BIG = 1 << 20 };

static struct cache_sm *m;
static struct cache_out out;
static uint64_t at_index;

static struct cache_sm *new_memory(uint64_t own_key)
{
    return cache_sm_new(&(struct cache_sm_options){.members = MEMBERS,
                                                   .hash_key = 7,
                                                   .own_key = own_key,
                                                   .memory_bytes = FIRST_BOUND,
                                                   .dedup_ms = 1000,
                                                   .dedup_count = 100});
}

static int begin(void **state)
{
    (void)state;
    m = new_memory(1);
    at_index = 0;
    cache_out_init(&out);
    return 0;
}

static int end(void **state)
{
    (void)state;
    cache_sm_check(m);
    cache_sm_free(m);
    cache_out_fini(&out);
    buf_fini(&mem.entry);
    return 0;
}

static void put_head(enum cache_entry_kind kind, uint32_t member)
{
    buf_clear(&mem.entry);
    cache_put_head(&mem.entry, kind, (struct request_id){origin_make(member, INCARNATION), 1}, 0);
}

static void apply(void)
{
    cache_out_clear(&out);
    cache_sm_apply(m, ++at_index, 1000, buf_slice(&mem.entry), &out);
}

static void set(const char *key, slice_t value)
{
    put_head(CACHE_ENTRY_BATCH, 0);
    buf_put_u64(&mem.entry, 0);
    buf_put_u32(&mem.entry, 1);
    mem_put_op(slice_str(key), FAKE_SET, 0, value);
    apply();
}

/* Every kind of entry must have an authorisation rule, and it must be the one listed here. */
static void test_authorization_of_every_kind(void **state)
{
    static const uint8_t expected[CACHE_ENTRY_MAX] = {
        [CACHE_ENTRY_BATCH] = CACHE_ALLOW_CLIENT,    [CACHE_ENTRY_ATOMIC] = CACHE_ALLOW_CLIENT,
        [CACHE_ENTRY_FLUSH] = CACHE_ALLOW_NOBODY,    [CACHE_ENTRY_FENCE] = CACHE_ALLOW_NOBODY,
        [CACHE_ENTRY_HOLD] = CACHE_ALLOW_NOBODY,     [CACHE_ENTRY_UNHOLD] = CACHE_ALLOW_NOBODY,
        [CACHE_ENTRY_DUE] = CACHE_ALLOW_ANY_NODE,    [CACHE_ENTRY_CLEAR] = CACHE_ALLOW_CLIENT,
        [CACHE_ENTRY_LEASE] = CACHE_ALLOW_CLIENT,    [CACHE_ENTRY_UNFILL] = CACHE_ALLOW_CLIENT,
        [CACHE_ENTRY_BOUND] = CACHE_ALLOW_NOBODY,    [CACHE_ENTRY_ORDER] = CACHE_ALLOW_ANY_NODE,
        [CACHE_ENTRY_VOTE] = CACHE_ALLOW_CLIENT,     [CACHE_ENTRY_PART] = CACHE_ALLOW_CLIENT,
        [CACHE_ENTRY_REFILL] = CACHE_ALLOW_ANY_NODE, [CACHE_ENTRY_KEEP] = CACHE_ALLOW_NOBODY};
    (void)state;
    for (uint32_t kind = 1; kind < CACHE_ENTRY_MAX; kind++) {
        enum cache_authorization allowed = cache_authorization_of(kind);
        assert_int_not_equal(allowed, CACHE_ALLOW_UNSET);
        assert_int_equal(allowed, expected[kind]);
        put_head((enum cache_entry_kind)kind, 2);
        slice_t op = buf_slice(&mem.entry);
        assert_int_equal(cache_authorize(op, origin_make(2, INCARNATION)), allowed != CACHE_ALLOW_NOBODY);
        /* The entry claims to come from another node. */
        assert_int_equal(cache_authorize(op, origin_make(1, INCARNATION)), allowed == CACHE_ALLOW_ANY_NODE);
        /* The entry claims to come from an earlier incarnation of the node. */
        assert_int_equal(cache_authorize(op, origin_make(2, INCARNATION + 1)), allowed == CACHE_ALLOW_ANY_NODE);
    }
    assert_false(cache_authorize(SLICE_NONE, origin_make(2, INCARNATION)));
    assert_false(cache_authorize(SLICE_LIT("\1"), 0));
    assert_false(cache_authorize(SLICE_LIT("\0"), 0));
    assert_false(cache_authorize(SLICE_LIT("\377........"), 0));
}

static void vote(uint32_t member, uint64_t bytes, uint64_t bound)
{
    put_head(CACHE_ENTRY_VOTE, member);
    buf_put_u64(&mem.entry, bytes);
    apply();
    assert_int_equal(cache_sm_bound(m), bound);
}

/* One Byzantine node in four cannot move the memory limit outside the range that correct nodes voted for. */
static void test_votes_on_the_memory_limit(void **state)
{
    struct buf saved = {0};
    (void)state;
    vote(3, 1, FIRST_BOUND);
    vote(0, 5000, 5000);
    vote(1, 5000, 5000);
    vote(2, 5000, 5000);
    vote(3, 0, 5000);
    vote(3, 9000, 5000);
    vote(0, 0, 5000);
    vote(1, 0, 9000);
    vote(2, 0, 0);
    vote(9, 1, 0);
    vote(3, 0, 0);
    vote(1, 700, 0);
    vote(2, 800, 800);
    cache_sm_snapshot_begin(m);
    while (!cache_sm_snapshot_step(m, 100, &saved)) {
    }
    cache_sm_free(m);
    m = new_memory(2);
    assert_true(cache_sm_restore_piece(m, buf_slice(&saved)) && cache_sm_restore_end(m));
    assert_int_equal(cache_sm_bound(m), 800);
    assert_int_equal(cache_sm_vote(m, 1), 700);
    vote(2, 0, 0);
    buf_fini(&saved);
}

static void propose_order(uint64_t secret, bool accepted)
{
    put_head(CACHE_ENTRY_ORDER, 0);
    buf_put_u64(&mem.entry, secret);
    apply();
    assert_int_equal(memcmp(out.replies.ptr + 8, accepted ? "+OK" : "-ERR", 3), 0);
}

static void test_scan_order_is_set_once(void **state)
{
    (void)state;
    assert_true(cache_sm_wants_order(m));
    propose_order(5, true);
    propose_order(6, false);
    set("k", SLICE_LIT("v"));
    put_head(CACHE_ENTRY_CLEAR, 1);
    apply();
    propose_order(6, false);
}

/* PBFT never applies a request twice, so no replies are stored for retries. A Byzantine node could use such a table to
 * exhaust memory. */
static void test_requests_are_not_deduplicated(void **state)
{
    (void)state;
    set("k", SLICE_LIT("a"));
    put_head(CACHE_ENTRY_BATCH, 0);
    buf_put_u64(&mem.entry, 0);
    buf_put_u32(&mem.entry, 1);
    mem_put_op(SLICE_LIT("k"), FAKE_APPEND, 0, SLICE_LIT("b"));
    apply();
    apply();
    assert_false(out.results[0].repeated);
    struct cache_item item;
    uint64_t version;
    cache_sm_get(m, SLICE_LIT("k"), 1000, &item, &version);
    assert_true(slice_eq(item.value, SLICE_LIT("abb")));
}

/* A GET of twenty bytes can return a megabyte, so without a limit the replies to one entry could exhaust memory. */
static void test_replies_are_bounded(void **state)
{
    enum { OPS = 400 };
    static uint8_t value[BIG];
    uint32_t refused = 0;
    (void)state;
    set("k", slice_of(value, sizeof value));
    put_head(CACHE_ENTRY_BATCH, 0);
    buf_put_u64(&mem.entry, 0);
    buf_put_u32(&mem.entry, OPS);
    for (int i = 0; i < OPS; i++) {
        mem_put_op(SLICE_LIT("k"), FAKE_GET, 0, SLICE_NONE);
    }
    apply();
    struct reader r = reader_of(buf_slice(&out.replies));
    assert_int_equal(reader_u32(&r), OPS);
    for (int i = 0; i < OPS; i++) {
        slice_t reply = reader_bytes(&r);
        refused += reply.len > 6 && memcmp(reply.ptr, "-LIMIT", 6) == 0;
        reader_u64(&r), reader_u64(&r), reader_u8(&r);
    }
    assert_true(reader_done(&r));
    assert_in_range(refused, 1, OPS - 200);
}

/* All 80 MiB of values are overwritten just after a snapshot begins. The snapshot must still have the old values. */
static void test_equal_snapshots(void **state)
{
    enum { KEYS = 80 };
    static uint8_t value[BIG];
    struct buf whole = {0}, slow = {0};
    char key[16];
    (void)state;
    for (int round = 0; round < 2; round++) {
        for (int i = 0; i < KEYS; i++) {
            snprintf(key, sizeof key, "key %d", i);
            value[0] = (uint8_t)round;
            set(key, slice_of(value, sizeof value));
        }
        if (round == 0) {
            cache_sm_snapshot_begin(m);
            while (!cache_sm_snapshot_step(m, BIG, &whole)) {
            }
            cache_sm_snapshot_begin(m);
            cache_sm_snapshot_step(m, 100, &slow);
        }
    }
    while (!cache_sm_snapshot_step(m, BIG, &slow)) {
    }
    assert_int_equal(whole.len, slow.len);
    assert_int_equal(memcmp(whole.ptr, slow.ptr, whole.len), 0);
    buf_fini(&whole);
    buf_fini(&slow);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_authorization_of_every_kind, begin, end),
        cmocka_unit_test_setup_teardown(test_votes_on_the_memory_limit, begin, end),
        cmocka_unit_test_setup_teardown(test_scan_order_is_set_once, begin, end),
        cmocka_unit_test_setup_teardown(test_requests_are_not_deduplicated, begin, end),
        cmocka_unit_test_setup_teardown(test_replies_are_bounded, begin, end),
        cmocka_unit_test_setup_teardown(test_equal_snapshots, begin, end),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
