/* What a node computes once for the engine, and keeps. A result never depends on what these caches hold. */
#ifndef SYN_NODES_REPLICATED_ENGINE_ENGINE_CACHES_H
#define SYN_NODES_REPLICATED_ENGINE_ENGINE_CACHES_H

#include "utils/hash_ring.h"

enum { ENGINE_COMMAND_SLOTS = 2048 };

/* The hash rings that map the keys of messages to partitions, one for each number of partitions. */
struct partition_rings {
    struct hash_ring *rings;
    uint32_t count;
};

/* A zeroed struct is empty. */
struct engine_caches {
    bool is_indexed;
    const struct command *commands[ENGINE_COMMAND_SLOTS];
    struct partition_rings rings;
    struct recent_count *hll_counts; /* NULL until a HyperLogLog is opened (hyperloglog.c) */
};

void engine_caches_fini(struct engine_caches *e);

/* Returns the row of a command that has an `exec` function, or NULL. Unlike the lookup of doors/commands.c, the result
 * is the same on every node. */
const struct command *engine_caches_find_command(struct engine_caches *e, slice_t name);

/* Returns the partition for the messages with this key or ID. */
uint32_t partition_rings_find(struct partition_rings *r, uint32_t virtual_nodes, uint32_t partitions, slice_t name);

#endif
