/* Tests that a sealed cluster has logged all that it acknowledged, and serves nothing further, whatever fails. */
#include "four_nodes.h"

#include "nodes/node_state.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

enum { ADMIN = 3, STEP_MS = 5, SEEDS = 12, PATIENCE_MS = 20000 };

static struct four *f;
static bool writes_back;
static int leader, follower, other;

static void configure(int n, struct node_options *options)
{
    (void)n;
    options->cache_back = writes_back;
    options->cache_flush_ms = 60000;
}

static void start(bool back)
{
    writes_back = back;
    f = four_start_raft_with(configure);
    four_run(f, 4000); /* The first leader hands over to the preferred one. */
    leader = (int)four_node(f, 0)->groups[0].leader - 1;
    follower = (leader + 1) % FOUR;
    other = (leader + 2) % FOUR;
}

#define assert_has(reply, part) check_has(reply, part, __LINE__)
static void check_has(const char *reply, const char *part, int line)
{
    if (strstr(reply, part) == NULL) {
        fail_msg("line %d: expected \"%s\", got \"%s\"", line, part, reply);
    }
}

/* Returns a replica that has applied the seal, or NULL. */
static const struct node_group *sealed_replica(void)
{
    for (int n = 0; n < FOUR; n++) {
        if (four_node(f, n) != NULL && four_node(f, n)->groups[0].switch_state.phase == SWITCH_SEALED) {
            return &four_node(f, n)->groups[0];
        }
    }
    return NULL;
}

static void await_seal(void)
{
    for (int ms = 0; sealed_replica() == NULL; ms++) {
        assert_true(ms < PATIENCE_MS);
        four_run(f, 1);
    }
}

static void abandon(void)
{
    assert_has(four_ask(f, other, ADMIN, "CLUSTER.SWITCH ABANDON"), "abandoning");
    four_run(f, 500);
}

/* Tries all sequences of requests, including a leader's late ones. `fates` holds the standby for which each switch was
 * committed, or ABANDONED. */
enum { DEPTH = 7, ABANDONED = 99 };
struct fates {
    uint64_t of[DEPTH + 1];
};

static unsigned explore(struct switch_state before, struct fates fates, uint64_t index)
{
    unsigned commits = 0;
    for (unsigned i = 0; index <= DEPTH && i < SWITCH_PHASES * index * 2; i++) {
        struct switch_state s = before, wanted = {.phase = i % SWITCH_PHASES, .id = i / SWITCH_PHASES / 2};
        struct fates next = fates;
        wanted.standby = wanted.phase == SWITCH_COMMITTED ? 1 + i / SWITCH_PHASES % 2 : 0;
        bool is_accepted = switch_decide(&s, wanted, index) == NULL;
        if (is_accepted && (wanted.standby != 0 || wanted.phase == SWITCH_ABANDONING)) {
            uint64_t id = wanted.standby != 0 ? wanted.id : s.id;
            next.of[id] = wanted.standby != 0 ? wanted.standby : ABANDONED;
            assert_true(fates.of[id] == 0 || fates.of[id] == next.of[id]);
            assert_true(wanted.standby == 0 || before.phase == SWITCH_SEALED || before.phase == SWITCH_COMMITTED);
            commits += wanted.standby != 0;
        }
        if (s.phase != before.phase) {
            assert_true(switch_is_later(s, before) && before.phase != SWITCH_COMMITTED);
            commits += explore(s, next, index + 1);
        }
    }
    return commits;
}

static void a_switch_has_one_outcome(void **state)
{
    (void)state;
    assert_true(explore((struct switch_state){0}, (struct fates){0}, 1) > 0);
}

static void a_node_that_is_cut_off_serves_nothing(void **state)
{
    (void)state;
    for (int is_leader = 0; is_leader < 2; is_leader++) {
        start(false);
        int cut = is_leader ? leader : follower;
        four_ask(f, cut, 0, "HSET h f v");
        four_ask(f, cut, 0, "GET k");
        four_cut(f, cut, true);
        assert_has(four_ask(f, cut, 0, "GET k"), "$-1");
        assert_has(four_ask(f, other, ADMIN, "CLUSTER.SWITCH BEGIN"), "sealing");
        await_seal();
        four_send(f, cut, 0, "GET k");
        four_send(f, cut, 1, "HGET h f");
        four_send(f, cut, 2, "PUBLISH c m");
        four_run(f, 10000);
        for (int conn = 0; conn < 3; conn++) {
            assert_int_equal(four_take(f, cut, conn)[0], '-');
        }
        four_stop(f);
    }
}

static void the_seal_waits_for_unflushed_writes(void **state)
{
    (void)state;
    start(true);
    assert_has(four_ask(f, follower, 0, "SET k kept"), "+OK");
    four_cut(f, follower, true);
    assert_has(four_ask(f, other, ADMIN, "CLUSTER.SWITCH BEGIN"), "sealing");
    four_kill(f, leader);
    four_restart(f, leader);
    four_run(f, 10000);
    assert_null(sealed_replica());
    four_cut(f, follower, false);
    await_seal();
    four_kill(f, follower);
    abandon();
    assert_has(four_ask(f, other, 0, "GET k"), "kept");
    four_stop(f);
}

