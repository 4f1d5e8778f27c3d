/* The streams that the topic directory owns, as the group of their partition sees them. Such a stream counts as a key
 * once it has had an entry, an ID or a consumer group. */
#ifndef SYN_NODES_LEGACY_REPLAY_QUEUE_KEYS_H
#define SYN_NODES_LEGACY_REPLAY_QUEUE_KEYS_H

#include "nodes/queue_node/machine/queue_sm.h"

struct topic;

struct stream_key {
    uint64_t id, bytes;
    slice_t name;
};

/* Returns true if the name is a key. *out is also set for a stream that is no key yet. */
bool queue_sm_key(const struct queue_sm *sm, slice_t name, struct stream_key *out);

/* Takes time in proportion to the partitions that have changed since the last call. */
uint64_t queue_sm_key_count(struct queue_sm *sm, uint32_t database);

/* --- Called by the queue state machine */

/* These are called when a stream has got its name, and before it loses it. */
void queue_keys_name(struct queue_sm *sm, struct topic *t);
void queue_keys_unname(struct queue_sm *sm, struct topic *t);
/* Asserts that the index of names and the counts of keys match the streams. */
void queue_keys_check(const struct queue_sm *sm);

/* --- Adoption (stream_adoption.c) */

/* Appends the IDs of up to `count` streams that the topic directory still owns, as u64. */
void queue_sm_put_directory_streams(const struct queue_sm *sm, uint32_t count, struct buf *out);

/* Turns one of them into an unattached stream, with the ID and name of its row, or drops it if `new_id` is 0. Returns
 * false if the directory owns no stream with the ID `id`. */
bool queue_sm_adopt_stream(struct queue_sm *sm, uint64_t id, uint64_t new_id, slice_t name);

#endif
