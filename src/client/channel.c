/* Implements a client's connections (channel.h). Several threads may open connections at once, but
 * channel_configure_tls must be called before those threads start. */
#include "client/channel.h"

#include "client/dial.h"
#include "client/process.h"
#include "tls/tls_context.h"
#include "tls/tls.h"
#include "utils/assert.h"

#include <arpa/inet.h>
#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>

enum { RECV_BYTES = 64 * 1024 };

static const char HANDSHAKE_TIMED_OUT[] =
    "the TLS handshake timed out: the server is not responding, or does not use TLS";
static const char HANDSHAKE_CLOSED[] = "the server closed the connection during the TLS handshake; its log may say why";

/* The TLS context that all connections of this process share, or NULL if TLS is off. */
static struct tls_context *context;

bool channel_configure_tls(const struct tls_files *f, struct buf *error)
{
    tls_context_release(context);
    context = f != NULL ? tls_context_new(TLS_ROLE_DIAL, f, error) : NULL;
    return f == NULL || context != NULL;
}

/* Returns true if the socket is open and belongs to this process. */
static bool is_own(const struct channel *c)
{
    return c->fd >= 0 && c->process == process_identity();
}

static ssize_t flush(struct channel *c)
{
    while (c->out.len > 0) {
        ssize_t n = send(c->fd, c->out.ptr, c->out.len, MSG_NOSIGNAL);
        if (n < 0) {
            return errno == EAGAIN || errno == EINTR ? 0 : -1;
        }
        buf_consume(&c->out, (size_t)n);
    }
    return 0;
}

ssize_t channel_send(struct channel *c, slice_t bytes)
{
    if (!is_own(c)) {
        errno = EBADF;
        return -1;
    }
    if (c->tls == NULL) {
        return send(c->fd, bytes.ptr, bytes.len, MSG_NOSIGNAL);
    }
    if (tls_state(c->tls) == TLS_FAILED) {
        errno = ECONNRESET;
        return -1;
    }
    tls_encrypt(c->tls, bytes, &c->out);
    return flush(c) < 0 ? -1 : (ssize_t)bytes.len;
}

static ssize_t recv_tls(struct channel *c, struct buf *in)
{
    uint8_t ciphertext[RECV_BYTES];
    size_t before = in->len;
    if (tls_state(c->tls) == TLS_FAILED) {
        errno = ECONNRESET;
        return -1;
    }
    ssize_t n = recv(c->fd, ciphertext, sizeof ciphertext, 0);
    if (n <= 0) {
        return n;
    }
    enum tls_state st = tls_decrypt(c->tls, slice_of(ciphertext, (size_t)n), in, &c->out);
    flush(c);
    if (in->len > before) {
        return (ssize_t)(in->len - before);
    }
    errno = st == TLS_FAILED ? ECONNRESET : EAGAIN;
    return st == TLS_PEER_CLOSED ? 0 : -1;
}

ssize_t channel_recv(struct channel *c, struct buf *in)
{
    if (!is_own(c)) {
        errno = EBADF;
        return -1;
    }
    if (c->tls != NULL) {
        return recv_tls(c, in);
    }
    ssize_t n = recv(c->fd, buf_reserve(in, RECV_BYTES), RECV_BYTES, 0);
    in->len += n > 0 ? (size_t)n : 0;
    return n;
}

const char *channel_failure(struct channel *c, const char *fallback)
{
    static _Thread_local char text[TLS_WHY_BYTES + 8];
    if (c->tls == NULL || !is_own(c)) {
        return fallback;
    }
    /* In TLS 1.3 a server refuses a client's certificate after the client's handshake is complete. A send can then fail
     * while the alert with the reason is still unread. */
    struct buf unread = {0};
    recv_tls(c, &unread);
    buf_fini(&unread);
    snprintf(text, sizeof text, "TLS: %s", tls_why(c->tls));
    return tls_state(c->tls) == TLS_FAILED ? text : fallback;
}

bool channel_is_tls_refusal(const char *why)
{
    return strstr(why, ": TLS: ") != NULL && strstr(why, HANDSHAKE_TIMED_OUT) == NULL &&
           strstr(why, HANDSHAKE_CLOSED) == NULL;
}

/* Runs the TLS handshake to its end. Returns NULL on success, and otherwise the reason for the failure. */
static const char *run_handshake(struct channel *c, uint64_t deadline_ms)
{
    uint8_t input[RECV_BYTES];
    struct buf early = {0};
    enum tls_state st = tls_decrypt(c->tls, SLICE_NONE, &early, &c->out);
    bool received = false;
    while (st == TLS_HANDSHAKING) {
        uint64_t now = now_ms();
        struct pollfd p = {.fd = c->fd, .events = POLLIN};
        flush(c);
        if (now >= deadline_ms || (poll(&p, 1, (int)(deadline_ms - now)) == 0)) {
            return HANDSHAKE_TIMED_OUT;
        }
        ssize_t n = recv(c->fd, input, sizeof input, 0);
        if (n == 0 || (n < 0 && errno != EAGAIN && errno != EINTR)) {
            return HANDSHAKE_CLOSED;
        }
        /* A TLS server begins with a handshake record (0x16) or an alert (0x15). */
        if (n > 0 && !received && input[0] != 0x16 && input[0] != 0x15) {
            return "the server does not use TLS";
        }
        received = received || n > 0;
        st = n > 0 ? tls_decrypt(c->tls, slice_of(input, (size_t)n), &early, &c->out) : st;
    }
    syn_assert(early.len == 0 || st != TLS_HANDSHAKING);
    buf_fini(&early); /* Nothing is lost here, because a node sends no data before the first command. */
    flush(c);
    return st == TLS_FAILED ? tls_why(c->tls) : NULL;
}

static bool is_this_machine(const char *host)
{
    struct in_addr address;
    return (inet_pton(AF_INET, host, &address) == 1 && ntohl(address.s_addr) >> 24 == 127) ||
           strcmp(host, "::1") == 0 || strcmp(host, "localhost") == 0;
}

bool channel_open(struct channel *c, const struct endpoint *e, uint64_t deadline_ms, char *why, size_t why_size)
{
    *c = (struct channel){.process = process_identity()};
    c->fd = dial_connect(e, deadline_ms, why, why_size);
    struct tls_context *tls = e->separate_tls ? e->tls : context;
    if (c->fd < 0 || tls == NULL) {
        return c->fd >= 0;
    }
    c->tls = tls_dial(tls, tls_context_required_name(tls, e->host, is_this_machine(e->host), e->own));
    const char *failed = run_handshake(c, deadline_ms);
    if (failed != NULL) {
        snprintf(why, why_size, "%s:%u: TLS: %s", e->host, e->port, failed);
        channel_close(c);
    }
    return failed == NULL;
}

void channel_abort(struct channel *c)
{
    if (is_own(c)) {
        setsockopt(c->fd, SOL_SOCKET, SO_LINGER, &(struct linger){.l_onoff = 1}, sizeof(struct linger));
    }
}

void channel_close(struct channel *c)
{
    if (is_own(c)) {
        if (c->tls != NULL) {
            tls_shutdown(c->tls, &c->out);
            flush(c);
        }
        process_close_socket(c->fd);
    }
    tls_destroy(c->tls);
    buf_fini(&c->out);
    *c = (struct channel){.fd = -1};
}
