/* Tests what a member agrees to relay, and how much of it. */
#include "relay_peers.h"

#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

enum { UUID = 77 };

static struct one_node o;
static link_id_t member, gateway;
static uint8_t window[RELAY_WINDOW_BYTES];

static int start(void **state)
{
    (void)state;
    one_start(&o, 1);
    member = link_other_member(&o);
    gateway = link_gateway(&o, UUID);
    return 0;
}

static int stop(void **state)
{
    (void)state;
    one_stop(&o);
    return 0;
}

/* Sends a message, and returns the number of channels that the node has after its turn. */
static size_t say(link_id_t link, struct relay_message m)
{
    say_relay(&o, link, m);
    one_run(&o, 1);
    return o.node->relay->by_key.count;
}

static struct relay_message opening(uint64_t uuid, node_id_t to, slice_t bytes)
{
    return (struct relay_message){RELAY_OPEN, id_of_gateway(uuid), to, .total = bytes.len, .bytes = bytes};
}

static void a_link_passes_one_member_under_its_own_name(void **state)
{
    (void)state;
    assert_int_equal(say(gateway, opening(UUID + 1, OTHER_MEMBER, SLICE_NONE)), 0);
    assert_int_equal(say(gateway, opening(UUID, THIS_MEMBER, SLICE_NONE)), 0);
    assert_int_equal(say(gateway, opening(UUID, id_of_gateway(UUID), SLICE_NONE)), 0);
    assert_int_equal(say(member, opening(UUID, OTHER_MEMBER, SLICE_NONE)), 0);
    assert_int_equal(say(gateway, opening(UUID, OTHER_MEMBER, SLICE_NONE)), 2);
    one_run(&o, 2000); /* The carriers fall silent. */
    assert_int_equal(o.node->relay->by_key.count, 0);
}

static void only_the_announced_gateway_is_admitted(void **state)
{
    (void)state;
    struct peer_msg of_member = hello_of_gateway(&o, UUID + 1);
    of_member.u.hello.node = OTHER_MEMBER;
    const struct peer_msg hellos[] = {of_member, hello_of_gateway(&o, UUID + 2), hello_of_gateway(&o, UUID + 1)};
    for (int i = 0; i < 3; i++) {
        struct buf frames = {0};
        put_handshake(&frames, hellos[i]);
        assert_int_equal(say(member, opening(UUID + 1, THIS_MEMBER, buf_slice(&frames))), i == 2);
        buf_fini(&frames);
    }
    link_id_t relayed = gateway_find(o.node, id_of_gateway(UUID + 1))->peer.link;
    assert_true(link_is_relayed(relayed));
    assert_int_equal(say(relayed, opening(UUID + 1, OTHER_MEMBER, SLICE_NONE)), 1);
}

static void both_carriers_use_tls_or_neither_does(void **state)
{
    (void)state;
    struct link *first = link_find(o.node, gateway), *second = link_find(o.node, member);
    first->cert_names = strdup("name");
    assert_int_equal(say(gateway, opening(UUID, OTHER_MEMBER, SLICE_NONE)), 0);
    second->cert_names = first->cert_names;
    first->cert_names = NULL;
    assert_int_equal(say(gateway, opening(UUID, OTHER_MEMBER, SLICE_NONE)), 0);
    first->cert_names = strdup("name");
    assert_int_equal(say(gateway, opening(UUID, OTHER_MEMBER, SLICE_NONE)), 2);
}

static void all_gateways_share_one_window_towards_a_member(void **state)
{
    (void)state;
    const struct stream_window *sent = &link_find(o.node, member)->relayed_out;
    link_id_t last = 0;
    for (uint64_t uuid = 1; uuid <= 4; uuid++) {
        last = link_gateway(&o, uuid);
        assert_int_equal(say(last, opening(uuid, OTHER_MEMBER, slice_of(window, sizeof window))), 2 * uuid);
        assert_int_equal(sent->total, sizeof window);
    }
    struct relay_message excess = {RELAY_DATA, id_of_gateway(4), OTHER_MEMBER, .total = sizeof window + 1,
                                   .bytes = SLICE_LIT("x")};
    assert_int_equal(say(last, excess), 6);
    assert_int_equal(sent->total, sizeof window);
    say(member, (struct relay_message){RELAY_DATA, id_of_gateway(1), OTHER_MEMBER, .carrier_acknowledged = 1000});
    assert_int_equal(sent->total, sizeof window + 1000);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_link_passes_one_member_under_its_own_name, start, stop),
        cmocka_unit_test_setup_teardown(only_the_announced_gateway_is_admitted, start, stop),
        cmocka_unit_test_setup_teardown(both_carriers_use_tls_or_neither_does, start, stop),
        cmocka_unit_test_setup_teardown(all_gateways_share_one_window_towards_a_member, start, stop),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
