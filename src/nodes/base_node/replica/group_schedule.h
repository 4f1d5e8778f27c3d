/* Remembers when each group next needs a turn, so that a turn does no work for idle groups.
 *
 * A group's deadline (group_deadline) is recomputed only in the turns in which the group is touched or marked. Code
 * that can make a deadline earlier must therefore call group_touch or schedule_mark. The simulator checks this rule
 * after every turn. */
#ifndef SYN_NODES_BASE_NODE_REPLICA_GROUP_SCHEDULE_H
#define SYN_NODES_BASE_NODE_REPLICA_GROUP_SCHEDULE_H

#include <stdbool.h>
#include <stdint.h>

struct node;

/* Times are on the node's monotonic clock, and UINT64_MAX means never. The arrays have room for all groups. */
struct group_schedule {
    uint64_t *wake_ms; /* The deadline of each group as last computed. The true deadline may be later. */
    uint64_t first_ms; /* The smallest of wake_ms. */
    /* The groups whose deadlines must be recomputed, as a flag for each group and as a list of IDs. */
    bool *is_marked;
    uint32_t *marked;
    uint32_t n_marked;
};

/* Allocates the node's schedule, with all groups marked. */
void schedule_init(struct node *n);
void schedule_fini(struct node *n);

/* These two have the deadline of one group, or of all groups, recomputed at the end of this turn. Unlike group_touch,
 * they do not give the group a turn. */
void schedule_mark(struct node *n, uint32_t id);
void schedule_mark_all(struct node *n);

/* Returns true if the group has a replica here whose deadline has passed. */
bool schedule_is_due(struct node *n, uint32_t id);

/* Recomputes the deadlines of the marked groups, and returns the earliest deadline of all groups. Call it at the end of
 * a turn, when nothing changes the groups any more. */
uint64_t schedule_update(struct node *n);

#endif
