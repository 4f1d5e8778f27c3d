/* Loads this node's TLS certificates at start-up, and reloads them when their files change or on SIGHUP. */
#ifndef SYN_IO_SECURITY_CERTS_H
#define SYN_IO_SECURITY_CERTS_H

#include "tls/tls_context.h"
#include "utils/config.h"

#include <uv.h>

struct shell;

/* The TLS contexts in use, and the state of the watcher that reloads them. */
struct certs {
    const struct config *config;
    struct tls_context *clients, *peers;
    bool plain_clients, plain_peers; /* Whether TLS_PLAIN allows connections without TLS. */
    /* Hashes of the files' inodes, sizes and modification times, which show whether the files have changed.
     * loaded_stamp is from the last attempt to load them, and polled_stamp from the last poll. */
    uint64_t loaded_stamp, polled_stamp;
    /* For each part of the chain, the Unix time of the last warning about expiry, and whether it had expired then. */
    struct {
        int64_t at_s;
        bool expired;
    } warned[TLS_PARTS];
    /* The Unix time at which to try again to load files that were unusable, or 0 if the last attempt succeeded. */
    int64_t retry_s;
    struct shell *shell;
    uv_timer_t timer;
    /* `reading` is true while a worker thread checks the files. A reload requested meanwhile runs afterwards. */
    bool reading, reload_requested;
};

/* Loads TLS_CERT, TLS_KEY and TLS_CA. It succeeds and leaves TLS disabled if TLS_CERT is not set. Returns false and
 * appends a one-line message to `error` if the files cannot be used. Warnings are appended to c->warnings. If the
 * certificate becomes valid within a minute, a start waits for that. */
bool certs_load(struct config *c, struct certs *out, struct buf *error);
/* Returns true if a certificate is loaded. */
static inline bool certs_enabled(const struct certs *c)
{
    return c->clients != NULL;
}
/* Returns the certificate of the given kind that expires first. It need not be present. Requires certs_enabled. */
const struct tls_validity *certs_first_to_expire(const struct certs *c, enum tls_part part);
/* Starts a timer on the shell's loop that reloads changed files and warns before a certificate expires. */
void certs_watch(struct certs *c, struct shell *s);
/* Reloads the files in the background and logs the result. Existing connections keep the certificate with which they
 * were opened. Requires certs_watch. */
void certs_reload(struct certs *c);
/* Releases the TLS contexts. */
void certs_free(struct certs *c);

#endif
