/* Tests that writes and scripts which change nothing need no log entry, and that all others still get one. */
#include "four_nodes.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/requests.h"
#include "nodes/cache_node/group_cache.h"
#include "nodes/node_state.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

static struct four *f;
static int leader, follower;
static const char *commands_path;

static void start(void (*configure)(int n, struct node_options *options))
{
    static const char *const SETUP[] = {"SET held x", "HSET h f v",     "SADD set m", "ZADD z 5 m",
                                        "RPUSH l a",  "XADD s 1-1 f v", "HLEN h"};
    f = configure != NULL ? four_start_raft_with(configure) : four_start_raft();
    four_run(f, 10000); /* The first leader hands over to the preferred one. */
    leader = (int)four_node(f, 0)->groups[0].leader - 1;
    follower = (leader + 1) % FOUR;
    for (size_t i = 0; i < sizeof SETUP / sizeof SETUP[0]; i++) {
        four_ask(f, leader, 0, SETUP[i]);
    }
    four_ask(f, follower, 0, "GET held");
    four_run(f, 500); /* The entries that record the leases are applied. */
}

/* Runs commands at node n, and returns the number of entries that they have needed. */
static uint64_t entries_for(int n, const char *commands, const char *expected)
{
    uint64_t before = node_applied(four_node(f, leader), 0);
    four_send(f, n, 0, commands);
    four_run(f, 30);
    const char *reply = four_take(f, n, 0);
    if (strncmp(reply, expected, strlen(expected)) != 0) {
        fail_msg("%s: %s", commands, reply);
    }
    return node_applied(four_node(f, leader), 0) - before;
}

static void assert_replicas_agree(void)
{
    uint8_t ours[NODE_DIGEST_BYTES], theirs[NODE_DIGEST_BYTES];
    int other = leader;
    do {
        other = (other + 1) % FOUR;
    } while (!four_node(f, other)->groups[0].hosted);
    four_run(f, 200);
    assert_true(node_snapshot_digest(four_node(f, leader), 0, ours));
    assert_true(node_snapshot_digest(four_node(f, other), 0, theirs));
    assert_memory_equal(ours, theirs, sizeof ours);
}

/* Each row has a command that changes nothing, its reply, and a command of the same kind that makes a change. */
static const struct {
    const char *idle, *reply, *changes;
} WRITES[] = {
    {"SET held y NX", "$-1\r\n", "SET free y NX"},
    {"SET absent y XX", "$-1\r\n", "SET held x XX"},
    {"SETNX held y", ":0\r\n", "SETNX other y"},
    {"MSETNX held y new y", ":0\r\n", "MSETNX new y newer y"},
    {"DELIFEQ held y", ":0\r\n", "DELIFEQ free y"},
    {"DEL absent missing", ":0\r\n", "DEL absent other"},
    {"GETDEL absent", "$-1\r\n", "GETDEL new"},
    {"EXPIRE absent 100", ":0\r\n", "EXPIRE newer 100"},
    {"RENAMENX newer held", ":0\r\n", "RENAMENX newer newest"},
    {"HSETNX h f w", ":0\r\n", "HSETNX h g w"},
    {"HDEL h absent", ":0\r\n", "HDEL h g"},
    {"HEXPIRE h 100 FIELDS 1 absent", "*1\r\n:-2\r\n", "HEXPIRE h 100 FIELDS 1 f"},
    {"SADD set m", ":0\r\n", "SADD set m n"},
    {"SMOVE set second absent", ":0\r\n", "SMOVE set second n"},
    {"SPOP absent", "$-1\r\n", "SPOP second"},
    {"ZADD z NX 1 m", ":0\r\n", "ZADD z 1 n"},
    {"ZREMRANGEBYSCORE z 2 4", ":0\r\n", "ZREMRANGEBYSCORE z 0 1"},
    {"ZPOPMIN absent", "*0\r\n", "ZPOPMIN z"},
    {"LPUSHX absent x", ":0\r\n", "LPUSHX l b"},
    {"LREM l 0 absent", ":0\r\n", "LREM l 0 b"},
    {"RPOPLPUSH absent l", "$-1\r\n", "RPOPLPUSH l moved"},
    {"RPOP absent", "$-1\r\n", "RPOP moved"},
    {"XTRIM s MAXLEN 5", ":0\r\n", "XGROUP CREATE s g 0\r\nXADD s 2-1 f v\r\nXREADGROUP GROUP g c STREAMS s >"},
    {"XACK s g 9-9", ":0\r\n", "XACK s g 1-1"},
    {"XDEL s 9-9", ":0\r\n", "XDEL s 1-1"},
    {"XTRIM s MINID 2-1", ":0\r\n", "XTRIM s MAXLEN 0"},
    {"RPOP h", "-WRONGTYPE", "DEL s"},
    {"MULTI\r\nHGET h f\r\nDEL absent\r\nEXEC", "+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n$1\r\nv\r\n:0\r\n",
     "MULTI\r\nDEL absent\r\nDEL h\r\nEXEC"},
};

