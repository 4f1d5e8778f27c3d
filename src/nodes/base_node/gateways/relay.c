/* Implements relay.h. Channels are sent from and freed only at the end of a turn, so that handling a frame may close
 * any link. */
#include "nodes/base_node/gateways/relay.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/base_node/peers/hello.h"
#include "nodes/node_state.h"
#include "utils/alloc.h"
#include "utils/hash.h"

enum {
    PIECE_BYTES = RELAY_WINDOW_BYTES / 4,
    CHANNELS_MAX = 2 * LIMIT_GATEWAYS,
    /* The driver applies the same three bounds to direct links. */
    FRAME_BYTES_MAX = 2 * LIMIT_FRAME_BYTES,
    UNSENT_BYTES_MAX = 64 * 1024 * 1024,
    ALL_UNSENT_BYTES_MAX = 256 * 1024 * 1024,
};

struct channel_key {
    link_id_t carrier;
    node_id_t gateway, member;
};

struct relay_channel {
    struct map_node by_key;
    struct list in_all;
    struct channel_key key;
    uint64_t number;              /* The gateway numbers its relayed links. */
    struct link *carrier;         /* This is NULL once the carrier has closed. */
    link_id_t link;               /* At either end, this is the relayed link. */
    struct relay_channel *onward; /* At the relay, this is the channel on the other carrier. */
    struct stream_window sent, received;
    uint64_t consumed; /* The number of received bytes that take no room in the window any more. */
    struct buf in, out;
    size_t out_at; /* The bytes of `out` before this offset have been sent. */
    bool owes_open, owes_acknowledgement, is_closed;
};

/* --- Channels */

static uint64_t key_hash(struct channel_key key)
{
    return hash_u64(hash_u64(key.carrier) ^ ((uint64_t)key.gateway << 32 | key.member));
}

static bool has_key(const struct map_node *m, const void *key)
{
    return memcmp(&CONTAINER_OF(m, struct relay_channel, by_key)->key, key, sizeof(struct channel_key)) == 0;
}

static struct relay_channel *channel_find(struct node *n, struct channel_key key)
{
    struct map_node *m = map_find(&n->relay->by_key, key_hash(key), &key, has_key);
    return m != NULL ? CONTAINER_OF(m, struct relay_channel, by_key) : NULL;
}

static struct relay_channel *channel_at(struct list *it)
{
    return CONTAINER_OF(it, struct relay_channel, in_all);
}

/* Returns NULL if the key is in use, or the node has too many channels. */
static struct relay_channel *channel_new(struct node *n, struct channel_key key, uint64_t number)
{
    if (n->relay->by_key.count >= CHANNELS_MAX || channel_find(n, key) != NULL) {
        return NULL;
    }
    struct relay_channel *c = xmalloc(sizeof *c);
    *c = (struct relay_channel){.key = key, .number = number, .carrier = link_find(n, key.carrier)};
    map_insert(&n->relay->by_key, &c->by_key, key_hash(key));
    list_push_back(&n->relay->channels, &c->in_all);
    return c;
}

static void channel_close(struct node *n, struct relay_channel *c)
{
    c->is_closed = true;
    if (c->onward != NULL) {
        c->onward->is_closed = true;
    } else {
        links_down(n, c->link);
    }
}

static void channel_free(struct relay *r, struct relay_channel *take_c)
{
    map_remove(&r->by_key, &take_c->by_key);
    list_remove(&take_c->in_all);
    buf_fini(&take_c->in);
    buf_fini(&take_c->out);
    free(take_c);
}

struct relay *relay_new(void)
{
    struct relay *r = xcalloc(1, sizeof *r);
    map_init(&r->by_key);
    list_init(&r->channels);
    return r;
}

void relay_free(struct relay *take_r)
{
    list_each_safe (it, &take_r->channels) {
        channel_free(take_r, channel_at(it));
    }
    map_fini(&take_r->by_key);
    free(take_r);
}

