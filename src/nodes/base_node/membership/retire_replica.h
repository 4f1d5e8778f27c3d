/* Retires a replica that was removed from its group, and deletes its data (docs/internals/raft.md, "Membership"). */
#ifndef SYN_NODES_BASE_NODE_MEMBERSHIP_RETIRE_REPLICA_H
#define SYN_NODES_BASE_NODE_MEMBERSHIP_RETIRE_REPLICA_H

#include "storage/store.h"
#include "utils/buf.h"

struct node;
struct node_group;

/* The progress of retiring this node's replica of a group. It is all zero if no retirement has begun or is
 * remembered. */
struct replica_retirement {
    uint64_t term;    /* The retired replica's term. A later replica on this node starts from it. */
    uint64_t end_seq; /* The log write that records the retirement; 0 if none is in flight. */
    bool dropping;    /* The replica's files are being deleted. */
    /* The files are deleted, so the log may be trimmed. retire_duty does that later, because the store may be closing
     * when the deletion completes. */
    bool dropped;
    uint64_t next_query_ms; /* When to query the leader next about this replica's membership. */
    /* The number of messages received from leaders (node_group.leader_msgs) when the query was sent. If a leader has
     * sent another since, it may have added this replica again, so the reply no longer counts. */
    uint64_t leader_msgs_at_query;
    uint64_t leader_term;  /* The latest term that this replica knows to have had a leader. */
    uint64_t removed_term; /* The term of the leader that confirmed the removal; 0 if none has. */
    uint32_t leader;       /* The leader that confirmed the removal. */
};

/* Advances the retirement. If the placement no longer assigns the group to this node, asks the leader whether the
 * replica is still in the group, and deletes it if not. Called periodically for every group. */
void retire_duty(struct node *n, struct node_group *g);

/* On a leader, replies to ADMIN_IS_MEMBER with a RESP integer: the leader's term if `node` is certainly not in the
 * group, otherwise 0. */
void retire_reply_is_member(struct node_group *g, uint32_t node, struct buf *reply);

/* Handles EV_DROPPED, which reports that the replica's files are deleted. */
void retire_on_dropped(struct node_group *g);

/* Creates an empty replica because a leader has sent a message for it. It may not vote until the leader has admitted it
 * (base_node/rejoin.h). Returns false while the previous replica's data is still being deleted. */
bool retire_rehost(struct node *n, struct node_group *g);

/* Called during recovery. Returns true if the log records the replica as retired, in which case it must not be
 * hosted. */
bool retire_recovered(struct node_group *g, const struct store_group *sg);

#endif
