/* When the writes that a node's clients have brought leave for their leaders
 * (docs/internals/decisions/028-writes-leave-in-waves.md).
 *
 * Sent turn by turn, those of many clients are many small entries in all groups, and each costs flushes and frames on
 * every node. So they leave in waves: the next one when as many clients are in it as were in the last ones. Those of a
 * few clients leave at once, however many writes these are. */
#ifndef SYN_NODES_BASE_NODE_ROUTING_WRITE_PACER_H
#define SYN_NODES_BASE_NODE_ROUTING_WRITE_PACER_H

#include "utils/bounds.h"

enum { PACER_WAIT_MS = 2 /* no write waits longer for others */, PACER_BITMAP_WORDS = 4 };

struct pacer_batch {
    uint64_t clients[PACER_BITMAP_WORDS]; /* a bit for each; of more than 256 some share one */
    uint32_t pending_writes;              /* that have no answer yet */
    uint64_t at_ms;                       /* when its first write came; once it has left, when it did */
};

/* All zero: nothing was written yet. */
struct write_pacer {
    struct pacer_batch next, last;
    uint64_t n_flushed;        /* how many have */
    uint32_t expected_clients; /* clients that wrote of late */
};

/* One more write waits; clients are numbered in a row. Returns the number of the wave that it will leave with, from 1
 * on. */
uint64_t pacer_add(struct write_pacer *p, uint64_t client, uint64_t now_ms);
/* At the end of a turn. True: all that wait are to be sent now, and count as sent. Always so with fewer clients than
 * BOUND_WAVE. */
bool pacer_try_flush(struct write_pacer *p, const struct bounds *bounds, uint64_t now_ms);
/* So many writes of that wave were answered or given up; 0: of none. */
void pacer_on_done(struct write_pacer *p, uint64_t batch, uint32_t writes);
/* When pacer_try_flush will be true at the latest; UINT64_MAX: nothing waits. */
uint64_t pacer_deadline_ms(const struct write_pacer *p);

#endif
