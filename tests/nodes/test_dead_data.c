/* Tests that expired and replaced data leaves memory promptly, and never takes the place of live data. */
#include "../utils/test.h"
#include "four_nodes.h"

#include "nodes/cache_node/group_cache.h"

#include <stdio.h>
#include <stdlib.h>

enum { SETTLE_MS = 5000, LIMIT_BYTES = 8 * 1024 * 1024, VALUE_BYTES = 15000, GRACE_MS = 6000 };

static struct {
    uint64_t memory_bytes;
    bool evicts, three_replicas;
    struct bounds bounds;
} wanted;

static void configure(int n, struct node_options *options)
{
    (void)n;
    options->cache_memory_bytes = wanted.memory_bytes;
    options->eviction_policies.of[0] = wanted.evicts ? POLICY_ALLKEYS_RANDOM : POLICY_NOEVICTION;
    options->replication_factor = wanted.three_replicas ? 3 : FOUR;
    options->bounds = &wanted.bounds;
    options->sim_checks = false;
}

static int reset(void **state)
{
    (void)state;
    memset(&wanted, 0, sizeof wanted);
    wanted.bounds = BOUNDS_DEFAULT;
    return 0;
}

static struct four *start(bool pbft)
{
    struct four *f = (pbft ? four_start_with : four_start_raft_with)(configure);
    four_run(f, SETTLE_MS);
    return f;
}

static const struct node_group *group_at(struct four *f, int n)
{
    return &four_node(f, n)->groups[0];
}

static int leader_of(struct four *f)
{
    int n = 0;
    while (!group_at(f, n)->hosted || !group_at(f, n)->is_primary) {
        n++;
    }
    return n;
}

static uint64_t used_bytes(struct four *f)
{
    return cache_sm_usage(cache_machine(group_at(f, leader_of(f)))).bytes;
}

/* Like four_send(), for a command that is too long to be sent inline. */
static void send_long(struct four *f, int n, int conn, const char *command)
{
    struct buf arguments = {0}, all = {0};
    int count = 0;
    for (size_t len; *command != '\0'; command += len + (command[len] == ' '), count++) {
        len = strcspn(command, " ");
        buf_printf(&arguments, "\r\n$%zu\r\n%.*s", len, (int)len, command);
    }
    buf_printf(&all, "*%d%.*s%c", count, (int)arguments.len, (const char *)arguments.ptr, 0);
    four_send(f, n, conn, (const char *)all.ptr);
    buf_fini(&arguments);
    buf_fini(&all);
}

/* --- Expiry */

enum kind { KEYS, FIELDS, KINDS };
enum { NEVER_MS = 1000 * 1000 };

/* Adds new keys or hash fields that expire at the Unix time `at_ms`, in one transaction. */
static void add_items(struct four *f, enum kind kind, int count, uint64_t at_ms)
{
    static unsigned serial = 10000000;
    struct buf command = {0}, fields = {0};
    int n = leader_of(f);
    buf_printf(&command, kind == KEYS ? "CLIENT REPLY OFF\r\nMULTI" : "HSET hash");
    for (int i = 0; i < count; i++, serial++) {
        buf_printf(&command, kind == KEYS ? "\r\nSET %u value PXAT %llu" : " %u %llu", serial,
                   (unsigned long long)at_ms);
        buf_printf(&fields, " %u", serial);
    }
    buf_put_u8(&command, 0);
    if (kind == KEYS) {
        four_send(f, n, 0, (const char *)command.ptr);
    } else {
        four_send(f, n, 0, "CLIENT REPLY OFF\r\nMULTI");
        send_long(f, n, 0, (const char *)command.ptr);
        buf_clear(&command);
        buf_printf(&command, "HPEXPIREAT hash %llu FIELDS %d%.*s%c", (unsigned long long)at_ms, count, (int)fields.len,
                   (const char *)fields.ptr, 0);
        send_long(f, n, 0, (const char *)command.ptr);
    }
    assert_string_equal(four_ask(f, n, 0, "EXEC\r\nCLIENT REPLY ON"), "+OK\r\n");
    buf_fini(&command);
    buf_fini(&fields);
}

static uint64_t wall_in(struct four *f, uint64_t ms)
{
    return four_node(f, 0)->wall_ms + ms;
}

