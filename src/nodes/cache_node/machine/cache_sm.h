/* Memory behind the cache: key -> value, version, expiry; one per group, part of its replicated state (docs/internals/cache.md).
 *
 * Entries are batches of ops on keys, flushes, fences, holders and expiries. Versions are log indexes. Clocks are log time; the wall time beside it comes with
 * the entry. Deterministic: equal entries make equal memories, byte for byte in snapshots and in the digest. */
#ifndef SYN_NODES_CACHE_CACHE_SM_H
#define SYN_NODES_CACHE_CACHE_SM_H

#include "nodes/replicated/string_ops/cache_ops.h"
#include "nodes/state_machine/dedup.h"

struct script_host_call;
struct policy_table;

enum cache_entry_kind {
    CACHE_ENTRY_BATCH = 1, /* request head, u64 wall_ms, u32 n, n times (key, op): executed in order, all of it or, when it is damaged, nothing */
    CACHE_ENTRY_ATOMIC,    /* as BATCH, for several keys of one command: MSETNX, RENAME, RENAMENX, COPY (request head, u8 cache_multi, then as above) */
    CACHE_ENTRY_FLUSH,     /* request head, then (key, u64 base version, item): an owner's dirty value, taken only if version is still base (MC8) */
    CACHE_ENTRY_FENCE,     /* request head, key: its version becomes this index; an owner that was lost cannot flush any more (S66) */
    CACHE_ENTRY_HOLD,      /* u32 node: it may have a lease from now on. From FEATURE_ENGINE on, a u32 may follow: its longest lease in ms */
    CACHE_ENTRY_UNHOLD,    /* u32 node: its leases have expired */
    CACHE_ENTRY_DUE,       /* u64 now: what has expired by then goes, at most DUE_MAX of them. From FEATURE_ENGINE on it also folds guards */
    CACHE_ENTRY_CLEAR,     /* request head: everything goes (FLUSHALL). Then perhaps u8 0, from cluster version 6 on: that is done if all keys are of database 0, else the reply is :0 */
    CACHE_ENTRY_LEASE,     /* request head, key, u64 fill_ms, u64 stale_ms: wants the right to fill the key */
    CACHE_ENTRY_UNFILL,    /* request head, key: the right to fill it ends: somebody is to own its line, or wants it to (CACHE.INVALIDATE) */
    CACHE_ENTRY_BOUND,     /* u64 bytes: the bound of memory from now on, 0: none. From FEATURE_TENANTS on, a struct node_memory may follow */
    CACHE_ENTRY_ORDER,     /* u64 secret: the order that SCAN goes by from now on; only while there are no keys. Not by CLUSTER_VERSION_FIRST */
    CACHE_ENTRY_VOTE,      /* request head, u64 bytes: the bound of memory as that member wants it. Only where replicas may lie, instead of BOUND */
    CACHE_ENTRY_PART,      /* request head, u64 number, u64 place, bytes: of a value in parts (cache_large.h). Not before cluster version 6 */
    CACHE_ENTRY_REFILL,    /* u64 refills so far: the budget of scripts is whole again. Not before FEATURE_SCRIPT_BUDGET */
    CACHE_ENTRY_KEEP,      /* reference to a large value that a node is downloading (replaced_values.h). It changes no state. From cluster version 9 on */
    CACHE_ENTRY_MAX
};
/* OWNED, from FEATURE_ABSENT_KEY_CHANGES on: it may have had owners since, of whose values memory never heard when all was cleared. */
enum { CACHE_WAS_THERE = 1, CACHE_WAS_OWNED = 2 };
/* What a LEASE is answered: u8 kind, u64 token, u64 left_ms; HELD: u8 has a last value, u64 its age_ms, u64 its version, value. ERROR: a RESP error, of which
 * the kind is the first byte. */
enum cache_lease_kind { CACHE_LEASE_HIT = 1, CACHE_LEASE_GIVEN, CACHE_LEASE_HELD, CACHE_LEASE_ERROR = '-' };

enum { CACHE_TYPE_MAX = 5 /* of cache_item.type */, CACHE_HOLDERS_MAX = 64, CACHE_VOTERS_MAX = 16, CACHE_DUE_MAX = 256, CACHE_FILL_MS_MAX = 10 * 60 * 1000 };

/* hash_key: of the table of keys before any ORDER; equal on all replicas, so that a SCAN goes on where it was when another one leads. own_key: of all other
 * tables; may differ between replicas. memory_bytes: the bound before any BOUND: of keys, values and what they cost, 0: none; a write that would grow beyond it is answered with -OOM. dedup_*: as struct dedup has them.
 * members: of a cluster whose replicas may lie, else 0. There each entry comes once, so that no answer is remembered; members vote on the bound; and a
 * group's first ORDER stays. */
