/* How BATCH, ATOMIC and CLEAR entries get from a client's node into the log, and their replies back. */
#ifndef SYN_NODES_LEGACY_CACHE_WRITES_H
#define SYN_NODES_LEGACY_CACHE_WRITES_H

#include "nodes/cache_node/group_cache.h"
#include "nodes/legacy/cache_entries.h"

/* Writes of this node for one group that leave together. */
struct cache_batch {
    struct list link; /* node_cache.batches */
    uint32_t group, n;
    uint64_t wave;        /* of node_cache.pace */
    struct buf ops;       /* (key, op) each */
    struct buf cookies;   /* u64 each */
    struct buf reads;     /* without lines (cache_bft.c): (u64 cookie, key, op) each, done when the writes are, ... */
    uint64_t readers[16]; /* ... and a bit for each client and key that is read */
};

/* entry_keys.c */
/* The keys of a write, as an entry or a forwarded payload has them: u32 n, then the keys; false: of no write. */
bool cache_write_keys(slice_t op, struct buf *keys);
bool cache_only_reads(slice_t op); /* cache_bft.c: an entry for the sake of reads, as an ordered read is one */
bool cache_shrinks(
    slice_t op); /* an entry after which memory is not larger: a full disk takes it. False also for a damaged one */

/* cache_bft.c: a command on one key, on its line or, where there are none, by the log. The reply goes to
 * doors_cache_reply. who: the client, in whose order it is done */
void cache_run(struct node *n, struct cache_place at, slice_t key, slice_t op, enum cache_access access,
               uint64_t cookie, uint64_t who);
void cache_batch_read(struct node *n, const struct cache_batch *b, struct reply a);
void legacy_bft_applied(struct node *n, struct node_group *g, slice_t op, const struct cache_result *res);

/* write_batches.c */
struct cache_batch *cache_batch_of(struct node *n, uint32_t group); /* the one that leaves next */
void cache_write(struct node *n, uint32_t group, slice_t key, slice_t op,
                 uint64_t cookie); /* with the others of its wave */
void cache_batch_submit(struct node *n, struct cache_batch *b);
void cache_batch_free(struct node *n, struct cache_batch *b);

/* write_replies.c, on the leader. `op` is an entry without its first byte. */
bool legacy_write_admit(struct node *n, struct group_cache *q, slice_t op); /* false: it must wait, or is no write */
void legacy_write_proposed(struct group_cache *q, node_id_t from, slice_t op);
void legacy_write_applied(struct node *n, struct group_cache *q, uint64_t index, slice_t op,
                          const struct cache_result *res);
void legacy_write_dropped(struct group_cache *q, slice_t op);
void legacy_held_send(struct group_cache *q, struct cache_held *take_h);
void legacy_held_written(struct group_cache *q, const struct cache_held *h, struct home_written *w);

#endif
