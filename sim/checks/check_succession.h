/* Checks what a leader leaves to the next one: whom it chooses, and which lease holders it has recorded. */
#ifndef SYN_SIM_CHECKS_CHECK_SUCCESSION_H
#define SYN_SIM_CHECKS_CHECK_SUCCESSION_H

#include "sim_internal.h"

/* What a node knew before a step. */
struct succession_mark {
    uint64_t members_version, handover_ms;
};

/* Returns the mark for the node's next step. */
struct succession_mark succession_mark(const struct sim_node *n);

/* Fails the run if the step has started a transfer to a removed member (raft.md, R18). */
void succession_check_step(struct sim *s, const struct sim_node *n, struct succession_mark before);

/* Fails the run if another node has a valid lease in a group that `n` leads, but is no holder (cache.md, MC18). */
void succession_check_holders(struct sim *s, const struct sim_node *n);

/* Fails the run if the next leader of any group would wait for `absent`, whose leases have long expired. */
void succession_check_forgotten(struct sim *s, const struct sim_node *absent);

#endif
