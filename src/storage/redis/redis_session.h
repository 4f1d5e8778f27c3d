/* Manages one process's exclusive use of its node's keys in Redis, which are called its namespace
 * (docs/internals/redis-store.md, "Calls").
 *
 * The session numbers the writes, so that Redis applies a repeated one only once. It retries calls that got no reply,
 * and distinguishes a temporarily unavailable Redis from one that has lost data. redis_files.c builds the file
 * operations on it. Two threads may call it at once, and each call uses one of the two lanes (connections to Redis). */
#ifndef SYN_STORAGE_REDIS_REDIS_SESSION_H
#define SYN_STORAGE_REDIS_REDIS_SESSION_H

#include "storage/redis/redis_files.h"

#include <stdatomic.h>

/* The most pages that one write carries, the most arguments of one command, and the size of a buffer for a script's
 * hash. */
enum { REDIS_PAGES_AT_ONCE = 16, REDIS_ARGUMENTS_MAX = 16 + 3 * (REDIS_PAGES_AT_ONCE + 1), REDIS_SHA_BYTES = 64 };

/* The state of a session. Its first permanent failure is recorded, and fails all later calls. */
struct redis_session {
    struct redis_link link;
    const struct redis_witness *witness;
    char namespace_key[192], token[24];
    /* The namespace's id, the owner name and Redis' run_id, as of when this process claimed the namespace. */
    struct redis_position claimed;
    char sha[2][REDIS_SHA_BYTES]; /* The SHA-1 hashes of store_script_read and store_script_write. */
    bool starting;                /* True while the node starts, when its writes may exceed Redis' memory limit. */
    /* A counter per lane. It is incremented when a call begins and when it ends, so it is odd during a call. */
    _Atomic uint64_t calls[REDIS_LANES];
    _Atomic uint64_t done[REDIS_LANES]; /* The number of each lane's last acknowledged write. */
    atomic_flag failing; /* Set by the first thread that fails, which alone then writes `failure` and `why`. */
    _Atomic bool failed; /* Set once `failure` and `why` are complete. */
    int failure;
    char why[400];
};

/* One operation of store_script_read or store_script_write. Its arguments are borrowed until it has run. */
struct redis_command {
    slice_t argv[REDIS_ARGUMENTS_MAX];
    size_t argc, numbers_used;
    char numbers[24 * REDIS_ARGUMENTS_MAX];
    bool write;
};

/* Initializes `c` for an operation of store_script_write if `write` is set, and otherwise of store_script_read. */
void redis_command_begin(struct redis_command *c, bool write, const char *operation);
/* Appends an argument, which is borrowed until the command has run. */
void redis_command_add(struct redis_command *c, slice_t argument);
/* Appends a number as a decimal argument. */
void redis_command_add_number(struct redis_command *c, uint64_t value);

/* Checks that the server is suitable, and makes this process the owner of the namespace. `s` must be zeroed. The
 * results are those of redis_files_open. */
enum store_status redis_session_open(struct redis_session *s, const struct redis_link *link,
                                     const struct redis_files_options *o, struct buf *warnings, struct buf *error);

/* Runs the command exactly once, and appends its result to `out` unless that is NULL. Returns 0, -ENOENT if the file
 * does not exist, -ENOSPC if the write was refused and can never take effect, or the session's final failure. */
int redis_session_run(struct redis_session *s, struct redis_command *c, struct buf *out);

/* Returns how many more bytes Redis accepts, or UINT64_MAX if it has no limit or does not say. */
uint64_t redis_session_room(struct redis_session *s);

/* Fails the session because of a malformed reply, and returns -EIO. */
int redis_session_bad_reply(struct redis_session *s);

/* Returns the message for an error that a function of the session has returned. */
const char *redis_session_why(struct redis_session *s, int err);

#endif
