/* Decides whether a replica has caught up with its group. Under steady writes it may never be exactly level, so it is
 * enough to reach a position at which the group was a moment ago. */
#ifndef SYN_CONSENSUS_CATCH_UP_H
#define SYN_CONSENSUS_CATCH_UP_H

#include <stdbool.h>
#include <stdint.h>

enum { CATCH_UP_MS = 1000 };

/* A zeroed struct stands for a replica that has not caught up. */
struct catch_up {
    bool done;
    uint64_t goal, goal_ms; /* A position of the group, or 0, and when it was observed. */
};

/* Compares the replica's position with that of its group. Once `done` is set, it stays set. */
static inline void catch_up_observe(struct catch_up *c, uint64_t own, uint64_t group, uint64_t now_ms)
{
    bool recent = c->goal != 0 && now_ms <= c->goal_ms + CATCH_UP_MS;
    if (own >= group || (recent && own >= c->goal)) {
        c->done = true;
    } else if (!recent) {
        c->goal = group;
        c->goal_ms = now_ms;
    }
}

#endif
