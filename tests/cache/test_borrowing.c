/* Tests a gateway's cacher, message by message (docs/internals/gateway-copies.md). */
#include "line_ops.h"
#include "nodes/cache_node/coherence/lending.h"

#include "../utils/test.h"

enum { EPOCH = 3, IDLE_MS = 2000, USABLE_MS = GATEWAY_LEASE_MS - GATEWAY_LEASE_MS / 8 };

#define KEY SLICE_LIT("k")

static struct cacher *cacher;
static struct cache_msg last[CACHE_MSG_MAX]; /* The last message of each kind. Its slices are not valid. */
static uint64_t sent[CACHE_MSG_MAX];
static uint64_t now_ms, reads, seq;
static uint64_t last_deferred; /* The node defers the reads up to this number. */
static struct buf replies;     /* For each reply, the read's number and its value, or '-' if it was handed back. */

static void on_send(void *arg, const struct cache_msg *m)
{
    (void)arg;
    last[m->kind] = *m;
    sent[m->kind]++;
}

static void on_reply(void *arg, uint64_t cookie, slice_t reply)
{
    (void)arg;
    buf_printf(&replies, "%u%c", (unsigned)cookie, reply.ptr[0] == CACHER_COMMAND ? '-' : reply.ptr[strlen("$1\r\n")]);
}

static bool on_can_reply(void *arg, uint64_t cookie, uint32_t group, slice_t key, slice_t op, size_t bytes)
{
    (void)arg, (void)group, (void)key, (void)op, (void)bytes;
    return cookie > last_deferred;
}

static void assert_replies(const char *expected)
{
    buf_put_u8(&replies, 0);
    assert_string_equal((const char *)replies.ptr, expected);
    buf_clear(&replies);
}

static void pass_time(uint64_t ms)
{
    now_ms += ms;
    cacher_clock(cacher, now_ms, now_ms);
    cacher_timers(cacher);
}

static bool receive(struct cache_msg m)
{
    m.epoch = m.epoch != 0 ? m.epoch : EPOCH;
    return cacher_on(cacher, &m);
}

static void grant(uint64_t number)
{
    assert_true(receive((struct cache_msg){
        .kind = CACHE_MSG_GRANT, .dirty = true, .txn = now_ms, .version = GATEWAY_LEASE_MS, .low = number}));
}

static void get(void)
{
    struct buf op = {0};
    line_op_encode(&op, LINE_GET, SLICE_NONE);
    cacher_op_at(cacher, cacher_place(cacher, 0, KEY), KEY, buf_slice(&op), CACHE_READS, ++reads);
    buf_fini(&op);
}

/* Returns the answer to the last GETS. */
static struct cache_msg data(enum cache_grant kind, const char *value)
{
    seq++;
    return (struct cache_msg){.kind = CACHE_MSG_DATA,
                              .grant = (uint8_t)kind,
                              .txn = last[CACHE_MSG_GETS].txn,
                              .seq = seq,
                              .key = KEY,
                              .item = {.exists = true, .value = slice_str(value)}};
}

static void invalidate(void)
{
    seq++;
    assert_true(receive((struct cache_msg){.kind = CACHE_MSG_INV, .seq = seq, .key = KEY}));
    assert_int_equal(last[CACHE_MSG_ACK].seq, seq);
}

static bool hits(void)
{
    struct cache_item item;
    return cacher_hit(cacher, cacher_place(cacher, 0, KEY), KEY, &item);
}

static void borrow(void)
{
    get();
    receive(data(CACHE_GRANT_S, "a"));
    buf_clear(&replies);
    assert_true(hits());
}

static void assert_no_line(void)
{
    struct cacher_stats stats;
    cacher_stats(cacher, &stats);
    assert_int_equal(stats.lines, 0);
    assert_true(cacher_quiet(cacher));
}

/* The cacher has just been granted lease number 1. */
static int begin(void **state)
{
    (void)state;
    struct cacher_options options = {
        .groups = 1, .entries_max = 8, .lease_ms = IDLE_MS, .short_lease_ms = GATEWAY_LEASE_MS, .borrows = true};
    struct cacher_io io = {.send = on_send, .reply = on_reply, .can_reply = on_can_reply, .run_command = line_op_run};
    cacher = cacher_new(&options, &io);
    now_ms = reads = seq = last_deferred = 0;
    memset(sent, 0, sizeof sent);
    pass_time(1000);
    grant(1);
    return 0;
}

static int end(void **state)
{
    (void)state;
    cacher_check(cacher);
    cacher_free(cacher);
    buf_fini(&replies);
    return 0;
}

static void test_no_read_waits_for_a_lease(void **state)
{
    (void)state;
    get();
    get();
    struct cache_msg late = data(CACHE_GRANT_S, "a");
    pass_time(USABLE_MS - 1);
    assert_replies("");
    pass_time(1);
    assert_replies("1-2-");
    get();
    assert_replies("3-");
    assert_false(cacher_want_lease(cacher, 0));
    grant(1);
    assert_true(cacher_want_lease(cacher, 0));
    receive(late);
    assert_no_line();
}

static void test_a_value_is_refused_before_the_timers_notice_the_expiry(void **state)
{
    (void)state;
    get();
    cacher_clock(cacher, now_ms + USABLE_MS, now_ms);
    receive(data(CACHE_GRANT_ONCE, "a"));
    assert_replies("1-");
    assert_no_line();
}

