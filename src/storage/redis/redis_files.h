/* The store's files in a Redis server (docs/internals/redis-store.md): the embedded store on these needs no disk.
 *
 * Each change is one script, carried out whole or not at all, once, and only for the process that opened the files
 * last: others hear that their place was taken. Redis answers when its own settings let it (appendfsync always: when it
 * is on the disk), so a sync has nothing left to do. What Redis has lost is noticed at the next call, and no call
 * succeeds after that. */
#ifndef SYN_STORAGE_REDIS_FILES_H
#define SYN_STORAGE_REDIS_FILES_H

#include "storage/files.h"
#include "storage/redis/redis_link_ops.h"
#include "storage/store.h"

enum { REDIS_ID_BYTES = 48 };

/* How far Redis has acknowledged the writes of one lane. */
struct redis_position {
    char namespace_id[REDIS_ID_BYTES]; /* Changes when the place is deleted and created again. */
    char run_id[REDIS_ID_BYTES];       /* The Redis process in which the place was taken. */
    char owner[REDIS_ID_BYTES];        /* Empty if nothing is known. */
    uint64_t writes;
};

/* Keeps positions outside Redis, for the next process of this node. Both lanes may call it at the same time. */
struct redis_witness {
    void *ctx;
    struct redis_position found[REDIS_LANES]; /* What the previous process saved last. */
    void (*save)(void *ctx, unsigned lane, const struct redis_position *position);
    void (*clear)(void *ctx);
};

struct redis_files_options {
    slice_t prefix; /* of all keys */
    slice_t node_name;
    uint64_t token; /* randomness: tells this process from others */
    /* May be NULL. It is borrowed until redis_files_close. */
    const struct redis_witness *witness;
    /* A node is starting: the few bytes that it must write for that go through even if Redis is out of memory. */
    bool starting;
};

/* Takes the node's place in that Redis. link is borrowed until redis_files_close. warnings: a line each on what this
 * server's settings do not promise. FAILED: it cannot be reached, or is not fit, and error says why. CORRUPT: it lost
 * what a process of this node had written. */
enum store_status redis_files_open(const struct redis_link *link, const struct redis_files_options *o,
                                   struct files *out, struct buf *warnings, struct buf *error);
void redis_files_close(struct files *f);
/* Changes redis_files_options.starting. No other thread may use the files meanwhile. */
void redis_files_set_starting(struct files *files, bool starting);
/* Returns a number that identifies the call in progress on this lane, including its retries, or 0 if the lane is idle.
 * Any thread may call it. */
uint64_t redis_files_current_call(const struct files *files, unsigned lane);

#endif
