/* Tests deadlines across idle periods, leader changes, downtime and wrong clocks (docs/internals/time.md). Four nodes
 * run in virtual time, on Raft and on PBFT. */
#include "four_nodes.h"

#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/node_state.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

enum {
    HOUR_MS = 3600000,
    /* The most that one leader change may delay a deadline, in addition to the time without a leader. */
    ADDED_MS_MAX = 1000,
    /* A new leader extends the TTL of a key by its safety margin of 100 ms, and by the uncertainty of the clocks. */
    KEY_ADDED_MS_MAX = 110,
};

static int on_raft(void **state)
{
    *state = four_start_raft();
    four_run(*state, 500);
    return 0;
}

static int on_pbft(void **state)
{
    *state = four_start();
    four_run(*state, 500);
    return 0;
}

static int stop(void **state)
{
    four_stop(*state);
    return 0;
}

static int first_alive(struct four *f)
{
    int n = 0;
    while (four_node(f, n) == NULL) {
        n++;
    }
    return n;
}

static uint64_t now_ms(struct four *f)
{
    return four_node(f, first_alive(f))->now_ms;
}

static void run_until(struct four *f, uint64_t at_ms)
{
    assert_true(now_ms(f) <= at_ms);
    four_run(f, at_ms - now_ms(f));
}

static const char *run_command(struct four *f, const char *command)
{
    return four_ask(f, first_alive(f), 0, command);
}

static bool reply_has(struct four *f, const char *command, const char *part)
{
    return strstr(run_command(f, command), part) != NULL;
}

static long long number(struct four *f, const char *command)
{
    const char *reply = run_command(f, command);
    assert_int_equal(reply[0], ':');
    return strtoll(reply + 1, NULL, 10);
}

/* Returns once the group serves reads and writes. */
static void await_service(struct four *f)
{
    for (int tries = 0; !reply_has(f, "SET probe x", "+OK"); tries++) {
        assert_true(tries < 5);
    }
}

static int leader_of(struct four *f)
{
    return (int)four_node(f, first_alive(f))->groups[0].leader - 1;
}

/* Kills the leader and waits for the next one. Returns how long the group was unavailable. */
static uint64_t kill_leader(struct four *f)
{
    uint64_t began = now_ms(f);
    four_kill(f, leader_of(f));
    await_service(f);
    return now_ms(f) - began;
}

/* Calls kill_leader and then restarts the old leader. Under Raft that node then regains the leadership. */
static uint64_t restart_leader(struct four *f)
{
    int leader = leader_of(f);
    uint64_t unavailable = kill_leader(f);
    four_restart(f, leader);
    four_run(f, 1000);
    return unavailable;
}

static void kill_all(struct four *f)
{
    for (int n = 0; n < FOUR; n++) {
        four_kill(f, n);
    }
}

static void restart_all(struct four *f)
{
    for (int n = 0; n < FOUR; n++) {
        four_restart(f, n);
    }
}

/* `start` sets a deadline of 25 s, and the reply to `probe` contains `expired` after it. The leader is restarted three
 * times in between, each time after five idle seconds. */
static void survives_leader_changes(struct four *f, const char *start, const char *probe, const char *expired)
{
    uint64_t deadline = now_ms(f) + 25000, added = 0;
    assert_int_not_equal(run_command(f, start)[0], '-');
    for (int i = 0; i < 3; i++) {
        four_run(f, 5000);
        added += restart_leader(f) + ADDED_MS_MAX;
    }
    run_until(f, deadline - 100);
    assert_false(reply_has(f, probe, expired));
    run_until(f, deadline + added);
    assert_true(reply_has(f, probe, expired));
}

static void a_key_expires_on_time(void **state)
{
    survives_leader_changes(*state, "SET key v PX 25000", "EXISTS key", ":0");
}

static void a_stream_expires_on_time(void **state)
{
    assert_true(reply_has(*state, "XADD stream 1-1 a b", "1-1"));
    survives_leader_changes(*state, "PEXPIRE stream 25000", "EXISTS stream", ":0");
}

static void a_delay_ends_on_time(void **state)
{
    assert_true(reply_has(*state, "QUEUE.CREATE jobs PARTITIONS 1", "+OK"));
    survives_leader_changes(*state, "QUEUE.PUBLISH jobs later DELAY 25000", "QUEUE.CONSUME jobs GROUP g CONSUMER c",
                            "later");
}

