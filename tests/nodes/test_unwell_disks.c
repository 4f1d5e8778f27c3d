/* Tests full and slow disks in virtual time: who leads, and what is admitted (docs/internals/disk.md, "Full disk"). */
#include "four_nodes.h"

#include "nodes/node_state.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

enum { HAS_ROOM, RESERVE_LEFT, NOTHING_LEFT };

#define assert_begins(text, prefix)                                                                                    \
    do {                                                                                                               \
        const char *whole = (text);                                                                                    \
        assert_string_equal(strncmp(whole, prefix, strlen(prefix)) == 0 ? (prefix) : whole, prefix);                   \
    } while (0)

static int start_raft(void **state)
{
    *state = four_start_raft();
    four_run(*state, 4000);
    return 0;
}

static int start_pbft(void **state)
{
    *state = four_start();
    four_run(*state, 1000);
    return 0;
}

static int stop(void **state)
{
    four_stop(*state);
    return 0;
}

static int leader_of(struct four *f)
{
    for (int n = 0; n < FOUR; n++) {
        if (four_node(f, n) != NULL && four_node(f, n)->groups[0].is_primary) {
            return n;
        }
    }
    fail_msg("no node leads");
    return 0;
}

static bool is_raft(struct four *f)
{
    return !consensus_is_bft(four_node(f, leader_of(f))->opt.protocol);
}

static uint32_t failures_tolerated(struct four *f)
{
    struct node *n = four_node(f, leader_of(f));
    return redundancy_of(n, &n->groups[0]).now.nodes;
}

__attribute__((format(printf, 2, 3))) static const char *ask(struct four *f, const char *format, ...)
{
    static char line[40 * 1024];
    va_list args;
    va_start(args, format);
    vsnprintf(line, sizeof line, format, args);
    va_end(args);
    return four_ask(f, 1, 0, line);
}

/* Sends a pipeline, and returns all its replies. */
static const char *ask_all(struct four *f, const char *commands)
{
    four_send(f, 1, 0, commands);
    four_run(f, 300);
    return four_take(f, 1, 0);
}

static unsigned long long first_number(const char *reply)
{
    assert_non_null(strchr(reply, ':'));
    return strtoull(strchr(reply, ':') + 1, NULL, 10);
}

static void set_all(struct four *f, int level)
{
    for (int n = 0; n < FOUR; n++) {
        four_set_space(f, n, level);
    }
    four_run(f, 200);
}

static void set_disks(struct four *f, enum four_disk disk)
{
    for (int n = 0; n < FOUR; n++) {
        four_set_disk(f, n, disk);
    }
}

static void keep_writing(struct four *f, int node, uint64_t ms)
{
    for (uint64_t end_ms = four_node(f, node)->now_ms + ms; four_node(f, node)->now_ms < end_ms;) {
        assert_begins(four_ask(f, node, 0, "INCR count"), ":");
        four_run(f, 100);
    }
}

/* --- One disk */

static void a_full_leader_hands_over_and_refuses_nobody_else(void **state)
{
    struct four *f = *state;
    int full = leader_of(f), other = (full + 2) % FOUR;
    assert_int_equal(failures_tolerated(f), 1);
    four_set_space(f, full, RESERVE_LEFT);
    keep_writing(f, other, 1000);
    assert_int_not_equal(leader_of(f), full);
    assert_int_equal(failures_tolerated(f), 0);

    uint64_t term = four_node(f, other)->groups[0].term;
    for (int i = 0; i < 6; i++) {
        four_set_space(f, full, i % 2 == 0 ? RESERVE_LEFT : HAS_ROOM);
        keep_writing(f, other, 4000);
    }
    assert_int_equal(four_node(f, other)->groups[0].term, term);
    assert_int_equal(failures_tolerated(f), 1);
    four_run(f, 8000);
    assert_int_equal(leader_of(f) == full, is_raft(f));
}

static void a_leader_that_cannot_write_at_all_hands_over(void **state)
{
    struct four *f = *state;
    int full = leader_of(f), other = (full + 2) % FOUR;
    four_stall_log(f, full, true);
    four_set_space(f, full, NOTHING_LEFT);
    keep_writing(f, other, 5000);
    assert_int_not_equal(leader_of(f), full);
}

