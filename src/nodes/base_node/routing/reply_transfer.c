/* Implements reply_transfer.h. The payload of each message begins with the transfer's u64 ID and a u64 position:
 * - FORWARD_OFFER: the position is the reply's length. The reply's own status follows as a u8.
 * - FORWARD_PULL asks for the piece at the position. A position beyond the reply's end lets the sender free it.
 * - FORWARD_PIECE: the piece follows. It is empty if the sender does not have the reply any more. */
#include "nodes/base_node/routing/reply_transfer.h"

#include "nodes/base_node/requests.h"
#include "nodes/doors/doors.h"
#include "nodes/node_state.h"
#include "utils/alloc.h"

enum {
    PIECES_IN_FLIGHT = 4,
    POLL_MS = 5,
    ABANDONED_MS = 60 * 1000,
};

struct transfer {
    struct list link;
    node_id_t peer;
    link_id_t peer_link; /* A transfer ends with its link, because the peer may have restarted. */
    uint64_t id;
    uint64_t pulled_ms;
    struct buf bytes;
    /* Only the receiver uses the remaining fields. */
    uint64_t req, length, pulled_until;
    uint32_t tries; /* the request's retries at the time of the offer */
    uint8_t status;
};

static struct transfer *transfer_of(const struct list *link)
{
    return CONTAINER_OF(link, struct transfer, link);
}

static struct transfer *transfer_new(struct node *n, struct list *list, const struct node_peer *p, uint64_t id)
{
    struct transfer *t = xmalloc(sizeof *t);
    *t = (struct transfer){.peer = p->member.id, .peer_link = p->link, .id = id, .pulled_ms = n->now_ms};
    list_push_back(list, &t->link);
    if (n->transfers.check_ms == UINT64_MAX) {
        n->transfers.check_ms = n->now_ms + POLL_MS;
    }
    return t;
}

static void transfer_free(struct transfer *take_t)
{
    list_remove(&take_t->link);
    buf_fini(&take_t->bytes);
    free(take_t);
}

static struct transfer *find(const struct list *list, const struct node_peer *p, uint64_t id)
{
    list_each (it, list) {
        if (transfer_of(it)->id == id && transfer_of(it)->peer_link == p->link) {
            return transfer_of(it);
        }
    }
    return NULL;
}

/* Returns the other side of the transfer, or NULL if their link has closed. */
static struct node_peer *peer_of(struct node *n, const struct transfer *t)
{
    struct node_peer *p = requester_by_id(n, t->peer);
    return p != NULL && peer_linked(p) && p->link == t->peer_link ? p : NULL;
}

struct transfer_message {
    enum forward_status kind;
    uint64_t req, id, position;
    slice_t rest;
};

static void send_message(struct node *n, struct node_peer *to, struct transfer_message message)
{
    struct buf payload = {0};
    buf_put_u64(&payload, message.id);
    buf_put_u64(&payload, message.position);
    buf_append_slice(&payload, message.rest);
    struct peer_msg m = {.kind = PEER_FORWARD_REPLY};
    m.u.forward_reply.req = message.req;
    m.u.forward_reply.status = (uint8_t)message.kind;
    m.u.forward_reply.payload = buf_slice(&payload);
    links_send(n, to, &m);
    buf_fini(&payload);
}

static uint64_t piece_bytes(const struct node *n)
{
    return bound_of(n->opt.bounds, BOUND_WHOLE_REPLY_BYTES) / PIECES_IN_FLIGHT;
}

/* --- The sender */

void reply_transfer_begin(struct node *n, struct node_peer *to, const struct peer_forward_reply *reply)
{
    struct transfer *t = transfer_new(n, &n->transfers.outgoing, to, ++n->transfers.last_id);
    buf_append_slice(&t->bytes, reply->payload);
    send_message(
        n, to, (struct transfer_message){FORWARD_OFFER, reply->req, t->id, t->bytes.len, slice_of(&reply->status, 1)});
}

static void on_pull(struct node *n, struct node_peer *from, struct transfer_message m)
{
    struct transfer *t = find(&n->transfers.outgoing, from, m.id);
    if (t != NULL && m.position >= t->bytes.len) {
        transfer_free(t);
        return;
    }
    m.kind = FORWARD_PIECE;
    m.rest = SLICE_NONE;
    if (t != NULL) {
        uint64_t left = t->bytes.len - m.position;
        m.rest = slice_of(t->bytes.ptr + m.position, left < piece_bytes(n) ? left : piece_bytes(n));
        /* The peer's later replies are waiting for this one, and are not abandoned. */
        for (struct list *it = &t->link; it != &n->transfers.outgoing; it = it->next) {
            transfer_of(it)->pulled_ms = transfer_of(it)->peer == t->peer ? n->now_ms : transfer_of(it)->pulled_ms;
        }
    }
    send_message(n, from, m);
}

bool reply_transfers_have_room(const struct node *n, node_id_t to)
{
    uint64_t backlog = 0, of_gateways = 0, backlog_max = client_memory_reply_limit(n, LIMIT_UNIT_BYTES) / 4;
    list_each (it, &n->transfers.outgoing) {
        backlog += transfer_of(it)->peer == to ? transfer_of(it)->bytes.len : 0;
        of_gateways += id_is_gateway(transfer_of(it)->peer) ? transfer_of(it)->bytes.len : 0;
    }
    /* Beyond their common budget, gateways get one long reply at a time. Those that have none pending do not wait. */
    if (id_is_gateway(to) && of_gateways >= backlog_max) {
        return backlog == 0;
    }
    return to == 0 ? doors_have_room_for_long_reply(n) : backlog < backlog_max;
}

