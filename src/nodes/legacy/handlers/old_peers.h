/* The replies between nodes that only older cluster versions use. */
#ifndef SYN_NODES_LEGACY_HANDLERS_OLD_PEERS_H
#define SYN_NODES_LEGACY_HANDLERS_OLD_PEERS_H

#include "nodes/node_state.h"

/* Infers whether a reply is a result or an error, for a peer that does not say which. Normally a leading '-' marks an
 * error, because results begin with another RESP3 type or with a lower code. The exception is a write to a service
 * whose results may begin with any byte (any_first_byte): its reply is always taken as a result, unless this node
 * supports only cluster version 1. */
struct reply reply_from_old_peer(const struct node *n, const struct request *r, slice_t bytes);

/* Tells the requesting node to send request `req` again, because all replicas skipped its entry `e` without executing
 * it. This happens when the group has used up its work budget for scripts. */
void group_send_deferred(struct node *n, struct node_group *g, const struct applied_op *e, struct request_id req);

/* Returns true if the leader of group 0 runs a release without users. Such a leader does not know the query, and the
 * cluster cannot have any users while it leads. */
bool leader_predates_users(struct node *n);

#endif
