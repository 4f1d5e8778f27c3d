/* Fuzzes the messages that a whole node receives from a peer: HELLO, Raft messages with their entries and snapshots,
 * replies to forwarded requests, pub/sub, blocked pops, placements, parts of the console, and administrative requests.
 * The node's invariants must hold, and its client must receive only whole RESP values.
 *
 * The first byte chooses the kind of node (fuzz_node.h). Each step after it is a u8 enum peer_kind, a u8 argument and a
 * record (fuzz_input.h), which is usually the payload. These kinds are different:
 *
 *   CLIENT_SENDS     The record goes to a RESP or an HTTP connection.
 *   PEER_HELLO       The record is the body of a frame. The argument has the flags NEW_LINK and NEEDS_SECRET.
 *   PEER_CONSENSUS   The argument has the type and flags of a Raft message, and the record six numbers and the data.
 *   TIME_PASSES      The argument is a number of milliseconds.
 *
 * The PBFT node of these targets only imitates the protocol (one_node.h), so it gets no frames or consensus messages.
 */
#include "fuzz_input.h"
#include "fuzz_node.h"

#include "communication/peer_codec.h"
#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/node_state.h"

enum { CLIENT_SENDS = 0, TIME_PASSES = 0xff, STEPS_MAX = 64, PEER = 2, RESP_CONN = 1, HTTP_CONN = 2 };
enum { SHORT_FIELD_BYTES = 255, VIEW_NAME_BYTES = 63 };
enum { NEW_LINK = 1, NEEDS_SECRET = 2 };
enum { ARGUMENT_TYPE = 0x0f, ARGUMENT_REJECT = 0x10, ARGUMENT_FLAG = 0x20 };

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
    number = 0;
    one_peer_link(&o, PEER);
    syn_assert(node_cluster_version(o.node) == o.options.version_max);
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

/* Encodes the entries that `r` describes, each as a number for its term, a u8 type and a record with its payload. */
static uint32_t encode_entries(struct reader r, struct buf *out)
{
    uint32_t n = 0;
    for (; r.ok && reader_left(&r) > 0; n++) {
        uint64_t term = take_number(&r);
        enum entry_type type = reader_u8(&r);
        entry_encode(out, term, type, take_record(&r));
    }
    return n;
}

/* Whenever the node loads a snapshot that it has received, it reads the data of the latest snapshot message. */
static void say_raft(uint8_t argument, struct reader r)
{
    struct raft_msg m = {.type = argument & ARGUMENT_TYPE,
                         .from = PEER,
                         .reject = argument & ARGUMENT_REJECT,
                         .last = argument & ARGUMENT_FLAG};
    uint64_t *numbers[] = {&m.term, &m.index, &m.log_term, &m.commit, &m.ctx, &m.hint};
    for (size_t i = 0; i < COUNT(numbers); i++) {
        *numbers[i] = take_number(&r);
    }
    struct buf entries = {0};
    if (m.type == MSG_APPEND) {
        m.n_entries = encode_entries(r, &entries);
        m.data = buf_slice(&entries);
    } else if (m.type == MSG_SNAPSHOT) {
        m.data = reader_take(&r, reader_left(&r));
        if (m.last && m.hint == 0) {
            one_leader_sends_snapshot(&o, m, m.data); /* Valid checksums let the bytes reach the state machines. */
            return;
        }
    }
    one_leader_says(&o, m);
    buf_fini(&entries);
}

static void say_frame(uint8_t flags, slice_t body)
{
    bool on_new_link = flags & NEW_LINK;
    snprintf(o.node->opt.peer_secret, sizeof o.node->opt.peer_secret, "%s", flags & NEEDS_SECRET ? "secret" : "");
    if (on_new_link) {
        one_peer_opens(&o);
    }
    link_id_t link = o.peer_link;
    one_peer_frame(&o, body);
    /* An accepted HELLO closes the previous link, which one_node does not tell from the new one. */
    o.peer_link = on_new_link ? link : o.peer_link;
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
                                                        .status = (uint8_t)(argument % (FORWARD_WAITING + 1)),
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
    case PEER_BLOCKS:
        m.u.blocks.durable = argument;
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
    bool is_raft = !consensus_is_bft(o.options.protocol);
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
        } else if (kind == TIME_PASSES) {
            one_run(&o, argument);
        } else if (kind == PEER_HELLO && is_raft) {
            say_frame(argument, payload);
        } else if (kind == PEER_CONSENSUS && is_raft) {
            say_raft(argument, reader_of(payload));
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
