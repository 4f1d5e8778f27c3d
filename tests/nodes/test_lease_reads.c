/* Tests which reads a Raft leader serves under its lease, and that none of them is stale after a leader change. */
#include "four_nodes.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/node_state.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

/* This is long enough for a message to a peer and its reply, and much shorter than a lease. */
enum { BRIEFLY_MS = 6 };

static struct four *f;
static int leader, follower;

static void start(void (*configure)(int n, struct node_options *options))
{
    f = configure != NULL ? four_start_raft_with(configure) : four_start_raft();
    /* Only the replica keeps a longer election timeout. With rare keepalives, its links would count as unreliable. */
    four_node(f, leader)->opt.election_ms_min = four_node(f, (leader + 1) % FOUR)->opt.election_ms_min;
    four_node(f, leader)->opt.election_ms_max = four_node(f, (leader + 1) % FOUR)->opt.election_ms_max;
    four_node(f, leader)->keepalive_ms = 0;
    four_run(f, 10000); /* The first leader hands over to the preferred one. */
    leader = (int)four_node(f, 0)->groups[0].leader - 1;
    follower = (leader + 1) % FOUR;
    four_ask(f, leader, 0, "HSET h f old");
    four_ask(f, leader, 0, "ZADD z 1 m");
    four_ask(f, leader, 0, "XADD s 1-1 f v");
    four_ask(f, leader, 0, "XGROUP CREATE s g 0");
}

/* Makes the leader take a lease, which then has most of its time left. */
static void take_lease(void)
{
    four_ask(f, leader, 0, "HLEN h");
    four_run(f, 50);
}

static void pause_others(int client, bool paused)
{
    for (int n = 0; n < FOUR; n++) {
        if (n != leader && n != client) {
            four_pause(f, n, paused);
        }
    }
}

/* Returns what a client of node n receives while all nodes but that one and the leader are paused. */
static const char *reply_without_majority(int n, const char *command)
{
    static char reply[4096];
    take_lease();
    pause_others(n, true);
    four_send(f, n, 1, command);
    four_run(f, BRIEFLY_MS);
    snprintf(reply, sizeof reply, "%s", four_take(f, n, 1));
    pause_others(n, false);
    four_run(f, 100);
    four_take(f, n, 1);
    return reply;
}

static void test_reads_of_keys_need_no_round(void **state)
{
    (void)state;
    start(NULL);
    for (int i = 0; i < 2; i++) {
        int n = i == 0 ? leader : follower;
        assert_string_equal(reply_without_majority(n, "HGET h f"), "$3\r\nold\r\n");
        assert_string_equal(reply_without_majority(n, "ZRANGE z 0 -1"), "*1\r\n$1\r\nm\r\n");
        assert_non_null(strstr(reply_without_majority(n, "XRANGE s - +"), "1-1"));
        assert_string_equal(reply_without_majority(n, "XLEN absent"), ":0\r\n");
        assert_string_equal(reply_without_majority(n, "DBSIZE"), ":3\r\n");
        assert_non_null(strstr(reply_without_majority(n, "KEYS h"), "h"));
        assert_string_equal(reply_without_majority(n, "WATCH h\r\nUNWATCH"), "+OK\r\n+OK\r\n");
        assert_string_equal(reply_without_majority(n, "MGET a b"), "*2\r\n$-1\r\n$-1\r\n");
    }
    four_stop(f);
}

static void test_locks_and_topics_keep_read_index(void **state)
{
    (void)state;
    start(NULL);
    four_ask(f, leader, 0, "LOCK.ACQUIRE report EXCLUSIVE");
    four_ask(f, leader, 0, "QUEUE.CREATE topic PARTITIONS 1");
    four_ask(f, leader, 0, "QUEUE.PUBLISH topic x");
    assert_string_equal(reply_without_majority(leader, "LOCK.INFO report"), "");
    assert_string_equal(reply_without_majority(leader, "FENCE.CHECK report 1"), "");
    assert_string_equal(reply_without_majority(leader, "XLEN topic"), "");
    assert_string_equal(four_ask(f, leader, 0, "XLEN topic"), ":1\r\n");
    four_stop(f);
}

static void test_lease_read_does_not_wait_for_the_disk(void **state)
{
    (void)state;
    start(NULL);
    take_lease();
    for (int n = 0; n < FOUR; n++) {
        four_stall_log(f, n, true);
    }
    four_send(f, leader, 0, "HSET h f new");
    four_run(f, 1);
    four_send(f, leader, 1, "HGET h f");
    four_run(f, 1);
    assert_string_equal(four_take(f, leader, 1), "$3\r\nold\r\n");
    assert_string_equal(four_take(f, leader, 0), "");
    four_stop(f);
}

/* The leader does not step down while the others elect a new one, and its lease outlasts their election. */
static void use_slow_leader_and_long_leases(int n, struct node_options *options)
{
    options->cache_short_lease_ms = 0;
    if (n == leader) {
        options->election_ms_min = options->election_ms_max = 60000;
    }
}

/* Cuts the leader off while it has a lease, and runs `write` at another node. As soon as that is acknowledged, `read`
 * at the former leader must not return `stale`. */
