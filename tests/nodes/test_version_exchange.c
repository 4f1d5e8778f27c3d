/* Tests that a node refuses the peers and gateways of releases below the floor, and tells them nothing. */
#include "relay_peers.h"

#include "nodes/base_node/gateways/gateway_hello.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

enum { PEER = 2, OLDER = CLUSTER_VERSION_FLOOR - 1, PAUSE_MS = 2000, UUID = 1234 };

static struct one_node o;

static int start(void **state)
{
    (void)state;
    one_start(&o, 3);
    return 0;
}

static int stop(void **state)
{
    (void)state;
    one_stop(&o);
    return 0;
}

static struct node_peer *peer(void)
{
    return node_peer_of(o.node, PEER);
}

static void say(struct peer_msg m)
{
    one_peer_says(&o, &m);
    one_run(&o, 1);
}

/* The messages that the node has sent. */
struct sent {
    uint32_t hellos, cues, reports, others;
};

/* Counts the messages since the last call. */
static struct sent take_sent(void)
{
    struct sent s = {0};
    slice_t rest = buf_slice(&o.to_peer), body;
    const char *why;
    for (size_t used; frame_split(rest, UINT32_MAX, &body, &used, &why) == FRAME_OK;) {
        struct frame_reader r;
        frame_read(&r, body);
        for (struct peer_msg m; frame_next(&r, &m);) {
            uint8_t code = m.kind == PEER_FORWARD ? m.u.forward.payload.ptr[1] : 0;
            s.hellos += m.kind == PEER_HELLO;
            s.cues += code == ADMIN_CLOCK_REQUEST;
            s.reports += code == ADMIN_VERSION;
            s.others += m.kind != PEER_HELLO && code != ADMIN_CLOCK_REQUEST && code != ADMIN_VERSION;
        }
        rest = slice_of(rest.ptr + used, rest.len - used);
    }
    buf_clear(&o.to_peer);
    return s;
}

static void an_older_release_is_told_nothing_and_changes_nothing(void **state)
{
    (void)state;
    uint32_t version = o.node->cluster_version;
    one_peer_greets(&o, PEER);
    one_run(&o, 400);
    assert_false(peer_linked(peer()));
    say(one_peer_report(&o, OLDER, OLDER));
    assert_true(peer()->link == 0 && peer()->runs_older_release);
    struct sent s = take_sent();
    assert_true(s.hellos == 1 && s.reports == 0 && s.others == 0);
    assert_int_equal(o.node->cluster_version, version);
}

static void a_refused_member_is_admitted_once_it_is_upgraded(void **state)
{
    an_older_release_is_told_nothing_and_changes_nothing(state);
    one_peer_greets(&o, PEER);
    assert_int_equal(take_sent().hellos, 0);
    one_run(&o, PAUSE_MS);
    one_peer_greets(&o, PEER);
    say(one_peer_report(&o, CLUSTER_VERSION_FLOOR, CLUSTER_VERSION_FLOOR));
    assert_true(peer_linked(peer()) && !peer()->runs_older_release);
    assert_true(take_sent().reports > 0);
}

static void a_straggler_gets_only_the_report(void **state)
{
    (void)state;
    cluster_version_raise(o.node, CLUSTER_VERSION_FLOOR);
    one_peer_greets(&o, PEER);
    say(one_peer_report(&o, OLDER, OLDER));
    struct sent s = take_sent();
    assert_true(peer()->runs_older_release && s.reports == 1 && s.others == 0);
}

static void a_waiting_peer_gets_one_report_for_its_cues(void **state)
{
    (void)state;
    static const uint8_t op[18] = {SERVICE_ADMIN, ADMIN_CLOCK_REQUEST};
    struct peer_msg cue = {.kind = PEER_FORWARD,
                           .u.forward = {.kind = FORWARD_ADMIN, .payload = slice_of(op, sizeof op)}};
    one_peer_greets(&o, PEER);
    assert_int_equal(take_sent().cues, 1);
    say(cue);
    say(cue);
    assert_int_equal(take_sent().reports, 1);
    assert_false(peer_linked(peer()));
}

/* A report may be lost, so only several links without one show release 0.3.0. */
static void a_link_that_begins_without_a_report_is_closed(void **state)
{
    (void)state;
    for (int links = 1; links <= 3; links++) {
        one_peer_greets(&o, PEER);
        one_leader_says(&o, (struct raft_msg){.type = MSG_HEARTBEAT, .from = PEER, .term = 5});
        assert_int_equal(peer()->link, 0);
        assert_int_equal(peer()->runs_older_release, links == 3);
    }
    assert_int_equal(o.node->groups[0].leader, 0);
}

static void a_silent_link_without_a_report_is_closed(void **state)
{
    (void)state;
    one_peer_greets(&o, PEER);
    one_run(&o, 10 * (uint64_t)o.options.election_ms_max);
    assert_true(peer()->link == 0 && !peer()->runs_older_release);
}

static void an_older_gateway_is_refused(void **state)
{
    (void)state;
    one_stop(&o);
    one_start(&o, 1);
    one_run(&o, 1000);
    for (uint32_t version = OLDER; version <= CLUSTER_VERSION_NEWEST; version++) {
        struct peer_msg hello = hello_of_gateway(&o, UUID);
        hello.u.hello.incarnation = version;
        one_peer_opens(&o);
        say(hello);
        say(hello);
        assert_int_equal(gateway_find(o.node, id_of_gateway(UUID)) != NULL, version == CLUSTER_VERSION_NEWEST);
    }
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, start, stop)
    const struct CMUnitTest tests[] = {
        TEST(an_older_release_is_told_nothing_and_changes_nothing),
        TEST(a_refused_member_is_admitted_once_it_is_upgraded),
        TEST(a_straggler_gets_only_the_report),
        TEST(a_waiting_peer_gets_one_report_for_its_cues),
        TEST(a_link_that_begins_without_a_report_is_closed),
        TEST(a_silent_link_without_a_report_is_closed),
        TEST(an_older_gateway_is_refused),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
