/* Generates a certificate authority (CA) and certificates signed by it, for clusters that have no CA of their own. */
#ifndef SYN_TLS_CERT_GENERATE_H
#define SYN_TLS_CERT_GENERATE_H

#include "utils/buf.h"

/* A certificate and its private key in PEM format. It starts zeroed, and is released with tls_pem_pair_wipe. */
struct tls_pem_pair {
    struct buf cert, key;
};

/* Generates a self-signed CA that is valid for `days` days. */
void tls_generate_ca(uint32_t days, struct tls_pem_pair *out);
/* Generates a key and a certificate that `authority` signs, valid for `days` days. `names` lists a node's host names
 * and addresses, separated by spaces, or is NULL for a client certificate. Returns false and appends the reason to
 * `why` if the CA is unusable or a name is invalid. */
bool tls_generate_cert(const struct tls_pem_pair *authority, const char *common_name, const char *names, uint32_t days,
                       struct tls_pem_pair *out, struct buf *why);
/* Returns true if a node with `authorities` as its TLS_CA accepts `cert` now, and with `until_expiry` also until `cert`
 * expires. Otherwise it appends the reason to `why`. Both are in PEM format, and `authorities` must not be empty. */
bool tls_check_cert(const struct buf *authorities, const struct buf *cert, bool until_expiry, struct buf *why);
/* Erases the private key and frees both buffers. */
void tls_pem_pair_wipe(struct tls_pem_pair *m);

#endif
