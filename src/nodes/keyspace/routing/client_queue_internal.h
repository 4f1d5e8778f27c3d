/* What client_queue.c, batch_results.c and hand_back.c share. */
#ifndef SYN_NODES_KEYSPACE_ROUTING_CLIENT_QUEUE_INTERNAL_H
#define SYN_NODES_KEYSPACE_ROUTING_CLIENT_QUEUE_INTERNAL_H

#include "nodes/cache_node/doors/cache_door.h"
#include "nodes/doors/connections/send_order.h"
#include "nodes/doors/transactions/transaction.h"
#include "nodes/keyspace/routing/client_queue.h"

struct pending_unit {
    struct ordered_item item; /* in a list of its queue, or in its batch */
    struct client_queue *queue;
    struct unit_route route;
    uint64_t after;   /* the request that its guard names while it is in flight, or 0 if it has no guard */
    bool is_large;    /* it is uploaded in parts, as a batch of its own */
    bool handed_back; /* its last result was UNIT_HANDED_BACK */
    bool was_logged;  /* its last result came from a log entry */
    size_t len;
    uint8_t bytes[]; /* the encoded unit, whose first byte holds its flags; then route.omitted_scripts */
};

/* A queue's newest batch for one group in the current set. */
struct last_batch {
    uint32_t group;
    uint64_t seq;        /* of its request, or 0 once a guard names it */
    uint64_t read_index; /* the newest log index at which the group has answered reads of the set */
};

/* Describes the units of a queue's current set, for those that want to join it. */
struct unit_set {
    uint32_t group;        /* the group of all of them, or UINT32_MAX */
    enum unit_order order; /* the kind of all of them, or ORDER_STRICT */
    enum batch_class class;
    struct last_batch *lasts; /* owned; kept up only while the set is open */
    uint32_t n_lasts, cap_lasts;
    uint32_t closed_sets; /* how many of the next sets stay closed, after units have joined one in vain */
    bool needed_log;      /* one of its units has had the result UNIT_NEEDS_LOG */
};

struct client_queue {
    struct list link;  /* in engine_node.queues */
    struct list ready; /* in engine_node.ready or ready_reads, or in no list */
    conn_id_t conn;    /* 0 if the client has gone */
    struct send_order order;
    struct unit_set set;
    struct list fetching; /* the units in flight whose replies stream_fetch.c or split_script.c is completing */
    struct list barriers; /* each struct queue_barrier, oldest first */
    uint64_t wave;        /* the pacer's number for the requests in flight */
    uint64_t held_seq;    /* node.next_seq when its long pipeline last found no room, or 0 */
    uint64_t progress_ms; /* when the queue was last empty or had a unit answered */
    uint64_t work;        /* the share of node.pending_work that the unsent units have, unless the queue is stalled */
    /* The number of unanswered units that are expected to write. Those that only follow a write into the log do not
     * count, or a stream of overlapping empty polls would keep itself there for ever. */
    uint32_t expected_writes;
    bool awaits_budget;   /* the first unit is a script that the group has turned away */
    bool awaits_handler;  /* the command in flight has been handed back (hand_back.c) */
    bool is_cut;          /* such a command has lost its client, so the waiting units fail instead of being sent */
    bool refused;         /* the leading units that need no space are sent without the others, which were refused */
    bool passed_over;     /* none of the units that were sent last has been answered */
    bool is_shared;       /* see client_queue_add_shared() */
    uint8_t single_sends; /* how many of the next units are sent by themselves, after a script was redirected */
    bool stalled;         /* nothing is sent until the client has read its replies, or the handler has replied */
    struct buf keys_read; /* the index and keys of each answered unit of an unfinished MGET, for CLIENT TRACKING */
    /* The result and the number of the unit that was handed back last. */
    struct buf handed_back_result;
    uint64_t handed_back_unit;
    /* The client may leave, or become another user, before a result arrives. This has the u64 number of the first unit
     * and the audit_who(), as `bytes`, of each of its recent identities. */
    struct buf senders;
    uint64_t sender_hash; /* of the last of them */
    struct deferred_reply resume;
    struct node *n;
};

struct open_batch {
    struct list link; /* in engine_node.batches */
    struct list units;
    uint32_t group, n;
    uint32_t long_units; /* how many of the n units belong to long pipelines of writes */
    uint64_t began_ms;
    enum batch_class class;
    uint8_t flags;
    bool is_full; /* a client has had to keep units back */
    size_t bytes;
    struct open_batch *next_upload;
    struct buf tracked_writes; /* the u64 connection and cause of each client, while this node has tracking clients */
};

static inline struct pending_unit *first_unit(const struct list *units)
{
    return CONTAINER_OF(units->next, struct pending_unit, item.link);
}

