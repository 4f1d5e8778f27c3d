/* Streams as keys, for the stream commands (docs/internals/queue.md, "Streams"). The value of such a key is the ID of a
 * topic with one partition, number 0, which lies in the queue machine of the key's own group. */
#ifndef SYN_NODES_REPLICATED_ENGINE_STREAM_KEY_H
#define SYN_NODES_REPLICATED_ENGINE_STREAM_KEY_H

#include "nodes/replicated/engine/engine.h"
#include "nodes/queue_node/log/queue_log.h"

/* An opened stream. */
struct stream {
    struct key key;            /* has the type KEY_ABSENT if the name belongs to a topic of QUEUE.CREATE */
    const struct queue_sm *sm; /* for the queue_sm_* queries; changes go through stream_apply() */
    uint64_t topic;            /* 0 if the stream does not exist */
};

/* Opens a stream. If no key has the name, but this group has a topic of QUEUE.CREATE with that name, the topic is used.
 * Returns false with an error in the reply, which is WRONGTYPE for a key of another type and for a topic with several
 * partitions. */
bool stream_open_read(struct command_context *c, slice_t name, struct stream *s);
bool stream_open_write(struct command_context *c, slice_t name, struct stream *s);

/* Creates the empty stream that stream_open_write() did not find. The caller has validated all of its arguments.
 * Returns false with an error in the reply, which is OOM if memory is full. */
bool stream_create(struct command_context *c, struct stream *s);

/* Applies a queue operation to the stream. `body` is the operation without its head (queue_put_trim() and so on), and
 * the result is appended to `result`: a queue_code and what follows it (queue_sm.h). The operation's wall time is
 * c->wall_ms. Queries see its whole effect when the function returns. A malformed operation appends nothing. */
void stream_apply(struct command_context *c, const struct stream *s, enum queue_op_kind kind, slice_t body,
                  struct buf *result);

/* Records that the stream has changed, for WATCH and CLIENT TRACKING. It cannot fail. */
void stream_modified(struct command_context *c, struct stream *s);

/* Charges for storing this many bytes of entries. Once the log entry has stored `cheap_bytes`, further ones cost
 * HELD_BYTE_WORK. Returns false as command_charge() does. */
bool stream_charge_stored(struct command_context *c, uint64_t bytes, uint64_t cheap_bytes);

/* Checks that the message store has room for a whole stream with so many entries and bytes, and charges for them. */
bool stream_may_store(struct command_context *c, uint64_t entries, uint64_t bytes);

#define TOO_MANY_CHUNKS                                                                                                \
    "the nodes keep as many messages as they can prove to each other: nothing was done, consume or delete some and "   \
    "retry"

/* Returns true if the stream's messages are part of the replicated state. The result is the same on every replica. */
bool stream_is_small(const struct stream *s);

/* Reads the message at an offset that is not deleted. Its body is valid until the next call of a function here.
 * - QUEUE_LOG_LOADING means that it is not at hand, which is never the case if r->blocks is set. Otherwise a log entry
 *   gets only the messages of small streams, and a read outside the log also gets what this node has in memory.
 * - QUEUE_LOG_GONE means that it was lost in a rescue, and counts as deleted.
 * - QUEUE_LOG_DAMAGED comes with an error in the reply. In a log entry it also stops the node. */
enum queue_log_got stream_message_at(struct command_context *c, const struct stream *s, struct message_reader *r,
                                     uint64_t offset, struct queue_message *m);

/* Returns true if RENAME, MOVE or COPY may give a stream this name. Otherwise the reply has an error. */
bool stream_may_take_name(struct command_context *c, slice_t name);

/* Returns true if the name has an unattached stream that was used. Stream commands reach it while the name has no key,
 * so RENAMENX, MOVE and COPY must not give the name to another stream unless they may replace it. */
bool stream_exists_without_key(struct command_context *c, slice_t name);

/* Works like queue_log_read(), but also finds the messages of small streams. If `r` is NULL, it does not load any. */
enum queue_log_got stream_read_message(const struct queue_sm *sm, struct queue_log *log, struct message_reader *r,
                                       uint64_t topic, uint32_t partition, uint64_t offset, struct queue_message *m);

/* Return the root of a stream's ID, from the value of its key or from its name. It is 0 if there is no such stream. */
uint64_t stream_handle_root(slice_t handle);
uint64_t stream_key_root(const struct cache_sm *store, slice_t name, uint64_t now_ms);

/* These implement has_room and has_free_room of struct queue_sm_options. */
bool stream_has_room(struct cache_sm *store, slice_t name, uint64_t bytes);
bool stream_has_free_room(const struct cache_sm *store, slice_t name, uint64_t bytes);

/* The new state of a stream's key. The item's value points to `handle`. */
struct stream_key_update {
    struct cache_item item;
    uint8_t handle[sizeof(uint64_t)];
};

/* Returns true if the key must be written, after an operation of the queue has changed or deleted the stream of that
 * name. If the name is free and has an unattached stream that was used, the key gets this TTL, where 0 means none. */
bool stream_key_prepare_update(const struct cache_sm *store, struct queue_sm *sm, slice_t name, uint64_t now_ms,
                               uint64_t ttl_ms, struct stream_key_update *u);

extern const struct key_type_info STREAM_TYPE;

/* Returns queue_txn_drained_databases() for the current transaction, which must be valid and must not have begun. */
struct execution;
uint32_t unit_drained_databases(const struct execution *x);

#endif
