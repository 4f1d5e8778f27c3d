/* Tests what one faulty PBFT node can do with the peer messages that are not part of consensus. */
#include "four_nodes.h"

#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/keyspace/blocking/waiter_table.h"
#include "nodes/replicated/engine/unit.h"
#include "nodes/keyspace/pubsub/pubsub_state.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

enum { SUBSCRIBED = 0, HONEST = 1, LIAR = 3 };

#define ONLY_NEWS "*1\r\n$4\r\nnews\r\n"

static struct four *f;
static struct buf payload;

static int start(void **state)
{
    (void)state;
    f = four_start();
    four_run(f, 2000);
    assert_non_null(strstr(four_ask(f, SUBSCRIBED, 1, "SUBSCRIBE news"), "subscribe"));
    assert_string_equal(four_ask(f, HONEST, 0, "PUBSUB CHANNELS"), ONLY_NEWS);
    return 0;
}

static int stop(void **state)
{
    (void)state;
    buf_fini(&payload);
    four_stop(f);
    return 0;
}

static struct node_peer *peer_at_honest(int n)
{
    return node_peer_of(four_node(f, HONEST), four_node(f, n)->opt.self);
}

/* Hands `payload` to the honest node as a PUBSUB message of node `from`, and clears it. */
static void say_pubsub(int from)
{
    four_say(f, from, HONEST, &(struct peer_msg){.kind = PEER_PUBSUB, .u.pubsub = {buf_slice(&payload)}});
    buf_clear(&payload);
}

/* Begins an answer to the newest census. It arrives before the sender's true one. */
static void begin_answer(enum listing_status status)
{
    buf_put_u8(&payload, PUBSUB_ANSWER);
    buf_put_u64(&payload, pubsub_of(four_node(f, HONEST))->censuses.last_id);
    buf_put_u8(&payload, (uint8_t)status);
}

static void test_a_forwarded_write_is_not_proposed(void **state)
{
    static const uint8_t op[] = {SERVICE_ADMIN, ADMIN_CONDITION, 0};
    (void)state;
    uint64_t applied = node_applied(four_node(f, HONEST), 0);
    for (uint8_t kind = FORWARD_WRITE; kind <= FORWARD_READ; kind++) {
        four_say(
            f, LIAR, HONEST,
            &(struct peer_msg){.kind = PEER_FORWARD, .u.forward = {.kind = kind, .payload = slice_of(op, sizeof op)}});
    }
    four_run(f, 100);
    assert_int_equal(node_applied(four_node(f, HONEST), 0), applied);
    assert_int_equal(metrics_get_at(&four_node(f, HONEST)->metrics, METRIC_REFUSED_TOTAL, REFUSED_FORWARD), 2);
}

static void test_only_a_client_can_report_a_backup(void **state)
{
    (void)state;
    assert_string_equal(four_ask(f, LIAR, 0, "CLUSTER.BACKUP DONE"), "+OK\r\n");
    four_run(f, 100);
    assert_int_not_equal(metrics_get(&four_node(f, LIAR)->metrics, METRIC_BACKUP_LAST_SUCCESS), 0);
    assert_int_equal(metrics_get(&four_node(f, HONEST)->metrics, METRIC_BACKUP_LAST_SUCCESS), 0);
}

static void test_one_refusal_does_not_fail_a_listing(void **state)
{
    (void)state;
    static const enum listing_status REFUSALS[] = {LISTING_TOO_LARGE, LISTING_BUSY};
    for (size_t i = 0; i < sizeof REFUSALS / sizeof REFUSALS[0]; i++) {
        four_send(f, HONEST, 0, "PUBSUB CHANNELS");
        begin_answer(REFUSALS[i]);
        say_pubsub(LIAR);
        four_run(f, 50);
        assert_string_equal(four_take(f, HONEST, 0), ONLY_NEWS);
    }
    four_send(f, HONEST, 0, "PUBSUB CHANNELS");
    for (int n = LIAR - 1; n <= LIAR; n++) {
        begin_answer(LISTING_TOO_LARGE);
        say_pubsub(n);
    }
    four_run(f, 50);
    assert_non_null(strstr(four_take(f, HONEST, 0), "-LIMIT"));
}

static void test_too_many_names_are_left_out(void **state)
{
    (void)state;
    four_send(f, HONEST, 0, "PUBSUB CHANNELS");
    for (int page = 0; page < 2; page++) {
        begin_answer(LISTING_CONTINUES);
        buf_put_u64(&payload, 1);
        for (int i = 0; i < (page == 0 ? 400 : 600) * 1000; i++) {
            buf_put_bytes(&payload, page == 0 ? SLICE_LIT("news") : SLICE_LIT("x"));
        }
        say_pubsub(LIAR);
    }
    four_run(f, 50);
    assert_string_equal(four_take(f, HONEST, 0), ONLY_NEWS);
}

/* Sends a command while the paused liar keeps its link open, and returns the reply that arrives within `ms`. */
static const char *ask_without_liar(const char *command, uint64_t ms)
{
    four_send(f, HONEST, 0, command);
    for (uint64_t waited = 0; waited < ms; waited += 50) {
        peer_at_honest(LIAR)->heard_ms = four_node(f, HONEST)->now_ms;
        four_run(f, 50);
    }
    return four_take(f, HONEST, 0);
}