static void test_a_refusal_hands_the_reads_back_in_order(void **state)
{
    (void)state;
    get();
    invalidate();
    get();
    receive(data(CACHE_GRANT_NONE, ""));
    assert_replies("1-2-");
    assert_no_line();
}

static void test_a_value_that_is_not_lent_answers_only_earlier_reads(void **state)
{
    (void)state;
    get();
    get();
    get();
    struct cache_msg first = data(CACHE_GRANT_ONCE, "a");
    receive(first);
    assert_replies("1a");
    get();
    receive(first);
    assert_replies("");
    receive(data(CACHE_GRANT_ONCE, "b"));
    assert_replies("2b3b");
    receive(data(CACHE_GRANT_ONCE, "c"));
    assert_replies("4c");
    assert_no_line();
}

static void test_a_read_that_follows_a_deferred_one_is_not_handed_back(void **state)
{
    (void)state;
    get();
    get();
    get();
    last_deferred = 2;
    receive(data(CACHE_GRANT_ONCE, "a"));
    receive(data(CACHE_GRANT_NONE, ""));
    assert_replies("3-");
    assert_no_line();
}

static void test_an_invalidation_does_not_widen_such_a_value(void **state)
{
    (void)state;
    get();
    struct cache_msg first = data(CACHE_GRANT_ONCE, "a");
    get();
    invalidate();
    receive(first);
    assert_replies("1a");
}

static void test_a_copy_that_its_invalidation_overtakes_is_not_kept(void **state)
{
    (void)state;
    get();
    struct cache_msg first = data(CACHE_GRANT_S, "a");
    invalidate();
    get();
    receive(first);
    assert_replies("1a");
    assert_false(hits());
    receive(data(CACHE_GRANT_S, "b"));
    assert_replies("2b");
    assert_true(hits());
}

static void test_only_shared_copies_are_accepted(void **state)
{
    (void)state;
    get();
    assert_false(receive(data(CACHE_GRANT_E, "a")));
    assert_false(receive(data(CACHE_GRANT_M, "a")));
    assert_replies("");
}

static void test_copies_resume_only_under_the_same_number(void **state)
{
    (void)state;
    borrow();
    pass_time(USABLE_MS);
    assert_false(hits());
    grant(1);
    assert_true(hits());
    pass_time(USABLE_MS);
    grant(2);
    assert_false(hits());
}

static void test_a_late_grant_does_not_lengthen_the_next_lease(void **state)
{
    (void)state;
    for (int i = 0; i < 10; i++) {
        cacher_want_lease(cacher, 0);
        uint64_t asked_ms = now_ms;
        pass_time(GATEWAY_LEASE_MS);
        assert_int_equal(last[CACHE_MSG_LEASE].version, GATEWAY_LEASE_MS);
        receive((struct cache_msg){
            .kind = CACHE_MSG_GRANT, .dirty = true, .txn = asked_ms, .version = GATEWAY_LEASE_MS, .low = 1});
    }
}

static void test_a_later_epoch_ends_the_lease_before_the_report(void **state)
{
    (void)state;
    borrow();
    assert_int_equal(cacher_lease_end_ms(cacher, 0, EPOCH), now_ms + USABLE_MS);
    assert_int_equal(cacher_lease_end_ms(cacher, 0, EPOCH + 1), 0);
    cacher_repeat_report(cacher, 0);
    assert_int_equal(sent[CACHE_MSG_REPORT], 0);
    receive((struct cache_msg){.kind = CACHE_MSG_EPOCH, .epoch = EPOCH + 1});
    assert_int_equal(last[CACHE_MSG_REPORT].epoch, EPOCH + 1);
    grant(1);
    assert_false(hits());
    assert_int_equal(cacher_lease_end_ms(cacher, 0, EPOCH), 0);
    cacher_repeat_report(cacher, 0);
    assert_int_equal(sent[CACHE_MSG_REPORT], 2);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_no_read_waits_for_a_lease, begin, end),
        cmocka_unit_test_setup_teardown(test_a_value_is_refused_before_the_timers_notice_the_expiry, begin, end),
        cmocka_unit_test_setup_teardown(test_a_refusal_hands_the_reads_back_in_order, begin, end),
        cmocka_unit_test_setup_teardown(test_a_value_that_is_not_lent_answers_only_earlier_reads, begin, end),
        cmocka_unit_test_setup_teardown(test_a_read_that_follows_a_deferred_one_is_not_handed_back, begin, end),
        cmocka_unit_test_setup_teardown(test_an_invalidation_does_not_widen_such_a_value, begin, end),
        cmocka_unit_test_setup_teardown(test_a_copy_that_its_invalidation_overtakes_is_not_kept, begin, end),
        cmocka_unit_test_setup_teardown(test_only_shared_copies_are_accepted, begin, end),
        cmocka_unit_test_setup_teardown(test_copies_resume_only_under_the_same_number, begin, end),
        cmocka_unit_test_setup_teardown(test_a_late_grant_does_not_lengthen_the_next_lease, begin, end),
        cmocka_unit_test_setup_teardown(test_a_later_epoch_ends_the_lease_before_the_report, begin, end),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