static inline bool has_ask(const struct unit_route *route)
{
    return route->transaction == NULL && route->done == NULL && route->request == NULL;
}

/* Returns the reply slot of a unit that has a transaction or a request. */
static inline uint64_t slot_of_route(const struct unit_route *route)
{
    return route->request != NULL ? route->request->slot : route->transaction->slot;
}

static inline uint64_t unit_work(const struct pending_unit *u)
{
    /* A large unit counts against CLIENT_MEMORY instead, so that it does not throttle all other clients. */
    return u->is_large ? 1 : 1 + (u->len + u->route.omitted_scripts.len) / WORK_UNIT_BYTES;
}

static inline void change_work(struct client_queue *q, int64_t change)
{
    q->work += (uint64_t)change;
    q->n->pending_work += q->stalled ? 0 : (uint64_t)change;
}

static inline void expect_write(struct pending_unit *u)
{
    u->queue->expected_writes += !u->route.expects_write;
    u->route.expects_write = true;
}

/* Returns true if later units may be sent while this one is in flight, and it while earlier ones are. */
static inline bool unit_may_overlap(const struct pending_unit *u)
{
    return u->route.done == NULL && !u->route.may_hand_back && !u->route.alone && !u->is_large;
}

/* --- overlapping_batches.c */

/* Begins a set. It stays open unless the caller adds a unit that may not overlap. */
void overlap_begin_set(struct client_queue *q, enum batch_class class);

/* Returns true if the queue's first waiting unit may join the set in flight, provided that its class and group fit. */
bool overlap_may_join(const struct client_queue *q);

/* Returns the record of the set's last batch for a group, which it creates if necessary. */
struct last_batch *overlap_last_batch(struct client_queue *q, uint32_t group);

/* Returns the request that the guard of the set's next unit for a group must name, or 0 if it needs no guard. */
uint64_t overlap_predecessor(struct client_queue *q, uint32_t group);

/* Takes the first unit of a client in an answered batch, and the status of its guard, which is UNIT_DONE without one.
 * Returns false if the client's results must be discarded, because its reads may have overtaken earlier ones. */
bool overlap_accepts(const struct open_batch *b, const struct pending_unit *u, enum unit_status guard, slice_t reply,
                     bool resent);

/* A client's pipeline is long if it has this many units. */
enum { LONG_PIPELINE_UNITS = 128 };

/* Returns how many more units of long pipelines may be sent. The last pipeline may exceed that. */
int64_t long_pipelines_room(const struct node *n);

/* Returns true if a ready queue with a long pipeline must wait, because there is no room or because lock requests go
 * first. *room is then not positive. */
bool long_pipeline_must_wait(struct client_queue *q, int64_t *room);

/* Allocates a copy of a unit for a queue. The copy is in no list. */
struct pending_unit *pending_unit_new(struct client_queue *q, const struct unit *unit, const struct unit_route *route);

/* Frees a unit that is in no list. Its queue must still exist. */
void pending_unit_free(struct pending_unit *take_u);

/* Records who sends the next unit of a queue, for the notes in its result. */
void client_queue_note_sender(struct client_queue *q);

/* Sets q->stalled. The units of a stalled queue count against CLIENT_MEMORY instead of throttling other clients. */
void client_queue_set_stalled(struct client_queue *q, bool stalled);

/* Notes that one of the queue's units is no longer in flight. After the last one, the queue sends its next units, or is
 * freed if it has none and its client has gone. */
void client_queue_unit_landed(struct client_queue *q);

/* Creates a request whose payload so far is the head of a batch. */
struct request *batch_request_new(struct node *n, uint32_t group, enum request_kind kind, uint8_t flags,
                                  request_done_fn done);

/* Sends a batch whose only unit is large, and then calls batch_finish(). */
void unit_upload_add(struct node *n, struct open_batch *b);

/* Handles the reply to a batch, and frees the batch. `resent` says whether its request was sent more than once. */
void batch_finish(struct node *n, struct open_batch *b, struct reply a, bool resent);

/* Drops the unsent units of a client that has gone, because they must not take effect without an earlier command.
 * This may free the queue. It must not run while the connection is closing, because a reply would resume that. */
void client_queue_fail_waiting(struct client_queue *q);

/* Call it when a queue has nothing in flight. Returns true if its first unit had been handed back. That command then
 * counts as in flight until it is answered, which may be before this returns. If the client has gone, the function
 * drops it and the units behind it instead. It then also drops units that may block. */
bool hand_back_begin(struct client_queue *q);

/* Lets the queue continue after the command has been answered, or its client has gone. This may free the queue. */
void hand_back_end(struct client_queue *q);

#endif
