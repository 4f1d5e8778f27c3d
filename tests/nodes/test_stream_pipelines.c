/* Tests that pipelined stream and SCRIPT commands share their requests and log entries, and still keep their order
 * when one of them blocks (docs/internals/engine.md, "Streams"). */
#include "four_nodes.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/node_state.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <cmocka.h>

/* Connection numbers. The client is at a follower, and the other two are at the leader unless a test says otherwise. */
enum { CLIENT = 1, WRITER = 2, OBSERVER = 3 };
enum { PIPELINE = 100, SETTLE_MS = 100 };

#define READ_NEW "XREADGROUP GROUP g c COUNT 1 STREAMS s >"
#define AWAIT_NEW "XREADGROUP GROUP g c COUNT 1 BLOCK 0 STREAMS s >"
#define ENTRY(id) "*2\r\n$3\r\n" id "\r\n*2\r\n$1\r\nf\r\n$1\r\nv\r\n"
#define DELIVERY(id) "*1\r\n*2\r\n$1\r\ns\r\n*1\r\n" ENTRY(id)
#define NOTHING "*-1\r\n"
#define SHA_OF_RETURN_1 "e0e1f9fabfc9d4800c877a703b823ac0578ff8db"

struct scene {
    struct four *f;
    int leader, node;
    uint64_t requests, entries; /* what the last pipeline has cost the client's node and the log */
};

static const char *write_at_leader(struct scene *s, const char *command)
{
    return four_ask(s->f, s->leader, WRITER, command);
}

static void start(void **state, struct four *f)
{
    static struct scene s;
    s = (struct scene){.f = f};
    four_run(f, 1000);
    s.leader = (int)four_node(f, 0)->groups[0].leader - 1;
    s.node = (s.leader + 1) % FOUR;
    assert_string_equal(write_at_leader(&s, "XGROUP CREATE s g 0 MKSTREAM"), "+OK\r\n");
    assert_string_equal(four_ask(f, s.node, CLIENT, "XLEN s"), ":0\r\n");
    *state = &s;
}

static int start_raft(void **state)
{
    start(state, four_start_raft());
    return 0;
}

static void use_write_back(int n, struct node_options *options)
{
    (void)n;
    options->cache_back = true;
}

static int start_write_back(void **state)
{
    start(state, four_start_raft_with(use_write_back));
    return 0;
}

static int start_pbft(void **state)
{
    start(state, four_start());
    return 0;
}

static int stop(void **state)
{
    four_stop(((struct scene *)*state)->f);
    return 0;
}

static const char *take(struct scene *s)
{
    four_run(s->f, SETTLE_MS);
    return four_take(s->f, s->node, CLIENT);
}

/* Sends the commands, which are separated by line endings, in one piece. Returns the replies so far. */
static const char *pipeline(struct scene *s, const char *commands)
{
    const struct node *n = four_node(s->f, s->node);
    uint64_t requests = n->next_seq, entries = n->groups[0].applied;
    four_send(s->f, s->node, CLIENT, commands);
    const char *replies = take(s);
    s->requests = n->next_seq - requests;
    s->entries = n->groups[0].applied - entries;
    return replies;
}

/* Sends PIPELINE copies of the commands. In each, "#" stands for its number from 1 on. */
static const char *repeat(struct scene *s, const char *commands)
{
    struct buf all = {0};
    for (int i = 1; i <= PIPELINE; i++) {
        for (const char *c = commands; *c != '\0'; c++) {
            *c == '#' ? buf_printf(&all, "%d", i) : buf_put_u8(&all, (uint8_t)*c);
        }
        buf_append_str(&all, i < PIPELINE ? "\r\n" : "");
    }
    buf_put_u8(&all, 0);
    const char *replies = pipeline(s, (const char *)all.ptr);
    buf_fini(&all);
    return replies;
}

static int count(const char *text, const char *part)
{
    int n = 0;
    for (; (text = strstr(text, part)) != NULL; text++) {
        n++;
    }
    return n;
}

