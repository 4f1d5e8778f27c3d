/* Tests the lifetime of watches (queue_offers.c) and how they are counted, on one node in virtual time. */
#include "one_node.h"

#include "nodes/base_node/requests.h"
#include "nodes/queue_node/group_queue.h"
#include "nodes/queue_node/queue_service.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

enum { ADMIN = 1, CONSUMER = 2, SECOND = 3, SCRAPER = 4, GROUPS = 10, WATCH_AGE_MS = 30000, MEMBER_TTL_MS = 10000 };

#define CONSUME "QUEUE.CONSUME t GROUP g CONSUMER c"

static struct one_node o;

static uint64_t number_after(const char *text, const char *name)
{
    const char *at = strstr(text, name);
    assert_non_null(at);
    return strtoull(at + strlen(name), NULL, 10);
}

static uint64_t info(const char *field)
{
    return number_after(one_ask(&o, ADMIN, "INFO"), field);
}

static uint64_t metric(const char *name)
{
    char line[80];
    snprintf(line, sizeof line, "\n%s{", name);
    one_send(&o, SCRAPER, "GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n");
    one_run(&o, 20);
    struct buf *out = &o.conns[SCRAPER].out;
    buf_put_u8(out, 0);
    const char *sample = strstr((const char *)out->ptr, line);
    assert_non_null(sample);
    uint64_t value = number_after(sample, "} ");
    buf_clear(out);
    return value;
}

static void use_many_groups(struct node_options *options)
{
    options->groups = GROUPS;
}

/* Leaves a consumer between two calls, with a watch at every group. */
static int begin(void **state)
{
    (void)state;
    one_options = use_many_groups;
    one_start(&o, 1);
    for (conn_id_t id = ADMIN; id <= SCRAPER; id++) {
        one_open(&o, id, id == SCRAPER ? DOOR_HTTP : DOOR_RESP);
    }
    one_run(&o, 1000);
    assert_string_equal(one_ask(&o, ADMIN, "QUEUE.CREATE t PARTITIONS 10"), "+OK\r\n");
    assert_string_equal(one_ask(&o, CONSUMER, CONSUME), "*0\r\n");
    assert_string_equal(one_ask(&o, CONSUMER, CONSUME " BLOCK 5"), "*0\r\n");
    assert_int_equal(info("queue_watches:"), GROUPS);
    return 0;
}

static int end(void **state)
{
    (void)state;
    one_stop(&o);
    return 0;
}

static void idle_watches_count_neither_as_consumers_nor_as_requests(void **state)
{
    (void)state;
    assert_int_equal(metric("synaxis_queue_waiting"), 0);
    assert_int_equal(metric("synaxis_requests_in_flight"), 0);
    assert_int_equal(info("pending_requests:"), 0);
    assert_int_equal(info("requests_in_flight:"), 0);
}

static void a_blocked_consumer_counts_once(void **state)
{
    (void)state;
    assert_string_equal(one_ask(&o, CONSUMER, CONSUME " BLOCK 0"), "");
    assert_int_equal(metric("synaxis_queue_waiting"), 1);
    assert_int_equal(metric("synaxis_requests_in_flight"), 1);
    assert_string_equal(one_ask(&o, SECOND, CONSUME " BLOCK 0"), "");
    assert_int_equal(metric("synaxis_queue_waiting"), 2);
    one_ask(&o, ADMIN, "QUEUE.PUBLISH t job");
    assert_int_equal(metric("synaxis_queue_waiting"), 1);
}

static void an_old_watch_is_replaced_in_case_it_was_lost(void **state)
{
    (void)state;
    for (uint32_t i = 0; i < GROUPS / 2; i++) {
        queue_claims_drop(&o.node->groups[i], 0);
    }
    for (uint32_t third = 0; third < 3; third++) {
        assert_string_equal(one_ask(&o, CONSUMER, CONSUME " BLOCK 5"), "*0\r\n");
        assert_int_equal(info("queue_watches:"), GROUPS / 2);
        one_run(&o, WATCH_AGE_MS / 3);
    }
    for (uint32_t i = 0; i < GROUPS; i++) {
        assert_string_equal(one_ask(&o, CONSUMER, CONSUME " BLOCK 0"), "");
        assert_int_equal(metric("synaxis_queue_waiting"), 1);
        one_ask(&o, ADMIN, "QUEUE.PUBLISH t job");
        assert_non_null(strstr(one_take(&o, CONSUMER), "job"));
    }
    one_run(&o, o.options.request_timeout_ms);
    assert_int_equal(info("pending_requests:"), 0);
}

static void the_watches_of_a_consumer_that_has_gone_expire(void **state)
{
    (void)state;
    one_close(&o, CONSUMER);
    one_run(&o, 2 * MEMBER_TTL_MS);
    assert_int_equal(info("queue_watches:"), 0);
    assert_int_equal(o.node->n_requests, 0);
}

static void idle_watches_do_not_delay_a_shutdown(void **state)
{
    (void)state;
    node_shutdown(o.node);
    one_run(&o, 200);
    assert_true(o.stopped);
    assert_int_equal(o.node->n_requests, 0);
}

/* If a link breaks, the withdrawal may be lost. The leader then only sees the request again, without CLAIM_WAITS. */
static void a_resent_request_carries_its_withdrawal(void **state)
{
    (void)state;
    struct request *r = CONTAINER_OF(o.node->groups[1].pending[true].prev, struct request, in_group);
    uint64_t seq = r->seq;
    assert_int_equal(r->payload.ptr[1], CLAIM_WAITS | CLAIM_WATCHES);
    r->payload.ptr[1] = CLAIM_WATCHES;
    request_again(o.node, seq);
    one_run(&o, 20);
    assert_null(request_find(o.node, seq));
}

static void a_resent_claim_is_closed_before_it_fails_at_a_limit(void **state)
{
    (void)state;
    struct request *r = CONTAINER_OF(o.node->groups[1].pending[true].prev, struct request, in_group);
    slice_t limit = slice_of((const uint8_t[]){QUEUE_LIMIT}, 1);
    r->payload.ptr[1] = CLAIM_WAITS;
    r->uncertain = 2;
    assert_false(claim_result_is_final(r, &limit));
    assert_true(claim_result_is_final(r, &limit));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(idle_watches_count_neither_as_consumers_nor_as_requests, begin, end),
        cmocka_unit_test_setup_teardown(a_blocked_consumer_counts_once, begin, end),
        cmocka_unit_test_setup_teardown(an_old_watch_is_replaced_in_case_it_was_lost, begin, end),
        cmocka_unit_test_setup_teardown(the_watches_of_a_consumer_that_has_gone_expire, begin, end),
        cmocka_unit_test_setup_teardown(idle_watches_do_not_delay_a_shutdown, begin, end),
        cmocka_unit_test_setup_teardown(a_resent_request_carries_its_withdrawal, begin, end),
        cmocka_unit_test_setup_teardown(a_resent_claim_is_closed_before_it_fails_at_a_limit, begin, end),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
