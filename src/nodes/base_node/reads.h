/* Linearizable reads. A read waits until a ReadIndex round or the leader's lease has confirmed a read index, and that
 * index is applied. Implemented in reads.c. */
#ifndef SYN_NODES_BASE_NODE_READS_H
#define SYN_NODES_BASE_NODE_READS_H

#include "nodes/base_node/routing/reply.h"
#include "nodes/node.h"
#include "utils/buf.h"
#include "utils/list.h"

struct node_group;

/* A read that is queued at a replica. It is owned by the list node_group.reads. */
struct pending_read {
    struct list link;
    /* Identifies the round in which consensus confirms that this replica is up to date for this read; 0 until one has
     * started. */
    uint64_t ctx;
    bool confirmed;
    bool by_lease; /* The read was confirmed by the lease, without a round. */
    /* Once the read is confirmed, the index that must be applied before it is served. */
    uint64_t index;
    /* The key time at which the read returned QUERY_REPEAT, or 0 if it has not. */
    uint64_t time_ms;
    uint64_t held_ms; /* Since when the read has waited for room on its link, or 0. */
    uint64_t req;     /* The request's sequence number on the requesting node. */
    node_id_t from;   /* The requesting node; 0 for this node. */
    struct buf query; /* The service ID, followed by the query. */
};

/* Sends the reply to read `req` of node `from` (0 for this node). The reply is dropped if that node is not linked. */
void reads_answer(struct node *n, uint64_t req, node_id_t from, struct reply a);

/* Replies NOT_READY to read `req` of peer `from`, which then retries it at the current leader. */
void reads_redirect(struct node *n, uint64_t req, node_id_t from);

/* Tells node `from` (0 for this node) that its request `req` has taken its place among those that wait here. */
void reads_report_waiting(struct node *n, uint64_t req, node_id_t from);

/* Makes the requester retry the read shortly, whether it is this node or a peer. Does not free `rd`. */
void reads_retry_later(struct node *n, const struct pending_read *rd);

/* Queues a copy of `query` as read `req` of node `from` (0 for this node). Requires group_accepts_reads. Always returns
 * true. */
bool reads_add(struct node *n, struct node_group *g, uint64_t req, node_id_t from, slice_t query);

/* Asks consensus for a read index, in one round for all queued reads that are not part of a round yet. Returns false if
 * there are no such reads, or if consensus refuses the round. */
bool reads_ask(struct node *n, struct node_group *g);

/* Collects the completed rounds from consensus, and marks their reads as confirmed. */
void reads_confirmed(struct node_group *g);

/* Discards all reads of peer `from` without replying, because the process that sent them has ended. */
void reads_forget(struct node *n, node_id_t from);

/* Discards the group's reads after a leadership change, and makes their requesters retry them. */
void reads_drop(struct node *n, struct node_group *g);

/* Returns the index of a Raft replica's last entry if that entry has not been applied, and otherwise 0. Until it is
 * applied, an expiry after g->applied_time is not final, because an entry with an earlier time may still prevent it.
 * Always returns 0 under PBFT. */
uint64_t reads_unapplied_index(const struct node_group *g);

/* Returns the log time at which the read is executed. A repeated read keeps the time of its first execution, unless
 * later entries have been applied, so no unapplied entry is older than it. */
uint64_t reads_time_ms(const struct node *n, const struct node_group *g, const struct pending_read *rd);

/* Returns true if unapplied entries may be older than reads_time_ms. A read whose result depends on an expiry after
 * g->applied_time must then return QUERY_REPEAT. This happens at most once for each read. */
bool reads_may_repeat(const struct node_group *g, const struct pending_read *rd);

/* Returns true if the newest read can be executed at once, so that the group needs another turn. */
bool reads_are_due(const struct node_group *g);

/* Executes and frees every confirmed read whose index has been applied. */
void reads_serve(struct node *n, struct node_group *g);

#endif
