/* Collects what QUEUE.DESCRIBE, QUEUE.WAIT and a scan of outcomes report, as far as the state machine has it. */
#ifndef SYN_NODES_QUEUE_NODE_MACHINE_QUEUE_DESCRIPTION_H
#define SYN_NODES_QUEUE_NODE_MACHINE_QUEUE_DESCRIPTION_H

#include "nodes/queue_node/machine/queue_states.h"

/* QQ_DESCRIBE lists these in ascending order. */
struct message_name {
    uint64_t topic;
    uint32_t partition;
    uint64_t offset;
};
#define MESSAGE_NAME_ROW(F, m) F(u64, m->topic) F(u32, m->partition) F(u64, m->offset)
ROW_CODEC(message_name_put, message_name_get, message_name, MESSAGE_NAME_ROW)
enum { MESSAGE_NAME_ROW_BYTES = 20 };

int message_name_compare(const struct message_name *a, const struct message_name *b);

/* In the reply to QQ_DESCRIBE, a STATE_ROW, a JOB_DETAILS_ROW and a MESSAGE_ROW follow this row. */
struct description_row {
    uint32_t index; /* in the query's list */
    bool has_batch;
    uint64_t size, published, ended, failed; /* of the batch whose last message it is */
};
#define DESCRIPTION_ROW(F, d)                                                                                          \
    F(u32, d->index)                                                                                                   \
    F(u8, d->has_batch) F(u64, d->size) F(u64, d->published) F(u64, d->ended) F(u64, d->failed)
ROW_CODEC(description_row_put, description_row_get, description_row, DESCRIPTION_ROW)

struct description {
    struct description_row row;
    struct state_row state;
    struct job_details details;
    bool has_message; /* The message store has the message. */
    bool has_record;  /* The details are in the message store instead, at the next two members. */
    uint32_t record_partition;
    uint64_t record_offset;
};

/* Describes a message in a consumer group. If `group` is empty, an outcome goes first, and then the consumer group that
 * job_position() chooses. The slices are valid until the machine changes. */
struct description queue_describe(const struct queue_sm *sm, struct message_name name, slice_t group,
                                  uint64_t now_log_ms, uint64_t now_wall_ms);

/* Returns true if QUEUE.WAIT need not wait for a message in this state. */
static inline bool job_is_over(enum job_state state)
{
    return state >= JOB_DEAD && state != JOB_WAITING;
}

/* A place in the order of a topic's outcomes. The members are compared in this order. */
struct outcome_place {
    uint64_t ended_ms, partition, number, offset;
};

int outcome_place_compare(const struct outcome_place *a, const struct outcome_place *b);

/* In the reply to QQ_ENDED, this row precedes each STATE_ROW. */
#define OUTCOME_PLACE_ROW(F, p) F(u64, p->ended_ms) F(u64, p->partition) F(u64, p->number) F(u64, p->offset)
ROW_CODEC(outcome_place_put, outcome_place_get, outcome_place, OUTCOME_PLACE_ROW)

/* Appends QUEUE_NO_TOPIC, or QUEUE_DONE and a list of the last `count` outcomes before a place, newest first. */
void queue_put_ended(const struct state_query *q, struct outcome_place before, uint32_t count, struct buf *out);

#endif
