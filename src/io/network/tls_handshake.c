/* Handles new connections until it is known whether they use TLS, and until their handshake is complete (transport.h).
 *
 * Each handshake needs an expensive signature, and after a restart a thousand clients may connect at once. Incoming
 * bytes are therefore buffered when they arrive, and each loop iteration processes them for about ROUND_MS, so that
 * elections and other clients are not delayed. A connection that is too slow or sends too much is refused. */
#include "io/security/certs.h"
#include "io/shell.h"

#include "utils/alloc.h"
#include "utils/assert.h"
#include "utils/limits.h"

#include <stdio.h>
#include <stdlib.h>

enum {
    PEER_MS = 3 * 1000,
    LINGER_MS = 2 * 1000,
    TIMEOUT_CHECK_MS = 250,
    ROUND_MS = 5,
};

struct handshake {
    struct list all;   /* in shell.handshakes */
    struct list ready; /* in shell.handshakes_ready while there are bytes to process */
    struct shell *shell;
    struct transport *transport;
    uv_tcp_t *tcp;
    struct tls *tls; /* NULL until an accepted connection is known to use TLS */
    struct buf received;
    /* The total number of bytes received. */
    size_t bytes;
    uint64_t until_ms;
    bool dialled, plain_allowed, lingers, eof;
    bool peer; /* accepted on the peer port */
    void *owner;
    handshake_done_fn fn;
};

static void handshake_free(struct handshake *h)
{
    struct shell *s = h->shell;
    h->transport->handshake = NULL;
    s->peer_handshakes -= h->peer;
    list_remove(&h->all);
    list_remove(&h->ready);
    if (list_empty(&s->handshakes)) {
        uv_timer_stop(&s->handshake_timer);
    }
    tls_destroy(h->tls);
    buf_fini(&h->received);
    free(h);
}

void transport_fini(struct transport *w)
{
    if (w->handshake != NULL) {
        handshake_free(w->handshake);
    }
    tls_destroy(w->tls);
    w->tls = NULL;
}

/* Frees the handshake, and then reports the outcome to its owner. */
static void handshake_finish(struct handshake *h, enum handshake_outcome outcome, struct buf *first, const char *why)
{
    struct handshake_result result = {.outcome = outcome, .early_data = buf_slice(first), .eof = h->eof, .why = why};
    struct transport *w = h->transport;
    void *owner = h->owner;
    handshake_done_fn fn = h->fn;
    char why_copy[TLS_WHY_BYTES];
    if (why != NULL) { /* The text may belong to h->tls, which is freed below. */
        snprintf(why_copy, sizeof why_copy, "%s", why);
        result.why = why_copy;
    }
    if (outcome == HANDSHAKE_TLS) {
        w->tls = h->tls;
        h->tls = NULL;
        result.eof = result.eof || tls_state(w->tls) == TLS_PEER_CLOSED;
    }
    w->plain = outcome == HANDSHAKE_PLAINTEXT;
    handshake_free(h);
    fn(owner, &result);
}

/* Passes the received bytes to TLS and sends its response. Returns true if the handshake has ended and `h` is freed. */
static bool advance_tls(struct handshake *h)
{
    struct buf plain = {0}, out = {0}, input = {0};
    buf_swap(&input, &h->received);
    enum tls_state st = tls_decrypt(h->tls, buf_slice(&input), &plain, &out);
    bool finished = st != TLS_HANDSHAKING || h->bytes > LIMIT_TLS_HANDSHAKE_BYTES;
    transport_write(h->tcp, buf_slice(&out));
    if (st == TLS_FAILED) {
        handshake_finish(h, HANDSHAKE_REFUSED, &plain, tls_why(h->tls));
    } else if (st != TLS_HANDSHAKING) {
        handshake_finish(h, HANDSHAKE_TLS, &plain, NULL);
    } else if (finished) {
        handshake_finish(h, HANDSHAKE_REFUSED, &plain, "its handshake is too large");
    }
    buf_fini(&input);
    buf_fini(&plain);
    buf_fini(&out);
    return finished;
}

