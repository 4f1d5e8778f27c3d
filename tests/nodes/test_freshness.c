/* Tests the lease on a node's access rules, in virtual time: how long a revoked permission lasts, and what the lease
 * costs. */
#include "four_nodes.h"
#include "one_node.h"

#include "nodes/access/freshness.h"
#include "nodes/base_node/peers/link_flow.h"
#include "nodes/node_state.h"
#include "nodes/replicated/access/access_change.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

enum { LEASE_MS = 5000, REQUEST_TIMEOUT_MS = 5000 };

static struct four *start_with_eve(void)
{
    struct four *f = four_start();
    four_run(f, 2000);
    assert_string_equal(four_ask(f, 0, 0, "ACL SETUSER eve on nopass ~* +@all"), "+OK\r\n");
    four_run(f, 100);
    assert_string_equal(four_ask(f, 3, 0, "AUTH eve x"), "+OK\r\n");
    return f;
}

static void test_a_revocation_holds_within_the_lease(void **state)
{
    (void)state;
    struct four *f = start_with_eve();
    four_cut(f, 3, true);
    four_send(f, 0, 0, "ACL DELUSER eve");
    four_run(f, LEASE_MS);
    assert_string_equal(four_take(f, 0, 0), ":1\r\n");
    four_send(f, 3, 0, "ACL WHOAMI");
    four_send(f, 3, 1, "AUTH eve x");
    four_run(f, REQUEST_TIMEOUT_MS + 100);
    assert_memory_equal(four_take(f, 3, 0), "-NOREPLICAS", 11);
    assert_memory_equal(four_take(f, 3, 1), "-NOREPLICAS", 11);
    assert_true(freshness_has_lapsed(four_node(f, 3)));
    four_stop(f);
}

static void test_a_slow_link_does_not_postpone_a_revocation(void **state)
{
    (void)state;
    struct four *f = four_start_raft();
    four_run(f, 8000);
    int leader = (int)four_node(f, 0)->groups[0].leader - 1, slow = (leader + 1) % FOUR;
    struct node *n = four_node(f, slow);
    assert_string_equal(four_ask(f, leader, 0, "ACL SETUSER eve on nopass ~* +@all"), "+OK\r\n");
    four_run(f, 100);
    assert_string_equal(four_ask(f, slow, 0, "AUTH eve x"), "+OK\r\n");
    four_hold(f, leader, slow, true);
    four_send(f, leader, 0, "ACL DELUSER eve");
    for (int ms = 0; ms < LEASE_MS + 200; ms += 50) { /* A long frame keeps arriving ahead of the revocation. */
        links_partial_frame(n, node_peer_of(n, leader + 1)->link);
        four_run(f, 50);
    }
    assert_true(link_flow_has_backlog(n, node_peer_of(n, leader + 1)));
    assert_true(freshness_has_lapsed(n));
    four_stop(f);
}

static void test_an_idle_cluster_orders_nothing_and_then_serves_at_once(void **state)
{
    (void)state;
    struct four *f = start_with_eve();
    four_run(f, LEASE_MS);
    uint64_t applied = node_applied(four_node(f, 3), 0);
    four_run(f, 12 * LEASE_MS);
    assert_int_equal(node_applied(four_node(f, 3), 0), applied);
    assert_false(freshness_is_current(four_node(f, 3)));
    assert_false(freshness_has_lapsed(four_node(f, 3)));
    four_send(f, 3, 0, "ACL WHOAMI");
    four_run(f, 100);
    assert_string_equal(four_take(f, 3, 0), "$3\r\neve\r\n");
    four_stop(f);
}

static void test_a_change_of_leader_refuses_nobody(void **state)
{
    (void)state;
    struct four *f = start_with_eve();
    four_kill(f, 0);
    for (int i = 0; i < 60; i++) {
        assert_string_equal(four_ask(f, 3, 0, "ACL WHOAMI"), "$3\r\neve\r\n");
        assert_false(freshness_has_lapsed(four_node(f, 3)));
        four_run(f, 200);
    }
    four_stop(f);
}

/* Returns a node that can never confirm its access rules, with one connection. */
static struct one_node *start_unconfirmed(enum door_kind door)
{
    struct one_node *o = malloc(sizeof *o);
    one_unconfirmed = true;
    one_start(o, 3);
    one_unconfirmed = false;
    one_open(o, 1, door);
    return o;
}

static void test_an_unconfirmed_node_answers_only_status_commands(void **state)
{
    (void)state;
    struct one_node *o = start_unconfirmed(DOOR_RESP);
    assert_string_equal(one_ask(o, 1, "PING"), "+PONG\r\n");
    assert_string_equal(one_ask(o, 1, "SHUTDOWN\r\nMONITOR\r\nCONFIG GET port\r\nCLIENT LIST"), "");
    one_run(o, o->options.request_timeout_ms); /* The whole pipeline waits only once. */
    const char *replies = one_take(o, 1);
    for (int i = 0; i < 4; i++) {
        assert_memory_equal(replies, "-NOREPLICAS", 11);
        replies = strchr(replies, '\n') + 1;
    }
    assert_false(o->stopped);
    one_stop(o);
    free(o);
}

