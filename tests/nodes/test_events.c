/* Tests GET /events on one node. No events are recorded without a watcher, a slow watcher learns how many it missed,
 * and whatever a peer sends comes out as valid JSON attributed to that peer. */
#include "one_node.h"

#include "communication/json.h"
#include "communication/peer_codec.h"
#include "nodes/doors/door.h"
#include "nodes/node_state.h"
#include "utils/limits.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <cmocka.h>

enum { CLIENT = 1, WATCHER = 2, PEER = 2 };

static struct one_node o;

static int begin(void **state)
{
    (void)state;
    one_start(&o, 1);
    one_open(&o, CLIENT, DOOR_RESP);
    one_open(&o, WATCHER, DOOR_HTTP);
    return 0;
}

static int end(void **state)
{
    (void)state;
    one_stop(&o);
    return 0;
}

static void watch(const char *views)
{
    char request[128];
    snprintf(request, sizeof request, "GET /events?views=%s HTTP/1.1\r\nHost: localhost\r\n\r\n", views);
    one_send(&o, WATCHER, request);
    one_run(&o, 200);
}

/* Consumes the watcher's output. Adds the number of events in it to *events, and the number reported as lost to
 * *lost. */
static void count_sent(uint64_t *events, uint64_t *lost)
{
    struct buf *out = &o.conns[WATCHER].out;
    buf_put_u8(out, 0);
    for (const char *at = (const char *)out->ptr; (at = strstr(at, "{\"seq\":")) != NULL; at++) {
        ++*events;
    }
    for (const char *at = (const char *)out->ptr; (at = strstr(at, "\"lost\":")) != NULL; at++) {
        *lost += strtoull(at + strlen("\"lost\":"), NULL, 10);
    }
    buf_clear(out);
}

static void nothing_is_recorded_without_a_watcher(void **state)
{
    (void)state;
    one_ask(&o, CLIENT, "LOCK.ACQUIRE a EXCLUSIVE");
    assert_false(o.node->trace.on);
    assert_null(o.node->trace.ring);
    watch("protocol");
    assert_true(o.node->trace.on);
    assert_non_null(strstr(one_take(&o, WATCHER), "\r\nContent-Type: text/event-stream\r\n"));
    one_ask(&o, CLIENT, "LOCK.ACQUIRE b EXCLUSIVE");
    one_run(&o, 200);
    const char *text = one_take(&o, WATCHER);
    assert_non_null(strstr(text, "\"what\":\"granted\",\"resource\":\"b\""));
    assert_null(strstr(text, "\"resource\":\"a\""));
    one_close(&o, WATCHER);
    one_run(&o, 200);
    assert_false(o.node->trace.on);
    assert_null(o.node->trace.ring);
    assert_int_equal(o.node->trace.event.cap + o.node->trace.batch.cap, 0);
}

static void a_slow_watcher_learns_how_much_it_missed(void **state)
{
    (void)state;
    enum { LOCKS = 2500 }; /* Each takes 20 ms, so the stalled watcher is not closed yet. */
    uint64_t events = 0, lost = 0;
    watch("protocol");
    one_take(&o, WATCHER);
    o.stuck = WATCHER;
    for (int i = 0; i < LOCKS; i++) {
        char command[64];
        snprintf(command, sizeof command, "LOCK.ACQUIRE r%d EXCLUSIVE OWNER x TTL 1000000", i);
        one_ask(&o, CLIENT, command);
    }
    assert_true(o.conns[WATCHER].out.len < 64 * 1024); /* Only the first events were sent. */
    assert_true(o.node->trace.next - o.node->trace.first <= TRACE_RING && o.node->trace.ring_bytes <= TRACE_RING_BYTES);
    one_reads(&o);
    one_run(&o, 1000);
    count_sent(&events, &lost);
    assert_in_range(events, TRACE_RING, TRACE_RING + 100);
    assert_int_equal(events + lost, LOCKS);
}

static void a_watcher_that_never_reads_is_closed(void **state)
{
    (void)state;
    watch("cluster");
    o.stuck = WATCHER;
    one_run(&o, 2000); /* A view changes, and the watcher does not read it. */
    uint64_t refused = metrics_get_at(&o.node->metrics, METRIC_REFUSED_TOTAL, REFUSED_OUTPUT);
    one_ask(&o, CLIENT, "LOCK.ACQUIRE a EXCLUSIVE");
    one_run(&o, LIMIT_WATCHER_STALL_MS / 2);
    assert_true(o.conns[WATCHER].open);
    one_run(&o, LIMIT_WATCHER_STALL_MS);
    assert_false(o.conns[WATCHER].open);
    assert_int_equal(metrics_get_at(&o.node->metrics, METRIC_REFUSED_TOTAL, REFUSED_OUTPUT), refused + 1);
}

/* More events occur within 100 ms than the node will send, so it reports the rest as lost. */
static void excess_events_are_counted_as_lost(void **state)
{
    (void)state;
    enum { LOCKS = 2000 };
    uint64_t events = 0, lost = 0;
    watch("protocol");
    one_take(&o, WATCHER);
    for (int i = 0; i < LOCKS; i++) {
        char command[64];
        snprintf(command, sizeof command, "LOCK.ACQUIRE r%d EXCLUSIVE OWNER x TTL 1000000\r\n", i);
        buf_append_str(&o.conns[CLIENT].in, command);
    }
    one_send(&o, CLIENT, "");
    one_run(&o, 1000);
    count_sent(&events, &lost);
    assert_in_range(events, 1, LOCKS - 1);
    assert_int_equal(events + lost, LOCKS);
}

static void peer_sends_view(const char *view, const char *part)
{
    struct peer_msg m = {.kind = PEER_VIEW, .u.view = {.view = slice_str(view), .part = slice_str(part)}};
    one_peer_says(&o, &m);
}

