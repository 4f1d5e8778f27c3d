/* Limits how long the scripts in a group's log can delay its other entries (docs/internals/scripts.md, "Many scripts at
 * once").
 *
 * The cost of a script is known only after it has run. So the replicated state counts the work of scripts, and once a
 * budget is spent, every replica skips further entries with scripts until the leader has refilled it. The nodes that
 * proposed those entries send them again. An `op` is a cache entry without its leading service ID. */
#ifndef SYN_NODES_CACHE_SCRIPT_BUDGET_H
#define SYN_NODES_CACHE_SCRIPT_BUDGET_H

#include "nodes/service.h"

/* The next three functions are for the entries of cluster versions before 8 (legacy/script_entries.c). */

/* Returns true if op has a script, and the group's budget is spent. Depends only on the replicated state. */
bool script_budget_defers(const struct node_group *g, slice_t op);

/* Returns true if applying op now would run a script. */
bool script_budget_is_costly(const struct node_group *g, slice_t op);

/* Applies a cache entry (service.apply). An entry with a script is skipped while the budget is spent. */
void script_budget_apply(struct node *n, struct node_group *g, const struct applied_op *e);

/* Proposes a refill if one is needed and this node leads the group. */
void script_budget_refill(struct node *n, struct node_group *g);

#endif
