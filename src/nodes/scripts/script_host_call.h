/* Describes a command that a script calls on a service other than the cache, such as a lock or queue command. That
 * service runs it while the script's entry is applied (docs/internals/scripts.md). */
#ifndef SYN_NODES_SCRIPTS_SCRIPT_HOST_CALL_H
#define SYN_NODES_SCRIPTS_SCRIPT_HOST_CALL_H

#include "utils/buf.h"

/* One such command. All pointers are borrowed for the duration of the call. */
struct script_host_call {
    const slice_t *argv; /* the arguments as the script passed them */
    uint32_t argc;
    uint64_t wall_ms;  /* Unix time, constant during the script */
    uint32_t number;   /* counts these calls within the entry, from 1 */
    uint32_t database; /* the database that the names belong to */
    uint64_t user;     /* the script's sender (idem_user), or 0 before FEATURE_SCOPED_IDS */
    bool read_only;    /* the script may not write */
    /* Replaces *name with its stored form, which includes the database prefix. If the name is not among the script's
     * KEYS, appends an error to `reply` and returns false. Pass the field `arg` as the first argument. */
    bool (*resolve_key)(void *arg, slice_t *name, struct buf *reply);
    void *arg;
};

#endif
