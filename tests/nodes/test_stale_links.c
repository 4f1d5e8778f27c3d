/* Tests that a node does not execute a request that has waited on a link for so long that the reply to an earlier copy
 * of it may have been forgotten (links.c). */
#include "four_nodes.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/node_state.h"
#include "utils/limits.h"

#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

enum { SETTLE_MS = 10000, USUAL_ELECTION_MS = 300, LONGEST_ELECTION_MS = 120000 };

/* Starts a cluster whose links use this ELECTION_TIMEOUT_MAX. Raft keeps the usual one, to elect a leader quickly. */
static struct four *start(uint32_t election_ms_max, void (*configure)(int n, struct node_options *options))
{
    struct four *f = four_start_raft_with(configure);
    for (int n = 0; n < FOUR; n++) {
        four_node(f, n)->opt.election_ms_max = election_ms_max;
    }
    four_run(f, SETTLE_MS);
    return f;
}

/* Suspends all nodes for `ms` while a write is on its way to the leader. Returns true if the leader then logs it. */
static bool is_logged_after_suspension(uint64_t ms, uint32_t election_ms_max)
{
    struct four *f = start(election_ms_max, NULL);
    int leader = (int)four_node(f, 0)->groups[0].leader - 1, follower = (leader + 1) % FOUR;
    assert_string_equal(four_ask(f, follower, 0, "SET k old"), "+OK\r\n");
    four_pause(f, leader, true);
    four_send(f, follower, 0, "SET k delayed");
    four_run(f, 5);
    for (int n = 0; n < FOUR; n++) {
        four_pause(f, n, true);
    }
    four_run(f, ms);
    four_pause(f, leader, false);
    four_run(f, 1);

    const struct consensus *replica = four_node(f, leader)->groups[0].consensus;
    struct consensus_status status;
    consensus_status(replica, &status);
    bool logged = false;
    for (struct entry e; consensus_entry_at(replica, status.last, &e); status.last--) {
        logged = logged || (e.payload.len > 0 && memmem(e.payload.ptr, e.payload.len, "delayed", 7) != NULL);
    }
    four_stop(f);
    return logged;
}

static void test_a_request_survives_a_short_suspension(void **state)
{
    (void)state;
    assert_true(is_logged_after_suspension(LIMIT_IDEM_MS / 4, USUAL_ELECTION_MS));
}

static void test_a_request_is_discarded_after_a_long_suspension(void **state)
{
    (void)state;
    assert_false(is_logged_after_suspension(LIMIT_IDEM_MS, USUAL_ELECTION_MS));
    assert_false(is_logged_after_suspension(LIMIT_IDEM_MS, LONGEST_ELECTION_MS));
}

static void fail_on_close(void *arg, int n, const struct effect *effect)
{
    (void)arg, (void)n;
    assert_int_not_equal(effect->type, EF_LINK_CLOSE);
}

static void test_idle_links_stay_open_with_the_longest_election_timeout(void **state)
{
    (void)state;
    struct four *f = start(LONGEST_ELECTION_MS, NULL);
    for (int n = 0; n < FOUR; n++) {
        four_node(f, n)->wall.poll_ms = UINT64_MAX; /* Only keepalives then cross an idle link. */
    }
    four_observe(f, fail_on_close, NULL);
    four_run(f, 2 * LONGEST_ELECTION_MS);
    four_stop(f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_request_survives_a_short_suspension),
        cmocka_unit_test(test_a_request_is_discarded_after_a_long_suspension),
        cmocka_unit_test(test_idle_links_stay_open_with_the_longest_election_timeout),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
