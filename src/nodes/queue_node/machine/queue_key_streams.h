/* The streams that belong to keys (docs/internals/queue.md, "Streams"). Such a stream is a topic with one partition
 * that the topic directory does not know. The key table holds the root of its ID.
 *
 * A stream is "attached" if a key refers to it. An unattached one was made before FEATURE_ENGINE or by a request in the
 * older format, and is either empty or shares its name with a string. It can be found by name, like a topic. */
#ifndef SYN_NODES_QUEUE_NODE_MACHINE_QUEUE_KEY_STREAMS_H
#define SYN_NODES_QUEUE_NODE_MACHINE_QUEUE_KEY_STREAMS_H

#include "nodes/queue_node/machine/queue_sm.h"
#include "utils/limits.h"

enum {
    /* A stream is small, and keeps its messages in the replicated state, while they take no more than this. */
    SMALL_STREAM_BYTES = LIMIT_SMALL_STREAM_BYTES,
    /* What a stream counts against the memory limit, besides its name and the messages of a small one. */
    STREAM_OVERHEAD_BYTES = 1024,
    /* From FEATURE_LONG_COMMANDS on, these count too: a consumer group and a consumer with their names, and a pending
     * entry. The sizes are replicated, so they must not follow those of the structs. */
    STREAM_GROUP_BYTES = 512,
    STREAM_CONSUMER_BYTES = 128,
    STREAM_PEND_BYTES = 256,
};

/* The topic versions that mark these streams. They exceed every log index, so no OPEN can change such a topic. */
#define STREAM_ATTACHED UINT64_MAX
#define STREAM_UNATTACHED (UINT64_MAX - 1)

/* Says whether streams belong to keys from now on. That depends on the cluster version and on NODE_TYPE. */
void queue_sm_enable_key_streams(struct queue_sm *sm, bool enabled);
bool queue_sm_has_key_streams(const struct queue_sm *sm);

/* --- Changes. Except for queue_sm_attach_stream(), they must be enclosed by queue_sm_begin() and queue_sm_end(). */

/* With `report_keys`, out->keys receives the names of the streams that change. */
void queue_sm_begin(struct queue_sm *sm, uint64_t index, uint64_t term, uint64_t time_ms, bool report_keys,
                    struct queue_out *out);
void queue_sm_end(struct queue_sm *sm);

/* Applies an operation that is given without its head, and appends its result. From FEATURE_LONG_COMMANDS on, the
 * caller checks that there is memory for the consumer groups, consumers and pending entries that it adds to a stream.
 */
void queue_sm_execute(struct queue_sm *sm, enum queue_op_kind kind, uint64_t wall_ms, slice_t body, struct buf *result);

/* Creates an empty, attached stream. `id` is the result of queue_sm_next_stream_id(). */
uint64_t queue_sm_next_stream_id(const struct queue_sm *sm);
void queue_sm_create_stream(struct queue_sm *sm, uint64_t id, slice_t name);

/* Fills a stream that was just created with the IDs and consumer groups of another one. Unless that is small, the
 * caller then copies its messages in the message store. */
void queue_sm_copy_stream(struct queue_sm *sm, uint64_t from, uint64_t to);

/* Gives a stream a new name and a new ID with the same root, so that nodes which cached the old ID look it up again. */
void queue_sm_rename_stream(struct queue_sm *sm, uint64_t root, slice_t name);

void queue_sm_attach_stream(struct queue_sm *sm, uint64_t id);
void queue_sm_drop_stream(struct queue_sm *sm, uint64_t root);

/* Deletes all streams at once. Their memory is freed in bounded steps, by this call and by the following TICKs. */
void queue_sm_flush_streams(struct queue_sm *sm);

/* --- Queries */

/* Returns what the streams count against the memory limit, in O(1). */
uint64_t queue_sm_stream_bytes(const struct queue_sm *sm);
uint64_t queue_sm_database_stream_bytes(const struct queue_sm *sm, uint32_t database);
uint64_t queue_sm_stream_count(const struct queue_sm *sm);

/* Returns true if a database other than 0 may have a stream that no key refers to. */
bool queue_sm_has_streams_without_keys(const struct queue_sm *sm);

/* Returns the ID and the configuration of the topic or unattached stream with this name, or 0 if there is none. */
uint64_t queue_sm_topic_without_key(const struct queue_sm *sm, slice_t name, struct topic_config *config);

/* Returns true if the stream has had a message, an ID or a consumer group. */
bool queue_sm_stream_is_used(const struct queue_sm *sm, uint64_t id);

/* Returns the number of consumer groups, consumers and pending messages of a stream. */
uint64_t queue_sm_stream_objects(const struct queue_sm *sm, uint64_t id);

/* These two accept any ID that the stream has had. The message's body is valid until the next change. */
bool queue_sm_stream_is_small(const struct queue_sm *sm, uint64_t id);
bool queue_sm_small_message(const struct queue_sm *sm, uint64_t id, uint64_t offset, struct queue_appended *m);

/* Calls fn for up to `count` streams after `cursor`, which is 0 at first. Returns the next cursor, or 0 at the end. */
uint64_t queue_sm_list_streams(struct queue_sm *sm, uint64_t cursor, uint32_t count, void (*fn)(void *arg, uint64_t id),
                               void *arg);

/* Returns the number of streams that the topic directory still owns. */
uint64_t queue_sm_directory_streams(const struct queue_sm *sm);

#endif
