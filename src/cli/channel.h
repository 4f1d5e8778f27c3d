/* A connection to a node that never blocks: plain, or by TLS when the nodes speak it. What it takes and gives are
 * always the plain bytes. */
#ifndef SYN_CLI_CHANNEL_H
#define SYN_CLI_CHANNEL_H

#include "utils/buf.h"

#include <sys/types.h>

struct tls;
struct tls_files;
struct endpoint;

struct channel {
    int fd;          /* -1: closed */
    struct tls *tls; /* NULL: plain */
    struct buf out;  /* sealed, and not sent yet */
};

/* Connections that are opened from now on speak TLS; NULL: none does. unchecked: with whatever certificate the node
 * has. False: `error` says why not. */
bool channel_configure_tls(const struct tls_files *f, struct buf *error);

/* False: a sentence in why, which names the address. */
bool channel_open(struct channel *c, const struct endpoint *e, uint64_t deadline_ms, char *why, size_t why_size);
void channel_close(struct channel *c);
/* As send(): how many bytes are no longer the caller's, or -1 with errno. */
ssize_t channel_send(struct channel *c, slice_t bytes);
/* Something that was taken is still to be sent: call channel_send, if only with nothing. */
static inline bool channel_has_unsent(const struct channel *c)
{
    return c->out.len > 0;
}
/* As recv(), appended to in. */
ssize_t channel_recv(struct channel *c, struct buf *in);

#endif