static void retention_deletes_on_time(void **state)
{
    assert_true(reply_has(*state, "QUEUE.CREATE jobs PARTITIONS 1 MAXAGE 25000", "+OK"));
    survives_leader_changes(*state, "QUEUE.PUBLISH jobs old", "QUEUE.INFO jobs", "expired\r\n:1");
}

static void maxhold_ends_on_time(void **state)
{
    survives_leader_changes(*state, "LOCK.ACQUIRE r EXCLUSIVE OWNER ann TTL 25000 MAXHOLD 25000", "LOCK.INFO r",
                            "FREE");
}

static void a_pending_entry_keeps_its_idle_time(void **state)
{
    assert_true(reply_has(*state, "XADD stream 1-1 a b", "1-1"));
    assert_true(reply_has(*state, "XGROUP CREATE stream g 0", "+OK"));
    survives_leader_changes(*state, "XREADGROUP GROUP g c STREAMS stream >", "XPENDING stream g IDLE 25000 - + 1",
                            "1-1");
}

static void a_lock_gets_its_whole_ttl_again(void **state)
{
    struct four *f = *state;
    assert_true(reply_has(f, "LOCK.ACQUIRE r EXCLUSIVE OWNER ann TTL 6000", "ann"));
    four_run(f, 5000);
    uint64_t changed = now_ms(f), unavailable = kill_leader(f);
    run_until(f, changed + 5900);
    assert_true(reply_has(f, "LOCK.INFO r", "ann"));
    run_until(f, changed + unavailable + 6100);
    assert_true(reply_has(f, "LOCK.INFO r", "FREE"));
}

static void downtime_counts_for_keys_only(void **state)
{
    struct four *f = *state;
    assert_true(reply_has(f, "QUEUE.CREATE jobs PARTITIONS 1 MAXAGE 20000", "+OK"));
    assert_true(reply_has(f, "QUEUE.PUBLISH jobs kept", "jobs"));
    assert_true(reply_has(f, "LOCK.ACQUIRE r EXCLUSIVE OWNER ann TTL 20000 MAXHOLD 20000", "ann"));
    assert_true(reply_has(f, "SET short v PX 20000", "+OK"));
    assert_true(reply_has(f, "SET long v PX 100000", "+OK"));
    uint64_t deadline = now_ms(f) + 100000;
    four_run(f, 1000);
    kill_all(f);
    four_run(f, 60000);
    restart_all(f);
    const char *keys = run_command(f, "SCAN 0 COUNT 100");
    assert_true(strstr(keys, "long") != NULL && strstr(keys, "short") == NULL);
    assert_int_equal(number(f, "EXISTS short"), 0);
    uint64_t left = (uint64_t)number(f, "PTTL long");
    assert_in_range(now_ms(f) + left, deadline - 50, deadline + 200);
    four_run(f, 1000);
    assert_true(reply_has(f, "QUEUE.PEEK jobs 0 0", "kept"));
    assert_true(reply_has(f, "LOCK.INFO r", "ann"));
}

/* Without a lock, a new leader counts some of an outage as idle time, but never all that is left. */
static void repeated_downtime_deletes_no_message(void **state)
{
    struct four *f = *state;
    assert_true(reply_has(f, "QUEUE.CREATE jobs PARTITIONS 1 MAXAGE 40000", "+OK"));
    assert_true(reply_has(f, "QUEUE.PUBLISH jobs kept", "jobs"));
    for (int i = 0; i < 4; i++) {
        kill_all(f);
        four_run(f, 100000);
        restart_all(f);
        await_service(f);
    }
    assert_true(reply_has(f, "QUEUE.PEEK jobs 0 0", "kept"));
}

