/* Detection of deadlocks whose cycle spans several groups (docs/internals/locks.md, "Deadlocks"). */
#ifndef SYN_NODES_LOCK_MANAGER_DEADLOCK_SEARCH_H
#define SYN_NODES_LOCK_MANAGER_DEADLOCK_SEARCH_H

#include <stdbool.h>
#include <stdint.h>

struct node;
struct deadlock_search;

/* A node's state for scheduling deadlock searches. It runs at most one at a time. */
struct deadlocks {
    struct deadlock_search *search; /* the search in progress, or NULL */
    uint64_t search_no;             /* the number of searches started */
    uint64_t next_ms;               /* the earliest time for the next search */
    uint64_t since_ms;              /* when this node first noticed a waiter that no search has covered, or 0 */
    bool again;                     /* the last search was incomplete or found a cycle, so another is due */
};

/* Starts a search if a request has begun to wait in a group that this node leads, or if the last search must be
 * repeated. Called about ten times a second. */
void deadlocks_duty(struct node *n);

#endif
