/* Decides when a node sends its clients' writes to the leaders (docs/internals/event-loop.md, "Waves").
 *
 * If the writes of many clients were sent in every turn, they would make many small entries in all groups, and each
 * entry costs disk syncs and frames on every node. The pacer therefore collects writes into a batch, and releases it
 * when as many clients have joined as took part in recent batches. With only a few clients, writes are sent at once,
 * however many there are. */
#ifndef SYN_NODES_BASE_NODE_ROUTING_WRITE_PACER_H
#define SYN_NODES_BASE_NODE_ROUTING_WRITE_PACER_H

#include "utils/bounds.h"

/* PACER_WAIT_MS is the longest time that a write waits for its batch. PACER_BITMAP_WORDS sizes the set of clients. */
enum { PACER_WAIT_MS = 2, PACER_BITMAP_WORDS = 4 };

/* The writes that are sent together. */
struct pacer_batch {
    /* One bit per client. Client numbers that are equal modulo 256 share a bit. */
    uint64_t clients[PACER_BITMAP_WORDS];
    uint32_t pending_writes; /* The number of writes that have no reply yet. */
    uint64_t at_ms;          /* When the first write arrived or, once the batch is sent, when it was sent. */
};

/* The batch being collected and the one sent last. A zeroed struct is a valid initial state. */
struct write_pacer {
    struct pacer_batch next, last;
    uint64_t n_flushed;        /* The number of batches sent so far. */
    uint32_t expected_clients; /* An estimate of how many clients have been writing recently. */
};

/* Adds a write to the next batch, and returns that batch's number, counted from 1. Clients should be numbered
 * consecutively. */
uint64_t pacer_add(struct write_pacer *p, uint64_t client, uint64_t now_ms);

/* Called at the end of a turn. Returns true if the caller must send all waiting writes now; they then count as sent.
 * Writes are delayed only under load: it always returns true while fewer than BOUND_WAVE (16) clients are writing. */
bool pacer_try_flush(struct write_pacer *p, const struct bounds *bounds, uint64_t now_ms);

/* Records that `writes` writes of batch number `batch` have completed or failed. Batch 0 stands for writes that were
 * not paced. */
void pacer_on_done(struct write_pacer *p, uint64_t batch, uint32_t writes);

/* Returns the time from which pacer_try_flush is certain to return true, or UINT64_MAX if no write is waiting. */
uint64_t pacer_deadline_ms(const struct write_pacer *p);

#endif
