/* Tests a node with 50,000 connections, which few systems let a test open as sockets. */
#include "../utils/test.h"
#include "one_node.h"

#include <stdio.h>

enum { CLIENTS = 50000, ADMIN = CLIENTS + 1 };

static struct one_node node;

/* The checks of invariants would visit every connection after every event. */
static void without_checks(struct node_options *options)
{
    options->sim_checks = false;
}

static void test_every_client_is_served(void **state)
{
    (void)state;
    char command[64], reply[64];
    one_options = without_checks;
    one_start(&node, 1);
    one_run(&node, 1000);
    for (conn_id_t id = 1; id <= ADMIN; id++) {
        one_open(&node, id, DOOR_RESP);
    }
    assert_non_null(strstr(one_ask(&node, ADMIN, "INFO clients"), "connected_clients:50001\r\n"));

    /* All of them wait at once, and are then served one by one. */
    for (int id = 1; id <= CLIENTS; id++) {
        snprintf(command, sizeof command, "BLPOP jobs:%d 0\r\n", id);
        one_send(&node, id, command);
    }
    one_run(&node, 100);
    assert_non_null(strstr(one_ask(&node, ADMIN, "INFO clients"), "blocked_clients:50000\r\n"));
    for (int id = 1; id <= CLIENTS; id++) {
        snprintf(command, sizeof command, "RPUSH jobs:%d job\r\n", id);
        one_send(&node, ADMIN, command);
        if (id % 1000 == 0) {
            one_run(&node, 5);
        }
    }
    one_run(&node, 100);
    for (int id = 1; id <= CLIENTS; id++) {
        snprintf(reply, sizeof reply, "jobs:%d\r\n$3\r\njob\r\n", id);
        assert_non_null(strstr(one_take(&node, id), reply));
        one_close(&node, id);
    }
    one_take(&node, ADMIN);
    assert_string_equal(one_ask(&node, ADMIN, "DBSIZE"), ":0\r\n");
    one_stop(&node);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_every_client_is_served)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
