/* Describes a command that a user's Lua script calls on a service other than the cache, such as a lock or queue
 * command. That service runs it while the script's log entry is applied (docs/internals/scripts.md). */
#ifndef SYN_NODES_LEGACY_REPLAY_SCRIPT_HOST_CALL_H
#define SYN_NODES_LEGACY_REPLAY_SCRIPT_HOST_CALL_H

#include "utils/buf.h"

/* One such command. All pointers are borrowed for the duration of the call. */
struct script_host_call {
    const slice_t *argv; /* the arguments as the script passed them */
    uint32_t argc;
    uint64_t wall_ms;  /* Unix time, constant during the script */
    uint32_t number;   /* Numbers the host calls of all scripts in one log entry, starting at 1. */
    uint32_t database; /* the database (SELECT) of the keys, locks or topics in `argv` */
    /* The number that idem_user() derives from the name of the user who sent the script. It is 0 if the cluster version
     * is below FEATURE_SCOPED_IDS. */
    uint64_t user;
    bool read_only; /* the script may not write */
    /* Replaces *name, a key, lock or topic as the script wrote it, with its stored form, which includes the database
     * prefix. If the name is not among the script's KEYS, appends an error to `reply` and returns false. Pass the field
     * `arg` as the first argument. */
    bool (*resolve_key)(void *arg, slice_t *name, struct buf *reply);
    void *arg;
};

#endif
