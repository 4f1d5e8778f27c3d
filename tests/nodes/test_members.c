/* Tests the member table over many membership changes. Former members are eventually forgotten, and a new member is
 * refused when the table is full. A node that has missed an announcement catches up. */
#include "four_nodes.h"
#include "one_node.h"

#include "nodes/base_node/members.h"
#include "nodes/base_node/requests.h"
#include "nodes/node_state.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <cmocka.h>

static struct one_node o;

static int begin(void **state)
{
    (void)state;
    one_start(&o, 1);
    one_open(&o, 1, DOOR_RESP);
    return 0;
}

static int end(void **state)
{
    (void)state;
    one_stop(&o);
    return 0;
}

static const char *add(int number)
{
    char command[100];
    snprintf(command, sizeof command, "CLUSTER.ADD n%d@127.0.0.1:%d", number, 7000 + number);
    return one_ask(&o, 1, command);
}

static const char *drop(int number)
{
    char command[100];
    snprintf(command, sizeof command, "CLUSTER.REMOVE n%d", number);
    return one_ask(&o, 1, command);
}

static void test_three_hundred_names_come_and_go(void **state)
{
    (void)state;
    for (int i = 2; i < 302; i++) {
        assert_string_equal(add(i), "+OK\r\n");
        assert_string_equal(drop(i), "+OK\r\n");
    }
    assert_string_equal(one_ask(&o, 1, "SET a 1"), "+OK\r\n");
}

/* The cluster has the maximum number of current and former members, with the longest names and addresses. */
static void test_all_members_fit_into_the_cluster_metadata(void **state)
{
    (void)state;
    char command[500], host[251];
    memset(host, 'h', sizeof host - 1);
    host[sizeof host - 1] = '\0';
    for (int i = 2; i < 2 + NODE_MEMBERS_MAX + NODE_PEERS_MAX; i++) {
        snprintf(command, sizeof command, "CLUSTER.ADD n%060d@%s:7380", i, host);
        assert_string_equal(one_ask(&o, 1, command), "+OK\r\n");
        if (i > NODE_MEMBERS_MAX - 1) {
            snprintf(command, sizeof command, "CLUSTER.REMOVE n%060d", i - NODE_MEMBERS_MAX + 2);
            assert_string_equal(one_ask(&o, 1, command), "+OK\r\n");
        }
    }
    one_run(&o, 1000);
    assert_false(o.known_refused);
}

static void test_the_65th_member_is_refused(void **state)
{
    (void)state;
    for (int i = 2; i <= NODE_MEMBERS_MAX; i++) {
        assert_string_equal(add(i), "+OK\r\n");
    }
    assert_non_null(strstr(add(NODE_MEMBERS_MAX + 1), "-ERR the cluster has 64 members"));
    assert_string_equal(add(2), "+OK\r\n");
    assert_string_equal(drop(3), "+OK\r\n");
    assert_string_equal(add(NODE_MEMBERS_MAX + 1), "+OK\r\n");
}

/* Sends `command` to a follower, which forwards it in `terms` successive terms. The leader then replies that there is
 * no such member. Returns the reply that the client gets. */
static const char *forward_removal(const char *command, uint64_t terms)
{
    enum { LEADER = 2, TERM = 5 };
    one_stop(&o);
    one_start(&o, 3);
    one_peer_link(&o, LEADER);
    one_leader_says(&o, (struct raft_msg){.type = MSG_HEARTBEAT, .from = LEADER, .term = TERM});
    one_run(&o, 1);
    one_open(&o, 1, DOOR_RESP);
    one_send(&o, 1, command);
    for (uint64_t i = 1; i < terms; i++) {
        one_leader_says(&o, (struct raft_msg){.type = MSG_HEARTBEAT, .from = LEADER, .term = TERM + i});
        one_run(&o, 1);
    }
    const struct request *r = CONTAINER_OF(o.node->groups[0].pending[0].prev, struct request, in_group);
    assert_int_equal(r->uncertain, terms);
    struct peer_msg m = {.kind = PEER_FORWARD_REPLY};
    m.u.forward_reply = (struct peer_forward_reply){.req = r->seq,
                                                    .status = FORWARD_REFUSED,
                                                    .payload = SLICE_LIT("-ERR " NO_SUCH_MEMBER_TEXT "\r\n"),
                                                    .number = 1};
    one_peer_says(&o, &m);
    one_run(&o, 1);
    return one_take(&o, 1);
}

static void test_a_resent_removal_is_not_reported_as_refused(void **state)
{
    (void)state;
    assert_string_equal(forward_removal("CLUSTER.REMOVE n3\r\n", 2), "+OK\r\n");
    assert_non_null(strstr(forward_removal("CLUSTER.REMOVE n9\r\n", 2), "-UNCERTAIN "));
    assert_non_null(strstr(forward_removal("CLUSTER.REMOVE n3\r\n", 1), "-ERR no such member"));
}

/* A node trusts its own wall clock only if it is the only member. A removal in group 0 can therefore make a clock
 * correction due in a group that is otherwise idle. */
static void test_the_last_member_corrects_the_clock_of_an_idle_group_at_once(void **state)
{
    (void)state;
    one_run(&o, 1000);
    assert_string_equal(add(2), "+OK\r\n");
    struct group_clock *clock = &o.node->groups[1].clock;
    int64_t wrong_origin_ms = clock->origin_ms + 3600000;
    clock->origin_ms = wrong_origin_ms; /* This has the effect of setting the wall clock back by an hour. */
    one_run(&o, 1020);
    assert_int_equal(clock->origin_ms, wrong_origin_ms);
    assert_string_equal(drop(2), "+OK\r\n");
    one_run(&o, 5);
    assert_true(clock->origin_ms < wrong_origin_ms);
}

/* Each follower is put into the state of a node that has received no announcement, while its links stay up. */
static void test_a_missed_announcement_is_repeated(void **state)
{
    (void)state;
    struct four *f = four_start_raft();
    four_run(f, 10000);
    uint64_t cluster_id = four_node(f, 0)->cluster_id, record = four_node(f, 0)->placement.version;
    assert_true(cluster_id != 0 && record != 0);
    for (int i = 0; i < FOUR; i++) {
        struct node *n = four_node(f, i);
        if (!group_leads(&n->groups[0])) {
            n->cluster_id = 0;
            n->placement.version = 0;
        }
    }
    four_run(f, FOUR * four_node(f, 0)->opt.election_ms_max);
    for (int i = 0; i < FOUR; i++) {
        assert_int_equal(four_node(f, i)->cluster_id, cluster_id);
        assert_int_equal(four_node(f, i)->placement.version, record);
    }
    four_stop(f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_three_hundred_names_come_and_go, begin, end),
        cmocka_unit_test_setup_teardown(test_all_members_fit_into_the_cluster_metadata, begin, end),
        cmocka_unit_test_setup_teardown(test_the_65th_member_is_refused, begin, end),
        cmocka_unit_test_setup_teardown(test_a_resent_removal_is_not_reported_as_refused, begin, end),
        cmocka_unit_test_setup_teardown(test_the_last_member_corrects_the_clock_of_an_idle_group_at_once, begin, end),
        cmocka_unit_test(test_a_missed_announcement_is_repeated),
    };
    return cmocka_run_group_tests_name("members", tests, NULL, NULL);
}
