/* Handles a node that starts on a data directory which another one has replaced in the meantime
 * (docs/internals/raft.md, "A replaced disk", and pbft.md, "Lost disk"). */
#ifndef SYN_NODES_BASE_NODE_RECOVERY_REPLACED_DISK_H
#define SYN_NODES_BASE_NODE_RECOVERY_REPLACED_DISK_H

#include "consensus/consensus.h"

struct node;
struct node_group;
struct node_peer;

/* What a node knows about the data directories of a peer under PBFT, whose configuration names none. */
struct peer_disks {
    uint64_t voting;       /* The last one that has voted; 0 if it is not known. It is stored in KNOWN. */
    uint64_t recovering;   /* One that has reported since then that it does not vote yet. */
    uint64_t suspected_ms; /* Since when the current link has shown any other one; 0 if it has not. */
    uint64_t notice_ms;    /* When the peer last reported that this node's directory was replaced. */
};

/* Examines a consensus message for a hosted group. Returns false if the replica must not see it. */
bool replaced_disk_admits(struct node *n, struct node_group *g, struct node_peer *p,
                          const struct consensus_msg_facts *facts);

/* Bars this node's replica from voting for as long as its configuration names another directory for this node. Call it
 * before the replica's messages are taken. */
void replaced_disk_check_own(struct node *n, struct node_group *g);

/* Call several times a second under Raft. A leader admits the replicas on replaced directories as learners. */
void replaced_disk_duty(struct node *n, struct node_group *g);

/* Handles ADMIN_REPLACED_DISK, with which a peer reports that this node's directory was replaced. */
void replaced_disk_on_notice(struct node *n, struct node_group *g, struct node_peer *p);

#endif
