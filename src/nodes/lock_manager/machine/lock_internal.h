/* Inside the lock state machine: its records, shared by the files of this room. Nothing outside this folder includes this.
 *
 * A resource has holders and a FIFO of places; a waiter (one waiting request) has a place in the queue of each resource it
 * asked for; an owner knows what it holds and what it waits for, which is the wait-for graph; a session knows what ends with it. */
#ifndef SYN_NODES_LOCKS_LOCK_INTERNAL_H
#define SYN_NODES_LOCKS_LOCK_INTERNAL_H

#include "nodes/lock_manager/machine/lock_budget.h"
#include "nodes/lock_manager/machine/lock_spares.h"
#include "nodes/replicated/cluster_features.h"
#include "nodes/state_machine/snapshot_writer.h"
#include "utils/assert.h"
#include "utils/hash.h"
#include "utils/limits.h"
#include "utils/list.h"
#include "utils/map.h"
#include "utils/mutant.h"

/* Owners whose name and key fit in this many bytes are allocated with one size, so that their blocks can be reused. */
enum { SHORT_OWNER_BYTES = 40 };
enum { NO_DATABASE = DATABASES };
enum { PACKED_OWNER_BYTES_MAX = 512 + LOCK_KEY_BYTES }; /* its key is part of them */
enum due_kind { DUE_HOLDER = 1, DUE_WAITER, DUE_SESSION };

/* A deadline in log time (lock_due.c). */
struct due_mark {
    uint32_t heap_pos;          /* in sm.deadlines, from 1; 0: not armed */
    uint8_t kind;
    bool packed;             /* it is part of a struct packed, */
    uint16_t renewals;       /* which has these here */
};
struct due { uint64_t at_ms; struct due_mark mark; };

/* A heap, the first deadline at its top: in an order that every replica shares (lock_deadlines.c). */
struct deadline { uint64_t at_ms; struct due_mark *mark; };
struct deadlines { struct deadline *items; uint32_t n, cap; };

/* In the wait-for graph: an owner, or one waiting request (lock_graph.c). */
struct graph_node {
    uint64_t mark;           /* number of the last search that visited it */
    struct graph_node *from; /* who leads here on the path, and for what */
    struct graph_node *next; /* to visit after this one */
    struct resource *via;
    bool is_owner;
    bool behind;             /* `from` stands behind it, rather than waiting for what it holds */
};

/* What an owner needs only while it waits: most never do. */
struct owner_waits {
    struct owner *owner;
    struct list list;      /* waiter.in_owner, in the order of serials */
    struct owner *next_recheck;
    uint64_t followed;     /* number of the last search that has reached all of these requests */
    struct graph_node node;
    uint32_t n;
    bool recheck;          /* in sm.rechecks */
};

struct owner {
    struct map_node by_name;
    struct list holds;     /* holder.in_owner */
    struct owner_waits *waits; /* NULL: it waits for nothing */
    uint32_t n_holds;
    uint16_t name_len;
    bool has_key;          /* and whoever acts for it proves that he knows its secret */
    uint8_t database;      /* the one that is charged for it, or NO_DATABASE */
    uint8_t name[];        /* then its key */
};

struct resource {
    struct map_node by_name;
    struct snap_item all;   /* sm.resources_all, in the order of creation: `order` is its serial, LOCK.LIST's cursor; sm.retained while it is free */
    struct list loose;     /* sm.loose; unlinked while it is free */
    struct list holders;   /* holder.in_resource, in the order of granting */
    struct list places;    /* place.in_resource: converters, then the others, each in the order of arrival */
    uint64_t token;        /* newest granted or forced */
    uint32_t n_holders;
    uint32_t n_places;
    uint16_t name_len;
    uint8_t mode;          /* of its holders */
    uint8_t database;
    bool regrant;          /* in sm.regrants */
    struct resource *next_regrant;
    uint8_t name[];
};

struct holder {
    struct due due;
    struct list in_resource, in_owner, in_session;
    struct resource *resource;
    struct owner *owner;
    struct session *session; /* NULL: lives by its own TTL */
    uint64_t lock_id;
    uint64_t token;
    uint64_t granted_ms;
    uint32_t ttl_ms;         /* 0: none of its own */
    uint32_t maxhold_ms;     /* 0: unbounded */
    uint32_t renewals;
    uint32_t count;          /* re-entrance */
    uint8_t mode;
    uint32_t saved;          /* as in struct snap_item */
    struct lock_bytes *meta; /* owned; NULL: none */
};