struct cache_sm_options { uint64_t directory_keys; /* the most entries that the group's directory can have; 0: it has none */
                          uint32_t group; uint64_t hash_key, own_key, memory_bytes; uint32_t members; struct scripts *scripts; /* lent; runs what SCRIPT entries say */ uint64_t dedup_ms; uint32_t dedup_count; const struct bounds *bounds; /* of answers; NULL */
                          bool (*other)(void *arg, const struct script_host_call *c, struct buf *reply); void *other_arg; /* what a script calls that is about no key's value; false: nobody knows it. NULL */
                          /* For keys whose value is a handle; arg: other_arg. One key, or all, no longer hold theirs; the bytes that their objects use. NULL */
    void (*release)(void *arg, uint8_t type, slice_t handle);
    void (*release_all)(void *arg);
    uint64_t (*external_bytes)(void *arg);
    /* These may be NULL. They return a database's part of external_bytes, and the group's policies and quotas. */
    uint64_t (*stream_bytes)(void *arg, uint32_t database);
    const struct policy_table *(*policies)(void *arg);
    /* May be NULL. Called when a database is refused `bytes` of memory. */
    void (*refused)(void *arg, uint32_t database, uint64_t bytes);
    /* May be NULL. Called just before an expired key is removed or overwritten, and when expired fields of a hash are removed. */
    void (*expired)(void *arg, slice_t key, bool only_fields, bool key_remains);
    /* May be NULL. Returns true if release_all could free an object of a database other than 0 that has no key here. */
    bool (*has_unlisted)(void *arg);
    const char *(*other_type)(void *arg, slice_t key); /* of the key that another service has by this name in the same replicated state; arg: other_arg. NULL: none */ };

/* One key that an entry changed: for the home, which invalidates copies, and for the simulator's checkers. */
struct cache_touched { slice_t key; uint64_t version; bool exists; };
/* What an entry did. Everything in it is borrowed until the next apply or clear. */
struct cache_result { struct request_id req; uint32_t reply_off, reply_len; uint32_t first_touched, n_touched; bool repeated; };
struct cache_out {
    struct buf replies;            /* of results, one after the other: u32 n, then n times (u32 length, RESP3 bytes, u64 version before the
                                    * op, u64 version, u8 exists): one for each op of a batch, one for any other entry. ATOMIC: version 0, or the one before: nothing
                                    * changed. FLUSH: version 0: refused, memory has something newer. DUE: how many keys went */
    struct cache_result *results; uint32_t n_results, cap_results;
    struct cache_touched *touched; uint32_t n_touched, cap_touched;
};
void cache_out_init(struct cache_out *o);
void cache_out_fini(struct cache_out *o);
void cache_out_clear(struct cache_out *o);

struct scripts;
struct cache_sm;
struct cache_sm *cache_sm_new(const struct cache_sm_options *o);
void cache_sm_free(struct cache_sm *m);
void cache_sm_set_version(struct cache_sm *m, uint32_t cluster_version);        /* of the cluster, which do not fall; also of an empty one that is to be restored */
/* Sets how far key time is ahead of log time; it must not decrease. Expiries are stored in key time, so raising it
 * brings all of them forward at once. Every time that crosses this interface is log time. */
void cache_sm_set_downtime(struct cache_sm *m, uint64_t downtime_ms);
/* Appends to out. A damaged entry changes nothing and has no result, nor has a request whose origin said that it has its answer. One that was answered before
 * gets the same reply again (repeated). HOLD, UNHOLD and DUE have a result with request 0. index grows, now_ms does not fall. */
void cache_sm_apply(struct cache_sm *m, uint64_t index, uint64_t now_ms, slice_t entry, struct cache_out *out);
bool cache_sm_knows(struct cache_sm *m, struct request_id req);    /* it was answered before, or its origin has its answer: applied again it changes nothing */

/* Looking. The item is borrowed until the next apply; one that has expired at now_ms does not exist. version: of the value, or when it is absent, the greatest
 * that any value of the key may have had: of the newest deletions that is known key by key, for older ones it is the group's floor. */
