/* The home of a group's keys: directory, snoops, leases, for as long as this node leads the group in one term (docs/internals/cache.md). Pure.
 *
 * Memory itself is cache_sm.h; the home learns what is proposed and applied, and holds replies back until no older copy can be read. */
#ifndef SYN_NODES_CACHE_HOME_H
#define SYN_NODES_CACHE_HOME_H

#include "consensus/consensus.h"
#include "nodes/cache_node/coherence/cache_msg.h"
#include "nodes/cache_node/coherence/mesi.h"

struct home_options {
    uint32_t group;
    uint64_t epoch;          /* the term */
    uint64_t lease_ms;
    uint64_t hash_key;
    bool back;               /* owners may be dirty */
    bool unholds;            /* Silent holders are removed (home_to_forget). Under write-back, the home becomes active only after that. */
    uint64_t keys_max;       /* of the directory: beyond it the copies of the oldest are called back; 0: no bound */
    uint64_t bytes_max;      /* the same for its size in bytes */
    uint32_t gateway_slots;  /* How many gateways can have a lease at a time. It is at most GATEWAY_SLOTS (lending.h). */
};

/* A write whose reply may leave once who listens was told of it. */
struct home_written {
    node_id_t writer;        /* whose client wrote; 0: nobody's */
    bool all;                /* every key there was */
    uint32_t n;
    uint32_t n_others;        /* the last so many of them count as written by nobody */
    slice_t keys;            /* n of them (buf_put_bytes each); borrowed until the next call */
    slice_t causes;          /* The u64 causes that the NOTEs of the last n_others keys carry. Missing ones are 0. */
};

struct home_io {
    void *arg;
    void (*send)(void *arg, node_id_t to, const struct cache_msg *m);
    /* Memory as applied; expire_ms is the time left, 0: never. Borrowed until the next call. */
    void (*lookup)(void *arg, slice_t key, struct cache_item *item, uint64_t *version);
    bool (*flush)(void *arg, node_id_t from, const struct cache_msg *m);   /* proposes a FLUSH entry; false: not now */
    bool (*fence)(void *arg, slice_t key);                                 /* proposes a FENCE entry */
    bool (*hold)(void *arg, node_id_t node, uint32_t lease_ms);            /* proposes a HOLD entry; lease_ms 0: CACHE_LEASE */
    void (*vouch)(void *arg);          /* begin a ReadIndex round: home_vouched says when it was begun, once it is confirmed */
    void (*release)(void *arg, uint64_t ticket);                           /* nobody can read what was before: the reply may leave */
    void (*written)(void *arg, uint64_t ticket, struct home_written *w);   /* asked only when somebody listens */
    /* back; may be NULL. True: somebody has the right to fill the key, which a write in an owner's memory would not end. unfill proposes an UNFILL entry. */
    bool (*filling)(void *arg, slice_t key);
    void (*unfill)(void *arg, slice_t key);
    /* through; may be NULL. If the key has expired, but unapplied entries could still prevent that, returns the index of the last one. Otherwise returns 0. */
    uint64_t (*expiry_awaits)(void *arg, slice_t key);
    void (*settled)(void *arg);        /* back; may be NULL. A key that is reserved has no owner any more: who waits for it may ask again */
    /* May be NULL. Reports that writes have waited until this gateway's lease expired. */
    void (*waited)(void *arg, node_id_t gateway);
};

struct home;
struct home *home_new(const struct home_options *o, const struct home_io *io, uint64_t now_ms, const node_id_t *holders, uint32_t n);
void home_free(struct home *h);                       /* tickets that were not released are forgotten */
void home_clock(struct home *h, uint64_t now_ms);
bool home_is_active(const struct home *h);            /* writes and grants go on; before, only flushes are taken */
bool home_on(struct home *h, node_id_t from, const struct cache_msg *m); /* false: nothing that a cacher says; refused */
void home_vouched(struct home *h, uint64_t begun_ms);
/* A HOLD entry was applied, under this home or an earlier one: no lease of the node is longer than lease_ms (0: CACHE_LEASE). */
void home_held(struct home *h, node_id_t node, uint32_t lease_ms);
/* Proposes lease_ms as the limit of every holder that has a higher one and no lease, so that the next home waits less for idle nodes. */
void home_limit_idle_holders(struct home *h, uint64_t lease_ms);
/* Forgets the numbers that the node's previous process used. If its disk was replaced, the new process starts with lower ones. */
void home_holder_restarted(struct home *h, node_id_t node);
void home_left(struct home *h, node_id_t node);       /* no member any more: it gets no lease, and is forgotten when those that it had are over */
/* Reports that the node has no link. Under write-through, it ceases to be a holder if its lease has expired. */
void home_unreachable(struct home *h, node_id_t node);
/* Returns a holder for which the caller must propose UNHOLD, or 0. It has left, is unreachable or has not reported in time, and all its leases have expired.
 * It is returned again later unless the entry has been applied. */