/* A resource, its only holder and the holder's name in one block, as most of many locks are: lock_pack.c. */
struct packed {
    struct map_node by_name; /* as in struct resource, and so is the next one */
    struct snap_item all;     /* own: lengths of the names; the owner's has his key in it */
    struct due_mark due;
    uint32_t ttl_ms;
    uint32_t renewed_ms;     /* after granted_ms: when its TTL began */
    uint64_t lock_id;        /* its token, too, and the resource's */
    uint64_t granted_ms : 48, mode : 8, has_key : 1;
    uint8_t names[];         /* the resource's, the owner's */
};

struct lock_bytes {
    uint32_t len;
    uint8_t bytes[];
};

struct place {
    struct list in_resource;
    struct waiter *waiter;
    struct resource *resource;
    uint64_t scanned;        /* first in its queue: number of the search that has followed all holders, ... */
    struct owner *scanned_for; /* ... but this one's */
    bool ahead;              /* its owner held the resource on arrival: it stands before those that did not */
};

struct waiter {
    struct due due;
    struct map_node by_request, by_idem;
    struct snap_item all;     /* sm.waiters_all, in the order of serials, as in the three lists below */
    struct list in_owner, in_session, in_origin;
    struct graph_node node;
    struct owner *owner;
    struct session *session;
    struct holder *converts; /* the lock to upgrade; NULL: an acquire */
    struct request_id req;
    uint64_t began_ms;
    uint64_t until_ms;       /* log time; UINT64_MAX: until cancelled */
    uint32_t ttl_ms, maxhold_ms;
    uint32_t permits;        /* as in struct lock_op */
    uint8_t mode;
    uint8_t database;        /* of its first resource */
    struct lock_bytes *meta, *idem;
    struct idem_scope scope; /* of idem */
    uint64_t serial;         /* order in which its request was made; names it in a snapshot */
    struct map_node by_serial; /* while restoring */
    uint64_t converts_id;
    uint32_t n;
    struct place places[];
};

struct session {
    struct due due;
    struct map_node by_id;
    struct snap_item all;     /* sm.sessions_all, or sm.sessions_ended */
    struct list holders;     /* holder.in_session */
    struct list waiters;     /* waiter.in_session */
    uint64_t id;
    uint64_t ttl_ms;
    uint64_t ended_ms;
    uint64_t created_ms;
    uint32_t renewals;
    uint32_t n_holders;
    bool ended;              /* group 0: over, perhaps not yet confirmed everywhere; elsewhere: dropped, remembered for a while */
    uint8_t database;        /* of the client that created it */
    uint32_t n_groups, cap_groups;
    uint32_t *groups;        /* group 0: attached groups that have not confirmed the end */
    uint16_t name_len;
    uint8_t name[];
};

struct lock_snap {
    uint8_t table;           /* the one that is being written */
    struct resource *resource; /* whose holders are being written, from `holder` on; NULL: none */
    const struct list *holder;
    uint64_t count;          /* of resources */
};

struct lock_sm {
    struct lock_sm_options opt;
    uint32_t cluster_version;          /* nodes/base_node/membership/cluster_version.h */
    struct map resources, owners, sessions, waiters, waiting_idems;
    struct map holder_indexes;       /* of resources that many hold */
    struct dedup dedup;      /* answered requests; an origin's waiters hang on it */
    struct list resources_all, waiters_all;
    struct list loose;       /* held resources that are not packed, in the order in which they may be */
    uint32_t n_loose;
    uint64_t n_packed, packed_bytes;
    struct list retained;    /* free resources whose token is remembered, oldest first */
    uint32_t n_retained;
    uint64_t retained_name_bytes;
    uint64_t floor;          /* tokens of forgotten free resources are at most this */
    struct list sessions_all, sessions_ended;
    struct deadlines deadlines[DEADLINE_CLASSES];
    struct spares spare_holders, spare_owners;
    uint64_t origin_timeout_ms;     /* no node that something waits for was silent for LOCK_ORIGIN_TIMEOUT_MS before; no part of the replicated state */
    uint64_t lead_ms;        /* log time of the newest LOCK_OP_RESTART_TTLS (under CLUSTER_VERSION_FIRST: when this replica became leader) */
    uint64_t paused_until_ms; /* If not 0, nothing is granted before a LOCK_OP_DUE of this log time (lock_switch.h). */
    uint64_t index, term, time_ms;
    uint64_t digest;
    uint64_t next_serial;
    uint64_t search;         /* number of the last graph search */
    uint64_t waits, waits_ms; /* lock_sm_waits */
    struct resource *regrants;
    struct owner *rechecks;
    struct lock_out *out;    /* during an apply */
    uint64_t waited_ms;      /* During an apply: the age of a request that returns after ORIGIN_GONE, or else 0. */
    struct buf *answers;     /* during a step of a transaction or batch: where its reply goes; else NULL */
    struct buf batch_replies; /* the result of the batch that is being applied */
    struct snap_writer snap_writer;
    struct lock_snap snap;
    struct lock_restore *restore;
    struct lock_sm_stats stats;
    struct lock_budget budget;
};

