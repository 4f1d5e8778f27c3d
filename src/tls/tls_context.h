/* Certificates and keys as files, and the rules of connections that use them. */
#ifndef SYN_TLS_TLS_CONTEXT_H
#define SYN_TLS_TLS_CONTEXT_H

#include "utils/buf.h"

struct tls_context;
struct tls;

enum tls_role {
    TLS_ROLE_CLIENTS, /* we are dialled by clients */
    TLS_ROLE_PEERS,   /* by nodes, and dial them: both sides show a certificate */
    TLS_ROLE_DIAL,    /* we dial a server */
};
enum tls_client_auth {
    TLS_CLIENT_AUTH_NONE,
    TLS_CLIENT_AUTH_OPTIONAL,
    TLS_CLIENT_AUTH_REQUIRED
}; /* for the certificate of a client */

struct tls_files {
    const char *cert, *key; /* NULL or empty: none, for TLS_ROLE_DIAL alone */
    const char *ca;         /* NULL or empty: the system's authorities */
    enum tls_client_auth client_auth;
    bool skip_verify; /* TLS_ROLE_DIAL: any certificate will do */
};

/* What a certificate says of itself. */
struct tls_cert_info {
    int64_t not_before_s, not_after_s; /* Unix time */
    char names[512];                   /* as tls_peer_names */
};

/* NULL: `error` says what is wrong with which file. May be called on any thread. */
struct tls_context *tls_context_new(enum tls_role role, const struct tls_files *f, struct buf *error);
void tls_context_release(struct tls_context *x); /* NULL is fine */
/* Of the certificate that x shows; false: it has none. */
bool tls_context_cert_info(const struct tls_context *x, struct tls_cert_info *out);
/* Would somebody with the same files believe it? False: `why` says why not. */
bool tls_context_verify_own_cert(const struct tls_context *x, struct buf *why);

#endif
