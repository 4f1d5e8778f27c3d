/* Tests that a member stops using a copy before its key can have expired by a leader's faster clock. */
#include "nodes/cache_node/coherence/cacher.h"

#include "../utils/test.h"
#include "line_ops.h"

/* With clocks that each drift by 6%, the leader's TTL_MS have passed after FAST_LEADER_MS on the member's clock. */
enum { EPOCH = 3, LEASE_MS = 100000, START_MS = 1000, TTL_MS = 8000, FAST_LEADER_MS = TTL_MS * 94 / 106 };
#define KEY SLICE_LIT("k")

static struct cacher *cacher;
static struct buf op;
static uint64_t request_txn;
static uint32_t requests, replies;

static void on_send(void *arg, const struct cache_msg *m)
{
    (void)arg;
    if (m->kind == CACHE_MSG_GETS) {
        request_txn = m->txn;
        requests++;
    }
}

static void on_reply(void *arg, uint64_t cookie, slice_t resp)
{
    (void)arg, (void)cookie, (void)resp;
    replies++;
}

static void on_write(void *arg, uint32_t group, slice_t key, slice_t written, uint64_t cookie)
{
    (void)arg, (void)group, (void)key, (void)written, (void)cookie;
}

static void set_time(uint64_t elapsed_ms)
{
    cacher_clock(cacher, START_MS + elapsed_ms, START_MS + elapsed_ms);
}

static void run(enum line_op command)
{
    enum cache_access access = line_op_encode(&op, command, SLICE_LIT("w"));
    cacher_op_at(cacher, cacher_place(cacher, 0, KEY), KEY, buf_slice(&op), access, 1);
}

/* Answers the newest request with a value that has this much time to live. */
static void answer(uint64_t ttl_ms)
{
    struct cache_msg data = {.kind = CACHE_MSG_DATA,
                             .grant = CACHE_GRANT_S,
                             .epoch = EPOCH,
                             .txn = request_txn,
                             .seq = requests,
                             .version = 7,
                             .key = KEY};
    data.item = (struct cache_item){.exists = true, .value = SLICE_LIT("v"), .expire_ms = ttl_ms};
    assert_true(cacher_on(cacher, &data));
}

/* Returns the expiry that a hit shows, or 0 for a miss. */
static uint64_t hit_expiry_ms(void)
{
    struct cache_item item;
    return cacher_hit(cacher, cacher_place(cacher, 0, KEY), KEY, &item) ? item.expire_ms : 0;
}

/* Completes an APPEND, which keeps the TTL. */
static void finish_append(enum cacher_outcome outcome)
{
    line_op_encode(&op, LINE_APPEND, SLICE_LIT("w"));
    cacher_wrote(cacher, 0, KEY, buf_slice(&op), outcome, EPOCH, 7, 8, 100);
}

/* Leaves a cacher that has a lease, and has asked for the key. */
static int begin(void **state)
{
    (void)state;
    struct cacher_options options = {.groups = 1, .entries_max = 8, .lease_ms = LEASE_MS, .flush_ms = 1000};
    struct cacher_io io = {.run_command = line_op_run, .send = on_send, .reply = on_reply, .write = on_write};
    cacher = cacher_new(&options, &io);
    requests = replies = 0;
    set_time(0);
    run(LINE_GET);
    cacher_on(cacher,
              &(struct cache_msg){.kind = CACHE_MSG_GRANT, .epoch = EPOCH, .txn = START_MS, .version = LEASE_MS});
    assert_int_equal(requests, 1);
    return 0;
}

static int end(void **state)
{
    (void)state;
    cacher_free(cacher);
    buf_fini(&op);
    return 0;
}

static void test_a_copy_shows_its_whole_ttl_but_is_refreshed_early(void **state)
{
    (void)state;
    answer(TTL_MS);
    set_time(TTL_MS * 3 / 4);
    assert_int_equal(hit_expiry_ms(), START_MS + TTL_MS);
    set_time(FAST_LEADER_MS);
    assert_int_equal(hit_expiry_ms(), 0);
    run(LINE_GET);
    assert_int_equal(requests, 2);
    assert_int_equal(replies, 1);
    answer(TTL_MS - FAST_LEADER_MS);
    assert_int_equal(replies, 2);
    assert_int_equal(hit_expiry_ms(), START_MS + TTL_MS);
}

static void test_an_answer_that_took_most_of_its_ttl_serves_no_read(void **state)
{
    (void)state;
    set_time(FAST_LEADER_MS);
    answer(TTL_MS);
    assert_int_equal(replies, 0);
    assert_int_equal(requests, 2);
}

static void test_an_immediate_answer_with_a_tiny_ttl_serves_only_earlier_reads(void **state)
{
    (void)state;
    run(LINE_GET);
    answer(1);
    assert_int_equal(replies, 1);
    assert_int_equal(requests, 2);
    answer(1);
    assert_int_equal(replies, 2);
    assert_int_equal(hit_expiry_ms(), 0);
}

static void test_a_write_that_keeps_the_ttl_does_not_postpone_the_refresh(void **state)
{
    (void)state;
    answer(TTL_MS);
    set_time(TTL_MS * 3 / 4);
    run(LINE_APPEND);
    finish_append(CACHER_DONE_OWNED);
    assert_int_equal(hit_expiry_ms(), START_MS + TTL_MS);
    set_time(FAST_LEADER_MS);
    assert_int_equal(hit_expiry_ms(), 0);
}

static void check_a_read_after_a_slow_write(enum cacher_outcome outcome)
{
    answer(TTL_MS);
    run(LINE_APPEND);
    set_time(FAST_LEADER_MS);
    run(LINE_GET);
    finish_append(outcome);
    assert_int_equal(replies, 1);
    assert_int_equal(requests, 2);
}

static void test_a_read_after_a_slow_write_asks_the_home(void **state)
{
    (void)state;
    check_a_read_after_a_slow_write(CACHER_DONE_OWNED);
}

static void test_a_read_after_a_slow_refusal_asks_the_home(void **state)
{
    (void)state;
    check_a_read_after_a_slow_write(CACHER_NOT_DONE);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_a_copy_shows_its_whole_ttl_but_is_refreshed_early, begin, end),
        cmocka_unit_test_setup_teardown(test_an_answer_that_took_most_of_its_ttl_serves_no_read, begin, end),
        cmocka_unit_test_setup_teardown(test_an_immediate_answer_with_a_tiny_ttl_serves_only_earlier_reads, begin, end),
        cmocka_unit_test_setup_teardown(test_a_write_that_keeps_the_ttl_does_not_postpone_the_refresh, begin, end),
        cmocka_unit_test_setup_teardown(test_a_read_after_a_slow_write_asks_the_home, begin, end),
        cmocka_unit_test_setup_teardown(test_a_read_after_a_slow_refusal_asks_the_home, begin, end),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
