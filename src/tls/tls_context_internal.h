/* What tls.c and tls_context.c share. */
#ifndef SYN_TLS_TLS_CONTEXT_INTERNAL_H
#define SYN_TLS_TLS_CONTEXT_INTERNAL_H

#include "utils/buf.h"

#include <openssl/ssl.h>

struct tls_context {
    SSL_CTX *ctx;
    BIO_METHOD *memory;    /* how a connection's bytes come and go (tls.c) */
    _Atomic uint32_t refs; /* connections are opened on several threads */
    bool any_host;         /* whom a certificate names is for others to look at */
};

BIO_METHOD *tls_memory_bio_new(void);
void tls_cert_names(const X509 *x, struct buf *out);
/* The newest reason in the library's list, which is empty then. */
const char *tls_library_reason(void);

#endif