/* Each node in turn has a clock that is ahead or behind, through a leader change and a restart of all nodes. */
static void one_wrong_clock_changes_no_ttl(void **state)
{
    struct four *f = *state;
    assert_true(reply_has(f, "SET key v PX 1800000", "+OK"));
    uint64_t deadline = now_ms(f) + 1800000, first_term = four_node(f, 0)->groups[0].term;
    for (int round = 0; round < 2 * FOUR; round++) {
        four_set_clock(f, round / 2, round % 2 == 0 ? HOUR_MS : -HOUR_MS);
        four_run(f, 3000);
        restart_leader(f);
        await_service(f);
        kill_all(f);
        four_run(f, 10000);
        restart_all(f);
        await_service(f);
        uint64_t left = (uint64_t)number(f, "PTTL key");
        uint64_t changes = four_node(f, 0)->groups[0].term - first_term;
        assert_in_range(now_ms(f) + left, deadline - 50, deadline + KEY_ADDED_MS_MAX * changes);
        four_set_clock(f, round / 2, 0);
    }
}

/* A node that was paused for 3 s receives the replies to the clock requests that it sent before the pause. */
static void late_clock_replies_keep_the_agreed_time_precise(void **state)
{
    struct four *f = *state;
    four_run(f, 5000);
    struct node *paused = four_node(f, 0);
    struct buf op = {0};
    buf_put_u8(&op, SERVICE_ADMIN);
    buf_put_u8(&op, ADMIN_CLOCK_REPLY);
    buf_put_u64(&op, paused->now_ms - 3000);
    buf_put_u64(&op, paused->wall_ms - 3000);
    struct peer_msg reply = {.kind = PEER_FORWARD, .u.forward = {.kind = FORWARD_ADMIN, .payload = buf_slice(&op)}};
    for (int n = 1; n < FOUR; n++) {
        four_say(f, n, 0, &reply);
    }
    buf_fini(&op);
    for (int step = 0; step < 100; step++) {
        four_run(f, 10);
        assert_true(wall_clock_is_precise(paused));
    }
}

static void setting_all_clocks_is_not_downtime(void **state)
{
    struct four *f = *state;
    assert_true(reply_has(f, "SET key v PX 60000", "+OK"));
    for (int n = 0; n < FOUR; n++) {
        four_set_clock(f, n, HOUR_MS);
    }
    four_run(f, 3000);
    restart_leader(f);
    assert_in_range(number(f, "PTTL key"), 50000, 57000);
}

static uint64_t entries_while_idle(struct four *f, uint64_t ms)
{
    four_run(f, 3000);
    uint64_t before = node_applied(four_node(f, 0), 0);
    four_run(f, ms);
    return node_applied(four_node(f, 0), 0) - before;
}

static void idle_keys_cost_nothing_and_a_lock_one_entry_a_second(void **state)
{
    struct four *f = *state;
    assert_true(reply_has(f, "SET key v EX 3600", "+OK"));
    assert_int_equal(entries_while_idle(f, 10000), 0);
    assert_true(reply_has(f, "LOCK.ACQUIRE r EXCLUSIVE OWNER ann TTL 3600000", "ann"));
    assert_in_range(entries_while_idle(f, 10000), 10, 14);
}

static void a_distant_queue_deadline_costs_one_entry_a_minute(void **state)
{
    struct four *f = *state;
    assert_true(reply_has(f, "QUEUE.CREATE jobs PARTITIONS 1 MAXAGE 604800000", "+OK"));
    assert_true(reply_has(f, "QUEUE.PUBLISH jobs kept", "jobs"));
    assert_in_range(entries_while_idle(f, 65000), 1, 2);
}

/* `create` and `expire` give something a TTL of 20 ms, `persist` removes it, and `read` replies with `found` while it
 * exists. */
struct expiry_race {
    const char *create, *expire, *persist, *read, *found;
};

/* Sends `persist` to the leader and `read` to node `reader`, each the given time after `expire`. Returns true if the
 * TTL was removed in time, in which case the read must not have seen it expire. */
static bool run_expiry_race(struct four *f, const struct expiry_race *race, int reader, int persist_ms, int read_ms)
{
    int leader = leader_of(f);
    assert_int_not_equal(four_ask(f, leader, 0, race->create)[0], '-');
    assert_non_null(strstr(four_ask(f, leader, 0, race->expire), ":1"));
    for (int ms = 0; ms < 35; ms++) {
        if (ms == persist_ms) {
            four_send(f, leader, 0, race->persist);
        }
        if (ms == read_ms) {
            four_send(f, reader, 1, race->read);
        }
        four_run(f, 1);
    }
    bool persisted = strstr(four_take(f, leader, 0), ":1") != NULL;
    const char *reply = four_take(f, reader, 1);
    assert_true(reply[0] != '\0' && reply[0] != '-');
    if (persisted && strstr(reply, race->found) == NULL) {
        fail_msg("%s at %d ms replied %s, but %s at %d ms succeeded", race->read, read_ms, reply, race->persist,
                 persist_ms);
    }
    assert_int_equal(four_ask(f, leader, 0, "DEL key")[0], ':');
    return persisted;
}

