/* Limits how long the scripts in a group's log can delay its other entries (docs/internals/scripts.md, "Many scripts at
 * once").
 *
 * The cost of a script is known only after it has run. So the replicated state counts the work of scripts, and once a
 * budget is spent, every replica skips further entries with scripts until the leader has refilled it. The nodes that
 * proposed those entries send them again. */
#ifndef SYN_NODES_CACHE_SCRIPT_BUDGET_H
#define SYN_NODES_CACHE_SCRIPT_BUDGET_H

#include "nodes/service.h"

/* Proposes a refill if one is needed and this node leads the group. */
void script_budget_refill(struct node *n, struct node_group *g);

#endif