/* Checks that each "data:" line of the event stream is one JSON object. */
static void assert_json(const char *text)
{
    for (const char *at = text; (at = strstr(at, "\ndata: ")) != NULL;) {
        at += strlen("\ndata: ");
        struct json_in in;
        if (!json_begin(&in, slice_of(at, strcspn(at, "\n")))) {
            fail_msg("%s: %.200s", in.why, at);
        }
        json_end(&in);
    }
}

static void any_input_from_peers_gives_valid_json(void **state)
{
    (void)state;
    one_stop(&o);
    one_start(&o, 3);
    one_open(&o, WATCHER, DOOR_HTTP);
    one_peer_link(&o, PEER);
    watch("cache,protocol");
    one_take(&o, WATCHER);
    static const char *const parts[] = {
        "", "{", "[]", "null", "{\"events\":{}}", "{\"a\":\"\n\"}", "}\n\ndata: {}", "{\"nodes\":7}"};
    for (size_t i = 0; i < 2 * sizeof parts / sizeof parts[0]; i++) {
        peer_sends_view("cache", parts[i / 2]);
        peer_sends_view("protocol", parts[i / 2]);
        peer_sends_view("nothing", parts[i / 2]);
        /* Views are built once a second, but the link would be closed if the peer were silent for that long. */
        one_run(&o, 550);
        assert_json(one_take(&o, WATCHER));
    }
    peer_sends_view("protocol",
                    "{\"events\":[{\"node\":\"n1\",\"seq\":0,\"kind\":\"lock\",\"resource\":\"<b>\"},3],\"lost\":5}");
    one_run(&o, 200);
    const char *text = one_take(&o, WATCHER);
    assert_json(text);
    assert_non_null(strstr(text, "\"node\":\"n2\",\"kind\":\"lock\",\"resource\":\"<b>\"}],\"lost\":5}"));
    assert_true(metrics_get_at(&o.node->metrics, METRIC_REFUSED_TOTAL, REFUSED_PEER) > 0);
}

/* Groups for which no leader reports are counted as "unseen", so that they are not mistaken for empty groups. */
static void unreported_groups_are_counted(void **state)
{
    (void)state;
    watch("locks,queues");
    const char *text = one_take(&o, WATCHER);
    assert_non_null(strstr(text, "\"graph\":[],\"unseen\":0}"));
    assert_non_null(strstr(text, "\"more\":0,\"unseen\":0}"));
    one_stop(&o);
    one_start(&o, 3);
    one_open(&o, WATCHER, DOOR_HTTP);
    watch("locks,queues");
    text = one_take(&o, WATCHER);
    assert_non_null(strstr(text, "\"graph\":[],\"unseen\":2}"));
    assert_non_null(strstr(text, "\"more\":0,\"unseen\":2}"));
}

/* Returns the view "locks" after the peer has reported seven locks of group 0 in `term`. This node is in term 5. */
static const char *locks_reported_in_term(uint32_t term)
{
    char part[128];
    snprintf(part, sizeof part, "{\"held\":7,\"reported\":[{\"group\":0,\"term\":%u}]}", term);
    one_stop(&o);
    one_start(&o, 3);
    one_open(&o, WATCHER, DOOR_HTTP);
    one_peer_link(&o, PEER);
    one_leader_says(&o, (struct raft_msg){.type = MSG_HEARTBEAT, .from = PEER, .term = 5});
    watch("locks");
    peer_sends_view("locks", part);
    one_run(&o, 1200);
    return one_take(&o, WATCHER);
}

static void a_deposed_leader_adds_nothing(void **state)
{
    (void)state;
    const char *text = locks_reported_in_term(5);
    assert_non_null(strstr(text, "\"held\":7"));
    assert_non_null(strstr(text, "\"unseen\":1}"));
    assert_null(strstr(text, "reported"));
    text = locks_reported_in_term(4);
    assert_null(strstr(text, "\"held\":7"));
    assert_non_null(strstr(text, "\"unseen\":2}"));
}

static void a_subscribed_peer_receives_views(void **state)
{
    (void)state;
    one_stop(&o);
    one_start(&o, 3);
    one_peer_link(&o, PEER);
    buf_clear(&o.to_peer);
    struct peer_msg m = {.kind = PEER_WATCH, .u.watch.views = SLICE_LIT("cache,of a newer program,protocol,cache")};
    one_peer_says(&o, &m);
    one_run(&o, 1);
    buf_put_u8(&o.to_peer, 0);
    uint32_t sent = 0;
    for (size_t at = 0; at + 8 < o.to_peer.len; at++) {
        sent += memcmp(o.to_peer.ptr + at, "{\"hits\":", 8) == 0;
    }
    assert_int_equal(sent, 1);
    assert_true(o.node->trace.remote_watchers && !o.node->trace.local_watchers);
    one_run(&o, 4000); /* The peer does not renew its subscription. */
    assert_false(o.node->trace.on);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(nothing_is_recorded_without_a_watcher, begin, end),
        cmocka_unit_test_setup_teardown(a_slow_watcher_learns_how_much_it_missed, begin, end),
        cmocka_unit_test_setup_teardown(a_watcher_that_never_reads_is_closed, begin, end),
        cmocka_unit_test_setup_teardown(excess_events_are_counted_as_lost, begin, end),
        cmocka_unit_test_setup_teardown(any_input_from_peers_gives_valid_json, begin, end),
        cmocka_unit_test_setup_teardown(unreported_groups_are_counted, begin, end),
        cmocka_unit_test_setup_teardown(a_deposed_leader_adds_nothing, begin, end),
        cmocka_unit_test_setup_teardown(a_subscribed_peer_receives_views, begin, end),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
