/* Runs hiredis commands over a blocking TLS connection (redis_tls.h). */
#include "io/redis_store/redis_tls.h"

#include <errno.h>
#include <stdio.h>
#include <sys/socket.h>

enum { RECV_BYTES = 64 * 1024 };

static bool send_all(int fd, struct buf *out)
{
    size_t at = 0;
    while (at < out->len) {
        ssize_t n = send(fd, out->ptr + at, out->len - at, MSG_NOSIGNAL);
        if (n < 0 && errno != EINTR) {
            return false;
        }
        at += n > 0 ? (size_t)n : 0;
    }
    buf_clear(out);
    return true;
}

static const char *socket_error(void)
{
    return errno == EAGAIN ? "timed out" : strerror(errno);
}

/* Reads from the socket once, appends the decrypted bytes to `plain`, and sends any response that TLS requires. Returns
 * false with the reason in `why` on failure. */
static bool receive(int fd, struct tls *t, struct buf *plain, struct buf *out, char *why, size_t why_size)
{
    uint8_t ciphertext[RECV_BYTES];
    ssize_t n = recv(fd, ciphertext, sizeof ciphertext, 0);
    if (n < 0 && errno == EINTR) {
        return true;
    }
    const char *failure = n == 0 ? "the server closed the connection" : n < 0 ? socket_error() : NULL;
    if (failure == NULL) {
        enum tls_state st = tls_decrypt(t, slice_of(ciphertext, (size_t)n), plain, out);
        bool sent = send_all(fd, out);
        failure = st == TLS_FAILED                           ? tls_why(t)
                  : st == TLS_PEER_CLOSED && plain->len == 0 ? "the server closed the connection"
                  : !sent                                    ? socket_error()
                                                             : NULL;
    }
    if (failure != NULL) {
        bool silent = n <= 0 && tls_state(t) == TLS_HANDSHAKING;
        snprintf(why, why_size, "TLS: %s%s", failure,
                 silent ? " during the handshake; if the server does not use TLS, write redis:// in REDIS_URL" : "");
    }
    return failure == NULL;
}

struct tls *redis_tls_open(redisContext *c, struct tls_context *x, const char *host, char *why, size_t why_size)
{
    struct buf plain = {0}, out = {0};
    struct tls *t = tls_dial(x, host);
    enum tls_state st = tls_decrypt(t, SLICE_NONE, &plain, &out);
    bool ok = send_all(c->fd, &out);
    if (!ok) {
        snprintf(why, why_size, "TLS: %s", socket_error());
    }
    while (ok && st == TLS_HANDSHAKING) {
        ok = receive(c->fd, t, &plain, &out, why, why_size);
        st = tls_state(t);
    }
    buf_fini(&plain); /* Nothing is lost here, because Redis sends no data before the first command. */
    buf_fini(&out);
    if (!ok) {
        tls_destroy(t);
        t = NULL;
    }
    return t;
}

redisReply *redis_tls_command(redisContext *c, struct tls *t, int n, const char **argv, const size_t *lens, char *why,
                              size_t why_size)
{
    char *command = NULL;
    struct buf plain = {0}, out = {0};
    void *reply = NULL;
    long long len = redisFormatCommandArgv(&command, n, argv, (size_t *)lens);
    bool ok = len > 0;
    if (ok) {
        tls_encrypt(t, slice_of(command, (size_t)len), &out);
        ok = send_all(c->fd, &out);
    }
    if (!ok) {
        bool closed = errno == EPIPE || errno == ECONNRESET;
        snprintf(why, why_size, "TLS: %s", socket_error());
        if (closed) { /* A server that refused the client's certificate has sent an alert with the reason. */
            buf_clear(&out);
            receive(c->fd, t, &plain, &out, why, why_size);
        }
    }
    while (ok && reply == NULL) {
        ok = receive(c->fd, t, &plain, &out, why, why_size);
        if (ok && (redisReaderFeed(c->reader, (const char *)plain.ptr, plain.len) != REDIS_OK ||
                   redisReaderGetReply(c->reader, &reply) != REDIS_OK)) {
            snprintf(why, why_size, "%s", c->reader->errstr);
            ok = false;
        }
        buf_clear(&plain);
    }
    redisFreeCommand(command);
    buf_fini(&plain);
    buf_fini(&out);
    return reply;
}
