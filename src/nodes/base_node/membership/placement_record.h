/* The recorded placement: the last placement that group 0 has committed. Every node derives the placement in force from
 * it, so a change of members or of the replication factor moves only the replicas that have to move
 * (docs/internals/architecture.md, "Placement and membership").
 *
 * The record travels with the member list: in the cluster metadata, in snapshots and in announcements to peers. */
#ifndef SYN_NODES_BASE_NODE_MEMBERSHIP_PLACEMENT_RECORD_H
#define SYN_NODES_BASE_NODE_MEMBERSHIP_PLACEMENT_RECORD_H

#include "utils/placement/balance.h"
#include "utils/buf.h"

struct node;
struct node_group;

struct placement_record {
    uint64_t version;           /* The index of its entry in group 0, or 0 if there is no record. */
    struct replica_table table; /* The rows are owned. */
    /* The last record that this node proposed as the leader of group 0. */
    uint64_t proposed_term, proposed_index;
};

/* Appends the record, which must exist, with its version. */
void placement_record_save(const struct node *n, struct buf *out);

/* Reads past what placement_record_save wrote. Returns false if the bytes are malformed. */
bool placement_record_skip(const struct node *n, struct reader *r);

/* Reads a table, which is the payload of META_PLACEMENT and follows the version in a saved record. Adopts it if
 * `version` is newer than this node's record. Returns false if the bytes are malformed. */
bool placement_record_load(struct node *n, uint64_t version, struct reader *r);

/* Returns true if this cluster records its placement, and the record is missing or differs from the one in force. */
bool placement_record_is_outdated(const struct node *n);

/* On the leader of group 0, proposes the placement in force if it differs from the record. Called periodically, and
 * before a change of the members is proposed. Does nothing for other groups. */
void placement_record_duty(struct node *n, struct node_group *g);

#endif
