/* Carries the reply of a read that does not fit into a frame, in cluster version 8. Later versions use
 * base_node/routing/reply_transfer.h.
 *
 * The node that executed the read keeps the reply and returns a placeholder, and the client's node fetches the reply in
 * pieces. Like the placeholders of stream_fetch.h, this one is a verbatim string. */
#ifndef SYN_NODES_LEGACY_HANDLERS_LONG_REPLY_H
#define SYN_NODES_LEGACY_HANDLERS_LONG_REPLY_H

#include "nodes/keyspace/routing/stream_fetch.h"

enum { LONG_REPLY_BYTES_MAX = 32 * 1024 * 1024 };

/* The replies that a node keeps. A zeroed struct is empty. */
struct long_replies {
    struct long_reply *first;
    uint64_t bytes;
};

/* Returns true if the node has room for another long reply. */
bool long_replies_have_room(const struct node *n);

/* Keeps the reply that begins at `start` in `out`, and replaces it there with a placeholder. */
void long_reply_keep(struct node *n, struct buf *out, size_t start);

/* Frees the replies that were kept after `newest`, which is an earlier value of long_replies.first. */
void long_replies_drop_after(struct node *n, const struct long_reply *newest);

/* Answers a query for a piece. Returns false if the query is malformed. */
bool long_reply_query(struct node *n, slice_t query, struct buf *piece);

/* Frees the replies that nobody has asked for during a request's timeout, or all of them. */
void long_replies_expire(struct node *n, bool all);

/* Returns false if the result is no placeholder of a long reply. Otherwise it fetches the reply, and then passes it to
 * client_queue_finish(). */
bool long_reply_fetch(struct node *n, const struct incomplete_unit *unit, const struct unit_result *result);

#endif
