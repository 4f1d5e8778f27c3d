/* A command that a script calls and that is about no key's value: another service than the keys' does it, in the entry
 * of the script (docs/internals/scripts.md). */
#ifndef SYN_NODES_SCRIPTS_SCRIPT_HOST_CALL_H
#define SYN_NODES_SCRIPTS_SCRIPT_HOST_CALL_H

#include "utils/buf.h"

struct script_host_call {
    const slice_t *argv; /* as the script says them */
    uint32_t argc;
    uint64_t wall_ms;  /* Unix time, the same for all of the script */
    uint32_t number;   /* of these calls in the entry, from 1 on */
    uint32_t database; /* whose names they are */
    uint64_t user;     /* who sent the script (idem_user), or 0 before FEATURE_SCOPED_IDS */
    bool read_only;    /* the script may not write */
    /* The name as it is stored. False: the script was not given it as a key, and the error is in the reply. */
    bool (*resolve_key)(void *arg, slice_t *name, struct buf *reply);
    void *arg;
};

#endif
