/* The lock service's part of a group's state machine: resources, owners, sessions, the wait-for graph (docs/internals/locks.md).
 *
 * Deterministic (K12): what it does depends on its state and on the applied operations only. Time is the leader's log time
 * carried by each entry (milliseconds, never falling); nothing here reads a clock. The leader says when something is due
 * (LOCK_OP_DUE), every replica finds what.
 *
 * Replies are produced as RESP3 bytes (communication/resp.h); doors copy, down-convert to RESP2, or turn them into JSON. */
#ifndef SYN_NODES_LOCKS_LOCK_SM_H
#define SYN_NODES_LOCKS_LOCK_SM_H

#include "nodes/lock_manager/machine/lock_signature.h"
#include "nodes/state_machine/dedup.h"
#include "nodes/state_machine/horizon.h"
#include "utils/buf.h"
#include "utils/slice.h"

enum { LOCK_TTL_MS_DEFAULT = 30000 }; /* the TTL of a lock or session whose entry has none */

enum lock_mode { LOCK_SHARED = 1, LOCK_EXCLUSIVE = 2 };

enum lock_op_kind {
    LOCK_OP_ACQUIRE = 1,      /* n resources: 1, or more for ACQUIREALL (all or nothing, all with one mode) */
    LOCK_OP_RELEASE,          /* resource, lock_id (a lock_id or a token, both accepted) */
    LOCK_OP_RENEW,            /* resource, lock_id, ttl_ms */
    LOCK_OP_CONVERT,          /* resource, lock_id, mode, wait_ms */
    LOCK_OP_FORCE,            /* resource, reason, lock_id (the newest token, or 0 for any): frees all holders, audited */
    LOCK_OP_CANCEL,           /* the request `target` leaves its queues, or is withdrawn if it was not applied yet (its connection closed) */
    LOCK_OP_ORIGIN_GONE,      /* target.origin is dead, restarted or cut off: all its waiters leave, without an answer */
    LOCK_OP_SESSION_CREATE,   /* ttl_ms, name (in `owner`), the client's database (in `group`); group 0. Reply: the id */
    LOCK_OP_SESSION_KEEPALIVE,/* session; group 0 */
    LOCK_OP_SESSION_END,      /* session; group 0: frees everything of it in this group, in this one entry */
    LOCK_OP_SESSION_ATTACH,   /* session, group: group 0 records that `group` may hold something of the session */
    LOCK_OP_SESSION_ADOPT,    /* session: another group learns of an attached session */
    LOCK_OP_SESSION_DROP,     /* session: another group frees everything of an ended session; idempotent */
    LOCK_OP_SESSION_DETACHED, /* session, group: group 0 records that `group` has confirmed the end */
    LOCK_OP_DUE,              /* leader, with its horizon: lock TTLs, MAXHOLDs, waits and sessions end whose time came, at most
                               * LIMIT_DUE_PER_ENTRY. Under CLUSTER_VERSION_FIRST those in items */
    LOCK_OP_VICTIM,           /* leader: refuse the waiting request `target` as deadlocked across groups; reason = the cycle */
    LOCK_OP_RESTART_TTLS,             /* leader: nobody could renew for a while, every TTL runs in full again; not under CLUSTER_VERSION_FIRST */
    LOCK_OP_HEARTBEAT,             /* the node that asks is there: what it asked for goes on waiting; not before FEATURE_BFT */
    LOCK_OP_BATCH,            /* items: several operations with one request ID (lock_batch.h); not before FEATURE_ENGINE */
    LOCK_OP_MAX
};

#define LOCK_WAIT_FOREVER UINT64_MAX

struct lock_op {
    enum lock_op_kind kind;
    struct request_id req;
    uint64_t low;             /* origin's lowest sequence number without an answer: older dedup records may go */
    slice_t idem;             /* IDEM id given by the client, or empty */
    uint64_t user;            /* who gave it (idem_user), or 0; not before FEATURE_SCOPED_IDS */
    uint32_t n;
    const slice_t *resources; /* n of them (decode: points into the caller's scratch array) */
    enum lock_mode mode;
    slice_t owner;            /* never empty for ACQUIRE: the door chooses one when the client names none */
    bool once;                /* ACQUIRE: refused when the owner has the lock, or waits for it; not before FEATURE_ONCE */
    uint32_t permits;         /* If not 0, a SHARED request needs fewer holders than this. From FEATURE_SEMAPHORES on */
    uint64_t session;         /* 0: none, the lock lives by its own TTL */
    uint64_t ttl_ms;          /* never 0 for an ACQUIRE without a session: the door writes its node's LOCK_TTL */
    uint64_t maxhold_ms;      /* 0: unbounded */
    uint64_t wait_ms;         /* 0: try; LOCK_WAIT_FOREVER: until cancelled */
    slice_t meta;
    uint64_t lock_id;
    slice_t reason;
    struct request_id target;
    uint32_t group;
    slice_t items;            /* LOCK_OP_DUE: its horizon, or version 1's list. LOCK_OP_BATCH: by lock_batch_add */
    slice_t key;              /* of the lock (lock_signature.h), or empty; not before FEATURE_HOLDER_KEYS */
    slice_t signature;            /* with a key: that the sender knows its secret */
    slice_t signed_bytes;           /* decode: what the proof is about */
    bool late;                /* A waiting request is resent so late that its reply may have been forgotten. From cluster version 9 on */
};
enum { LOCK_LATE_MARK = 1 };  /* The byte that follows a late operation. It is outside the proof, so a node can add it. */

