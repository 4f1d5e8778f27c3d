/* Routes this node's requests to the leaders of their groups, retries them, and delivers their replies. Implemented in
 * requests.c. */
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

/* A write becomes a log entry, a read is linearizable, and an admin request is run by admin_execute. */
enum request_kind { REQUEST_WRITE = FORWARD_WRITE, REQUEST_READ = FORWARD_READ, REQUEST_ADMIN = FORWARD_ADMIN };

enum request_state {
    REQUEST_PARKED,   /* Waiting for a leader, or for a retry. */
    REQUEST_SENT,     /* Forwarded to the node `sent_to`. */
    REQUEST_PROPOSED, /* Proposed to this node's replica. */
    REQUEST_READING,  /* Queued as a read at this node's replica. */
};

/* The value of request.wait_ms for a request that never times out. */
#define WAIT_FOREVER UINT64_MAX

/* Receives the reply to a request. It is called at most once, and the request is freed after it returns. */
typedef void (*request_done_fn)(struct node *n, struct request *r, struct reply a);

/* A request that this node has made and that has no reply yet. */
struct request {
    struct map_node by_seq;
    struct list in_group; /* Links it into node_group.pending[waits], in ascending order of seq. */
    struct list in_chain; /* Links it into node_group.chained, or is empty. */
    struct timer timer;   /* Fires when the request times out. */
    uint64_t seq;
    uint32_t group;
    enum request_kind kind;
    enum request_state state;
    /* The reply may come much later, as for a lock request with WAIT. Duplicate detection treats such requests as
     * coming from a separate sender, so that one long wait does not force state machines to remember the replies to all
     * later requests (request_low). */
    bool waits;
    /* The write cleans up after a client and is safe to repeat, so it is resent until the group answers it. */
    bool is_cleanup;
    uint8_t chain;  /* The enum write_chain of a write that has been submitted. */
    bool not_ready; /* The leader's last refusal was FORWARD_NOT_READY. */
    /* The write is sent, or sent again, only when the leader has room for it (routing/backoff.h). */
    bool awaits_room;
    /* The leader has refused it, or the write before it in its chain, with FORWARD_BUSY, and it was not sent since. */
    bool met_busy_leader;
    uint64_t retry_ms;      /* If it awaits room, it is not sent before this time. */
    uint32_t busy_refusals; /* How often the leader has refused it with FORWARD_BUSY. */
    /* The number of times that this write was sent or proposed and not refused. If it is above 0, the write may have
     * taken effect. */
    uint32_t uncertain;
    uint64_t wait_ms; /* If `waits` is set, the time allowed in addition to REQUEST_TIMEOUT, or WAIT_FOREVER. */
    /* How many more times the request gets a new timeout instead of failing. It gets one only if the group has a leader
     * and a quorum of the members is connected. */
    uint32_t timeout_extensions;
    uint64_t paused_ms; /* The value of busy.paused_ms when the timer was set; UINT64_MAX if pauses do not extend it. */
    node_id_t sent_to;
    /* The number of retries so far. */
    uint32_t tries;
    /* The number of queue messages that the request publishes, which is added to `work`; 0 if they are counted
     * elsewhere. */
    uint32_t items;
    /* The estimated cost of this request. It is included in node.pending_work, by which clients are throttled. */
    uint32_t work;
    uint64_t began_ms;
    struct buf payload; /* The service ID, followed by the operation or query. */
    request_done_fn done;
    /* If not NULL, this is called whenever a leader reports that the request waits there. It must not end requests. */
    void (*on_waiting)(struct node *n, struct request *r);
    conn_id_t conn; /* The client's connection; 0 for an internal request, or if the client has gone. */
    /* The position reserved for the reply, which keeps the connection's replies in the order of its commands. */
    uint64_t slot;
    uint64_t arg; /* arg and arg2 are free for use by `done`. */
    uint64_t arg2;
    enum metric_request_type metric;
    enum metric_operation operation;
};

/* Allocates a request with the next sequence number. The caller fills in the payload and calls request_submit. */
struct request *request_new(struct node *n, uint32_t group, enum request_kind kind, bool waits, request_done_fn done);

/* Returns the pending request with this sequence number, or NULL if it has finished. */
struct request *request_find(struct node *n, uint64_t seq);

/* Returns the request's cluster-wide ID, by which state machines detect duplicates. */
struct request_id request_id_of(const struct node *n, const struct request *r);

/* Returns the lowest sequence number that is still pending for this group and value of `waits`, or the next unused
 * number if none is. This node never retries a request with a lower number, so state machines may forget the replies
 * that they keep for duplicates of those requests. */