static void a_read_sees_no_expiry_that_a_write_in_flight_prevents(void **state)
{
    static const struct expiry_race races[] = {
        {"SET key value", "PEXPIRE key 20", "PERSIST key", "GET key", "value"},
        {"XADD key 1-1 a b", "PEXPIRE key 20", "PERSIST key", "XLEN key", ":1"},
        {"HSET key a value b 2", "HPEXPIRE key 20 FIELDS 1 a", "HPERSIST key FIELDS 1 a", "HGET key a", "value"},
        {"SET key value", "PEXPIRE key 20", "PERSIST key", "KEYS *", "key"},
        {"SET key value", "PEXPIRE key 20", "PERSIST key", "SCAN 0 COUNT 1000", "key"},
    };
    struct four *f = *state;
    for (size_t i = 0; i < sizeof races / sizeof *races; i++) {
        bool in_time = false, too_late = false;
        for (int persist_ms = 15; persist_ms < 20; persist_ms++) {
            for (int read_ms = 13; read_ms < 20; read_ms++) {
                bool persisted = run_expiry_race(f, &races[i], (leader_of(f) + 1) % FOUR, persist_ms, read_ms);
                in_time |= persisted;
                too_late |= !persisted;
            }
        }
        assert_true(in_time && too_late);
    }
}

static void small_steps_of_all_clocks_shorten_no_lock(void **state)
{
    struct four *f = *state;
    four_run(f, 5000); /* A transfer to the preferred leader would restart the TTL. */
    uint64_t began_ms = now_ms(f);
    assert_true(reply_has(f, "LOCK.ACQUIRE lock EXCLUSIVE OWNER first TTL 25000", "token"));
    for (int64_t ahead_ms = 8; ahead_ms <= 64; ahead_ms += 8) {
        for (int n = 0; n < FOUR; n++) {
            four_set_clock(f, n, ahead_ms);
        }
        four_run(f, 2500); /* The nodes sample each other's clocks every 2 s. */
    }
    four_send(f, 0, 1, "LOCK.ACQUIRE lock EXCLUSIVE OWNER second WAIT 60000");
    run_until(f, began_ms + 25000 - 1);
    assert_string_equal(four_take(f, 0, 1), "");
    four_run(f, ADDED_MS_MAX);
    assert_non_null(strstr(four_take(f, 0, 1), "token"));
}

/* clang-format off */
#define ON(setup, test) {#test " " #setup, test, setup, stop, NULL}
/* clang-format on */
#define ON_BOTH(test) ON(on_raft, test), ON(on_pbft, test)

int main(void)
{
    const struct CMUnitTest tests[] = {
        ON_BOTH(a_key_expires_on_time),
        ON_BOTH(a_stream_expires_on_time),
        ON_BOTH(a_delay_ends_on_time),
        ON_BOTH(retention_deletes_on_time),
        ON_BOTH(maxhold_ends_on_time),
        ON_BOTH(a_pending_entry_keeps_its_idle_time),
        ON_BOTH(a_lock_gets_its_whole_ttl_again),
        ON_BOTH(small_steps_of_all_clocks_shorten_no_lock),
        ON_BOTH(downtime_counts_for_keys_only),
        ON_BOTH(repeated_downtime_deletes_no_message),
        ON_BOTH(idle_keys_cost_nothing_and_a_lock_one_entry_a_second),
        ON(on_raft, a_read_sees_no_expiry_that_a_write_in_flight_prevents),
        ON(on_raft, one_wrong_clock_changes_no_ttl),
        ON(on_raft, late_clock_replies_keep_the_agreed_time_precise),
        ON(on_raft, setting_all_clocks_is_not_downtime),
        ON(on_raft, a_distant_queue_deadline_costs_one_entry_a_minute),
    };
    return cmocka_run_group_tests_name("time", tests, NULL, NULL);
}
