/* Tests the command engine on one node: which entries hold back the output of locks and queues, and what happens to
 * commands that share a batch with one that the leader refuses. */
#include "nodes/keyspace/host/node_execution.h"
#include "one_node.h"

#include "nodes/access/accounts.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/cache_node/doors/cache_door.h"
#include "nodes/cache_node/group_cache.h"
#include "nodes/cache_node/machine/cache_sm_store.h"
#include "nodes/keyspace/routing/client_queue.h"
#include "nodes/node_state.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <cmocka.h>

static int begin_at_version(void **state, uint32_t version)
{
    static struct one_node node;
    one_start(&node, 1);
    one_set_version(&node, version);
    one_open(&node, 1, DOOR_RESP);
    *state = &node;
    return 0;
}

static int begin(void **state)
{
    return begin_at_version(state, CLUSTER_VERSION_NEWEST);
}

static int end(void **state)
{
    one_stop(*state);
    return 0;
}

/* The field's removal waits for the disk, so the read is executed, discarded and repeated. */
static void test_a_long_read_is_repeated_after_an_expiry(void **state)
{
    struct one_node *o = *state;
    char hset[1100];
    snprintf(hset, sizeof hset, "HSET h long %01000d brief v", 0);
    assert_string_equal(one_ask(o, 1, hset), ":2\r\n");
    assert_string_equal(one_ask(o, 1, "HPEXPIRE h 5000 FIELDS 1 brief"), "*1\r\n:1\r\n");
    o->slow_disk = true;
    one_run(o, 5100);
    one_send(o, 1, "HRANDFIELD h -4000 WITHVALUES\r\n");
    one_run(o, 10);
    assert_string_equal(one_take(o, 1), "");
    one_disk_catches_up(o);
    one_run(o, 10);
    assert_memory_equal(one_take(o, 1), "*8000\r\n", strlen("*8000\r\n"));
}

enum { LARGE_BYTES = 1100 * 1000 };

static void drop_replaced_values(void *node, uint32_t group, uint64_t index, uint64_t term, slice_t payload,
                                 uint64_t digest)
{
    (void)group, (void)index, (void)term, (void)payload, (void)digest;
    replaced_values_fini(node);
}

/* The node drops a replaced value after every entry, as it does when newer ones need the memory. */
static int begin_without_replaced_values(void **state)
{
    begin(state);
    struct one_node *o = *state;
    node_observe(o->node, &(struct node_observer){.arg = o->node, .applied = drop_replaced_values});
    one_open(*state, 2, DOOR_RESP);
    one_run(*state, 5000);
    return 0;
}

/* A second client's write is applied in the same turn, so the large value is dropped before the reply can begin. */
static void expect_uncertain(struct one_node *o, const char *command)
{
    struct buf text = {0};
    buf_printf(&text, "*3\r\n$3\r\nSET\r\n$4\r\n{a}k\r\n$%d\r\n%0*d", LARGE_BYTES, LARGE_BYTES, 0);
    buf_put_u8(&text, 0);
    assert_string_equal(one_ask(o, 1, (const char *)text.ptr), "+OK\r\n");
    o->slow_disk = true;
    assert_string_equal(one_ask(o, 1, command), "");
    assert_string_equal(one_ask(o, 2, "SETRANGE {a}other 200000 x"), "");
    one_disk_catches_up(o);
    one_run(o, 20);
    assert_string_equal(one_take(o, 2), ":200001\r\n");
    assert_memory_equal(one_take(o, 1), "-UNCERTAIN ", strlen("-UNCERTAIN "));
    one_ask(o, 1, "DEL {a}k {a}other");
    buf_fini(&text);
}

/* BUSY would tell the client that its command was not executed. */
static void test_a_write_whose_large_reply_is_lost_is_uncertain(void **state)
{
    expect_uncertain(*state, "GETDEL {a}k");
    expect_uncertain(*state, "GETSET {a}k v");
    expect_uncertain(*state, "SET {a}k v GET");
}

