/* Loads certificates and keys from files into a TLS context, which also holds the protocol settings of the connections
 * that use it. */
#ifndef SYN_TLS_TLS_CONTEXT_H
#define SYN_TLS_TLS_CONTEXT_H

#include "utils/buf.h"

struct tls_context;
struct tls;

/* The kind of connection that a context is for. */
enum tls_role {
    TLS_ROLE_CLIENTS, /* Accepts connections from clients. */
    TLS_ROLE_PEERS,   /* Accepts and opens links between nodes; both sides present a certificate. */
    TLS_ROLE_DIAL,    /* Opens connections to a server. */
};
/* Whether a client must present a certificate. */
enum tls_client_auth { TLS_CLIENT_AUTH_NONE, TLS_CLIENT_AUTH_OPTIONAL, TLS_CLIENT_AUTH_REQUIRED };

/* The paths of the PEM files, and the verification options. */
struct tls_files {
    const char *cert, *key; /* may be NULL or empty only for TLS_ROLE_DIAL */
    const char *ca;         /* NULL or empty selects the system's CAs */
    enum tls_client_auth client_auth;
    bool skip_verify; /* for TLS_ROLE_DIAL: accept any server certificate */
};

/* The validity period and the names of a certificate. */
struct tls_cert_info {
    int64_t not_before_s, not_after_s; /* Unix time */
    char names[512];                   /* separated by spaces, as from tls_peer_names */
};

/* Creates a context with one reference. Returns NULL and appends a message that names the bad file to `error` on
 * failure. Any thread may call this. */
struct tls_context *tls_context_new(enum tls_role role, const struct tls_files *f, struct buf *error);
/* Drops one reference, and frees the context with the last one. `x` may be NULL. */
void tls_context_release(struct tls_context *x);
/* Describes the context's own certificate in `out`. Returns false if it has none. */
bool tls_context_cert_info(const struct tls_context *x, struct tls_cert_info *out);
/* Returns true if a peer with the same CAs would accept the context's own certificate. Otherwise it appends the reason
 * to `why`. */
bool tls_context_verify_own_cert(const struct tls_context *x, struct buf *why);

#endif