static void test_only_writes_that_change_something_get_an_entry(void **state)
{
    (void)state;
    for (int i = 0; i < 2; i++) {
        start(NULL);
        int n = i == 0 ? leader : follower;
        for (size_t w = 0; w < sizeof WRITES / sizeof WRITES[0]; w++) {
            if (entries_for(n, WRITES[w].idle, WRITES[w].reply) != 0 || entries_for(n, WRITES[w].changes, "") == 0) {
                fail_msg("%s", WRITES[w].idle);
            }
        }
        assert_replicas_agree();
        four_stop(f);
    }
}

/* Sends every command of the recorded log by itself, twice. A change outside the log would reach only the leader. */
static void test_no_command_changes_a_replica_outside_the_log(void **state)
{
    static char line[16 * 1024];
    (void)state;
    FILE *commands = fopen(commands_path, "r");
    assert_non_null(commands);
    start(NULL);
    uint32_t unlogged = 0;
    while (fgets(line, sizeof line, commands) != NULL) {
        line[strcspn(line, "\n")] = '\0';
        if (line[0] == '\0') {
            assert_replicas_agree();
        }
        bool may_block = line[0] == 'B' && line[1] != 'I';
        bool is_sent = line[0] != '\0' && line[0] != '#' && strncmp(line, "wait ", 5) != 0 && !may_block;
        for (int i = 0; i < 2 && is_sent; i++) {
            uint64_t before = node_applied(four_node(f, leader), 0);
            assert_string_not_equal(four_ask(f, leader, 0, line), "");
            unlogged += node_applied(four_node(f, leader), 0) == before;
        }
    }
    fclose(commands);
    assert_int_not_equal(unlogged, 0);
    assert_replicas_agree();
    four_stop(f);
}

/* The follower has not received the push, so it sends the pop as a read. */
static void test_a_wrong_prediction_is_sent_again_in_order(void **state)
{
    (void)state;
    start(NULL);
    four_pause(f, follower, true);
    assert_string_equal(four_ask(f, leader, 0, "RPUSH jobs a b"), ":2\r\n");
    four_send(f, follower, 0, "LLEN jobs\r\nDEL absent\r\nLPOP jobs\r\nLLEN jobs\r\nLPOP jobs\r\nLPOP jobs");
    four_pause(f, follower, false);
    four_run(f, 50);
    assert_string_equal(four_take(f, follower, 0), ":2\r\n:0\r\n$1\r\na\r\n:1\r\n$1\r\nb\r\n$-1\r\n");
    assert_replicas_agree();
    four_stop(f);
}

/* Sends a command to the follower, and returns true if that sends it as a read. */
static bool is_sent_as_read(const char *command)
{
    four_pause(f, leader, true);
    four_send(f, follower, 1, command);
    four_run(f, 3);
    const struct list *pending = &four_node(f, follower)->groups[0].pending[0];
    assert_false(list_empty(pending));
    bool is_read = CONTAINER_OF(pending->prev, struct request, in_group)->kind == REQUEST_READ;
    four_pause(f, leader, false);
    four_run(f, 30);
    four_take(f, follower, 1);
    return is_read;
}

/* The follower has the SET in its log, but has not yet been told that it is committed. */
static void test_a_follower_expects_changes_of_keys_in_unapplied_entries(void **state)
{
    (void)state;
    start(NULL);
    four_ask(f, leader, 0, "SET first x");
    assert_true(node_applied(four_node(f, follower), 0) < node_applied(four_node(f, leader), 0));
    assert_false(is_sent_as_read("DEL first"));
    four_ask(f, leader, 0, "SET second x");
    assert_true(is_sent_as_read("DEL absent"));
    four_stop(f);
}

