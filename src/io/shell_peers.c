/* Links to peers on libuv: accepting (peer_dial.c has the other way), cutting the stream into frames, sending what a turn has for a peer at once. */
#include "io/security/certs.h"
#include "io/security/node_keys.h"
#include "io/shell.h"
#include "io/network/gateway_output.h"

#include "utils/alloc.h"
#include "utils/hash.h"
#include "utils/limits.h"

#include <errno.h>
#include <stdlib.h>
#include <unistd.h>

enum { LINK_QUEUE_BYTES_MAX = 64 * 1024 * 1024, KEYS_READ_MS = 1000 };

enum { WRITE_RETRY_MS = 1, KEEP_BYTES = 128 * 1024 };

static bool link_eq(const struct map_node *m, const void *key)
{
    return CONTAINER_OF(m, struct peer_link, by_id)->id == *(const link_id_t *)key;
}

static struct peer_link *link_find(struct shell *s, link_id_t id)
{
    uv_mutex_lock(&s->monitor.mutex); /* A lookup also advances a resize of the map. */
    struct map_node *m = map_find(&s->links, hash_u64(id), &id, link_eq);
    uv_mutex_unlock(&s->monitor.mutex);
    return m != NULL ? CONTAINER_OF(m, struct peer_link, by_id) : NULL;
}

static void on_closed(uv_handle_t *h)
{
    struct peer_link *l = h->data;
    buf_fini(&l->in);
    buf_fini(&l->out);
    free(l);
}

/* why: frame_split's reason, or NULL when the connection ended by itself. */
static void link_end(struct peer_link *l, bool tell, const char *why)
{
    if (l->closing) {
        return;
    }
    struct shell *s = l->shell;
    l->closing = true;
    if (l->up) {
        uv_mutex_lock(&s->monitor.mutex);
        map_remove(&s->links, &l->by_id);
        uv_mutex_unlock(&s->monitor.mutex);
    }
    if (l->authenticated) {
        s->keys_due_ms = 0; /* The member may be restarting with a new key, which takes far less than KEYS_READ_MS. */
    }
    link_id_t id = l->id;
    node_id_t peer = l->peer;
    if (l->out.len == 0) { /* Otherwise the alert could land in the middle of a TLS record. */
        transport_shutdown(&l->transport, &l->tcp);
    }
    transport_fini(&l->transport);
    uv_close((uv_handle_t *)&l->tcp, on_closed);
    if (tell) {
        struct event ev = {.type = why != NULL ? EV_LINK_BAD : EV_LINK_DOWN, .link = id, .peer = peer, .text = why};
        shell_event(s, &ev);
    }
}

void link_end_quietly(struct peer_link *l)
{
    link_end(l, false, NULL);
}

static void link_drop(struct peer_link *l, bool tell)
{
    link_end(l, tell, NULL);
}

/* Writes as much of the link's output as its socket takes. Returns false if the connection is broken. The caller holds the monitor's mutex. */
static bool link_write(struct peer_link *l)
{
    ssize_t n = l->out.len > 0 ? send(l->fd, l->out.ptr + l->out_sent, l->out.len - l->out_sent, MSG_NOSIGNAL) : 0;
    if (n <= 0) {
        return n == 0 || errno == EAGAIN || errno == EINTR;
    }
    l->out_sent += (size_t)n;
    if (l->out_sent >= l->out.len / 2) {
        buf_consume(&l->out, l->out_sent);
        l->out_sent = 0;
    }
    if (l->out.len == 0 && l->out.cap > KEEP_BYTES) {
        buf_fini(&l->out);
    }
    return true;
}

/* Appends frames to the link's output, and may take their buffer. The caller holds the monitor's mutex. */
static void link_queue(struct peer_link *l, struct buf *frames)
{
    if (l->transport.plain && l->out.len == 0) {
        buf_swap(&l->out, frames);
    } else if (l->transport.plain) {
        buf_append_slice(&l->out, buf_slice(frames));
    } else if (tls_state(l->transport.tls) != TLS_FAILED) {
        tls_encrypt(l->transport.tls, buf_slice(frames), &l->out);
    }
}

static void on_write_retry(uv_timer_t *timer);

/* Like link_write on the event loop's thread, which tries again soon if some output is left. */
static bool link_flush(struct peer_link *l)
{
    bool handshake_queued = uv_stream_get_write_queue_size((uv_stream_t *)&l->tcp) > 0;
    bool ok = handshake_queued || link_write(l);
    if (l->out.len > 0 && !uv_is_active((uv_handle_t *)&l->shell->links_timer)) {
        uv_timer_start(&l->shell->links_timer, on_write_retry, WRITE_RETRY_MS, 0);
    }
    return ok;
}