static inline slice_t resource_name(const struct resource *r) { return slice_of(r->name, r->name_len); }
static inline slice_t owner_name(const struct owner *o) { return slice_of(o->name, o->name_len); }
static inline slice_t owner_key(const struct owner *o) { return slice_of(o->name + o->name_len, o->has_key ? LOCK_KEY_BYTES : 0); }
static inline uint64_t owner_hash(uint64_t seed, const struct owner *o) { return hash_bytes(seed, slice_of(o->name, o->name_len + owner_key(o).len)); }
static inline struct idem_key waiter_idem(const struct waiter *w)
{
    return w->idem ? (struct idem_key){slice_of(w->idem->bytes, w->idem->len), w->scope, w->database} : IDEM_NONE;
}
/* Returns the database that is charged for an operation. */
static inline uint8_t op_database(const struct lock_op *op)
{
    return (uint8_t)(op->n > 0 ? database_of(op->resources[0]) : op->kind == LOCK_OP_SESSION_CREATE ? op->group % DATABASES : 0);
}
static inline uint64_t index_token(const struct lock_sm *sm) { return sm->opt.epoch << 48 | sm->index; }
static inline const char *mode_name(uint8_t mode) { return mode == LOCK_SHARED ? "SHARED" : "EXCLUSIVE"; }

/* lock_return.c */
/* Returns true if `a` belongs before `b`, which is not ahead, in their queue. */
bool place_precedes(const struct lock_sm *sm, const struct place *a, const struct place *b);
/* Moves a waiter that has just joined its queues again to its former places. Returns true if that may close a cycle through the waiters behind it. */
bool waiter_regain_places(struct lock_sm *sm, struct waiter *w);

/* lock_sm.c */
void lock_apply_begin(struct lock_sm *sm, uint64_t index, uint64_t term, uint64_t time_ms, slice_t bytes, struct lock_out *out);
void lock_dispatch(struct lock_sm *sm, const struct lock_op *op);
void lock_apply_end(struct lock_sm *sm);
struct lock_bytes *lock_bytes_new(slice_t s); /* NULL for an empty slice */
struct buf *reply_begin(struct lock_sm *sm);  /* where the reply of the current operation is written */
/* Ends it: the result of req (none for origin 0), remembered by request and by IDEM id. */
void reply_end(struct lock_sm *sm, struct request_id req, struct idem_key idem, enum lock_code code);
void reply_ok(struct lock_sm *sm, const struct lock_op *op);
void reply_error(struct lock_sm *sm, struct request_id req, struct idem_key idem, const char *word, const char *fmt, ...)
    __attribute__((format(printf, 5, 6)));
void lock_event(struct lock_sm *sm, enum lock_event_kind kind, const struct resource *r, const struct owner *o, uint64_t lock_id,
                uint64_t token);