static void test_a_deletion_still_ends_a_lease_to_fill(void **state)
{
    (void)state;
    start(NULL);
    four_ask(f, leader, 0, "CACHE.LEASE absent");
    assert_int_not_equal(entries_for(leader, "DEL absent", ":0\r\n"), 0);
    assert_int_equal(entries_for(leader, "DEL absent", ":0\r\n"), 0);
    assert_replicas_agree();
    four_stop(f);
}

static void test_fencing_checks_get_an_entry(void **state)
{
    (void)state;
    start(NULL);
    entries_for(leader, "SET guarded a FENCE lock 9", "+OK");
    assert_int_not_equal(entries_for(leader, "SET guarded b FENCE lock 8", "-FENCED"), 0);
    assert_int_not_equal(entries_for(leader, "SET guarded b NX FENCE lock 9", "$-1"), 0);
    assert_int_not_equal(
        entries_for(leader, "MULTI\r\nSET guarded b FENCE lock 8\r\nEXEC", "+OK\r\n+QUEUED\r\n-FENCED"), 0);
    four_stop(f);
}

#define POLL "EVAL \"return redis.call('rpop', KEYS[1])\" 1 jobs"
#define PEEK "EVAL_RO \"return redis.call('hget', KEYS[1], 'f')\" 1 h"

static void test_a_script_gets_an_entry_only_to_write(void **state)
{
    (void)state;
    for (int i = 0; i < 2; i++) {
        start(NULL);
        int n = i == 0 ? leader : follower;
        assert_int_not_equal(entries_for(n, PEEK, "$1\r\nv\r\n"), 0); /* This stores the script. */
        assert_int_equal(entries_for(n, PEEK, "$1\r\nv\r\n"), 0);
        entries_for(n, POLL, "$-1\r\n");
        assert_int_equal(entries_for(n, POLL, "$-1\r\n"), 0);
        entries_for(n, "RPUSH jobs a", ":1\r\n");
        assert_int_equal(entries_for(n, POLL, "$1\r\na\r\n"), 1);
        entries_for(n, POLL, "$-1\r\n");
        assert_int_equal(entries_for(n, POLL, "$-1\r\n"), 0);

        /* The attempt that gave up is not counted, and the runs at the leader count for the client's node. */
        assert_non_null(strstr(four_ask(f, n, 0, "INFO commandstats"), "cmdstat_rpop:calls=5,"));
        assert_replicas_agree();
        four_stop(f);
    }
}

/* Sends `poll` in many batches of reads, which reach the leader in one turn and all turn out to need an entry. */
static void check_mispredicted_polls(const char *poll)
{
    enum { POLLS = 20 };
    start(NULL);
    entries_for(follower, poll, "$-1\r\n");
    assert_int_equal(entries_for(follower, poll, "$-1\r\n"), 0);
    four_hold(f, leader, follower, true);
    four_hold(f, follower, leader, true);
    struct buf expected = {0};
    for (int i = 0; i < POLLS; i++) {
        four_send(f, leader, 0, "RPUSH jobs a");
        four_send(f, follower, 0, poll);
        four_run(f, 2);
        buf_append_str(&expected, "$1\r\na\r\n");
    }
    buf_put_u8(&expected, 0);
    four_send(f, follower, 1, "HGET h f");
    four_run(f, 2);

    /* The next two runs together are shorter than the 10 ms after which a node resends a read that was turned away. */
    uint64_t applied = node_applied(four_node(f, leader), 0);
    four_hold(f, follower, leader, false);
    four_run(f, 4);
    assert_int_equal(node_applied(four_node(f, leader), 0), applied); /* The polls did not arrive as writes. */
    four_hold(f, leader, follower, false);
    four_run(f, 4);
    assert_string_equal(four_take(f, follower, 1), "$1\r\nv\r\n");
    four_run(f, 4);
    assert_string_equal(four_take(f, follower, 0), (const char *)expected.ptr);
    buf_fini(&expected);
    four_stop(f);
}

static void test_a_wrong_prediction_does_not_use_up_the_leaders_budget(void **state)
{
    (void)state;
    check_mispredicted_polls(POLL);
    check_mispredicted_polls("RPOP jobs");
}