static void on_write_retry(uv_timer_t *timer)
{
    struct shell *s = timer->data;
    uv_mutex_lock(&s->monitor.mutex);
    for (struct map_node *m = map_first(&s->links); m != NULL; m = map_next(&s->links, m)) {
        link_flush(CONTAINER_OF(m, struct peer_link, by_id)); /* The read callback reports a broken connection. */
    }
    uv_mutex_unlock(&s->monitor.mutex);
}

static void on_alloc(uv_handle_t *h, size_t suggested, uv_buf_t *out)
{
    (void)suggested;
    struct peer_link *l = h->data;
    *out = uv_buf_init(l->transport.plain ? (char *)buf_reserve(&l->in, READ_BYTES) : (char *)l->shell->read_buf, READ_BYTES);
}

static void link_frames(struct peer_link *l)
{
    struct shell *s = l->shell;
    link_id_t id = l->id;
    size_t at = 0;
    if (!l->begun && s->certs == NULL) {
        enum tls_detection first = tls_detect(buf_slice(&l->in));
        if (first == TLS_DETECT_TLS) {
            shell_refused(s, REFUSED_TLS_OR_PLAIN, &l->tcp, true, "it speaks TLS, and TLS_CERT is not set here");
            link_drop(l, true);
            return;
        }
        l->begun = first == TLS_DETECT_PLAIN;
    }
    while (at < l->in.len) {
        slice_t body;
        size_t used;
        const char *reason = NULL;
        enum frame_status st =
            frame_split(slice_of(l->in.ptr + at, l->in.len - at), l->authenticated ? s->frame_bytes_max : LIMIT_PREAUTH_BYTES, &body, &used, &reason);
        if (st == FRAME_MORE) {
            break;
        }
        if (st == FRAME_BAD) {
            link_end(l, true, reason);
            return;
        }
        struct event ev = {.type = EV_LINK_FRAME, .link = id, .data = body};
        shell_event(s, &ev);
        if (link_find(s, id) == NULL) {
            return;
        }
        l->from_gateway = l->authenticated ? l->from_gateway : node_link_is_gateway(s->node, id);
        l->authenticated = l->authenticated || ev.ok;
        if (!l->takes_busy_frames && node_busy_link(s->node, id, &l->busy_mac)) {
            uv_mutex_lock(&s->monitor.mutex);
            l->takes_busy_frames = true;
            uv_mutex_unlock(&s->monitor.mutex);
        }
        at += used;
    }
    buf_consume(&l->in, at);
    if (at == 0) {
        struct event ev = {.type = EV_LINK_PART, .link = id};
        shell_event(s, &ev);
    }
}

static void link_unseal(struct peer_link *l, slice_t sealed)
{
    if (l->transport.handshake != NULL) {
        handshake_bytes(&l->transport, sealed);
        return;
    }
    struct shell *s = l->shell;
    link_id_t id = l->id;
    size_t before = l->in.len;
    uv_mutex_lock(&s->monitor.mutex);
    enum tls_state st = tls_decrypt(l->transport.tls, sealed, &l->in, &l->out);
    link_flush(l);
    uv_mutex_unlock(&s->monitor.mutex);
    if (st == TLS_FAILED) {
        shell_refused(s, REFUSED_TLS, &l->tcp, true, tls_why(l->transport.tls));
    }
    if (l->in.len > before) {
        link_frames(l);
    }
    if (st != TLS_OPEN && (l = link_find(s, id)) != NULL) {
        link_drop(l, true);
    }
}

static void on_read(uv_stream_t *stream, ssize_t nread, const uv_buf_t *b)
{
    struct peer_link *l = stream->data;
    if (nread < 0 && l->transport.handshake != NULL) {
        handshake_eof(&l->transport);
    } else if (nread < 0) {
        link_drop(l, true);
    } else if (nread > 0 && !l->transport.plain) {
        link_unseal(l, slice_of(b->base, (size_t)nread));
    } else if (nread > 0) {
        l->in.len += (size_t)nread;
        link_frames(l);
    }
}

/* A peer that opens a link may have a new key, whose public half somebody has copied here meanwhile. */
static void read_keys(struct shell *s)
{
    uint64_t now = shell_now_ms(s);
    if (s->keys == NULL || now < s->keys_due_ms) {
        return;
    }
    s->keys_due_ms = now + KEYS_READ_MS;
    if (node_keys_refresh(s->config, s->keys)) {
        shell_log(s, LOG_INFO, ABOUT(SETTINGS), "PEER_KEYS: public keys have changed, the new ones count");
    }
}

