/* Declarations shared by the lock service's door, which is the layer that serves its RESP commands and HTTP routes. */
#ifndef SYN_NODES_DOORS_LOCK_DOOR_H
#define SYN_NODES_DOORS_LOCK_DOOR_H

#include "nodes/doors/service_api.h"
#include "nodes/lock_manager/doors/observe.h"
#include "nodes/lock_manager/group_locks.h"
#include "nodes/replicated/commands/locks/lock_arguments.h"
#include "utils/hash_ring.h"

/* The lock service's interface to clients (lock_api.c), and the tables of routes and commands that it lists. */
extern const struct service_api lock_api;
extern const struct route_table http_lock_routes;
extern const struct command_table cmd_lock_rows, cmd_lock_query_rows;

/* One LOCK.WATCH subscription. */
struct watch {
    struct map_node by_name;
    struct list of_conn;
    struct list same; /* further watches of the same resource */
    bool in_map;
    bool missed; /* An event could not be sent, so the next push is "moved". */
    conn_id_t conn;
    size_t name_len;
    char name[];
};

/* The door's state for the whole node. */
struct lock_doors {
    struct map watches; /* by resource name */
    uint64_t n_watches;
    uint64_t check_ms; /* when watch_timers() next checks them */
    struct observations observations;
};
/* Returns the door's state for the node. */
static inline struct lock_doors *lock_doors(const struct node *n)
{
    return n->doors->priv[SERVICE_LOCKS];
}

/* The door's state for one connection. */
struct lock_conn {
    /* The connection's LOCK.WATCH subscriptions. */
    struct list watches;
    /* The implicit session of locks that are acquired with CONNECTION (conn_session.c). */
    struct conn_session {
        uint64_t id; /* 0 until the session has been created */
        uint64_t ttl_ms;
        /* `requested` is set once SESSION_CREATE has been sent. If that fails, it is cleared, and `failed` is set until
         * a command has reported the failure. */
        bool requested, failed;
        /* When the next keepalive is due. */
        uint64_t renew_ms;
        /* Until this time the session cannot have expired, so no other client can have been granted its locks. */
        uint64_t valid_until_ms;
    } session;
};
/* Returns the door's state for the connection. */
static inline struct lock_conn *lock_conn(const struct conn *c)
{
    return c->priv[SERVICE_LOCKS];
}

/* Returns the group that stores the lock on `resource`. */
static inline uint32_t lock_home(const struct node *n, slice_t resource)
{
    return node_name_group(n, SERVICE_LOCKS, resource);
}

/* adopted_sessions.c */
/* Returns true if `group` may refuse a request of `session`, which may be 0, because it has not adopted it yet. */
bool session_may_need_adoption(const struct node *n, uint64_t session, uint32_t group);
/* The on_waiting callback of a lock request. Its place in a wait queue shows that its session has been adopted. */
void lock_on_waiting(struct node *n, struct request *r);

/* cmd_lock_query.c */
/* Answers the call with a linearizable query at the group of q->resource. */
void ask_about_resource(struct call *c, const struct lock_query *q);

/* lock_unblock.c */
/* Registers the call as a blocked command, before its request with WAIT is submitted. */
void lock_wait_begin(const struct call *c);

/* conn_session.c */
/* Creates the connection's session, unless that is already under way. The connection is resumed when the reply arrives,
 * which may be before this function returns. */
void conn_session_request(struct node *n, struct conn *c);
/* Sends a keepalive for the connection's session if one is due. Closes the connection if the session may have
 * expired. */
void conn_session_timers(struct node *n, struct conn *c);
/* Ends the session of a connection that has closed, which releases its CONNECTION locks. */
void conn_session_closed(struct node *n, struct conn *c);

/* cmd_walk.c */
/* Runs the query `q` on one group after another, starting at its cursor, and merges the results into the call's reply.
 * LOCK.LIST stops when it has q->count rows. If `only` is not negative, only that group is queried. q->match is
 * copied. */
void call_walk(struct call *c, const struct lock_query *q, int64_t only);

/* watch.c */
/* Subscribes the connection to the events of the resource `name`, unless it is subscribed already. Copies the name. */
void watch_add(struct node *n, struct conn *c, slice_t name);
/* Cancels the connection's subscription to `name`. Returns false if there was none. */
bool watch_remove(struct node *n, struct conn *c, slice_t name);
/* Cancels all LOCK.WATCH subscriptions of the connection. */
void watch_drop_all(struct node *n, struct conn *c);
/* Pushes "moved" to the subscription's connection `c`. */
void watch_report_gap(struct node *n, struct conn *c, struct watch *w);

/* watch_gaps.c */
/* Checks once a second whether subscriptions may have missed events, and ends those. */
void watch_timers(struct node *n);

/* Adds the field "cycle" to the JSON body of an HTTP error if the error is DEADLOCK (http_lock.c). `text` is the
 * error's message. */
void lock_error_fields(struct buf *body, enum error_word word, slice_t text);

/* lock_metrics.c */
/* Appends the "Locks" section of INFO to `b`. */
void lock_info(struct node *n, struct buf *b);
/* Updates the lock metrics in n->metrics before they are exported. `out` is not used. */
void lock_metrics(struct node *n, struct buf *out);

/* These implement command.may_join (joined_locks.c). */
bool lock_may_join_acquire(struct call *c);
bool lock_may_join_release(struct call *c);
bool lock_may_join_renewal(struct call *c);
bool lock_may_join_query(struct call *c);

#endif
