/* The format of a transaction: commands of several services in one log entry, which are applied atomically
 * (docs/internals/transactions.md).
 *
 * After its first byte, the operation has the request ID (u64 origin, which identifies the requesting process, and u64
 * sequence number) and the u64 transaction_entry.low. One part follows for each service that has commands in the
 * transaction, in ascending order of service ID. A part is a u32 length, the service's one-byte ID, and the operation
 * that txn_ops.add_op built (service.h).
 *
 * The result is a u8 transaction_outcome. If the transaction was applied, the replies follow, service by service. */
#ifndef SYN_NODES_LEGACY_REPLAY_TRANSACTIONS_H
#define SYN_NODES_LEGACY_REPLAY_TRANSACTIONS_H

#include "nodes/keyspace/engine_service.h"
#include "nodes/service.h"
#include "nodes/state_machine/dedup.h"

/* The first byte of a transaction's result. */
enum transaction_outcome {
    TRANSACTION_DONE,
    TRANSACTION_WATCH_FAILED, /* A watched key had changed, so nothing was applied. */
    TRANSACTION_DONE_AT       /* Replaces TRANSACTION_DONE from FEATURE_TXN_INDEX on; the entry's u64 index follows. */
};

/* All commands that a transaction has for one service. */
struct transaction_part {
    const struct service *service;
    slice_t payload; /* the service's first byte and operation, as in a separate request */
};
/* Returns the part's operation without its first byte. */
static inline slice_t transaction_part_op(const struct transaction_part *p)
{
    return slice_of(p->payload.ptr + 1, p->payload.len - 1);
}

/* A decoded transaction. */
struct transaction_entry {
    struct request_id req;
    /* The requester has received the replies to all of its requests below this sequence number, so the group need not
     * remember them for retries. */
    uint64_t low;
    uint32_t n;
    struct transaction_part parts[SERVICE_IDS];
};
/* Decodes `op`, the operation after its first byte. The parts in *e point into `op`. Returns false if it is malformed,
 * or names a service that does not support transactions. */
bool transaction_decode(slice_t op, struct transaction_entry *e);
/* Returns true if some part of the transaction may create a key called `name`. */
bool transaction_creates_key(const struct transaction_entry *t, const struct node_group *g, slice_t name);

/* The hooks of struct service for entries that begin with SERVICE_OLD_TRANSACTION. */
bool legacy_transaction_authorize(const struct node_group *g, const struct applied_op *e);
void legacy_transaction_apply(struct node *n, struct node_group *g, const struct applied_op *e);

#endif