static void the_sentinel_master_moves_although_another_disk_is_full_too(void **state)
{
    struct four *f = *state;
    int full = leader_of(f), next = (full + 1) % FOUR, other = (full + 2) % FOUR;
    four_ask(f, other, 1, "SENTINEL GET-MASTER-ADDR-BY-NAME mymaster");
    four_run(f, 500);
    assert_int_equal(master_choice_confirmed(four_node(f, other)), four_node(f, full)->opt.self);
    four_set_space(f, full, RESERVE_LEFT);
    four_set_space(f, next, RESERVE_LEFT);
    four_run(f, 5000);
    node_id_t master = master_choice_confirmed(four_node(f, other));
    assert_true(master != 0 && master != four_node(f, full)->opt.self && master != four_node(f, next)->opt.self);
}

static void a_slow_leader_hands_over_and_reports_itself(void **state)
{
    struct four *f = *state;
    int slow = leader_of(f), other = (slow + 2) % FOUR;
    four_slow_log(f, slow, 400);
    keep_writing(f, other, 5000);
    assert_int_not_equal(leader_of(f), slow);
    assert_non_null(strstr(four_ask(f, slow, 0, "INFO synaxis"), "node_warning:has a slow disk"));
    uint64_t term = four_node(f, other)->groups[0].term;
    keep_writing(f, other, 15000);
    assert_int_equal(four_node(f, other)->groups[0].term, term);
    four_slow_log(f, slow, 0);
    keep_writing(f, other, 500);
    assert_false(disk_is_slow(four_node(f, slow)));
}

static void a_full_leader_hands_over_even_to_a_slow_disk(void **state)
{
    struct four *f = *state;
    int full = leader_of(f), other = (full + 2) % FOUR;
    for (int n = 0; n < FOUR; n++) {
        four_slow_log(f, n, 400);
    }
    keep_writing(f, other, 4000);
    four_set_space(f, full, RESERVE_LEFT);
    four_run(f, 5000);
    assert_int_not_equal(leader_of(f), full);
}

static void nothing_moves_when_all_disks_are_slow_or_full(void **state)
{
    struct four *f = *state;
    uint64_t term = four_node(f, 0)->groups[0].term;
    for (int n = 0; n < FOUR; n++) {
        four_slow_log(f, n, 400);
    }
    keep_writing(f, 0, 8000);
    set_all(f, RESERVE_LEFT);
    four_run(f, 8000);
    four_run_busy(f, (1 << FOUR) - 1, 5000); /* No node can repeat its notice meanwhile. */
    four_run_busy(f, 0, 3000);
    assert_int_equal(four_node(f, 0)->groups[0].term, term);
}

/* --- No quorum has room */

static void a_leader_with_room_spares_the_reserve_of_a_full_quorum(void **state)
{
    struct four *f = *state;
    int leader = leader_of(f);
    assert_begins(four_ask(f, leader, 0, "SET k v"), "+OK");
    four_set_space(f, (leader + 1) % FOUR, RESERVE_LEFT);
    four_set_space(f, (leader + 2) % FOUR, RESERVE_LEFT);
    four_run(f, 200);
    char own[128];
    snprintf(own, sizeof own, " %s", four_options(f, leader)->members[leader].name);
    const char *refusal = four_ask(f, leader, 0, "SET other v");
    assert_begins(refusal, "-FULL ");
    assert_null(strstr(refusal, own));
    assert_begins(four_ask(f, leader, 0, "DEL k"), ":1");
    four_set_space(f, (leader + 1) % FOUR, HAS_ROOM);
    four_run(f, 200);
    assert_begins(four_ask(f, leader, 0, "SET other v"), "+OK");
}

