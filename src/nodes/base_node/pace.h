/* When the writes that a node's clients have brought leave for their leaders
 * (docs/internals/decisions/028-writes-leave-in-waves.md).
 *
 * Sent turn by turn, those of many clients are many small entries in all groups, and each costs flushes and frames on
 * every node. So they leave in waves: the next one when as many clients are in it as were in the last ones. Those of a
 * few clients leave at once, however many writes these are. */
#ifndef SYN_NODES_BASE_NODE_PACE_H
#define SYN_NODES_BASE_NODE_PACE_H

#include "utils/bounds.h"

enum { PACE_WAIT_MS = 2 /* no write waits longer for others */, PACE_WORDS = 4 };

struct pace_wave {
    uint64_t clients[PACE_WORDS]; /* a bit for each; of more than 256 some share one */
    uint32_t writes;              /* that have no answer yet */
    uint64_t at_ms;               /* when its first write came; once it has left, when it did */
};

/* All zero: nothing was written yet. */
struct pace {
    struct pace_wave next, last;
    uint64_t left;     /* how many have */
    uint32_t expected; /* clients that wrote of late */
};

/* One more write waits; clients are numbered in a row. Returns the number of the wave that it will leave with, from 1
 * on. */
uint64_t pace_add(struct pace *p, uint64_t client, uint64_t now_ms);
/* At the end of a turn. True: all that wait are to be sent now, and count as sent. Always so with fewer clients than
 * BOUND_WAVE. */
bool pace_leaves(struct pace *p, const struct bounds *bounds, uint64_t now_ms);
/* So many writes of that wave were answered or given up; 0: of none. */
void pace_answered(struct pace *p, uint64_t wave, uint32_t writes);
/* When pace_leaves will be true at the latest; UINT64_MAX: nothing waits. */
uint64_t pace_deadline_ms(const struct pace *p);

#endif