uint64_t request_low(const struct node *n, uint32_t group, bool waits);

/* Takes ownership of `r` and routes it. The `done` callback may run before this function returns. */
void request_submit(struct node *n, struct request *r);

/* Records that the request's client has gone, and notifies its service. The request stays pending unless the service
 * drops it. */
void request_cancel(struct node *n, uint64_t seq);

/* Removes a request from the node's tables. It is used for a request that is never submitted because it becomes part of
 * another one. The caller must end it with request_finish_detached or request_free_detached. */
void request_detach(struct node *n, struct request *r);

/* Passes `a` to the callback of a detached request, and frees the request. */
void request_finish_detached(struct node *n, struct request *r, struct reply a);

/* Frees a detached request without calling its callback. */
void request_free_detached(struct node *n, struct request *r);

/* Makes the request time out when the timers run next. Unlike request_drop, this is safe in any request's callback. */
void request_expire(struct node *n, struct request *r);

/* Makes the request time out after `ms` from now, not counting pauses (clocks/busy.h). */
void request_set_timeout(struct node *n, struct request *r, uint64_t ms);

/* Frees request `seq` without calling its callback. Does nothing if the request has finished. */
void request_drop(struct node *n, uint64_t seq);

/* A `done` callback that ignores the reply. */
void request_done_ignore(struct node *n, struct request *r, struct reply a);

/* Passes `a` to the callback of request `seq`, and frees the request. Does nothing if it has already finished. */
void request_answer(struct node *n, uint64_t seq, struct reply a);

/* Calls the on_waiting callback of request `seq`, if it is still pending and has one. */
void request_is_waiting(struct node *n, uint64_t seq);

/* Passes the reply to the request's callback, and frees the request, unless services_result_is_final parks it. */
void request_finish(struct node *n, struct request *r, struct reply a);

/* Finishes a request whose reply is malformed with an error. */
void request_not_understood(struct node *n, struct request *r);

/* Handles PEER_FORWARD_REPLY, which holds a reply, a step in the transfer of a long one, or a refusal. */
void route_on_forward_reply(struct node *n, struct node_peer *p, const struct peer_forward_reply *f);

/* Validates a reply that a peer has sent, and finishes the request with it, or with an error if it is malformed. */
void request_on_forward_reply(struct node *n, const struct peer_forward_reply *f);

/* Fails request `seq` with the RESP error `error`. If an earlier attempt may have taken effect, the request fails with
 * UNCERTAIN instead. */
void request_refuse(struct node *n, uint64_t seq, slice_t error);

/* Handles the refusal of one attempt by node `from`. Depending on `status`, the request fails, is retried, or is
 * retried after its client session has been registered with the group. `leader` is the leader that `from` knows, or
 * 0. */
void request_refused(struct node *n, uint64_t seq, enum forward_status status, node_id_t leader, node_id_t from);

/* Records the leader, or 0, that another node has named instead of taking a request. */
void route_note_leader(const struct node *n, struct node_group *g, node_id_t leader);

/* Routes request `seq` again, if it is still pending. */
void request_again(struct node *n, uint64_t seq);

/* Parks read request `seq` for a later retry. Does nothing unless its state is REQUEST_READING. */
void request_park(struct node *n, uint64_t seq);

/* Stores the group of request `seq` in *group. Returns false if the request has finished. */
bool request_group(struct node *n, uint64_t seq, uint32_t *group);

/* Resends all of the group's pending requests, oldest first, if the group has a known leader. */
void route_leader_changed(struct node *n, struct node_group *g);

/* Makes the requests that were forwarded to `peer`, whose link is down, wait for a retry (REQUEST_PARKED). */
void route_peer_lost(struct node *n, node_id_t peer);

/* Fails the requests that have timed out, and retries those that are waiting for a leader or a retry. */
void route_timers(struct node *n);

/* Returns when parked requests are retried next, or UINT64_MAX if there are none. Timeouts are not included: the timer
 * wheel has its own deadline. */
uint64_t route_deadline(const struct node *n);

#define ROUTE_BUSY_TEXT "too many bytes wait for the leader's disk: nothing was done, retry later"

/* Appends the error for a request that reached no leader and had no effect: NOQUORUM if too few members are linked,
 * otherwise LOADING. */
void route_no_leader(const struct node *n, struct buf *b);

/* Frees all requests without calling their callbacks. */
void route_fini(struct node *n);

/* Frees the requests that are kept for reuse. Call it after the last request_free_detached. */
void request_pool_fini(struct node *n);

#endif