static void every_kind_of_renewal_is_admitted(void **state)
{
    struct four *f = *state;
    unsigned long long token = first_number(strstr(ask(f, "LOCK.ACQUIRE l EXCLUSIVE TTL 60000"), "token"));
    unsigned long long session = strtoull(strchr(ask(f, "SESSION.CREATE TTL 60000"), '\n') + 1, NULL, 10);
    ask_all(f, "SET k mine PX 60000\r\nHSET h f v\r\nZADD z 1 me");
    set_all(f, RESERVE_LEFT);
    assert_int_not_equal(ask(f, "LOCK.RENEW l %llu", token)[0], '-');
    assert_int_not_equal(ask(f, "SESSION.KEEPALIVE %llu", session)[0], '-');
    assert_int_not_equal(ask(f, "EVAL \"return redis.call('LOCK.RENEW',KEYS[1],ARGV[1])\" 1 l %llu", token)[0], '-');
    assert_begins(ask(f, "EVAL \"return redis.call('SET','k',redis.call('GET','k'),'PX',70000)\" 0"), "+OK");
    assert_begins(ask(f, "EVAL \"return redis.call('PEXPIRE','k',80000)\" 0"), ":1");
    assert_begins(ask(f, "EVAL \"return redis.call('ZADD','z',2,'me')\" 0"), ":0");
    assert_begins(ask(f, "SET k yours PX 60000"), "-FULL ");

    /* Each renewal first shares a batch with a write that is refused. */
    const char *replies =
        ask_all(f, "HSET h g v\r\nSET k mine XX PX 90000\r\nGETEX k PX 91000\r\nHEXPIRE h 100 FIELDS 1 f");
    assert_begins(replies, "-FULL ");
    assert_string_equal(strchr(replies, '\n') + 1, "+OK\r\n$4\r\nmine\r\n*1\r\n:1\r\n");
    char line[128];
    snprintf(line, sizeof line, "SET m v\r\nLOCK.ACQUIRE m EXCLUSIVE\r\nLOCK.RENEW l %llu", token);
    replies = ask_all(f, line);
    assert_begins(replies, "-FULL ");
    assert_null(strstr(replies, "\n-"));

    snprintf(line, sizeof line, "MULTI\r\nLOCK.RENEW l %llu\r\nPEXPIRE k 92000\r\nEXEC", token);
    assert_non_null(strstr(ask_all(f, line), "+QUEUED\r\n*2\r\n"));
    assert_non_null(strstr(ask_all(f, "MULTI\r\nDEL k\r\nSET new v\r\nEXEC"), "-FULL "));
    assert_begins(ask(f, "EXISTS k"), ":1");
}

static void a_script_is_judged_before_it_is_proposed(void **state)
{
    struct four *f = *state;
    ask_all(f, "SET k v\r\nRPUSH list a b");
    set_all(f, RESERVE_LEFT);
    assert_begins(ask(f, "EVAL \"return redis.call('LLEN','list')\" 0"), ":2");
    assert_begins(ask(f, "EVAL_RO \"return redis.call('STRLEN','k')\" 0"), ":1");
    assert_begins(ask(f, "EVAL \"for i=1,3000000 do end return 5\" 0"), ":5");
    assert_begins(ask(f, "EVALSHA %040d 0", 0), "-NOSCRIPT ");
    assert_begins(ask(f, "EVAL \"return (\" 0"), "-ERR ");
    assert_begins(ask(f, "EVALSHA %.40s 0", ask(f, "SCRIPT LOAD \"return 7\"") + strlen("$40\r\n")), ":7");

    uint64_t charged = four_node(f, is_raft(f) ? leader_of(f) : 1)->ration.text_bytes;
    for (int i = 0; i < 2; i++) { /* The second call first omits the text. */
        assert_begins(ask(f, "EVAL \"redis.pcall('INCR','id') redis.call('DEL','k')\" 0"), "-FULL ");
    }
    assert_begins(ask(f, "EVAL \"redis.call('HSET','new','f','v')\" 0"), "-FULL ");
    assert_int_equal(four_node(f, is_raft(f) ? leader_of(f) : 1)->ration.text_bytes, charged);
    assert_begins(ask(f, "EVAL \"return redis.call('DEL','k') + redis.call('INCR','id')\" 0"), ":2");
}

static void a_script_that_deletes_and_then_adds_much_is_refused(void **state)
{
    static const char *const ADDITIONS[] = {
        "for i=1,40 do redis.call('RPUSH','big',('x'):rep(1000000)) end",
        "for i=1,3000000 do redis.call('RPUSH','big',i) end",
        "for i=1,400 do for j=1,1000000 do end redis.call('RPUSH','big',('x'):rep(20000)) end",
        "redis.call('SETRANGE','big',40000000,'x')",
        "local n = #redis.call('LPOP','list',2) redis.call('RPUSH','big',('x'):rep(1000000))",
        "for i=1,40 do redis.call('DEL','scratch') redis.call('RPUSH','big',('x'):rep(100000)) end",
        "redis.call('COPY','list','big')",
        "redis.call('SUNIONSTORE','big','a','b')",
        "redis.call('LOCK.CHECK','l',1) redis.call('XADD','big','*','f',('x'):rep(600000))",
    };
    struct four *f = *state;
    ask_all(f, "SET k v\r\nRPUSH list a b\r\nSETRANGE scratch 100000 x");
    set_all(f, RESERVE_LEFT);
    for (size_t i = 0; i < sizeof ADDITIONS / sizeof *ADDITIONS; i++) {
        assert_begins(ask(f, "EVAL \"redis.call('DEL','k') %s\" 0", ADDITIONS[i]), "-FULL the disks of ");
    }
    assert_begins(ask(f, "EVAL \"for i=1,3000000 do end redis.call('SET','big','v')\" 0"), "-FULL ");
    assert_begins(ask(f, "EXISTS k big"), ":1");
    assert_begins(ask(f, "EVAL \"redis.call('DEL','k') return redis.call('APPEND','big',('x'):rep(500000))\" 0"), ":5");
    /* A dry run never sees the end of this loop. */
    assert_begins(ask(f, "EVAL \"while redis.call('LPOP','list') do end return 3\" 0"), ":3");
}

