/* Decides which clients INFO and CLIENT LIST report as blocked. A command that blocks on keys or a lock counts only
 * once it has taken its place, so it misses no later write, and precedes the clients that block later at any node. */
#ifndef SYN_NODES_DOORS_STATS_BLOCKED_STATUS_H
#define SYN_NODES_DOORS_STATS_BLOCKED_STATUS_H

#include "nodes/doors/door.h"

/* Records that the call may block on these keys. `must_exist` is true if deleting one of them ends its wait. */
void blocked_status_begin(const struct call *c, const slice_t *keys, uint32_t n_keys, bool must_exist);

/* Keeps the keys of the connection's last blocked_status_begin() until this later call has been answered too. */
void blocked_status_extend(const struct call *c);

/* Records that the command in a reply slot has taken its place. Does nothing if it has ended or its client has gone. */
void blocked_status_confirm(struct node *n, conn_id_t conn, uint64_t slot);

/* Returns true if one of the connection's commands has yet to take its place. */
bool blocked_status_is_pending(const struct conn *c);

/* Appends the lines of INFO that count this node's blocked clients and their keys. */
void blocked_status_info(struct node *n, struct buf *out);

#endif
