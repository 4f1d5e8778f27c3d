/* Which groups have which services, and which nodes may have those groups: what NODE_TYPE comes to
 * (docs/internals/decisions/022).
 *
 * Fixed when a cluster begins, as a line of `created`. A set of services has a bit for each service that has a
 * node_type, in their order. */
#ifndef SYN_NODES_BASE_NODE_MEMBERSHIP_SERVICE_LAYOUT_H
#define SYN_NODES_BASE_NODE_MEMBERSHIP_SERVICE_LAYOUT_H

#include "nodes/node.h"
#include "nodes/service.h"

struct group_span {
    uint32_t first, count;
};

/* Services that the same nodes served when the cluster began: they share groups, which only a node can have that serves
 * all of them. */
struct layout_class {
    uint32_t services;
    struct group_span groups;
};

struct service_layout {
    uint32_t n_classes; /* 0: every node serves everything, in all groups */
    struct layout_class classes[SERVICE_IDS];
    uint32_t all; /* services that the cluster has */
    struct group_span
        groups_of[SERVICE_IDS]; /* the groups of each service, by its id; of one that the cluster has not: all */
};

struct layout_node {
    node_id_t id;
    uint32_t services;
};

uint32_t layout_all_services(void);
uint32_t layout_service_bit(const struct service *s); /* 0: it has no node_type, and is everywhere */
/* Divides groups among services in proportion to the nodes that serve them. False: there are fewer groups than classes.
 */
bool layout_compute(const struct layout_node *nodes, uint32_t n, uint32_t groups, struct service_layout *out);
/* The line of `created` that says it, with its newline; nothing when nothing is divided. */
void layout_format(const struct service_layout *s, struct buf *out);
slice_t layout_find_line(slice_t settings); /* empty: there is none */
/* What such a line says of so many groups. False: nothing that this program understands. */
bool layout_parse(slice_t line, uint32_t groups, struct service_layout *out);
/* Another one where the groups are divided otherwise, so that no two nodes talk that would look for a name in different
 * groups; the lower half stays. */
uint64_t layout_cluster_key(uint64_t cluster_key, slice_t line);

uint32_t layout_group_services(const struct service_layout *s, uint32_t group); /* the services that have names in it */
/* The services that a node has which serves those of `serves`. */
uint32_t layout_node_services(const struct service_layout *s, uint32_t node_type);
/* ring_place for each class on its nodes; on all nodes where there is none. rows: groups x replicas ids, 0 behind the
 * last of a row. */
void layout_place(const struct service_layout *s, const struct layout_node *nodes, uint32_t n, uint32_t virtual_nodes,
                  uint32_t groups, uint32_t replicas, uint32_t *rows);
/* "lock_manager,queue_node" */
void layout_service_names(uint32_t services, char separator, struct buf *out);

#endif
