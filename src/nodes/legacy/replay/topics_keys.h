/* The operations of the topic directory on the streams that it owns in a cluster without the command engine. */
#ifndef SYN_NODES_LEGACY_REPLAY_TOPICS_KEYS_H
#define SYN_NODES_LEGACY_REPLAY_TOPICS_KEYS_H

#include "nodes/queue_node/machine/topics.h"

struct topic;

/* The flags of TOPIC_OP_EXPIRE: Redis' conditions on the stream's present TTL, and PERSIST. */
enum { EXPIRE_NX = 1, EXPIRE_XX = 2, EXPIRE_GT = 4, EXPIRE_LT = 8, EXPIRE_NEVER = 16 };
struct topic_expire {
    uint64_t topic;
    uint8_t flags;
    uint64_t left_ms; /* 0 deletes the stream at once */
    uint64_t unix_ms; /* the same time, as EXPIRETIME reports it */
};

/* The replies begin with a u8 topic_code, which is followed by:
 *   END     u32 n, then the IDs of the deleted streams. Any other that was named had been deleted or renamed before.
 *   EXPIRE  u8 enum expired
 *   RENAME  u64 the stream that was replaced, or 0, then a topic row */
enum expired { EXPIRE_REFUSED = 0, EXPIRE_SET, EXPIRE_GONE, EXPIRE_NONE /* no stream has that ID */ };

/* These apply the three operations. `at` is the offset of the reply's code. */
void topic_op_end(struct topics *t, struct reader *r, struct buf *reply);
void topic_op_expire(struct topics *t, struct reader *r, struct buf *reply);
void topic_op_rename(struct topics *t, struct reader *r, struct buf *reply, size_t at);

/* Deletes up to `max` of the streams that have expired, the earliest first. */
void streams_expire(struct topics *t, uint32_t max);
/* Gets a stream's remaining TTL in log time, and its expiry in Unix time. Returns false if it has none or is absent. */
bool topics_expiry(const struct topics *t, uint64_t topic, uint64_t now_ms, uint64_t *left_ms, uint64_t *unix_ms);

/* Returns false if no stream has a row. Otherwise *group is the group of the oldest one. */
bool topics_first_stream(const struct topics *t, uint32_t *group);
/* Between entries: removes up to `max` rows of streams that `group` has adopted, without telling that group. */
void topics_forget_streams(struct topics *t, uint32_t group, uint32_t max);

#endif
