/* A leader's log of recently changed keys, which gateways poll for CLIENT TRACKING (docs/internals/gateway.md).
 *
 * The first poll creates a group's log. It ends with the leadership, or when the polls have stopped.
 *
 * A poll is the query CACHE_QUERY_CHANGES: u64 after, u8 may_wait, and a length-prefixed filter. The reply has u64
 * from, u64 to, and all changes that pass the filter in the entries (from, to]. `to` covers every write that was
 * acknowledged before the poll began. If `from` exceeds `after`, the changes between them are unknown. */
#ifndef SYN_NODES_CACHE_NODE_CHANGE_LOG_H
#define SYN_NODES_CACHE_NODE_CHANGE_LOG_H

#include "nodes/cache_node/group_cache.h"
#include "utils/hash.h"

/* A filter is a bitmap of at most this size. A shorter one stands for its own repetition. */
enum { CHANGE_FILTER_BYTES = 8192, CHANGE_FILTER_BITS = 8 * CHANGE_FILTER_BYTES };

/* Returns the position of a key in a filter. */
static inline uint32_t change_filter_bit(slice_t key)
{
    return (uint32_t)(hash_bytes(0, key) % CHANGE_FILTER_BITS);
}

/* The change of one key, or a flush. A reply has a u32 count of changes, each with these fields in this order. */
struct key_change {
    uint64_t index;
    uint64_t cause;   /* See write_cause.h. It is 0 if unknown. */
    uint32_t flushed; /* A flush has a bit for each of its databases here, and no key. */
    slice_t key;
};
#define CHANGES_REPLY_FORMAT "qq[qqws]"

/* Creates the group's log if this node is its home. Call it as soon as a poll arrives, because the gateway's next read
 * may be executed before that poll is confirmed. */
void change_log_open(struct node *n, struct node_group *g);

/* Records a change by the entry that is being applied. Does nothing if the group has no log. */
void change_log_add(struct group_cache *q, struct key_change change);

/* Takes a confirmed poll, which change_logs_serve() answers. It replaces an earlier poll of the same gateway. */
enum query_result change_log_poll(struct node *n, struct node_group *g, const struct pending_read *rd);

/* Answers the polls that are due, and frees the unused logs. Call it at the end of each turn. */
void change_logs_serve(struct node *n);

/* Frees the group's log, if it has one. Its polls get no reply, because gateways resend them to the next leader. */
void change_log_close(struct group_cache *q);

#endif
