/* Tests a cluster in the middle of a rolling upgrade, in which some nodes support only cluster version 1.
 *
 * The leader's reply to a forwarded cache write begins with the low byte of its term. A version 1 node treats every
 * reply that begins with '-' (45) as a RESP error and passes it to the client, so the leader must avoid that byte. */
#include "four_nodes.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/doors/door.h"
#include "nodes/node_state.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <cmocka.h>

/* Two nodes speak version 1, so at least one of them has to forward its writes, whichever node leads. */
static void configure(int n, struct node_options *options)
{
    options->version_max = n < 2 ? CLUSTER_VERSION_FIRST : CLUSTER_VERSION_NEWEST;
    options->first_term = '-' - 1; /* The first election raises the term by one. */
}

static void test_forwarded_writes_succeed_in_term_45(void **state)
{
    (void)state;
    struct four *f = four_start_raft_with(configure);
    for (int n = 0; n < FOUR; n++) {
        char count[16];
        snprintf(count, sizeof count, ":%d\r\n", n + 1);
        assert_string_equal(four_ask(f, n, 0, "INCR counter"), count);
        assert_int_equal(four_node(f, n)->groups[0].term, '-');
    }
    for (int n = 0; n < FOUR; n++) {
        assert_string_equal(four_ask(f, n, 0, "GET counter"), "$1\r\n4\r\n");
    }
    four_stop(f);
}

/* A node that has missed a peer's version report takes the peer for a version 1 program, and never asks for its wall
 * clock. It must replace that link, because a new leader serves nothing until it knows another clock. */
static void test_link_without_a_version_report_is_replaced(void **state)
{
    (void)state;
    struct four *f = four_start_raft();
    four_run(f, 1000);
    struct node *n = four_node(f, 0);
    struct node_peer *peer = node_peer_of(n, 2);
    assert_int_equal(n->cluster_version, CLUSTER_VERSION_NEWEST);
    peer->version_max = CLUSTER_VERSION_FIRST;
    four_run(f, 2000);
    assert_true(peer_linked(peer));
    assert_int_equal(peer->version_max, CLUSTER_VERSION_NEWEST);
    four_stop(f);
}

static void use_write_back(int n, struct node_options *options)
{
    (void)n;
    options->cache_back = true;
}

/* Sends `command` to a follower that learns of the upgrade to the engine only a little later. */
static const char *ask_before_upgrade_is_known(struct four *f, const char *command)
{
    int follower = (int)four_node(f, 0)->groups[0].leader % FOUR;
    struct node *n = four_node(f, follower);
    n->cluster_version = FEATURE_ENGINE - 1;
    commands_choose(n, n->doors);
    four_send(f, follower, 0, command);
    four_run(f, 100);
    cluster_version_raise(n, CLUSTER_VERSION_NEWEST);
    four_run(f, 200);
    return four_take(f, follower, 0);
}

static void test_node_that_missed_the_upgrade_finds_streams(void **state)
{
    (void)state;
    for (int write_back = 0; write_back < 2; write_back++) {
        struct four *f = write_back ? four_start_raft_with(use_write_back) : four_start_raft();
        four_run(f, 10000); /* The first leader hands over to the preferred one. */
        assert_string_equal(four_ask(f, 0, 0, "XADD s 1-1 f v"), "$3\r\n1-1\r\n");
        assert_string_equal(four_ask(f, 0, 0, "EXPIRE s 1000"), ":1\r\n");
        assert_string_equal(ask_before_upgrade_is_known(f, "EXISTS s"), ":1\r\n");
        assert_string_equal(ask_before_upgrade_is_known(f, "TYPE s"), "+stream\r\n");
        assert_string_equal(ask_before_upgrade_is_known(f, "XLEN s"), ":1\r\n");
        assert_string_equal(ask_before_upgrade_is_known(f, "XADD s 2-1 f v"), "$3\r\n2-1\r\n");
        if (write_back) { /* With write-through, the leader refuses it with BUSY. */
            assert_string_equal(ask_before_upgrade_is_known(f, "PERSIST s"), ":1\r\n");
        }
        assert_string_equal(ask_before_upgrade_is_known(f, "DEL s"), ":1\r\n");
        four_stop(f);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_forwarded_writes_succeed_in_term_45),
        cmocka_unit_test(test_link_without_a_version_report_is_replaced),
        cmocka_unit_test(test_node_that_missed_the_upgrade_finds_streams),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
