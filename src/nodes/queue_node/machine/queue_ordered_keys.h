/* Tells the keys of an ORDERED topic apart (docs/internals/queue.md, "Ordered keys").
 *
 * A key is its 31-bit hash and a 64-bit digest. Messages from before part_upgrade() have no digest, so a partition
 * compares only the hashes until the last of those is gone. */
#ifndef SYN_NODES_QUEUE_NODE_MACHINE_QUEUE_ORDERED_KEYS_H
#define SYN_NODES_QUEUE_NODE_MACHINE_QUEUE_ORDERED_KEYS_H

#include "nodes/queue_node/machine/queue_internal.h"
#include "utils/hash.h"

static inline bool keys_are_equal(const struct partition *p, struct message_key a, struct message_key b)
{
    return a.hash == b.hash && (a.digest == b.digest || !p->has_exact_keys);
}

static inline uint64_t key_map_hash(const struct queue_sm *sm, struct message_key key)
{
    return hash_u64(key.hash ^ sm->opt.hash_key);
}

/* Returns the key of a message that is being published to a partition. */
struct message_key published_key(const struct partition *p, const struct publish_item *it);

/* Returns the key of a message at or above the floor. */
struct message_key part_message_key(const struct partition *p, uint64_t offset);

/* Returns the chain of a position's pends with this key, or NULL. */
struct key_chain *chain_find(const struct queue_sm *sm, const struct position *pos, struct message_key key);

/* Gives a key's turn to its earliest message, which may have been redriven, unless a later one is in flight. `chain`
 * may be NULL. */
void chain_prefer_first(struct queue_sm *sm, struct key_chain *chain);

/* Begins to compare digests, and separates the pends that only shared a hash. */
void part_use_exact_keys(struct queue_sm *sm, struct partition *p);

#endif