void relay_on_link_down(struct node *n, const struct link *l)
{
    if (l->channel != NULL) {
        l->channel->is_closed = true;
        return;
    }
    list_each (it, &n->relay->channels) {
        if (channel_at(it)->carrier == l) {
            channel_at(it)->carrier = NULL;
            channel_close(n, channel_at(it));
        }
    }
}

/* --- Sending */

/* Every message acknowledges what has arrived, both on its channel and on the whole carrier. */
static void send_message(struct node *n, struct relay_channel *c, enum relay_type type, slice_t bytes)
{
    struct link *carrier = c->carrier;
    if (carrier == NULL) {
        return;
    }
    c->received.acknowledged = c->consumed;
    carrier->relayed_in.acknowledged = carrier->relayed_in.total;
    c->owes_open = c->owes_acknowledgement = false;
    struct buf op = {0};
    buf_put_u8(&op, SERVICE_ADMIN);
    buf_put_u8(&op, ADMIN_RELAY);
    buf_put_u8(&op, (uint8_t)type);
    buf_put_u32(&op, c->key.gateway);
    buf_put_u32(&op, c->key.member);
    buf_put_u64(&op, c->number);
    buf_put_u64(&op, carrier->relayed_out.total);
    buf_put_u64(&op, carrier->relayed_in.acknowledged);
    buf_put_u64(&op, c->sent.total);
    buf_put_u64(&op, c->received.acknowledged);
    buf_append_slice(&op, bytes);
    admin_notify(n, requester_by_id(n, carrier->peer), 0, buf_slice(&op));
    buf_fini(&op);
}

/* Returns how many of `bytes` further bytes fit into a window. */
static size_t fit(struct stream_window window, size_t bytes)
{
    size_t room = RELAY_WINDOW_BYTES - (window.total - window.acknowledged);
    return bytes < room ? bytes : room;
}

static size_t unsent_bytes(const struct relay_channel *c)
{
    return c->out.len - c->out_at;
}

/* Returns false if nothing could be sent. */
static bool send_piece(struct node *n, struct relay_channel *c)
{
    size_t len = unsent_bytes(c) < PIECE_BYTES ? unsent_bytes(c) : PIECE_BYTES;
    len = c->carrier != NULL ? fit(c->carrier->relayed_out, fit(c->sent, len)) : 0;
    if (len == 0) {
        return false;
    }
    c->sent.total += len;
    c->carrier->relayed_out.total += len;
    send_message(n, c, RELAY_DATA, slice_of(c->out.ptr + c->out_at, len));
    c->out_at += len;
    if (c->out_at >= c->out.len / 2) {
        buf_consume(&c->out, c->out_at);
        c->out_at = 0;
    }
    if (c->out.len == 0) {
        buf_fini(&c->out);
    }
    if (c->onward != NULL) {
        c->onward->consumed = c->sent.total;
    }
    return true;
}

/* Lets the channels take turns until none can send. Returns the total of their unsent bytes. */
static size_t send_pieces(struct node *n)
{
    struct list *all = &n->relay->channels;
    size_t unsent = 0;
    for (struct list *done = all; done->next != all;) {
        struct relay_channel *c = channel_at(done->next);
        if (c->owes_open) {
            send_message(n, c, RELAY_OPEN, SLICE_NONE);
        }
        if (send_piece(n, c)) {
            list_remove(&c->in_all);
            list_push_back(all, &c->in_all);
        } else {
            unsent += unsent_bytes(c);
            done = done->next;
        }
    }
    return unsent;
}

bool relay_flush(struct node *n)
{
    size_t count = n->relay->by_key.count, unsent = send_pieces(n);
    list_each_safe (it, &n->relay->channels) {
        struct relay_channel *c = channel_at(it);
        bool is_full =
            unsent_bytes(c) > UNSENT_BYTES_MAX || (unsent > ALL_UNSENT_BYTES_MAX && unsent_bytes(c) * count >= unsent);
        if (is_full && c->link != 0 && !c->is_closed) {
            link_close(n, link_find(n, c->link), "it reads too slowly");
        }
        if (c->is_closed) {
            send_message(n, c, RELAY_CLOSE, SLICE_NONE);
            channel_free(n->relay, c);
        } else if (c->owes_acknowledgement || c->consumed - c->received.acknowledged >= PIECE_BYTES ||
                   c->carrier->relayed_in.total - c->carrier->relayed_in.acknowledged >= PIECE_BYTES) {
            send_message(n, c, RELAY_DATA, SLICE_NONE);
        }
    }
    return count > 0;
}

