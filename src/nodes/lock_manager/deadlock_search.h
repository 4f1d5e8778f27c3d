/* Deadlocks whose cycle crosses groups (docs/internals/locks.md, "Deadlocks"). */
#ifndef SYN_NODES_LOCK_MANAGER_DEADLOCK_SEARCH_H
#define SYN_NODES_LOCK_MANAGER_DEADLOCK_SEARCH_H

#include <stdbool.h>
#include <stdint.h>

struct node;
struct deadlock_search;

struct deadlocks {
    struct deadlock_search *search; /* under way; NULL: none */
    uint64_t search_no;             /* of the newest search */
    uint64_t next_ms;               /* when there may be another one */
    uint64_t since_ms;              /* when a wait began that no search has seen; 0: there is none */
    bool again;                     /* the last one could not see everything, or found something */
};

/* Every housekeeping: looks for a cycle if somebody has begun to wait in a group that is led here. */
void deadlocks_duty(struct node *n);

#endif
