/* Declarations shared by the source files of src/tls, and private to them. */
#ifndef SYN_TLS_TLS_CONTEXT_INTERNAL_H
#define SYN_TLS_TLS_CONTEXT_INTERNAL_H

#include "tls/tls.h"
#include "tls/tls_context.h"
#include "utils/buf.h"

#include <openssl/ssl.h>
#include <pthread.h>

/* The files of a context. */
enum tls_file { FILE_CERT, FILE_KEY, FILE_CA, TLS_FILES };

/* An OpenSSL context with a reference count. */
struct tls_context {
    SSL_CTX *ctx;
    BIO_METHOD *memory;    /* the BIO method that connections use (tls.c) */
    _Atomic uint32_t refs; /* atomic because connections are opened on several threads */
    bool any_host;         /* true if tls_dial does not check the certificate's host name */
    bool has_ca_file, has_cert;
    struct buf server_name; /* with a NUL; empty if there is none */
    struct tls_chain chain;
    STACK_OF(X509) * authorities; /* the trusted certificates; NULL with TLS_ROLE_DIAL */

    /* A context of TLS_ROLE_DIAL replaces `ctx` when its files change. The mutex guards `ctx` and these fields. */
    pthread_mutex_t mutex;
    char *paths[TLS_FILES]; /* absolute; NULL for a file that is not read again */
    uint64_t stamp;         /* tls_files_stamp() before the last load */
    time_t reloaded_s;
    struct buf reload_error; /* empty if the current files are in use */
};

/* Loads the files again if they have changed. A file that cannot be read keeps its previous contents, and all of them
 * do if they cannot be used together. The caller holds x->mutex. */
void tls_context_reload(struct tls_context *x);

/* Creates the BIO method through which OpenSSL uses the buffers of tls_encrypt and tls_decrypt. The caller frees it
 * with BIO_meth_free. */
BIO_METHOD *tls_memory_bio_new(void);
/* Appends the certificate's host names and addresses to `out`, separated by spaces, or its common name if it has
 * neither. */
void tls_cert_names(const X509 *x, struct buf *out);
/* Verifies the other side's certificate during a handshake. It is OpenSSL's certificate verification callback. */
int tls_verify_peer(X509_STORE_CTX *check, void *unused);

/* tls_chain.c */
/* Fills x->authorities and x->chain from the loaded files. The context must have a certificate. */
void tls_chain_inspect(struct tls_context *x, bool has_ca_file);
/* Adds to x->chain the trusted certificate with which a client or peer was verified. */
void tls_chain_note_authority(struct tls_context *x, X509 *anchor);

/* tls_explain.c */
/* Returns the reason for the first error in OpenSSL's error queue, which is the most specific, and clears the queue. */
const char *tls_library_reason(void);
/* Writes the cause of a connection's failure to `out`, and clears OpenSSL's error queue. */
void tls_explain_failure(char out[static TLS_WHY_BYTES]);
/* Appends why X509_verify_cert failed, and which certificate of the chain is at fault. */
void tls_explain_verification(X509_STORE_CTX *check, struct buf *out);
/* Writes a subject or issuer as printable text, truncated to fit. */
void tls_name_text(const X509_NAME *name, char out[static TLS_SUBJECT_BYTES]);
/* Converts a certificate's date to Unix time. Returns 0 if it is malformed. */
int64_t tls_unix_time(const ASN1_TIME *t);

/* Returns OpenSSL's state of a connection, which belongs to `t`. */
const SSL *tls_ssl(const struct tls *t);

#endif