struct buf *relay_output(const struct link *l)
{
    return &l->channel->out;
}

/* --- Opening */

bool relay_can_use(const struct node_peer *p)
{
    return p != NULL && peer_linked(p) && !link_is_relayed(p->link);
}

/* Makes the channel one end of a link. A member accepts only the HELLO of the channel's gateway on it. */
static struct link *attach_link(struct node *n, struct relay_channel *c)
{
    bool dials = n->opt.is_gateway;
    c->link = RELAYED_LINK_MIN + n->relay->links_opened++;
    /* The relay has checked both certificates. The member only needs to know whether the gateway has shown one. */
    struct link *l = link_add(n, c->link, dials ? c->key.member : 0, dials ? NULL : c->carrier->cert_names);
    l->channel = c;
    l->of_gateway = true;
    l->peer = dials ? c->key.member : c->key.gateway;
    return l;
}

link_id_t relay_open(struct node *n, struct node_peer *via, node_id_t member)
{
    struct channel_key key = {via->link, n->opt.self, member};
    struct relay_channel *c = channel_new(n, key, n->relay->links_opened);
    if (c == NULL) {
        return 0;
    }
    c->owes_open = true;
    hello_send(n, attach_link(n, c), NULL);
    return c->link;
}

/* Continues a gateway's channel towards its member, or closes it. Either both carriers use TLS or neither does, so that
 * what each end demands of its own carrier holds for the whole path. */
static void extend(struct node *n, struct relay_channel *c)
{
    const struct node_peer *to = node_peer_of(n, c->key.member);
    if (relay_can_use(to) && (link_find(n, to->link)->cert_names == NULL) == (c->carrier->cert_names == NULL)) {
        c->onward = channel_new(n, (struct channel_key){to->link, c->key.gateway, c->key.member}, c->number);
    }
    c->is_closed = c->onward == NULL;
    if (c->onward != NULL) {
        c->onward->onward = c;
        c->onward->owes_open = true;
    }
}

/* Returns NULL if the channel is refused. One that comes from a member must end here, which allows only one relay. */
static struct relay_channel *accept_channel(struct node *n, const struct node_peer *from, struct channel_key key,
                                            uint64_t number)
{
    bool passes = key.gateway == from->member.id, ends = gateway_of(from) == NULL && key.member == n->opt.self;
    bool allowed =
        !n->opt.is_gateway && id_is_gateway(key.gateway) && (ends || (passes && node_peer_of(n, key.member) != NULL));
    struct relay_channel *c = allowed ? channel_new(n, key, number) : NULL;
    if (c == NULL) {
        return NULL;
    }
    c->owes_acknowledgement = true;
    if (passes) {
        extend(n, c);
    } else {
        attach_link(n, c);
    }
    return c;
}

/* --- Receiving */

/* Does for a relayed link what the driver does with the bytes from a socket. */
static void deliver(struct node *n, struct relay_channel *c, slice_t bytes)
{
    buf_append_slice(&c->in, bytes);
    c->consumed = c->received.total;
    size_t at = 0, used;
    for (enum frame_status status = FRAME_OK; status == FRAME_OK && !c->is_closed;) {
        uint32_t bytes_max = link_find(n, c->link)->hello_seen ? FRAME_BYTES_MAX : LIMIT_PREAUTH_BYTES;
        slice_t body;
        const char *why = NULL;
        status = frame_split(slice_of(c->in.ptr + at, c->in.len - at), bytes_max, &body, &used, &why);
        if (status == FRAME_OK) {
            links_frame(n, c->link, body);
            at += used;
        } else if (status == FRAME_BAD) {
            links_no_frame(n, c->link, why);
        }
    }
    if (at == 0) {
        links_partial_frame(n, c->link);
    } else if (at < c->in.len) {
        buf_consume(&c->in, at);
    } else {
        buf_fini(&c->in);
    }
}

