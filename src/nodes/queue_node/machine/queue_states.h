/* Derives the states of single messages for QUEUE.STATE and QUEUE.SCAN. */
#ifndef SYN_NODES_QUEUE_NODE_MACHINE_QUEUE_STATES_H
#define SYN_NODES_QUEUE_NODE_MACHINE_QUEUE_STATES_H

#include "nodes/queue_node/machine/reply_rows.h"

/* Nodes exchange these values. Over several consumer groups, a message has the lowest of its states. */
enum job_state {
    JOB_READY,
    JOB_DELAYED,
    JOB_BLOCKED,
    JOB_IN_FLIGHT,
    JOB_RETRYING,
    JOB_DEAD,
    JOB_FINISHED,
    JOB_UNKNOWN,
    /* The others need FEATURE_OUTCOMES. Snapshots store the outcomes' distances from JOB_SUCCEEDED. */
    JOB_WAITING, /* It is the last message of an open batch. */
    JOB_SUCCEEDED,
    JOB_CANCELLED,
    JOB_PURGED,
    JOB_SKIPPED,
    JOB_EXPIRED,
    JOB_DISCARDED,
    JOB_OUTCOME_EXPIRED,
};

static inline bool job_state_is_outcome(enum job_state state)
{
    return state >= JOB_SUCCEEDED && state <= JOB_DISCARDED;
}

struct state_row {
    uint64_t offset;
    uint8_t state; /* an enum job_state */
    uint32_t deliveries;
    uint64_t ms;         /* the remaining time, or the wall time at which it died or ended */
    slice_t text;        /* the consumer of a message in flight, or else its last error, if it has one */
    uint64_t running_ms; /* the time since the delivery of a message in flight */
};
#define STATE_ROW(F, s)                                                                                                \
    F(u64, s->offset) F(u8, s->state) F(u32, s->deliveries) F(u64, s->ms) F(bytes, s->text) F(u64, s->running_ms)
ROW_CODEC(state_row_put, state_row_get, state_row, STATE_ROW)

/* What is known about a message's deliveries. The record of an outcome in the message store has this layout too. */
struct job_details {
    uint32_t deliveries;
    uint64_t started_ms; /* the wall time of the first delivery, or 0 */
    bool has_result;
    slice_t error, progress, result_type, result;
};
#define JOB_DETAILS_ROW(F, d)                                                                                          \
    F(u32, d->deliveries)                                                                                              \
    F(u64, d->started_ms)                                                                                              \
    F(u8, d->has_result) F(bytes, d->error) F(bytes, d->progress) F(bytes, d->result_type) F(bytes, d->result)
ROW_CODEC(job_details_put, job_details_get, job_details, JOB_DETAILS_ROW)

/* Returns the details of a pend, whose slices point into it. */
struct pend;
struct job_details job_details_of(const struct pend *r, uint64_t now_log_ms, uint64_t now_wall_ms);

/* A scan takes no further message once its reply has this size. */
enum { STATE_PAGE_BYTES = 2 * 1024 * 1024 };

struct state_query {
    const struct queue_sm *sm;
    uint64_t topic, now_log_ms;
    slice_t group; /* empty for all consumer groups together, whose deliveries then count as JOB_READY */
};

/* Returns the state of one message. `p` is NULL if its partition is not here. */
struct partition;
struct state_row queue_state_of(const struct state_query *q, const struct partition *p, uint64_t offset);

/* Appends QUEUE_NO_TOPIC, or QUEUE_DONE and a list with a STATE_ROW for each of `count` messages. `messages` has a u32
 * partition and a u64 offset for each. */
void queue_put_states(const struct state_query *q, uint32_t count, slice_t messages, struct buf *out);

struct state_scan {
    uint32_t partition, count;
    uint64_t from, records; /* the first offset, and the most records to examine */
    enum job_state state;
};

/* Appends QUEUE_NO_TOPIC, or QUEUE_DONE, a list of STATE_ROWs, the u64 offset at which to continue (UINT64_MAX at the
 * end of the partition), and the u64 number of records that were examined. */
void queue_put_scan(const struct state_query *q, const struct state_scan *scan, struct buf *out);

#endif
