/* Lets clients renew their locks, sessions and deliveries after a pause (docs/internals/long-commands.md).
 *
 * Each pause has a grace period, from its start until GRACE_PERIOD_MS after its end. A renewable deadline
 * (state_machine/horizon.h) that falls into one expires when the period ends. A pause that begins after the deadline
 * does not affect it, so pauses never add up. */
#ifndef SYN_NODES_BASE_NODE_CLOCKS_GRACE_H
#define SYN_NODES_BASE_NODE_CLOCKS_GRACE_H

#include "utils/buf.h"

struct node;
struct node_group;

enum { GRACE_PERIOD_MS = 1500, GRACE_PERIODS_MAX = 32 };

/* All times are on this node's monotonic clock. */
struct grace {
    struct grace_period {
        uint64_t from_ms, until_ms;
    } periods[GRACE_PERIODS_MAX]; /* The periods that have not ended, in any order. */
    uint32_t n_periods;
    uint64_t from_ms; /* The start of the oldest of them. */
};

/* Records that the pause which began at `from_ms` has lasted until `until_ms`. */
void grace_cover(struct node *n, uint64_t from_ms, uint64_t until_ms);

/* Ends the periods that have passed, once the node has read the input that arrived during them. */
void grace_advance(struct node *n);

/* Returns true if a renewable deadline on this node's clock has passed, and no grace period covers it. */
bool grace_has_expired(const struct node *n, uint64_t deadline_ms);

/* Returns the log time up to which this replica considers the group's renewable deadlines expired. */
uint64_t grace_horizon_ms(const struct node *n, const struct node_group *g);

/* Appends that time to an operation that processes deadlines, if the group's cluster version supports horizons. */
void grace_put_horizon(const struct node *n, const struct node_group *g, struct buf *op);

/* Returns the log time at which such an operation is due, given the earliest deadline of each class. UINT64_MAX means
 * that there is no deadline, or that the operation must wait for the end of a grace period. */
uint64_t grace_due_ms(const struct node *n, const struct node_group *g, uint64_t fixed_ms, uint64_t renewable_ms);

#endif
