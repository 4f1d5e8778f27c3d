/* Everything that a command may depend on, besides its arguments (docs/internals/architecture.md, "Replicated code").
 * keyspace/host/node_execution.c fills it in. */
#ifndef SYN_NODES_REPLICATED_ENGINE_EXEC_ENV_H
#define SYN_NODES_REPLICATED_ENGINE_EXEC_ENV_H

#include "nodes/replicated/cluster_shape.h"
#include "nodes/state_machine/applied_op.h"
#include "nodes/state_machine/tenant_rule.h"
#include "utils/version_limits.h"

/* The handle for changing a group's state. Only the execution of a committed entry has one. */
struct writer {
    const struct applied_op *entry;
    struct cache_sm *keys;
    struct engine_machine *engine;
    struct queue_log *messages;
    uint64_t stream_bytes; /* the size of the entries that this log entry has added to streams */
    struct growth_limit growth;
    uint64_t *built_bytes; /* See level_machine.built_bytes. */
};

struct exec_env {
    uint32_t version; /* the cluster version that decides how commands behave */
    uint32_t group;
    const struct version_limits *limits; /* those of `version` */
    uint64_t now_ms, wall_ms;            /* the group's log time, and the Unix time at that moment */
    struct cluster_shape cluster;

    /* The group's state, for reading. A command on a cached copy has none. */
    const struct cache_sm *keys;
    const struct engine_machine *engine;
    const struct queue_sm *queue;
    const struct lock_sm *locks;
    const struct tenant_levels *levels;
    struct queue_log *messages; /* Reading a message may load its chunk. */
    bool is_salvaged;           /* A rescue is in progress, so an unreadable message counts as deleted. */
    uint64_t applied, applied_time;

    struct writer *writer;           /* NULL outside the log */
    const struct local_hints *hints; /* NULL in an entry (local_hints.h) */
    struct exec_report *report;      /* only for output (exec_report.h) */

    /* These belong to the node, but give the same answers on every node. */
    struct engine_caches *caches;
    struct scripts *lua;
    const struct access_catalogue *catalogue;
    uint64_t hash_key; /* for temporary hash tables, whose order is never used */
};

#endif
