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

/* Records the result of a unit with this signature, which was executed in a log entry if `logged` is true. */
void poll_history_record(struct node *n, uint32_t signature, bool logged, const struct unit_result *result);

#endif
