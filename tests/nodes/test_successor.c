/* Tests the choice of a leader's successor (replica/successor.h), and which leases that successor has to wait for. */
#include "four_nodes.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/membership/placement.h"
#include "nodes/base_node/replica/successor.h"
#include "nodes/node_state.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <cmocka.h>

enum { TIMEOUT_MS = 300, RETRY_MS = 2 * TIMEOUT_MS, STABLE_MS = 3000, SETTLE_MS = 5000, PROMPT_MS = 50 };

/* `accepts` has a character for each flaw, from FLAW_NO_BETTER to FLAW_LEAVING. */
static const struct {
    const char *accepts;
    uint64_t after_attempt_ms, after_election_ms;
} EXPECTED[] = {
    [HANDOVER_BALANCE] = {"y-----y--", STABLE_MS, STABLE_MS}, [HANDOVER_WORSE_LINKS] = {"-yyy-----", RETRY_MS, 0},
    [HANDOVER_WRONG_CLOCK] = {"-yyy-----", RETRY_MS, 0},      [HANDOVER_STARVED] = {"yyyy-----", RETRY_MS, 0},
    [HANDOVER_DISK_SLOW] = {"yyyy-----", RETRY_MS, 0},        [HANDOVER_DISK_FULL] = {"yyyyy----", RETRY_MS, 0},
    [HANDOVER_LEAVING] = {"yyyyyy---", RETRY_MS, 0},          [HANDOVER_DISK_STALLED] = {"yyyyyyy--", RETRY_MS, 0},
    [HANDOVER_DISK_DAMAGED] = {"yyyyyyy--", RETRY_MS, 0},     [HANDOVER_SHUTDOWN] = {"yyyyyyy--", 0, 0},
    [HANDOVER_BAD_NETWORK] = {"yyyyyyyy-", RETRY_MS, 0},      [HANDOVER_REQUESTED] = {"yyyyyyyy-", 0, 0},
};

static void each_reason_has_its_flaws_and_its_hold_off(void **state)
{
    (void)state;
    for (enum handover_reason reason = 0; reason <= HANDOVER_REQUESTED; reason++) {
        struct succession s = {.reason = reason,
                               .since_election_ms = EXPECTED[reason].after_election_ms,
                               .since_attempt_ms = EXPECTED[reason].after_attempt_ms,
                               .election_timeout_ms = TIMEOUT_MS,
                               .count = 1,
                               .candidates = {{.id = 1}}};
        struct succession early = s, newly_elected = s;
        assert_true(early.since_attempt_ms-- == 0 || successor_choose(&early) == 0);
        assert_true(newly_elected.since_election_ms-- == 0 || successor_choose(&newly_elected) == 0);
        char accepts[16] = "";
        for (uint32_t i = 0; 1u << i <= FLAW_LEAVING; i++) {
            s.candidates[0].flaws = 1u << i;
            accepts[i] = successor_choose(&s) == 1 ? 'y' : '-';
        }
        assert_string_equal(accepts, EXPECTED[reason].accepts);
    }
}

static void flaws_rank_before_the_length_of_the_log(void **state)
{
    (void)state;
    /* Node 1 has the longer log. */
    static const struct {
        uint32_t flaws[2];
        node_id_t wanted, chosen;
    } CASES[] = {
        {{0, 0}, 0, 1},
        {{FLAW_NO_BETTER, 0}, 0, 1},
        {{FLAW_DISTRUSTED, FLAW_BACKLOG}, 0, 2},
        {{FLAW_SURPLUS, FLAW_DISTRUSTED}, 0, 2},
        {{FLAW_UNFIT, FLAW_SURPLUS | FLAW_DISTRUSTED}, 0, 2},
        {{FLAW_UNFIT | FLAW_NO_DISK, FLAW_UNFIT}, 0, 2},
        {{FLAW_UNFIT, FLAW_BEHIND}, 0, 1},
        {{FLAW_LEAVING, FLAW_UNFIT | FLAW_BEHIND}, 0, 2},
        {{FLAW_LEAVING, FLAW_SILENT}, 0, 0},
        {{0, FLAW_UNFIT}, 2, 2},
        {{0, FLAW_LEAVING}, 2, 0},
        {{0, 0}, 3, 0},
    };
    for (size_t i = 0; i < sizeof CASES / sizeof *CASES; i++) {
        for (int first = 0; first < 2; first++) {
            struct succession s = {.reason = HANDOVER_SHUTDOWN, .wanted = CASES[i].wanted, .count = 2};
            s.candidates[first] = (struct successor_candidate){1, CASES[i].flaws[0], 20};
            s.candidates[!first] = (struct successor_candidate){2, CASES[i].flaws[1], 10};
            assert_int_equal(successor_choose(&s), CASES[i].chosen);
        }
    }
}

/* --- Whole nodes */

static struct four *f;
static uint32_t version = CLUSTER_VERSION_NEWEST;

static void configure(int n, struct node_options *options)
{
    (void)n;
    options->cache_short_lease_ms = 400;
    options->version_max = version;
}

static int leader_at(int n)
{
    return (int)four_node(f, n)->groups[0].leader - 1;
}

/* Returns the leader. */
static int start(void)
{
    f = four_start_raft_with(configure);
    four_run(f, SETTLE_MS);
    return leader_at(0);
}

static const char *ask_about(int n, const char *command, int subject)
{
    char line[128];
    snprintf(line, sizeof line, "%s %s", command, four_node(f, subject)->name);
    return four_ask(f, n, 0, line);
}