static void what_a_script_deletes_offsets_what_it_adds(void **state)
{
    struct four *f = *state;
    ask(f, "EVAL \"for i=1,12000 do redis.call('RPUSH','wait',i) redis.call('SET',i,('x'):rep(100)) end\" 0");
    set_all(f, RESERVE_LEFT);
    const char *clean = "for i=1,12000 do redis.call('LSET','wait',i-1,'a mark for its removal')";
    assert_begins(ask(f, "EVAL \"%s end\" 0", clean), "-FULL ");
    assert_begins(ask(f, "EVAL \"%s redis.call('DEL',i) end return redis.call('DBSIZE')\" 0", clean), ":1\r");
}

static bool records_job(struct four *f, int number)
{
    ask(f, "MULTI");
    ask(f, "ZADD index 1 %d", number);
    assert_begins(ask(f, "*4\r\n$4\r\nHSET\r\n$7\r\nunacked\r\n$3\r\n%03d\r\n$30000\r\n%030000d", number, 0),
                  "+QUEUED");
    const char *reply = ask(f, "exec"); /* In capitals, the node would take this client for phpredis. */
    assert_begins(reply, reply[0] == '*' ? "*2\r\n:1\r\n:1" : "-FULL ");
    return reply[0] == '*';
}

static void a_worker_can_record_what_it_has_popped(void **state)
{
    struct four *f = *state;
    ask(f, "EVAL \"for i=1,100 do redis.call('RPUSH','jobs',('x'):rep(30000)) end\" 0");
    set_disks(f, FOUR_DISK_WORKS);
    set_all(f, RESERVE_LEFT);
    int recorded = 0;
    for (int i = 0; i < 200; i++) {
        recorded += records_job(f, i);
        assert_int_not_equal(ask(f, "EVAL \"redis.call('RPOP','jobs')\" 0")[0], '-');
    }
    assert_in_range(recorded, 155, 175);
}

/* Runs variant `number` of a script that deletes an element and then calls `write`. Returns false if it is refused. */
static bool grow(struct four *f, const char *write, int number)
{
    const char *reply = ask(
        f, "EVAL \"local k=redis.call('LPOP','list') redis.call(%s,('x'):rep(100000)) return %d\" 0", write, number);
    assert_begins(reply, reply[0] == ':' ? ":" : "-FULL ");
    return reply[0] == ':';
}

static void what_admitted_scripts_add_is_bounded(void **state)
{
    struct four *f = *state;
    ask(f, "EVAL \"for i=1,200 do redis.call('RPUSH','list',i) end\" 0");
    const char *renewal = "EVAL \"return redis.call('PEXPIRE','list',600000)\" 0";
    ask(f, "%s", renewal);
    set_all(f, RESERVE_LEFT);
    int keys = 0, messages = 0, others = 0;
    for (int i = 0; i < 10; i++) {
        keys += grow(f, "'SET',k", 0);
        messages += grow(f, "'XADD','s','*','f'", 0);
    }
    assert_in_range(keys, 3, 6);
    assert_in_range(messages, 3, 6);
    for (int i = 1; i <= 60; i++) {
        others += grow(f, "'SET',k", i);
    }
    assert_in_range(others, 20, 33);
    assert_begins(ask(f, "%s", renewal), ":1");
    assert_int_equal(first_number(ask(f, "EVAL \"return redis.call('LLEN','list')\" 0")),
                     200 - keys - messages - others);
    set_all(f, HAS_ROOM);
    set_all(f, RESERVE_LEFT);
    assert_true(grow(f, "'SET',k", 0));
}

static bool renew_with_32_kib(struct four *f)
{
    const char *script = "return redis.call('PEXPIRE','k',600000)";
    return ask(f, "*4\r\n$4\r\nEVAL\r\n$%zu\r\n%s\r\n$1\r\n0\r\n$32768\r\n%032768d", strlen(script), script, 0)[0] ==
           ':';
}

