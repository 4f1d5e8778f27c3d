/* Functions of lock_service.c that the node reaches through service_calls.h, which says when each is called. */
#ifndef SYN_NODES_LOCK_MANAGER_LOCK_SERVICE_H
#define SYN_NODES_LOCK_MANAGER_LOCK_SERVICE_H

#include "nodes/service.h"

/* Handles a request that has failed on this node. If it may still be waiting for a lock at the leader, cancels it
 * there. */
void locks_request_failed(struct node *n, const struct request *r);

/* Sets lock_op.late in a waiting request (services_request_is_late). */
void locks_request_is_late(struct request *r);

/* Cancels a request whose client has gone, or arranges to release what it is granted. May free `r`. */
void locks_request_abandoned(struct node *n, struct request *r);

#endif
