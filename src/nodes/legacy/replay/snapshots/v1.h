/* Reads the parts of a snapshot that only cluster version 1 wrote. Each function returns false if its input is
 * malformed. */
#ifndef SYN_NODES_LEGACY_REPLAY_SNAPSHOTS_V1_H
#define SYN_NODES_LEGACY_REPLAY_SNAPSHOTS_V1_H

#include "utils/buf.h"

struct lock_sm;
struct queue_sm;
struct topics;

/* Loads a REC_RESOURCE_WHOLE record. */
bool lock_v1_load_resource(struct lock_sm *sm, struct reader *r);

/* Loads a PARTITION, POSITION or FENCES record. */
bool queue_v1_load_record(struct queue_sm *sm, uint8_t kind, struct reader *r);

/* Loads the whole topic directory into a new one. topics_restore_end() must follow. */
bool topics_restore(struct topics *t, slice_t saved);

#endif