/* Returns true if the leader spends a turn's whole budget on a script that runs `effect` outside the log. */
static bool uses_up_a_turn(const char *effect)
{
    char command[256];
    int len = snprintf(command, sizeof command, "EVAL \"if ARGV[1] == '1' then %s end return 7\" 0 0", effect);
    start(NULL);
    entries_for(leader, "XADD holes 1-1 f v\r\nXADD holes 2-1 f v\r\nXDEL holes 2-1", "$3\r\n1-1");
    entries_for(follower, command, ":7\r\n");
    assert_int_equal(entries_for(follower, command, ":7\r\n"), 0);
    uint64_t rested_until_ms = four_node(f, leader)->costly.rest_until_ms;
    four_hold(f, leader, follower, true); /* The follower does not learn that it should send a write. */
    command[len - 1] = '1';
    four_send(f, follower, 0, command);
    four_run(f, 5);
    bool has_rested = four_node(f, leader)->costly.rest_until_ms != rested_until_ms;
    four_stop(f);
    return has_rested;
}

static void test_uncounted_work_gets_no_refund(void **state)
{
    (void)state;
    assert_false(uses_up_a_turn("redis.call('set', 'k', 'v')"));
    assert_false(uses_up_a_turn("redis.call('xtrim', 's', 'maxlen', 0)"));
    assert_true(uses_up_a_turn("while true do end"));
    assert_true(uses_up_a_turn("redis.call('xtrim', 'holes', 'maxlen', 0)"));
    assert_true(uses_up_a_turn("redis.call('xtrim', 's', 'maxlen', 0, 'delref')"));
}

/* Each script does nothing with the argument 0, and so is first tried outside the log with the argument 1. */
static void test_a_script_cannot_hide_an_effect(void **state)
{
    static const char *const EFFECTS[] = {"redis.pcall('set', 'k', 'v')",
                                          "pcall(redis.call, 'del', 'held')",
                                          "redis.call('publish', 'channel', 'x')",
                                          "redis.call('xadd', 's', '*', 'f', 'v')",
                                          "redis.call('lock.info', 'report')",
                                          "redis.call('flushdb')",
                                          "for i = 1, 2e6 do end"};
    (void)state;
    start(NULL);
    for (size_t i = 0; i < sizeof EFFECTS / sizeof EFFECTS[0]; i++) {
        char command[256];
        int len = snprintf(command, sizeof command, "EVAL \"if ARGV[1] == '1' then %s end return 7\" 0 0", EFFECTS[i]);
        entries_for(follower, command, ":7\r\n");
        assert_int_equal(entries_for(follower, command, ":7\r\n"), 0);
        command[len - 1] = '1';
        assert_int_not_equal(entries_for(follower, command, ":7\r\n"), 0);
    }
    assert_replicas_agree();
    four_stop(f);
}

static void test_a_script_that_only_reads_is_not_evicted(void **state)
{
    (void)state;
    start(NULL);
    char poll[64];
    const char *sha = strchr(four_ask(f, leader, 0, "EVAL \"return redis.sha1hex('return 1')\" 0"), '\n') + 1;
    snprintf(poll, sizeof poll, "EVALSHA_RO %.40s 0", sha);
    four_ask(f, leader, 0, "EVAL \"return 1\" 0");
    for (int i = 0; i < 2 * LIMIT_EVAL_SCRIPTS; i++) {
        char other[64];
        snprintf(other, sizeof other, "EVAL \"return %d\" 0", i + 2);
        four_ask(f, leader, 0, other);
        if (i % 50 == 0) {
            assert_string_equal(four_ask(f, leader, 0, poll), ":1\r\n");
        }
    }
    four_stop(f);
}

static void test_monitor_shows_the_calls_of_a_script_that_only_reads(void **state)
{
    (void)state;
    start(NULL);
    entries_for(follower, PEEK, "$1\r\nv\r\n");
    four_ask(f, follower, 1, "MONITOR");
    entries_for(follower, PEEK, "$1\r\nv\r\n");
    assert_non_null(strstr(four_take(f, follower, 1), "lua] \"hget\""));
    four_stop(f);
}

