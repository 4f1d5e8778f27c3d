/* Reseeding starts a new cluster from the data of an old one: from a backup (`synaxis restore`), or from the disk of a
 * surviving node (`synaxis rescue`).
 *
 * Each group starts with one replica, on the node that seeds it (seed_plan.h), and its leader adds the others
 * (restored_cluster.h). Under PBFT no node may rely on another, so each is restored from the same backup with the same
 * index, and all reach the same state. */
#ifndef SYN_NODES_BASE_NODE_RECOVERY_RESEED_H
#define SYN_NODES_BASE_NODE_RECOVERY_RESEED_H

#include "storage/store.h"

struct node;
struct node_group;
struct node_options;
struct seed_plan;

/* The parameters and the result of node_reseed. */
struct reseed {
    /* The log index at which all groups continue. Fencing tokens, IDs and versions are derived from log indexes, so it
     * must exceed every one that the old cluster may have issued. */
    uint64_t index;
    /* If every node of a Raft cluster is restored, this node's share of the groups; otherwise NULL. */
    const struct seed_plan *share;
    uint64_t cluster_id;     /* The new cluster's ID. Under PBFT it is derived from the state instead. */
    uint64_t backup_time_ms; /* The Unix time at which the backup was made; 0 if unknown. */
    uint64_t disk;           /* The uuid of the new data directory. */
    struct store *from;      /* The store from which the node was restored. */
    bool salvage;            /* The source may be damaged and is the only copy, so unreadable messages are dropped. */
    uint64_t lock_pause_ms;  /* For how long the new cluster grants no lock; 0 for no pause. */
    bool keeps_holders;      /* The pause leaves the restored locks and sessions as they are. */
    uint64_t lost_messages;  /* Output: the number of messages that were dropped. */
};

/* Appends the members' names as a backup records them: separated by commas, in the order of their IDs. */
void reseed_put_members(const struct node_options *o, struct buf *out);

/* Adjusts the options so that names stay in the same groups as in the old cluster, and each member serves all
 * services until it has reported its type. `settings` are the settings that the old cluster was created with. Call it
 * before node_new. */
void node_reseed_options(struct node_options *o, slice_t settings);

/* Makes the node ignore the cluster ID and the member lists in the restored data. Call it between node_new and
 * node_restore. Under PBFT, `pbft_index` is the later reseed.index. */
void node_reseed_begin(struct node *n, uint64_t pbft_index);

/* Returns the highest index that any group has applied. */
uint64_t node_reseed_highest_index(const struct node *n);

/* Loads one record of a PBFT backup, in place of node_restore. Record 0 is the snapshot's manifest, and the others are
 * its parts in order. Queue messages are written to `s`. On failure, appends the reason to `error`. */
enum store_status node_reseed_load_part(struct node *n, struct store *s, uint32_t record, slice_t bytes,
                                        struct buf *error);

/* Makes the restored groups consistent with each other, and writes their snapshots, their terms and the cluster
 * metadata to `to`, on which a node can then start. `to` may be the source store. Call it after node_restore. On
 * failure, appends the reason to `error`. */
enum store_status node_reseed(struct node *n, struct reseed *reseed, struct store *to, struct buf *error);

/* Returns true if this node seeds the group. The services' reseed hooks run only for such groups. Besides them, only
 * group 0 and the topic directory's group are certain to have their data. */
bool reseed_seeds(const struct reseed *reseed, uint32_t group);

/* Applies a service's operation as if it were the group's next log entry, and discards the result. Services call it
 * from their reseed hook. */
void reseed_apply(struct node *n, struct node_group *g, uint8_t service, slice_t op);

/* Returns true if the backup or the surviving node's disk contained this group. If it did not, the group's own data is
 * lost, and services rebuild what they can from the other groups. */
bool reseed_group_survived(const struct node_group *g);

#endif
