/* Shapes the runs in which gateways keep copies (docs/internals/simulator.md, "Copies at gateways"). Each function does
 * nothing in other runs. */
#ifndef SYN_SIM_REPLIES_COPIES_SCENARIOS_H
#define SYN_SIM_REPLIES_COPIES_SCENARIOS_H

#include "sim_internal.h"

/* Chooses the faults, the numbers of gateways and groups, and the latencies. Call it after gateways_shape(). */
void copies_shape(struct sim *s);

/* Leaves gateways only one or two slots in some seeds. */
void copies_bounds(struct sim *s);

/* Sets the leases and sizes of a node's cache. */
void copies_options(const struct sim *s, struct node_options *o);

/* In some seeds, lets the clock of a starting node drift by as much as the cache's leases allow. */
void copies_drift(struct sim *s, struct sim_node *n);

#endif
