/* Which NODE_TYPE each member has, in a cluster whose groups are divided by it (base_node/served.h). */
#ifndef SYN_NODES_BASE_NODE_NODE_TYPES_H
#define SYN_NODES_BASE_NODE_NODE_TYPES_H

#include "nodes/node.h"
#include "utils/buf.h"

struct known_disk;
struct node_group;
struct node_peer;

/* In node_new, before anything that depends on where names go. known: `created` as this node's directory has it. False:
 * a newer program wrote that. */
bool types_begin(struct node *n, slice_t known);
/* Where replicas may lie a directory keeps its NODE_TYPE: false, and why, when this one is another. */
bool types_fit(slice_t created, uint32_t serves, struct buf *why);
uint32_t types_own(const struct node *n); /* what this node was started with */
/* Behind what rules_tell says, and taken from there. Programs that say nothing serve everything. */
void types_tell(const struct node *n, struct buf *op);
void types_told(struct node_peer *p, struct reader *r);
/* A cluster is about to begin with these founders. False: it has too few groups. */
bool types_may_found(const struct node *n, const struct known_disk *founders, uint32_t count);
/* It begins. True: its groups are divided, and this node has to start again to know it from its first step on. */
bool types_found(struct node *n, const struct known_disk *founders, uint32_t count);
/* The same, by what a cluster says that is there. False: a newer program's. */
bool types_learn(struct node *n, slice_t created);
/* The founders are the first members whose types are known. */
void types_founded(struct node *n);
/* May the member have this type, or leave (0)? False: nobody else would serve what it does. */
bool types_may_be(const struct node *n, node_id_t id, uint32_t serves);
/* Now and then. The leader of group 0 writes down who was started with another NODE_TYPE; each node says in its log
 * what its own does not do. */
void types_duty(struct node *n);
void types_apply(struct node *n, struct reader *r); /* META_SERVES; members.c does the rest */
/* What the member has part in. */
uint32_t types_of(const struct node *n, const struct node_member *m);
uint32_t types_here(const struct node *n); /* this node */

#endif
