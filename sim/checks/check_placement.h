/* Checks the placement of groups at the end of a run. */
#ifndef SYN_SIM_CHECKS_CHECK_PLACEMENT_H
#define SYN_SIM_CHECKS_CHECK_PLACEMENT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct node;
struct sim;

/* Returns true if all members agree on a balanced and recorded placement, and the groups have moved there. Otherwise
 * writes the reason to `why`. Clusters that use the hash ring or PBFT always pass. */
bool placement_settled(struct sim *s, char *why, size_t size);

/* Returns the number of learners of `group` that the placement requires, but that cannot be promoted because their
 * nodes stay down after the heal. Returns 0 while the group's leader has another node left to add or promote. */
uint32_t placement_stalled_learners(const struct sim *s, const struct node *leader, uint32_t group);

#endif
