/* The parts of a snapshot that only cluster version 1 writes. A function that reads returns false if its input is
 * malformed. */
#ifndef SYN_NODES_LEGACY_REPLAY_SNAPSHOTS_V1_H
#define SYN_NODES_LEGACY_REPLAY_SNAPSHOTS_V1_H

#include "nodes/state_machine/snapshot_writer.h"

struct dedup;
struct lock_sm;
struct partition;
struct queue_sm;
struct topics;

/* Appends a record for each origin, reply and idempotency ID, of the kinds first_kind to first_kind + 2. Their order
 * restores to an equal table. */
void dedup_save(const struct dedup *d, struct buf *out, uint8_t first_kind);

/* The tables of the lock resources that are in use and of those that are free. Both have REC_RESOURCE_WHOLE records. */
extern const struct snap_table lock_v1_resources, lock_v1_free;
bool lock_v1_load_resource(struct lock_sm *sm, struct reader *r);

/* Writes all tables that precede the partitions. */
void queue_v1_write_tables(struct queue_sm *sm);
/* Writes partitions until the output holds `max` bytes. Returns true when all have been written. */
bool queue_v1_write_partitions(struct queue_sm *sm, size_t max);
void queue_v1_write_partition(const struct partition *p, struct buf *out);
/* Loads a PARTITION, POSITION or FENCES record. */
bool queue_v1_load_record(struct queue_sm *sm, uint8_t kind, struct reader *r);

/* These write and read the topic directory in one piece. It is restored into a new one, and topics_restore_end()
 * follows. */
void topics_save(const struct topics *t, struct buf *out);
bool topics_restore(struct topics *t, slice_t saved);

#endif