/* Determines whether a peer that this node connected to uses TLS. A TLS server's first byte begins a handshake record
 * (0x16) or an alert (0x15). If earlier bytes have already been consumed, they passed this test. */
static enum tls_detection classify_server_reply(const struct handshake *h)
{
    return h->bytes > h->received.len || h->received.ptr[0] == 0x16 || h->received.ptr[0] == 0x15 ? TLS_DETECT_TLS
                                                                                                  : TLS_DETECT_PLAIN;
}

/* Detects the connection's protocol and advances the handshake. Returns true if the handshake has ended and `h` is
 * freed. */
static bool handshake_step(struct handshake *h)
{
    enum tls_detection first = h->dialled       ? classify_server_reply(h)
                               : h->tls == NULL ? tls_detect(buf_slice(&h->received))
                                                : TLS_DETECT_TLS;
    if (first == TLS_DETECT_PLAIN) {
        struct buf input = {0};
        buf_swap(&input, &h->received);
        handshake_finish(h, h->plain_allowed ? HANDSHAKE_PLAINTEXT : HANDSHAKE_TLS_REQUIRED, &input,
                         "it does not use TLS");
        buf_fini(&input);
        return true;
    }
    if (first == TLS_DETECT_NEED_MORE) {
        return false;
    }
    /* The TLS context is chosen here and not when the connection is accepted, because the certificates may be reloaded
     * in between. */
    if (h->tls == NULL) {
        h->tls = tls_accept(h->peer ? h->shell->certs->peers : h->shell->certs->clients);
        /* The command line on this machine, and with it a container's health check, presents the node's certificate,
         * which need not be valid for clients. */
        if (!h->peer && transport_is_local(h->tcp)) {
            tls_admit_own_certificate(h->tls);
        }
    }
    return advance_tls(h);
}

static void on_round(uv_idle_t *i)
{
    struct shell *s = i->data;
    uint64_t until = uv_hrtime() + ROUND_MS * 1000000ull;
    while (!list_empty(&s->handshakes_ready) && uv_hrtime() < until) {
        struct handshake *h = CONTAINER_OF(s->handshakes_ready.next, struct handshake, ready);
        list_remove(&h->ready);
        handshake_step(h);
    }
    if (list_empty(&s->handshakes_ready)) {
        uv_idle_stop(i);
    }
}

static void expire(struct handshake *h)
{
    struct buf input = {0};
    buf_swap(&input, &h->received);
    if (h->lingers) {
        handshake_finish(h, HANDSHAKE_CLOSED, &input, NULL);
    } else if (h->plain_allowed && h->bytes == 0) {
        /* A client that has sent nothing is treated as plaintext and not refused, because a connection pool may open a
         * connection long before its first command. */
        handshake_finish(h, HANDSHAKE_PLAINTEXT, &input, NULL);
    } else {
        handshake_finish(h, HANDSHAKE_REFUSED, &input, "its handshake took too long");
    }
    buf_fini(&input);
}

/* Expires overdue handshakes. The scan restarts after each one, because its callback may end other handshakes. */
static void on_timeout_check(uv_timer_t *t)
{
    struct shell *s = t->data;
    uint64_t now = shell_now_ms(s);
    struct list *it = s->handshakes.next;
    while (it != &s->handshakes) {
        struct handshake *h = CONTAINER_OF(it, struct handshake, all);
        it = it->next;
        if (h->until_ms <= now) {
            expire(h);
            it = s->handshakes.next;
        }
    }
}

