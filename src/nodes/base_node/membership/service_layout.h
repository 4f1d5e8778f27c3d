/* The service layout: which groups hold each service, and which nodes may host those groups. It follows from the
 * initial members' NODE_TYPE settings (docs/internals/architecture.md, "Which groups run which services").
 *
 * The layout is fixed at bootstrap, and stored as one line of the creation settings (the NAME=value lines that a
 * cluster keeps for life). A set of services is a bit mask with one bit for each service that has a node_type, in the
 * order of SERVICES. */
#ifndef SYN_NODES_BASE_NODE_MEMBERSHIP_SERVICE_LAYOUT_H
#define SYN_NODES_BASE_NODE_MEMBERSHIP_SERVICE_LAYOUT_H

#include "nodes/node.h"
#include "nodes/replicated/cluster_shape.h"
#include "nodes/service.h"
#include "utils/placement/balance.h"
#include "utils/placement/shard_map.h"

/* A node with its NODE_TYPE and its zone, as input to the functions below. */
struct layout_node {
    node_id_t id;
    uint32_t services;
    uint32_t zone; /* Nodes in one zone share this number. It is 0 if the node has no zone. */
};

/* Returns the set of all services that NODE_TYPE can select. */
uint32_t layout_all_services(void);

/* Returns the service's bit, or 0 if it has no node_type and therefore runs on every node. */
uint32_t layout_service_bit(const struct service *s);

/* Forms a class from each set of services that run on the same `nodes`, and divides `groups` groups among the classes
 * in proportion to their numbers of nodes. Returns false if there are fewer groups than classes. */
bool layout_compute(const struct layout_node *nodes, uint32_t n, uint32_t groups, struct service_layout *out);

/* Stores the streams of a computed layout with the other keys (STREAMS_WITH=cache), or with the queue's messages. */
void layout_place_streams(struct service_layout *s, bool with_keys);

/* Appends the layout as a line of the creation settings, with its newline. Appends nothing if the groups are neither
 * divided nor split. */
void layout_format(const struct service_layout *s, struct buf *out);

/* Returns the layout line within the creation settings, or an empty slice if there is none. */
slice_t layout_find_line(slice_t settings);

/* Parses a layout line for a cluster of `groups` groups. An empty line means that the groups are not divided. Returns
 * false if the line is malformed, names an unknown service or does not add up to `groups`. */
bool layout_parse(slice_t line, uint32_t groups, struct service_layout *out);

/* Returns STREAMS_WITH as a NAME=value line for the cluster with these creation settings. Returns an empty slice if
 * the setting makes no difference there, because the cache and the queue do not have different groups. */
slice_t layout_streams_line(slice_t settings);

/* Mixes the layout line into the upper half of the cluster key, the hash of settings that nodes compare in HELLO. Nodes
 * that would map a name to different groups then refuse each other's links. The lower half is kept, so that they can
 * tell when only the layout differs. An empty line changes nothing. */
uint64_t layout_cluster_key(uint64_t cluster_key, slice_t line);

/* Returns the set of services that store data in `group`. */
uint32_t layout_group_services(const struct service_layout *s, uint32_t group);

/* Returns the services that a node of type `node_type` actually serves. Services that share groups (a class) count only
 * if the type includes all of them. If the groups are not divided, every node serves everything. */
uint32_t layout_node_services(const struct service_layout *s, uint32_t node_type);

/* Chooses the nodes that host each group, using ring_place. The candidates are the nodes that serve all of the group's
 * services, or all nodes if there is none. The result goes to `rows`, a zeroed array with one row of `replicas` node
 * IDs for each group. A row with fewer nodes keeps its trailing zeros. */
void layout_place(const struct service_layout *s, const struct layout_node *nodes, uint32_t n, uint32_t virtual_nodes,
                  uint32_t groups, uint32_t replicas, uint32_t *rows);

/* Fills `out` with the balanced placement that is closest to `before`, using balance_groups. Each class of groups is
 * balanced on its own, over the same candidates as in layout_place. */
void layout_balance(const struct service_layout *s, const struct layout_node *nodes, uint32_t n,
                    const struct replica_table *before, struct replica_table *out);

/* Appends the names of a set of services, for example "lock_manager,queue_node". */
void layout_service_names(uint32_t services, char separator, struct buf *out);

#endif
