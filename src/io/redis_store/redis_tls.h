/* Adds TLS to a hiredis connection, because the hiredis of Debian 12 has no TLS support. hiredis still formats commands
 * and parses replies, while this module encrypts the bytes and does the socket I/O. */
#ifndef SYN_IO_REDIS_STORE_REDIS_TLS_H
#define SYN_IO_REDIS_STORE_REDIS_TLS_H

#include "tls/tls.h"

#include <hiredis/hiredis.h>

/* Performs the TLS handshake on the socket of `c`, which must be blocking and have its timeouts set. Returns the TLS
 * state, which the caller frees with tls_destroy, or NULL with the reason in `why`. */
struct tls *redis_tls_open(redisContext *c, struct tls_context *x, const char *host, char *why, size_t why_size);
/* Works like redisCommandArgv, over TLS. On failure, returns NULL with the reason in `why`, and the connection must be
 * closed. */
redisReply *redis_tls_command(redisContext *c, struct tls *t, int n, const char **argv, const size_t *lens, char *why,
                              size_t why_size);

#endif