static void limit_memory(int n, struct node_options *options)
{
    (void)n;
    options->cache_memory_bytes = UINT64_C(2) * LIMIT_STREAM_RESERVE_BYTES;
}

/* Returns the memory that is free without dropping the previous values of keys. */
static uint64_t free_bytes(void)
{
    const struct cache_sm *store = cache_machine(&four_node(f, leader)->groups[0]);
    struct cache_sm_stats stats;
    cache_sm_stats(store, &stats);
    return cache_sm_bound(store) - cache_sm_usage(store).bytes - stats.fill_bytes;
}

/* Stores strings until only a few bytes are free. */
static void fill_memory(void)
{
    enum { PAD_BYTES = 100 * 1000, LAST_BYTES = 1000 * 1000, LEFT_BYTES = 16 };
    char command[64];
    four_ask(f, leader, 0, "SET pad x");
    four_run(f, 3000);
    for (int i = 0; free_bytes() > LAST_BYTES; i++) {
        snprintf(command, sizeof command, "SETRANGE pad%d %d x", i, PAD_BYTES);
        assert_int_equal(four_ask(f, leader, 0, command)[0], ':');
    }
    four_run(f, 3000); /* The group's share of the memory depends on the number of its keys. */
    snprintf(command, sizeof command, "SETRANGE pad %d x", (int)free_bytes() - LEFT_BYTES);
    assert_int_equal(four_ask(f, leader, 0, command)[0], ':');
}

static uint64_t previous_values(void)
{
    struct cache_sm_stats stats;
    cache_sm_stats(cache_machine(&four_node(f, leader)->groups[0]), &stats);
    return stats.stales;
}

/* A consumer group that has used up its allowance needs memory for the next entry. The store makes room by dropping
 * the previous value of a key, which must not happen while a node only predicts the read. */
static void test_a_poll_makes_no_room_outside_the_log(void **state)
{
    (void)state;
    char command[64];
    start(limit_memory);
    const char *lease = four_ask(f, leader, 0, "CACHE.LEASE k STALE 600000");
    assert_non_null(strchr(lease, ':'));
    snprintf(command, sizeof command, "SET k v FILL %llu", strtoull(strchr(lease, ':') + 1, NULL, 10));
    assert_string_equal(four_ask(f, leader, 0, command), "+OK\r\n");
    four_ask(f, leader, 0, "XGROUP CREATE s g 0");
    for (int i = 0; i < 17; i++) {
        assert_string_equal(four_ask(f, leader, 0,
                                     "EVAL \"for i=1,1000 do redis.call('XADD','s','*','f','v') end return "
                                     "#redis.call('XREADGROUP','GROUP','g','c','COUNT',1000,'STREAMS','s','>')[1][2]\" "
                                     "1 s"),
                            ":1000\r\n");
    }
    assert_string_equal(four_ask(f, leader, 0, "DEL k"), ":1\r\n");
    fill_memory();

    /* The leader cannot commit anything now, not even an eviction, so its replica must stay as it is. */
    for (int n = 0; n < FOUR; n++) {
        four_pause(f, n, n != leader);
    }
    assert_int_equal(previous_values(), 1);
    four_send(f, leader, 0, "XREADGROUP GROUP g c STREAMS s >\r\nPING");
    four_run(f, 10);
    assert_int_equal(previous_values(), 1);
    for (int n = 0; n < FOUR; n++) {
        four_pause(f, n, false);
    }
    assert_replicas_agree();
    assert_int_equal(previous_values(), 0);
    assert_int_equal(four_take(f, leader, 0)[0], '*'); /* A small write may cross the limit. */
    four_stop(f);
}

static void use_write_back(int n, struct node_options *options)
{
    (void)n;
    options->cache_back = true;
    options->cache_short_lease_ms = 0;
}

/* The store has no such key yet, because its value is still at its owner. */
static void test_write_back_asks_the_owner(void **state)
{
    (void)state;
    start(use_write_back);
    assert_string_equal(four_ask(f, follower, 0, "SET dirty x"), "+OK\r\n");
    assert_string_equal(four_ask(f, leader, 0, "RENAMENX dirty held"), ":0\r\n");
    four_stop(f);
}

