/* Client connections (RESP and HTTP) on libuv: bytes to the node, replies back, back-pressure.
 *
 * Bytes are read into one buffer of the shell and handed to the node in place; only what the node leaves (an incomplete
 * command) is copied into the connection. Replies go out with one send, which is cheaper than libuv's write; what the socket does not take is queued. */
#include "io/security/certs.h"
#include "io/shell.h"

#include "utils/alloc.h"
#include "utils/assert.h"
#include "utils/hash.h"

#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

enum {
    LINGER_BYTES_MAX = 1024 * 1024,
    EFFECT_KEEP_BYTES = 128 * 1024,
    READ_BYTES_MIN = 4 * 1024,
    READ_SHARE = 4, /* One read from every client takes at most this fraction of CLIENT_MEMORY. */
    STALL_MS = 500, /* This is less than the time after which the client libraries leave a silent node. */
};

struct client_write {
    uv_write_t req;
    struct buf data;
};

static bool client_eq(const struct map_node *m, const void *key)
{
    return CONTAINER_OF(m, struct client, by_id)->id == *(const conn_id_t *)key;
}

static struct client *client_find(struct shell *s, conn_id_t id)
{
    struct client **recent = &s->recent[id % RECENT];
    if (*recent == NULL || (*recent)->id != id) {
        struct map_node *m = map_find(&s->clients, hash_u64(id), &id, client_eq);
        *recent = m != NULL ? CONTAINER_OF(m, struct client, by_id) : NULL;
    }
    return *recent;
}

static bool client_may_use_tls(const struct client *c)
{
    return c->shell->certs != NULL && !c->unix_socket;
}

/* Frees the input of a connection that ends. malloc would keep the pages resident, and after many evictions the process
 * would hold a multiple of CLIENT_MEMORY. */
static void input_discard(struct client *c)
{
    if (c->in.cap > READ_BYTES) {
        uintptr_t page = (uintptr_t)sysconf(_SC_PAGESIZE), skip = -(uintptr_t)c->in.ptr % page;
        madvise(c->in.ptr + skip, (c->in.cap - skip) / page * page, MADV_DONTNEED);
    }
    buf_fini(&c->in);
}

static void on_closed(uv_handle_t *h)
{
    struct client *c = h->data;
    input_discard(c);
    free(c);
}

/* The end comes with the client's, or with the node's second EF_CLOSE_CONN. */
static void on_shutdown(uv_shutdown_t *req, int status)
{
    struct client *c = req->handle->data;
    (void)status;
    c->shut = true;
    if (c->ended) {
        client_drop_soon(c);
    }
}

/* The connection is over: tells the node and frees it. Safe to call twice. */
void client_drop(struct client *c, bool tell)
{
    if (c->closing) {
        return;
    }
    struct shell *s = c->shell;
    c->closing = true;
    map_remove(&s->clients, &c->by_id);
    s->recent[c->id % RECENT] = NULL;
    s->n_clients--;
    s->n_spare[c->door] -= c->is_spare;
    list_remove(&c->teardown);
    client_unwatch(c);
    transport_fini(&c->transport);
    uv_close((uv_handle_t *)&c->tcp, on_closed);
    if (tell) {
        struct event ev = {.type = EV_CONN_CLOSED, .conn = c->id};
        shell_event(s, &ev);
    }
}

void client_drop_soon(struct client *c)
{
    if (c->closing || c->transport.handshake != NULL || !teardown_postponed(c, TEARDOWN_DROP)) {
        client_drop(c, true);
        return;
    }
    uv_read_stop((uv_stream_t *)&c->tcp);
    c->reading = false;
    c->lingering = true;
    input_discard(c);
}

/* A throttled client keeps what was read from it, so reads get smaller as clients get more. Within a long command
 * they grow again. */
static unsigned read_size(const struct client *c)
{
    uint64_t size = c->shell->client_memory / READ_SHARE / c->shell->n_clients;
    size = size > c->in.len ? size : c->in.len;
    return size < READ_BYTES_MIN ? READ_BYTES_MIN : size < READ_BYTES ? (unsigned)size : READ_BYTES;
}

