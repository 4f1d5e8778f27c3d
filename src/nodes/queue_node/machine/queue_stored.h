/* Defines which messages of a topic are stored (docs/internals/queue.md, "Stored messages").
 *
 * A message is stored until the floor of its partition or lane has passed it, and then for as long as a pend or a
 * record holds it. A claim that delivers nothing moves messages from the first state to the second, so every command
 * must treat the two alike. */
#ifndef SYN_NODES_QUEUE_NODE_MACHINE_QUEUE_STORED_H
#define SYN_NODES_QUEUE_NODE_MACHINE_QUEUE_STORED_H

#include "nodes/queue_node/machine/queue_internal.h"

/* Returns true if commands treat the partition's held messages like the other stored ones. */
static inline bool part_includes_held(const struct queue_sm *sm, const struct partition *p)
{
    return sm->cluster_version >= FEATURE_STORED_MESSAGES && !p->topic->config.stream;
}

/* Returns the offset from which the stored messages have at least this ID. It is below the floor if a held message of
 * a topic has such an ID. */
uint64_t part_find_stored(const struct partition *p, struct stream_id id);

/* Works like part_offset_after(), but also finds held messages if part_includes_held() is true. */
uint64_t part_stored_after(const struct queue_sm *sm, const struct partition *p, struct stream_id id);

/* Returns true if part_includes_held() is true, and a consumer group has deferred the message. */
bool part_defers(const struct queue_sm *sm, const struct partition *p, uint64_t offset);

/* Gives a position that is new, or has just been moved, the held messages from the offset `from` on. */
void position_adopt(struct queue_sm *sm, struct position *pos, uint64_t from);

/* Keeps the unfinished messages of the partition's last position for a later consumer group. Call it before any
 * position is destroyed. */
void position_hand_back(struct queue_sm *sm, struct position *pos);

/* Applies the new rule to the held messages, after the topic has gained or lost its MAXAGE and RETENTION. */
void part_change_retention(struct queue_sm *sm, struct partition *p);

/* Removes a message's record and its pends that were never delivered. Returns true if it had any of them. */
bool part_drop_undelivered(struct queue_sm *sm, struct partition *p, uint64_t offset);

/* Raises the floor for MAXAGE or RETENTION, which also expires the messages that waited for their ORDERED keys. */
void part_raise_expiring(struct queue_sm *sm, struct partition *p, uint64_t to);

/* These count the messages that XTRIM considers, and return the first offset of one from `offset` on. They require
 * part_includes_held(). Pends count only in an ORDERED topic, because elsewhere an empty claim creates none. */
uint64_t part_count_trimmable(const struct partition *p);
uint64_t part_next_trimmable(const struct queue_sm *sm, const struct partition *p, uint64_t offset);

/* Returns an upper bound of the pends that a trim visits. */
uint64_t part_trim_steps(const struct queue_sm *sm, const struct partition *p);

/* Implements XTRIM, and returns the number of removed messages. A consumer group keeps those that it has received. */
uint64_t part_trim_stored(struct queue_sm *sm, struct partition *p, uint64_t to);

#endif
