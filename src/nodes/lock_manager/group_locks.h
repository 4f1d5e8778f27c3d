/* The lock service's state outside the replicated state machine (machine/lock_sm.h), and the functions that its files
 * share, including the internal requests that a node sends on behalf of its clients. */
#ifndef SYN_NODES_LOCK_MANAGER_GROUP_LOCKS_H
#define SYN_NODES_LOCK_MANAGER_GROUP_LOCKS_H

#include "nodes/base_node/routing/outbox.h"
#include "nodes/base_node/replica/leader_entry.h"
#include "nodes/base_node/requests.h"
#include "nodes/lock_manager/batcher.h"
#include "nodes/lock_manager/deadlock_search.h"
#include "nodes/lock_manager/lock_sim_probes.h"
#include "nodes/lock_manager/machine/lock_sm.h"
#include "nodes/node_state.h"

/* The lock service's unreplicated state for one group. */
struct group_locks {
    struct leader_entry due; /* the leader's pending LOCK_OP_DUE or LOCK_OP_RESTART_TTLS */
    /* True if clients could not renew for a while, for example during an election. Every lock and session must then get
     * its full TTL again before anything expires. */
    bool restart_ttls;
    /* Whether a client watches one of the group's locks, and whether a probe is in flight (doors/watch_gaps.c). */
    bool watched, probing;
    /* When locks_waiting_duty() next checks which nodes have waiters in this group. */
    uint64_t waiting_check_ms;
    /* The value of lock_sm_waits() and the group's term when the last deadlock search began. A change in either calls
     * for a new search. */
    uint64_t waits_searched, waits_term;
    /* The counters of this node's earlier replicas of the group, kept so that the node's counters never decrease. */
    struct lock_sm_stats past;
    /* The counters at the last call of locks_collect_stats(). */
    struct lock_sm_stats seen;
};

/* A prime, so that the keys of one group spread over all entries. */
enum { ADOPTED_SESSIONS_MAX = 4093 };

/* The lock service's unreplicated state for the whole node. */
struct node_locks {
    /* The results and events of applied entries that have not been sent yet. */
    struct lock_out out;
    /* The sum of the groups' counters, over only the periods in which this node was their leader. */
    struct lock_sm_stats counted;
    /* How many events of `out` have been passed to n->observer, the hook for tests and the simulator. */
    uint32_t observed_events;
    /* Scratch space for the default owner name of a request that gives no OWNER. */
    struct buf owner;
    uint64_t in_use_until_ms; /* See locks_are_in_use(). */
    struct lock_batcher batcher;
    struct deadlocks deadlocks;
    /* Sessions live in group 0. This resends the end of each session to the other groups in which it is registered,
     * until they confirm it. */
    struct outbox_state ends;
    uint64_t adopted_sessions[ADOPTED_SESSIONS_MAX]; /* A direct-mapped cache (doors/adopted_sessions.c). */
};

/* The web console's view of the locks (doors/lock_console.c). */
extern const struct view LOCK_VIEW;
/* Adds the events in `out` to the node's live trace (doors/lock_console.c). */
void locks_trace(struct node *n, const struct node_group *g, const struct lock_out *out);
/* Returns the name of an event, such as "granted", as a static string (doors/watch.c). */
const char *lock_event_name(enum lock_event_kind kind);
/* The lock service's hooks for transactions (lock_txn_ops.c). */
extern const struct txn_ops LOCK_TXN_OPS;

/* Returns the group's lock state machine, or NULL if this node has no replica of the group. */
static inline struct lock_sm *lock_machine(const struct node_group *g)
{
    return g->machine[SERVICE_LOCKS];
}
/* Returns the lock service's unreplicated state for the group. */
static inline struct group_locks *group_locks(const struct node_group *g)
{
    return g->priv[SERVICE_LOCKS];
}
/* Returns the lock service's unreplicated state for the node. */
static inline struct node_locks *locks_of_node(const struct node *n)
{
    return n->priv[SERVICE_LOCKS];
}

