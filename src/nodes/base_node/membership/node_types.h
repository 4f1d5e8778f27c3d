/* Tracks each member's NODE_TYPE, the setting that selects which services (locks, queues, cache) a node serves. A type
 * is represented as a bit set of services. The initial members' types decide the service layout, which says which
 * groups hold each service (service_layout.h). */
#ifndef SYN_NODES_BASE_NODE_MEMBERSHIP_NODE_TYPES_H
#define SYN_NODES_BASE_NODE_MEMBERSHIP_NODE_TYPES_H

#include "nodes/node.h"
#include "utils/buf.h"

struct initial_member;
struct node_group;
struct node_peer;

/* Loads the service layout (which groups hold each service), and mixes it into the hash of settings that peers compare
 * in HELLO. Called in node_new before anything maps names to groups. `stored_settings` are the settings that the
 * cluster was created with, from this node's data directory. Returns false if a newer program wrote them. */
bool node_types_init(struct node *n, slice_t stored_settings);

/* Checks the configured NODE_TYPE, `services`, against the stored creation settings of a PBFT node, which cannot change
 * its type. Returns false, with the reason in `why`, if they differ. */
bool node_types_compatible(slice_t settings, uint32_t services, struct buf *why);

/* Returns the services that this node's NODE_TYPE setting selects, or all services if it selects none. */
uint32_t node_types_configured(const struct node *n);

/* These functions write and read the optional NODE_TYPE field of version and bootstrap messages. A node that omits the
 * field serves all services. */
void node_types_encode(const struct node *n, struct buf *op);
void node_types_decode(struct node_peer *p, struct reader *r);

/* Returns false if GROUPS is too small for these initial members' types. Services that run on different sets of nodes
 * cannot share a group, so each such set needs at least one. */
bool node_types_can_bootstrap(const struct node *n, const struct initial_member *initial_members, uint32_t count);

/* Divides the groups among the services at bootstrap, and adds the result to the stored settings. Returns false if
 * there is nothing to divide. If it returns true the node must restart, because the mapping from names to groups cannot
 * change while it runs. */
bool node_types_compute_layout(struct node *n, const struct initial_member *initial_members, uint32_t count);

/* Replaces this node's service layout with the one in an existing cluster's creation settings. Returns false if a newer
 * program wrote that layout. */
bool node_types_adopt_layout(struct node *n, slice_t settings);

/* Copies the initial members' types into the member list, and recomputes which nodes host each group. */
void node_types_on_bootstrap(struct node *n);

/* Returns true if member `id` may change its type to `services`, where 0 stands for leaving the cluster. Returns false
 * if a service would be left without any node. */
bool node_types_can_change(const struct node *n, node_id_t id, uint32_t services);

/* Runs periodically. The leader of group 0 proposes an entry for each member that was restarted with another NODE_TYPE,
 * and every node logs a warning if its own setting cannot take full effect. */
void node_types_duty(struct node *n);

/* Applies a META_NODE_TYPE operation to the member list. The caller, in members.c, then stores and announces the
 * list. */
void node_types_apply(struct node *n, struct reader *r);

/* Returns the services that member `m` actually serves. These can differ from its type, because services that share
 * groups can only be served together. */
uint32_t node_types_of(const struct node *n, const struct node_member *m);

/* Returns the services that this node actually serves, or 0 if it is not a member. */
uint32_t node_types_effective(const struct node *n);

#endif
