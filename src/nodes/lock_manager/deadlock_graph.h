/* The wait-for graph of several groups, put together from what their leaders tell (machine/deadlock_query.h), and
 * cycles in it that cross groups.
 *
 * Pure. Memory and time grow with the holders and waiters that were told, not with the paths between them. */
#ifndef SYN_NODES_LOCK_MANAGER_DEADLOCK_GRAPH_H
#define SYN_NODES_LOCK_MANAGER_DEADLOCK_GRAPH_H

#include "nodes/lock_manager/machine/deadlock_query.h"

struct deadlock_graph;
struct deadlock_graph *deadlock_graph_new(void);
void deadlock_graph_free(struct deadlock_graph *g);
/* Takes a page of one group's waits; *next is the cursor of the next one, 0 when that was all. False: malformed. */
bool deadlock_graph_add(struct deadlock_graph *g, uint32_t group, slice_t waits, uint64_t *next);
/* Once, when all was added. The steps of a cycle over two groups or more, beginning with the one whose request should
 * be refused: its newest. Returns how many, 0 when there is no such cycle. The caller frees *steps. */
uint32_t deadlock_graph_find_cycle(struct deadlock_graph *g, struct wait_step **steps);

#endif
