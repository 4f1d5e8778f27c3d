/* Tests parked calls and scatter-gather: what they copy, when they reply, and what happens when the client
 * disconnects. */
#include "one_node.h"

#include "nodes/doors/door.h"
#include "nodes/doors/gather.h"
#include "nodes/doors/parked_call.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

enum { CLIENT = 1, OTHER = 2 };

static struct one_node node;
static struct list parked;
static uint32_t runs, frees;
static bool must_wait;

static void run_echo(struct call *c, struct parked_call *p)
{
    runs++;
    if (must_wait) {
        call_park(c, p->kind, &parked);
    } else {
        c->cmd->fn(c);
    }
}

static void count_parked_free(struct parked_call *p)
{
    (void)p;
    frees++;
}

static const struct parked_kind ECHO = {.size = sizeof(struct parked_call), .run = run_echo, .fini = count_parked_free};

static int begin(void **state)
{
    (void)state;
    one_start(&node, 1);
    one_open(&node, CLIENT, DOOR_RESP);
    one_open(&node, OTHER, DOOR_RESP);
    one_run(&node, 1000);
    list_init(&parked);
    runs = frees = 0;
    must_wait = false;
    return 0;
}

static int end(void **state)
{
    (void)state;
    one_stop(&node);
    return 0;
}

/* Returns an ECHO call without arguments that holds the next reply slot of the connection. */
static struct call call_of(conn_id_t id)
{
    struct call c = {.n = node.node, .conn = conn_find(node.node, id)};
    c.cmd = command_find(node.node->doors, SLICE_LIT("ECHO"));
    c.slot = conn_alloc_slot(c.conn);
    return c;
}

/* Parks "ECHO text" and then overwrites the argument, as the next command in the input buffer would. */
static struct parked_call *park_echo(conn_id_t id, const char *text)
{
    char input[32];
    snprintf(input, sizeof input, "%s", text);
    slice_t argv[] = {SLICE_LIT("ECHO"), slice_str(input)};
    struct call c = call_of(id);
    c.argc = 2;
    c.argv = argv;
    struct parked_call *p = call_park(&c, &ECHO, &parked);
    assert_true(c.later);
    memset(input, '#', sizeof input);
    return p;
}

/* Returns all that the client has received. The PING of a third connection makes the node flush its output. */
static const char *received(conn_id_t id)
{
    static conn_id_t next_id = OTHER + 1;
    one_open(&node, next_id, DOOR_RESP);
    one_ask(&node, next_id++, "PING");
    return one_take(&node, id);
}

static void a_call_runs_again_with_its_own_arguments_and_slot(void **state)
{
    (void)state;
    park_echo(CLIENT, "first");
    park_echo(CLIENT, "");
    parked_call_reply(node.node, park_echo(CLIENT, "unused"), SLICE_LIT("+third\r\n"));
    assert_string_equal(received(CLIENT), "");
    parked_calls_run(node.node, &parked);
    assert_string_equal(received(CLIENT), "$5\r\nfirst\r\n$0\r\n\r\n+third\r\n");
    assert_int_equal(runs, 2);
    assert_int_equal(frees, 3);
}

static void a_call_that_parks_again_waits_for_the_next_run(void **state)
{
    (void)state;
    uint64_t began_ms = park_echo(CLIENT, "late")->began_ms;
    one_run(&node, 1000);
    assert_true(node.node->now_ms > began_ms);
    must_wait = true;
    parked_calls_run(node.node, &parked);
    assert_int_equal(runs, 1);
    assert_string_equal(received(CLIENT), "");
    assert_int_equal(CONTAINER_OF(parked.next, struct parked_call, link)->began_ms, began_ms);
    must_wait = false;
    parked_calls_run(node.node, &parked);
    assert_string_equal(received(CLIENT), "$4\r\nlate\r\n");
    assert_true(list_empty(&parked));
}

static void calls_of_a_client_that_has_gone_are_only_freed(void **state)
{
    (void)state;
    struct parked_call *answered = park_echo(CLIENT, "a");
    park_echo(CLIENT, "b");
    park_echo(OTHER, "c");
    one_close(&node, CLIENT);
    parked_call_reply(node.node, answered, SLICE_LIT("+OK\r\n"));
    parked_calls_run(node.node, &parked);
    assert_int_equal(runs, 1);
    assert_int_equal(frees, 3);
    assert_string_equal(received(OTHER), "$1\r\nc\r\n");
}

static void freeing_a_list_runs_nothing(void **state)
{
    (void)state;
    park_echo(CLIENT, "a");
    park_echo(OTHER, "b");
    parked_calls_free(&parked);
    assert_true(list_empty(&parked));
    assert_int_equal(runs, 0);
    assert_int_equal(frees, 2);
}

static void end_gather(struct node *n, struct gather *g, struct buf *reply)
{
    (void)n, (void)g;
    runs++;
    resp_simple(reply, "done");
}

static void count_gather_free(struct gather *g)
{
    (void)g;
    frees++;
}

static struct gather *gather_of(conn_id_t id, uint32_t answers)
{
    static const struct gather_kind KIND = {
        .size = sizeof(struct gather), .take = gather_ignore, .end = end_gather, .fini = count_gather_free};
    struct call c = call_of(id);
    struct gather *g = gather_new(node.node, &KIND, &c);
    gather_expect(g, answers);
    gather_go(node.node, g);
    return g;
}

static void a_gather_replies_when_each_answer_has_arrived_or_is_cancelled(void **state)
{
    (void)state;
    struct gather *g = gather_of(CLIENT, 4);
    gather_cancel(node.node, g, 1);
    gather_answer(node.node, g, 0, SLICE_NONE);
    gather_cancel(node.node, g, 0);
    assert_string_equal(received(CLIENT), "");
    gather_cancel(node.node, g, 2);
    assert_string_equal(received(CLIENT), "+done\r\n");
    assert_int_equal(frees, 1);
}

static void a_gather_outlives_its_client_until_the_last_answer(void **state)
{
    (void)state;
    struct gather *g = gather_of(CLIENT, 2);
    one_close(&node, CLIENT);
    gather_answer(node.node, g, 0, SLICE_NONE);
    assert_false(gather_is_wanted(node.node, g));
    assert_int_equal(frees, 0);
    gather_answer(node.node, g, 1, SLICE_NONE);
    assert_int_equal(runs, 0);
    assert_int_equal(frees, 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_call_runs_again_with_its_own_arguments_and_slot, begin, end),
        cmocka_unit_test_setup_teardown(a_call_that_parks_again_waits_for_the_next_run, begin, end),
        cmocka_unit_test_setup_teardown(calls_of_a_client_that_has_gone_are_only_freed, begin, end),
        cmocka_unit_test_setup_teardown(freeing_a_list_runs_nothing, begin, end),
        cmocka_unit_test_setup_teardown(a_gather_replies_when_each_answer_has_arrived_or_is_cancelled, begin, end),
        cmocka_unit_test_setup_teardown(a_gather_outlives_its_client_until_the_last_answer, begin, end),
    };
    return cmocka_run_group_tests_name("parked_call", tests, NULL, NULL);
}
