/* The record of a delayed message, and sets of such records (docs/internals/queue.md, "Delayed messages").
 *
 * A set is a treap by offset. Each node summarises its subtree, so that one tree serves all positions. */
#ifndef SYN_NODES_QUEUE_NODE_MACHINE_QUEUE_DELAY_TREE_H
#define SYN_NODES_QUEUE_NODE_MACHINE_QUEUE_DELAY_TREE_H

#include "nodes/queue_node/machine/queue_internal.h"

struct slot_bits {
    uint64_t own, subtree;
};

struct delayed {
    union {
        struct queue_due due; /* until it is due */
        struct {
            uint64_t due_bytes;   /* partition.bytes_total when it became due, from which RETENTION counts */
            uint64_t earliest_ms; /* the lowest due_ms of its subtree */
        };
    };
    struct partition *part;
    uint64_t offset, due_ms;
    struct stream_id id; /* This and the key are set only in an upgraded partition. */
    struct message_key key;
    struct map_node by_key; /* in delay_index.by_key while it has a key and n_deferring is not 0 */

    struct delayed *left, *right;
    /* One bit for each position that has deferred the message, and the union over its subtree, which only a tree of
     * due messages maintains. Use delayed_bits(). */
    union {
        struct slot_bits only_word;
        struct slot_bits *words; /* owned, if n_words is above 1 */
    };
    uint32_t subtree_size;
    uint16_t n_words, n_deferring;

    uint64_t copy_at; /* where its partition's view has a copy, if in_snapshot is that snapshot's number */
    uint32_t in_snapshot;
    uint16_t size; /* see queue_claim_size.h */
    uint8_t priority;
    bool is_due : 1;
    bool has_own_age : 1; /* The age of its mark does not cover its delay. */
    bool is_stand_in : 1; /* Its message had no DELAY: delays_add_for_pends() made it. */
    bool is_spared : 1;   /* A floor has passed it, and it stays stored even if no position holds it. */
    bool gone : 1;        /* It is in no tree, and waits to be removed from partition.delayed. */
};

/* Returns the record's n_words words of bits. */
static inline struct slot_bits *delayed_bits(const struct delayed *d)
{
    return d->n_words > 1 ? d->words : (struct slot_bits *)&d->only_word;
}

/* These get and set the bit of a position.slot. After a change, call delay_tree_refresh() if the record is due. */
bool delayed_has_slot(const struct delayed *d, uint32_t slot);
void delayed_set_slot(struct delayed *d, uint32_t slot, bool value);

void delay_tree_add(struct delayed **root, struct delayed *d);
void delay_tree_remove(struct delayed **root, const struct delayed *d);
void delay_tree_refresh(struct delayed *root, const struct delayed *d);

/* Builds a tree in linear time. Start with *edge set to NULL, append the records in the order of their offsets, and
 * then append NULL, which turns *edge into the root. */
void delay_tree_append(struct delayed **edge, struct delayed *d);

/* Returns the number of records from the offset `from` on. */
uint32_t delay_tree_count(const struct delayed *root, uint64_t from);

/* Returns the first due record that has a slot's bit, or NULL. */
struct delayed *delay_tree_first(struct delayed *root, uint32_t slot);

/* Returns the first of the records that became due earliest, or NULL if the tree is empty. */
struct delayed *delay_tree_oldest(struct delayed *root);

/* Returns the lowest due_ms of the due records that have a slot's bit or are not below the offset `from`, but at most
 * `limit_ms`. */
uint64_t delay_tree_earliest(const struct delayed *root, uint32_t slot, uint64_t from, uint64_t limit_ms);

#endif
