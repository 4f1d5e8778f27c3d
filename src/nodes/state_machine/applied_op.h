/* What a state machine knows about the log entry that it applies. */
#ifndef SYN_NODES_STATE_MACHINE_APPLIED_OP_H
#define SYN_NODES_STATE_MACHINE_APPLIED_OP_H

#include "utils/slice.h"

struct transaction_entry;

/* Says who has checked an operation that txn_ops.apply receives. */
enum part_kind {
    PART_OF_SCRIPT, /* The script was admitted as a whole, and has checked the operation's fence. */
    PART_VALIDATED, /* txn_ops.validate has accepted its transaction. */
    PART_ALONE,     /* Nothing has been checked, as in an entry of its own. */
};

/* One operation of a service, taken from a committed log entry. */
struct applied_op {
    uint64_t index, term;
    uint64_t time_ms; /* the entry's log time (the group's own clock) */
    uint8_t id;       /* the operation's first byte */
    slice_t op;       /* the bytes after the first; borrowed for the call */
    /* Under PBFT, the node that proposed the operation; service.authorize checks whether it was entitled to. It is 0 if
     * the operation needs no such check. */
    uint32_t requester;
    /* Under PBFT, the Unix time on which the replicas agreed. If it is 0, the time in the operation itself applies. */
    uint64_t wall_ms;
    uint64_t ticket; /* under PBFT, the requester's sequence number for this proposal (group_propose) */
    /* Under PBFT, the number that identifies the requester's current process. Request IDs inside the operation must
     * carry it, so that a node cannot act in another's name (state_machine/request_origin.h). */
    uint64_t origin;
    const struct transaction_entry *txn; /* the enclosing transaction, or NULL if there is none */
    enum part_kind part;
};

#endif
