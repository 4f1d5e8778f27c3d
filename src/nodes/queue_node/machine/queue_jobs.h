/* Follows the messages that have an outcome, a unique key or a batch until they end (docs/internals/outcomes.md).
 *
 * An acknowledgement, a cancellation and a discard end one message, and call job_finish() with its details. Every other
 * path only reports the offsets at which it has removed something, to part_note_departure(). Before the entry ends,
 * jobs_settle() looks at which of those messages are really gone, so no path needs to know that. */
#ifndef SYN_NODES_QUEUE_NODE_MACHINE_QUEUE_JOBS_H
#define SYN_NODES_QUEUE_NODE_MACHINE_QUEUE_JOBS_H

#include "nodes/queue_node/machine/job_options.h"
#include "nodes/queue_node/machine/queue_internal.h"
#include "nodes/queue_node/machine/queue_states.h"

/* The tables of a partition. The numbers of the stored ones appear in snapshots. */
enum job_table {
    JOB_REQUESTS,  /* struct request_run */
    JOB_OUTCOMES,  /* struct outcome_row (queue_outcomes.h) */
    JOB_FORGOTTEN, /* struct offset_run: the messages whose outcomes are gone */
    JOB_CURSORS,   /* one struct outcome_cursors (queue_outcomes.h), or none */
    JOB_UNIQUES,   /* struct unique_row (queue_unique.h) */
    JOB_STORED_TABLES,
    /* The others have a struct index_row for each row of a stored table. */
    JOB_OUTCOME_BY_OFFSET = JOB_STORED_TABLES, /* the number of each outcome that keeps its message */
    JOB_RANGE_BY_OFFSET,                       /* the number of each other outcome, by its first offset */
    JOB_UNIQUE_BY_KEY,                         /* the offset of each unique key */
    JOB_BATCH_BY_OFFSET,                       /* the serial number of each batch whose last message is here */
    JOB_TABLES
};

struct index_row {
    uint64_t key, value;
};

/* The offsets in [first, end). */
struct offset_run {
    uint64_t first, end;
};

/* Consecutive messages that have not ended, and whose publishers have asked for the same. */
struct request_run {
    uint64_t first, end;
    uint64_t outcome_ms, group; /* as in struct job_options */
    uint64_t batch;             /* the serial number of the batch that has yet to count them, or 0 */
};

/* A partition gets this when it first needs one of the tables. A replica that has loaded a snapshot may lack it while
 * others have an empty one, so its existence must decide nothing. */
struct part_jobs {
    struct list link; /* in queue_sm.jobs */
    struct partition *part;
    struct row_table tables[JOB_TABLES];
    struct vec departures;   /* during an apply: the offsets that jobs_settle() must look at */
    struct queue_due expiry; /* armed for the oldest outcome */
    uint64_t next_number;    /* of the next outcome */
};

/* What a pend has in addition if its message has asked for an outcome, or its worker has reported something. */
struct pend_job {
    uint64_t started_ms;  /* the wall time of the first delivery */
    bool is_acknowledged; /* It was acknowledged with EARLY, and is in flight only until its result arrives. */
    uint32_t progress_len;
    uint8_t progress[];
};

/* Returns one of a partition's tables. For reading, an empty one stands in if it has none. */
const struct row_table *job_table(const struct partition *p, enum job_table which);
struct row_table *job_table_for_change(struct queue_sm *sm, struct partition *p, enum job_table which);

/* Frees a partition's tables. During an apply, the unfinished members of batches count as failed. */
void jobs_free(struct queue_sm *sm, struct partition *p);

/* Returns the memory that a partition's unfinished messages count against QUEUE_MEMORY for these tables. */
uint64_t jobs_bytes(const struct partition *p);

/* --- Publishing */

/* Returns PUBLISH_OK if a message with these options may be stored, or else the reason. With PUBLISH_MERGED, *offset is
 * the waiting message that has its unique key. */
enum publish_status job_admit(struct queue_sm *sm, struct partition *p, const struct publish_item *it,
                              uint64_t *offset);

