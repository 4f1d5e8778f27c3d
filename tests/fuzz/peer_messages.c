/* Fuzzes the payloads of the messages that a node receives from a linked peer: replies to forwarded requests, pub/sub,
 * blocked pops, placements, parts of the console, and administrative requests. The node's invariants must hold, and its
 * client must receive only whole RESP values. raft_messages.c and pbft_messages.c fuzz consensus messages.
 *
 * The first byte chooses the kind of node (fuzz_node.h). Each step after it is a u8 enum peer_kind, a u8 argument and a
 * record (fuzz_input.h). The kind CLIENT_SENDS passes the record to a RESP or an HTTP connection instead. */
#include "fuzz_input.h"
#include "fuzz_node.h"

#include "communication/peer_codec.h"
#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/node_state.h"

enum { CLIENT_SENDS = 0, STEPS_MAX = 64, PEER = 2, RESP_CONN = 1, HTTP_CONN = 2 };
enum { SHORT_FIELD_BYTES = 255, VIEW_NAME_BYTES = 63 };

static struct one_node o;

/* The number of the peer's last FORWARD or FORWARD_REPLY. A message that does not raise it is dropped as a copy. */
static uint64_t number;

static uint64_t next_number(void)
{
    return ++number;
}

static void say_admin(slice_t payload)
{
    struct peer_forward f = {.kind = FORWARD_ADMIN, .req = 1, .payload = payload, .number = next_number()};
    one_peer_says(&o, &(struct peer_msg){.kind = PEER_FORWARD, .u.forward = f});
}

static void link_peer(void)
{
    struct buf report = {0};
    buf_put_u8(&report, SERVICE_ADMIN);
    buf_put_u8(&report, ADMIN_VERSION);
    buf_put_u32(&report, o.options.version_max);
    buf_put_u32(&report, o.options.version_max);
    buf_put_u64(&report, 1); /* the boot ID */
    buf_put_u32(&report, o.options.replication_factor);
    buf_put_u32(&report, o.options.replication_factor);
    buf_put_u64(&report, 0);
    buf_put_u64(&report, 0);
    number = 0;
    one_peer_link(&o, PEER);
    say_admin(buf_slice(&report));
    syn_assert(node_cluster_version(o.node) == o.options.version_max);
    buf_fini(&report);
}

/* Returns the number of the last request that the node has forwarded, or 0 if there is none. */
static uint64_t last_request(void)
{
    uint64_t req = 0;
    slice_t body;
    const char *why = NULL;
    for (size_t at = 0, used = 0; at < o.to_peer.len; at += used) {
        struct frame_reader r;
        slice_t rest = slice_of(o.to_peer.ptr + at, o.to_peer.len - at);
        syn_assert(frame_split(rest, UINT32_MAX, &body, &used, &why) == FRAME_OK);
        frame_read(&r, body);
        for (struct peer_msg m; frame_next(&r, &m);) {
            req = m.kind == PEER_FORWARD && m.u.forward.req != 0 ? m.u.forward.req : req;
        }
        syn_assert(r.reason == NULL);
    }
    return req;
}

/* Shortens a field to what the encoder accepts (communication/peer_fields.h). */
static slice_t cut(slice_t field, size_t bytes_max)
{
    return slice_of(field.ptr, field.len < bytes_max ? field.len : bytes_max);
}

static void say(uint8_t kind, uint8_t argument, slice_t payload)
{
    struct peer_msg m = {.kind = kind};
    switch (kind) {
    case PEER_FORWARD:
        say_admin(payload);
        return;
    case PEER_FORWARD_REPLY:
        m.u.forward_reply = (struct peer_forward_reply){.req = last_request(),
                                                        .status = (uint8_t)(argument % (FORWARD_REFUSED + 1)),
                                                        .payload = payload,
                                                        .number = next_number()};
        break;
    case PEER_PLACEMENT:
        m.u.placement =
            (struct peer_placement){.leader = PEER, .term = argument, .config = cut(payload, SHORT_FIELD_BYTES)};
        break;
    case PEER_QUEUE_CHANGED:
        m.u.queue_changed =
            (struct peer_queue_changed){.topic = argument, .group = cut(payload, SHORT_FIELD_BYTES), .generation = 1};
        break;
    case PEER_CACHE:
        m.u.cache.messages = payload;
        break;
    case PEER_WATCH:
        m.u.watch.views = cut(payload, SHORT_FIELD_BYTES);
        break;
    case PEER_VIEW:
        m.u.view.view = cut(take_until(&payload, ' '), VIEW_NAME_BYTES);
        m.u.view.part = payload;
        break;
    case PEER_SETTLED:
        m.u.settled.index = argument;
        break;
    case PEER_PUBSUB:
        m.u.pubsub.payload = payload;
        break;
    case PEER_WAITER:
        m.u.waiter.payload = payload;
        break;
    default:
        return;
    }
    one_peer_says(&o, &m);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct reader r = reader_of(slice_of(data, size));
    fuzz_node_start(&o, 2, reader_u8(&r));
    link_peer();
    one_open(&o, RESP_CONN, DOOR_RESP);
    one_open(&o, HTTP_CONN, DOOR_HTTP);
    for (int i = 0; i < STEPS_MAX && reader_left(&r) >= 4 && o.peer_link != 0 && !o.stopped; i++) {
        uint8_t kind = reader_u8(&r), argument = reader_u8(&r);
        slice_t payload = take_record(&r);
        if (kind == CLIENT_SENDS) {
            conn_id_t conn = argument % 2 == 0 ? RESP_CONN : HTTP_CONN;
            buf_append_slice(&o.conns[conn].in, payload);
            one_send(&o, conn, "");
        } else {
            say(kind, argument, payload);
        }
        one_run(&o, 2);
    }
    one_run(&o, o.options.request_timeout_ms);
    node_check(o.node);
    fuzz_check_resp(buf_slice(&o.conns[RESP_CONN].out));
    one_stop(&o);
    return 0;
}
