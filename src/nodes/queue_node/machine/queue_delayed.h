/* The delayed messages of a partition (docs/internals/queue.md, "Delayed messages").
 *
 * A position that takes a message before it is due defers it: it sets its bit in the message's record instead of
 * creating a pend. The bit behaves exactly like a waiting pend, or like an available one once the message is due. */
#ifndef SYN_NODES_QUEUE_NODE_MACHINE_QUEUE_DELAYED_H
#define SYN_NODES_QUEUE_NODE_MACHINE_QUEUE_DELAYED_H

#include "nodes/queue_node/machine/queue_delay_tree.h"

struct delay_index {
    struct delayed *trees[2][PRIORITIES]; /* by is_due and priority */
    struct map by_key;                    /* Only one message of each ORDERED key is deferred at a time. */
    uint32_t slots;                       /* the highest position.slot so far */
    uint32_t n_due;
    bool in_bulk;        /* between delays_begin_bulk() and delays_end_bulk() */
    size_t updates_left; /* in_bulk: 0 once the trees are out of date */
};

/* Iterates over a partition's records from an offset on. The body may remove records. */
#define delayed_each(d, p, from)                                                                                       \
    for (struct delayed_cursor d##_at = {(from), 0}, *d##_once = &d##_at; d##_once != NULL; d##_once = NULL)           \
        for (struct delayed * d; (d = delayed_next((p), &d##_at)) != NULL;)

struct delayed_cursor {
    uint64_t offset;
    size_t index; /* a guess of where that offset is in partition.delayed */
};

/* Returns the first record from the cursor on and moves past it, or returns NULL. */
struct delayed *delayed_next(const struct partition *p, struct delayed_cursor *cursor);

/* --- Records (queue_delayed.c) */

/* Returns the record of a message, which may be due, or NULL. */
struct delayed *part_delayed(const struct partition *p, uint64_t offset);

/* Returns true if there is a record, and its message was published with DELAY. */
static inline bool delayed_was_asked(const struct queue_sm *sm, const struct delayed *d)
{
    return d != NULL && !d->is_stand_in && sm->cluster_version >= FEATURE_SPARING_SEEKS;
}

/* Adds a copy of `fields` after all other records, and arms its timer unless it is due. */
struct delayed *delayed_add(struct queue_sm *sm, struct partition *p, const struct delayed *fields);

/* Adds a spared record for each message that only pends hold, if the position has a pend of it that is not dead. The
 * partition must have no view. */
void delays_add_for_pends(struct queue_sm *sm, const struct position *pos);

/* Returns the first record of an upgraded partition that has at least this ID, or NULL. */
struct delayed *delays_find_id(const struct partition *p, struct stream_id id);

/* Adds a record to a partition that is not upgraded. Call delays_find_priorities() once it has its lanes. */
void part_delay(struct queue_sm *sm, struct partition *p, uint64_t offset, uint64_t due_ms);
void delays_find_priorities(struct partition *p);

/* Removes a record, and takes the message from the positions that have deferred it. */
void delayed_remove(struct queue_sm *sm, struct delayed *d);

/* Removes a record if nothing needs it any more, and then returns true. */
bool delayed_release(struct queue_sm *sm, struct delayed *d);

/* These enclose a loop that may remove many records or change their bits. If it does, the trees are rebuilt at its end
 * instead of being updated for each record. The loop must not add records or query the trees. */
void delays_begin_bulk(struct partition *p);
void delays_end_bulk(struct partition *p);

/* Updates a record's tree after its bits have changed, or after it has been marked as gone. */
void delayed_update_tree(struct delayed *d);

/* Makes a message due. */
void delayed_on_timer(struct queue_sm *sm, struct delayed *d);

/* Frees the removed records if they are many, unless a snapshot still reads them. */
void part_delayed_tidy(struct partition *p);

void delayed_free(struct delayed *take_d);

/* Frees all records of a partition that has no view. */
void delays_free(struct queue_sm *sm, struct partition *p);

/* Returns the number of records from an offset on that are due, or not due. */
uint64_t delays_count(const struct partition *p, bool due, uint64_t from);

/* Returns true if a record, which may be NULL, keeps its message stored although the floors may have passed it. */
static inline bool delayed_holds(const struct delayed *d)
{
    return d != NULL && (d->n_deferring > 0 || d->is_spared || d->offset < d->part->floor);
}

/* Returns the number of such records whose messages the floors have passed. */
uint64_t delays_held(const struct partition *p);

/* Returns the offset of the last record that is not above `offset`, or UINT64_MAX. */
uint64_t delays_last_up_to(const struct partition *p, uint64_t offset);

/* Returns the estimated memory of a partition's records. */
uint64_t delays_bytes(const struct partition *p);

/* Switches a topic's partition to the rules of FEATURE_QUEUE_CONTROL. */
void part_upgrade(struct queue_sm *sm, struct partition *p);

/* Applies MAXAGE and RETENTION, which count from the moment that a message is due. It deletes the delayed messages that
 * have expired, and raises the floor to `to` while it spares the others. Returns the log time at which it must be
 * called again, or UINT64_MAX. The floor may stay below `to` until then. */
uint64_t part_expire(struct queue_sm *sm, struct partition *p, uint64_t to);

/* Copies a record for the active snapshot, before it changes (queue_snapshot_write.c). */
void queue_snap_delayed(struct queue_sm *sm, struct delayed *d);

/* --- Positions (queue_deferred.c) */

/* Sets or clears a position's bit. The caller releases the record after clearing it. */
void position_set_deferred(struct queue_sm *sm, struct position *pos, struct delayed *d, bool defers);

/* Counts a deferred message in or out of the position's totals. `change` is 1 or -1. */
void position_count_deferred(struct position *pos, const struct delayed *d, int change);

/* Returns true if a position that takes this message needs no pend for it. */
bool position_can_defer(const struct queue_sm *sm, const struct position *pos, const struct delayed *d);

/* Sets aside a message that the position has just taken, with a bit or a pend. */
void position_take_delayed(struct queue_sm *sm, struct position *pos, struct delayed *d);

/* Defers the messages from the position's `next` on for as long as they are not due, but at most `most`, and returns
 * their number. It is a shortcut for a claim, which a million delayed messages would otherwise keep busy. */
uint64_t position_defer_run(struct queue_sm *sm, struct position *pos, uint64_t most);

/* Returns the message with this key that some position has deferred, or NULL. */
struct delayed *part_deferred_of_key(const struct queue_sm *sm, const struct partition *p, struct message_key key);

/* Replaces the position's bit by a pend if it has deferred a message with this key, so that others can wait for it. */
void position_undefer_key(struct queue_sm *sm, struct position *pos, struct message_key key);

/* Does that for the keys of all its pends that are PEND_NEW, but leaves the added ones PEND_NEW too. */
void position_undefer_new_keys(struct queue_sm *sm, struct position *pos);

/* Returns the first due message of a priority that the position has deferred, or NULL. */
struct delayed *position_first_due(const struct position *pos, uint8_t priority);

/* Returns the first available pend of a priority below an offset, or NULL. It creates that pend if the message was
 * deferred, and ignores the queue of retries. */
struct pend *position_next_available(struct queue_sm *sm, struct position *pos, uint8_t priority, uint64_t below);

/* Gives a position the messages from an offset on that records hold. Call position_ready_new() next. */
void position_adopt_delayed(struct queue_sm *sm, struct position *pos, uint64_t from, bool only_spared);

/* Forgets the deferred messages below `place`, and those that the position has yet to take after it was moved. With
 * `spares_delayed`, it keeps those below `place` that were published with DELAY. Call position_ready_new() next. */
void position_forget_deferred(struct queue_sm *sm, struct position *pos, uint64_t place, bool spares_delayed);

/* --- Snapshots (queue_delayed_snapshot.c) */

void delayed_put(const struct delayed *d, struct buf *out);

/* These load a record of an upgraded partition, and count the bits once its positions are loaded. They
 * return false if the snapshot is malformed. */
bool delayed_load(struct queue_sm *sm, struct partition *p, struct reader *r);
bool delays_load_positions(const struct queue_sm *sm, struct partition *p);

/* Asserts the invariants of a partition's records. */
void delays_check(const struct queue_sm *sm, const struct partition *p);

/* Adds the numbers of messages that a position has deferred to `counts`, by is_due. */
void position_count_bits(const struct position *pos, uint32_t counts[2]);

#endif
