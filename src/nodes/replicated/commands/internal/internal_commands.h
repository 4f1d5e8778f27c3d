/* The commands that nodes send to a group on their own behalf. Each has one binary argument. Their rows are in no
 * command table, so clients and scripts cannot call them. */
#ifndef SYN_NODES_REPLICATED_COMMANDS_INTERNAL_INTERNAL_COMMANDS_H
#define SYN_NODES_REPLICATED_COMMANDS_INTERNAL_INTERNAL_COMMANDS_H

#include "nodes/replicated/engine/engine.h"

enum eviction_request {
    /* The argument is a struct policy_choices for the setting and one for CONFIG SET, with POLICY_UNCHANGED wherever
     * nothing changes, and the u32 policy_table.key_events or 0. The reply is the encoded table. Only the first group
     * of the cache accepts it. */
    EVICTION_CHANGE_POLICIES,
    /* The argument is an encoded table, which replaces an older one in any other group. */
    EVICTION_COPY_POLICIES,
    /* The argument is the u64 number of bytes to which the group should shrink, followed by the u64 version and the
     * length-prefixed name of each key. The reply is the number of keys that were evicted. */
    EVICTION_EVICT_KEYS,
    /* This evicts keys of a database above its quota. The argument above follows the u8 database number. */
    EVICTION_EVICT_FOR_QUOTA,
    /* The ceiling is replicated in the same way as the policies (replicated/engine/ceiling.h). */
    EVICTION_VOTE_CEILING,
    EVICTION_SCRIPT_RULES,
    EVICTION_REQUESTS,
};

extern const struct command INTERNAL_ROWS[EVICTION_REQUESTS];

/* Returns the row of such a command, or NULL if the cluster version has none of this name. */
const struct command *internal_command_find(slice_t name, uint32_t cluster_version);

/* Under PBFT, returns the memory limit for which the members have voted. */
uint64_t eviction_voted_limit(const struct cache_sm *keys);

#endif