static void starved_members_do_not_return_leadership_to_a_removed_one(void **state)
{
    (void)state;
    int leaving = start(), staying = (leaving + 1) % FOUR;
    for (int n = 0; n < FOUR; n++) {
        four_node(f, n)->busy.starved_until_ms = n != leaving ? UINT64_MAX : 0;
    }
    const struct node_group *g = &four_node(f, staying)->groups[0];
    uint64_t term = g->term;
    assert_string_equal(ask_about(staying, "CLUSTER.REMOVE", leaving), "+OK\r\n");
    four_run(f, SETTLE_MS);
    assert_int_equal(g->term, term + 1);
    assert_true(placement_is_reached(g));
    four_stop(f);
}

static void a_stopping_node_gets_no_leadership_until_it_has_restarted(void **state)
{
    (void)state;
    int leader = start(), stopping = (leader + 1) % FOUR;
    four_shut_down(f, stopping);
    four_run(f, PROMPT_MS);
    assert_non_null(strstr(ask_about(leader, "CLUSTER.TRANSFER 0", stopping), "is leaving"));
    four_kill(f, stopping);
    four_restart(f, stopping);
    four_run(f, 1000);
    assert_string_equal(ask_about(leader, "CLUSTER.TRANSFER 0", stopping), "+OK\r\n");
    four_stop(f);
}

static void shutdown_and_damage_avoid_wrong_clocks_and_full_disks(void **state)
{
    (void)state;
    for (int i = 0; i < 6; i++) {
        int leader = start(), healthy = (leader + 1 + i % 3) % FOUR;
        four_set_clock(f, (leader + 1 + (i + 1) % 3) % FOUR, 60000);
        four_set_space(f, (leader + 1 + (i + 2) % 3) % FOUR, 1);
        four_run(f, SETTLE_MS);
        uint64_t term = four_node(f, healthy)->groups[0].term;
        if (i < 3) {
            four_shut_down(f, leader);
        } else {
            four_node(f, leader)->groups[0].damaged = true;
        }
        four_run(f, 1000);
        assert_int_equal(leader_at(healthy), healthy);
        assert_int_equal(four_node(f, healthy)->groups[0].term, term + 1);
        four_stop(f);
    }
}

enum absence { KILLED, CUT_OFF, FROZEN };

static void set_absent(int n, enum absence how, bool absent)
{
    if (how == KILLED) {
        (absent ? four_kill : four_restart)(f, n);
    } else {
        (how == CUT_OFF ? four_cut : four_pause)(f, n, absent);
    }
}

static void move_leadership(int absent)
{
    int a = (absent + 1) % FOUR, to = leader_at(a) == a ? (absent + 2) % FOUR : a;
    assert_string_equal(ask_about(a, "CLUSTER.TRANSFER 0", to), "+OK\r\n");
    four_run(f, PROMPT_MS);
    assert_int_equal(leader_at(a), to);
}

static void check_absent_holder(enum absence how, bool leads)
{
    int holder = (start() + !leads) % FOUR, writer = (holder + 1) % FOUR;
    four_ask(f, writer, 0, "SET key 1");
    four_ask(f, holder, 1, "HELLO 3");
    four_ask(f, holder, 1, "CLIENT TRACKING ON");
    assert_string_equal(four_ask(f, holder, 1, "GET key"), "$1\r\n1\r\n");
    four_run(f, 1000);
    set_absent(holder, how, true);
    four_run(f, SETTLE_MS);
    for (int i = 0; i < 2; i++) {
        move_leadership(holder);
        four_send(f, writer, 0, "SET key 2");
        four_run(f, PROMPT_MS);
        assert_string_equal(four_take(f, writer, 0), "+OK\r\n");
    }

    set_absent(holder, how, false);
    four_run(f, how == KILLED ? 1000 : 0);
    assert_null(strstr(four_ask(f, holder, 0, "GET key"), "$1\r\n1"));
    four_run(f, SETTLE_MS);
    assert_true(how == KILLED || strstr(four_take(f, holder, 1), "invalidate") != NULL);

    /* The node is a holder again, so a new leader waits for it, although it has no link. */
    move_leadership(holder);
    four_ask(f, holder, 2, "HELLO 3");
    four_ask(f, holder, 2, "CLIENT TRACKING ON");
    assert_string_equal(four_ask(f, holder, 2, "GET key"), "$1\r\n2\r\n");
    four_run(f, 500);
    four_cut(f, holder, true);
    four_run(f, 250);
    move_leadership(holder);
    assert_string_equal(four_ask(f, writer, 0, "SET key 3"), "+OK\r\n");
    assert_non_null(strstr(four_take(f, holder, 2), "invalidate"));
    assert_int_not_equal(four_ask(f, holder, 0, "GET key")[0], '$');
    four_stop(f);
}

static void an_absent_holder_is_waited_for_once_and_reads_nothing_stale(void **state)
{
    (void)state;
    for (version = CLUSTER_VERSION_FLOOR; version <= CLUSTER_VERSION_NEWEST; version++) {
        for (enum absence how = KILLED; how <= FROZEN; how++) {
            check_absent_holder(how, true);
            check_absent_holder(how, false);
        }
    }
    version = CLUSTER_VERSION_NEWEST;
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_reason_has_its_flaws_and_its_hold_off),
        cmocka_unit_test(flaws_rank_before_the_length_of_the_log),
        cmocka_unit_test(starved_members_do_not_return_leadership_to_a_removed_one),
        cmocka_unit_test(a_stopping_node_gets_no_leadership_until_it_has_restarted),
        cmocka_unit_test(shutdown_and_damage_avoid_wrong_clocks_and_full_disks),
        cmocka_unit_test(an_absent_holder_is_waited_for_once_and_reads_nothing_stale),
    };
    return cmocka_run_group_tests_name("successor", tests, NULL, NULL);
}
