/* Entries that a group's leader writes by itself, because something in a service's state is due: at most one of a kind
 * is in flight, so that a slow log is not filled with the same word. */
#ifndef SYN_NODES_BASE_NODE_REPLICA_LEADER_ENTRY_H
#define SYN_NODES_BASE_NODE_REPLICA_LEADER_ENTRY_H

#include "utils/slice.h"

#include <stdbool.h>
#include <stdint.h>

struct node;
struct node_group;

/* Of one kind in one group. All zero: none is in flight, which is also true after any change of leader. */
struct leader_entry {
    uint64_t index, retry_ms;
};

/* This node leads, nothing of the kind is in flight, and the last attempt was not refused just now. */
bool leader_entry_can_propose(const struct node *n, const struct node_group *g, const struct leader_entry *o);
/* False: the disk is full, and this entry can wait until it is not. The end of a lock cannot: the others commit it all
 * the same. */
bool leader_entry_has_room(const struct node *n, struct leader_entry *o);
/* payload: service byte and operation. False: the log does not take it now. */
bool leader_entry_propose(struct node *n, struct node_group *g, struct leader_entry *o, slice_t payload);
void leader_entry_applied(const struct node_group *g, struct leader_entry *o); /* after entries were */
/* When to look again, on this node's clock, at what is due at that log time; UINT64_MAX: not before it is applied, or
 * never. */
uint64_t leader_entry_wake_ms(const struct node *n, const struct node_group *g, const struct leader_entry *o,
                              uint64_t due_ms);

#endif
