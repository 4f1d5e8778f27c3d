/* The steps of kind STEP_HANDOVER: a pop for a waiting client, and the reports that end its handover
 * (docs/internals/blocking.md, "Pop records"). */
#ifndef SYN_NODES_REPLICATED_COMMANDS_BLOCKING_HANDOVER_H
#define SYN_NODES_REPLICATED_COMMANDS_BLOCKING_HANDOVER_H

#include "nodes/state_machine/dedup.h"

struct execution;

/* The first byte of the step's operation. */
enum handover_action {
    HANDOVER_POP = 1,
    HANDOVER_CONFIRM, /* The replies were written to their sockets. Only this report may name several handovers. */
    HANDOVER_RETURN,  /* The reply was certainly not sent. */
    HANDOVER_EXPIRE,  /* The lease has ended, and it is unknown whether the reply was sent. */
    HANDOVER_RENEW,   /* The reply is still being sent, so the lease begins again. */
};

enum pop_flags {
    POP_RESP3 = 1,
    POP_ASIDE = 2,        /* The client's node has UNDELIVERED_POPS=aside. */
    POP_TAKE_NOTHING = 4, /* The step may only repeat the reply of an existing handover, or fail. */
    /* The flags divided by this are the number of identical pops that follow in the client's pipeline, and that have
     * the next IDs (docs/internals/blocking.md, "Pipelines"). */
    POP_SUCCESSOR = 8,
};
enum { POP_SUCCESSORS_MAX = UINT8_MAX / POP_SUCCESSOR };

enum pop_outcome {
    POP_AGAIN,     /* Nothing was popped. If the client still waits, its node must ask again. */
    POP_TAKEN,     /* There is a handover, and the reply has its elements. */
    POP_FAILED,    /* The reply is an error. */
    POP_WITHDRAWN, /* The leader has removed the waiter at its node's request. */
};

/* The result of a pop, which is also the reply to a WAIT request. */
struct pop_result {
    enum pop_outcome outcome;
    uint64_t index;   /* the handover's log index */
    uint64_t wall_ms; /* the Unix time at which its lease began */
    slice_t reply;    /* With POP_TAKEN, the replies of the successors that were served follow the pop's own. */
    uint32_t replies; /* their total number, which pop_result_decode() sets */
};

void pop_result_put(struct buf *out, const struct pop_result *result);

/* Returns false if the bytes are malformed. The result points into them. */
bool pop_result_decode(slice_t bytes, struct pop_result *result);

/* Appends the operation that runs the command step `command` for a waiter. If `term` is not 0, the operation has no
 * effect in an entry of another term. */
void handover_put_pop(struct buf *op, struct request_id id, uint64_t term, uint8_t flags, slice_t command);

/* Adds a handover to the report in `op`, which is empty at first. */
void handover_put_report(struct buf *op, enum handover_action action, struct request_id id, uint64_t index);

/* Executes an operation and appends its result. That of a report is one byte, which is 1 if elements were put back or
 * aside, or the lease was renewed. Returns false, having done nothing, if the operation is malformed or not allowed. */
bool handover_execute(struct execution *x, slice_t op, struct buf *out);

#endif
