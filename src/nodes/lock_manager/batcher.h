/* Collects the lock operations that this node's clients send, and submits them to their groups in batches
 * (machine/lock_batch.h). */
#ifndef SYN_NODES_LOCK_MANAGER_BATCHER_H
#define SYN_NODES_LOCK_MANAGER_BATCHER_H

#include "nodes/lock_manager/machine/lock_sm.h"
#include "utils/list.h"

struct call;
struct node;
struct open_lock_batch;

/* One node's batches. */
struct lock_batcher {
    struct open_lock_batch *by_group; /* Owned. It has one item per group and class of operation. */
    struct list open;                 /* The batches that have operations and have not been submitted, oldest first. */
    struct list sent;                 /* The clients that wait for submitted batches. */
    /* The connections in the open batches and in those submitted last, with one bit for each ID modulo 64. */
    uint64_t open_clients, sent_clients;
    uint64_t due_ms;    /* The open batches are submitted by this time. */
    bool has_changed;   /* An operation or a reply has arrived since the last batcher_flush. */
    uint64_t last_poll; /* The last poll of the sockets that brought one. */
};

/* Initialises the node's batcher. */
void batcher_open(struct node *n);

/* Frees all batches without replying to their clients. */
void batcher_close(struct node *n);

/* Returns true if the command's operation can be added to a batch for `group`. */
bool batcher_accepts(const struct call *c, uint32_t group, const struct lock_op *op);

/* Adds a copy of an operation that batcher_accepts has accepted. The command is answered when the batch is. */
void batcher_add(struct call *c, uint32_t group, const struct lock_op *op);

/* Submits the group's open batches. It must be called before a client's operation is given a request of its own, so
 * that the operation does not overtake earlier ones. */
void batcher_flush_group(struct node *n, uint32_t group);

/* Submits all open batches, unless many clients are active and more are about to join (docs/internals/event-loop.md,
 * "Waves"). It is called in every turn. */
void batcher_flush(struct node *n);

/* Returns the time at which batcher_flush needs another turn, or UINT64_MAX. */
uint64_t batcher_deadline_ms(const struct node *n);

#endif
