/* Predicts that a write changes nothing from what became of the same command before. A gateway has no replica to try it
 * on, and an idle worker's polls would otherwise each need a log entry. A wrong prediction costs one round trip. */
#ifndef SYN_NODES_KEYSPACE_ROUTING_POLL_HISTORY_H
#define SYN_NODES_KEYSPACE_ROUTING_POLL_HISTORY_H

#include "nodes/replicated/engine/unit.h"

struct node;

/* Returns a hash of the unit's commands and of their first keys. It is never 0. */
uint32_t poll_signature(const struct node *n, const struct unit *unit);

/* Returns true if the next unit with this signature should be tried outside the log. */
bool poll_history_predicts(struct node *n, uint32_t signature);

/* Records the status of a unit with this signature that was tried outside the log. */
void poll_history_record_attempt(struct node *n, uint32_t signature, enum unit_status status);

/* Records the status of a unit with this signature in a log entry, and the leader's flag for it (no_op_flags.h). */
void poll_history_record_entry(struct node *n, uint32_t signature, enum unit_status status, bool is_no_op);

#endif
