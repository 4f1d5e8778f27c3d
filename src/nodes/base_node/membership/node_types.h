/* Tracks each member's NODE_TYPE in a cluster whose groups are divided among services (service_layout.h). A type is
 * represented as a bit set of services. */
#ifndef SYN_NODES_BASE_NODE_MEMBERSHIP_NODE_TYPES_H
#define SYN_NODES_BASE_NODE_MEMBERSHIP_NODE_TYPES_H

#include "nodes/node.h"
#include "utils/buf.h"

struct initial_member;
struct node_group;
struct node_peer;

/* Sets up the service layout and the cluster key. Called in node_new before anything maps names to groups.
 * `stored_settings` are the creation settings in this node's data directory. Returns false if a newer program wrote
 * them. */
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

/* Returns false if GROUPS is too small to give each class of services among these initial members its own group. */
bool node_types_can_bootstrap(const struct node *n, const struct initial_member *initial_members, uint32_t count);

/* Computes the service layout at bootstrap and adds it to the creation settings. Returns true if it has divided the
 * groups; the node must then restart, because the layout has to be known from its first step. */
bool node_types_compute_layout(struct node *n, const struct initial_member *initial_members, uint32_t count);

/* Replaces this node's service layout with the one in an existing cluster's creation settings. Returns false if a newer
 * program wrote that layout. */
bool node_types_adopt_layout(struct node *n, slice_t settings);

/* Copies the initial members' types into the member list, and recomputes the placement. */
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

/* Returns the services that member `m` actually serves under the cluster's layout. */
uint32_t node_types_of(const struct node *n, const struct node_member *m);

/* Returns the services that this node actually serves, or 0 if it is not a member. */
uint32_t node_types_effective(const struct node *n);

#endif