/* Returns the buffer that collects results and events while entries are applied. Events are collected only if a trace,
 * a LOCK.WATCH client or an observer needs them. */
struct lock_out *locks_out(struct node *n);
/* Sets *out to the group's lock statistics. If this node no longer has a replica of the group, the gauges are zero and
 * the counters keep their last values. */
void lock_group_stats(const struct node *n, const struct node_group *g, struct lock_sm_stats *out);
/* Implements service.collect_stats. If `ours` is true, which means that this node led the group since the previous
 * call, adds the increase of the group's counters to this node's totals. */
void locks_collect_stats(struct node *n, struct node_group *g, bool ours);

/* lock_propose_due.c */
/* Proposes the entry that expires locks, waits and sessions, or that restarts all TTLs, if one is due. The leader calls
 * it at the end of a turn. */
void locks_propose_due(struct node *n, struct node_group *g);

/* Returns the log time at which locks_propose_due next has something to expire, as grace_due_ms does. */
uint64_t locks_due_ms(const struct node *n, const struct node_group *g);

/* sessions.c */
/* Registers (attaches) the session that `r` names with the request's group, and then resends `r`. Sessions live in
 * group 0, and another group must learn of one before it can grant locks to it. Returns false if `r` names no
 * session. */
bool route_attach(struct node *n, struct request *r);
/* Attaches `session` to the group of `r`, and then resends `r`. If the session cannot be attached, `r` fails with that
 * error. */
void route_attach_session(struct node *n, const struct request *r, uint64_t session);
/* Sends a CANCEL for the waiting request `r`. `done` receives the reply, which says whether `r` was still waiting. The
 * `arg` of the CANCEL request is the sequence number of `r`. */
void route_cancel_waiter(struct node *n, const struct request *r, request_done_fn done);
/* On the leader of group 0, periodically tells the other groups to drop the sessions that have ended. */
void locks_session_duty(struct node *n, struct node_group *g);
/* Sends `op` to a group and ignores the reply. It fills in op->req and op->low, which serve to detect duplicates. */
void route_internal(struct node *n, uint32_t group, struct lock_op *op);
/* Sends `op` to a group like route_internal(), and passes the reply to `done`, which finds `arg` and `arg2` in its
 * request. */
void route_lock_op(struct node *n, uint32_t group, struct lock_op *op, request_done_fn done, uint64_t arg,
                   uint64_t arg2);
/* On the leader, periodically removes the waiters of node processes that are gone. Under PBFT no node is trusted to say
 * that of another. Each node then removes only the waiters of its own earlier processes, and sends heartbeats so that
 * the waiters of its current process do not time out. */
void locks_waiting_duty(struct node *n, struct node_group *g);
/* Asks `group` to refuse the waiting request `victim` with DEADLOCK. `cycle` is the text of the error. */
void route_victim(struct node *n, uint32_t group, struct request_id victim, slice_t cycle);

/* lock_inspect.c */
/* Implements service.inspect: adds a row to `out` for each lock holder and each session. */
void locks_inspect(const struct node *n, struct inspection *out);

/* lock_reseed.c */
/* Implements service.reseed, which adapts restored state to a new cluster: removes the group's waiters, and drops the
 * sessions that group 0 no longer has. */
void locks_reseed(struct node *n, struct node_group *g, struct reseed *reseed);
/* Implements service.split. */
void locks_split(struct group_split *s);

/* doors/watch.c */
/* Pushes the events in `out` to the clients that watch their resources (LOCK.WATCH). */
void doors_lock_events(struct node *n, struct node_group *g, const struct lock_out *out);
/* Returns true if any client of this node has a LOCK.WATCH subscription or waits in LOCK.OBSERVE. */
bool doors_want_events(const struct node *n);
/* Cancels the subscriptions to resources of `g`, whose events this node may miss, and pushes "moved" to their
 * clients. */
void doors_group_ended(struct node *n, struct node_group *g);
/* Tells the group's watchers that they may have missed events. Their subscriptions stay. */
void watches_report_gap(struct node *n, const struct node_group *g);

#endif
