/* How BATCH, ATOMIC and CLEAR entries get from a client's node into the log, and their replies back. */
#ifndef SYN_NODES_LEGACY_HANDLERS_CACHE_WRITES_H
#define SYN_NODES_LEGACY_HANDLERS_CACHE_WRITES_H

#include "nodes/cache_node/group_cache.h"
#include "nodes/legacy/replay/cache_entries.h"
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
void legacy_writes_open(struct node *n);
void legacy_writes_close(struct node *n);
bool legacy_writes_flush(
    struct node *n); /* Sends the batches whose time has come, and returns true if there were any. */
uint64_t legacy_writes_deadline(const struct node *n);
void cache_batch_submit(struct node *n, struct cache_batch *b);
void cache_batch_free(struct node *n, struct cache_batch *b);

/* write_replies.c, on the leader. `op` is an entry without its first byte. */
bool legacy_write_admit(struct node *n, struct group_cache *q, slice_t op); /* false: it must wait, or is no write */
void legacy_write_proposed(struct group_cache *q, node_id_t from, slice_t op);
void legacy_write_applied(struct node *n, struct group_cache *q, uint64_t index, slice_t op,
                          const struct cache_result *res);
void legacy_write_dropped(struct group_cache *q, slice_t op);
struct reply_format legacy_reply_format(slice_t request);
void legacy_held_send(struct group_cache *q, struct cache_held *take_h);
void legacy_held_written(struct group_cache *q, const struct cache_held *h, struct home_written *w);

/* cmd_cache_expiretime.c: appends the result of CACHE_QUERY_EXPIRETIME. */
void legacy_answer_expiretime(struct node *n, struct node_group *g, uint64_t now, struct reader *r, struct buf *reply);

/* script_entries.c. An `op` is a cache entry without its leading service ID. */

/* Returns true if op has a script, and the group's budget is spent. Depends only on the replicated state. */
bool script_budget_defers(const struct node_group *g, slice_t op);

/* Skips an entry with a script while the budget is spent. Returns false if the caller must apply the entry. */
bool legacy_skip_script(struct node *n, struct node_group *g, const struct applied_op *e);

#endif
