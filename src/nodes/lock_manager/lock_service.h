/* Functions of lock_service.c that the node reaches through service_calls.h, which says when each is called. */
#ifndef SYN_NODES_LOCK_MANAGER_LOCK_SERVICE_H
#define SYN_NODES_LOCK_MANAGER_LOCK_SERVICE_H

#include "nodes/service.h"

/* Makes the leader give all locks and sessions their full TTL again before it expires any. Called when holders could
 * not renew for a while, for example during an election. */
void locks_restart_ttls(struct node *n, struct node_group *g);

/* Gives all locks and sessions their full TTL again after a PBFT view change, during which holders could not renew. */
void locks_view_changed(struct node_group *g);

/* Passes the lock events of the entry at `index` to n->observer.on_output, a hook for tests and the simulator. The hook
 * must be set. */
void locks_report_events(struct node *n, struct node_group *g, uint64_t index);

/* Handles a request that has failed on this node. If it may still be waiting for a lock at the leader, cancels it
 * there. */
void locks_request_failed(struct node *n, const struct request *r);

/* Sets lock_op.late in a waiting request (services_request_is_late). */
void locks_request_is_late(struct request *r);

/* Cancels a request whose client has gone, or arranges to release what it is granted. May free `r`. */
void locks_request_abandoned(struct node *n, struct request *r);

#endif
