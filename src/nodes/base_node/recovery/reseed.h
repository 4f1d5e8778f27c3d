/* A cluster that goes on from what another one had: from its backup (`synaxis restore`), or from the disk of a node
 * that survived it (`synaxis rescue`).
 *
 * One node begins it, alone in every group; the others start empty and are taken in (base_node/members.c). */
#ifndef SYN_NODES_BASE_NODE_RECOVERY_RESEED_H
#define SYN_NODES_BASE_NODE_RECOVERY_RESEED_H

#include "storage/store.h"

struct node;
struct node_group;
struct node_options;

struct reseed {
    uint64_t index;          /* where all groups go on */
    uint64_t backup_time_ms; /* Unix time at which the backup was made; 0: unknown */
    uint64_t disk;           /* uuid of the directory that is made */
    struct store *from;      /* what was restored from */
    bool salvage;            /* it may be damaged, and is all there is: messages that cannot be read are given up */
    uint64_t lost_messages;  /* out: how many those are */
};

/* Before node_new: the options of a node that alone serves what the old cluster did, with its groups divided as that
 * had them. created: of the old one. */
void node_reseed_options(struct node_options *o, slice_t settings);
/* Between node_new and node_restore: the node takes neither members nor identity from what it reads. index: where all
 * groups go on, above whatever any of them may have given as a token, id or version. */
void node_reseed_begin(struct node *n, uint64_t cluster_id, uint64_t index);
/* After node_restore: brings the groups to one state and writes snapshots of them, terms and KNOWN into `to`, which may
 * be the store that was restored from. From then on a node can start there. error: why not. */
enum store_status node_reseed(struct node *n, struct reseed *reseed, struct store *to, struct buf *error);

/* For services: an operation of their own as if it stood in the group's log. */
void reseed_apply(struct node *n, struct node_group *g, uint8_t service, slice_t op);
/* The group was there. Else what only it knew is lost, and the other groups say what there was. */
bool reseed_group_survived(const struct node_group *g);

#endif