/* A blocked member's driver sends BUSY frames only on its sockets, so the relay repeats them to the gateway. */
static void note_busy(struct node *n, const struct relay_channel *c, uint64_t elapsed_ms)
{
    struct node_peer *p = requester_by_id(n, n->opt.is_gateway ? c->key.member : c->key.gateway);
    if (c->onward != NULL) {
        uint8_t elapsed[sizeof elapsed_ms];
        le64_put(elapsed, elapsed_ms);
        send_message(n, c->onward, RELAY_BUSY, slice_of(elapsed, sizeof elapsed));
    } else if (p != NULL && p->link == c->link) {
        p->heard_ms = n->now_ms;
        if (n->opt.is_gateway) {
            busy_on_frame(n, p, &(struct busy_frame){.elapsed_ms = elapsed_ms});
        }
    }
}

void relay_on_busy(struct node *n, const struct link *carrier, uint64_t elapsed_ms)
{
    list_each (it, &n->relay->channels) {
        if (channel_at(it)->carrier == carrier && !channel_at(it)->is_closed) {
            note_busy(n, channel_at(it), elapsed_ms);
        }
    }
}

/* Returns false if the position is one that the peer cannot have reached. */
static bool acknowledge(struct stream_window *window, uint64_t position)
{
    bool is_valid = position >= window->acknowledged && position <= window->total;
    window->acknowledged = is_valid ? position : window->acknowledged;
    return is_valid;
}

/* Handles the rest of a message for an open channel. Returns false if the channel must close. */
static bool channel_receive(struct node *n, struct relay_channel *c, uint8_t type, struct reader *r)
{
    uint64_t total = reader_u64(r), acknowledged = reader_u64(r);
    uint64_t elapsed_ms = type == RELAY_BUSY ? reader_u64(r) : 0;
    slice_t bytes = reader_take(r, reader_left(r));
    if (!r->ok || !acknowledge(&c->sent, acknowledged) || total != c->received.total + bytes.len ||
        fit(c->received, bytes.len) < bytes.len) {
        return false;
    }
    c->received.total = total;
    if (type == RELAY_BUSY && n->opt.is_gateway) {
        note_busy(n, c, elapsed_ms);
    } else if (c->onward != NULL) {
        buf_append_slice(&c->onward->out, bytes);
    } else if (bytes.len > 0) {
        deliver(n, c, bytes);
    }
    return type != RELAY_CLOSE;
}

bool relay_receive(struct node *n, struct node_peer *from, struct reader *r)
{
    uint8_t type = reader_u8(r);
    struct channel_key key = {.carrier = from->link, .gateway = reader_u32(r)};
    key.member = reader_u32(r);
    uint64_t number = reader_u64(r), total = reader_u64(r), acknowledged = reader_u64(r);
    struct link *carrier = link_find(n, from->link);
    if (!r->ok || type > RELAY_CLOSE || !relay_can_use(from) || !acknowledge(&carrier->relayed_out, acknowledged)) {
        return false;
    }
    carrier->relayed_in.total = total;
    struct relay_channel *c = channel_find(n, key);
    if (type == RELAY_OPEN) {
        if (c != NULL) {
            channel_close(n, c);
        }
        c = accept_channel(n, from, key, number);
    }
    if (c != NULL && c->number == number) {
        if (!c->is_closed && !channel_receive(n, c, type, r)) {
            channel_close(n, c);
        }
    } else if (type != RELAY_CLOSE) {
        send_message(n, &(struct relay_channel){.key = key, .number = number, .carrier = carrier}, RELAY_CLOSE,
                     SLICE_NONE);
    }
    return true;
}
