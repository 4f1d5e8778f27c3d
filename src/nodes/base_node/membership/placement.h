/* Decides which nodes host each group, which is called the group's placement, and moves replicas and leaderships
 * accordingly. */
#ifndef SYN_NODES_BASE_NODE_MEMBERSHIP_PLACEMENT_H
#define SYN_NODES_BASE_NODE_MEMBERSHIP_PLACEMENT_H

#include "consensus/consensus.h"
#include "utils/buf.h"

struct node;
struct initial_member;
struct node_group;

/* Recomputes every group's placement from the recorded placement, the member list with its zones, the replication
 * factor and the cluster version. Call it whenever one of them changes. */
void placement_compute(struct node *n);

/* Sets every group's placement to that of the hash ring alone, as cluster version 1 computed it. */
void placement_compute_by_ring(struct node *n);

/* Computes every group's initial configuration from the stored set of initial members. The current member list cannot
 * be used, because it may have changed since the other nodes bootstrapped. */
void placement_initial(const struct node *n, struct consensus_config *out);

/* Returns true if placement_initial can place `replicas` replicas of each group on these initial members: their IDs are
 * distinct and nonzero, and `replicas` is at least 1 and exceeds neither `count` nor CONSENSUS_MEMBERS_MAX. */
bool placement_initial_is_valid(const struct initial_member *members, uint32_t count, uint32_t replicas);

/* On a leader, makes one configuration change that brings the group's replicas closer to the nodes that should host
 * them. If they are already there, transfers leadership to the preferred leader. */
void placement_duty(struct node *n, struct node_group *g);

/* Returns the node that should lead the group, or 0 if it has no placement. That is the first node of the placement,
 * except that database 0 follows the Sentinel master: moving a leadership disturbs clients less than moving them. */
node_id_t placement_preferred_leader(const struct node *n, const struct node_group *g);

/* Requests the group's leader to transfer leadership to the preferred node now. The reply is ignored. */
void placement_rebalance(struct node *n, struct node_group *g);

/* On a leader, starts a leadership transfer to the voter `to`, and writes OK or an error to `reply`. Always returns
 * true, which tells admin_execute that the reply is complete. */
bool placement_transfer(struct node *n, struct node_group *g, node_id_t to, struct buf *reply);

/* Returns true if the hosted group's replicas are on the nodes of its placement, and all of them vote. */
bool placement_is_reached(const struct node_group *g);

/* Stores the leader's view of replica `id` in *out. Returns false if that node has no replica, or if this node is not
 * the leader. */
bool replica_status(const struct node_group *g, node_id_t id, struct consensus_peer_status *out);

/* Returns true if a majority of the voters in `c` is responsive and able to vote. Called on the leader. A quiesced
 * group may not have heard from its voters recently enough, so a caller that waits for true must keep it awake. */
bool replicas_have_quorum(struct node *n, const struct node_group *g, const struct consensus_config *c);

/* Proposes the configuration `next`, and logs `action` with the name of `node`. Returns false if consensus
 * refuses the change, for example because another one is in progress. */
bool replicas_change(struct node *n, struct node_group *g, const struct consensus_config *next, const char *action,
                     node_id_t node);

/* Returns the position of node `id` in the configuration, or -1 if it is absent. */
int config_find(const struct consensus_config *c, node_id_t id);

/* Returns true if every member of `target` is a voter in `c`. */
bool config_has_voters(const struct consensus_config *c, const struct consensus_config *target);

/* Returns the number of voters in the configuration. */
uint32_t config_voters(const struct consensus_config *c);

#endif