node_id_t home_to_forget(struct home *h);
void home_unheld(struct home *h, node_id_t node);     /* an UNHOLD entry was applied */
void home_timers(struct home *h);
uint64_t home_deadline(const struct home *h);
bool home_is_listened(const struct home *h);          /* somebody wants to hear of every write */


/* Writes through. Each key of a write: home_proposed when its entry is in the log, home_applied when memory has it, home_owned when its reply leaves. `writer`
 * is the node whose client wrote; 0: nobody's, all copies go (expiry, FLUSHALL, commands over several keys). again: memory has this write already. */
void home_proposed(struct home *h, node_id_t writer, slice_t key, bool again);
/* Follows home_proposed for the entry at `index`. If copies of the key are being invalidated, reads of it wait until home_entry_applied, or for a short time:
 * a copy of the old value would cost the write a second round of invalidations. Not for write-back. */
void home_delay_reads(struct home *h, slice_t key, uint64_t index);
/* Takes the place of home_proposed, home_delay_reads and home_owned for a write that makes nobody the owner. It creates no directory entry. Not for write-back. */
void home_declared(struct home *h, slice_t key, uint64_t index);
/* Serves the reads that waited for the entries up to `index`. Call it after home_applied for all keys of that entry, and before home_close. */
void home_entry_applied(struct home *h, uint64_t index);
/* ticket: io.release is called with it when every key of it that was told of is free of older copies; home_close ends the telling. */
void home_applied(struct home *h, slice_t key, uint64_t ticket);
void home_close(struct home *h, uint64_t ticket);
/* Returns the index below the oldest ticket that is not released, or UINT64_MAX if all are. Returns 0 while copies
 * that an earlier home granted may still be read. */
uint64_t home_settled_index(const struct home *h);
/* After the release of ticket: true: the writer owns the line from now on, as of *seq. Ends what home_proposed began. Tickets of several keys are released in
 * another order than applied: only the last write's value is memory's. */
bool home_owned(struct home *h, node_id_t writer, slice_t key, uint64_t ticket, uint64_t *seq);
void home_applied_all(struct home *h, uint32_t databases, uint64_t ticket); /* All keys of these databases (a bit each) were deleted. */
/* Recalls the copies of those `databases` that have more than `portion`, that many at a time, and for at most `limit_ms`.
 * Returns false until that has ended. It only makes the flush cheaper, which is correct without it. */
bool home_prepare_flush(struct home *h, uint32_t databases, uint64_t portion, uint64_t limit_ms);
/* What home_flush or home_fence put into the log is applied. version 0: memory has something newer. */
void home_flushed(struct home *h, node_id_t from, slice_t key, uint64_t txn, uint64_t version);
void home_fenced(struct home *h, slice_t key);
/* back, commands over several keys. True when nobody owns the key; else its owner is asked to give it up. Either way nobody is granted it from now on, until
 * home_owned of nobody, home_unreserve, or a short time: so a command that is asked again finds its keys settled, however many others want them. */
bool home_settle(struct home *h, slice_t key);
void home_unreserve(struct home *h, slice_t key);
/* True: what memory has of the key is the oldest that anybody can read. */
bool home_has_no_stale_copy(struct home *h, slice_t key);

struct home_key_info { enum home_state state; node_id_t owner; node_id_t sharers[64]; uint32_t n_sharers; };
void home_info(struct home *h, slice_t key, struct home_key_info *out);
/* Replaces keys_max and bytes_max of the options, and starts to recall a bounded number of the copies that exceed them. */
void home_set_limits(struct home *h, uint64_t keys_max, uint64_t bytes_max);
struct home_stats { uint64_t keys, bytes, bus_rd, bus_rdx, bus_upgr, writes, invs, downs, flushes, fences, leases, overdue, gateway_waits; };
void home_stats(const struct home *h, struct home_stats *s);
bool home_quiet(const struct home *h);

/* Stops or resumes the granting of leases. */
void home_suspend_leases(struct home *h, bool suspended);
/* Returns true if no lease of this home or of an earlier one is valid at `now_ms`. */
bool home_leases_have_expired(const struct home *h, uint64_t now_ms);

#endif