void link_read(struct peer_link *l)
{
    uv_read_start((uv_stream_t *)&l->tcp, on_alloc, on_read);
}

void link_up(struct peer_link *l, slice_t first)
{
    struct shell *s = l->shell;
    struct buf names = {0};
    read_keys(s);
    uv_tcp_nodelay(&l->tcp, 1);
    if (uv_fileno((uv_handle_t *)&l->tcp, &l->fd) == 0) {
        shell_tune(l->fd);
    }
    l->up = true;
    l->id = s->next_id++;
    uv_mutex_lock(&s->monitor.mutex);
    map_insert(&s->links, &l->by_id, hash_u64(l->id));
    uv_mutex_unlock(&s->monitor.mutex);
    if (l->transport.tls == NULL) {
        l->transport.plain = true;
    } else {
        tls_peer_names(l->transport.tls, &names);
        buf_put_u8(&names, 0);
    }
    link_read(l);
    link_id_t id = l->id;
    struct event ev = {.type = EV_LINK_UP, .link = id, .peer = l->peer, .text = (const char *)names.ptr};
    shell_event(s, &ev);
    buf_fini(&names);
    if (first.len > 0 && link_find(s, id) != NULL) {
        buf_append_slice(&l->in, first);
        link_frames(l);
    }
}

struct peer_link *link_new(struct shell *s, node_id_t peer)
{
    struct peer_link *l = xcalloc(1, sizeof *l);
    l->shell = s;
    l->peer = peer;
    l->fd = -1;
    uv_tcp_init(&s->loop, &l->tcp);
    l->tcp.data = l;
    return l;
}

static void on_greeted(void *owner, const struct handshake_result *g)
{
    struct peer_link *l = owner;
    if (g->outcome == HANDSHAKE_PLAINTEXT || g->outcome == HANDSHAKE_TLS) {
        link_up(l, g->early_data);
        return;
    }
    if (g->outcome == HANDSHAKE_REFUSED) {
        shell_refused(l->shell, REFUSED_TLS, &l->tcp, true, g->why);
    } else if (g->early_data.len > 0) {
        shell_refused(l->shell, REFUSED_TLS_OR_PLAIN, &l->tcp, true, "it speaks without TLS: set its TLS_CERT, or TLS_PLAIN=peers here until it has one");
    }
    link_drop(l, false);
}

void peers_accept(struct shell *s, int take_fd)
{
    struct peer_link *l = link_new(s, 0);
    if (uv_tcp_open(&l->tcp, take_fd) != 0) {
        close(take_fd);
        link_drop(l, false);
        return;
    }
    if (s->certs != NULL) {
        handshake_accept(s, &l->transport, &l->tcp, true, l, on_greeted);
        link_read(l);
    } else {
        link_up(l, SLICE_NONE);
    }
}

void peers_send(struct shell *s, struct effect *e)
{
    struct peer_link *l = link_find(s, e->link);
    if (l == NULL) {
        return;
    }
    uv_mutex_lock(&s->monitor.mutex);
    bool full = l->out.len - l->out_sent > LINK_QUEUE_BYTES_MAX || gateway_output_is_full(l);
    link_queue(l, &e->data);
    bool ok = !full && link_flush(l);
    uv_mutex_unlock(&s->monitor.mutex);
    if (full) {
        shell_log(s, LOG_WARN, ABOUT(LINK_REFUSED), "a peer reads too slowly: closing its link");
    }
    if (!ok) {
        link_drop(l, true);
    }
}

void peers_send_busy(struct shell *s, const struct busy_frame *f)
{
    for (struct map_node *m = map_first(&s->links); m != NULL; m = map_next(&s->links, m)) {
        struct peer_link *l = CONTAINER_OF(m, struct peer_link, by_id);
        if (l->takes_busy_frames && link_write(l) && l->out.len == 0) {
            struct buf frame = {0};
            busy_frame_put(&frame, f, &l->busy_mac);
            link_queue(l, &frame);
            link_write(l);
            buf_fini(&frame);
        }
    }
}

void peers_close(struct shell *s, link_id_t id)
{
    struct peer_link *l = link_find(s, id);
    if (l != NULL) {
        link_drop(l, false);
    }
}

void peers_close_all(struct shell *s)
{
    struct map_node *m;
    while ((m = map_first(&s->links)) != NULL) {
        link_drop(CONTAINER_OF(m, struct peer_link, by_id), false);
    }
    dials_cancel_all(s);
    handshakes_cancel_all(s);
}