uint64_t holder_ttl_left(const struct lock_sm *sm, const struct holder *h, uint64_t now); /* 0: it has no end, or it is over */
/* lock_budget.c: These add a complete record to its database's use, or subtract it. */
enum charge { REFUND = -1, CHARGE = 1 };
void charge_resource(struct lock_sm *sm, const struct resource *r, enum charge sign);
void charge_holder(struct lock_sm *sm, const struct holder *h, enum charge sign);
void charge_waiter(struct lock_sm *sm, const struct waiter *w, enum charge sign);
void charge_session(struct lock_sm *sm, const struct session *s, enum charge sign);
/* Moves a new session and its charge from database 0 to `database`. */
void session_set_database(struct lock_sm *sm, struct session *s, uint8_t database);
/* An owner is charged only once, to the database of its first holder or waiter. */
void charge_owner(struct lock_sm *sm, struct owner *o, uint8_t database, enum charge sign);
/* Charges a packed lock in place of `h` and its resource, or reverses that. */
void charge_packing(struct lock_sm *sm, const struct holder *h, size_t packed_bytes, enum charge sign);
/* These reply with an error and return true if `op` adds more than its database may. `grantee` is NULL if the request would wait. */
bool lock_budget_refuses(struct lock_sm *sm, const struct lock_op *op, struct resource **rs, struct owner *grantee);
bool lock_budget_refuses_session(struct lock_sm *sm, const struct lock_op *op);
/* Returns true if the operation's databases are small enough to go beyond BOUND_LOCKS. */
bool lock_count_reserve_admits(const struct lock_sm *sm, const struct lock_op *op);
/* lock_batch.c */
void lock_op_batch(struct lock_sm *sm, const struct lock_op *batch);
/* Executes one operation of a transaction or batch, and appends its reply. If its IDEM id has been used before, appends
 * the reply to a repeat instead, or an error if the id belonged to a different request. */
void lock_run_step(struct lock_sm *sm, struct lock_op *op, struct buf *answers);
/* lock_pack.c */
static inline uint64_t packed_due_ms(const struct packed *p) { return p->granted_ms + p->renewed_ms + p->ttl_ms; }
static inline bool is_packed(const struct snap_item *x) { return x->priv[0] != 0; } /* x: the `all` of a resource */
slice_t item_name(const struct snap_item *x);
struct resource *lock_unpack(struct lock_sm *sm, struct packed *p);
void lock_pack_some(struct lock_sm *sm);      /* a few, if many are loose; between operations: nobody has a resource, holder or owner in hand */
/* A resource to look at, packed or not. */
struct lock_view {
    union { struct resource resource; uint8_t resource_bytes[sizeof(struct resource) + LIMIT_KEY_BYTES]; };
    union { struct owner owner; uint8_t owner_bytes[sizeof(struct owner) + PACKED_OWNER_BYTES_MAX]; };
    struct holder holder;
};
const struct resource *resource_peek(const struct snap_item *x, struct lock_view *v);
const struct resource *resource_peek_by_name(const struct lock_sm *sm, slice_t name, struct lock_view *v); /* NULL: unknown */
/* lock_table.c */
struct resource *resource_find(struct lock_sm *sm, slice_t name);
struct resource *resource_get(struct lock_sm *sm, slice_t name);    /* made when missing */
void resource_rest(struct lock_sm *sm, struct resource *r);         /* free it is: remembered, forgotten, or nothing */
struct holder *holder_of(struct resource *r, struct owner *o);
struct holder *holder_new(struct lock_sm *sm, struct resource *r, struct owner *o, struct session *s, uint8_t mode);
void holder_free(struct lock_sm *sm, struct holder *h);             /* and marks the resource for regranting */
void holder_arm(struct lock_sm *sm, struct holder *h);
bool lock_compatible(struct resource *r, uint8_t mode, uint32_t permits, struct owner *o);
struct lock_grant {
    struct resource *resource;
    struct owner *owner;
    struct session *session;
    uint8_t mode;
    uint64_t ttl_ms, maxhold_ms;
    slice_t meta;
};
/* Requires lock_compatible. A new lock, or one that is held already: its count rises, or it is upgraded. */
struct holder *lock_grant(struct lock_sm *sm, const struct lock_grant *g);
void lock_upgrade(struct lock_sm *sm, struct holder *h); /* requires that it is the only one */
void lock_op_acquire(struct lock_sm *sm, const struct lock_op *op);
void lock_op_release(struct lock_sm *sm, const struct lock_op *op);
void lock_op_renew(struct lock_sm *sm, const struct lock_op *op);
void lock_op_convert(struct lock_sm *sm, const struct lock_op *op);
void lock_op_force(struct lock_sm *sm, const struct lock_op *op);
/* lock_reentry.c */
/* Returns true if a request by h's owner with session `s` (or NULL) must wait until h is freed. h may be NULL. */
bool holder_bars_reentry(const struct lock_sm *sm, const struct holder *h, const struct session *s);
/* Returns true if w waits for a lock that its owner holds through another session. */
bool waiter_is_barred(const struct lock_sm *sm, const struct waiter *w);
/* Returns the holder that a request by `o` with session `s` (or NULL) re-enters or upgrades, or NULL if there is none. */
struct holder *holder_to_reenter(const struct lock_sm *sm, struct resource *r, struct owner *o, const struct session *s);
/* This TTL stands for the life of the holder's session. It is longer than any other. */
#define TTL_OF_SESSION UINT32_MAX
/* Returns the TTL that h's owner asks for by acquiring the lock again with this TTL (or 0) and session (or NULL). */
uint64_t reentry_ttl_ms(const struct lock_sm *sm, const struct holder *h, uint64_t ttl_ms, const struct session *s);
/* Gives the holder this TTL from now on, unless it lasts at least as long already. */
void holder_lengthen(struct lock_sm *sm, struct holder *h, uint64_t ttl_ms);
/* lock_election.c: Appends the reply to LOCK_Q_EXCLUSIVE_HOLDER. */
void lock_query_exclusive_holder(const struct lock_sm *sm, slice_t name, struct buf *reply);
/* lock_manager/machine/lock_holder_index.c */
struct holder *holder_find(struct lock_sm *sm, const struct resource *r, uint64_t lock_id); /* by lock_id or token */
void holder_index_on_grant(struct lock_sm *sm, struct holder *h);     /* once it is complete, the last of its resource */
void holder_index_on_release(struct lock_sm *sm, const struct holder *h); /* its resource does not count it any more */
void holder_indexes_fini(struct lock_sm *sm);
/* lock_wait.c */
struct waiter *waiter_find(struct lock_sm *sm, struct request_id req);
struct waiter *waiter_find_idem(struct lock_sm *sm, struct idem_key idem);
void waiter_take_over(struct lock_sm *sm, struct waiter *w, struct request_id req);
/* Takes a place in each queue (ahead of the others when it converts `converts`), or answers DEADLOCK. */
void lock_wait(struct lock_sm *sm, const struct lock_op *op, struct owner *o, struct session *s, struct resource **rs,
               struct holder *converts);