static void snapshots_refill_the_ration_and_deletions_outlast_it(void **state)
{
    struct four *f = *state;
    ask_all(f, "SET k v\r\nSET old v");
    set_disks(f, FOUR_DISK_FAILS_SNAPSHOTS);
    set_all(f, RESERVE_LEFT);
    int admitted = 0;
    for (int i = 0; i < 200; i++) {
        admitted += renew_with_32_kib(f);
    }
    assert_in_range(admitted, 150, 165);
    assert_begins(ask(f, "DEL old"), ":1");
    set_disks(f, FOUR_DISK_WORKS);
    four_run(f, 3000);
    for (int i = 0; i < 200; i++) {
        assert_true(renew_with_32_kib(f));
        four_run(f, 20);
    }
}

/* Repeats a command with a rising number between `start` and `end`. Returns how often it was admitted. */
static int count_admitted(struct four *f, const char *start, const char *end)
{
    int count = 0;
    for (int before = -1; count > before; four_run(f, 500)) { /* The node corrects its estimate of the log meanwhile. */
        before = count;
        while (count < 10000 && ask(f, "%s%d%s", start, 600000 + count, end)[0] != '-') {
            count++;
        }
    }
    return count;
}

static void an_operator_can_free_space_after_applications_have_used_up_the_ration(void **state)
{
    struct four *f = *state;
    char key[2048] = "", command[2200];
    memset(key, 'k', sizeof key - 1);
    ask(f, "SET %s v", key);
    ask(f, "EVAL \"for i=600000,609999 do redis.call('SADD','set',i) end\" 0");
    ask_all(f, "SET small v\r\nSET other v\r\nSETRANGE large 100000 x\r\nQUEUE.PUBLISH topic message");
    set_disks(f, FOUR_DISK_FAILS_SNAPSHOTS);
    set_all(f, RESERVE_LEFT);
    snprintf(command, sizeof command, "PEXPIRE %s ", key);
    assert_in_range(count_admitted(f, command, ""), 1000, 2500);
    snprintf(command, sizeof command, "PEXPIRE %s 900000\r\nDEL small", key);
    const char *replies = ask_all(f, command);
    assert_begins(replies, "-FULL ");
    assert_string_equal(strchr(replies, '\n') + 1, ":1\r\n");

    snprintf(command, sizeof command, " %s", key);
    assert_in_range(count_admitted(f, "SREM set ", command), 100, 1000);
    assert_begins(ask(f, "DEL other"), "-FULL ");
    assert_begins(ask(f, "DEL large"), ":1");
    assert_begins(ask(f, "UNLINK set"), ":1");
    assert_int_not_equal(ask(f, "QUEUE.DELETE topic")[0], '-');
    assert_begins(ask(f, "FLUSHDB"), "+OK");
    assert_begins(ask(f, "DBSIZE"), ":0");
}

#define TEST_UNDER(protocol, test)                                                                                     \
    {                                                                                                                  \
#test " (" #protocol ")", test, start_##protocol, stop, NULL                                                   \
    }
#define UNDER_BOTH(test) TEST_UNDER(raft, test), TEST_UNDER(pbft, test)

int main(void)
{
    const struct CMUnitTest tests[] = {
        UNDER_BOTH(a_full_leader_hands_over_and_refuses_nobody_else),
        UNDER_BOTH(a_leader_that_cannot_write_at_all_hands_over),
        UNDER_BOTH(the_sentinel_master_moves_although_another_disk_is_full_too),
        UNDER_BOTH(a_slow_leader_hands_over_and_reports_itself),
        UNDER_BOTH(a_full_leader_hands_over_even_to_a_slow_disk),
        UNDER_BOTH(nothing_moves_when_all_disks_are_slow_or_full),
        UNDER_BOTH(a_leader_with_room_spares_the_reserve_of_a_full_quorum),
        UNDER_BOTH(every_kind_of_renewal_is_admitted),
        UNDER_BOTH(a_script_is_judged_before_it_is_proposed),
        UNDER_BOTH(a_script_that_deletes_and_then_adds_much_is_refused),
        UNDER_BOTH(what_a_script_deletes_offsets_what_it_adds),
        UNDER_BOTH(a_worker_can_record_what_it_has_popped),
        UNDER_BOTH(what_admitted_scripts_add_is_bounded),
        UNDER_BOTH(snapshots_refill_the_ration_and_deletions_outlast_it),
        UNDER_BOTH(an_operator_can_free_space_after_applications_have_used_up_the_ration),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
