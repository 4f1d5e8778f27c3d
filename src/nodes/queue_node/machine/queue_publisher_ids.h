/* Remembers the IDs that publishers give their messages, from FEATURE_KEPT_IDS on (docs/internals/queue.md,
 * "Deduplication"). No ID is forgotten before its time, and all count against QUEUE_MEMORY. */
#ifndef SYN_NODES_QUEUE_NODE_MACHINE_QUEUE_PUBLISHER_IDS_H
#define SYN_NODES_QUEUE_NODE_MACHINE_QUEUE_PUBLISHER_IDS_H

#include "nodes/queue_node/machine/job_options.h"
#include "nodes/queue_node/machine/queue_internal.h"

/* The kinds of the stored tables, whose names have a database in place of a partition. */
enum { ID_TABLE = 80, ID_SWEEP_TABLE };

enum { ID_OPEN_ROWS = 16 };

/* Lets consecutive messages of one operation share lookups and rows. It starts zeroed, and must not outlive the
 * operation. */
struct id_lookup {
    const struct topic *topic; /* This and the next three identify a block of IDs, and `name` is their digest. */
    uint64_t user, block;
    slice_t stem;
    struct name_digest name;
    uint64_t taken;                   /* the members that may have a row */
    uint64_t open_rows[ID_OPEN_ROWS]; /* by partition, the key of the row that was added last, or 0 */
    uint64_t open_claim;              /* the same for claims */
};

/* Returns PUBLISH_OK if a message may be stored as far as its ID is concerned. With PUBLISH_DUPLICATE, *partition and
 * *offset name the first message. Any other status is a refusal. */
enum publish_status publisher_id_find(const struct queue_sm *sm, const struct topic *t, const struct publish_item *it,
                                      struct id_lookup *lookup, uint32_t *partition, uint64_t *offset);

/* Remembers the ID of a message that publisher_id_find() has just admitted. */
void publisher_id_add(struct queue_sm *sm, const struct topic *t, const struct publish_item *it,
                      struct id_lookup *lookup, uint64_t offset);

/* Applies an item with MESSAGE_CHECK. Returns PUBLISH_OTHER_KEY if a message has its ID and another key. Otherwise it
 * claims the ID for its key, and returns PUBLISH_CONTESTED if another key has claimed it too, or else
 * PUBLISH_CHECKED. */
enum publish_status publisher_id_check(struct queue_sm *sm, const struct partition *p, const struct publish_item *it,
                                       struct id_lookup *lookup);

/* Returns true if a message that this position drops frees its ID. Another consumer group may have processed it. */
static inline bool position_frees_ids(const struct position *pos)
{
    return pos->part->n_positions == 1;
}

/* Notes that a command removes the messages in [from, to). Each frees its ID once no consumer group has it. */
void publisher_ids_release(struct queue_sm *sm, const struct partition *p, uint64_t from, uint64_t to);

/* Does the same for all below `end` that a position has not finished, or that is stored if `pos` is NULL. */
void publisher_ids_release_all(struct queue_sm *sm, const struct partition *p, const struct position *pos,
                               uint64_t end);

/* Returns the log time at which a TICK should call publisher_ids_sweep(), or UINT64_MAX. */
uint64_t publisher_ids_due_ms(const struct queue_sm *sm);

/* Frees a bounded number of expired rows, if that is due. */
void publisher_ids_sweep(struct queue_sm *sm);

/* Returns the memory that a database's IDs take in this Raft group. */
uint64_t publisher_ids_bytes(const struct queue_sm *sm, uint32_t database);

void publisher_ids_init(struct queue_sm *sm);
void publisher_ids_fini(struct queue_sm *sm);

/* Loads a block of one of the two kinds of table. Returns false if it is malformed. */
bool publisher_ids_load(struct queue_sm *sm, struct row_table_name name, struct reader *r);

#endif
