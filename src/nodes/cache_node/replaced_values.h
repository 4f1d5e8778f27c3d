/* Keeps the large values that no key refers to any more for as long as somebody may still read them
 * (docs/internals/large-values.md, "Replaced values"). They are local to a node, and do not count against CACHE_MEMORY.
 */
#ifndef SYN_NODES_CACHE_NODE_REPLACED_VALUES_H
#define SYN_NODES_CACHE_NODE_REPLACED_VALUES_H

#include "nodes/cache_node/machine/cache_large.h"

struct node;
struct node_group;
struct replaced_value;

/* The replaced values of all groups of a node, oldest first. A zeroed struct is empty. */
struct replaced_values {
    struct replaced_value *all;
    uint32_t n, cap;
};

/* Takes over the values that the group's store has stopped using. Call it after applying an entry. */
void replaced_values_collect(struct node *n, const struct node_group *g);

/* Frees the values that have no reader left, and the oldest ones if there are too many. Call it once per turn. */
void replaced_values_turn(struct node *n);

/* Like cache_sm_hold_large(), but also finds a value that has been replaced. */
struct cache_large *replaced_values_hold(struct node *n, const struct cache_large_ref *ref);

/* Records that a node is downloading a value, which keeps it on this node for a few more seconds. */
void replaced_values_renew(struct node *n, const struct cache_large_ref *ref);

/* On a Raft leader, proposes a CACHE_ENTRY_KEEP, so that every replica renews the value and the download survives a
 * leader change. */
void replaced_values_propose_keep(struct node *n, struct node_group *g, const struct cache_large_ref *ref);

void replaced_values_fini(struct node *n);

#endif
