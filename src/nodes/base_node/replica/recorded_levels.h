/* Records in each group's log which databases may grow (docs/internals/tenants.md, "Levels"). Measurements differ
 * between replicas, so state machines refuse by the recorded level alone. */
#ifndef SYN_NODES_BASE_NODE_REPLICA_RECORDED_LEVELS_H
#define SYN_NODES_BASE_NODE_REPLICA_RECORDED_LEVELS_H

#include "nodes/node_state.h"

/* A node is measured at the latest when tenant_table.unmeasured_bytes reaches the first of these. An entry counts with
 * its size plus the second. */
enum { LEVELS_STEP_BYTES_MAX = 1024 * 1024, LEVELS_ENTRY_BYTES = 128 };

/* The replicated state. An entry is its proposer's vote. It consists of SERVICE_LEVELS, a struct tenant_levels and, if
 * there is a growth limit, its two fields as u64. */
struct level_machine {
    struct tenant_levels levels;
    /* Under PBFT each member has a vote. Under Raft there is one, which belongs to the current leader. */
    struct tenant_levels votes[CONSENSUS_MEMBERS_MAX];
    uint32_t n_votes;
    struct growth_limit limit, limit_votes[CONSENSUS_MEMBERS_MAX];
    /* The group's metered size: what its units have stored beyond their own size while there was a limit. */
    uint64_t built_bytes;
    struct buf snapshot; /* the votes that are being saved or restored */
};

extern const struct machine_ops LEVEL_MACHINE;

/* Returns the levels in effect in a hosted group. */
static inline const struct tenant_levels *recorded_levels(const struct node_group *g)
{
    return &((const struct level_machine *)g->machine[SERVICE_LEVELS])->levels;
}

/* Returns the limit on the memory of RESOURCE_QUEUES or RESOURCE_LOCKS at the cluster's version, or 0 for none. */
uint64_t levels_memory_limit(const struct node *n, enum tenant_resource resource);

/* Returns true if every level is LEVEL_AMPLE. */
static inline bool levels_are_ample(const struct tenant_levels *levels)
{
    return memcmp(levels, &(struct tenant_levels){0}, sizeof *levels) == 0;
}

/* Returns, for each database and resource, the highest level that `needed` of the reports reach. */
struct tenant_levels levels_reached_by(const struct tenant_levels *reports, uint32_t count, uint32_t needed);

/* Returns the tightest limit that `needed` of the given ones reach, field by field. */
struct growth_limit growth_limit_reached_by(const struct growth_limit *limits, uint32_t count, uint32_t needed);

/* Reads the encoding of a struct tenant_levels. Returns false, and leaves `out` unchanged, if it is malformed or has a
 * level that its resource lacks at this cluster version. */
bool levels_decode(slice_t bytes, uint32_t cluster_version, struct tenant_levels *out);

/* Implements service.apply. */
void levels_apply(struct node *n, struct node_group *g, const struct applied_op *e);

/* Passes the group's levels to the services. Call it when its machines have been restored from a snapshot. */
void levels_distribute(struct node *n, struct node_group *g);

/* Forgets all votes, for a group that becomes part of a new cluster. */
void levels_reset(struct node *n, struct node_group *g);

/* Measures this node, and sends the reports and entries that are due. Call it about ten times a second. */
void levels_update(struct node *n);

/* Calls levels_update() if much has been applied since the last call. */
void levels_turn(struct node *n);

/* Handles ADMIN_LEVELS, with which a peer reports its own levels under Raft. */
void levels_receive(struct node *n, const struct node_peer *from, struct reader *r);

#endif
