/* Which NODE_TYPE each member has, in a cluster whose groups are divided by it (base_node/membership/service_layout.h).
 */
#ifndef SYN_NODES_BASE_NODE_MEMBERSHIP_NODE_TYPES_H
#define SYN_NODES_BASE_NODE_MEMBERSHIP_NODE_TYPES_H

#include "nodes/node.h"
#include "utils/buf.h"

struct initial_member;
struct node_group;
struct node_peer;

/* In node_new, before anything that depends on where names go. known: `created` as this node's directory has it. False:
 * a newer program wrote that. */
bool node_types_init(struct node *n, slice_t stored_settings);
/* Where replicas may lie a directory keeps its NODE_TYPE: false, and why, when this one is another. */
bool node_types_compatible(slice_t settings, uint32_t services, struct buf *why);
uint32_t node_types_configured(const struct node *n); /* what this node was started with */
/* Behind what cluster_version_send says, and taken from there. Programs that say nothing serve everything. */
void node_types_encode(const struct node *n, struct buf *op);
void node_types_decode(struct node_peer *p, struct reader *r);
/* A cluster is about to begin with these founders. False: it has too few groups. */
bool node_types_can_bootstrap(const struct node *n, const struct initial_member *initial_members, uint32_t count);
/* It begins. True: its groups are divided, and this node has to start again to know it from its first step on. */
bool node_types_compute_layout(struct node *n, const struct initial_member *initial_members, uint32_t count);
/* The same, by what a cluster says that is there. False: a newer program's. */
bool node_types_adopt_layout(struct node *n, slice_t settings);
/* The founders are the first members whose types are known. */
void node_types_on_bootstrap(struct node *n);
/* May the member have this type, or leave (0)? False: nobody else would serve what it does. */
bool node_types_can_change(const struct node *n, node_id_t id, uint32_t services);
/* Now and then. The leader of group 0 writes down who was started with another NODE_TYPE; each node says in its log
 * what its own does not do. */
void node_types_duty(struct node *n);
void node_types_apply(struct node *n, struct reader *r); /* META_NODE_TYPE; members.c does the rest */
/* What the member has part in. */
uint32_t node_types_of(const struct node *n, const struct node_member *m);
uint32_t node_types_effective(const struct node *n); /* this node */

#endif