/* Adds PIPELINE entries. With `large`, a long entry follows, which moves them all to the message store. */
static void fill(struct scene *s, bool large)
{
    assert_int_equal(count(repeat(s, "XADD s #-1 f v"), "-1\r\n"), PIPELINE);
    if (large) {
        const char *add = "EVAL \"return redis.call('XADD', 's', '500-1', 'pad', string.rep('x', 40000))\" 1 s";
        assert_string_equal(write_at_leader(s, add), "$5\r\n500-1\r\n");
    }
}

/* Checks that the pipeline returns so many entries for each repetition, at the cost of a few requests. The node makes
 * some of its own accord. */
static void expect_batched(struct scene *s, const char *commands, int entries)
{
    assert_int_equal(count(repeat(s, commands), "$1\r\nf\r\n$1\r\nv\r\n"), entries * PIPELINE);
    assert_in_range(s->requests, 1, 4);
    assert_in_range(s->entries, 0, 4);
}

static void stream_commands_share_a_batch(struct scene *s)
{
    expect_batched(s, READ_NEW, 1);
    expect_batched(s, "XREADGROUP GROUP g c COUNT 1 STREAMS s 0", 1);
    expect_batched(s, "XCLAIM s g d 0 #-1", 1);
    expect_batched(s, "XAUTOCLAIM s g c 0 # COUNT 1", 1);
    expect_batched(s, "XREAD COUNT 1 STREAMS s 0", 1);
    expect_batched(s, "XREAD COUNT 1 BLOCK 0 STREAMS s missing 0 0", 1);
    assert_string_equal(write_at_leader(s, "XGROUP SETID s g 0"), "+OK\r\n");
    expect_batched(s, AWAIT_NEW, 1);
    assert_string_equal(write_at_leader(s, "XGROUP SETID s g 0"), "+OK\r\n");
    expect_batched(s, "MULTI\r\n" READ_NEW "\r\nEXEC", 1);
    assert_string_equal(write_at_leader(s, "XGROUP SETID s g 0"), "+OK\r\n");
    /* Each read returns the entry that the commands after it delete. */
    expect_batched(s, READ_NEW "\r\nXRANGE s - + COUNT 1\r\nXACK s g #-1\r\nXDEL s #-1", 2);
}

static void test_commands_on_a_small_stream_share_a_batch(void **state)
{
    fill(*state, false);
    stream_commands_share_a_batch(*state);
}

static void test_commands_on_a_large_stream_share_a_batch(void **state)
{
    fill(*state, true);
    stream_commands_share_a_batch(*state);
}

/* Adds the entries 1-1 to 12-1, with 256 KiB of padding after each. */
static void fill_sparsely(struct scene *s)
{
    for (int i = 1; i <= 12; i++) {
        char add[160];
        snprintf(add, sizeof add,
                 "EVAL \"redis.call('XADD', 's', '%d-1', 'f', 'v') "
                 "redis.call('XADD', 's', '%d-2', 'pad', string.rep('x', 256 * 1024)) return 1\" 1 s",
                 i, i);
        assert_string_equal(write_at_leader(s, add), ":1\r\n");
    }
}

static void test_scattered_entries_are_fetched_before_later_writes(void **state)
{
    struct scene *s = *state;
    fill_sparsely(s);
    assert_int_equal(count(pipeline(s, "XCLAIM s g c 0 1-1 2-1 3-1 4-1 5-1 6-1 FORCE\r\nXLEN s"), "$1\r\nv"), 6);
    assert_int_equal(s->requests, 1);
    const char *replies = pipeline(s, "XCLAIM s g c 0 1-1 2-1 3-1 4-1 5-1 6-1 7-1 8-1 9-1 10-1 FORCE\r\nDEL s");
    assert_int_equal(count(replies, "$1\r\nv"), 10);
    assert_int_equal(s->requests, 3); /* the claim, the fetch and DEL */
}

static void test_a_long_read_is_handed_back(void **state)
{
    struct scene *s = *state;
    fill_sparsely(s);
    assert_non_null(strstr(pipeline(s, "XREADGROUP GROUP g c COUNT 8 STREAMS s >\r\nPING"), "*8\r\n" ENTRY("1-1")));
    assert_int_equal(s->requests, 1);
    assert_non_null(strstr(pipeline(s, "XREADGROUP GROUP g c STREAMS s >\r\nDEL s"), "*16\r\n" ENTRY("5-1")));
    assert_true(s->requests >= 3); /* the engine's attempt, the handler's claim and DEL */
    assert_string_equal(write_at_leader(s, "EXISTS s"), ":0\r\n");
}

