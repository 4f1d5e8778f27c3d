/* Links to peers on libuv: accepting (peer_dial.c has the other way), cutting the stream into frames, sending what a turn has for a peer at once. */
#include "io/certs.h"
#include "io/node_keys.h"
#include "io/shell.h"

#include "utils/assert.h"
#include "utils/hash.h"
#include "utils/limits.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

enum { LINK_QUEUE_BYTES_MAX = 64 * 1024 * 1024, KEYS_READ_MS = 1000 };

struct link_write {
    uv_write_t req;
    struct buf data;
};

static bool link_eq(const struct map_node *m, const void *key)
{
    return CONTAINER_OF(m, struct peer_link, by_id)->id == *(const link_id_t *)key;
}

static struct peer_link *link_find(struct shell *s, link_id_t id)
{
    struct map_node *m = map_find(&s->links, hash_u64(id), &id, link_eq);
    return m != NULL ? CONTAINER_OF(m, struct peer_link, by_id) : NULL;
}

static void on_closed(uv_handle_t *h)
{
    struct peer_link *l = h->data;
    buf_fini(&l->in);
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
        map_remove(&s->links, &l->by_id);
    }
    link_id_t id = l->id;
    node_id_t peer = l->peer;
    transport_shutdown(&l->transport, &l->tcp);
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
        l->authenticated = l->authenticated || ev.ok;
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
    enum tls_state st = transport_decrypt(&l->transport, &l->tcp, sealed, &l->in);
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
    if (s->keys == NULL || now - s->keys_read_ms < KEYS_READ_MS) {
        return;
    }
    s->keys_read_ms = now;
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
    uv_os_fd_t fd;
    if (uv_fileno((uv_handle_t *)&l->tcp, &fd) == 0) {
        shell_tune(fd);
    }
    l->up = true;
    l->id = s->next_id++;
    map_insert(&s->links, &l->by_id, hash_u64(l->id));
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
    struct peer_link *l = calloc(1, sizeof *l);
    syn_assert(l != NULL);
    l->shell = s;
    l->peer = peer;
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

static void on_written(uv_write_t *req, int status)
{
    struct link_write *w = CONTAINER_OF(req, struct link_write, req);
    struct peer_link *l = req->handle->data;
    buf_fini(&w->data);
    free(w);
    if (status < 0) {
        link_drop(l, true);
    }
}

void peers_send(struct shell *s, struct effect *e)
{
    struct peer_link *l = link_find(s, e->link);
    if (l == NULL) {
        return;
    }
    if (!l->transport.plain && !transport_encrypt(s, &l->transport, &e->data)) {
        return;
    }
    uv_stream_t *stream = (uv_stream_t *)&l->tcp;
    size_t sent = 0;
    if (uv_stream_get_write_queue_size(stream) == 0) {
        uv_buf_t b = uv_buf_init((char *)e->data.ptr, (unsigned)e->data.len);
        int n = uv_try_write(stream, &b, 1);
        if (n < 0 && n != UV_EAGAIN) {
            link_drop(l, true);
            return;
        }
        sent = n > 0 ? (size_t)n : 0;
    } else if (uv_stream_get_write_queue_size(stream) > LINK_QUEUE_BYTES_MAX) {
        shell_log(s, LOG_WARN, ABOUT(LINK_REFUSED), "a peer reads too slowly: closing its link");
        link_drop(l, true);
        return;
    }
    if (sent < e->data.len) {
        struct link_write *w = calloc(1, sizeof *w);
        syn_assert(w != NULL);
        buf_append(&w->data, e->data.ptr + sent, e->data.len - sent);
        uv_buf_t b = uv_buf_init((char *)w->data.ptr, (unsigned)w->data.len);
        uv_write(&w->req, stream, &b, 1, on_written);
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