void lock_op_encode(struct buf *out, const struct lock_op *op);
/* resources: scratch for at most `max` names. False: malformed (counted and refused; never applied). */
bool lock_op_decode(slice_t bytes, struct lock_op *op, slice_t *resources, uint32_t max);
/* Returns the lowest cluster version at which replicas accept the operation. */
uint32_t lock_op_first_version(const struct lock_op *op);

/* Result codes beside the error words in the reply; NEED_ATTACH never reaches a client. */
enum lock_code { LOCK_DONE, LOCK_ERROR, LOCK_NEED_ATTACH };

struct lock_result {
    struct request_id req;
    enum lock_code code;
    size_t reply_off, reply_len; /* RESP3 bytes in lock_out.replies */
};

enum lock_event_kind { LOCK_EV_GRANTED, LOCK_EV_RELEASED, LOCK_EV_EXPIRED, LOCK_EV_FORCED, LOCK_EV_CONTENDED, LOCK_EV_CONVERTED,
                       LOCK_EV_WAITS, LOCK_EV_DEADLOCK /* for the trace alone: of who waits, and of who was refused for it */ };

struct lock_event { /* for LOCK.WATCH and holders' pushes; names are offsets into lock_out.names: a reply may be half written */
    enum lock_event_kind kind;
    bool waited;                 /* GRANTED: it had waited for others */
    uint64_t lock_id, token;
    size_t resource_off, resource_len;
    size_t owner_off, owner_len;
    size_t cycle_off, cycle_len; /* DEADLOCK: as in its error */
};

/* What one or more applies produced; the caller clears it between batches. Owned arrays that keep their memory. */
struct lock_out {
    struct buf replies;
    struct buf names; /* of events */
    struct lock_result *results;
    uint32_t n_results, cap_results;
    struct lock_event *events;
    uint32_t n_events, cap_events;
    struct request_id *queued; /* The requests that have a place in a wait queue after their entry. */
    uint32_t n_queued, cap_queued;
    uint64_t added_bytes; /* the memory that was charged to databases, without what was freed */
    bool want_events; /* false: events are not collected */
};
void lock_out_clear(struct lock_out *o);
void lock_out_fini(struct lock_out *o);
static inline slice_t lock_out_reply(const struct lock_out *o, const struct lock_result *r)
{
    return slice_of(o->replies.ptr + r->reply_off, r->reply_len);
}

struct lock_sm_options {
    uint32_t group;             /* 0 is the meta group: sessions live there */
    uint64_t hash_key;          /* for tables keyed by client bytes; may differ between replicas */
    uint64_t epoch;             /* cluster epoch: token = epoch << 48 | log index */
    uint64_t default_ttl_ms;    /* LOCK_TTL: what 3d04532 gives locks whose ACQUIRE has no TTL, under CLUSTER_VERSION_FIRST */
    uint64_t dedup_ms;          /* IDEM window by log time, default 120000 */
    uint32_t dedup_count;       /* and by count, default 100000 */
    uint32_t retained_count;    /* free resources whose newest token is remembered for CHECK, default 100000 */
    uint32_t loose_count;       /* held resources that are ready for changes; what exceeds them takes a third of the memory, if one owner has it and nobody waits */
    bool is_bft;                /* nobody is believed who says that another node is gone: what waits for it leaves after LOCK_ORIGIN_TIMEOUT_MS */
    struct tenant_usage *usage; /* as in struct dedup */
    const struct bounds *bounds; /* outlives the machine; NULL: those of every day */
};

/* By log time: what waits for a node that nothing was heard of for so long leaves; a node that has nothing else to say says LOCK_OP_HEARTBEAT as often. */
enum { LOCK_ORIGIN_TIMEOUT_MS = 15000, LOCK_HEARTBEAT_MS = 3000 };

struct lock_sm;
struct lock_sm *lock_sm_new(const struct lock_sm_options *o);
void lock_sm_free(struct lock_sm *sm);

