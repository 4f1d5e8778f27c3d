/* The lock, queue and stream commands that scripts can call before FEATURE_ENGINE. */
#ifndef SYN_NODES_LEGACY_REPLAY_SCRIPT_COMMANDS_H
#define SYN_NODES_LEGACY_REPLAY_SCRIPT_COMMANDS_H

#include "nodes/service.h"

struct script_host_call;
/* Where a script runs: the replica, and the entry that it is applying. */
struct script_site {
    struct node *n;
    struct node_group *g;
    const struct applied_op *e;
};

/* A command of a service that Lua scripts may call. It runs while the script's entry is applied, so its effect must
 * depend only on that entry and the replicated state. */
struct script_command {
    const char *name; /* in upper case; NULL ends the table */
    uint32_t argc_min;
    bool read_only; /* true if the command changes no state */
    /* Executes the call `c`, and appends its RESP reply to `reply`. */
    void (*run)(const struct script_site *site, const struct script_host_call *c, struct buf *reply);
};

extern const struct script_command lock_callables[], queue_callables[];

#endif