static void on_alloc(uv_handle_t *h, size_t suggested, uv_buf_t *out)
{
    (void)suggested;
    struct client *c = h->data;
    unsigned size = read_size(c);
    if (c->in.len == 0 || !c->transport.plain) {
        *out = uv_buf_init((char *)c->shell->read_buf, size);
    } else {
        *out = uv_buf_init((char *)buf_reserve(&c->in, size), size);
    }
}

/* CLIENT_MEMORY counts the length of the input, so its buffer must not stay much larger than that. */
static void input_shrink(struct client *c)
{
    if (c->in.cap > READ_BYTES_MIN && (c->in.len == 0 || c->in.cap > 4 * (c->in.len + read_size(c)))) {
        struct buf rest = {0};
        buf_append_slice(&rest, buf_slice(&c->in));
        buf_swap(&rest, &c->in);
        buf_fini(&rest);
    }
}

static void client_deliver(struct client *c, slice_t data)
{
    struct event ev = {.type = EV_CONN_DATA, .conn = c->id, .data = data};
    shell_event(c->shell, &ev);
    if (c->closing || c->lingering) { /* it is freed later, by the loop */
        return;
    }
    syn_assert(ev.consumed <= data.len);
    if (data.ptr == c->in.ptr) {
        buf_consume(&c->in, ev.consumed);
    } else if (ev.consumed < data.len) {
        buf_append(&c->in, data.ptr + ev.consumed, data.len - ev.consumed);
    }
    input_shrink(c);
}

/* It sends nothing more. It may still read, as after `printf ... | nc`, or be gone. */
void client_ended(struct client *c)
{
    struct shell *s = c->shell;
    conn_id_t id = c->id;
    c->ended = true;
    c->reading = false;
    if (c->lingering) {
        if (c->shut) {
            client_drop_soon(c);
        }
        return;
    }
    if (teardown_postponed(c, TEARDOWN_EOF)) {
        return;
    }
    struct event ev = {.type = EV_CONN_ENDED, .conn = id};
    shell_event(s, &ev);
    c = client_find(s, id);
    if (c != NULL && ev.ok) {
        client_watch(c);
    }
    if (c != NULL && c->drained_unreported && c->writes == 0) {
        c->drained_unreported = false;
        buf_put_u64(&s->drained, id);
        clients_notify_drained(s);
    }
}

/* By TLS, or not known yet. */
static void client_unseal(struct client *c, slice_t sealed)
{
    struct shell *s = c->shell;
    conn_id_t id = c->id;
    if (c->transport.handshake != NULL) {
        handshake_bytes(&c->transport, sealed);
        return;
    }
    buf_clear(&s->plaintext);
    struct buf *plain = c->in.len > 0 ? &c->in : &s->plaintext;
    size_t before = plain->len;
    enum tls_state st = transport_decrypt(&c->transport, &c->tcp, sealed, plain);
    if (plain->len > before) {
        client_deliver(c, buf_slice(plain));
        c = client_find(s, id);
    }
    if (c == NULL || c->lingering || st == TLS_OPEN) {
        return;
    }
    uv_read_stop((uv_stream_t *)&c->tcp);
    if (st == TLS_PEER_CLOSED) {
        client_ended(c);
    } else {
        shell_refused(s, REFUSED_TLS, &c->tcp, false, tls_why(c->transport.tls));
        client_drop_soon(c);
    }
}

static void on_greeted(void *owner, const struct handshake_result *g);

/* What it can read, since it speaks the other way. */
static void client_refuse_speech(struct client *c, const char *resp, const char *http, const char *why)
{
    char text[512], body[256];
    int body_len = snprintf(body, sizeof body, "{\"error\":\"%s\",\"code\":\"ERR\",\"detail\":\"Correct the request.\"}", http);
    int len = c->door == DOOR_RESP ? snprintf(text, sizeof text, "-ERR %s\r\n", resp)
                                   : snprintf(text, sizeof text, "HTTP/1.1 400 Bad Request\r\nContent-Type: application/json\r\nContent-Length: %d\r\nConnection: close\r\n\r\n%s",
                                              body_len, body);
    shell_refused(c->shell, REFUSED_TLS_OR_PLAIN, &c->tcp, false, why);
    transport_write(&c->tcp, slice_of(text, (size_t)len));
    if (uv_shutdown(&c->shutdown, (uv_stream_t *)&c->tcp, on_shutdown) != 0) {
        client_drop(c, true);
        return;
    }
    c->lingering = true;
    buf_clear(&c->in);
    handshake_linger(c->shell, &c->transport, &c->tcp, c, on_greeted);
}