/* From now on operations are applied by these rules (nodes/base_node/membership/cluster_version.h); a new machine has CLUSTER_VERSION_FIRST. now_log_ms: of the group's newest
 * entry. Raising them is as a change of leader: every TTL and session counts in full from now. */
void lock_sm_set_version(struct lock_sm *sm, uint32_t cluster_version, uint64_t now_log_ms);
/* Applies one committed operation. Malformed bytes are a no-op that counts (an older or newer version wrote them). */
void lock_sm_apply(struct lock_sm *sm, uint64_t index, uint64_t term, uint64_t time_ms, slice_t op, struct lock_out *out);

/* lock_txn.c: what a transaction does to locks. all: its operations and queries, put together by _join. */
void lock_txn_add(struct buf *all, bool query, slice_t op);
void lock_txn_sessions(slice_t all, void (*fn)(void *arg, uint64_t session), void *arg); /* that it names */
bool lock_txn_authorize(slice_t all, bool (*may)(slice_t op, uint64_t origin, uint32_t cluster_version), uint64_t origin,
                       uint32_t cluster_version); /* of each operation; false, too, of damaged ones */
enum lock_txn_verdict { LOCK_TXN_OK, LOCK_TXN_REFUSED /* why */, LOCK_TXN_NEEDS_SESSION /* as LOCK_NEED_ATTACH */ };
/* A LOCK_Q_CHECK that is not true makes the whole impossible. */
enum lock_txn_verdict lock_sm_validate(const struct lock_sm *sm, slice_t all, struct buf *why);
/* Does it, if it stands. answers: u32 length and RESP3 of each. Nobody waits in a transaction. */
void lock_sm_apply_steps(struct lock_sm *sm, uint64_t index, uint64_t term, uint64_t time_ms, slice_t all, struct lock_out *out, struct buf *answers);
/* Grants the released locks to their waiters. It must follow the last lock_sm_apply_steps() of a transaction. */
void lock_sm_end_txn(struct lock_sm *sm);

/* Restarts every TTL, as LOCK_OP_RESTART_TTLS and a PBFT view change do (locks.md, K5). */
void lock_sm_lead(struct lock_sm *sm, uint64_t now_log_ms);
uint64_t lock_sm_next_due_ms(const struct lock_sm *sm); /* log time; UINT64_MAX: never */
/* Like lock_sm_next_due_ms, for one class. The deadlines of waiters are fixed, and all others are renewable. */
uint64_t lock_sm_class_due_ms(const struct lock_sm *sm, enum deadline_class which);
/* Returns true if anything can expire. All replicas agree on this, whereas lock_sm_next_due_ms may be early on some. */
bool lock_sm_has_deadlines(const struct lock_sm *sm);

/* Ended sessions that other groups must still confirm (group 0): calls fn for up to max of them, oldest first. */
void lock_sm_unconfirmed(const struct lock_sm *sm, uint32_t max, void (*fn)(void *arg, uint64_t session, uint32_t group), void *arg);

/* Calls fn for each origin of which a request waits here; heard_ms: log time of the last operation that its node asked for. */
void lock_sm_waiting(const struct lock_sm *sm, void (*fn)(void *arg, uint64_t origin, uint64_t heard_ms), void *arg);

/* Queries: encoded by the door, answered by the leader after a confirmed read, as RESP3. */
enum lock_query_kind {
    LOCK_Q_INFO = 1,   /* resource: map (state, mode, token, holders[], waiters[], queue_length) */
    LOCK_Q_CHECK,      /* resource, token: :1 while it is held under that token or nothing newer was granted, or [0, newest] */
    LOCK_Q_LIST,       /* match (glob without backtracking), cursor, count: [next_cursor, [map...]] in the order of creation; 0: the end */
    LOCK_Q_WAITGRAPH,  /* array of edges {waiter, resource, holder, mode, waited_ms}; `count` is 1 plus their database, or 0 for all */
    LOCK_Q_DOT,        /* the same as Graphviz text */
    LOCK_Q_SESSIONS,   /* array of maps (id, name, ttl_ms, locks, ...); a `cursor` other than 0 is the lowest ID of a page */
    LOCK_Q_STATS,      /* map of counters: locks by mode, waiters, sessions, resources, grants, timeouts, deadlocks, expirations */
    LOCK_Q_WAITS,      /* between nodes, as the next: token (a hash key), cursor; who waits for whom (lock_manager/machine/deadlock_query.h) */
    LOCK_Q_WAIT_STEP,  /* match, token: does this request still wait for that one? */
    LOCK_Q_VERIFY,     /* resource, token, mode, owner, meta: milliseconds for which that grant is still held, or 0 */
    LOCK_Q_EXCLUSIVE_HOLDER, /* resource: map (resource, token, owner, meta); the token is 0 if there is none */
    LOCK_Q_MAX
};
struct lock_query {
    enum lock_query_kind kind;
    slice_t resource;
    uint64_t token;
    slice_t match;
    uint64_t cursor;
    uint32_t count;
    enum lock_mode mode; /* This field and the next two are encoded for LOCK_Q_VERIFY. */
    slice_t owner;       /* In LOCK_Q_LIST, this is an optional pattern for a holder or waiter. */
    slice_t meta;        /* empty: any */
};
void lock_query_encode(struct buf *out, const struct lock_query *q);
bool lock_query_decode(slice_t bytes, struct lock_query *q);
/* What LOCK_Q_CHECK says; *newest: token of the resource, 0: it is not known. */
bool lock_sm_is_current(const struct lock_sm *sm, slice_t resource, uint64_t token, uint64_t *newest);
/* True: the resource is known here, its newest token is above this one, and this one holds nothing any more. */
bool lock_sm_fenced(const struct lock_sm *sm, slice_t resource, uint64_t token, uint64_t *newest);
void lock_sm_query(const struct lock_sm *sm, uint64_t now_log_ms, const struct lock_query *q, struct buf *reply);

