/* Tests that the first frame in each direction of a link is, byte for byte, the HELLO of wire version 1. The release of
 * cluster version 1 rejects anything else, so newer nodes exchange further information only afterwards. */
#include "one_node.h"

#include "communication/peer_auth.h"
#include "communication/peer_codec.h"
#include "nodes/node_state.h"
#include "utils/limits.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <cmocka.h>

enum { LINK = 9, THEIR_NONCE = 5, HEAD = 8, NONCE = 8, MAC_AND_NONCE = PEER_MAC_BYTES + 1 + NONCE };

/* These frame bodies were recorded from the release of cluster version 1. Each is a msgpack array of one message with
 * 15 fields. HELLO_1 ends before the last two: the MAC, which is empty without a secret, and the nonce. */
#define HELLO_1                                                                                                        \
    "dd000000019f0101cf0102030405060708cf21222324252627280102cf1112131415161718cd012c01c4026e31c40a6e312e6578616d706c" \
    "65cd1cd350"
static const char PLAIN[] = HELLO_1 "c400cf", PROVEN[] = HELLO_1 "c420";
static const char PROOF[] =
    HELLO_1 "c42047d67b39d8f4b5b194e8e33115452b9db9d9b582564b156b4ddb84f44e6372aacf223a45c5da8c03ad";
static const char SECRET[] = "a secret of all nodes";

static const char *hex(slice_t bytes)
{
    static char text[1024];
    for (size_t i = 0; i < bytes.len && 2 * i + 2 < sizeof text; i++) {
        snprintf(text + 2 * i, 3, "%02x", bytes.ptr[i]);
    }
    return text;
}

static int begin(void **state)
{
    static struct one_node o;
    one_start(&o, 3);
    struct node_options *n = &o.node->opt;
    n->cluster_key = 0x0102030405060708;
    n->node_uuid = 0x1112131415161718;
    n->incarnation = 300;
    n->resp_port = 7379;
    n->http_port = 80;
    snprintf(n->client_host, sizeof n->client_host, "n1.example");
    o.node->cluster_id = 0x2122232425262728;
    *state = &o;
    return 0;
}

static int end(void **state)
{
    one_stop(*state);
    return 0;
}

/* Delivers an event for the link to the node, and returns all that the node sends on it. The caller frees the
 * buffer. */
static struct buf sent_after(struct one_node *o, struct event ev)
{
    struct effects fx = {0};
    struct buf out = {0};
    ev.link = LINK;
    ev.now_ms = o->now_ms;
    ev.wall_ms = 1700000000000 + o->now_ms;
    node_step(o->node, &ev, &fx);
    for (uint32_t i = 0; i < fx.count; i++) {
        assert_int_not_equal(fx.items[i].type, EF_LINK_CLOSE);
        if (fx.items[i].type == EF_LINK_SEND && fx.items[i].link == LINK) {
            buf_append_slice(&out, buf_slice(&fx.items[i].data));
        }
    }
    effects_fini(&fx);
    return out;
}

static slice_t first_frame(const struct buf *sent)
{
    slice_t body;
    size_t used;
    const char *reason;
    assert_int_equal(frame_split(buf_slice(sent), LIMIT_FRAME_BYTES, &body, &used, &reason), FRAME_OK);
    assert_null(frame_check(body, NULL));
    return body;
}

static slice_t hello_of_n2(struct buf *out, uint32_t to)
{
    struct frame_builder f;
    struct peer_msg m = {.kind = PEER_HELLO};
    m.u.hello = (struct peer_hello){.version = 1,
                                    .cluster_key = 0x0102030405060708,
                                    .node = 2,
                                    .to = to,
                                    .uuid = 77,
                                    .incarnation = 1,
                                    .name = SLICE_LIT("n2"),
                                    .client_host = SLICE_LIT("n2"),
                                    .resp_port = 1,
                                    .http_port = 2,
                                    .nonce = THEIR_NONCE};
    frame_begin(&f, out);
    frame_add(&f, &m);
    frame_end(&f);
    return slice_of(out->ptr + HEAD, out->len - HEAD);
}

static void test_a_link_that_we_dial(void **state)
{
    struct buf sent = sent_after(*state, (struct event){.type = EV_LINK_UP, .peer = 2});
    slice_t body = first_frame(&sent);
    assert_string_equal(hex(slice_of(body.ptr, body.len - NONCE)), PLAIN);
    buf_fini(&sent);
}

/* Opens an incoming link, checks that the node waits for the peer's HELLO, and returns the node's response to it. */
static struct buf response_to_hello(struct one_node *o)
{
    struct buf sent = sent_after(o, (struct event){.type = EV_LINK_UP}), theirs = {0};
    assert_int_equal(sent.len, 0);
    sent = sent_after(o, (struct event){.type = EV_LINK_FRAME, .data = hello_of_n2(&theirs, 1)});
    buf_fini(&theirs);
    return sent;
}

static void test_a_link_that_the_peer_dials(void **state)
{
    struct buf sent = response_to_hello(*state);
    slice_t body = first_frame(&sent);
    assert_string_equal(hex(slice_of(body.ptr, body.len - NONCE)), PLAIN);
    buf_fini(&sent);
}

static bool is_proof(slice_t body)
{
    struct frame_reader r;
    struct peer_msg m;
    frame_read(&r, body);
    return frame_next(&r, &m) && peer_mac_valid(slice_str(SECRET), &m.u.hello, THEIR_NONCE);
}

static void test_a_link_with_a_secret(void **state)
{
    struct one_node *o = *state;
    snprintf(o->node->opt.peer_secret, sizeof o->node->opt.peer_secret, "%s", SECRET);
    struct buf sent = response_to_hello(o);
    slice_t body = first_frame(&sent);
    assert_string_equal(hex(slice_of(body.ptr, body.len - MAC_AND_NONCE)), PROVEN);
    assert_true(is_proof(body));
    uint8_t earlier[sizeof PROOF / 2];
    for (size_t i = 0; i < sizeof earlier; i++) {
        assert_int_equal(sscanf(PROOF + 2 * i, "%2hhx", &earlier[i]), 1);
    }
    assert_true(is_proof(slice_of(earlier, sizeof earlier)));
    buf_fini(&sent);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_a_link_that_we_dial, begin, end),
        cmocka_unit_test_setup_teardown(test_a_link_that_the_peer_dials, begin, end),
        cmocka_unit_test_setup_teardown(test_a_link_with_a_secret, begin, end),
    };
    return cmocka_run_group_tests_name("wire 1", tests, NULL, NULL);
}
