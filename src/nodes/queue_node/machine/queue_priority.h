/* The indexes that let messages with a priority overtake a partition's backlog (docs/internals/queue.md, "Priorities").
 *
 * A lane lists the offsets of one priority above 0. A position takes the messages of each priority in the order of
 * their offsets, so one cursor per priority says which it has taken. */
#ifndef SYN_NODES_QUEUE_NODE_MACHINE_QUEUE_PRIORITY_H
#define SYN_NODES_QUEUE_NODE_MACHINE_QUEUE_PRIORITY_H

#include "nodes/queue_node/machine/queue_internal.h"

/* One message of a lane. */
struct lane_item {
    uint64_t offset;
    /* Only ORDERED topics store this. For each priority it is 1 plus the offset of the key's previous message with that
     * priority, or 0 if there was none. */
    uint64_t after[];
};

/* The arrays are indexed by priority, and their first elements stay empty. */
struct lanes {
    struct vec items[PRIORITIES];         /* struct lane_item, from the partition's floor on */
    uint64_t floor[PRIORITIES];           /* Below this offset, a lane's messages exist only while a pend keeps them. */
    struct offset_set erased[PRIORITIES]; /* the lane's share of partition.erased; it is not in snapshots */
    /* The newest offset of each key and priority below `indexed_end`. It is built on demand, and is not replicated. */
    struct map newest;
    uint64_t indexed_end;
};

/* Returns the size of a struct lane_item of the partition. */
static inline size_t lane_item_bytes(const struct partition *p)
{
    return sizeof(uint64_t) * (p->topic->config.ordered ? 1 + PRIORITIES : 1);
}

/* Returns the partition's lanes, and creates them if it has none. */
struct lanes *lanes_get(struct partition *p);

/* Lists the message that is about to get the offset p->end. `priority` is above 0. */
void lanes_append(const struct queue_sm *sm, struct partition *p, uint8_t priority, struct message_key key);

/* Removes the messages below `to`. Call it just before the floor rises to that offset. */
void lanes_trim(const struct queue_sm *sm, struct partition *p, uint64_t to);

/* Returns the offset below which every position has taken a lane's messages, or its floor if there is no position. */
uint64_t lane_lowest_cursor(const struct partition *p, uint8_t priority);

/* Empties lanes.newest, if there are lanes. It is rebuilt when it is needed. */
void lanes_clear_index(struct partition *p);

/* Frees the lanes, if there are any. */
void lanes_free(struct partition *p);

/* Returns the number of messages in all lanes. */
uint64_t lanes_length(const struct partition *p);

/* Records that a message has been added to partition.erased. */
void lanes_erase(struct partition *p, uint64_t offset);

/* Counts the messages from `from` on that are below the cursor of their lane, and are not erased. It takes logarithmic
 * time. */
uint64_t lanes_count_below(const struct partition *p, const uint64_t cursors[PRIORITIES], uint64_t from);

/* Appends an item from a snapshot. Returns false if it is malformed. */
bool lane_load_item(struct partition *p, uint8_t priority, struct reader *r);

/* Returns true if every item names a stored message, and no message is in two lanes. */
bool lanes_are_consistent(const struct partition *p);

/* Returns the priority of a message at or above the floor. */
uint8_t part_priority(const struct partition *p, uint64_t offset);

/* Returns true if the message is below the floor of the partition or of its lane. */
bool part_has_passed(const struct partition *p, uint64_t offset);

/* Works like part_has_passed(), without a search. */
static inline bool pend_has_passed(const struct pend *r)
{
    const struct partition *p = r->pos->part;
    return r->offset < p->floor || (p->lanes != NULL && r->offset < p->lanes->floor[r->priority]);
}

/* Returns true if the position has taken the message: it has a pend of it, or has finished or skipped it. */
static inline bool position_has_taken(const struct position *pos, uint64_t offset)
{
    return offset < pos->next ||
           (pos->part->lanes != NULL && offset < pos->lane_next[part_priority(pos->part, offset)]);
}

/* Returns the offset of the first message with a priority from `offset` on, or UINT64_MAX. */
uint64_t lanes_first_from(const struct partition *p, uint64_t offset);

/* Sets the position's cursors to the floors of the lanes. */
void position_rewind_lanes(struct position *pos);

/* Returns how many messages of a lane the position has yet to take. If there are any, *first is the next one. */
uint64_t position_lane_left(const struct position *pos, uint8_t priority, uint64_t *first);

/* Returns true if the position has yet to take an earlier message with the same ORDERED key as this one. */
bool position_awaits_predecessor(const struct queue_sm *sm, const struct position *pos, uint64_t offset,
                                 uint8_t priority);

#endif
