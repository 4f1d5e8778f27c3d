/* A small authority and the certificates that it signs, for clusters that have none. */
#ifndef SYN_TLS_CERT_GENERATE_H
#define SYN_TLS_CERT_GENERATE_H

#include "utils/buf.h"

/* Texts in PEM; tls_pem_pair_wipe when done. */
struct tls_pem_pair {
    struct buf cert, key;
};

/* A new authority. days: how long it is good. */
void tls_generate_ca(uint32_t days, struct tls_pem_pair *out);
/* A certificate that `authority` signs. names: host names and addresses, separated by spaces; NULL: it is a client's.
 * False: the authority cannot be read, or a name is none; `why` says so. */
bool tls_generate_cert(const struct tls_pem_pair *authority, const char *common_name, const char *names, uint32_t days,
                       struct tls_pem_pair *out, struct buf *why);
void tls_pem_pair_wipe(struct tls_pem_pair *m);

#endif
