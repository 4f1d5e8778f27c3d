/* Declarations shared by the source files of src/tls, and private to them. */
#ifndef SYN_TLS_TLS_CONTEXT_INTERNAL_H
#define SYN_TLS_TLS_CONTEXT_INTERNAL_H

#include "utils/buf.h"

#include <openssl/ssl.h>

/* An OpenSSL context with a reference count. */
struct tls_context {
    SSL_CTX *ctx;
    BIO_METHOD *memory;    /* the BIO method that connections use (tls.c) */
    _Atomic uint32_t refs; /* atomic because connections are opened on several threads */
    bool any_host;         /* true if tls_dial does not check the certificate's host name */
};

/* Creates the BIO method through which OpenSSL uses the buffers of tls_encrypt and tls_decrypt. The caller frees it
 * with BIO_meth_free. */
BIO_METHOD *tls_memory_bio_new(void);
/* Appends the certificate's host names and addresses to `out`, separated by spaces, or its common name if it has
 * neither. */
void tls_cert_names(const X509 *x, struct buf *out);
/* Returns the reason for the most recent error in OpenSSL's error queue, and clears the queue. */
const char *tls_library_reason(void);

#endif
