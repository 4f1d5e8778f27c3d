/* The way to a Redis server, as a table: io/redis_link.c goes there, tests play one. */
#ifndef SYN_STORAGE_REDIS_REDIS_LINK_OPS_H
#define SYN_STORAGE_REDIS_REDIS_LINK_OPS_H

#include "utils/slice.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* As many calls may be under way at once: the two sides of a store. Each has a connection of its own. */
enum { REDIS_LANES = 2 };

enum redis_reply_kind { REDIS_NONE, REDIS_TEXT, REDIS_NUMBER, REDIS_ERROR };

struct redis_reply {
    enum redis_reply_kind kind;
    slice_t text; /* TEXT, ERROR; of an array: its texts, a line each. Good until the lane's next call */
    int64_t number;
};

struct redis_link {
    void *ctx;
    /* Sends one command and waits for its answer. False: none came, and nobody knows whether it was carried out. */
    bool (*call)(void *ctx, unsigned lane, const slice_t *argv, size_t n, struct redis_reply *out);
    /* After a call without a useful answer: waits a moment, with a new connection from then on. False: it has taken too
     * long since the last useful one. */
    bool (*retry)(void *ctx, unsigned lane);
    /* Why the last call of the lane had no answer. */
    const char *(*why)(void *ctx, unsigned lane);
};

#endif
