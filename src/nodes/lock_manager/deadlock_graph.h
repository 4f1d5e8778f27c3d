/* The wait-for graph of several groups, assembled from the replies of their leaders (machine/deadlock_query.h). It
 * finds deadlock cycles that span groups.
 *
 * The module does no I/O. Its memory and time grow with the number of holders and waiters, not with the number of paths
 * between them. */
#ifndef SYN_NODES_LOCK_MANAGER_DEADLOCK_GRAPH_H
#define SYN_NODES_LOCK_MANAGER_DEADLOCK_GRAPH_H

#include "nodes/lock_manager/machine/deadlock_query.h"

struct deadlock_graph;
/* Returns an empty graph, which the caller frees with deadlock_graph_free(). */
struct deadlock_graph *deadlock_graph_new(void);
/* Frees the graph. `g` may be NULL. */
void deadlock_graph_free(struct deadlock_graph *g);
/* Adds one page of a group's reply to LOCK_Q_WAITS. Sets *next to the cursor of the following page, or to 0 after the
 * last page. Returns false if the page is malformed. */
bool deadlock_graph_add(struct deadlock_graph *g, uint32_t group, slice_t waits, uint64_t *next);
/* Finds a cycle that spans two or more groups and returns its number of steps, or 0 if there is none. (*steps)[0] names
 * the request to refuse in order to break the deadlock, which is the one with the highest sequence number. The caller
 * frees *steps.
 *
 * Call it only once, after all pages have been added: the search consumes the edges. */
uint32_t deadlock_graph_find_cycle(struct deadlock_graph *g, struct wait_step **steps);

#endif
