/* Keeps the size of the message store in proportion to the messages that are still needed (docs/internals/queue.md,
 * "Compaction"). The work is driven by queue_log_tidy() and queue_log_compact(). */
#ifndef SYN_NODES_QUEUE_NODE_LOG_QUEUE_LOG_COMPACTION_H
#define SYN_NODES_QUEUE_NODE_LOG_QUEUE_LOG_COMPACTION_H

#include "nodes/queue_node/log/queue_log.h"

struct compaction_conditions {
    bool has_changed;     /* Entries have been applied since the last report. */
    bool is_space_low;    /* The store then empties one file before it begins with the next. */
    bool is_backup;       /* Under PBFT, the primary gets some time to propose a rewrite first. */
    uint64_t spare_bytes; /* how much it may copy until the next report */
    uint64_t chunk_limit; /* the limit of queue_log_full(), or 0 */
};

/* Reports the circumstances for the next queue_log_tidy(). */
void queue_log_set_conditions(struct queue_log *q, const struct compaction_conditions *conditions);

/* Returns true while the store is emptying a file because space is low. */
bool queue_log_is_emptying(const struct queue_log *q);

/* Returns true if the sweep has ever met a chunk that could not be read. */
bool queue_log_has_found_damage(const struct queue_log *q);

/* Continues the work that was waiting for the disk, or for queue_log_take_rewrites(). */
void queue_log_compact(struct queue_log *q);

/* Under PBFT, appends the rewrites that this replica wants all to make. Returns false if there are none. */
bool queue_log_take_rewrites(struct queue_log *q, struct buf *out);

/* Makes such rewrites, with the same result on all replicas and a bounded effort, whatever the bytes are. Returns false
 * if a chunk cannot be read, so that this replica's chunks may now differ from the others'. */
bool queue_log_apply_rewrites(struct queue_log *q, slice_t rewrites);

/* Calls `fn` with each partition's bytes in files, including its share of their obsolete parts. `topic` is a root. */
void queue_log_disk_usage(const struct queue_log *q, void (*fn)(void *arg, uint64_t topic, uint64_t bytes), void *arg);

#endif