static void nothing_expires_and_no_pop_is_repeated(void **state)
{
    (void)state;
    start(false);
    assert_has(four_ask(f, follower, 0, "LOCK.ACQUIRE r EXCLUSIVE OWNER a TTL 3000"), "token");
    four_send(f, other, 1, "LOCK.ACQUIRE r EXCLUSIVE OWNER b WAIT 60000");
    four_ask(f, follower, 0, "RPUSH list job");
    assert_has(four_ask(f, follower, 2, "BLPOP list 0"), "job");
    four_ask(f, other, ADMIN, "CLUSTER.SWITCH BEGIN");
    await_seal();
    four_kill(f, follower);
    four_run(f, 10000);
    assert_has(four_take(f, other, 1), "-SEALED");
    abandon();
    assert_has(four_ask(f, other, 0, "LOCK.ACQUIRE r EXCLUSIVE OWNER c"), "held by a");
    four_run(f, 10000);
    assert_has(four_ask(f, other, 0, "LOCK.ACQUIRE r EXCLUSIVE OWNER c"), "token\r\n");
    assert_has(four_ask(f, other, 0, "LLEN list"), ":0");
    four_stop(f);
}

static void a_stalled_client_does_not_hold_up_the_seal(void **state)
{
    (void)state;
    start(false);
    four_ask(f, follower, 0, "RPUSH list job");
    four_stall_client(f, follower, 2, true);
    four_send(f, follower, 2, "BLPOP list 0");
    four_run(f, 2000);
    four_ask(f, other, ADMIN, "CLUSTER.SWITCH BEGIN");
    await_seal();
    assert_true(four_node_has_closed(f, follower, 2));
    abandon();
    assert_has(four_ask(f, other, 0, "LLEN list"), ":1");
    four_stop(f);
}

/* --- Random faults */

struct client {
    bool waits, sent_after_seal;
    long acknowledged; /* The highest value of its counter that it has received. */
};

static void step_client(struct client *c, int n, int conn, bool is_sealed, struct prng *random)
{
    static const char *const OTHERS[] = {"GET k",
                                         "HLEN h",
                                         "QUEUE.PUBLISH t m",
                                         "SET e v PX 300",
                                         "BLPOP l 0.2",
                                         "RPUSH l v",
                                         "LOCK.ACQUIRE r EXCLUSIVE TTL 200 WAIT 500"};
    const char *reply = four_take(f, n, conn);
    if (reply[0] != '\0') {
        assert_true(reply[0] == '-' || !c->sent_after_seal);
        c->acknowledged = reply[0] == ':' ? strtol(reply + 1, NULL, 10) : c->acknowledged;
        c->waits = false;
    }
    if (!c->waits && prng_u64(random) % 8 == 0) {
        char increment[32];
        snprintf(increment, sizeof increment, "INCR counter%d", n);
        four_send(f, n, conn, conn == 0 ? increment : OTHERS[prng_u64(random) % (sizeof OTHERS / sizeof *OTHERS)]);
        c->waits = true;
        c->sent_after_seal = is_sealed;
    }
}

/* Write-back may lose writes in a crash or a long partition, so it gets only short partitions. */
static void run_seed(uint64_t seed)
{
    struct client clients[FOUR][2] = {0};
    struct prng random;
    prng_init(&random, seed);
    start(seed % 3 == 0);
    int victim = seed % 4 == 0 ? follower : leader;
    uint64_t fault_ms = 400 + prng_u64(&random) % (seed % 2 ? 40 : 500) * STEP_MS, digest = 0;
    uint64_t heal_ms = fault_ms + (writes_back ? 800 : 3000);
    for (uint64_t ms = 0; ms < 8000; ms += STEP_MS) {
        if (ms == 500) {
            four_send(f, other, ADMIN, "CLUSTER.SWITCH BEGIN");
        }
        if (ms == fault_ms && seed % 3 == 1) {
            four_kill(f, victim);
            four_restart(f, victim);
            clients[victim][0].waits = clients[victim][1].waits = false;
        } else if (ms == fault_ms || ms == heal_ms) {
            four_cut(f, victim, ms == fault_ms);
        }
        four_run(f, STEP_MS);
        digest = digest == 0 && sealed_replica() != NULL ? group_digest(sealed_replica()) : digest;
        for (int i = 0; i < 2 * FOUR; i++) {
            step_client(&clients[i / 2][i % 2], i / 2, i % 2, digest != 0, &random);
        }
    }
    await_seal();
    assert_true(digest == 0 || digest == group_digest(sealed_replica()));
    for (int n = 0; n < FOUR; n++) { /* What was not in the log is lost now. */
        four_kill(f, n);
        four_restart(f, n);
    }
    four_run(f, 3000);
    assert_has(four_ask(f, other, 0, "GET k"), "-SEALED");
    abandon();
    for (int n = 0; n < FOUR; n++) {
        char read[32];
        snprintf(read, sizeof read, "INCRBY counter%d 0", n);
        assert_in_range(clients[n][0].acknowledged, 1, strtol(four_ask(f, n, 0, read) + 1, NULL, 10));
    }
    four_stop(f);
}

static void nothing_is_acknowledged_after_the_seal(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        print_message("seed %d\n", (int)seed);
        run_seed(seed);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_switch_has_one_outcome),
        cmocka_unit_test(a_node_that_is_cut_off_serves_nothing),
        cmocka_unit_test(the_seal_waits_for_unflushed_writes),
        cmocka_unit_test(nothing_expires_and_no_pop_is_repeated),
        cmocka_unit_test(a_stalled_client_does_not_hold_up_the_seal),
        cmocka_unit_test(nothing_is_acknowledged_after_the_seal),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
