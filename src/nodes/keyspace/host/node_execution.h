/* Runs the command engine on this node: builds its environment (replicated/engine/exec_env.h), and receives its
 * reports. Only the writer and stream_links.c take part in the result of an entry. */
#ifndef SYN_NODES_KEYSPACE_HOST_NODE_EXECUTION_H
#define SYN_NODES_KEYSPACE_HOST_NODE_EXECUTION_H

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/doors/stats/slot_span.h"
#include "nodes/node_state.h"
#include "nodes/replicated/engine/execution.h"
#include "nodes/replicated/machine/engine_machine.h"

struct local_hints {
    struct node *n;
    struct node_group *g;
    struct dry_run *dry_run; /* set in a dry run (full_disk_admission.c) */
};

struct exec_report {
    struct node *n;
    struct node_group *g;
    bool has_client;   /* The client of the entry is connected to this node. */
    bool is_prefetch;  /* The read only fetches a cached copy, and counts as neither a hit nor a miss. */
    bool creates_key;  /* The write in progress needs the notification "new". */
    struct buf causes; /* see command_writes.causes; kept only at the leader */

    /* If reports_no_ops is set, no_ops has the u64 address of the steps of each unit that was one (no_op_flags.h). */
    bool reports_no_ops;
    struct buf no_ops;

    /* The state of the current unit. */
    bool reached_ceiling;
    bool is_unrepeatable; /* It has run a script that is never tried outside the log. */
    struct slot_span slots;

    /* The calls of the scripts that have run outside the log (script_calls.h), and their size before this unit. */
    struct buf script_calls;
    size_t kept_script_calls;

    /* The state of the current script. */
    struct buf last_error; /* of its last command, until it is counted in INFO errorstats */
    bool is_rationed;      /* see script_is_rationed() */
    uint64_t size_before, message_bytes;
};

/* It must not be moved while it is open. */
struct node_execution {
    struct execution x;
    struct writer writer;
    struct local_hints hints;
    struct exec_report report;
};

/* These begin an execution on a cached copy of one of the group's keys, on its replica outside the log, and in an
 * entry. Each returns &e->x, whose Unix time is the node's, or 0 in an entry. */
struct execution *node_execution_open_line(struct node_execution *e, struct node *n, struct node_group *g,
                                           const struct cache_item *line);
struct execution *node_execution_open(struct node_execution *e, struct node *n, struct node_group *g, uint64_t now_ms);
struct execution *node_execution_open_entry(struct node_execution *e, struct node *n, struct node_group *g,
                                            const struct applied_op *entry);

/* Adds the execution's figures to those of the node, and frees its buffers. */
void node_execution_close(struct node_execution *e);

/* The callback `expired` of struct cache_sm_options, which publishes the store's keyspace notifications. `group` is a
 * struct node_group. Commands use key_event() (replicated/engine/engine.h). */
void key_events_expired(void *group, slice_t name, bool only_fields, bool key_remains);

static inline struct engine_machine *engine_machine(const struct node_group *g)
{
    return g->machine[SERVICE_ENGINE];
}

/* Returns the row of a command that has an `exec` function, or NULL. The result is the same on every replica. */
static inline const struct command *engine_find_command(struct node *n, slice_t name)
{
    return engine_caches_find_command(&n->caches, name);
}

/* Returns true if the group's leader runs an XREADGROUP that finds nothing outside the log. */
static inline bool group_tries_polls(const struct node *n, const struct node_group *g)
{
    return !consensus_is_bft(n->opt.protocol) && (!g->hosted || floor_covers_replica(g));
}

/* Returns true if the group's leader runs writes that change nothing outside the log. With write-back it cannot tell,
 * because another node may have a newer value. */
static inline bool group_tries_writes(const struct node *n, const struct node_group *g)
{
    return !n->opt.cache_back && group_tries_polls(n, g);
}

#endif
