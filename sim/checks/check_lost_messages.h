/* Checks that no message goes missing on a replica or on its way to a consumer (docs/internals/queue.md, Q17 and Q18).
 * Clients would rarely notice either: they read only from leaders, and a timeout repeats a lost delivery. */
#ifndef SYN_SIM_CHECKS_CHECK_LOST_MESSAGES_H
#define SYN_SIM_CHECKS_CHECK_LOST_MESSAGES_H

#include "sim_internal.h"

/* Fails if the node's replica of the group lacks a message that its state machine may still deliver or return,
 * or the message or the record of an outcome (outcomes.md, Q21). */
void queue_check_stored(struct sim *s, const struct sim_node *n, uint32_t group);

/* At the end of a run without faults, fails if a claimed message was neither sent to its consumer nor given back. */
void queue_check_claimed(struct sim *s);

#endif