static uint64_t sum_of_barriers(const struct node *n)
{
    uint64_t sum = 0;
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        sum += n->groups[i].settled.barrier;
    }
    return sum;
}

static bool raises_barrier(struct one_node *o, const char *commands)
{
    uint64_t before = sum_of_barriers(o->node);
    const char *reply = one_ask(o, 1, commands);
    assert_true(reply[0] != '\0' && reply[0] != '-' && strstr(reply, "\n-") == NULL);
    return sum_of_barriers(o->node) > before;
}

/* A message may carry what its transaction has read, so its delivery must wait until no older copy of that is cached.
 */
static void test_barrier(void **state)
{
    struct one_node *o = *state;
    assert_true(raises_barrier(o, "XADD {a}s 1 f v"));
    assert_false(raises_barrier(o, "XADD {a}s 2 f v"));
    assert_false(raises_barrier(o, "SET {a}k v"));
    assert_false(raises_barrier(o, "MULTI\r\nXLEN {a}s\r\nXADD {a}s 3 f v\r\nEXEC"));
    assert_true(
        raises_barrier(o, "EVAL \"return redis.call('XADD',KEYS[1],4,'f',redis.call('GET',KEYS[2]))\" 2 {a}s {a}k"));
    assert_true(raises_barrier(o, "WATCH {a}k\r\nMULTI\r\nXADD {a}s 5 f v\r\nEXEC"));
    assert_true(raises_barrier(o, "DEL {a}s"));
}

static void test_full_disk_accepts_deletions_beside_writes(void **state)
{
    struct one_node *o = *state;
    one_ask(o, 1, "SET {a}k v\r\nXADD {a}s 1 f v");
    one_disk_says(o, 1);
    const char *replies = one_ask(o, 1, "SET {a}new v\r\nGET {a}k\r\nDEL {a}k\r\nXTRIM {a}s MAXLEN 0\r\nGET {a}k");
    assert_memory_equal(replies, "-FULL ", strlen("-FULL "));
    assert_string_equal(strchr(replies, '\n') + 1, "$1\r\nv\r\n:1\r\n:1\r\n$-1\r\n");
}

/* Each group returns its deletion, the later one first. The queue must not wait for that one's turn to reply. */
static void test_units_returned_by_two_groups_reach_a_client_at_its_output_limit(void **state)
{
    struct one_node *o = *state;
    assert_int_not_equal(cache_group(o->node, SLICE_LIT("a")), cache_group(o->node, SLICE_LIT("b")));
    one_ask(o, 1, "SET a v");
    one_disk_says(o, 1);
    conn_find(o->node, 1)->output_max = 1;
    const char *replies = one_ask(o, 1, "SET a w\r\nSET b w\r\nDEL b\r\nDEL a\r\n");
    for (int i = 0; i < 2; i++) {
        assert_memory_equal(replies, "-FULL ", strlen("-FULL "));
        replies = strchr(replies, '\n') + 1;
    }
    assert_string_equal(replies, ":0\r\n:1\r\n");
}

/* While a write waits for the disk, the pacer collects the pop and the transaction for one entry. */
static void test_aborted_transaction_keeps_events_of_earlier_pop(void **state)
{
    struct one_node *o = *state;
    static struct bounds eager_pacer;
    eager_pacer = BOUNDS_DEFAULT;
    eager_pacer.max[BOUND_WAVE] = 1;
    o->node->opt.bounds = &eager_pacer;
    for (conn_id_t id = 2; id <= 4; id++) {
        one_open(o, id, DOOR_RESP);
    }
    one_ask(o, 1, "CONFIG SET notify-keyspace-events El");
    one_ask(o, 2, "SUBSCRIBE __keyevent@0__:lpop");
    one_ask(o, 3, "WATCH {a}k\r\nMULTI\r\nSET {a}k mine");
    one_ask(o, 1, "RPUSH {a}list item");
    one_run(o, 100);
    o->slow_disk = true;
    one_send(o, 1, "SET {a}k other\r\n");
    one_send(o, 4, "BLPOP {a}list 0\r\n");
    one_send(o, 3, "EXEC\r\n");
    one_disk_catches_up(o);
    one_run(o, 100);
    assert_string_equal(one_take(o, 3), "*-1\r\n");
    assert_non_null(strstr(one_take(o, 4), "item"));
    assert_non_null(strstr(one_take(o, 2), "{a}list"));
}

