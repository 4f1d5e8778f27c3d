/* Checks the placement of groups at the end of a run. */
#ifndef SYN_SIM_CHECK_PLACEMENT_H
#define SYN_SIM_CHECK_PLACEMENT_H

#include <stdbool.h>
#include <stddef.h>

struct sim;

/* Returns true if all members agree on a balanced and recorded placement, and the groups have moved there. Otherwise
 * writes the reason to `why`. Clusters that use the hash ring or PBFT always pass. */
bool placement_settled(struct sim *s, char *why, size_t size);

#endif
