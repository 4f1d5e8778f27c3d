/* Tests the limits on a client's input, memory and time before it has authenticated, both at each limit and just
 * beyond. */
#include "one_node.h"

#include "nodes/node_state.h"
#include "utils/limits.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <cmocka.h>

enum { HTTP = 9 };

static int begin(void **state)
{
    static struct one_node o;
    one_start(&o, 1);
    snprintf(o.node->opt.requirepass, sizeof o.node->opt.requirepass, "right");
    one_open(&o, 1, DOOR_RESP);
    *state = &o;
    return 0;
}

static int end(void **state)
{
    one_stop(*state);
    return 0;
}

static void assert_begins(const char *text, const char *part)
{
    if (strncmp(text, part, strlen(part)) != 0) {
        fail_msg("'%.200s' does not begin with %s", text, part);
    }
}

/* Sends an AUTH command of n arguments, counting its name. The last argument is `bytes` long. */
static void send_auth(struct one_node *o, conn_id_t id, uint32_t n, size_t bytes)
{
    struct buf b = {0};
    buf_printf(&b, "*%u\r\n$4\r\nAUTH\r\n", n);
    for (uint32_t i = 2; i < n; i++) {
        buf_append_str(&b, "$1\r\nx\r\n");
    }
    buf_printf(&b, "$%zu\r\n", bytes);
    for (size_t i = 0; i < bytes; i++) {
        buf_put_u8(&b, 'y');
    }
    buf_append_str(&b, "\r\n");
    buf_put_u8(&b, 0);
    one_send(o, id, (const char *)b.ptr);
    buf_fini(&b);
}

/* Returns true if the connection is still open after its pending replies have been sent. */
static bool is_open(struct one_node *o, conn_id_t id)
{
    one_run(o, 10);
    return o->conns[id].open;
}

static void test_argument_count(void **state)
{
    struct one_node *o = *state;
    send_auth(o, 1, LIMIT_PREAUTH_ARGS, 1);
    assert_begins(one_take(o, 1), "-ERR syntax error\r\n");
    assert_true(is_open(o, 1));
    send_auth(o, 1, LIMIT_PREAUTH_ARGS + 1, 1);
    assert_begins(one_take(o, 1), "-ERR Protocol error: ");
    assert_false(is_open(o, 1));
}

static void test_argument_length(void **state)
{
    struct one_node *o = *state;
    send_auth(o, 1, 2, LIMIT_PREAUTH_ARG_BYTES);
    assert_begins(one_take(o, 1), "-WRONGPASS ");
    assert_true(is_open(o, 1));
    send_auth(o, 1, 2, LIMIT_PREAUTH_ARG_BYTES + 1);
    assert_begins(one_take(o, 1), "-ERR Protocol error: ");
    assert_false(is_open(o, 1));
    one_open(o, 2, DOOR_RESP); /* After AUTH, neither limit applies. */
    assert_begins(one_ask(o, 2, "AUTH right"), "+OK");
    send_auth(o, 2, LIMIT_PREAUTH_ARGS + 1, LIMIT_PREAUTH_ARG_BYTES + 1);
    assert_begins(one_take(o, 2), "-ERR syntax error\r\n");
}

/* RESET restarts the authentication deadline only for a client that had authenticated. */
static void test_time_is_not_renewed(void **state)
{
    struct one_node *o = *state;
    for (int ms = 0; ms < LIMIT_PREAUTH_MS - 1000; ms += 1000) {
        one_run(o, 1000);
        one_send(o, 1, "RESET\r\n");
        assert_begins(one_take(o, 1), "+RESET");
    }
    assert_true(is_open(o, 1));
    one_run(o, 1100);
    assert_begins(one_take(o, 1), "-NOAUTH not authenticated within 5 s");
    assert_false(is_open(o, 1));
}

/* The node stops reading from a client that does not read its replies, and does so much sooner before
 * authentication. */
static void test_unread_replies(void **state)
{
    struct one_node *o = *state;
    one_open(o, 2, DOOR_RESP);
    one_ask(o, 2, "AUTH right");
    o->unread = true;
    for (int id = 1; id <= 2; id++) {
        for (int i = 0; i < 8000; i++) {
            buf_append_str(&o->conns[id].in, "ECHO\r\n"); /* Each error reply has about 50 bytes. */
        }
        one_send(o, (conn_id_t)id, "");
    }
    assert_in_range(o->conns[1].out.len, LIMIT_PREAUTH_BYTES, LIMIT_PREAUTH_BYTES + 200);
    assert_true(o->conns[1].paused);
    assert_true(o->conns[2].out.len > 4 * LIMIT_PREAUTH_BYTES);
}

