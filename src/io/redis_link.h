/* The way to a Redis server by hiredis: a connection for each lane, made when it is needed and again when it broke.
 * Calls block: they are the log threads'. */
#ifndef SYN_IO_REDIS_LINK_H
#define SYN_IO_REDIS_LINK_H

#include "io/redis_url.h"
#include "storage/redis/redis_link_ops.h"

/* How long a server may be away, in milliseconds, before a call with limited patience gives up. */
enum { REDIS_RETRY_LIMIT_MS = 10000 };

/* When a call that gets no useful answer gives up. */
enum redis_retry_policy {
    REDIS_RETRY_LIMITED,          /* After REDIS_RETRY_LIMIT_MS. This is the default. */
    REDIS_RETRY_WHILE_RESPONSIVE, /* The time limit does not run while the server answers with temporary errors. */
    REDIS_RETRY_FOREVER,
    REDIS_RETRY_NEVER, /* After the attempt in progress. */
};

/* url is copied. node_name: what the server's CLIENT LIST shows. Connects to nothing yet. */
void redis_link_open(const struct redis_url *url, const char *node_name, struct redis_link *out);
void redis_link_close(struct redis_link *l);
/* Any thread may call this. It also applies to calls in progress. */
void redis_link_set_retry_policy(struct redis_link *l, enum redis_retry_policy patience);
/* Writes why the lane's last attempt failed, or that it has no answer yet. Any thread may call this. */
void redis_link_last_error(struct redis_link *l, unsigned lane, char *out, size_t size);

#endif
