/* The Unix time that a majority of the nodes agrees on (docs/internals/time.md, "Agreed wall time").
 *
 * Each node polls its peers' wall clocks and derives an interval from them and its own. The true time is in that
 * interval as long as only a minority of the sampled clocks is wrong. */
#ifndef SYN_NODES_BASE_NODE_CLOCKS_WALL_CLOCK_H
#define SYN_NODES_BASE_NODE_CLOCKS_WALL_CLOCK_H

#include "utils/slice.h"

#include <stdbool.h>
#include <stdint.h>

struct node;
struct node_peer;

/* An interval of Unix time, stored as offsets from this node's monotonic clock so that it advances by itself. */
struct wall_offsets {
    int64_t low_ms, high_ms;
};

/* The last reading of one peer's wall clock. It is kept when the connection closes, so that a new leader can still use
 * the clock of the leader that has just failed. */
struct wall_sample {
    struct wall_offsets offsets;
    uint64_t taken_ms; /* When the reading arrived; 0 if there is none. */
    /* When the first of the current series of late replies arrived; 0 if the last reply was prompt. */
    uint64_t late_since_ms;
};

/* The node's estimate of the agreed Unix time. */
struct wall_clock {
    struct wall_offsets agreed;
    uint32_t clocks; /* The number of clocks that `agreed` is derived from, including this node's. */
    /* When the peers are polled next. */
    uint64_t poll_ms;
    int64_t correction_ms; /* The reading of this node's clock minus node.wall_ms. */
    int64_t offset_ms;     /* node.wall_ms minus node.now_ms. */
    uint64_t outvoted_ms;  /* Since when this node's clock has been far outside `agreed`; 0 if it is not. */
};

/* Asks a peer for its wall clock. The peer must have a link, but need not be admitted yet. */
void wall_clock_poll(struct node *n, struct node_peer *p);

/* Handles the payload of a FORWARD_ADMIN message. Returns false if it is neither a clock request nor a clock reply. */
bool wall_clock_receive(struct node *n, struct node_peer *p, slice_t payload);

/* Derives the agreed interval from the current samples, and polls the peers when that is due. */
void wall_clock_update(struct node *n);

/* Sets node.wall_ms to `reading_ms`, the time on this node's clock, or to the agreed time if that clock is wrong.
 * A wrong time would otherwise reach the clients of other nodes, for example in stream IDs. */
void wall_clock_set(struct node *n, uint64_t reading_ms);

/* Returns `wall_ms`, or the agreed time if that is earlier. If two halves of the clocks disagree, the earlier counts.
 * Under PBFT it always returns `wall_ms`, because the primary's time applies. */
uint64_t wall_clock_limit(const struct node *n, uint64_t wall_ms);

/* Returns by how much this node's clock is ahead of the other nodes' clocks, which is negative if it is behind. Returns
 * 0 unless it is known to be wrong. This also works under PBFT. */
int64_t wall_clock_error_ms(const struct node *n);

/* Returns true if another node's clock has contributed to the interval, or the cluster has no other member. */
bool wall_clock_is_confirmed(const struct node *n);

/* Returns true if wall_clock_is_confirmed is true, and the interval is narrow enough to measure elapsed time with. */
bool wall_clock_is_precise(const struct node *n);

#endif
