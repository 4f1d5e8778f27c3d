/* A non-blocking connection from a client to a node, with or without TLS. Callers always send and
 * receive plaintext. */
#ifndef SYN_CLIENT_CHANNEL_H
#define SYN_CLIENT_CHANNEL_H

#include "utils/buf.h"

#include <sys/types.h>

struct tls;
struct tls_context;
struct tls_files;
struct endpoint;

/* The most buffer space that one channel_recv needs. */
enum { CHANNEL_RECV_BYTES_MAX = 128 * 1024 };

/* One connection. */
struct channel {
    int fd;           /* -1 if closed */
    uint64_t process; /* the identity of the only process that may use the socket */
    struct tls *tls;  /* NULL without TLS */
    struct buf out;   /* encrypted bytes that have not been sent yet */
};

/* Sets the TLS files for all later connections to endpoints that have no `separate_tls`; NULL turns TLS off. Returns
 * false and appends the reason to `error` if the files cannot be used. */
bool channel_configure_tls(const struct tls_files *f, struct buf *error);

/* Connects to `e` and completes the TLS handshake, if any, blocking until deadline_ms (by now_ms()) at most. On
 * failure, returns false and writes a message that names the address to `why`. */
bool channel_open(struct channel *c, const struct endpoint *e, uint64_t deadline_ms, char *why, size_t why_size);
/* Closes the connection and frees its buffers. Closing it again does nothing. */
void channel_close(struct channel *c);
/* Makes the next channel_close discard the bytes that have not reached the node. The kernel would otherwise keep
 * sending them, and deliver an abandoned command when a partition heals. */
void channel_abort(struct channel *c);
/* Works like send(): returns the number of bytes accepted, or -1 with errno set. With TLS it accepts all bytes, and
 * buffers those that the socket has no room for. */
ssize_t channel_send(struct channel *c, slice_t bytes);
/* Returns true if accepted bytes are still buffered. The caller must then call channel_send again, with an empty slice
 * if it has nothing new to send. */
static inline bool channel_has_unsent(const struct channel *c)
{
    return c->out.len > 0;
}
/* Works like recv(), but appends to `in`. Returns the number of bytes appended, 0 at the end of the stream, or -1 with
 * errno set (EAGAIN if no data is available yet). */
ssize_t channel_recv(struct channel *c, struct buf *in);
/* Returns why the connection failed, after channel_send or channel_recv has: the cause that TLS knows, or else
 * `fallback`. The result is valid until the next call on this thread. */
const char *channel_failure(struct channel *c, const char *fallback);
/* Returns true if `why`, the address of a failed connection and its cause, says that one side refused the other's TLS.
 * Unlike a timeout or a closed connection, a refusal lasts until a certificate or a setting is changed. */
bool channel_is_tls_refusal(const char *why);

#endif
