/* What a node keeps for the locks beside their machine (machine/lock_sm.h), and the small requests it sends for its
 * clients. */
#ifndef SYN_NODES_LOCK_MANAGER_GROUP_LOCKS_H
#define SYN_NODES_LOCK_MANAGER_GROUP_LOCKS_H

#include "nodes/base_node/routing/outbox.h"
#include "nodes/base_node/replica/leader_entry.h"
#include "nodes/base_node/requests.h"
#include "nodes/lock_manager/deadlock_search.h"
#include "nodes/lock_manager/lock_introspect.h"
#include "nodes/lock_manager/machine/lock_sm.h"
#include "nodes/node_state.h"

struct group_locks {
    struct leader_entry due;   /* LOCK_OP_DUE, or ANEW */
    bool restart_ttls;         /* nobody could renew for a while: TTLs are to run in full again before anything ends */
    uint64_t waiting_check_ms; /* when to ask next whose requests wait here */
    uint64_t waits_searched,
        waits_term;            /* what lock_sm_waits said when deadlocks were looked for last, and our term then */
    struct lock_sm_stats past; /* counted by replicas that have ended here: what a node counts never falls */
    struct lock_sm_stats seen; /* as counted when locks_count last looked */
};

struct node_locks {
    struct lock_out out;
    struct lock_sm_stats counted; /* by the groups' machines while this node led */
    uint32_t observed_events;     /* of out */
    struct buf owner;             /* scratch: the name of one that its request leaves out */
    struct deadlocks deadlocks;
    struct outbox_state ends; /* of sessions, to the groups that hold something of them */
};

extern const struct view LOCK_VIEW; /* doors/lock_console.c, as the next */
void locks_trace(struct node *n, const struct node_group *g, const struct lock_out *out);
const char *lock_event_name(enum lock_event_kind kind); /* doors/watch.c */
extern const struct txn_ops LOCK_TXN_OPS;               /* lock_txn_ops.c */

extern const struct script_command lock_callables[]; /* doors/script_locks.c */
static inline struct lock_sm *lock_machine(const struct node_group *g)
{
    return g->machine[SERVICE_LOCKS];
}
static inline struct group_locks *group_locks(const struct node_group *g)
{
    return g->priv[SERVICE_LOCKS];
}
static inline struct node_locks *locks_here(const struct node *n)
{
    return n->priv[SERVICE_LOCKS];
}

struct lock_out *locks_out(struct node *n); /* where applying puts what it has to say */
/* Of a group, also when it has no replica here any more. */
void lock_counts(const struct node *n, const struct node_group *g, struct lock_sm_stats *out);
void locks_count(struct node *n, struct node_group *g, bool ours); /* service.collect_stats */

/* lock_propose_due.c */
void locks_propose_due(struct node *n, struct node_group *g); /* leader, at a turn's end */

/* sessions.c */
/* The group does not know the request's session yet. False: it names none. */
bool route_attach(struct node *n, struct request *r);
void route_attach_session(struct node *n, const struct request *r, uint64_t session); /* r is sent again afterwards */
void route_cancel_waiter(struct node *n, const struct request *r,
                         request_done_fn done); /* done: whether it waited; its arg is r's number */
void locks_session_duty(struct node *n,
                        struct node_group *g); /* group 0's leader: ended sessions to the other groups */
void route_internal(struct node *n, uint32_t group, struct lock_op *op); /* nobody waits for the answer */
/* The same, answered through done, which finds arg and arg2 in its request. */
void route_lock_op(struct node *n, uint32_t group, struct lock_op *op, request_done_fn done, uint64_t arg,
                   uint64_t arg2);
void route_origin_gone(struct node *n, uint64_t origin);
void locks_waiting_duty(struct node *n,
                        struct node_group *g); /* leader: requests of nodes that are gone wait no more */
void route_victim(struct node *n, uint32_t group, struct request_id victim, slice_t cycle);

/* lock_manager/lock_inspect.c */
void locks_inspect(const struct node *n, struct inspection *out);

/* lock_manager/lock_reseed.c */
void locks_reseed(struct node *n, struct node_group *g, struct reseed *reseed);

/* doors/watch.c */
void doors_lock_events(struct node *n, struct node_group *g, const struct lock_out *out);
bool doors_want_events(const struct node *n);
void doors_group_ended(struct node *n, struct node_group *g); /* no events of it come here any more */

#endif
