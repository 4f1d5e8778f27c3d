/* What a node keeps on disk of its cluster beside the log: facts that it must know before it has read or heard
 * anything. */
#ifndef SYN_NODES_BASE_NODE_KNOWN_H
#define SYN_NODES_BASE_NODE_KNOWN_H

#include "nodes/node.h"

/* A member and its data directory. */
struct known_disk {
    node_id_t node;
    uint64_t disk;   /* uuid of HELLO */
    uint32_t serves; /* of a founder: its NODE_TYPE */
};

struct node_known {
    uint32_t n_founders; /* 0: this node did not begin a cluster */
    struct known_disk founders[NODE_MEMBERS_MAX];
    uint32_t replicas; /* of each group, as they began */
    bool founded;      /* and the groups that it began with were in its log */
    uint64_t disk;     /* what this node calls its directory; 0: its uuid. Another one after an old copy was restored */
    bool renamed;      /* in this turn */
    /* States are numbered; the newest is written when the one before it is durable. */
    uint64_t now, writing, written;
    uint64_t retry_ms;
};

/* In node_new, once the groups are there: members and peers as they were last known. False: the bytes are not ours, or
 * of a newer program. */
bool known_load(struct node *n, slice_t bytes);
/* Something of it, or the cluster's id or version, has changed: it is written at the end of this turn. Returns the
 * number of the state. */
uint64_t known_changed(struct node *n);
bool known_durable(const struct node *n, uint64_t number);
void known_turn(struct node *n);
void known_written(struct node *n, uint64_t number, bool ok);
uint64_t known_deadline(const struct node *n);

#endif
