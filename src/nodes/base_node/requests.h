/* Requests on their way to whoever leads their group, and their answers on the way back (requests.c). */
#ifndef SYN_NODES_BASE_NODE_REQUESTS_H
#define SYN_NODES_BASE_NODE_REQUESTS_H

#include "communication/messages.h"
#include "nodes/base_node/routing/reply.h"
#include "nodes/node.h"
#include "nodes/state_machine/dedup.h"
#include "utils/buf.h"
#include "utils/list.h"
#include "utils/map.h"
#include "utils/metrics.h"
#include "utils/timer_wheel.h"

struct node_group;
struct node_peer;

enum request_kind { REQUEST_WRITE = FORWARD_WRITE, REQUEST_READ = FORWARD_READ, REQUEST_ADMIN = FORWARD_ADMIN };

enum request_state {
    REQUEST_PARKED,   /* no leader to send it to yet */
    REQUEST_SENT,     /* forwarded to `sent_to` */
    REQUEST_PROPOSED, /* in our own log */
    REQUEST_READING,  /* waiting for a read round of ours */
};

#define WAIT_FOREVER UINT64_MAX

/* Called once. The request is freed by the caller of the callback afterwards. */
typedef void (*request_done_fn)(struct node *n, struct request *r, struct reply a);

struct request {
    struct map_node by_seq;
    struct list in_group; /* node_group.pending[waits], ascending seq */
    struct timer timer;   /* gives up at its time */
    uint64_t seq;
    uint32_t group;
    enum request_kind kind;
    enum request_state state;
    bool waits;     /* may be answered much later (WAIT): its sequence is counted apart */
    bool not_ready; /* is what a leader said of it last */
    uint32_t
        uncertain;    /* how often it was sent or proposed without a word that it was not done: it may have happened */
    uint64_t wait_ms; /* beyond the time that every request has; WAIT_FOREVER */
    uint32_t timeout_extensions; /* how many more times it has that time while its group has a leader */
    node_id_t sent_to;
    uint32_t tries;
    uint32_t items; /* messages that it carries, if they are not counted as pending work elsewhere */
    uint32_t work;  /* its share of node.pending_work */
    uint64_t began_ms;
    struct buf payload; /* service byte and operation or query */
    request_done_fn done;
    conn_id_t conn; /* 0: internal */
    uint64_t slot;  /* the connection's reply place */
    uint64_t arg;   /* for `done` */
    uint64_t arg2;
    enum metric_request_type metric;
    enum metric_operation operation;
};

struct request *request_new(struct node *n, uint32_t group, enum request_kind kind, bool waits, request_done_fn done);
struct request *request_find(struct node *n, uint64_t seq); /* NULL: it is gone */
struct request_id request_id_of(const struct node *n, const struct request *r);
uint64_t request_low(const struct node *n, uint32_t group, bool waits);
void request_submit(struct node *n, struct request *r); /* takes it; answers through done, perhaps at once */
void request_cancel(struct node *n, uint64_t seq);      /* its client is gone */
/* One that was never submitted: it is asked as a part of another one. From then on nobody finds it; it ends with one of
 * the next two. */
void request_detach(struct node *n, struct request *r);
void request_finish_detached(struct node *n, struct request *r, struct reply a);
void request_free_detached(struct node *n, struct request *r);               /* nobody is answered */
void request_drop(struct node *n, uint64_t seq);                             /* it is not answered */
void request_done_ignore(struct node *n, struct request *r, struct reply a); /* a `done` for what nobody waits for */
void request_answer(struct node *n, uint64_t seq, struct reply a);
void request_on_forward_reply(struct node *n, const struct peer_forward_reply *f); /* by another node */
void request_refuse(struct node *n, uint64_t seq,
                    slice_t error); /* not done, for this reason; UNCERTAIN when an earlier attempt may be */
void request_refused(struct node *n, uint64_t seq, enum forward_status status, node_id_t leader, node_id_t from);
void request_again(struct node *n, uint64_t seq);
void request_park(struct node *n, uint64_t seq);
bool request_group(struct node *n, uint64_t seq, uint32_t *group); /* false: the request is gone */
void route_leader_changed(struct node *n, struct node_group *g);
void route_peer_lost(struct node *n, node_id_t peer);
void route_timers(struct node *n);
uint64_t route_deadline(const struct node *n);             /* of those that are parked; the wheel has its own */
void route_no_leader(const struct node *n, struct buf *b); /* -NOQUORUM or -LOADING: nothing was done */
void route_fini(struct node *n);

#endif
