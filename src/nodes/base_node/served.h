/* Which groups have which services, and which nodes may have those groups: what NODE_TYPE comes to
 * (docs/internals/decisions/022).
 *
 * Fixed when a cluster begins, as a line of `created`. A set of services has a bit for each service that has a
 * node_type, in their order. */
#ifndef SYN_NODES_BASE_NODE_SERVED_H
#define SYN_NODES_BASE_NODE_SERVED_H

#include "nodes/node.h"
#include "nodes/service.h"

struct group_span {
    uint32_t first, count;
};

/* Services that the same nodes served when the cluster began: they share groups, which only a node can have that serves
 * all of them. */
struct served_class {
    uint32_t services;
    struct group_span groups;
};

struct served {
    uint32_t n_classes; /* 0: every node serves everything, in all groups */
    struct served_class classes[SERVICE_IDS];
    uint32_t all;                      /* services that the cluster has */
    struct group_span of[SERVICE_IDS]; /* the groups of each service, by its id; of one that the cluster has not: all */
};

struct serving_node {
    node_id_t id;
    uint32_t serves;
};

uint32_t served_everything(void);
uint32_t served_bit(const struct service *s); /* 0: it has no node_type, and is everywhere */
/* Divides groups among services in proportion to the nodes that serve them. False: there are fewer groups than classes.
 */
bool served_divide(const struct serving_node *nodes, uint32_t n, uint32_t groups, struct served *out);
/* The line of `created` that says it, with its newline; nothing when nothing is divided. */
void served_write(const struct served *s, struct buf *out);
slice_t served_line(slice_t created); /* empty: there is none */
/* What such a line says of so many groups. False: nothing that this program understands. */
bool served_read(slice_t line, uint32_t groups, struct served *out);
/* Another one where the groups are divided otherwise, so that no two nodes talk that would look for a name in different
 * groups; the lower half stays. */
uint64_t served_key(uint64_t cluster_key, slice_t line);

uint32_t served_in(const struct served *s, uint32_t group); /* the services that have names in it */
/* The services that a node has which serves those of `serves`. */
uint32_t served_by(const struct served *s, uint32_t serves);
/* ring_place for each class on its nodes; on all nodes where there is none. rows: groups x replicas ids, 0 behind the
 * last of a row. */
void served_place(const struct served *s, const struct serving_node *nodes, uint32_t n, uint32_t virtual_nodes,
                  uint32_t groups, uint32_t replicas, uint32_t *rows);
/* "lock_manager,queue_node" */
void served_names(uint32_t services, char separator, struct buf *out);

#endif
