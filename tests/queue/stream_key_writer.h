/* Encodes the operations on the streams that the topic directory owned before cluster version 8. */
#ifndef SYN_TESTS_QUEUE_STREAM_KEY_WRITER_H
#define SYN_TESTS_QUEUE_STREAM_KEY_WRITER_H

#include "nodes/legacy/replay/topics_keys.h"

static inline void topic_put_end(struct buf *out, const uint64_t *topics, uint32_t n)
{
    for (uint32_t i = 0; i < n; i++) {
        buf_put_u64(out, topics[i]);
    }
}

static inline void topic_put_expire(struct buf *out, const struct topic_expire *e)
{
    buf_put_u64(out, e->topic);
    buf_put_u8(out, e->flags);
    buf_put_u64(out, e->left_ms);
    buf_put_u64(out, e->unix_ms);
}

/* With `only_new`, the operation is refused if a stream other than `instead` already has the name. */
static inline void topic_put_rename(struct buf *out, uint64_t topic, slice_t name, bool only_new, uint64_t instead)
{
    buf_put_u64(out, topic);
    buf_put_u8(out, only_new);
    buf_put_u64(out, instead);
    buf_put_bytes(out, name);
}

#endif