static void on_greeted(void *owner, const struct handshake_result *g)
{
    struct client *c = owner;
    struct shell *s = c->shell;
    conn_id_t id = c->id;
    if (g->outcome == HANDSHAKE_TLS_REQUIRED && g->early_data.len > 0) {
        client_refuse_speech(c, "this port speaks TLS: use rediss://, or redis-cli --tls", "this port speaks TLS: use https://", "it speaks without TLS (TLS_PLAIN=clients would let it)");
        return;
    }
    if (g->outcome != HANDSHAKE_PLAINTEXT && g->outcome != HANDSHAKE_TLS) {
        if (g->outcome == HANDSHAKE_REFUSED) {
            shell_refused(s, REFUSED_TLS, &c->tcp, false, g->why);
        }
        client_drop(c, true);
        return;
    }
    if (g->early_data.len > 0) {
        client_deliver(c, g->early_data);
        c = client_find(s, id);
    }
    if (c != NULL && g->eof && !c->lingering) {
        uv_read_stop((uv_stream_t *)&c->tcp);
        client_ended(c);
    }
}

/* Without TLS here only the first bytes are looked at: whoever begins a handshake would wait for its answer for ever. */
static bool client_begins_plain(struct client *c, slice_t bytes)
{
    if (bytes.ptr[0] == 0x16 && tls_detect(bytes) != TLS_DETECT_PLAIN) {
        client_refuse_speech(c, "this port speaks without TLS: use redis://", "this port speaks without TLS: use http://",
                             c->unix_socket ? "it uses TLS on UNIX_SOCKET" : "it speaks TLS, and TLS_CERT is not set here");
        return false;
    }
    c->transport.plain = true;
    return true;
}

/* Returns true if the client reset its connection while this node was frozen. Such a client has repeated its request at another node. The
 * kernel still delivers the first copy, which could overwrite what the client has written since. */
static bool client_left_during_stall(const struct client *c)
{
    struct pollfd p = {.fd = -1};
    return shell_now_ms(c->shell) - c->shell->read_ms >= STALL_MS && uv_fileno((const uv_handle_t *)&c->tcp, &p.fd) == 0 &&
           poll(&p, 1, 0) > 0 && (p.revents & POLLERR) != 0;
}

static void on_read(uv_stream_t *stream, ssize_t nread, const uv_buf_t *b)
{
    struct client *c = stream->data;
    if (nread == 0) {
        return;
    }
    if (nread == UV_EOF) {
        if (c->transport.handshake != NULL && !c->lingering) {
            handshake_eof(&c->transport);
        } else {
            client_ended(c);
        }
        return;
    }
    if (nread < 0 || client_left_during_stall(c)) {
        client_drop_soon(c);
        return;
    }
    if (c->lingering) {
        return;
    }
    if (!c->transport.plain) {
        slice_t bytes = slice_of(b->base, (size_t)nread);
        if (client_may_use_tls(c)) {
            client_unseal(c, bytes);
            return;
        }
        if (!client_begins_plain(c, bytes)) {
            return;
        }
    }
    if ((uint8_t *)b->base == c->shell->read_buf) {
        client_deliver(c, slice_of(b->base, (size_t)nread));
    } else {
        c->in.len += (size_t)nread;
        client_deliver(c, buf_slice(&c->in));
    }
}

static void client_read(struct client *c, bool on)
{
    on = on && !c->ended;
    if (on && !c->reading) {
        uv_read_start((uv_stream_t *)&c->tcp, on_alloc, on_read);
    } else if (!on && c->reading) {
        uv_read_stop((uv_stream_t *)&c->tcp);
    }
    c->reading = on;
}

static void on_refused(uv_handle_t *h)
{
    free(h->data);
}

