/* Implements `struct files` in a Redis server, so that the embedded store needs no local disk
 * (docs/internals/redis-store.md). Each node has its own set of keys, called its namespace: one hash that lists its
 * files, and one key for each page of a file.
 *
 * Each change is one Lua script that takes effect atomically and exactly once. Only the namespace's owner, the process
 * that opened (claimed) it last, may use it; an earlier process gets an error. Redis replies once a write is as durable
 * as its settings make it (on disk, with appendfsync always), so a sync has nothing to do. If Redis loses data, the
 * next call detects that, and all later calls fail. */
#ifndef SYN_STORAGE_REDIS_FILES_H
#define SYN_STORAGE_REDIS_FILES_H

#include "storage/files.h"
#include "storage/redis/redis_link_ops.h"
#include "storage/store.h"

/* The size of a buffer for a namespace id, a Redis run_id or an owner. */
enum { REDIS_ID_BYTES = 48 };

/* Identifies the last write that Redis has acknowledged on one lane (connection to Redis). `writes` counts the owner's
 * writes on that lane. */
struct redis_position {
    char namespace_id[REDIS_ID_BYTES]; /* Changes when the namespace is deleted and created again. */
    char run_id[REDIS_ID_BYTES];       /* The run_id of the Redis process at the time of the claim. */
    char owner[REDIS_ID_BYTES];        /* The node process that wrote; empty if nothing is known. */
    uint64_t writes;
};

/* The witness keeps each lane's last acknowledged write outside Redis, so that after a restart the node can detect that
 * Redis has lost writes. Both lanes may call it at the same time. */
struct redis_witness {
    void *ctx;
    struct redis_position found[REDIS_LANES]; /* What the previous process saved last. */
    /* Records a lane's position after each acknowledged write. */
    void (*save)(void *ctx, unsigned lane, const struct redis_position *position);
    /* Forgets all positions. */
    void (*clear)(void *ctx);
};

/* The parameters of redis_files_open. */
struct redis_files_options {
    slice_t prefix; /* the prefix of all key names */
    slice_t node_name;
    uint64_t token; /* a random number that distinguishes this process from others */
    /* The witness is optional, and is borrowed until redis_files_close. */
    const struct redis_witness *witness;
    /* True while a node starts. The few writes that a start needs then succeed even if Redis is out of memory. */
    bool starting;
    /* True to fail with STORE_MISMATCH if the namespace has a node's data, because a claim would stop that node. */
    bool must_be_unused;
};

/* Claims the node's namespace in Redis and fills in `out`. `link` is borrowed until redis_files_close. `warnings`
 * receives a line for each Redis setting that weakens durability.
 *
 * Returns STORE_FAILED if Redis is unreachable or unsuitable, STORE_FULL if it is out of memory, or STORE_CORRUPT if it
 * has lost writes of this node. In these cases it appends a message to `error`. */
enum store_status redis_files_open(const struct redis_link *link, const struct redis_files_options *o,
                                   struct files *out, struct buf *warnings, struct buf *error);
/* Frees the state behind `f`. All file handles must be closed first. The data stays in Redis. */
void redis_files_close(struct files *f);
/* Changes redis_files_options.starting. No other thread may use the files meanwhile. */
void redis_files_set_starting(struct files *files, bool starting);
/* Returns a number that identifies the call in progress on this lane, including its retries, or 0 if the lane is idle.
 * Any thread may call it. */
uint64_t redis_files_current_call(const struct files *files, unsigned lane);

#endif