/* Calls a script whose `condition` holds in a quarter of its runs, and checks that it writes about that often. */
static void check_chance(const char *condition)
{
    char command[512];
    struct prng pauses;
    uint32_t writes = 0;
    prng_init(&pauses, 1);
    snprintf(command, sizeof command, "EVAL \"if %s then redis.call('hincrby', 'h', 'a', 1) return 1 end return 0\" 0",
             condition);
    for (int i = 0; i < 300; i++) {
        writes += strcmp(four_ask(f, follower, 0, command), ":1\r\n") == 0;
        four_run(f, prng_range(&pauses, 1, 4));
    }
    if (writes < 45 || writes > 110) {
        fail_msg("%s: %u writes", condition, writes);
    }
}

static void test_a_script_writes_as_often_as_it_draws_the_chance(void **state)
{
    (void)state;
    start(NULL);
    entries_for(leader, "FLUSHDB\r\nSADD set a b c d\r\nHSET h a 1 b 1 c 1 d 1\r\nZADD z 1 a 1 b 1 c 1 d", "+OK");
    check_chance("math.random() < 0.25");
    check_chance("redis.call('srandmember', 'set') == 'a'");
    check_chance("redis.call('hrandfield', 'h', 1)[1] == 'a'");
    check_chance("redis.call('zrandmember', 'z', -1)[1] == 'a'");
    check_chance("redis.sha1hex(redis.call('randomkey') .. redis.call('randomkey') .. redis.call('randomkey') .. "
                 "redis.call('randomkey') .. redis.call('randomkey') .. redis.call('randomkey')) < '4'");
    check_chance("math.randomseed(redis.call('time')[2]) or math.random() < 0.25");
    check_chance("redis.sha1hex(redis.call('time')[2]) < '4'");
    assert_replicas_agree();
    four_stop(f);
}

static void test_a_seeded_draw_needs_no_entry(void **state)
{
    static const char DRAW[] = "EVAL \"math.random() return redis.call('srandmember', 'set')\" 0";
    (void)state;
    start(NULL);
    entries_for(follower, DRAW, "$1\r\nm\r\n");
    assert_int_equal(entries_for(follower, DRAW, "$1\r\nm\r\n"), 0);
    four_stop(f);
}

static void test_a_script_sees_the_same_clock_outside_the_log(void **state)
{
    char command[128];
    (void)state;
    start(NULL);
    four_set_clock(f, leader, 3600 * 1000);
    snprintf(command, sizeof command, "EVAL \"return math.floor((redis.call('time')[1] - %llu) / 60)\" 0",
             (unsigned long long)four_node(f, follower)->wall_ms / 1000);
    assert_int_not_equal(entries_for(follower, command, ":0\r\n"), 0);
    assert_int_equal(entries_for(follower, command, ":0\r\n"), 0);
    four_stop(f);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_only_writes_that_change_something_get_an_entry),
        cmocka_unit_test(test_no_command_changes_a_replica_outside_the_log),
        cmocka_unit_test(test_a_wrong_prediction_is_sent_again_in_order),
        cmocka_unit_test(test_a_follower_expects_changes_of_keys_in_unapplied_entries),
        cmocka_unit_test(test_a_deletion_still_ends_a_lease_to_fill),
        cmocka_unit_test(test_fencing_checks_get_an_entry),
        cmocka_unit_test(test_a_script_gets_an_entry_only_to_write),
        cmocka_unit_test(test_a_wrong_prediction_does_not_use_up_the_leaders_budget),
        cmocka_unit_test(test_uncounted_work_gets_no_refund),
        cmocka_unit_test(test_a_script_cannot_hide_an_effect),
        cmocka_unit_test(test_a_script_that_only_reads_is_not_evicted),
        cmocka_unit_test(test_monitor_shows_the_calls_of_a_script_that_only_reads),
        cmocka_unit_test(test_a_poll_makes_no_room_outside_the_log),
        cmocka_unit_test(test_a_script_writes_as_often_as_it_draws_the_chance),
        cmocka_unit_test(test_a_seeded_draw_needs_no_entry),
        cmocka_unit_test(test_a_script_sees_the_same_clock_outside_the_log),
        cmocka_unit_test(test_write_back_asks_the_owner),
    };
    if (argc != 2) {
        fprintf(stderr, "usage: %s COMMANDS\n", argv[0]);
        return 2;
    }
    commands_path = argv[1];
    return cmocka_run_group_tests(tests, NULL, NULL);
}
