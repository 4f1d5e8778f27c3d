/* The queries of the queue that only nodes without the command engine send. */
#ifndef SYN_NODES_LEGACY_HANDLERS_STREAM_QUERIES_H
#define SYN_NODES_LEGACY_HANDLERS_STREAM_QUERIES_H

#include "nodes/queue_node/group_queue.h"

struct topic_ref;

/* The replies begin with QUEUE_DONE, which is followed by:
 *   KEY        u8 enum named, u64 the stream's ID (also if it is no key yet), u64 its bytes
 *   KEY_COUNT  u64
 *   KEYS       u64 the next cursor or 0, u32 n, then a name and a u64 ID for each key
 *   EXPIRY     u8 enum expiry, u64 milliseconds left, u64 Unix time in milliseconds; answered by the directory
 * Once a group's streams may have become keys, KEY_COUNT and KEYS are incomplete and begin with QUEUE_NO_TOPIC. */
enum named {
    NAMED_NONE,
    NAMED_STREAM, /* there is such a key */
    NAMED_STRING,
    /* The cluster uses the engine, and the name is a key of any type. A node that has not learned of the upgrade yet
     * must wait until it has, because only the engine can handle that key. */
    NAMED_ENGINE_KEY,
};
enum expiry { EXPIRY_NEVER = 0, EXPIRY_SET, EXPIRY_NO_STREAM };
void legacy_keys_query(const struct node *n, struct node_group *g, const struct queue_query *q, uint64_t now,
                       struct buf *reply);

/* Continues the reply to QQ_RESOLVE, whose u32 count is at offset `count_at`. `end` is the end of the partition.
 * Returns false if it must be called again once a chunk has been loaded. */
bool legacy_resolve_ids(struct node_group *g, const struct queue_query *q, uint64_t end, struct buf *out,
                        size_t count_at);

/* Asks the group of a name whether a key has it, and then resumes the calls that wait for the topic. A string may have
 * the name, and a stream that was deleted or renamed exists until its group has been told. With `makes`, a stream is
 * created unless a string has the name. */
void legacy_ask_for_name(struct node *n, struct topic_ref *t, bool makes);

#endif
