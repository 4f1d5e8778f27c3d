/* Opens (dials) connections to peers. The peer's host is resolved, and its addresses are tried in turn until one
 * accepts. The connection uses TLS if this node has a certificate.
 *
 * An attempt to connect to one address is abandoned after ATTEMPT_MS. Otherwise the kernel would keep retrying with
 * exponential backoff, and after a long outage the peers might reconnect half a minute after the network had recovered.
 *
 * Every dial ends with EV_LINK_UP or EV_DIAL_FAILED, unless the process shuts down first. */
#include "dns/name_lookup.h"
#include "io/security/certs.h"
#include "io/shell.h"

#include "utils/alloc.h"
#include "utils/assert.h"

#include <stdlib.h>

/* The time limit for connecting to one address. It is longer than any round trip on Earth. */
enum { ATTEMPT_MS = 1000 };
/* How often a dial checks whether its lookup is done. */
enum { LOOKUP_POLL_MS = 5 };

struct dial {
    struct list link; /* in shell.dials */
    struct shell *shell;
    node_id_t peer;
    struct name_lookup *lookup;
    uv_timer_t timer;
    struct peer_link *attempt; /* the connection attempt in progress, or NULL */
    /* `next` is the next address to try, and `at` is the one being tried. */
    const struct addrinfo *next, *at;
    /* True to connect to the address `at` again without TLS, because the peer there does not use TLS and TLS_PLAIN
     * allows that. */
    bool plain;
    char host[256];
};

static void on_timer_closed(uv_handle_t *h)
{
    struct dial *d = h->data;
    name_lookup_release(d->lookup);
    free(d);
}

static void attempt_end(struct dial *d)
{
    if (d->attempt != NULL) {
        d->attempt->dial = NULL;
        link_end_quietly(d->attempt);
        d->attempt = NULL;
    }
}

static void dial_end(struct dial *d)
{
    list_remove(&d->link);
    attempt_end(d);
    uv_close((uv_handle_t *)&d->timer, on_timer_closed);
}

static void dial_next(struct dial *d);

static void on_attempt_timeout(uv_timer_t *t)
{
    dial_next(t->data);
}

static void dial_done(struct dial *d, struct peer_link *l, slice_t first)
{
    l->dial = NULL;
    d->attempt = NULL;
    dial_end(d);
    link_up(l, first);
}

/* A node that is starting or stopping closes connections without a reply, and so does one without TLS. The address
 * comes from the dial, because a socket that was reset has none. */
static void report_silent_close(const struct dial *d)
{
    struct shell *s = d->shell;
    const char *port = d->host + strlen(d->host) + 1;
    struct buf text = {0};
    uint64_t held;
    if (log_limit_pass(&s->refusals, shell_now_ms(s), &held)) {
        buf_printf(&text,
                   "the peer at %s:%s closed the connection without a reply, and may be starting or stopping. If this "
                   "persists, check that it has TLS_CERT, or set TLS_PLAIN=peers on this node until it has",
                   d->host, port);
        buf_put_u8(&text, 0);
        shell_log(s, LOG_WARN, ABOUT(LINK_REFUSED), (const char *)text.ptr);
        buf_fini(&text);
    }
    shell_event(s, &(struct event){.type = EV_CONN_REFUSED, .value = REFUSED_TLS_OR_PLAIN});
}

static void on_handshake_done(void *owner, const struct handshake_result *g)
{
    struct peer_link *l = owner;
    struct dial *d = l->dial;
    struct shell *s = l->shell;
    if (g->outcome == HANDSHAKE_TLS) {
        dial_done(d, l, g->early_data);
        return;
    }
    if (g->outcome == HANDSHAKE_TLS_REQUIRED && s->certs->plain_peers) {
        shell_log(s, LOG_INFO, ABOUT_PEER(LINKED, d->peer),
                  "a peer does not use TLS yet: connecting without TLS, as TLS_PLAIN allows");
        d->plain = true;
        d->next = d->at;
    } else if (g->outcome == HANDSHAKE_TLS_REQUIRED && g->early_data.len == 0) {
        report_silent_close(d);
    } else {
        shell_refused(s, g->outcome == HANDSHAKE_TLS_REQUIRED ? REFUSED_TLS_OR_PLAIN : REFUSED_TLS, &l->tcp, true,
                      g->outcome == HANDSHAKE_TLS_REQUIRED ? "it does not use TLS: set TLS_CERT on that node, or "
                                                             "TLS_PLAIN=peers on this one until it has a certificate"
                                                           : g->why);
    }
    dial_next(d);
}

static void on_connected(uv_connect_t *req, int status)
{
    struct peer_link *l = req->data;
    struct dial *d = l->dial;
    if (d == NULL) {
        return; /* The attempt was abandoned. */
    }
    if (status != 0) {
        dial_next(d);
        return;
    }
    if (d->shell->certs == NULL || d->plain) {
        dial_done(d, l, SLICE_NONE);
        return;
    }
    uv_timer_stop(&d->timer); /* The handshake has its own timeout. */
    link_read(l);
    handshake_dial(d->shell, &l->transport, &l->tcp, d->shell->certs->peers, d->host, l, on_handshake_done);
}

/* Abandons the current attempt and tries the next address. Reports EV_DIAL_FAILED if none is left. */
static void dial_next(struct dial *d)
{
    attempt_end(d);
    while (d->next != NULL) {
        const struct addrinfo *a = d->next;
        d->next = a->ai_next;
        d->plain = d->plain && d->at == a;
        d->at = a;
        struct peer_link *l = link_new(d->shell, d->peer);
        l->connect.data = l;
        if (uv_tcp_connect(&l->connect, &l->tcp, a->ai_addr, on_connected) == 0) {
            l->dial = d;
            d->attempt = l;
            uv_timer_start(&d->timer, on_attempt_timeout, ATTEMPT_MS, 0);
            return;
        }
        link_end_quietly(l);
    }
    struct event ev = {.type = EV_DIAL_FAILED, .peer = d->peer};
    struct shell *s = d->shell;
    dial_end(d);
    shell_event(s, &ev);
}

static void await_lookup(uv_timer_t *t)
{
    struct dial *d = t->data;
    if (name_lookup_wait(d->lookup, 0)) {
        d->next = name_lookup_addresses(d->lookup);
        dial_next(d);
    } else {
        uv_timer_start(t, await_lookup, LOOKUP_POLL_MS, 0);
    }
}

/* `address` is "host:port", as validated by the configuration. The last colon separates the port. */
void peers_dial(struct shell *s, node_id_t peer, slice_t address)
{
    struct dial *d = xcalloc(1, sizeof *d);
    syn_assert(address.len < sizeof d->host);
    memcpy(d->host, address.ptr, address.len);
    char *port = strrchr(d->host, ':');
    syn_assert(port != NULL);
    *port++ = '\0';
    d->shell = s;
    d->peer = peer;
    list_push_back(&s->dials, &d->link);
    uv_timer_init(&s->loop, &d->timer);
    d->timer.data = d;
    d->lookup = name_lookup_start(d->host, (uint16_t)atoi(port));
    await_lookup(&d->timer);
}

void dials_cancel_all(struct shell *s)
{
    while (!list_empty(&s->dials)) {
        dial_end(CONTAINER_OF(s->dials.next, struct dial, link));
    }
}