static void test_empty_polls_write_no_entry(void **state)
{
    struct scene *s = *state;
    assert_int_equal(count(repeat(s, READ_NEW), NOTHING), PIPELINE);
    assert_non_null(strstr(write_at_leader(s, "XINFO CONSUMERS s g"), "$1\r\nc\r\n"));
    assert_int_equal(count(repeat(s, READ_NEW), NOTHING), PIPELINE);
    assert_int_equal(s->entries, 0);
    assert_in_range(s->requests, 1, 4);
    assert_string_equal(pipeline(s, "XREADGROUP GROUP g c BLOCK 10 STREAMS s >\r\nPING"), NOTHING "+PONG\r\n");
    assert_int_equal(s->entries, 0);
    write_at_leader(s, "XADD s 1-1 f v");
    assert_string_equal(pipeline(s, READ_NEW "\r\n" READ_NEW), DELIVERY("1-1") NOTHING);
}

static void test_script_commands_share_a_batch_and_keep_their_order(void **state)
{
    struct scene *s = *state;
    assert_string_equal(pipeline(s, "SCRIPT EXISTS " SHA_OF_RETURN_1 "\r\nSCRIPT LOAD \"return 1\"\r\n"
                                    "EVALSHA " SHA_OF_RETURN_1 " 0\r\nSCRIPT FLUSH\r\nSCRIPT EXISTS " SHA_OF_RETURN_1),
                        "*1\r\n:0\r\n$40\r\n" SHA_OF_RETURN_1 "\r\n:1\r\n+OK\r\n*1\r\n:0\r\n");
    assert_int_equal(count(repeat(s, "SCRIPT LOAD \"return #\"\r\nSCRIPT EXISTS " SHA_OF_RETURN_1), "*1\r\n:1\r\n"),
                     PIPELINE);
    assert_in_range(s->requests, 1, 4);
}

static bool is_reported_as_blocked(struct scene *s)
{
    return strstr(four_ask(s->f, s->node, OBSERVER, "INFO clients"), "\nblocked_clients:1\r") != NULL;
}

static void test_blocked_reads_take_their_turns(void **state)
{
    struct scene *s = *state;
    assert_string_equal(pipeline(s, "XADD s 1-1 f v\r\n" AWAIT_NEW "\r\n" AWAIT_NEW "\r\n"
                                    "XREAD BLOCK 0 COUNT 1 STREAMS s 0\r\n" AWAIT_NEW "\r\nSET after 1"),
                        "$3\r\n1-1\r\n" DELIVERY("1-1"));
    assert_true(is_reported_as_blocked(s));
    write_at_leader(s, "XDEL s 1-1");
    write_at_leader(s, "XADD s 2-1 f v");
    assert_string_equal(take(s), DELIVERY("2-1") DELIVERY("2-1"));
    assert_true(is_reported_as_blocked(s));
    assert_string_equal(write_at_leader(s, "EXISTS after"), ":0\r\n");
    write_at_leader(s, "XADD s 3-1 f v");
    assert_string_equal(take(s), DELIVERY("3-1") "+OK\r\n");
    assert_false(is_reported_as_blocked(s));
}

static void test_reads_behind_a_blocked_one_end_with_their_client(void **state)
{
    struct scene *s = *state;
    write_at_leader(s, "XADD s 1-1 f v");
    assert_string_equal(pipeline(s, "XREAD BLOCK 0 STREAMS other 0\r\n" AWAIT_NEW "\r\nSET after 1"), "");
    four_close(s->f, s->node, CLIENT);
    four_run(s->f, SETTLE_MS);
    assert_string_equal(write_at_leader(s, "XPENDING s g - + 1"), "*0\r\n");
    assert_string_equal(write_at_leader(s, "EXISTS after"), ":0\r\n");
}

