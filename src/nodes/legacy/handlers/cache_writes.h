/* How BATCH, ATOMIC and CLEAR entries get from a client's node into the log, and their replies back. */
#ifndef SYN_NODES_LEGACY_HANDLERS_CACHE_WRITES_H
#define SYN_NODES_LEGACY_HANDLERS_CACHE_WRITES_H

#include "nodes/cache_node/group_cache.h"
#include "nodes/legacy/replay/cache_writes.h"
#include "nodes/base_node/routing/write_pacer.h"

/* Writes of this node for one group that leave together. */
struct cache_batch {
    struct list link; /* legacy_writes.batches */
    uint32_t group, n;
    uint64_t wave;        /* of legacy_writes.pace */
    struct buf ops;       /* (key, op) each */
    struct buf cookies;   /* u64 each */
    struct buf reads;     /* The reads that wait for the writes (cache_bft.c), each as u64 cookie, key and op. */
    uint64_t readers[16]; /* One bit is set for each pair of client and key in `reads`. */
};

struct legacy_writes {
    struct list batches;     /* all that are under way */
    struct list filling;     /* those that have not been sent yet */
    struct write_pacer pace; /* when those leave */
    struct buf reply;        /* scratch space for reads under PBFT, like `change` */
    struct cache_change change;
};

/* cache_bft.c: a command on one key, on its line or, where there are none, by the log. The reply goes to
 * doors_cache_reply. who: the client, in whose order it is done */
void cache_run(struct node *n, struct cache_place at, slice_t key, slice_t op, enum cache_access access,
               uint64_t cookie, uint64_t who);
void cache_batch_read(struct node *n, const struct cache_batch *b, struct reply a);

/* write_batches.c */
struct cache_batch *cache_batch_of(struct node *n, uint32_t group); /* the one that leaves next */
void cache_write(struct node *n, uint32_t group, slice_t key, slice_t op,
                 uint64_t cookie); /* with the others of its wave */
/* Returns the batches of a node, and creates that state if necessary. legacy_writes_flush() frees it once an upgraded
 * cluster has none pending. */
struct legacy_writes *legacy_writes_of(struct node *n);
bool legacy_writes_pending(const struct node *n);
void legacy_writes_close(struct node *n);
bool legacy_writes_flush(
    struct node *n); /* Sends the batches whose time has come, and returns true if there were any. */
uint64_t legacy_writes_deadline(const struct node *n);

/* cmd_cache_expiretime.c: appends the result of CACHE_QUERY_EXPIRETIME. */
void legacy_answer_expiretime(struct node *n, struct node_group *g, uint64_t now, struct reader *r, struct buf *reply);

#endif
