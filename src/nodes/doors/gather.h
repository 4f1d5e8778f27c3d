/* Scatter-gather: sends any number of requests, counts their answers, and builds one reply when all have arrived. The
 * first error becomes the reply.
 *
 * A service puts a struct gather first in a struct of its own, which holds the merged results. The gather lives until
 * every answer has arrived, even if the client has gone; the reply is then dropped. */
#ifndef SYN_NODES_DOORS_GATHER_H
#define SYN_NODES_DOORS_GATHER_H

#include "nodes/base_node/requests.h"

struct call;
struct doors;
struct gather;

/* Describes one use of scatter-gather. */
struct gather_kind {
    /* The size of the service's struct, whose first member is the struct gather. */
    size_t size;
    /* Merges the result of request `number`. It may send further requests, or call gather_fail(). */
    void (*take)(struct node *n, struct gather *g, uint32_t number, slice_t result);
    /* Handles a request that failed with a RESP error. If this is NULL, the error becomes the reply. */
    void (*refused)(struct node *n, struct gather *g, uint32_t number, slice_t error);
    /* Writes the reply once all answers have arrived, unless the gather has failed or is no longer wanted. If it sends
     * further requests, it is called again after their answers. */
    void (*end)(struct node *n, struct gather *g, struct buf *reply);
    /* Frees what the service's struct owns. It may be NULL. */
    void (*fini)(struct gather *g);
    /* If true, the reply is counted in synaxis_requests_total. */
    bool counted;
};

/* The state of one scatter-gather operation. Its requests are told apart by a `number` that the service chooses. */
struct gather {
    struct list link; /* in doors.gathers */
    const struct gather_kind *kind;
    conn_id_t conn; /* 0 if there is no client */
    uint64_t slot;
    uint64_t began_ms;
    enum metric_request_type metric;
    enum metric_operation operation;
    uint32_t awaited, asked; /* answers still outstanding, and all answers requested so far */
    bool over;               /* the reply was sent, or gather_leave() was called */
    struct buf error;        /* the first error */
    conn_id_t holder;        /* see gather_hold() */
    uint64_t held_bytes;
};

/* Allocates a struct of kind->size bytes, whose other members are zero. The gather becomes responsible for replying to
 * the call `c`, which is NULL if there is no client. It cannot end before gather_go(). It ends when all answers have
 * arrived, and then replies and frees itself. */
void *gather_new(struct node *n, const struct gather_kind *kind, struct call *c);
/* Creates a read request to a group, whose answer the gather awaits under `number`. The caller writes the payload,
 * starting with the service's one-byte ID, and submits the request. */
struct request *gather_ask(struct node *n, struct gather *g, uint32_t group, uint32_t number);
/* Awaits a request that the caller has created with gather_done() as its callback. */
void gather_await(struct gather *g, struct request *r, uint32_t number);
/* The `done` callback of an awaited request: passes its answer to the gather. After the last answer, the gather replies
 * and is freed. */
void gather_done(struct node *n, struct request *r, struct reply a);
/* Awaits answers that do not come from requests. Each must be passed to gather_answer() or gather_cancel(). */
void gather_expect(struct gather *g, uint32_t answers);
/* Delivers one of the answers counted by gather_expect(). After the last answer, the gather replies and is freed. */
void gather_answer(struct node *n, struct gather *g, uint32_t number, slice_t result);
/* Stops waiting for some of the answers counted by gather_expect(). If no others are outstanding, the gather replies
 * and is freed. */
void gather_cancel(struct node *n, struct gather *g, uint32_t answers);
/* Does nothing. Use it as `take` or `refused` if only the arrival of an answer matters. */
void gather_ignore(struct node *n, struct gather *g, uint32_t number, slice_t answer);
/* Makes a RESP error the reply, unless there was an earlier one. It is sent when all answers have arrived. */
void gather_fail(struct gather *g, slice_t error);
/* Counts `bytes`, instead of the previous amount, as the CLIENT_MEMORY of a connection until the gather replies.
 * Returns false if that connection has gone or is being closed for lack of memory. */
bool gather_hold(struct node *n, struct gather *g, conn_id_t conn, uint64_t bytes);
/* Fails the reads of the gathers whose memory counted for a connection that has closed, so that they free it. */
void gathers_abandon_reads(struct node *n, conn_id_t holder);
/* Sends the reply at once. Results that arrive later are dropped. */
void gather_reply(struct node *n, struct gather *g, slice_t reply);
/* Makes the caller responsible for replying to the client; the gather sends nothing. Later results are dropped. */
void gather_leave(struct gather *g);
/* Returns false if the client has gone, or after gather_reply() or gather_leave(). Further requests would then be
 * useless. */
bool gather_is_wanted(const struct node *n, const struct gather *g);
/* Declares that the initial requests have all been sent. If no answer is outstanding, the gather may reply and be freed
 * before this returns. */
void gather_go(struct node *n, struct gather *g);
/* Frees all gathers without answering them. Call it only when the node stops. */
void gathers_free(struct doors *d);

#endif
