/* What a group has on this node's disk, as its snapshots see it: how much of the log stays because of it, what a newer
 * snapshot would let go of. */
#ifndef SYN_NODES_BASE_NODE_SNAPSHOTS_DISK_SPACE_H
#define SYN_NODES_BASE_NODE_SNAPSHOTS_DISK_SPACE_H

#include "nodes/base_node/snapshots/snapshot_policy.h"

struct node;
struct node_group;

struct group_space {
    uint64_t log_from;            /* where in the log its first entry lies that no snapshot covers; 0: it has none */
    uint64_t log_from_next;       /* the same once the snapshot that is being made counts */
    uint64_t state_bytes;         /* of its newest snapshot */
    uint64_t state_estimate;      /* memory of its state when that was made ... */
    uint64_t state_estimate_next; /* ... and of the one that is being made */
    uint64_t dead_bytes;          /* as last looked at */
    uint64_t next_check_ms;       /* when to look again */
    uint64_t retry_ms;            /* when the next snapshot may be tried */
};

void space_init(struct node *n);
void space_on_disk_status(struct node *n, uint64_t log,
                          uint64_t room);                       /* by the disk: how long the log is, what is free */
void space_recovered(struct node_group *g, uint64_t log_bytes); /* so much of the log stays because of it */
void space_logged(struct node *n, uint64_t bytes); /* so many bytes of records go to the log as one batch */
void space_applied(const struct node *n, struct node_group *g); /* an entry */
void space_restored(struct node *n, struct node_group *g,
                    uint64_t bytes);                    /* a snapshot of so many bytes, and nothing else */
void space_ended(struct node *n, struct node_group *g); /* its replica here */
void space_snapshot_started(struct node *n, struct node_group *g);
void space_snapshot_done(struct node *n, struct node_group *g, uint64_t bytes);
void space_snapshot_failed(const struct node *n, struct node_group *g);
bool space_can_defer_snapshot(const struct node *n, const struct node_group *g); /* its snapshot, for a while */
bool space_wants_snapshot(const struct node *n, const struct node_group *g);
void space_duty(struct node *n, struct node_group *g); /* each housekeeping */

#endif