void cache_sm_get(struct cache_sm *m, slice_t key, uint64_t now_ms, struct cache_item *item, uint64_t *version);
/* Returns the lowest token of `resource` with which `key` may be written if it has no guard of its own (cache_sm_guards.c). */
uint64_t cache_sm_fence_floor(const struct cache_sm *m, slice_t key, slice_t resource);
bool cache_sm_filling(const struct cache_sm *m, slice_t key);      /* somebody was given the right to fill it, and it did not end */
bool cache_sm_holds(const struct cache_sm *m, uint32_t node);
uint32_t cache_sm_holder_lease_ms(const struct cache_sm *m, uint32_t node); /* The holder's longest lease; 0: CACHE_LEASE. */
uint32_t cache_sm_holders(const struct cache_sm *m, uint32_t *out); /* at most CACHE_HOLDERS_MAX, ascending */
bool cache_sm_wants_order(const struct cache_sm *m);                /* it would take an ORDER, and has had none */
uint64_t cache_sm_bound(const struct cache_sm *m);                  /* of memory, in bytes; 0: none */
uint64_t cache_sm_vote(const struct cache_sm *m, uint32_t member);  /* what it has said, or is counted with */
uint64_t cache_sm_next_due_ms(const struct cache_sm *m);            /* UINT64_MAX: nothing expires */
/* bytes: of keys; fill_bytes: of rights to fill and of last values; bound: what both together are bounded by, 0: nothing. */
struct cache_sm_stats { uint64_t keys, bytes, bound, with_expiry, expired, flushes_refused, fills, stales, fill_bytes, expired_fields; };
/* What a group takes from its node's CACHE_MEMORY. `bytes` leaves out last values, which give way to any write. The other
 * fields are the size of a directory that names every key; they are 0 under PBFT and before FEATURE_ENGINE. */
struct cache_usage { uint64_t bytes, directory_keys, directory_bytes; };
struct cache_usage cache_sm_usage(const struct cache_sm *m);
struct cache_database { uint64_t keys, with_expiry; };
struct cache_database cache_sm_database(const struct cache_sm *m, uint32_t database); /* what it has there of a database (utils/database.h) */
void cache_sm_stats(const struct cache_sm *m, struct cache_sm_stats *s);

/* Encoders of entries. The head of HOLD, UNHOLD and DUE is the kind alone. */
void cache_put_head(struct buf *out, enum cache_entry_kind kind, struct request_id req, uint64_t low);
void cache_put_item(struct buf *out, const struct cache_item *item);
bool cache_get_item(struct reader *r, struct cache_item *item);
/* The work of scripts since the last CACHE_ENTRY_REFILL, and the number of those. Both are 0 before FEATURE_SCRIPT_BUDGET. */
struct script_account { uint64_t spent, refills; };
struct script_account cache_sm_script_account(const struct cache_sm *m);
/* Returns true if the budget is spent: the caller must not apply an entry that runs a script. */
bool cache_sm_scripts_must_wait(const struct cache_sm *m);
void cache_put_lease(struct buf *out, slice_t key, uint64_t fill_ms, uint64_t stale_ms); /* what follows the head */

/* Snapshots in slices while applying goes on, exactly as lock_sm_snapshot_* and lock_sm_restore_* do it (what is seen is the state at _begin). */
void cache_sm_snapshot_begin(struct cache_sm *m);
bool cache_sm_snapshot_step(struct cache_sm *m, size_t bytes, struct buf *out); /* true: that was all */
void cache_sm_snapshot_abort(struct cache_sm *m);
bool cache_sm_restore_piece(struct cache_sm *m, slice_t piece);
bool cache_sm_restore_end(const struct cache_sm *m);
/* Returns true if the last applied operation had an index above `index` or a key time after `key_ms`. */
bool cache_sm_is_ahead(const struct cache_sm *m, uint64_t index, uint64_t key_ms);
uint64_t cache_sm_digest(const struct cache_sm *m);                 /* equal on replicas with equal histories; O(1) */
void cache_sm_reset_digest(struct cache_sm *m);                     /* from now on it covers the state and later entries */
void cache_sm_check(const struct cache_sm *m);                      /* asserts every invariant; O(everything) */

/* Returns true if the key is a string that has not expired. */
bool cache_sm_has(const struct cache_sm *m, slice_t key, uint64_t now_ms);

/* Returns true for the entries in which clusters without the command engine store their clients' commands. */
static inline bool cache_entry_is_legacy(slice_t entry)
{
    return entry.len > 0 && (entry.ptr[0] == CACHE_ENTRY_BATCH || entry.ptr[0] == CACHE_ENTRY_ATOMIC || entry.ptr[0] == CACHE_ENTRY_CLEAR);
}

#endif
