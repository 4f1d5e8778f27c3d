/* Tests when a follower considers its leader silent (docs/internals/raft.md, "Failure detection"). Time does not
 * count while the node has unread input, or while a long frame from the leader is still arriving.
 *
 * The test plays node 2, which leads a group in which this node votes, and then stops sending. */
#include "one_node.h"

#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/base_node/membership/placement.h"
#include "nodes/node_state.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <cmocka.h>

enum { PEER = 2, TERM = 5, STEP_MS = 20 };

enum { BACKLOG_MS = 30000 }; /* A congested link delays an election for at most this long. */

static struct one_node o;
static uint32_t group;

static void send_heartbeat(void)
{
    one_leader_says(&o, (struct raft_msg){.type = MSG_HEARTBEAT, .group = group, .from = PEER, .term = TERM});
}

static void make_voter(void)
{
    struct consensus_config config = {.count = 2, .members = {{.id = 1, .voter = true}, {.id = PEER, .voter = true}}};
    struct buf payload = {0}, run = {0};
    consensus_config_encode(&config, &payload);
    entry_encode(&run, TERM, ENTRY_CONFIG, buf_slice(&payload));
    one_leader_says(
        &o,
        (struct raft_msg){
            .type = MSG_APPEND, .group = group, .from = PEER, .term = TERM, .n_entries = 1, .data = buf_slice(&run)});
    consensus_set_may_vote(o.node->groups[group].consensus, true);
    buf_fini(&payload);
    buf_fini(&run);
}

/* Sets up a group that the hash ring does not place on this node, so that a message from the peer is enough to create
 * the replica. */
static int begin(void **state)
{
    (void)state;
    for (uint32_t members = 4; members < 20; members++) {
        one_start(&o, members);
        for (group = 0; group < o.options.groups && config_find(&o.node->groups[group].placement, o.options.self) >= 0;
             group++) {
        }
        if (group < o.options.groups) {
            break;
        }
        one_stop(&o);
    }
    one_peer_link(&o, PEER);
    send_heartbeat();
    make_voter();
    one_run(&o, 1);
    send_heartbeat();
    return 0;
}

static int end(void **state)
{
    (void)state;
    one_stop(&o);
    return 0;
}

static bool follows(void)
{
    struct consensus_status st;
    consensus_status(o.node->groups[group].consensus, &st);
    return st.leader == PEER;
}

/* Returns how long the node keeps following the silent leader. `meanwhile`, if not NULL, is called before each step. */
static uint64_t time_until_timeout_ms(void (*meanwhile)(struct one_node *o))
{
    uint64_t from = o.now_ms;
    while (follows() && o.now_ms < from + 2 * (uint64_t)BACKLOG_MS) {
        if (meanwhile != NULL) {
            meanwhile(&o);
        }
        one_run(&o, STEP_MS);
    }
    return o.now_ms - from;
}

static void test_silence(void **state)
{
    (void)state;
    assert_in_range(time_until_timeout_ms(NULL), o.options.election_ms_min, o.options.election_ms_max + STEP_MS);
}

static void test_bytes_of_an_unfinished_frame(void **state)
{
    (void)state;
    uint64_t most = BACKLOG_MS + 6 * o.options.election_ms_max + STEP_MS;
    assert_in_range(time_until_timeout_ms(one_peer_part), 4 * o.options.election_ms_max, most);
}

static void test_unread_input_is_not_silence(void **state)
{
    (void)state;
    o.unread_ms = 2 * o.options.election_ms_max;
    one_run(&o, o.unread_ms);
    assert_true(follows());
    o.unread_ms = 0;
    one_run(&o, 1);
    assert_false(follows());
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_silence, begin, end),
        cmocka_unit_test_setup_teardown(test_bytes_of_an_unfinished_frame, begin, end),
        cmocka_unit_test_setup_teardown(test_unread_input_is_not_silence, begin, end),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