/* Said as far as it fits into the socket's buffer; by TLS it would cost a handshake. */
static void client_refuse(struct client *c)
{
    static char full_resp[] = "-ERR max number of clients reached\r\n";
    static char full_http[] = "HTTP/1.1 503 Service Unavailable\r\nRetry-After: 1\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";
    char *text = c->door == DOOR_RESP ? full_resp : full_http;
    uv_buf_t b = uv_buf_init(text, (unsigned)strlen(text));
    if (client_may_use_tls(c)) {
        shell_refused(c->shell, REFUSED_CONNECTIONS, &c->tcp, false, "max number of clients reached");
        uv_close((uv_handle_t *)&c->tcp, on_refused);
        return;
    }
    uv_try_write((uv_stream_t *)&c->tcp, &b, 1);
    uv_close((uv_handle_t *)&c->tcp, on_refused);
    struct event ev = {.type = EV_CONN_REFUSED, .value = REFUSED_CONNECTIONS};
    shell_event(c->shell, &ev);
}

static void client_report_opened(struct client *c, int what)
{
    struct shell *s = c->shell;
    char remote[112], local[112];
    unsigned origin = what == LISTEN_SENTINEL ? CONN_SENTINEL_PORT : c->unix_socket ? CONN_UNIX_SOCKET : 0;
    origin |= c->is_spare ? CONN_SPARE : 0;
    transport_remote_address(&c->tcp, remote, sizeof remote);
    transport_local_address(&c->tcp, local, sizeof local);
    if (s->announces_outside && (c->unix_socket || subnets_contain_client(&s->subnets, remote, local, s->poll_ms))) {
        origin |= CONN_DIRECT;
    }
    struct event ev = {.type = EV_CONN_OPENED, .conn = c->id, .door = c->door, .value = origin, .text = remote, .data = slice_str(local)};
    shell_event(s, &ev);
}

static bool is_full(const struct shell *s)
{
    return s->n_clients - s->n_spare[DOOR_RESP] - s->n_spare[DOOR_HTTP] >= s->max_clients;
}

/* Lets the node close a client to make room, which must not be postponed. */
static void ask_for_room(struct shell *s, enum event_type type, enum door_kind door)
{
    s->teardown_budget += 2;
    shell_event(s, &(struct event){.type = type, .door = door});
}

void clients_accept(struct shell *s, int what, int take_fd)
{
    struct client *c = xcalloc(1, sizeof *c);
    c->shell = s;
    c->fd = take_fd;
    c->door = what == DOOR_HTTP ? DOOR_HTTP : DOOR_RESP;
    c->unix_socket = what == LISTEN_UNIX;
    list_init(&c->teardown);
    uv_tcp_init(&s->loop, &c->tcp);
    c->tcp.data = c;
    if (uv_tcp_open(&c->tcp, take_fd) != 0) {
        close(take_fd);
        uv_close((uv_handle_t *)&c->tcp, on_refused);
        return;
    }
    if (is_full(s)) {
        ask_for_room(s, EV_CONN_CROWDED, c->door);
    }
    c->is_spare = is_full(s);
    if (c->is_spare && what != LISTEN_SENTINEL && s->n_spare[c->door] == LIMIT_SPARE_CONNECTIONS) {
        ask_for_room(s, EV_CONN_NO_SPARE, c->door);
    }
    if (c->is_spare && (what == LISTEN_SENTINEL || s->n_spare[c->door] == LIMIT_SPARE_CONNECTIONS)) {
        client_refuse(c);
        return;
    }
    uv_tcp_nodelay(&c->tcp, 1);
    c->id = s->next_id++;
    map_insert(&s->clients, &c->by_id, hash_u64(c->id));
    s->n_clients++;
    s->n_spare[c->door] += c->is_spare;
    client_report_opened(c, what);
    if (client_may_use_tls(c)) {
        handshake_accept(s, &c->transport, &c->tcp, false, c, on_greeted);
    }
    client_read(c, true);
}

/* The node hears of all of them together, when the turn's effects are carried out. */
static void client_drained(struct client *c)
{
    /* The node must learn of the client's end first, or it would take the output for delivered. */
    c->drained_unreported = c->postponed & TEARDOWN_EOF;
    if (!c->drained_unreported) {
        buf_put_u64(&c->shell->drained, c->id);
    }
}

