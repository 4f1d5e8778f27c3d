/* Tests the member table over many membership changes. Former members are eventually forgotten, and a new member is
 * refused when the table is full. */
#include "one_node.h"

#include "nodes/node.h"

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

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_three_hundred_names_come_and_go, begin, end),
        cmocka_unit_test_setup_teardown(test_all_members_fit_into_the_cluster_metadata, begin, end),
        cmocka_unit_test_setup_teardown(test_the_65th_member_is_refused, begin, end),
    };
    return cmocka_run_group_tests_name("members", tests, NULL, NULL);
}
