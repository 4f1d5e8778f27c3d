/* Connections that have not said yet whether they speak TLS, or whose handshake is under way.
 *
 * A handshake costs a signature, and after a restart a thousand clients may want one at once. So bytes are only kept
 * when they come, and each round of the loop works on handshakes for a bounded time: elections and other clients do not
 * wait for them. Whoever is slow or sends much is refused. */
#include "io/certs.h"
#include "io/shell.h"

#include "utils/alloc.h"
#include "utils/assert.h"
#include "utils/limits.h"

#include <stdio.h>
#include <stdlib.h>

enum {
    CLIENT_MS = 10 * 1000,
    PEER_MS = 3 * 1000,
    LINGER_MS = 2 * 1000,
    LOOK_MS = 250,
    ROUND_MS = 5,
    BYTES_MAX = 64 * 1024, /* before it is done: two chains of certificates and more */
};

struct handshake {
    struct list all;   /* in the shell's */
    struct list ready; /* in the shell's, while there is something to do */
    struct shell *shell;
    struct wire *wire;
    uv_tcp_t *tcp;
    struct tls *tls; /* NULL: the first bytes have not come */
    struct buf came;
    size_t bytes;
    uint64_t until_ms;
    bool dialled, plain_too, lingers, eof;
    bool peer; /* it came to the port for nodes */
    void *owner;
    greeted_fn fn;
};

static void handshake_free(struct handshake *h)
{
    struct shell *s = h->shell;
    h->wire->handshake = NULL;
    s->peers_shaking -= h->peer;
    list_remove(&h->all);
    list_remove(&h->ready);
    if (list_empty(&s->handshakes)) {
        uv_timer_stop(&s->handshake_timer);
    }
    tls_free(h->tls);
    buf_fini(&h->came);
    free(h);
}

void wire_fini(struct wire *w)
{
    if (w->handshake != NULL) {
        handshake_free(w->handshake);
    }
    tls_free(w->tls);
    w->tls = NULL;
}

static void end(struct handshake *h, enum greeting how, struct buf *first, const char *why)
{
    struct greeted g = {.how = how, .first = buf_slice(first), .ended = h->eof, .why = why};
    struct wire *w = h->wire;
    void *owner = h->owner;
    greeted_fn fn = h->fn;
    char kept[200];
    if (why != NULL) { /* it may be the connection's */
        snprintf(kept, sizeof kept, "%s", why);
        g.why = kept;
    }
    if (how == GREETING_TLS) {
        w->tls = h->tls;
        h->tls = NULL;
        g.ended = g.ended || tls_state(w->tls) == TLS_ENDED;
    }
    w->plain = how == GREETING_PLAIN;
    handshake_free(h);
    fn(owner, &g);
}

/* True: it has ended, and h is gone. */
static bool shake(struct handshake *h)
{
    struct buf plain = {0}, out = {0}, came = {0};
    buf_swap(&came, &h->came);
    enum tls_state st = tls_take(h->tls, buf_slice(&came), &plain, &out);
    bool over = st != TLS_SHAKING || h->bytes > BYTES_MAX;
    wire_write(h->tcp, buf_slice(&out));
    if (st == TLS_FAILED) {
        end(h, GREETING_REFUSED, &plain, tls_why(h->tls));
    } else if (st != TLS_SHAKING) {
        end(h, GREETING_TLS, &plain, NULL);
    } else if (over) {
        end(h, GREETING_REFUSED, &plain, "its handshake is too long");
    }
    buf_fini(&came);
    buf_fini(&plain);
    buf_fini(&out);
    return over;
}

/* A server answers with its part of the handshake, or with an alert. */
static enum tls_first answer_of(const struct handshake *h)
{
    return h->bytes > h->came.len || h->came.ptr[0] == 0x16 || h->came.ptr[0] == 0x15 ? TLS_FIRST_TLS : TLS_FIRST_PLAIN;
}

/* Likewise. */
static bool step(struct handshake *h)
{
    enum tls_first first = h->dialled       ? answer_of(h)
                           : h->tls == NULL ? tls_first_bytes(buf_slice(&h->came))
                                            : TLS_FIRST_TLS;
    if (first == TLS_FIRST_PLAIN) {
        struct buf came = {0};
        buf_swap(&came, &h->came);
        end(h, h->plain_too ? GREETING_PLAIN : GREETING_NO_TLS, &came, "it speaks without TLS");
        buf_fini(&came);
        return true;
    }
    if (first == TLS_FIRST_MORE) {
        return false;
    }
    if (h->tls == NULL) { /* the certificates of now, not of when it came */
        h->tls = tls_accept(h->peer ? h->shell->certs->peers : h->shell->certs->clients);
    }
    return shake(h);
}