static struct handshake *handshake_new(struct shell *s, struct transport *w, uv_tcp_t *tcp, uint32_t ms, void *owner,
                                       handshake_done_fn fn)
{
    struct handshake *h = xcalloc(1, sizeof *h);
    syn_assert(w->handshake == NULL);
    *h = (struct handshake){
        .shell = s, .transport = w, .tcp = tcp, .until_ms = shell_now_ms(s) + ms, .owner = owner, .fn = fn};
    if (list_empty(&s->handshakes)) {
        uv_timer_start(&s->handshake_timer, on_timeout_check, TIMEOUT_CHECK_MS, TIMEOUT_CHECK_MS);
    }
    list_push_back(&s->handshakes, &h->all);
    list_init(&h->ready);
    w->handshake = h;
    return h;
}

/* Refuses the oldest pending handshake on the peer port, to make room for a new one. Refusing the new one instead would
 * let a flood of silent connections lock real peers out. */
static void evict_oldest_peer(struct shell *s)
{
    struct buf none = {0};
    list_each (it, &s->handshakes) {
        struct handshake *h = CONTAINER_OF(it, struct handshake, all);
        if (h->peer) {
            handshake_finish(h, HANDSHAKE_REFUSED, &none, "too many handshakes are in progress");
            return;
        }
    }
}

void handshake_accept(struct shell *s, struct transport *w, uv_tcp_t *tcp, bool peer, void *owner, handshake_done_fn fn)
{
    if (peer && s->peer_handshakes >= LIMIT_PREAUTH_LINKS) {
        evict_oldest_peer(s);
    }
    struct handshake *h = handshake_new(s, w, tcp, peer ? PEER_MS : LIMIT_TLS_HANDSHAKE_MS, owner, fn);
    h->peer = peer;
    s->peer_handshakes += peer;
    h->plain_allowed = peer ? s->certs->plain_peers : s->certs->plain_clients;
}

void handshake_dial(struct shell *s, struct transport *w, uv_tcp_t *tcp, struct tls_context *x, const char *host,
                    void *owner, handshake_done_fn fn)
{
    struct handshake *h = handshake_new(s, w, tcp, PEER_MS, owner, fn);
    h->dialled = true;
    h->tls = tls_dial(x, host);
    advance_tls(h);
}

void handshake_linger(struct shell *s, struct transport *w, uv_tcp_t *tcp, void *owner, handshake_done_fn fn)
{
    handshake_new(s, w, tcp, LINGER_MS, owner, fn)->lingers = true;
}

void handshake_bytes(struct transport *w, slice_t bytes)
{
    struct handshake *h = w->handshake;
    if (h->lingers) {
        return;
    }
    h->bytes += bytes.len;
    buf_append_slice(&h->received, bytes);
    /* The bytes normally wait for on_round, but too many are buffered, so they are processed at once. */
    if (h->received.len > LIMIT_TLS_HANDSHAKE_BYTES) {
        list_remove(&h->ready);
        handshake_step(h);
    } else if (list_empty(&h->ready)) {
        list_push_back(&h->shell->handshakes_ready, &h->ready);
        uv_idle_start(&h->shell->handshake_round, on_round);
    }
}

void handshake_eof(struct transport *w)
{
    struct handshake *h = w->handshake;
    struct buf none = {0};
    h->eof = true;
    bool ready = !list_empty(&h->ready);
    list_remove(&h->ready);
    /* Process the buffered bytes first: a client that has shut down its sending side may still expect a reply. */
    if (ready && handshake_step(h)) {
        return;
    }
    bool sent_data = h->bytes > 0;
    handshake_finish(h,
                     h->lingers  ? HANDSHAKE_CLOSED
                     : sent_data ? HANDSHAKE_REFUSED
                                 : HANDSHAKE_TLS_REQUIRED,
                     &none,
                     sent_data ? "it closed the connection during the handshake"
                               : "it closed the connection without sending anything");
}

void handshakes_cancel_all(struct shell *s)
{
    struct buf none = {0};
    while (!list_empty(&s->handshakes)) {
        handshake_finish(CONTAINER_OF(s->handshakes.next, struct handshake, all), HANDSHAKE_CLOSED, &none, NULL);
    }
}