static void test_a_release_passes_a_read_that_blocks_behind_a_write(void **state)
{
    struct scene *s = *state;
    char id[32], commands[160];
    const char *grant = strstr(pipeline(s, "LOCK.ACQUIRE r EXCLUSIVE"), "lock_id");
    assert_non_null(grant);
    assert_int_equal(sscanf(grant, "lock_id %*s %31s", id), 1);
    snprintf(commands, sizeof commands, "SET before 1\r\n" AWAIT_NEW "\r\nLOCK.RELEASE r %s", id);
    assert_string_equal(pipeline(s, commands), "+OK\r\n");
    assert_non_null(strstr(write_at_leader(s, "LOCK.ACQUIRE r EXCLUSIVE"), "lock_id"));
}

static void test_a_queue_topic_is_read_in_order(void **state)
{
    struct scene *s = *state;
    write_at_leader(s, "QUEUE.CREATE q PARTITIONS 1");
    write_at_leader(s, "QUEUE.PUBLISH q hello");
    const char *replies = pipeline(s, "XREADGROUP GROUP g c STREAMS q >\r\nXPENDING q g");
    assert_non_null(strstr(replies, "hello\r\n*4\r\n:1\r\n"));
}

/* Sends an XREAD with BLOCK of one stream and of `missing` streams that do not exist. */
static const char *await_among_missing(struct scene *s, const char *key, const char *id, int missing)
{
    struct buf command = {0};
    buf_printf(&command, "XREAD BLOCK 0 STREAMS %s", key);
    for (int i = 0; i < missing; i++) {
        buf_printf(&command, " missing%d", i);
    }
    buf_printf(&command, " %s", id);
    for (int i = 0; i < missing; i++) {
        buf_append_str(&command, " $");
    }
    buf_put_u8(&command, 0);
    const char *replies = pipeline(s, (const char *)command.ptr);
    buf_fini(&command);
    return replies;
}

/* The engine executes up to 64 streams together, and more of them one by one. */
static const int MISSING_STREAMS[] = {0, 63, 64};

static void test_xread_has_one_reply_however_it_is_sent(void **state)
{
    static const char *const READS[][2] = {{"s", "0"}, {"s", "1-1"}, {"s", "+"}, {"text", "$"}, {"wide", "$"}};
    struct scene *s = *state;
    char command[80], expected[256];
    pipeline(s, "XADD s 1-1 f v\r\nXADD s 2-1 f v\r\nSET text 1\r\nQUEUE.CREATE wide PARTITIONS 2");
    for (size_t i = 0; i < sizeof READS / sizeof *READS; i++) {
        snprintf(command, sizeof command, "XREAD STREAMS %s %s", READS[i][0], READS[i][1]);
        snprintf(expected, sizeof expected, "%s", pipeline(s, command));
        assert_non_null(strstr(expected, READS[i][1][0] == '$' ? "-WRONGTYPE" : ENTRY("2-1")));
        snprintf(command, sizeof command, "XREAD BLOCK 0 STREAMS %s %s", READS[i][0], READS[i][1]);
        assert_int_equal(count(repeat(s, command), expected), PIPELINE);
        for (size_t k = 0; k < sizeof MISSING_STREAMS / sizeof *MISSING_STREAMS; k++) {
            assert_string_equal(await_among_missing(s, READS[i][0], READS[i][1], MISSING_STREAMS[k]), expected);
        }
    }
}

static void test_a_blocked_xread_keeps_its_id_while_its_key_changes(void **state)
{
    enum { LOOKUPS_MS = 1000 }; /* Older cluster versions look up one name after another. */
    struct scene *s = *state;
    for (size_t k = 0; k < sizeof MISSING_STREAMS / sizeof *MISSING_STREAMS; k++) {
        pipeline(s, "DEL s\r\nXADD s 2-1 f v\r\nXADD next 1-1 f v\r\nXADD next 3-1 f v");
        assert_string_equal(await_among_missing(s, "s", "$", MISSING_STREAMS[k]), "");
        four_run(s->f, LOOKUPS_MS);
        assert_true(is_reported_as_blocked(s));
        write_at_leader(s, "SET s text");
        assert_string_equal(take(s), "");
        write_at_leader(s, "RENAME next s");
        four_run(s->f, LOOKUPS_MS);
        assert_string_equal(take(s), DELIVERY("3-1"));
    }
}