static void test_unauthenticated_clients_are_evicted_first(void **state)
{
    struct one_node *o = *state;
    for (conn_id_t id = 2; id <= 4; id++) {
        one_open(o, id, DOOR_RESP);
    }
    assert_begins(one_ask(o, 1, "AUTH right"), "+OK");
    assert_begins(one_ask(o, 3, "AUTH right"), "+OK");
    assert_true(one_crowded(o)); /* This closes the connection that has been unauthenticated longest. */
    assert_true(o->conns[1].open && !o->conns[2].open && o->conns[3].open && o->conns[4].open);
    assert_true(one_crowded(o));
    assert_false(o->conns[4].open);
    assert_false(one_crowded(o));
    assert_true(o->conns[1].open && o->conns[3].open);
    assert_begins(one_ask(o, 3, "RESET"), "+RESET");
    assert_true(one_crowded(o));
    assert_false(o->conns[3].open);
    assert_int_equal(metrics_get_at(&o->node->metrics, METRIC_REFUSED_TOTAL, REFUSED_CONNECTIONS), 3);
}

/* Sends the header of a POST request that announces a body of `bytes` bytes, and the first `sent` bytes of that
 * body. */
static void post(struct one_node *o, const char *path, const char *header, size_t bytes, size_t sent)
{
    struct buf b = {0};
    buf_printf(&b, "POST %s HTTP/1.1\r\nHost: localhost\r\n%sContent-Length: %zu\r\n\r\n", path, header, bytes);
    for (size_t i = 0; i < sent; i++) {
        buf_put_u8(&b, ' ');
    }
    buf_put_u8(&b, 0);
    one_send(o, HTTP, (const char *)b.ptr);
    buf_fini(&b);
}

static void test_bodies(void **state)
{
    struct one_node *o = *state;
    one_open(o, HTTP, DOOR_HTTP);
    post(o, "/lock/acquire", "", LIMIT_PREAUTH_BYTES, LIMIT_PREAUTH_BYTES);
    assert_begins(one_take(o, HTTP), "HTTP/1.1 401 ");
    assert_true(is_open(o, HTTP));
    post(o, "/lock/acquire", "", LIMIT_HTTP_BODY_BYTES, LIMIT_PREAUTH_BYTES);
    assert_string_equal(one_take(o, HTTP), "");
    one_send(o, HTTP, " ");
    const char *response = one_take(o, HTTP);
    assert_begins(response, "HTTP/1.1 401 ");
    assert_non_null(strstr(response, "Connection: close"));
    assert_false(is_open(o, HTTP));
}

static void test_bodies_of_authenticated_clients(void **state)
{
    struct one_node *o = *state;
    one_open(o, HTTP, DOOR_HTTP);
    post(o, "/lock/acquire", "Authorization: Bearer right\r\n", 2 * LIMIT_PREAUTH_BYTES, LIMIT_PREAUTH_BYTES + 1);
    assert_string_equal(one_take(o, HTTP), "");
    assert_true(is_open(o, HTTP));
    struct buf rest = {0};
    while (rest.len < LIMIT_PREAUTH_BYTES - 1) {
        buf_put_u8(&rest, ' ');
    }
    buf_put_u8(&rest, 0);
    one_send(o, HTTP, (const char *)rest.ptr);
    buf_fini(&rest);
    /* The whole body was read, and rejected because spaces are not JSON. */
    assert_begins(one_take(o, HTTP), "HTTP/1.1 400 ");
    /* This route needs no authentication, but it does not accept a large body. */
    post(o, "/livez", "", LIMIT_HTTP_BODY_BYTES, LIMIT_PREAUTH_BYTES + 1);
    assert_begins(one_take(o, HTTP), "HTTP/1.1 413 ");
    assert_false(is_open(o, HTTP));
}

/* When too many peer links have not authenticated, a new one replaces an existing one. */
static void test_links(void **state)
{
    struct one_node *o = *state;
    uint64_t before = metrics_get_at(&o->node->metrics, METRIC_REFUSED_TOTAL, REFUSED_PEER);
    for (int i = 0; i < LIMIT_PREAUTH_LINKS; i++) {
        one_peer_opens(o);
    }
    assert_int_equal(metrics_get_at(&o->node->metrics, METRIC_REFUSED_TOTAL, REFUSED_PEER), before);
    one_peer_opens(o);
    assert_int_equal(metrics_get_at(&o->node->metrics, METRIC_REFUSED_TOTAL, REFUSED_PEER), before + 1);
    one_run(o, 4000); /* All of the links time out together, not one after another. */
    assert_int_equal(metrics_get_at(&o->node->metrics, METRIC_REFUSED_TOTAL, REFUSED_PEER),
                     before + 1 + LIMIT_PREAUTH_LINKS);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_argument_count, begin, end),
        cmocka_unit_test_setup_teardown(test_argument_length, begin, end),
        cmocka_unit_test_setup_teardown(test_time_is_not_renewed, begin, end),
        cmocka_unit_test_setup_teardown(test_unread_replies, begin, end),
        cmocka_unit_test_setup_teardown(test_unauthenticated_clients_are_evicted_first, begin, end),
        cmocka_unit_test_setup_teardown(test_bodies, begin, end),
        cmocka_unit_test_setup_teardown(test_bodies_of_authenticated_clients, begin, end),
        cmocka_unit_test_setup_teardown(test_links, begin, end),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
