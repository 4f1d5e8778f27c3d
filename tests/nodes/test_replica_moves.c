/* Tests that the leader of a quiesced group changes its configuration only on the strength of nodes that it has heard
 * from, and that it does not wait for their keepalives to hear from them (placement.c).
 *
 * A membership command would wake the only group. The tests therefore suspend the leader's placement duty, change the
 * configuration themselves, and let the duty undo that once the group has quiesced. */
#include "four_nodes.h"

#include "nodes/base_node/membership/placement.h"
#include "nodes/base_node/peers/peer_table.h"
#include "nodes/node_state.h"

#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

/* A link is closed after three times ELECTION_MAX_MS of silence. STEP_MS covers two runs of the placement duty. */
enum { ELECTION_MAX_MS = 300, STEP_MS = 400, SETTLE_MS = 20000 };

static struct four *f;
static struct node *leader;
static struct node_group *group;
static node_id_t staying; /* The follower that is in the placement. */

static void configure(int n, struct node_options *options)
{
    (void)n;
    options->replication_factor = 2;
    options->election_ms_max = ELECTION_MAX_MS;
}

static bool is_quiesced(void)
{
    struct consensus_status st;
    consensus_status(group->consensus, &st);
    return st.quiesced;
}

static const struct consensus_config *config(void)
{
    return consensus_config_now(group->consensus);
}

static int begin(void **state)
{
    (void)state;
    f = four_start_raft_with(configure);
    four_run(f, SETTLE_MS);
    const struct consensus_config *placement = &four_node(f, 0)->groups[0].placement;
    leader = four_node(f, (int)placement->members[0].id - 1);
    group = &leader->groups[0];
    staying = placement->members[1].id;
    assert_true(group_leads(group) && is_quiesced());
    assert_true(placement_is_reached(group));
    group->members_retry_ms = UINT64_MAX;
    return 0;
}

static int end(void **state)
{
    (void)state;
    four_stop(f);
    return 0;
}

static void resume_duty(void)
{
    group->members_retry_ms = 0;
    four_run(f, STEP_MS);
}

static void change_to(const struct consensus_config *next, node_id_t id)
{
    assert_true(replicas_change(leader, group, next, "changing", id));
    four_run(f, STEP_MS);
}

static void add_surplus_voter(void)
{
    struct consensus_config next = *config();
    node_id_t id = 1;
    while (config_find(&next, id) >= 0) {
        id++;
    }
    next.members[next.count++] = (struct consensus_member){.id = id, .disk = node_peer_of(leader, id)->uuid};
    change_to(&next, id);
    next.members[next.count - 1].voter = true;
    change_to(&next, id);
}

/* Runs until the leader has not heard from node `id` for an election timeout. The link is then still open. */
static void await_silence(node_id_t id)
{
    const struct node_peer *p = node_peer_of(leader, id);
    for (int i = 0; i < SETTLE_MS && leader->now_ms - p->heard_ms <= ELECTION_MAX_MS; i++) {
        four_run(f, 1);
    }
    assert_true(leader->now_ms - p->heard_ms > ELECTION_MAX_MS && peer_linked(p) && is_quiesced());
}

static void test_a_removal_waits_for_a_silent_voter(void **state)
{
    (void)state;
    add_surplus_voter();
    four_pause(f, (int)staying - 1, true);
    await_silence(staying);
    resume_duty();
    assert_int_equal(config()->count, 3);

    four_pause(f, (int)staying - 1, false);
    four_run(f, STEP_MS);
    assert_true(placement_is_reached(group));
}

/* The voter fails just before the removal becomes due, so the leader has heard from it within an election timeout. */
static void test_a_removal_waits_for_a_voter_that_has_just_failed(void **state)
{
    (void)state;
    add_surplus_voter();
    const struct node_peer *p = node_peer_of(leader, staying);
    uint64_t heard_ms = p->heard_ms;
    for (int i = 0; i < SETTLE_MS && p->heard_ms == heard_ms; i++) {
        four_run(f, 1);
    }
    four_pause(f, (int)staying - 1, true);
    resume_duty();
    assert_int_equal(config()->count, 3);

    four_pause(f, (int)staying - 1, false);
    four_run(f, STEP_MS);
    assert_true(placement_is_reached(group));
    four_run(f, SETTLE_MS);
    assert_true(is_quiesced());
}

static void test_a_removal_does_not_wait_for_a_keepalive(void **state)
{
    (void)state;
    add_surplus_voter();
    four_node(f, (int)staying - 1)->keepalive_ms += SETTLE_MS;
    await_silence(staying);
    resume_duty();
    assert_true(placement_is_reached(group));
}

static void test_a_silent_learner_is_not_promoted(void **state)
{
    (void)state;
    int at = config_find(config(), staying);
    struct consensus_config next = *config();
    next.members[at].voter = false;
    change_to(&next, staying);
    four_pause(f, (int)staying - 1, true);
    await_silence(staying);
    resume_duty();
    assert_false(config()->members[at].voter);

    four_pause(f, (int)staying - 1, false);
    four_run(f, STEP_MS);
    assert_true(placement_is_reached(group));
    four_run(f, SETTLE_MS);
    assert_true(is_quiesced());
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_a_removal_waits_for_a_silent_voter, begin, end),
        cmocka_unit_test_setup_teardown(test_a_removal_waits_for_a_voter_that_has_just_failed, begin, end),
        cmocka_unit_test_setup_teardown(test_a_removal_does_not_wait_for_a_keepalive, begin, end),
        cmocka_unit_test_setup_teardown(test_a_silent_learner_is_not_promoted, begin, end),
    };
    return cmocka_run_group_tests_name("replica_moves", tests, NULL, NULL);
}