void waiters_of_holder_gone(struct lock_sm *sm, struct holder *h);  /* an upgrade that waits for a lock that is being freed */
void waiter_refuse(struct lock_sm *sm, struct waiter *w, const char *word, const char *text); /* answers and frees */
void waiter_free(struct lock_sm *sm, struct waiter *w);             /* leaves its queues; they are marked for regranting */
void regrant_mark(struct lock_sm *sm, struct resource *r);
/* o holds more than before: its other requests may now be re-entrant, or closed into a cycle. */
void recheck_mark(struct lock_sm *sm, struct owner *o);
/* Somebody waits for somebody else than before. */
static inline void waits_changed(struct lock_sm *sm)
{
    sm->waits++;
    sm->waits_ms = sm->time_ms;
}
/* True when nothing stands in w's way; for lock_sm_check. */
bool waiter_grantable(const struct lock_sm *sm, struct waiter *w);
void regrant_all(struct lock_sm *sm);
void lock_op_cancel(struct lock_sm *sm, const struct lock_op *op);
void lock_op_victim(struct lock_sm *sm, const struct lock_op *op);
void waiter_list(struct lock_sm *sm, struct waiter *w); /* into every list and map of waiters; its req, owner, session, idem are set */
/* lock_owner.c */
struct owner *owner_get(struct lock_sm *sm, slice_t name, slice_t key); /* who has another key is another owner */
const struct resource *owner_has(struct owner *o, struct resource **rs, uint32_t n); /* which of them it holds or waits for; NULL: none */
void owner_rest(struct lock_sm *sm, struct owner *o);               /* freed when it neither holds nor waits */
struct owner_waits *owner_waits_get(struct owner *o);               /* made when missing */
void owner_waits_rest(struct owner *o);                             /* freed when it waits for nothing and nobody looks at it */
/* lock_graph.c */
/* The cycle that w is on, as text into out; false: none. */
bool graph_cycle(struct lock_sm *sm, struct waiter *w, bool newest, struct buf *out);
bool holder_blocks(const struct holder *h, const struct waiter *w);
/* lock_summary.c: Like holder_blocks, but also true if h has one of the permits that w waits for, or belongs to another
 * session of w's owner. It serves only for display, because neither makes w wait for h's owner as a whole. */
