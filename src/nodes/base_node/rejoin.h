/* How a new replica, or one that lost its disk, gains the right to vote. Until then it is called amnesiac
 * (docs/internals/raft.md, "A replica that lost its disk"). Implemented in rejoin.c. */
#ifndef SYN_NODES_BASE_NODE_REJOIN_H
#define SYN_NODES_BASE_NODE_REJOIN_H

#include "nodes/node.h"

struct node_group;
struct store_group;

/* Returns true if the recovered state shows that this replica may have voted or acknowledged entries. */
bool rejoin_remembers(const struct store_group *sg);

/* Marks the replica as amnesiac, in memory and in the log, so that it does not vote even after a restart. */
void rejoin_forgotten(struct node *n, struct node_group *g);

/* If the replica is amnesiac, requests its leader to admit it as a learner. The requests are rate-limited. */
void rejoin_ask(struct node *n, struct node_group *g);

/* Handles the rejoin request of node `who`: a ready leader makes it a learner with its current data directory. */
void rejoin_asked(struct node *n, struct node_group *g, node_id_t who);

/* Returns true if the group is placed on this node but has no replica here yet, and either the node started empty or no
 * leader of the group is known. */
bool group_is_awaited(const struct node *n, const struct node_group *g);

/* Returns true if the replica has nothing left to rejoin: it is not amnesiac, and is either a voter or not in the
 * configuration at all. Returns false if the group has no consensus object. */
bool group_is_whole(const struct node *n, const struct node_group *g);

/* Lets replicas vote whose rejoin has become durable. Call it after each completed log write. */
void rejoin_persisted(struct node *n);

/* Ends a replica's amnesia if the applied configuration names this node's current data directory. Call it after
 * applying a configuration entry. */
void rejoin_config_seen(struct node *n, struct node_group *g);

#endif
