/* Tests that a node cleans up in unusual situations: after blocked readers disconnect, when stream consumers fall idle,
 * when a lock expires while the disk is full, and when a gather's request is refused at once. */
#include "one_node.h"

#include "nodes/doors/gather.h"
#include "nodes/node_state.h"
#include "nodes/queue_node/doors/queue_door.h"
#include "nodes/queue_node/group_queue.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

enum { READERS = 50 };

static uint32_t waiting(const struct one_node *o)
{
    uint32_t n = 0;
    for (uint32_t i = 0; i < o->options.groups; i++) {
        n += group_queue(&o->node->groups[i])->n_waiting_replies;
    }
    return n;
}

static void test_reads_of_disconnected_clients_are_dropped(void **state)
{
    (void)state;
    static struct one_node o;
    one_start(&o, 1);
    one_open(&o, 1, DOOR_RESP);
    one_ask(&o, 1, "XADD s * a b");
    for (conn_id_t i = 2; i < 2 + READERS; i++) {
        one_open(&o, i, DOOR_RESP);
        one_ask(&o, i, "XREAD BLOCK 0 STREAMS s $");
    }
    assert_in_range(waiting(&o), READERS, 2 * READERS); /* A reader's next query overlaps its previous one. */
    for (conn_id_t i = 2; i < 2 + READERS; i++) {
        one_close(&o, i);
    }
    one_run(&o, 60000);
    assert_int_equal(waiting(&o), 0);
    one_stop(&o);
}

/* This imitates an application that uses a new consumer name for every read. */
static void test_consumers_of_a_stream_are_forgotten_while_their_connection_lasts(void **state)
{
    (void)state;
    static struct one_node o;
    one_start(&o, 1);
    one_open(&o, 1, DOOR_RESP);
    one_ask(&o, 1, "XGROUP CREATE s g $ MKSTREAM");
    for (int i = 0; i < READERS; i++) {
        char command[64];
        snprintf(command, sizeof command, "XREADGROUP GROUP g c%d STREAMS s >", i);
        one_ask(&o, 1, command);
    }
    assert_int_equal(queue_doors(o.node)->members.count, READERS);
    one_run(&o, 60000);
    assert_int_equal(queue_doors(o.node)->members.count, 0);
    one_stop(&o);
}

/* A leader with a full disk must still propose expiries, because the other nodes' disks can form a majority. */
static void test_a_lock_expires_while_the_disk_is_full(void **state)
{
    (void)state;
    static struct one_node o;
    one_start(&o, 1);
    one_open(&o, 1, DOOR_RESP);
    one_open(&o, 2, DOOR_RESP);
    one_ask(&o, 1, "LOCK.ACQUIRE a EXCLUSIVE TTL 1000");
    one_send(&o, 2, "LOCK.ACQUIRE a EXCLUSIVE TTL 1000 WAIT 60000\r\n");
    one_run(&o, 10);
    struct effects fx = {0};
    struct event ev = {.type = EV_LOG_SPACE, .value = 2, .now_ms = o.now_ms};
    node_step(o.node, &ev, &fx);
    effects_fini(&fx);
    one_run(&o, 20000);
    assert_non_null(strstr(one_take(&o, 2), "lock_id"));
    one_stop(&o);
}

static uint32_t ends, refusals;

static void unexpected_result(struct node *n, struct gather *g, uint32_t number, slice_t result)
{
    (void)n, (void)g, (void)number, (void)result;
    fail();
}

static void refused(struct node *n, struct gather *g, uint32_t number, slice_t error)
{
    (void)n, (void)g, (void)number, (void)error;
    refusals++;
}

static void end(struct node *n, struct gather *g, struct buf *reply)
{
    (void)reply;
    if (++ends == 1) {
        struct request *r = gather_ask(n, g, 1, 0);
        buf_put_u8(&r->payload, SERVICE_QUEUE);
        buf_put_u8(&r->payload, 1);
        request_submit(n, r);
    }
}

static void test_a_gather_ends_again_when_its_next_request_is_refused_at_once(void **state)
{
    (void)state;
    static const struct gather_kind KIND = {
        .size = sizeof(struct gather), .take = unexpected_result, .refused = refused, .end = end};
    static struct one_node o;
    one_start(&o, 3); /* There is no leader, and the limit below lets no request wait for one. */
    struct bounds none = BOUNDS_DEFAULT;
    none.max[BOUND_PARKED] = 0;
    o.node->opt.bounds = &none;
    gather_go(o.node, gather_new(o.node, &KIND, NULL));
    assert_int_equal(refusals, 1);
    assert_int_equal(ends, 2);
    o.node->opt.bounds = &BOUNDS_DEFAULT;
    one_stop(&o);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_reads_of_disconnected_clients_are_dropped),
        cmocka_unit_test(test_consumers_of_a_stream_are_forgotten_while_their_connection_lasts),
        cmocka_unit_test(test_a_lock_expires_while_the_disk_is_full),
        cmocka_unit_test(test_a_gather_ends_again_when_its_next_request_is_refused_at_once),
    };
    return cmocka_run_group_tests_name("cleanup", tests, NULL, NULL);
}
