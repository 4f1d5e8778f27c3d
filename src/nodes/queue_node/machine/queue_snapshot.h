/* What a snapshot of the queue state machine is made of; shared by what writes it and what reads it. */
#ifndef SYN_NODES_QUEUE_QUEUE_SNAPSHOT_H
#define SYN_NODES_QUEUE_QUEUE_SNAPSHOT_H

#include "nodes/queue_node/machine/queue_priority.h"

/* PARTITION, POSITION and FENCES are those of rules 1: a partition with all that is known of its messages, a consumer group's position with all its consumers
 * and pends. Later rules write PART, what follows it up to GROUP, and for each GROUP its consumers and pends (queue_snapshot_write.c). */
enum queue_record_kind {
    QREC_ORIGIN = 1,           /* and the next two: nodes/state_machine/dedup.h */
    QREC_HEAD = 10, QREC_TOPIC, QREC_PARTITION, QREC_POSITION, QREC_END, QREC_FENCES, QREC_FENCE,
    QREC_PART, QREC_MARKS, QREC_KEYS, QREC_ERASED, QREC_DELAYED, QREC_IDS, QREC_GROUP, QREC_CONSUMER, QREC_PEND,
    QREC_STREAMS, QREC_SMALL,  /* from FEATURE_ENGINE on: follows HEAD; follows the PART of a small stream */
    QREC_LANE,                 /* from FEATURE_SHARED_GROUPS on: the lane of priority 1; the next two kinds are those of 2 and 3 */
    /* From FEATURE_QUEUE_CONTROL on. UPGRADED follows a PART, and selects the longer form of its DELAYED items. */
    QREC_DIGESTS = QREC_LANE + LIMIT_PRIORITY, QREC_UPGRADED,
    QREC_GROUP_STATE,          /* follows a GROUP that has a slot or is paused */
    QREC_MEMORY,               /* follows HEAD unless memory is ample */
    QREC_LIMITER,              /* from FEATURE_JOBS on: follows the GROUP that stores the limits of its consumer group */
    QREC_REACHED,              /* from FEATURE_SPARING_SEEKS on: follows a GROUP that has position.reached */
    QREC_PEND_JOB, QREC_ROWS,  /* from FEATURE_OUTCOMES on: follows a PEND; a block of a table (row_table.h) */
};
enum { QAT_TOPICS = 1, QAT_ORIGINS, QAT_RECORDS, QAT_IDEMS, QAT_FENCES, QAT_PARTS, QAT_ROWS, QAT_END }; /* tables in their order */
enum { QUEUE_COUNTERS = 10 };
enum { PEND_PRIORITY_SHIFT = 4 }; /* A pend's priority shares a byte with its state. */
enum { PEND_HAS_TIMED_OUT = 4, PEND_WAS_DELAYED = 8 }; /* These bits share a byte with its ending. */
enum { PEND_IS_LONG = 128 };      /* This bit of that byte says that key_digest and ready_ms follow the key. */

/* queue_snapshot_write.c */
void queue_put_partition(struct partition *p, struct buf *out); /* all of its present state, for the state hash */
bool queue_write_parts(struct queue_sm *sm, size_t max);        /* true: all of them */
void queue_view_open(struct queue_sm *sm, struct partition *p); /* it is about to change: remembers how it was */
void queue_view_leave(struct queue_sm *sm, struct partition *p);/* Copies what was not written of it, and closes its view. */
void queue_views_close(struct queue_sm *sm);                    /* nobody needs them any more */
/* queue_snapshot_load.c: records that queue_snapshot_write.c writes. */
bool queue_load_record(struct queue_sm *sm, uint8_t kind, struct reader *r);
bool queue_load_complete(struct queue_sm *sm);                  /* before a record that begins something new */
bool queue_load_end_partition(struct queue_sm *sm);             /* the same, after the last record of a partition */
/* queue_restore.c: shared with queue_snapshot_load.c. */
bool load_state(struct queue_sm *sm, struct pend *r, uint8_t state, struct consumer *c, struct reader *in);
bool load_mark(struct partition *p, struct reader *r);
bool marks_whole(const struct partition *p);
/* Returns true if no ID of a loaded partition lies beyond its end or its last ID, and if a stream starts at its floor. */
bool part_is_consistent(const struct partition *p);

/* The counters that are replicated; gauges are counted anew. */
static inline void queue_counters(struct queue_sm_stats *s, uint64_t *out[QUEUE_COUNTERS])
{
    uint64_t *const counters[QUEUE_COUNTERS] = {&s->published, &s->duplicates,    &s->delivered, &s->redelivered, &s->acked,
                                                &s->nacked,    &s->dead_lettered, &s->redriven,  &s->expired,     &s->stale};
    memcpy(out, counters, sizeof counters);
}

#endif
