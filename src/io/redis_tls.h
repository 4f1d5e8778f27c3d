/* A connection to a Redis server by TLS, which the hiredis of Debian 12 does not know: it makes the commands and reads
 * the answers, the bytes go through our filter. */
#ifndef SYN_IO_REDIS_TLS_H
#define SYN_IO_REDIS_TLS_H

#include "tls/tls.h"

#include <hiredis/hiredis.h>

/* The handshake over c's socket, which blocks and has its time-outs set. NULL: why says what went wrong. */
struct tls *redis_tls_open(redisContext *c, struct tls_context *x, const char *host, char *why, size_t why_size);
/* As redisCommandArgv. NULL: why says what went wrong, and the connection is of no use. */
redisReply *redis_tls_command(redisContext *c, struct tls *t, int n, const char **words, const size_t *lens, char *why,
                              size_t why_size);

#endif
