/* This node's certificates: read at the start, and again when their files change or somebody asks for it. */
#ifndef SYN_IO_CERTS_H
#define SYN_IO_CERTS_H

#include "tls/tls_context.h"
#include "utils/config.h"

#include <uv.h>

struct shell;

struct certs {
    const struct config *config;
    struct tls_context *clients, *peers;
    bool plain_clients, plain_peers; /* TLS_PLAIN */
    struct tls_cert_info own;
    uint64_t loaded_stamp, polled_stamp; /* of the files: as they were read, and as they were at the last look */
    int64_t warned_s;                    /* when the log last said that it expires */
    int64_t retry_s;                     /* Unix time at which refused files are read again; 0: none were refused */
    struct shell *shell;
    uv_timer_t timer;
    bool reading, reload_requested;
};

/* Reads TLS_CERT and what belongs to it; certs_enabled says whether there is any. False: `error` gets one line about
 * what is wrong. What is odd but works goes into c->warnings. */
bool certs_load(struct config *c, struct certs *out, struct buf *error);
static inline bool certs_enabled(const struct certs *c)
{
    return c->clients != NULL;
}
/* Looks after the files from now on, in the loop of s. */
void certs_watch(struct certs *c, struct shell *s);
/* Reads them now; the log says what came of it. Connections go on with what they began with. */
void certs_reload(struct certs *c);
void certs_free(struct certs *c);

#endif
