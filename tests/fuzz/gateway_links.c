/* Fuzzes both ends of the link between a whole gateway and a whole member. The member's invariants must hold, a
 * snapshot must restore its state, and its own client must receive only whole RESP values.
 *
 * The nodes exchange real frames, which the input damages with masks. A mask is a record (fuzz_input.h) that is XORed
 * into the bodies of the next frames. The first one applies to the description from which the gateway starts. Each step
 * after it is a u8 with the flag AT_MEMBER and a number of rounds, a record that a client sends, and a mask for the
 * frames of each node. */
#include "fuzz_input.h"
#include "fuzz_node.h"

#include "communication/peer_codec.h"
#include "nodes/base_node/gateways/cluster_description.h"

enum { AT_MEMBER = 0x80, ROUNDS = 0x0f, ROUND_MS = 10, STEPS_MAX = 32, MEMBER = 1, CONN = 1, GATEWAY_UUID = 77 };

static struct one_node member, gateway;
static struct node_options gateway_options;

static void apply_mask(uint8_t *bytes, size_t len, struct reader *mask)
{
    for (size_t i = 0; i < len && reader_left(mask) > 0; i++) {
        bytes[i] ^= reader_u8(mask);
    }
}

static void deliver(struct one_node *from, struct one_node *to, struct reader *mask)
{
    slice_t body;
    const char *why = NULL;
    for (size_t at = 0, used = 0; at < from->to_peer.len && to->peer_link != 0 && !to->stopped; at += used) {
        slice_t rest = slice_of(from->to_peer.ptr + at, from->to_peer.len - at);
        syn_assert(frame_split(rest, UINT32_MAX, &body, &used, &why) == FRAME_OK);
        uint8_t *copy = memcpy(xmalloc(body.len), body.ptr, body.len); /* The sanitizer sees a read past its end. */
        apply_mask(copy, body.len, mask);
        one_peer_frame(to, slice_of(copy, body.len));
        free(copy);
    }
    buf_clear(&from->to_peer);
    if (!to->stopped) {
        one_run(to, ROUND_MS);
    }
}

static void run_step(struct reader *r)
{
    uint8_t flags = reader_u8(r);
    struct one_node *asked = flags & AT_MEMBER ? &member : &gateway;
    buf_append_slice(&asked->conns[CONN].in, take_record(r));
    one_send(asked, CONN, "");
    struct reader of_gateway = reader_of(take_record(r)), of_member = reader_of(take_record(r));
    for (int i = 0; i < (flags & ROUNDS); i++) {
        deliver(&gateway, &member, &of_gateway);
        deliver(&member, &gateway, &of_member);
    }
}

static void configure(struct node_options *options)
{
    *options = gateway_options;
}

static void run_gateway(struct reader *r)
{
    one_options = configure;
    one_start(&gateway, 1);
    if (!gateway.stopped) {
        one_peer_opens(&member);
        one_peer_accepts(&gateway, MEMBER);
        one_open(&member, CONN, DOOR_RESP);
        one_open(&gateway, CONN, DOOR_RESP);
    }
    for (int i = 0; i < STEPS_MAX && r->ok && reader_left(r) > 0 && !gateway.stopped && !member.stopped; i++) {
        run_step(r);
    }
    one_stop(&gateway);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct reader r = reader_of(slice_of(data, size)), mask = reader_of(take_record(&r));
    struct buf description = {0};
    fuzz_node_start(&member, 1, 0);
    cluster_description_put(member.node, &description);
    apply_mask(description.ptr, description.len, &mask);
    buf_put_u32(&description, MEMBER);
    gateway_options = member.options;
    snprintf(gateway_options.gateway.name, sizeof gateway_options.gateway.name, "gateway");
    gateway_set_identity(&gateway_options, GATEWAY_UUID);
    if (gateway_adopt_description(&gateway_options, buf_slice(&description))) {
        run_gateway(&r);
    }
    fuzz_node_check(&member);
    fuzz_check_resp(buf_slice(&member.conns[CONN].out));
    one_stop(&member);
    buf_fini(&description);
    return 0;
}