static unsigned take_refusals(struct one_node *o)
{
    unsigned count = 0;
    struct buf *out = &o->conns[1].out;
    buf_put_u8(out, 0);
    for (const char *at = (const char *)out->ptr; (at = strstr(at, "nothing was done")) != NULL; at++) {
        count++;
    }
    buf_clear(out);
    return count;
}

/* Sends the request again as soon as it is refused. */
static void check_each_attempt_waits(enum door_kind door, const char *request)
{
    struct one_node *o = start_unconfirmed(door);
    for (int attempt = 0; attempt < 3; attempt++) {
        one_send(o, 1, request);
        one_run(o, o->options.request_timeout_ms - 100);
        assert_int_equal(take_refusals(o), 0);
        one_run(o, 200);
        assert_int_equal(take_refusals(o), 1);
    }
    one_stop(o);
    free(o);
}

static void test_a_client_that_retries_at_once_waits_each_time(void **state)
{
    (void)state;
    check_each_attempt_waits(DOOR_RESP, "SET key value\r\n");
    check_each_attempt_waits(DOOR_RESP, "AUTH eve x\r\n");
    check_each_attempt_waits(DOOR_RESP, "HELLO 3 AUTH eve x\r\n");
    check_each_attempt_waits(DOOR_HTTP, "GET /cache/key HTTP/1.1\r\nHost: localhost\r\n\r\n");
}

static void test_the_refusal_of_a_large_value_waits_too(void **state)
{
    (void)state;
    enum { VALUE_BYTES = 2 * LIMIT_VALUE_BYTES };
    struct four *f = start_with_eve();
    struct buf command = {0};
    buf_printf(&command, "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$%d\r\n%0*d", VALUE_BYTES, VALUE_BYTES, 0);
    four_cut(f, 3, true);
    four_run(f, 3 * LEASE_MS);
    for (int attempt = 0; attempt < 2; attempt++) {
        four_send(f, 3, 0, (const char *)command.ptr);
        four_run(f, REQUEST_TIMEOUT_MS - 100);
        assert_string_equal(four_take(f, 3, 0), "");
        four_run(f, 200);
        assert_memory_equal(four_take(f, 3, 0), "-NOREPLICAS", 11);
    }
    buf_fini(&command);
    four_stop(f);
}

/* Without users, a connection has at most BOUND_PIPELINE commands that wait for their timeout. */
static void test_an_endless_pipeline_is_refused_in_portions(void **state)
{
    (void)state;
    struct one_node *o = start_unconfirmed(DOOR_RESP);
    uint64_t portion = bound_of(&BOUNDS_DEFAULT, BOUND_PIPELINE);
    for (uint64_t i = 0; i < 3 * portion; i++) {
        buf_append_str(&o->conns[1].in, "DEL key\r\n");
    }
    one_send(o, 1, "");
    for (int i = 0; i < 3; i++) {
        one_run(o, o->options.request_timeout_ms + 100);
        assert_int_equal(take_refusals(o), portion);
    }
    one_stop(o);
    free(o);
}

static bool read_exposed(const char *path, struct buf *out, struct buf *why)
{
    (void)path, (void)why;
    buf_append_str(out, "user default off\nuser admin on nopass ~* &* +@all\n");
    return true;
}

static struct node_acl_file exposed = {.path = "users.acl", .sole_guard = true, .read = read_exposed};

static void expose(struct node_options *options)
{
    options->acl_file = &exposed;
}

static void test_an_exposed_node_never_opens_user_default(void **state)
{
    (void)state;
    struct one_node *o = malloc(sizeof *o);
    read_exposed(exposed.path, &exposed.text, NULL);
    access_text_fingerprint(buf_slice(&exposed.text), &exposed.fingerprint);
    one_options = expose;
    one_start(o, 1);
    one_options = NULL;
    one_open(o, 1, DOOR_RESP);
    assert_string_equal(one_ask(o, 1, "AUTH admin x"), "+OK\r\n");
    assert_string_equal(one_ask(o, 1, "ACL SETUSER default on nopass ~* +@all"), "+OK\r\n");
    one_open(o, 2, DOOR_RESP);
    assert_memory_equal(one_ask(o, 2, "FLUSHALL"), "-NOAUTH", 7);
    assert_memory_equal(one_ask(o, 2, "AUTH default x"), "-WRONGPASS", 10);
    assert_string_equal(one_ask(o, 1, "ACL SETUSER default -@dangerous"), "+OK\r\n");
    assert_string_equal(one_ask(o, 2, "PING"), "+PONG\r\n");
    one_stop(o);
    free(o);
    buf_fini(&exposed.text);
    buf_fini(&exposed.fingerprint);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_revocation_holds_within_the_lease),
        cmocka_unit_test(test_a_slow_link_does_not_postpone_a_revocation),
        cmocka_unit_test(test_an_idle_cluster_orders_nothing_and_then_serves_at_once),
        cmocka_unit_test(test_a_change_of_leader_refuses_nobody),
        cmocka_unit_test(test_an_unconfirmed_node_answers_only_status_commands),
        cmocka_unit_test(test_a_client_that_retries_at_once_waits_each_time),
        cmocka_unit_test(test_the_refusal_of_a_large_value_waits_too),
        cmocka_unit_test(test_an_endless_pipeline_is_refused_in_portions),
        cmocka_unit_test(test_an_exposed_node_never_opens_user_default),
    };
    return cmocka_run_group_tests_name("freshness", tests, NULL, NULL);
}
