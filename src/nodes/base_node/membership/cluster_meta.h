/* The cluster metadata: facts that a node must know before it has read its log or contacted a peer. They are stored
 * outside the log, in the file KNOWN. */
#ifndef SYN_NODES_BASE_NODE_MEMBERSHIP_CLUSTER_META_H
#define SYN_NODES_BASE_NODE_MEMBERSHIP_CLUSTER_META_H

#include "nodes/base_node/recovery/restored_cluster.h"
#include "nodes/node.h"

/* A member with which the cluster was bootstrapped. */
struct initial_member {
    node_id_t node;
    uint64_t disk;     /* The ID of its data directory, which HELLO carries as `uuid`. */
    uint32_t services; /* Its NODE_TYPE, as a set of services. */
};

/* The stored facts about the bootstrap and the data directory, and the progress of writing the file. */
struct cluster_meta {
    uint32_t n_initial_members; /* 0 if this node did not take part in bootstrapping the cluster. */
    struct initial_member initial_members[NODE_MEMBERS_MAX];
    uint32_t replicas; /* The number of replicas per group at bootstrap. */
    bool bootstrapped; /* The first entries of this node's initial groups are durable. */
    /* If this PBFT cluster was restored from a backup, the log index of the state that it started from; otherwise 0. */
    uint64_t first_index;
    struct restored_cluster restored; /* Only its phase is stored. */
    /* The new ID that the data directory was given when it turned out to be an outdated copy (recovery/old_copy.h); 0
     * if it still uses its original uuid. */
    uint64_t disk;
    bool disk_id_changed; /* `disk` has changed in this turn. */
    /* Every change gets a sequence number. These are the numbers of the latest change, of the write in flight (0 if
     * none) and of the last durable write. Only one write is in flight at a time. */
    uint64_t seq, writing_seq, durable_seq;
    uint64_t retry_ms;
};

/* Restores the metadata, members and peers from the file's contents, which may be empty. Called in node_new after the
 * groups are initialized. Returns false if the bytes are malformed or were written by a newer program. */
bool cluster_meta_load(struct node *n, slice_t bytes);

/* Copies the member list in the file's contents to `o`, for a node that is opened without its CLUSTER_NODES setting.
 * Returns false, and leaves `o` unchanged, if the bytes are empty or malformed. */
bool cluster_meta_members(slice_t meta, struct node_options *o);

/* Returns the processor that the file's contents name. Releases before cluster version 9 stored none. */
enum processor cluster_meta_processor(slice_t meta);

/* Schedules the metadata to be written at the end of this turn. Call it after changing anything that the file stores,
 * including the cluster's ID and version. Returns a sequence number for cluster_meta_is_durable. */
uint64_t cluster_meta_mark_dirty(struct node *n);

/* Returns true if the change with sequence number `seq` is on disk. */
bool cluster_meta_is_durable(const struct node *n, uint64_t seq);

/* Starts a write if the metadata has changed and no write is in flight. Called at the end of each turn. */
void cluster_meta_turn(struct node *n);

/* Handles the completion of write `seq`. A failed write is retried after a delay. */
void cluster_meta_on_written(struct node *n, uint64_t seq, bool ok);

/* Returns when cluster_meta_turn can start a pending write, or UINT64_MAX if there is none to start. */
uint64_t cluster_meta_deadline(const struct node *n);

#endif
