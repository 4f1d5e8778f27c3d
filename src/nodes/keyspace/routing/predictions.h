/* Predicts what a command would do from this node's replicas, which may be behind the leader. The functions return
 * false if they cannot tell. */
#ifndef SYN_NODES_KEYSPACE_ROUTING_PREDICTIONS_H
#define SYN_NODES_KEYSPACE_ROUTING_PREDICTIONS_H

#include "nodes/doors/command.h"
#include "nodes/replicated/engine/unit.h"

/* Returns true if the unit will probably change nothing, and should be sent as a read. A wrong guess costs a round
 * trip or an entry, but cannot affect the result. */
bool predict_no_change(struct node *n, uint32_t group, const struct unit *unit);

/* Works like predict_no_change() for an XREADGROUP. It returns true if in doubt, because an idle consumer must not
 * cause log entries. */
bool predict_empty_poll(struct node *n, uint32_t group, const struct unit *unit);

/* Returns true if the key holds something other than a string, so that no cached copy can answer for it. */
bool predict_other_type(const struct node *n, uint32_t group, slice_t key);

/* Returns true if the values of these keys together are short enough for an ordinary reply. */
bool predict_short_values(const struct node *n, uint32_t group, const slice_t *keys, uint32_t count);

#endif
