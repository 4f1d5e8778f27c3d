/* Carries the reply of a read that does not fit into a frame, in cluster version 8. Later versions use
 * base_node/routing/reply_transfer.h.
 *
 * The node that executed the read keeps the reply and returns a placeholder, and the client's node fetches the reply in
 * pieces. Like the placeholders of stream_fetch.h, this one is a verbatim string. */
#ifndef SYN_NODES_LEGACY_HANDLERS_LONG_REPLY_H
#define SYN_NODES_LEGACY_HANDLERS_LONG_REPLY_H

#include "nodes/keyspace/routing/stream_fetch.h"
#include "nodes/legacy_handlers.h"

/* These implement the hooks of the same names in struct legacy_handlers. */
bool long_replies_have_room(const struct node *n);
void long_reply_keep(struct node *n, struct buf *out, size_t start);
void long_replies_drop_after(struct node *n, const struct long_reply *newest);
void long_replies_expire(struct node *n);
bool long_reply_query(struct node *n, slice_t query, struct buf *piece);
void long_reply_fetch(struct node *n, const struct incomplete_unit *unit, slice_t placeholder, slice_t keys_read);

#endif
