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
    bool skip_verify;        /* for TLS_ROLE_DIAL: accept any server certificate */
    const char *server_name; /* for TLS_ROLE_DIAL: see tls_context_required_name; may be NULL */
};

/* The kinds of certificate that a server depends on. */
enum tls_part { TLS_PART_LEAF, TLS_PART_INTERMEDIATE, TLS_PART_CA, TLS_PARTS };
enum { TLS_SUBJECT_BYTES = 80 };

/* The validity period of one certificate, in Unix time. */
struct tls_validity {
    bool present;
    int64_t not_before_s, not_after_s;
    char subject[TLS_SUBJECT_BYTES]; /* printable, and possibly truncated */
};

/* The certificates that a server's context depends on. */
struct tls_chain {
    /* For each kind, the certificate that expires first. An authority in the CA file counts if it signed the context's
     * own chain, or that of a client or peer that has connected. An unused one, left over from a rotation, does not. */
    struct tls_validity parts[TLS_PARTS];
    int64_t valid_from_s; /* when the leaf and the intermediates that are sent with it are all valid */
};

/* Returns a hash of the files' metadata, which changes when any of the files is modified or replaced. */
uint64_t tls_files_stamp(const struct tls_files *f);

/* Creates a context with one reference. Returns NULL and appends a message that names the bad file to `error` on
 * failure. Any thread may call this. With TLS_ROLE_DIAL, each new connection uses the latest usable files. */
struct tls_context *tls_context_new(enum tls_role role, const struct tls_files *f, struct buf *error);
/* Drops one reference, and frees the context with the last one. `x` may be NULL. */
void tls_context_release(struct tls_context *x);
/* Returns the name that the certificate of `host` must have: the configured server name, or else `host`. Without a
 * server name, it returns NULL for a loopback host with the caller's own CA, and for the node whose settings supplied
 * the context's CA or certificate. */
const char *tls_context_required_name(const struct tls_context *x, const char *host, bool is_loopback,
                                      bool is_own_node);
/* Returns the certificates that the context depends on; the result belongs to `x`. Handshakes update it, so only the
 * thread that runs them may read it. With TLS_ROLE_DIAL no part is present. */
const struct tls_chain *tls_context_chain(const struct tls_context *x);
/* Appends the names in the context's own certificate to `out`, as tls_peer_names does. It must have a certificate. */
void tls_context_own_names(const struct tls_context *x, struct buf *out);
/* Returns true if a peer with the same CAs would accept the context's own certificate. Otherwise it appends the reason
 * to `why`. */
bool tls_context_verify_own_cert(const struct tls_context *x, struct buf *why);
/* How a context's certificate and CAs relate to those of another server. */
enum tls_kinship {
    TLS_SAME_CA,
    TLS_OTHER_CA,  /* Another authority has signed the certificate, but both are trusted. */
    TLS_UNTRUSTED, /* The CAs with which that server was dialled refuse the context's certificate. */
    TLS_DISTRUSTS, /* The context's CAs refuse that server's certificate. */
};
/* Compares the context with the server that the open connection `t` has dialled, and appends a refusal to `why`. */
enum tls_kinship tls_context_compare(const struct tls_context *x, const struct tls *t, struct buf *why);
/* Runs a handshake with the context in memory, to find certificates that load but that no client could use. Returns
 * false and appends the reason to `why` if it fails. */
bool tls_context_try_handshake(struct tls_context *x, struct buf *why);

/* Appends a Unix time to a message, in the form 2030-01-31 12:00:00 UTC. */
void tls_put_time(struct buf *out, int64_t unix_s);
/* Appends a certificate's list of names to a message, shortened if it is long. */
void tls_put_names(struct buf *out, slice_t names);

#endif
