/* Functions of lock_service.c that the node reaches through service_calls.h, which says when each is called. */
#ifndef SYN_NODES_LOCK_MANAGER_LOCK_SERVICE_H
#define SYN_NODES_LOCK_MANAGER_LOCK_SERVICE_H

#include "nodes/service.h"

/* Notes that holders could not renew for a while, so that the leader gives all locks and sessions their full TTL again.
 */
void locks_restart_ttls(struct node *n, struct node_group *g);

/* Under PBFT, gives all locks and sessions in the replicated state their full TTL again. */
void locks_view_changed(struct node_group *g);

/* Passes the lock events of the entry at `index` to the observer's on_output, which must be set. */
void locks_report_events(struct node *n, struct node_group *g, uint64_t index);

/* Cancels the request at the leader if it may be waiting for a lock there. */
void locks_request_failed(struct node *n, const struct request *r);

/* Cancels a request whose client has gone, or arranges to release what it is granted. May free `r`. */
void locks_request_abandoned(struct node *n, struct request *r);

#endif
