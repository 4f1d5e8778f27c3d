/* Releases locks that are granted after their client has disconnected. No client knows the lock_id of such a grant, so
 * none could release it, and an owner that retried the request would hold the lock twice. */
#ifndef SYN_NODES_LOCK_MANAGER_ORPHANED_GRANT_H
#define SYN_NODES_LOCK_MANAGER_ORPHANED_GRANT_H

#include "utils/slice.h"

struct node;
struct request;

/* Handles a request whose client has disconnected. If `r` is an ACQUIRE, cancels it or arranges to release its grant,
 * and returns true; `r` may then have been freed.
 *
 * Returns false for any other request. It also does so for an ACQUIRE with an IDEM id, whose client can retry and
 * receive the same grant, and for one with a KEY, which cannot be released without the secret. */
bool orphaned_grant_release(struct node *n, struct request *r);

/* Releases every lock in a reply that no client will read: one map for ACQUIRE, or an array of maps for ACQUIREALL.
 * Does nothing if the reply is an error. */
void orphaned_grant_release_reply(struct node *n, uint32_t group, slice_t reply);

#endif
