/* Tests that one line in the service list is enough to add a service to a node. The toy service is replicated, restored
 * from a snapshot, and reachable over RESP, HTTP and the metrics. */
#include "../nodes/one_node.h"

#include "nodes/service.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

static void test_the_service_survives_a_snapshot(void **state)
{
    (void)state;
    static struct one_node o;
    one_start(&o, 1);
    one_open(&o, 1, DOOR_RESP);
    assert_string_equal(one_ask(&o, 1, "TOY 41"), ":41\r\n");
    assert_string_equal(one_ask(&o, 1, "TOY 7"), ":41\r\n");
    assert_true(one_make_snapshot(&o));
    assert_true(one_restart(&o));
    one_open(&o, 2, DOOR_RESP);
    assert_string_equal(one_ask(&o, 2, "TOY"), ":41\r\n");
    one_stop(&o);
}

static void test_the_service_has_a_route_and_a_metric(void **state)
{
    (void)state;
    static struct one_node o;
    one_start(&o, 1);
    one_open(&o, 1, DOOR_RESP);
    one_open(&o, 2, DOOR_HTTP);
    one_ask(&o, 1, "TOY 12");
    one_send(&o, 2, "GET /toy HTTP/1.1\r\nHost: localhost\r\n\r\n");
    one_run(&o, 100);
    const char *response = one_take(&o, 2);
    assert_non_null(strstr(response, "200 OK"));
    assert_string_equal(response + strlen(response) - 2, "12");
    one_send(&o, 2, "GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n");
    one_run(&o, 100);
    assert_non_null(strstr(one_take(&o, 2), "\nsynaxis_toy_mark{node_id=\"n1\"} 12\n"));
    one_stop(&o);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_the_service_survives_a_snapshot),
                                       cmocka_unit_test(test_the_service_has_a_route_and_a_metric)};
    return cmocka_run_group_tests_name("toy", tests, NULL, NULL);
}
