/* Tests that a node passes another replica's reply on to its client only if the consensus protocol trusts such replies
 * (trust_replies in consensus_capabilities). */
#include "one_node.h"

#include "consensus/protocol.h"
#include "nodes/base_node/membership/placement.h"
#include "nodes/node_state.h"

#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

enum { PEER = 2, TERM = 5, REQUESTS_MAX = 40 };

static struct consensus_capabilities without_trust(const struct replica *r)
{
    struct consensus_capabilities capabilities = RAFT.capabilities(r);
    capabilities.trust_replies = false;
    return capabilities;
}

/* Starts a node that has no replica of group 0 by placement. A heartbeat from the peer, as leader, then creates one. */
static void start(struct one_node *o, const struct protocol *p)
{
    uint32_t members = 4;
    for (one_start(o, members); config_find(&o->node->groups[0].placement, o->options.self) >= 0;
         one_start(o, ++members)) {
        one_stop(o);
    }
    o->node->opt.protocol = p;
    one_peer_link(o, PEER);
    one_leader_says(o, (struct raft_msg){.type = MSG_HEARTBEAT, .from = PEER, .term = TERM});
    one_run(o, 1);
    assert_true(o->node->groups[0].hosted);
}

/* Returns true if the client receives the reply that the leader gives to its forwarded request. */
static bool client_gets_reply(const struct protocol *p)
{
    static struct one_node o;
    start(&o, p);
    one_open(&o, 1, DOOR_RESP);
    one_send(&o, 1, "LOCK.INFO name\r\n");
    struct peer_msg m = {.kind = PEER_FORWARD_REPLY};
    for (uint64_t req = 1; req < REQUESTS_MAX; req++) {
        m.u.forward_reply = (struct peer_forward_reply){
            .req = req, .status = FORWARD_RESULT, .payload = SLICE_LIT("+told\r\n"), .number = req};
        one_peer_says(&o, &m);
    }
    one_run(&o, 1);
    bool delivered = strcmp(one_take(&o, 1), "+told\r\n") == 0;
    one_stop(&o);
    return delivered;
}

static void test_replies_are_passed_on_only_if_trusted(void **state)
{
    (void)state;
    struct protocol wary = RAFT;
    wary.capabilities = without_trust;
    assert_true(client_gets_reply(&RAFT));
    assert_false(client_gets_reply(&wary));
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_replies_are_passed_on_only_if_trusted)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
