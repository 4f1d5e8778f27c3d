/* Transactions: commands of several services in one entry of a group's log, all done or none
 * (docs/internals/transactions.md).
 *
 * The operation, behind the first byte: u64 origin, u64 seq, u64 low of the request; then for each service that has
 * commands in it u32 length, its first byte and what its `join` made of them (service.h), ascending by first byte. The
 * result: u8 outcome; of TRANSACTION_DONE the answers, service by service. */
#ifndef SYN_NODES_TRANSACTIONS_H
#define SYN_NODES_TRANSACTIONS_H

#include "nodes/service.h"
#include "nodes/state_machine/dedup.h"

enum { SERVICE_TRANSACTIONS = 11 }; /* service.h */
enum transaction_outcome {
    TRANSACTION_DONE,
    TRANSACTION_WATCH_FAILED /* since WATCH: nothing was done */,
    TRANSACTION_DONE_AT /* u64 index of its entry; instead of DONE from FEATURE_TXN_INDEX on */
};

struct transaction_part {
    const struct service *service;
    slice_t payload; /* its first byte and operation, as a request to that service alone */
};
static inline slice_t transaction_part_op(const struct transaction_part *p)
{
    return slice_of(p->payload.ptr + 1, p->payload.len - 1);
}

struct transaction_entry {
    struct request_id req;
    uint64_t low;
    uint32_t n;
    struct transaction_part parts[SERVICE_IDS];
};
/* op: behind the first byte. False: damaged, or about something that takes no part in transactions. */
bool transaction_decode(slice_t op, struct transaction_entry *e);
/* all: by first byte, the empty ones are left out. */
void transaction_encode(struct buf *out, struct request_id req, uint64_t low, const struct buf all[SERVICE_IDS]);
bool transaction_creates_key(const struct transaction_entry *t, const struct node_group *g,
                             slice_t name); /* some part of it may */

/* Handles FORWARD_NEED_ATTACH for the transaction `r`: the part that names a session registers it with the group and
 * sends `r` again. Returns false if no part names one. */
bool transaction_register_session(struct node *n, struct request *r);

#endif
