/* The queries that a leader answers about its queue, and the placeholders in the results of stream commands.
 * queue_node/group_queue.h describes their replies. */
#ifndef SYN_NODES_QUEUE_NODE_MACHINE_QUEUE_QUERY_FORMAT_H
#define SYN_NODES_QUEUE_NODE_MACHINE_QUEUE_QUERY_FORMAT_H

#include "nodes/queue_node/machine/queue_sm.h"

/* A reply takes no further message beyond this size. */
enum { FILL_BYTES_MAX = 2 * 1024 * 1024 };

/* clang-format off */
enum queue_query_kind {
    QQ_TOPIC = 1, QQ_LIST, QQ_GROUPS, QQ_MEMBERS, QQ_INFO, QQ_RANGE, QQ_DEAD, QQ_SEEK,
    QQ_PENDING, QQ_FETCH = 12, /* The numbers that are skipped here and below must not be reused. */
    QQ_STREAM = 18, QQ_STREAMS, QQ_ADOPTION, QQ_STATES, QQ_SCAN, QQ_SLOTS, QQ_DESCRIBE, QQ_ENDED,
    QQ_MAX
};
/* clang-format on */

/* The meaning of a field depends on the kind of query. */
struct queue_query {
    enum queue_query_kind kind;
    /* The topic for TOPIC, and the consumer group for MEMBERS, DEAD, PENDING and INFO. A RANGE with the topic ID 0
     * names a topic that does not exist yet. */
    slice_t name;
    uint64_t topic;
    uint32_t partition;
    /* With `by_id`, a RANGE has stream IDs, PENDING selects only the message `first`, and INFO has READINESS_ROWs. */
    bool by_id, reverse;
    bool omits_bodies; /* DEAD reports every message as gone, and DESCRIBE leaves out the payloads. */
    /* An inclusive range, of offsets in `ms` unless `by_id` is set. SEEK uses only `first`. */
    struct stream_id first, last;
    uint32_t count;
    /* An empty RANGE waits this long for a message. If `count` is 0, one MESSAGE_GONE reports that there is one. */
    uint32_t wait_ms;
    /* FETCH lists u64 offsets. PENDING may name a consumer. RANGE may name the key that must hold the stream, which it
     * follows if it waits. DESCRIBE lists MESSAGE_NAME_ROWs; if it waits, `name` identifies its client's connection. */
    slice_t ids;
};

void queue_query_encode(struct buf *out, const struct queue_query *q);
bool queue_query_decode(slice_t bytes, struct queue_query *q);

#endif