bool holder_delays(const struct holder *h, const struct waiter *w);
/* lock_session.c */
struct session *session_find(struct lock_sm *sm, uint64_t id);
struct session *session_new(struct lock_sm *sm, uint64_t id, uint64_t ttl_ms, slice_t name);
void session_arm(struct lock_sm *sm, struct session *s);
void session_free(struct lock_sm *sm, struct session *s);
void session_end(struct lock_sm *sm, struct session *s);            /* frees what it holds; the record stays as ended */
bool session_attach(struct session *s, uint32_t group);
void lock_op_session(struct lock_sm *sm, const struct lock_op *op);
void session_settle(struct lock_sm *sm, struct session *s);         /* group 0: an ended session that nobody must confirm goes */
void sessions_forget(struct lock_sm *sm);
/* lock_dedup.c */
/* Returns the operation's IDEM id with its user and a hash of its kind, resources, mode and lock_id. */
struct idem_key op_idem(const struct lock_op *op);
/* Returns true, with an error in `reply`, if the operation's IDEM id is in use for another request. */
bool lock_idem_is_reused(struct lock_sm *sm, const struct lock_op *op, struct buf *reply);
/* True when op was answered before (the reply is given again) or still waits: nothing must be applied. */
bool lock_known(struct lock_sm *sm, const struct lock_op *op);
/* lock_repeat.c: Appends the reply to `op`, which repeats the IDEM id of the answered request `first`, and returns its code. */
enum lock_code lock_repeat(struct lock_sm *sm, const struct lock_op *op, const struct idem *first, struct buf *out);
void lock_remember(struct lock_sm *sm, struct request_id req, struct idem_key idem, enum lock_code code, slice_t reply);
/* What is asked as req from now on is a request that was withdrawn: it does nothing. */
void lock_withdraw(struct lock_sm *sm, struct request_id req);
void lock_op_origin_gone(struct lock_sm *sm, const struct lock_op *op);
/* lock_origin_timeout.c */
void origin_timeout_arm(struct lock_sm *sm, const struct origin *o);      /* something waits for o */
void origin_timeout_expire(struct lock_sm *sm, uint64_t horizon_ms, uint32_t max); /* at most so many waiters */
/* lock_deadlines.c */
void due_set(struct lock_sm *sm, struct due *d, uint64_t at_ms); /* armed or not */
void due_clear(struct lock_sm *sm, struct due *d);
struct due *due_first(struct lock_sm *sm, uint64_t now_ms, uint64_t horizon_ms); /* NULL: nothing is due */
void due_moved(struct lock_sm *sm, struct due_mark *mark);          /* it is a copy of the one that was armed */
void deadlines_check(const struct lock_sm *sm);
/* lock_due.c */
uint64_t maxhold_at(const struct holder *h); /* UINT64_MAX without MAXHOLD */
uint64_t leader_grace(const struct lock_sm *sm, const struct due *d);
void expire_holder(struct lock_sm *sm, struct holder *h);
void expire_wait(struct lock_sm *sm, struct waiter *w);
void expire_session(struct lock_sm *sm, struct session *s);
void lock_end_due(struct lock_sm *sm, slice_t items);
/* lock_query.c */
/* The result of req: what was granted, as a map, or for ACQUIREALL (n > 1) an array of maps. */
void reply_grants(struct lock_sm *sm, struct request_id req, struct idem_key idem, struct holder *const *granted, uint32_t n, uint64_t waited_ms);
/* Who stands in the way of o at r, as the end of a sentence: "r held by b EXCLUSIVE token 7 (+ 0 more), 2 waiting". */
void describe_blocked(const struct lock_sm *sm, struct resource *r, struct owner *o, const struct session *s, struct buf *out);
/* lock_snapshot.c: before it changes in what a snapshot has of it. */
void snap_resource(struct lock_sm *sm, struct resource *r);         /* its token or its queue, not its holders */
void snap_holder(struct lock_sm *sm, struct holder *h);
void snap_session(struct lock_sm *sm, struct session *s);
void snap_due(struct lock_sm *sm, struct due *d);                   /* what is due then */
/* Before it goes; these take it out of its list of all, too, but for holders. */
void snap_leave_resource(struct lock_sm *sm, struct resource *r);   /* from resources_all */
void snap_leave_free(struct lock_sm *sm, struct resource *r);       /* from retained */
void snap_leave_holder(struct lock_sm *sm, struct holder *h);
void snap_leave_session(struct lock_sm *sm, struct session *s);
void snap_leave_waiter(struct lock_sm *sm, struct waiter *w);
void lock_snapshot_init(struct lock_sm *sm);
/* lock_restore.c */
void lock_restore_drop(struct lock_sm *sm);

#endif
