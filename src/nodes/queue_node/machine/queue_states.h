/* Derives the states of single messages for QUEUE.STATE and QUEUE.SCAN. Nothing is stored for them. */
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
};

struct state_row {
    uint64_t offset;
    uint8_t state; /* an enum job_state */
    uint32_t deliveries;
    uint64_t ms;         /* the remaining time, or the wall time at which a dead letter died */
    slice_t text;        /* the consumer of a message in flight, or else its last error, if it has one */
    uint64_t running_ms; /* the time since the delivery of a message in flight */
};
#define STATE_ROW(F, s)                                                                                                \
    F(u64, s->offset) F(u8, s->state) F(u32, s->deliveries) F(u64, s->ms) F(bytes, s->text) F(u64, s->running_ms)
ROW_CODEC(state_row_put, state_row_get, state_row, STATE_ROW)

/* A scan takes no further message once its reply has this size. */
enum { STATE_PAGE_BYTES = 2 * 1024 * 1024 };

struct state_query {
    const struct queue_sm *sm;
    uint64_t topic, now_log_ms;
    slice_t group; /* empty for all consumer groups together, whose deliveries then count as JOB_READY */
};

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