/* For a console: first what is waited for, then what is held, at most `rows` resources and about max_bytes; O(rows), however many there are. */
struct lock_summary {
    struct buf resources, graph; /* JSON objects, with commas between them (docs/http.md) */
    uint64_t held, waiting, more; /* more: resources that are not shown */
    uint32_t rows;               /* that are left */
    size_t max_bytes;
};
void lock_sm_summarize(const struct lock_sm *sm, uint64_t now_log_ms, struct lock_summary *out);

/* Calls fn for each lock that is held, in the order in which their resources were made. */
struct lock_held { slice_t resource, owner; uint64_t token, session; uint32_t waiters; enum lock_mode mode; };
void lock_sm_held(const struct lock_sm *sm, void (*fn)(void *arg, const struct lock_held *h), void *arg);
bool lock_sm_has_session(const struct lock_sm *sm, uint64_t id); /* that lives */
struct lock_session { uint64_t id, ttl_ms; slice_t name; uint32_t locks; };
void lock_sm_sessions(const struct lock_sm *sm, void (*fn)(void *arg, const struct lock_session *s), void *arg); /* that live */

/* Grows whenever somebody may have begun to wait for somebody; 0 while nobody waits. *since_ms: log time of the last change. No part of the replicated
 * state: what another replica says cannot be compared. */
uint64_t lock_sm_waits(const struct lock_sm *sm, uint64_t *since_ms);

/* Counters and gauges for metrics; plain numbers, O(1). */
struct lock_sm_stats {
    uint64_t held_shared, held_exclusive, resources, waiters, sessions;
    uint64_t grants, releases, timeouts, deadlocks, expirations, forced, stale, refused_malformed;
    uint64_t bytes; /* estimate of the memory held */
    uint64_t looks; /* at holders, in search of deadlocks */
};
void lock_sm_stats(const struct lock_sm *sm, struct lock_sm_stats *out);

/* Snapshots that never stop the loop: begin marks a consistent cut, step appends at most max bytes of it, true when it is complete. Applies
 * may come between steps: what they change is written as it was. abort forgets. */
void lock_sm_snapshot_begin(struct lock_sm *sm);
bool lock_sm_snapshot_step(struct lock_sm *sm, size_t max_bytes, struct buf *out);
void lock_sm_snapshot_abort(struct lock_sm *sm);
/* Restores from pieces (cut anywhere) into a new, empty state machine. False: malformed. end checks completeness. */
bool lock_sm_restore_piece(struct lock_sm *sm, slice_t piece);
bool lock_sm_restore_end(struct lock_sm *sm);
/* Returns true if the last applied operation had an index above `index` or a log time after `log_ms`. */
bool lock_sm_is_ahead(const struct lock_sm *sm, uint64_t index, uint64_t log_ms);

/* Equal on replicas with equal applied histories, snapshot or not (R5, W10): a running digest over applied operations and
 * their results, O(1); and an O(n) hash of the whole state, independent of order, for tests. */
uint64_t lock_sm_digest(const struct lock_sm *sm);
uint64_t lock_sm_state_hash(const struct lock_sm *sm);
void lock_sm_reset_digest(struct lock_sm *sm); /* from now on it covers only later operations */
/* K1, K6, K7 and structure; asserts. lock_sm_check_resource is the O(1) part, run after applies in the simulator. */
void lock_sm_check(const struct lock_sm *sm);

#endif