static void test_a_silent_peer_counts_as_it_last_reported(void **state)
{
    (void)state;
    four_ask(f, LIAR, 1, "SUBSCRIBE news");
    four_run(f, 10);
    four_pause(f, LIAR, true);
    assert_string_equal(ask_without_liar("PUBSUB NUMSUB news", 1300), "*2\r\n$4\r\nnews\r\n:2\r\n");
    assert_string_equal(ask_without_liar("PUBSUB CHANNELS", 1300), ONLY_NEWS);
    /* A late answer does not make the next PUBLISH wait again. */
    four_pause(f, LIAR, false);
    four_run(f, 5);
    four_pause(f, LIAR, true);
    assert_string_equal(ask_without_liar("PUBLISH news m", 100), ":2\r\n");
}

static void test_a_false_count_does_not_wrap(void **state)
{
    (void)state;
    buf_put_u8(&payload, PUBSUB_COUNTS);
    subscriber_count_put(&payload, subscriber_count_of(SUBSCRIPTION_CHANNEL, SLICE_LIT("news"), UINT32_MAX));
    for (uint64_t id = 1; id < 100; id++) { /* With so many, a script gets one sum for each of its arguments. */
        subscriber_count_put(&payload, (struct subscriber_count){.count = 1, .id = id});
    }
    say_pubsub(LIAR);
    four_run(f, 100);
    assert_string_equal(four_ask(f, HONEST, 0, "EVAL \"return redis.call('publish', ARGV[1], 'm')\" 0 news"),
                        ":16777217\r\n");
    four_send(f, HONEST, 0, "PUBSUB NUMSUB news");
    begin_answer(LISTING_COMPLETE);
    buf_put_u32(&payload, UINT32_MAX);
    say_pubsub(LIAR);
    four_run(f, 50);
    assert_string_equal(four_take(f, HONEST, 0), "*2\r\n$4\r\nnews\r\n:16777217\r\n");
}

static void note_largest_send(void *largest, int n, const struct effect *e)
{
    if (n == HONEST && e->type == EF_LINK_SEND && e->data.len > *(size_t *)largest) {
        *(size_t *)largest = e->data.len;
    }
}

/* Gives the honest node a channel with a long name, and makes the liar ask for `count` listings in one frame. */
static void request_listings(const char *pattern, int count)
{
    buf_printf(&payload, "SUBSCRIBE %04000d%c", 0, 0);
    assert_non_null(strstr(four_ask(f, HONEST, 1, (const char *)payload.ptr), "subscribe"));
    buf_clear(&payload);
    for (int i = 0; i < count; i++) {
        buf_put_u8(&payload, PUBSUB_QUERY);
        buf_put_u64(&payload, 0);
        buf_put_u8(&payload, CENSUS_NAMES);
        buf_put_u8(&payload, SUBSCRIPTION_CHANNEL);
        buf_put_bytes(&payload, slice_str(pattern));
        buf_put_u64(&payload, 0);
        say_pubsub(LIAR);
    }
}

static void test_the_replies_to_one_frame_are_bounded(void **state)
{
    static size_t largest;
    (void)state;
    link_id_t link = peer_at_honest(LIAR)->link;
    four_observe(f, note_largest_send, &largest);
    request_listings("*", 18000);
    four_run(f, 100);
    assert_in_range(largest, 0, 1 << 20);
    assert_int_not_equal(peer_at_honest(LIAR)->link, link);
    assert_string_equal(four_ask(f, HONEST, 0, "SET k v"), "+OK\r\n");
}

static void test_listings_for_a_peer_have_their_own_budget(void **state)
{
    (void)state;
    request_listings("*a?c*", 10);
    four_run(f, 100);
    assert_int_equal(pubsub_of(four_node(f, HONEST))->censuses.listings.work, 0);
}

static void test_a_false_waiter_does_not_delay_every_pop(void **state)
{
    (void)state;
    const slice_t argv[] = {SLICE_LIT("BLPOP"), SLICE_LIT("l"), SLICE_LIT("0")};
    struct buf command = {0};
    step_put_command(&command, 0, 0, argv, 3);
    wait_request_put(&payload, &(struct wait_request){.id = {1, 1}, .command = buf_slice(&command)});
    buf_fini(&command);
    four_say(f, LIAR, HONEST, &(struct peer_msg){.kind = PEER_WAITER, .u.waiter = {buf_slice(&payload)}});
    /* It gains nothing by naming an entry that will never be applied. */
    buf_clear(&payload);
    served_notice_put(&payload, (struct request_id){1, 1}, UINT64_MAX);
    four_say(f, LIAR, HONEST, &(struct peer_msg){.kind = PEER_WAITER, .u.waiter = {buf_slice(&payload)}});
    for (int i = 0; i < 5; i++) {
        four_send(f, HONEST, 0, "BLPOP l 0");
        four_run(f, 100);
        assert_string_equal(four_ask(f, HONEST, 1, "RPUSH l x"), ":1\r\n");
        four_run(f, i == 0 ? 800 : 50);
        assert_string_equal(four_take(f, HONEST, 0), "*2\r\n$1\r\nl\r\n$1\r\nx\r\n");
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_a_forwarded_write_is_not_proposed, start, stop),
        cmocka_unit_test_setup_teardown(test_only_a_client_can_report_a_backup, start, stop),
        cmocka_unit_test_setup_teardown(test_one_refusal_does_not_fail_a_listing, start, stop),
        cmocka_unit_test_setup_teardown(test_too_many_names_are_left_out, start, stop),
        cmocka_unit_test_setup_teardown(test_a_silent_peer_counts_as_it_last_reported, start, stop),
        cmocka_unit_test_setup_teardown(test_a_false_count_does_not_wrap, start, stop),
        cmocka_unit_test_setup_teardown(test_the_replies_to_one_frame_are_bounded, start, stop),
        cmocka_unit_test_setup_teardown(test_listings_for_a_peer_have_their_own_budget, start, stop),
        cmocka_unit_test_setup_teardown(test_a_false_waiter_does_not_delay_every_pop, start, stop),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
