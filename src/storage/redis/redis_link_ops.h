/* The interface through which the store talks to a Redis server. io/redis_store/redis_link.c implements it with
 * hiredis, and tests provide a fake. */
#ifndef SYN_STORAGE_REDIS_REDIS_LINK_OPS_H
#define SYN_STORAGE_REDIS_REDIS_LINK_OPS_H

#include "utils/slice.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* A lane is a connection to Redis that carries one call at a time. There are two, so that the store's two threads can
 * call at once. */
enum { REDIS_LANES = 2 };

/* The type of a reply. REDIS_NONE is a nil reply, and an array is returned as REDIS_TEXT. */
enum redis_reply_kind { REDIS_NONE, REDIS_TEXT, REDIS_NUMBER, REDIS_ERROR };

/* A reply from Redis. */
struct redis_reply {
    enum redis_reply_kind kind;
    /* The text of REDIS_TEXT or REDIS_ERROR. An array reply is returned as REDIS_TEXT with one element per line. The
     * text is valid until the next call on the same connection. */
    slice_t text;
    int64_t number;
};

/* The operations of a link. Each lane is used by one thread at a time. */
struct redis_link {
    void *ctx;
    /* Sends one command and waits for its reply. Returns false if none arrived, in which case the command may or may
     * not have been executed. */
    bool (*call)(void *ctx, unsigned lane, const slice_t *argv, size_t n, struct redis_reply *out);
    /* Prepares to retry a call that got no reply or a temporary error: it closes the connection and pauses. Returns
     * false if the caller must give up instead. */
    bool (*retry)(void *ctx, unsigned lane);
    /* Returns why the lane's last call got no reply. */
    const char *(*why)(void *ctx, unsigned lane);
};

#endif