/* --- The receiver */

static void pull(struct node *n, struct transfer *t, uint64_t position)
{
    struct node_peer *p = peer_of(n, t);
    t->pulled_ms = n->now_ms;
    if (p != NULL) {
        send_message(n, p, (struct transfer_message){FORWARD_PULL, t->req, t->id, position, SLICE_NONE});
    }
}

static void end_incoming(struct node *n, struct transfer *take_t)
{
    pull(n, take_t, UINT64_MAX);
    transfer_free(take_t);
}

/* A request that has been resent gets a new reply, and must not hold up others while its old leader is silent. */
static bool is_wanted(struct node *n, const struct transfer *t)
{
    const struct request *r = request_find(n, t->req);
    return r != NULL && r->tries == t->tries && peer_of(n, t) != NULL;
}

/* Pulls the next pieces of the oldest reply that is still wanted. */
static void advance(struct node *n)
{
    list_each_safe (it, &n->transfers.incoming) {
        struct transfer *t = transfer_of(it);
        if (!is_wanted(n, t)) {
            end_incoming(n, t);
            continue;
        }
        if (t->pulled_until == 0) {
            n->transfers.progress_ms = n->now_ms;
            if (!doors_have_room_for_long_reply(n)) {
                return;
            }
        } else if (busy_waited_ms(n, t->pulled_ms) > n->opt.request_timeout_ms / 2) {
            pull(n, t, t->bytes.len); /* A message may have been lost. */
        }
        while (t->pulled_until < t->length && t->pulled_until < t->bytes.len + PIECES_IN_FLIGHT * piece_bytes(n)) {
            pull(n, t, t->pulled_until);
            t->pulled_until += piece_bytes(n);
        }
        return;
    }
}

static void on_offer(struct node *n, struct node_peer *from, struct transfer_message m)
{
    const struct request *r = request_find(n, m.req);
    struct transfer *t = transfer_new(n, &n->transfers.incoming, from, m.id);
    t->req = m.req;
    t->length = m.position;
    t->status = m.rest.ptr[0];
    t->tries = r != NULL ? r->tries : 0;
    advance(n);
}

static void on_piece(struct node *n, const struct node_peer *from, struct transfer_message m)
{
    struct transfer *t = find(&n->transfers.incoming, from, m.id);
    if (t == NULL || m.position != t->bytes.len) {
        if (t != NULL && m.position > t->bytes.len && m.position + piece_bytes(n) == t->pulled_until) {
            t->pulled_until = t->bytes.len; /* The last piece in flight follows a gap, so all are pulled again. */
            advance(n);
        }
        return;
    }
    n->transfers.progress_ms = t->pulled_ms = n->now_ms;
    buf_append_slice(&t->bytes, m.rest);
    if (m.rest.len == 0) {
        request_again(n, t->req);
        transfer_free(t);
    } else if (t->bytes.len >= t->length) {
        struct peer_forward_reply whole = {.req = t->req, .status = t->status, .payload = buf_slice(&t->bytes)};
        request_on_forward_reply(n, &whole);
        end_incoming(n, t);
        n->transfers.check_ms = n->now_ms; /* The next transfer begins once this reply counts as client memory. */
    } else {
        advance(n);
    }
}

bool reply_transfers_delay(const struct node *n, const struct request *r)
{
    bool any = false;
    list_each (it, &n->transfers.incoming) {
        any |= transfer_of(it)->req == r->seq ||
               (r->not_ready && transfer_of(it)->peer == r->sent_to && busy_waited_ms(n, r->began_ms) < ABANDONED_MS);
    }
    return any && busy_waited_ms(n, n->transfers.progress_ms) < n->opt.request_timeout_ms;
}

/* --- Both sides */

void reply_transfer_receive(struct node *n, struct node_peer *from, const struct peer_forward_reply *message)
{
    struct reader r = reader_of(message->payload);
    struct transfer_message m = {.kind = message->status, .req = message->req, .id = reader_u64(&r)};
    m.position = reader_u64(&r);
    m.rest = slice_of(r.p, reader_left(&r));
    if (!r.ok || !peer_linked(from) ||
        (m.kind == FORWARD_OFFER && (m.rest.len != 1 || m.position == 0 || m.position > UINT32_MAX))) {
        metrics_refused(&n->metrics, REFUSED_ANSWER);
    } else if (m.kind == FORWARD_OFFER) {
        on_offer(n, from, m);
    } else if (m.kind == FORWARD_PULL) {
        on_pull(n, from, m);
    } else {
        on_piece(n, from, m);
    }
}

void reply_transfers_timers(struct node *n)
{
    struct reply_transfers *all = &n->transfers;
    list_each_safe (it, &all->outgoing) {
        struct transfer *t = transfer_of(it);
        if (peer_of(n, t) == NULL || busy_waited_ms(n, t->pulled_ms) > ABANDONED_MS) {
            transfer_free(t);
        }
    }
    advance(n);
    all->check_ms = list_empty(&all->incoming) && list_empty(&all->outgoing) ? UINT64_MAX : n->now_ms + POLL_MS;
}

void reply_transfers_init(struct reply_transfers *all)
{
    *all = (struct reply_transfers){.check_ms = UINT64_MAX};
    list_init(&all->outgoing);
    list_init(&all->incoming);
}

void reply_transfers_fini(struct reply_transfers *all)
{
    list_each_safe (it, &all->outgoing) {
        transfer_free(transfer_of(it));
    }
    list_each_safe (it, &all->incoming) {
        transfer_free(transfer_of(it));
    }
}
