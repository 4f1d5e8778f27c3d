/* The properties that are fixed when a cluster is created, and the rules that assign names to groups. They are the
 * same on all nodes. base_node/membership/service_layout.h computes and stores the layout. */
#ifndef SYN_NODES_REPLICATED_CLUSTER_SHAPE_H
#define SYN_NODES_REPLICATED_CLUSTER_SHAPE_H

#include "nodes/service_ids.h"
#include "utils/bounds.h"
#include "utils/hash_ring.h"
#include "utils/placement/shard_map.h"

/* A range of consecutive group IDs. */
struct group_span {
    uint32_t first, count;
};

/* A class is a set of services that all ran on exactly the same nodes when the cluster was created. Its services share
 * a range of groups, and only a node that serves all of them may host those groups. */
struct layout_class {
    uint32_t services;
    struct group_span groups;
};

/* The division of a cluster's groups among its services. */
struct service_layout {
    uint32_t n_classes; /* 0 if the groups are not divided: every node and every group serves everything. */
    struct layout_class classes[SERVICE_IDS];
    uint32_t all;     /* The set of services that the cluster offers. */
    uint32_t missing; /* A bit for the ID of each service that it lacks. */
    /* The groups of each service, indexed by service ID. A service that belongs to no class spans all groups. */
    struct group_span groups_of[SERVICE_IDS];
    enum name_spread spread_of[SERVICE_IDS]; /* Each service's `spread`, indexed in the same way. */
    bool has_keys;                           /* The cluster has the cache. */
    bool messages_apart;                     /* The cluster has both the cache and the queue, in different groups. */
    /* Streams are in the queue's groups, and all other keys in different ones (keyspace/routing/split_keys.h). This
     * follows from `messages_apart`, unless the cluster was created with STREAMS_WITH=cache. */
    bool streams_apart;
    uint8_t stream_service;  /* The service whose groups hold the streams. */
    struct shard_map splits; /* How restores have split the groups. A layout with classes has no splits. */
};

struct cluster_shape {
    const struct service_layout *layout;
    const struct bounds *bounds; /* Only tests choose others than BOUNDS_DEFAULT. */
    uint32_t groups, virtual_nodes;
    uint32_t bft_members; /* the number of members under PBFT, and 0 under Raft */
    bool is_single;       /* The cluster has KEYSPACE=single. */
};

/* Returns true if the group is among those of the service. */
static inline bool layout_group_serves(const struct service_layout *s, uint32_t group, uint8_t service)
{
    return group - s->groups_of[service].first < s->groups_of[service].count;
}

/* Returns the NODE_TYPE of the nodes that serve locks, the queue or the cache. */
static inline const char *layout_node_type(uint8_t service)
{
    return service == SERVICE_LOCKS ? "lock_manager" : service == SERVICE_QUEUE ? "queue_node" : "cache_node";
}

/* Returns the first cluster version in which a cluster with this layout runs the command engine. */
uint32_t layout_first_engine_version(const struct service_layout *s);

/* Returns true if a transaction on locks may publish although the locks have groups of their own. */
static inline bool layout_relays_messages(const struct service_layout *s)
{
    return s->n_classes > 1 && !s->messages_apart;
}

/* Implements shape_name_group() for a layout that has splits. */
uint32_t layout_split_group(const struct service_layout *s, uint8_t service, slice_t name);

/* Returns the rule by which a service distributes its names over its groups. */
static inline enum name_spread shape_name_spread(const struct cluster_shape *s, uint8_t service)
{
    return s->is_single ? SPREAD_DATABASES : s->layout->spread_of[service];
}

/* Returns the group in which a service stores a key, a lock or the first partition of a topic. `name` includes its
 * database prefix. */
static inline uint32_t shape_name_group(const struct cluster_shape *s, uint8_t service, slice_t name)
{
    if (s->layout->splits.n_splits > 0) {
        return layout_split_group(s->layout, service, name);
    }
    struct group_span span = s->layout->groups_of[service];
    return span.first + name_place(shape_name_spread(s, service), name, span.count);
}

/* Returns the groups in which a service stores the names of a database, or of all databases for DATABASES. */
struct group_span shape_database_groups(const struct cluster_shape *s, uint8_t service, uint32_t database);

#endif
