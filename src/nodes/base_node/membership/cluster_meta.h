/* What a node keeps on disk of its cluster beside the log: facts that it must know before it has read or heard
 * anything. */
#ifndef SYN_NODES_BASE_NODE_MEMBERSHIP_CLUSTER_META_H
#define SYN_NODES_BASE_NODE_MEMBERSHIP_CLUSTER_META_H

#include "nodes/node.h"

/* A member and its data directory. */
struct initial_member {
    node_id_t node;
    uint64_t disk;     /* uuid of HELLO */
    uint32_t services; /* of a founder: its NODE_TYPE */
};

struct cluster_meta {
    uint32_t n_initial_members; /* 0: this node did not begin a cluster */
    struct initial_member initial_members[NODE_MEMBERS_MAX];
    uint32_t replicas; /* of each group, as they began */
    bool bootstrapped; /* and the groups that it began with were in its log */
    uint64_t disk;     /* what this node calls its directory; 0: its uuid. Another one after an old copy was restored */
    bool disk_id_changed; /* in this turn */
    /* States are numbered; the newest is written when the one before it is durable. */
    uint64_t seq, writing_seq, durable_seq;
    uint64_t retry_ms;
};

/* In node_new, once the groups are there: members and peers as they were last known. False: the bytes are not ours, or
 * of a newer program. */
bool cluster_meta_load(struct node *n, slice_t bytes);
/* Something of it, or the cluster's id or version, has changed: it is written at the end of this turn. Returns the
 * number of the state. */
uint64_t cluster_meta_mark_dirty(struct node *n);
bool cluster_meta_is_durable(const struct node *n, uint64_t seq);
void cluster_meta_turn(struct node *n);
void cluster_meta_on_written(struct node *n, uint64_t seq, bool ok);
uint64_t cluster_meta_deadline(const struct node *n);

#endif