/* Each round trip brings more keys than LEADER_ENTRY_BURST entries can remove, and more fields than one entry can. */
static void test_expiry_keeps_up_with_writes(void **state)
{
    (void)state;
    static const int ROUNDS[KINDS] = {24, 12}, ITEMS[KINDS] = {10000, 6000};
    for (int run = 0; run < 2 * KINDS; run++) {
        enum kind kind = run / 2;
        struct four *f = start(run % 2);
        uint64_t round_bytes = 0, peak_bytes = 0, early_peak_bytes = 0;
        for (int round = 0; round < ROUNDS[kind]; round++) {
            add_items(f, kind, ITEMS[kind], wall_in(f, round == 0 ? NEVER_MS : 4));
            round_bytes = round == 0 ? used_bytes(f) : round_bytes;
            peak_bytes = used_bytes(f) > peak_bytes ? used_bytes(f) : peak_bytes;
            early_peak_bytes = round < ROUNDS[kind] * 2 / 3 ? peak_bytes : early_peak_bytes;
        }
        assert_in_range(peak_bytes, round_bytes, early_peak_bytes + round_bytes / 2);
        four_stop(f);
    }
}

/* Fills most of the memory with items that expire at one moment, and runs the cluster until just then. */
static void fill_until_expiry(struct four *f, enum kind kind)
{
    uint64_t at_ms = wall_in(f, SETTLE_MS);
    while (used_bytes(f) < LIMIT_BYTES * 3 / 4) {
        assert_true(wall_in(f, 0) < at_ms);
        add_items(f, kind, 2000, at_ms);
    }
    uint64_t full_bytes = used_bytes(f);
    while (used_bytes(f) == full_bytes) {
        four_run(f, 1);
    }
    assert_true(used_bytes(f) > LIMIT_BYTES * 2 / 3);
}

static void test_expired_data_causes_neither_oom_nor_eviction(void **state)
{
    (void)state;
    for (int run = 0; run < 4 * KINDS; run++) {
        wanted.memory_bytes = LIMIT_BYTES;
        wanted.evicts = run / 2 % 2;
        struct four *f = start(run % 2);
        add_items(f, KEYS, 2000, wall_in(f, NEVER_MS));
        fill_until_expiry(f, run / 4);
        assert_string_equal(four_ask(f, leader_of(f), 0, "SETRANGE big 4999999 x"), ":5000000\r\n");
        four_run(f, SETTLE_MS);
        assert_string_equal(four_ask(f, 0, 0, "DBSIZE"), ":2001\r\n");
        four_stop(f);
    }
}

/* The fill is executed twice: it finds no room, and is sent again after the expired keys have been removed. */
static void test_a_fill_that_waits_for_memory_keeps_its_lease(void **state)
{
    (void)state;
    for (int pbft = 0; pbft < 2; pbft++) {
        wanted.memory_bytes = LIMIT_BYTES;
        struct four *f = start(pbft);
        const char *token = strstr(four_ask(f, 0, 0, "CACHE.LEASE big FILL 600000"), "token\r\n:");
        assert_non_null(token);
        char fill[200];
        snprintf(fill, sizeof fill,
                 "EVAL \"return redis.call('SET', KEYS[1], string.rep('x', 5e6), 'FILL', ARGV[1])\" 1 big %llu",
                 strtoull(token + strlen("token\r\n:"), NULL, 10));
        fill_until_expiry(f, KEYS);
        assert_string_equal(four_ask(f, leader_of(f), 0, fill), "+OK\r\n");
        assert_string_equal(four_ask(f, 0, 0, "STRLEN big"), ":5000000\r\n");
        assert_non_null(strstr(four_ask(f, 0, 0, fill), "-STALEFILL"));
        four_stop(f);
    }
}

/* Keys that keep expiring must not turn the refusal of a write that can never fit into a wait. */
static void test_a_little_expired_data_does_not_delay_oom(void **state)
{
    (void)state;
    wanted.memory_bytes = LIMIT_BYTES;
    struct four *f = start(false);
    const char *reply = "";
    for (int ms = 0; ms < 100 && *reply == '\0'; ms++) {
        char command[64];
        snprintf(command, sizeof command, "SET k%d v PX 1", ms);
        four_send(f, leader_of(f), 1, command);
        if (ms == 20) {
            four_send(f, 0, 0, "SETRANGE big 9000000 x");
        }
        four_run(f, 1);
        reply = four_take(f, 0, 0);
    }
    assert_non_null(strstr(reply, "-OOM"));
    four_stop(f);
}

/* --- Replaced large values. Here a large value has more than 16 bytes, and its parts have four. */

