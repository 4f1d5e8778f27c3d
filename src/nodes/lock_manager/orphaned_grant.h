/* Locks that were granted to a client that had gone by then. Nobody knows their lock_id, and their owner, who asks
 * again, would have them twice. */
#ifndef SYN_NODES_LOCK_MANAGER_ORPHANED_GRANT_H
#define SYN_NODES_LOCK_MANAGER_ORPHANED_GRANT_H

#include <stdbool.h>

struct node;
struct request;

/* The client of r is gone. True: r asked for a lock and is taken care of; it may have been freed. Not with an IDEM id:
 * who has one asks again under it, and is given the answer. */
bool orphaned_grant_release(struct node *n, struct request *r);

#endif