static void on_round(uv_idle_t *i)
{
    struct shell *s = i->data;
    uint64_t until = uv_hrtime() + ROUND_MS * 1000000ull;
    while (!list_empty(&s->handshakes_ready) && uv_hrtime() < until) {
        struct handshake *h = CONTAINER_OF(s->handshakes_ready.next, struct handshake, ready);
        list_remove(&h->ready);
        step(h);
    }
    if (list_empty(&s->handshakes_ready)) {
        uv_idle_stop(i);
    }
}

static void late(struct handshake *h)
{
    struct buf came = {0};
    buf_swap(&came, &h->came);
    if (h->lingers) {
        end(h, GREETING_OVER, &came, NULL);
    } else if (h->plain_too && h->bytes == 0) { /* it waits for its first command, as in a pool */
        end(h, GREETING_PLAIN, &came, NULL);
    } else {
        end(h, GREETING_REFUSED, &came, "its handshake took too long");
    }
    buf_fini(&came);
}

/* Ending one may end others. */
static void on_look(uv_timer_t *t)
{
    struct shell *s = t->data;
    uint64_t now = shell_now_ms(s);
    struct list *it = s->handshakes.next;
    while (it != &s->handshakes) {
        struct handshake *h = CONTAINER_OF(it, struct handshake, all);
        it = it->next;
        if (h->until_ms <= now) {
            late(h);
            it = s->handshakes.next;
        }
    }
}

static struct handshake *handshake_new(struct shell *s, struct wire *w, uv_tcp_t *tcp, uint32_t ms, void *owner,
                                       greeted_fn fn)
{
    struct handshake *h = xcalloc(1, sizeof *h);
    syn_assert(w->handshake == NULL);
    *h = (struct handshake){
        .shell = s, .wire = w, .tcp = tcp, .until_ms = shell_now_ms(s) + ms, .owner = owner, .fn = fn};
    if (list_empty(&s->handshakes)) {
        uv_timer_start(&s->handshake_timer, on_look, LOOK_MS, LOOK_MS);
    }
    list_push_back(&s->handshakes, &h->all);
    list_init(&h->ready);
    w->handshake = h;
    return h;
}

/* Whoever opens links and says nothing takes the place of his own earlier ones. */
static void make_room(struct shell *s)
{
    struct buf none = {0};
    list_each (it, &s->handshakes) {
        struct handshake *h = CONTAINER_OF(it, struct handshake, all);
        if (h->peer) {
            end(h, GREETING_REFUSED, &none, "too many handshakes are under way");
            return;
        }
    }
}

void handshake_accept(struct shell *s, struct wire *w, uv_tcp_t *tcp, bool peer, void *owner, greeted_fn fn)
{
    if (peer && s->peers_shaking >= LIMIT_PREAUTH_LINKS) {
        make_room(s);
    }
    struct handshake *h = handshake_new(s, w, tcp, peer ? PEER_MS : CLIENT_MS, owner, fn);
    h->peer = peer;
    s->peers_shaking += peer;
    h->plain_too = peer ? s->certs->plain_peers : s->certs->plain_clients;
}

void handshake_dial(struct shell *s, struct wire *w, uv_tcp_t *tcp, struct tls_context *x, const char *host,
                    void *owner, greeted_fn fn)
{
    struct handshake *h = handshake_new(s, w, tcp, PEER_MS, owner, fn);
    h->dialled = true;
    h->tls = tls_dial(x, host);
    shake(h);
}

void handshake_linger(struct shell *s, struct wire *w, uv_tcp_t *tcp, void *owner, greeted_fn fn)
{
    handshake_new(s, w, tcp, LINGER_MS, owner, fn)->lingers = true;
}

void handshake_bytes(struct wire *w, slice_t bytes)
{
    struct handshake *h = w->handshake;
    if (h->lingers) {
        return;
    }
    h->bytes += bytes.len;
    buf_append_slice(&h->came, bytes);
    if (h->came.len > BYTES_MAX) { /* it did not wait, so neither does its turn */
        list_remove(&h->ready);
        step(h);
    } else if (list_empty(&h->ready)) {
        list_push_back(&h->shell->handshakes_ready, &h->ready);
        uv_idle_start(&h->shell->handshake_round, on_round);
    }
}

void handshake_eof(struct wire *w)
{
    struct handshake *h = w->handshake;
    struct buf none = {0};
    h->eof = true;
    bool ready = !list_empty(&h->ready);
    list_remove(&h->ready);
    if (ready && step(h)) { /* it may want to hear the answer to what it has said */
        return;
    }
    bool spoke = h->bytes > 0;
    end(h,
        h->lingers ? GREETING_OVER
        : spoke    ? GREETING_REFUSED
                   : GREETING_NO_TLS,
        &none, spoke ? "it closed the connection during the handshake" : "it closed the connection without a word");
}

void handshakes_end(struct shell *s)
{
    struct buf none = {0};
    while (!list_empty(&s->handshakes)) {
        end(CONTAINER_OF(s->handshakes.next, struct handshake, all), GREETING_OVER, &none, NULL);
    }
}
