/* Inside the locks' doors. */
#ifndef SYN_NODES_DOORS_LOCK_DOOR_H
#define SYN_NODES_DOORS_LOCK_DOOR_H

#include "nodes/doors/service_api.h"
#include "nodes/lock_manager/group_locks.h"
#include "utils/hash_ring.h"

extern const struct service_api lock_api;
extern const struct route_table http_lock_routes;
extern const struct command_table cmd_lock_rows, cmd_lock_query_rows;

/* What is kept of clients: watches by resource. */
struct lock_doors {
    struct map watches;
    uint64_t n_watches;
};
static inline struct lock_doors *lock_doors(const struct node *n)
{
    return n->doors->priv[SERVICE_LOCKS];
}

/* ... and of a connection. */
struct lock_conn {
    struct list watches;
    struct conn_session { /* for locks taken with CONNECTION (conn_session.c) */
        uint64_t id;      /* 0: none yet */
        bool asked, failed;
        uint64_t renew_ms;
        uint64_t valid_until_ms; /* until then nobody else can have its locks */
    } session;
};
static inline struct lock_conn *lock_conn(const struct conn *c)
{
    return c->priv[SERVICE_LOCKS];
}

static inline uint32_t lock_home(const struct node *n, slice_t resource)
{
    struct group_span of = node_groups_of(n, SERVICE_LOCKS);
    return of.first + lock_group(resource, of.count);
}

/* cmd_lock.c */
/* Parses SHARED or EXCLUSIVE. Returns false with the error in the call. */
bool arg_mode(struct call *c, slice_t s, enum lock_mode *out);

/* lock_unblock.c */
bool lock_unblock(struct node *n, const struct conn *c, uint64_t slot, enum unblock how);

/* conn_session.c */
void conn_session_request(struct node *n, struct conn *c); /* the connection is resumed when it is there */
void conn_session_timers(struct node *n, struct conn *c);
void conn_session_closed(struct node *n, struct conn *c);

/* cmd_walk.c */
/* Asks group after group, beginning with q's cursor, and fills the call's reply place with their answers as one (LIST
 * until its count is full). only >= 0: that group alone. q->match is copied. */
void call_walk(struct call *c, const struct lock_query *q, int64_t only);

/* watch.c */
void watch_add(struct node *n, struct conn *c, slice_t name);
bool watch_remove(struct node *n, struct conn *c, slice_t name);
void watch_drop_all(struct node *n, struct conn *c);

void lock_error_fields(struct buf *body, enum error_word word, slice_t text); /* http_lock.c */

/* lock_metrics.c */
void lock_info(struct node *n, struct buf *b);
void lock_metrics(struct node *n, struct buf *out);

#endif