static void stay_at_floor(struct node_options *o)
{
    o->version_max = CLUSTER_VERSION_FLOOR;
}

static int begin_at_floor(void **state)
{
    static struct one_node node;
    one_options = stay_at_floor;
    one_start(&node, 1);
    one_options = NULL;
    one_set_version(&node, CLUSTER_VERSION_FLOOR);
    one_open(&node, 1, DOOR_RESP);
    *state = &node;
    return 0;
}

static void test_watch_notices_a_key_that_was_created_overwritten_and_flushed(void **state)
{
    struct one_node *o = *state;
    one_open(o, 2, DOOR_RESP);
    one_ask(o, 1, "WATCH k\r\nMULTI\r\nSET k mine");
    one_ask(o, 2, "SET k one\r\nSET k two");
    assert_string_equal(one_ask(o, 2, "FLUSHALL"), "+OK\r\n");
    assert_string_equal(one_ask(o, 1, "EXEC"), "*-1\r\n");
}

static void put_mset(struct buf *commands, uint32_t first, uint32_t count, const char *value)
{
    buf_append_str(commands, "MSET");
    for (uint32_t i = first; i < first + count; i++) {
        buf_printf(commands, " {a}%u %s", i, value);
    }
    buf_append_str(commands, "\r\n");
}

/* Sends the commands, empties `commands`, and returns the replies. */
static const char *ask_all(struct one_node *o, struct buf *commands)
{
    buf_put_u8(commands, 0);
    one_send(o, 1, (const char *)commands->ptr);
    buf_clear(commands);
    one_run(o, 20);
    return one_take(o, 1);
}

/* The batch has units with no declared key, with one, and with more than are prefetched at a time. */
static void test_a_batch_whose_keys_are_prefetched_in_several_steps(void **state)
{
    enum { KEYS = 17000, KEYS_PER_MSET = 200, ROUNDS = 2 * STORE_PREFETCH_KEYS };
    struct one_node *o = *state;
    struct buf commands = {0}, expected = {0};
    for (uint32_t first = 0; first < KEYS; first += KEYS_PER_MSET) {
        put_mset(&commands, first, KEYS_PER_MSET, "1");
        assert_string_equal(ask_all(o, &commands), "+OK\r\n");
    }
    for (uint32_t i = 0; i < ROUNDS; i++) {
        buf_printf(&commands, "INCR {a}%u\r\nINCR {a}new%u\r\nRPUSH {a}list x\r\n", KEYS - 1 - i, i);
        buf_append_str(&commands, "MULTI\r\n");
        put_mset(&commands, 0, i + 1, "5");
        buf_printf(&commands, "INCR {a}%u\r\nEXEC\r\n", i);
        buf_printf(&expected, ":2\r\n:1\r\n:%u\r\n+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n+OK\r\n:6\r\n", i + 1);
    }
    buf_put_u8(&expected, 0);
    assert_string_equal(ask_all(o, &commands), (const char *)expected.ptr);
    buf_fini(&commands);
    buf_fini(&expected);
}

/* Replaces the node's row for RPUSH with one that the newest cluster version has added. */
static void make_rpush_new(struct node *n)
{
    static struct command row;
    const struct command *old = engine_find_command(n, SLICE_LIT("RPUSH"));
    row = *old;
    row.cluster_version = CLUSTER_VERSION_NEWEST;
    const struct access_catalogue *catalogue = access_catalogue_of(n);
    ((struct access_entry *)catalogue->entries)[access_command_id(catalogue, SLICE_LIT("RPUSH"))].cmd = &row;
    for (uint32_t i = 0; i < ENGINE_COMMAND_SLOTS; i++) {
        if (n->caches.commands[i] == old) {
            n->caches.commands[i] = &row;
        }
    }
    for (uint32_t i = 0; i <= n->doors->table_mask; i++) {
        if (n->doors->table[i] != NULL && strcmp(n->doors->table[i]->name, row.name) == 0) {
            n->doors->table[i] = &row;
        }
    }
}