static void set_large(struct four *f, int n, const char *key, char letter)
{
    static char command[VALUE_BYTES + 32];
    int at = snprintf(command, sizeof command, "SET %s ", key);
    memset(command + at, letter, VALUE_BYTES);
    command[at + VALUE_BYTES] = '\0';
    send_long(f, n, 1, command);
    four_run(f, 20);
    assert_string_equal(four_take(f, n, 1), "+OK\r\n");
}

static uint32_t replaced_values(struct four *f)
{
    uint32_t count = 0;
    for (int n = 0; n < FOUR; n++) {
        count += four_node(f, n) != NULL ? cache_here(four_node(f, n))->replaced.n : 0;
    }
    return count;
}

static void test_a_replaced_value_without_readers_is_freed_at_once(void **state)
{
    (void)state;
    wanted.bounds.max[BOUND_STRING_BYTES] = 16;
    for (int pbft = 0; pbft < 2; pbft++) {
        struct four *f = start(pbft);
        set_large(f, 0, "k", 'a');
        uint64_t one_value = used_bytes(f);
        for (int i = 0; i < 8; i++) {
            set_large(f, i % FOUR, "k", 'b');
            four_run(f, 100);
            assert_int_equal(used_bytes(f), one_value);
            assert_int_equal(replaced_values(f), 0);
        }
        for (int n = 0; n < FOUR; n++) {
            set_large(f, n, "k", 'c');
            assert_memory_equal(four_ask(f, n, 0, "GETDEL k"), "$15000\r\ncccc", 12);
            assert_int_equal(used_bytes(f), 0);
        }
        four_run(f, GRACE_MS);
        assert_int_equal(replaced_values(f), 0);
        four_stop(f);
    }
}

/* The second value of the MGET is not asked for until the first has arrived, which takes longer than the grace time.
 * The leader fails meanwhile. */
static void test_a_replaced_value_stays_for_a_node_without_a_replica(void **state)
{
    (void)state;
    wanted.bounds.max[BOUND_STRING_BYTES] = 16;
    wanted.three_replicas = true;
    struct four *f = start(false);
    int outsider = 0, leader = leader_of(f);
    while (group_at(f, outsider)->hosted) {
        outsider++;
    }
    set_large(f, leader, "first", 'x');
    set_large(f, leader, "second", 'y');
    four_send(f, outsider, 0, "MGET first second");
    four_run(f, 20);
    assert_string_equal(four_ask(f, leader, 1, "DEL first second"), ":2\r\n");
    assert_int_equal(used_bytes(f), 0);
    uint64_t letters = 0, second_began_ms = 0;
    for (uint64_t ms = 0; letters < 2 * VALUE_BYTES; ms += 100) {
        assert_true(ms < 20 * GRACE_MS);
        four_run(f, 100);
        for (const char *at = four_take(f, outsider, 0); *at != '\0'; at++) {
            letters += *at == (letters < VALUE_BYTES ? 'x' : 'y');
        }
        if (ms == 1000) {
            four_kill(f, leader_of(f));
        }
        second_began_ms = letters <= VALUE_BYTES ? ms : second_began_ms;
    }
    assert_true(second_began_ms > GRACE_MS);
    four_run(f, GRACE_MS);
    assert_int_equal(replaced_values(f), 0);
    four_stop(f);
}

static void test_replaced_values_are_bounded_in_total(void **state)
{
    (void)state;
    wanted.bounds.max[BOUND_STRING_BYTES] = 4096;
    wanted.memory_bytes = 10 * VALUE_BYTES;
    struct four *f = start(false);
    for (int i = 0; i < 30; i++) {
        set_large(f, 0, "k", 'a');
        assert_memory_equal(four_ask(f, 0, 0, "GETDEL k"), "$15000\r\naaaa", 12);
    }
    assert_in_range(cache_here(four_node(f, leader_of(f)))->replaced.n, 1, 10);
    four_stop(f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(test_expiry_keeps_up_with_writes, reset),
        cmocka_unit_test_setup(test_expired_data_causes_neither_oom_nor_eviction, reset),
        cmocka_unit_test_setup(test_a_fill_that_waits_for_memory_keeps_its_lease, reset),
        cmocka_unit_test_setup(test_a_little_expired_data_does_not_delay_oom, reset),
        cmocka_unit_test_setup(test_a_replaced_value_without_readers_is_freed_at_once, reset),
        cmocka_unit_test_setup(test_a_replaced_value_stays_for_a_node_without_a_replica, reset),
        cmocka_unit_test_setup(test_replaced_values_are_bounded_in_total, reset),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