void clients_notify_drained(struct shell *s)
{
    if (s->drained.len > 0) {
        buf_swap(&s->drained, &s->drained_notifying);
        buf_clear(&s->drained);
        struct event ev = {.type = EV_CONN_DRAINED, .data = buf_slice(&s->drained_notifying)};
        shell_event(s, &ev);
    }
}

static void on_written(uv_write_t *req, int status)
{
    struct client_write *w = CONTAINER_OF(req, struct client_write, req);
    struct client *c = req->handle->data;
    buf_fini(&w->data);
    free(w);
    c->writes--;
    if (status < 0) {
        client_drop_soon(c);
    } else if (c->writes == 0) {
        client_drained(c);
        clients_notify_drained(c->shell);
    }
}

void clients_reply(struct shell *s, struct effect *e)
{
    struct client *c = client_find(s, e->conn);
    if (c == NULL || c->postponed & TEARDOWN_DROP) {
        return;
    }
    if (client_may_use_tls(c) && !c->transport.plain && !transport_encrypt(s, &c->transport, &e->data)) {
        client_drained(c);
        return;
    }
    size_t sent = 0;
    if (c->writes == 0 && c->tcp.write_queue_size == 0) { /* TLS queues writes of its own. */
        bool is_open = uv_is_writable((uv_stream_t *)&c->tcp);
        ssize_t n = is_open ? send(c->fd, e->data.ptr, e->data.len, MSG_NOSIGNAL) : 0;
        if (!is_open || (n < 0 && errno != EAGAIN && errno != EINTR && errno != ENOBUFS)) {
            client_drop_soon(c);
            return;
        }
        sent = n > 0 ? (size_t)n : 0;
    }
    if (sent == e->data.len) {
        if (e->data.cap > EFFECT_KEEP_BYTES) { /* the list of effects keeps its buffers */
            buf_fini(&e->data);
        }
        client_drained(c);
        return;
    }
    struct client_write *w = xcalloc(1, sizeof *w);
    buf_swap(&w->data, &e->data);
    uv_buf_t b = uv_buf_init((char *)w->data.ptr + sent, (unsigned)(w->data.len - sent));
    c->writes++;
    uv_write(&w->req, (uv_stream_t *)&c->tcp, &b, 1, on_written);
}

/* Our side ends after what was sent; what still comes is read and thrown away. Closing over unread bytes would reset the
 * connection, and the reset would take the last reply from the client (RFC 9112 section 9.6). */
void clients_close(struct shell *s, conn_id_t id)
{
    struct client *c = client_find(s, id);
    if (c == NULL) {
        return;
    }
    if (c->transport.handshake != NULL && !c->lingering) {
        client_drop(c, true);
        return;
    }
    if (c->lingering || c->postponed & TEARDOWN_SHUTDOWN) {
        client_drop_soon(c);
        return;
    }
    if (teardown_postponed(c, TEARDOWN_SHUTDOWN)) {
        return;
    }
    transport_shutdown(&c->transport, &c->tcp);
    bool much = uv_stream_get_write_queue_size((uv_stream_t *)&c->tcp) >= LINGER_BYTES_MAX;
    if (much || uv_shutdown(&c->shutdown, (uv_stream_t *)&c->tcp, on_shutdown) != 0) {
        client_drop(c, true);
        return;
    }
    c->lingering = true;
    input_discard(c);
    client_read(c, true);
}

void clients_pause(struct shell *s, conn_id_t id)
{
    struct client *c = client_find(s, id);
    if (c != NULL && !c->lingering) {
        client_read(c, false);
    }
}

/* What was left over is offered again at once: no new byte may ever come. */
void clients_resume(struct shell *s, conn_id_t id)
{
    struct client *c = client_find(s, id);
    if (c == NULL || c->lingering) {
        return;
    }
    client_read(c, true);
    if (c->in.len > 0) {
        client_deliver(c, buf_slice(&c->in));
    }
}

void clients_close_all(struct shell *s)
{
    struct map_node *m;
    while ((m = map_first(&s->clients)) != NULL) {
        client_drop(CONTAINER_OF(m, struct client, by_id), false);
    }
}