static void test_a_woken_xread_needs_no_further_request(void **state)
{
    struct scene *s = *state;
    const struct node *n = four_node(s->f, s->node);
    assert_string_equal(pipeline(s, "XREAD BLOCK 0 STREAMS s $"), "");
    assert_int_equal(s->requests, 2); /* One executes the command, and the other waits. */
    uint64_t requests = n->next_seq;
    write_at_leader(s, "XADD s 1-1 f v");
    assert_string_equal(take(s), DELIVERY("1-1"));
    assert_int_equal(n->next_seq, requests);
}

static void test_a_reader_of_a_hidden_topic_does_not_poll(void **state)
{
    struct scene *s = *state;
    const struct node *n = four_node(s->f, s->node);
    write_at_leader(s, "QUEUE.CREATE q PARTITIONS 1");
    assert_string_equal(pipeline(s, "XREAD BLOCK 0 STREAMS q other $ $"), "");
    write_at_leader(s, "SET q text");
    write_at_leader(s, "XGROUP CREATE other g $ MKSTREAM"); /* This restarts the reader. */
    uint64_t requests = n->next_seq;
    four_run(s->f, 1000);
    assert_in_range(n->next_seq - requests, 0, 10);
    write_at_leader(s, "DEL q");
    write_at_leader(s, "QUEUE.PUBLISH q hello");
    assert_non_null(strstr(take(s), "hello"));
}

static void test_block_counts_from_the_arrival_of_xread(void **state)
{
    struct scene *s = *state;
    four_cut(s->f, s->node, true);
    assert_string_equal(pipeline(s, "XREAD BLOCK 2000 STREAMS s $"), "");
    four_run(s->f, 1000);
    four_cut(s->f, s->node, false);
    four_run(s->f, 1000);
    assert_string_equal(take(s), NOTHING);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_commands_on_a_small_stream_share_a_batch, start_raft, stop),
        cmocka_unit_test_setup_teardown(test_commands_on_a_large_stream_share_a_batch, start_raft, stop),
        cmocka_unit_test_setup_teardown(test_commands_on_a_large_stream_share_a_batch, start_pbft, stop),
        cmocka_unit_test_setup_teardown(test_scattered_entries_are_fetched_before_later_writes, start_raft, stop),
        cmocka_unit_test_setup_teardown(test_a_long_read_is_handed_back, start_raft, stop),
        cmocka_unit_test_setup_teardown(test_empty_polls_write_no_entry, start_raft, stop),
        cmocka_unit_test_setup_teardown(test_empty_polls_write_no_entry, start_write_back, stop),
        cmocka_unit_test_setup_teardown(test_script_commands_share_a_batch_and_keep_their_order, start_raft, stop),
        cmocka_unit_test_setup_teardown(test_blocked_reads_take_their_turns, start_raft, stop),
        cmocka_unit_test_setup_teardown(test_blocked_reads_take_their_turns, start_pbft, stop),
        cmocka_unit_test_setup_teardown(test_reads_behind_a_blocked_one_end_with_their_client, start_raft, stop),
        cmocka_unit_test_setup_teardown(test_a_release_passes_a_read_that_blocks_behind_a_write, start_raft, stop),
        cmocka_unit_test_setup_teardown(test_a_queue_topic_is_read_in_order, start_raft, stop),
        cmocka_unit_test_setup_teardown(test_xread_has_one_reply_however_it_is_sent, start_raft, stop),
        cmocka_unit_test_setup_teardown(test_xread_has_one_reply_however_it_is_sent, start_pbft, stop),
        cmocka_unit_test_setup_teardown(test_a_blocked_xread_keeps_its_id_while_its_key_changes, start_raft, stop),
        cmocka_unit_test_setup_teardown(test_a_blocked_xread_keeps_its_id_while_its_key_changes, start_pbft, stop),
        cmocka_unit_test_setup_teardown(test_a_woken_xread_needs_no_further_request, start_raft, stop),
        cmocka_unit_test_setup_teardown(test_a_reader_of_a_hidden_topic_does_not_poll, start_raft, stop),
        cmocka_unit_test_setup_teardown(test_block_counts_from_the_arrival_of_xread, start_raft, stop),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