static void check_former_leader(const char *write, const char *read, const char *stale)
{
    start(NULL);
    four_stop(f); /* This has shown which node is the preferred leader. */
    int preferred = leader;
    start(use_slow_leader_and_long_leases);
    assert_int_equal(leader, preferred);
    four_ask(f, follower, 0, "XREADGROUP GROUP g c STREAMS s 0");
    take_lease();
    four_cut(f, leader, true);
    four_run(f, 800);
    assert_true(four_node(f, leader)->groups[0].leads);
    assert_int_not_equal(four_node(f, follower)->groups[0].leader, leader + 1);
    assert_string_equal(four_ask(f, leader, 0, read), stale);

    const char *written = four_ask(f, follower, 0, write);
    assert_true(written[0] != '\0' && written[0] != '-');
    four_send(f, leader, 0, read);
    four_run(f, BRIEFLY_MS);
    assert_string_equal(four_take(f, leader, 0), "");
    four_stop(f);
}

static void test_former_leader_misses_no_write_of_a_key(void **state)
{
    (void)state;
    check_former_leader("HSET h f new", "HGET h f", "$3\r\nold\r\n");
    check_former_leader("RPUSH list x", "RPOP list", "$-1\r\n");
}

/* The queue's own entries do not wait for the home. */
static void test_former_leader_misses_no_change_by_the_queue(void **state)
{
    (void)state;
    check_former_leader("XREADGROUP GROUP g c BLOCK 5000 STREAMS s >", "XPENDING s g - + 1", "*0\r\n");
    check_former_leader("QUEUE.PUBLISH s x", "XLEN s", ":1\r\n");
}

static void test_former_leader_misses_no_new_topic(void **state)
{
    (void)state;
    start(NULL);
    four_stop(f);
    start(use_slow_leader_and_long_leases);
    four_ask(f, leader, 0, "DEL s");
    take_lease();
    four_cut(f, leader, true);
    four_run(f, 800);
    assert_string_equal(four_ask(f, leader, 0, "XLEN topic"), ":0\r\n");
    assert_int_not_equal(four_ask(f, follower, 0, "QUEUE.CREATE topic PARTITIONS 1")[0], '-');
    assert_int_not_equal(four_ask(f, follower, 0, "QUEUE.PUBLISH topic x")[0], '-');
    four_send(f, leader, 0, "XLEN topic");
    four_run(f, BRIEFLY_MS);
    assert_string_equal(four_take(f, leader, 0), "");
    four_stop(f);
}

static void test_locks_do_not_wait_for_the_lease_of_a_former_leader(void **state)
{
    (void)state;
    start(NULL);
    four_stop(f);
    start(use_slow_leader_and_long_leases);
    take_lease();
    four_cut(f, leader, true);
    four_run(f, 800);
    four_send(f, follower, 0, "LOCK.ACQUIRE report EXCLUSIVE");
    four_run(f, 50);
    assert_non_null(strstr(four_take(f, follower, 0), "token"));
    assert_string_equal(four_ask(f, leader, 0, "HGET h f"), "$3\r\nold\r\n");
    four_stop(f);
}

static void count_frames(void *frames, int n, const struct effect *effect)
{
    *(uint32_t *)frames += n == follower && effect->type == EF_LINK_SEND;
}

static void test_generic_reads_of_hashes_share_a_request(void **state)
{
    enum { KEYS = 200 };
    static const char *const COMMANDS[] = {"EXISTS", "TTL", "TYPE", "GET"};
    struct buf pipeline = {0};
    (void)state;
    start(NULL);
    for (int i = 0; i < KEYS; i++) {
        char command[32];
        snprintf(command, sizeof command, "HSET h%d f v", i);
        four_ask(f, leader, 0, command);
    }
    /* The second pass finds the lines that GET has left. */
    for (size_t c = 0; c < 2 * sizeof COMMANDS / sizeof COMMANDS[0]; c++) {
        uint32_t frames = 0, replies = 0;
        buf_clear(&pipeline);
        for (int i = 0; i < KEYS; i++) {
            buf_printf(&pipeline, "%s%s h%d", i > 0 ? "\r\n" : "", COMMANDS[c % 4], i);
        }
        buf_put_u8(&pipeline, '\0');
        four_observe(f, count_frames, &frames);
        four_send(f, follower, 0, (const char *)pipeline.ptr);
        four_run(f, 30);
        four_observe(f, NULL, NULL);
        for (const char *at = four_take(f, follower, 0); (at = strchr(at, '\n')) != NULL; at++) {
            replies++;
        }
        assert_int_equal(replies, KEYS);
        assert_in_range(frames, 1, KEYS / 10);
    }
    buf_fini(&pipeline);
    four_stop(f);
}

static void test_dbsize_shares_the_entry_of_its_pipeline(void **state)
{
    (void)state;
    start(NULL);
    uint64_t before = node_applied(four_node(f, leader), 0);
    four_send(f, follower, 0, "SET a 1\r\nDBSIZE\r\nSET b 1\r\nDBSIZE\r\nDEL a b\r\nDBSIZE");
    four_run(f, 30);
    assert_string_equal(four_take(f, follower, 0), "+OK\r\n:4\r\n+OK\r\n:5\r\n:2\r\n:3\r\n");
    assert_int_equal(node_applied(four_node(f, leader), 0), before + 1);
    four_stop(f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_reads_of_keys_need_no_round),
        cmocka_unit_test(test_locks_and_topics_keep_read_index),
        cmocka_unit_test(test_lease_read_does_not_wait_for_the_disk),
        cmocka_unit_test(test_former_leader_misses_no_write_of_a_key),
        cmocka_unit_test(test_former_leader_misses_no_change_by_the_queue),
        cmocka_unit_test(test_former_leader_misses_no_new_topic),
        cmocka_unit_test(test_locks_do_not_wait_for_the_lease_of_a_former_leader),
        cmocka_unit_test(test_dbsize_shares_the_entry_of_its_pipeline),
        cmocka_unit_test(test_generic_reads_of_hashes_share_a_request),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
