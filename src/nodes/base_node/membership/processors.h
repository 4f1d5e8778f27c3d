/* Keeps the results of scripts equal in a cluster whose nodes have different processors (docs/internals/scripts.md,
 * "Processors").
 *
 * An entry of cluster version 6, 7 or 8 is *bound* to the processor: a script in it has other results on arm64 than on
 * x86-64. Such an entry must therefore never be applied on both. Later entries and all snapshots are portable. */
#ifndef SYN_NODES_BASE_NODE_MEMBERSHIP_PROCESSORS_H
#define SYN_NODES_BASE_NODE_MEMBERSHIP_PROCESSORS_H

#include "nodes/node.h"

struct node_group;
struct node_peer;

/* What a peer has reported about its program. */
struct peer_processor {
    enum processor kind;
    bool is_bound;        /* The peer holds bound entries, or its cluster may have some. */
    uint64_t fingerprint; /* Its node_options.portable_fingerprint. */
};

struct processors {
    /* The processor on which the data directory got any bound entries that it holds. KNOWN stores it. */
    enum processor directory;
    uint64_t awaited_until_ms; /* Until then, a peer is taken to wait for this node to drop its bound entries. */
    const char *refusal;       /* Why this node cannot use its data directory, or NULL. */
};

enum { PROCESSOR_REFUSAL_BYTES = 400 };

/* Records the processor that the cluster metadata names. A directory that names none counts as this processor's. */
void processors_set_directory(struct node *n, enum processor stored);

/* Checks the restored state. If it is bound to another processor, stops the node and sets `refusal`. */
void processors_check_directory(struct node *n);

/* Called before entry `index` is executed, once the group has that entry's cluster version. `previous_version` is the
 * one it had before. Returns false, and stops the node, if the entry is bound to another processor. */
bool processors_admit_entry(struct node *n, struct node_group *g, uint32_t previous_version, uint64_t index);

/* These write and read the last fields of ADMIN_VERSION. */
void processors_encode(const struct node *n, struct buf *op);
void processors_decode(struct node_peer *p, struct reader *r);

/* Returns true, with the reason in `why`, if this node and the peer must not be linked. */
bool processors_refuse(struct node *n, const struct node_peer *p, char why[static PROCESSOR_REFUSAL_BYTES]);

/* Returns true if the group needs a snapshot, so that a waiting peer can join without its bound entries. */
bool processors_want_snapshot(const struct node *n, const struct node_group *g);

/* Drops bound entries for a waiting peer, and closes links that have become unsafe. Called several times a second. */
void processors_duty(struct node *n);

#endif
