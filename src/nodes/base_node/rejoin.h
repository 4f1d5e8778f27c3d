/* How a new replica, or one that lost its disk, gains the right to vote. Until then it is called amnesiac
 * (docs/internals/raft.md, "A replica that lost its disk"). Implemented in rejoin.c. */
#ifndef SYN_NODES_BASE_NODE_REJOIN_H
#define SYN_NODES_BASE_NODE_REJOIN_H

#include "nodes/node.h"

struct node_group;
struct node_peer;
struct store_group;

/* Returns true if the recovered state shows that this replica may have voted or acknowledged entries. */
bool rejoin_remembers(const struct store_group *sg);

/* Marks the replica as amnesiac (it may have forgotten its votes), in memory and in the log, so that it does not vote
 * even after a restart. */
void rejoin_forgotten(struct node *n, struct node_group *g);

/* If the replica may not vote yet, asks its leader to admit it as a learner. The requests are rate-limited. */
void rejoin_ask(struct node *n, struct node_group *g);

/* Sends a rejoin request for a group that this node does not host, to a peer that has asked it for a vote. */
void rejoin_report_no_replica(struct node *n, const struct node_group *g, struct node_peer *to);

/* Handles the rejoin request of node `who`. The leader proposes a configuration in which that node is a learner, and
 * which records the ID of its current data directory. The other one of two voters is elected without it. */
void rejoin_asked(struct node *n, struct node_group *g, node_id_t who);

/* Returns true if this node should have a replica of the group but has none yet, and either the node started empty or
 * no leader of the group is known. */
bool group_is_awaited(const struct node *n, const struct node_group *g);

/* Returns true if the replica is not waiting to rejoin: it is not barred from voting (amnesiac), and is either a voter
 * or not in the configuration at all. Returns false if the group has no consensus object. */
bool group_is_whole(const struct node *n, const struct node_group *g);

/* Tells consensus whether the replica may vote. Call it when one of the reasons against that has changed. */
void rejoin_update_vote(const struct node *n, struct node_group *g);

/* Allows each rejoined replica to vote, once the log record of its rejoin is durable. Call it after each completed log
 * write. */
void rejoin_persisted(struct node *n);

/* Completes a replica's rejoin if the applied configuration names this node's current data directory, which shows that
 * the leader knows of the lost state. Call it after applying a configuration entry. */
void rejoin_config_seen(struct node *n, struct node_group *g);

#endif