/* Begins to follow an admitted message, which has been stored at this offset. */
void job_track(struct queue_sm *sm, struct partition *p, const struct publish_item *it, uint64_t offset);

/* Returns the request of a message that has not ended, or NULL. */
const struct request_run *job_request(const struct partition *p, uint64_t offset);

/* --- Deliveries */

/* Notes that a pend is being delivered. Returns true if its acknowledgement will decide an outcome. */
bool job_on_delivery(struct queue_sm *sm, struct pend *r);

/* Replaces a pend's progress. While memory is full, progress that would take more is dropped. */
void job_set_progress(struct queue_sm *sm, struct pend *r, slice_t progress);

/* Implements the option EARLY. A delivery that has timed out is in flight again afterwards. */
void job_acknowledge_early(struct queue_sm *sm, struct pend *r);

static inline bool pend_is_acknowledged(const struct pend *r)
{
    return r->job != NULL && r->job->is_acknowledged;
}

static inline slice_t pend_progress(const struct pend *r)
{
    return r->job != NULL ? slice_of(r->job->progress, r->job->progress_len) : SLICE_NONE;
}

/* Gives a pend a struct pend_job with this progress, and keeps the other members if it has one. */
struct pend_job *pend_resize_job(struct queue_sm *sm, struct pend *r, slice_t progress);

/* Frees a pend's struct pend_job, which it must have. If it was acknowledged early, its message has succeeded. */
void pend_forget_job(struct queue_sm *sm, struct pend *r);

/* --- Endings */

/* Records how a pend's message has ended, if the pend's consumer group decides that. Call it before the pend is
 * finished. `ack` is the acknowledgement, or NULL. */
void job_finish(struct queue_sm *sm, const struct pend *r, enum job_state outcome, const struct settle_item *ack);

/* Records that a stored message is about to be cancelled for all consumer groups. */
void job_cancel(struct queue_sm *sm, struct partition *p, uint64_t offset);

/* Notes that a pend has become a dead letter. */
void job_on_death(struct queue_sm *sm, const struct pend *r);

/* Notes that messages in [from, to) may have left a consumer group or the partition, for the reason sm->departure. */
void jobs_note_departure(struct queue_sm *sm, struct partition *p, uint64_t from, uint64_t to);
static inline void part_note_departure(struct queue_sm *sm, struct partition *p, uint64_t from, uint64_t to)
{
    if (p->jobs != NULL || (sm->out != NULL && sm->out->want_departures)) {
        jobs_note_departure(sm, p, from, to);
    }
}

/* Ends the noted messages that are gone. The partition must have a struct part_jobs. */
void jobs_settle(struct queue_sm *sm, struct partition *p);

/* --- Which consumer group counts */

/* Returns the position of the consumer group with this consumer_group_digest(), or NULL. */
const struct position *position_by_digest(const struct partition *p, uint64_t group);

/* Returns true if a position has yet to finish a message, or has it as a dead letter. */
bool position_has_unfinished(const struct position *pos, uint64_t offset);

/* Returns true if a message has not ended for the consumer group of a request, where 0 stands for any. */
bool job_is_unfinished(const struct queue_sm *sm, const struct partition *p, uint64_t group, uint64_t offset);

/* Returns the position whose state stands for a message's: that of the group which its publisher has named, or else one
 * that has it as a dead letter, or else one that has it at all. Returns NULL if there is none. */
const struct position *job_position(const struct partition *p, uint64_t offset);

/* --- Snapshots and checks (queue_jobs_snapshot.c) */

void jobs_init(struct queue_sm *sm);
void pend_job_put(const struct pend_job *job, struct buf *out);

/* These load a record, and return false if it is malformed. A struct pend_job belongs to the position's last pend. */
bool pend_job_load(struct queue_sm *sm, struct position *pos, struct reader *r);
bool jobs_load_rows(struct queue_sm *sm, struct reader *r);

/* Rebuilds the indexes after the last record. Returns false if the tables contradict each other or the partitions. */
bool jobs_load_end(struct queue_sm *sm);

/* Asserts the invariants of all tables, among them that no message has ended unnoticed. */
void jobs_check(const struct queue_sm *sm);

#endif
