/* Implements struct redis_link, the store's connection to Redis, with hiredis. The store's two threads may call at the
 * same time, so there are two lanes, each with its own connection that is opened on demand and reopened after a
 * failure. Calls block, so a running node never makes them on its event loop. */
#ifndef SYN_IO_REDIS_STORE_REDIS_LINK_H
#define SYN_IO_REDIS_STORE_REDIS_LINK_H

#include "io/redis_store/redis_url.h"
#include "storage/redis/redis_link_ops.h"

/* How long Redis may be unavailable, in milliseconds, before a call with a limited retry policy fails. */
enum { REDIS_RETRY_LIMIT_MS = 10000 };

/* Determines when a call stops retrying while Redis is unreachable or replies with temporary errors. */
enum redis_retry_policy {
    REDIS_RETRY_LIMITED, /* After REDIS_RETRY_LIMIT_MS. This is the default. */
    /* After REDIS_RETRY_LIMIT_MS without any reply; even an error reply restarts the count. */
    REDIS_RETRY_WHILE_RESPONSIVE,
    REDIS_RETRY_FOREVER,
    REDIS_RETRY_NEVER, /* After the attempt in progress. */
};

/* Creates a link without connecting yet. `url` is copied. The connections appear in CLIENT LIST as "synaxis-" followed
 * by node_name. */
void redis_link_open(const struct redis_url *url, const char *node_name, struct redis_link *out);
/* Returns false and appends the reason to `error` if a rediss:// URL names TLS files that cannot be used. */
bool redis_link_check_tls_files(const struct redis_url *url, struct buf *error);
/* Closes the connections, wipes the password and frees the link. */
void redis_link_close(struct redis_link *l);
/* Changes the retry policy, also for calls in progress. Any thread may call this. */
void redis_link_set_retry_policy(struct redis_link *l, enum redis_retry_policy policy);
/* Writes to `out` why the lane's last attempt failed, or "no answer yet" if none has failed. Any thread may call
 * this. */
void redis_link_last_error(struct redis_link *l, unsigned lane, char *out, size_t size);

#endif