static void expect_prefix(struct one_node *o, const char *command, const char *prefix)
{
    const char *reply = one_ask(o, 1, command);
    if (strncmp(reply, prefix, strlen(prefix)) != 0) {
        fail_msg("%s: expected %s, got %s", command, prefix, reply);
    }
}

static void test_a_command_is_refused_below_the_version_of_its_row(void **state)
{
    static const char SCRIPT[] = "EVAL \"return redis.call('RPUSH', KEYS[1], 'x')\" 1 list";
    struct one_node *o = *state;
    make_rpush_new(o->node);
    expect_prefix(o, "RPUSH list x", "-LOADING RPUSH needs version");
    expect_prefix(o, "MULTI", "+OK");
    expect_prefix(o, "LPUSH list x", "+QUEUED");
    expect_prefix(o, "RPUSH list x", "-LOADING RPUSH needs version");
    expect_prefix(o, "EXEC", "-EXECABORT");
    expect_prefix(o, SCRIPT, "-ERR Unknown Redis command");
    expect_prefix(o, "LLEN list", ":0");

    o->node->opt.version_max = CLUSTER_VERSION_NEWEST;
    cluster_version_raise(o->node, CLUSTER_VERSION_NEWEST);
    one_set_version(o, CLUSTER_VERSION_NEWEST);
    make_rpush_new(o->node);
    expect_prefix(o, "RPUSH list x", ":1");
    expect_prefix(o, "MULTI", "+OK");
    expect_prefix(o, "RPUSH list x", "+QUEUED");
    expect_prefix(o, "EXEC", "*1\r\n:2");
    expect_prefix(o, SCRIPT, ":3");
}

static void test_a_stopping_node_lets_a_transaction_finish(void **state)
{
    enum { IDLE = 2, PATIENCE_MS = 5000 };
    struct one_node *o = *state;
    one_open(o, IDLE, DOOR_RESP);
    expect_prefix(o, "MULTI", "+OK");
    expect_prefix(o, "INCR key", "+QUEUED");
    one_shut_down(o);
    for (int ms = 0; o->conns[IDLE].open; ms += 20) {
        assert_true(ms < PATIENCE_MS);
        one_run(o, 20);
    }
    assert_true(o->conns[1].open);
    expect_prefix(o, "EXEC", "*1\r\n:1");
    one_run(o, PATIENCE_MS);
    assert_true(o->stopped);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_a_long_read_is_repeated_after_an_expiry, begin, end),
        cmocka_unit_test_setup_teardown(test_a_write_whose_large_reply_is_lost_is_uncertain,
                                        begin_without_replaced_values, end),
        cmocka_unit_test_setup_teardown(test_barrier, begin, end),
        cmocka_unit_test_setup_teardown(test_full_disk_accepts_deletions_beside_writes, begin, end),
        cmocka_unit_test_setup_teardown(test_units_returned_by_two_groups_reach_a_client_at_its_output_limit, begin,
                                        end),
        cmocka_unit_test_setup_teardown(test_aborted_transaction_keeps_events_of_earlier_pop, begin, end),
        cmocka_unit_test_setup_teardown(test_watch_notices_a_key_that_was_created_overwritten_and_flushed, begin, end),
        cmocka_unit_test_setup_teardown(test_a_batch_whose_keys_are_prefetched_in_several_steps, begin, end),
        cmocka_unit_test_setup_teardown(test_a_command_is_refused_below_the_version_of_its_row, begin_at_floor, end),
        cmocka_unit_test_setup_teardown(test_a_stopping_node_lets_a_transaction_finish, begin, end),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
