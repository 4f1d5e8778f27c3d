/* Queues each client's units at its node, and sends them to the leaders in batches (docs/internals/engine.md,
 * "Pipelines"). A client's commands keep their order even if a request is resent or only partly executed. */
#ifndef SYN_NODES_KEYSPACE_ROUTING_CLIENT_QUEUE_H
#define SYN_NODES_KEYSPACE_ROUTING_CLIENT_QUEUE_H

#include "nodes/keyspace/host/engine_state.h"
#include "nodes/replicated/engine/unit.h"

struct client_queue;
struct command;
struct conn;
struct pending_unit;
struct request;
struct transaction;

/* With KEYSPACE=sharded, consecutive units of the same kind, other than ORDER_STRICT, may go to different groups at
 * the same time. Any other unit waits for those before it, unless all of them go to its own group. */
enum unit_order { ORDER_STRICT, ORDER_KEYS, ORDER_STREAMS, ORDER_LOCKS, ORDER_MESSAGES };

/* How a unit is sent, and who receives its result. */
struct unit_route {
    uint32_t group;
    enum unit_order order;
    bool reads_only;
    bool needs_log; /* see UNIT_NEEDS_LOG */
    /* The unit is a write that may change nothing. The queue sends it as a read if predict_no_change() agrees. */
    bool skips_log;
    bool frees;       /* see BATCH_FREES */
    bool alone;       /* it needs a batch of its own, for example because a full disk has refused its batch */
    bool service_ops; /* see BATCH_SERVICE_OPS */
    /* If it finds no topic, the client's later units wait while it is retried outside the queue (hand_back.c). */
    bool may_lack_topic;
    bool may_hand_back; /* its result may be UNIT_HANDED_BACK, which `done` receives like any other */
    bool may_block;     /* its handler would then wait for other clients */
    bool goes_first;    /* it continues a command that has just had a result, and so precedes the unsent units */
    uint32_t followers; /* the number of UNIT_CONTINUES after it, for which its batch must have room */
    /* The texts of EVALs that are sent as EVALSHA, each with a length prefix. They are added to the unit if its group
     * lacks a script. */
    slice_t omitted_scripts;
    /* The result goes to `done`, the transaction or the request if there is one, and otherwise to this struct
     * cache_ask. */
    void (*done)(struct node *n, void *arg, struct reply result);
    void *arg;
    bool paced; /* with `done`: the unit stands for a client, which the pacer knows by the number `client` */
    uint8_t client;
    struct transaction *transaction;
    struct request *request; /* owned and detached (joined_commands.c) */
    uint64_t cookie;
    /* The queue sets these itself. */
    bool expects_write; /* the unit counts in client_queue.expected_writes */
    uint32_t poll;      /* its poll_signature() if its result is to be recorded, and otherwise 0 */
};

/* Appends a copy of the unit to the queue of a connection. The unit is executed even if the connection closes. If there
 * is no such connection, the unit gets a queue of its own. */
void client_queue_add(struct node *n, conn_id_t conn, const struct unit *unit, const struct unit_route *route);

/* Appends a unit to the one queue that all clients share for its group. Such units are executed in the order in which
 * they were added, and never wait for a client to read. route->done must be set. */
void client_queue_add_shared(struct node *n, const struct unit *unit, const struct unit_route *route);

/* Holds a client's later commands back while the one in `slot` may still continue outside its queue. */
struct queue_barrier {
    struct list link;           /* in client_queue.barriers */
    struct client_queue *queue; /* NULL unless the barrier is in a queue */
    uint64_t slot;
    uint64_t first_unit; /* the number of the first unit that was added after it */
};

/* Puts the barrier at the end of the connection's queue. It must stay allocated until it is removed, or the node stops.
 */
void client_queue_add_barrier(struct node *n, conn_id_t conn, uint64_t slot, struct queue_barrier *b);

/* Removes the barrier from its queue, if it is in one. */
void client_queue_remove_barrier(struct queue_barrier *b);

/* Queues a unit of this node's own, whose only step is an operation of handover.h. route->done must be set. Such units
 * are sent in the order in which they were added. */
void client_queue_add_handover(struct node *n, slice_t op, slice_t declared_keys, const struct unit_route *route);

/* Returns the encoded unit of the BATCH_UPLOADED that this node has in flight to the group. */
slice_t unit_upload_current(const struct node *n, uint32_t group);

/* Returns true if a write for this group is waiting for the next batch. */
bool client_queues_will_write(const struct node *n, uint32_t group);

/* Resumes a queue whose first unit lacked scripts (scripts_search). `texts` are the ones that were found, each with a
 * length prefix. */
void client_queue_supply_scripts(struct client_queue *q, slice_t texts, bool some_unknown);

/* Delivers the completed result of a unit that had the status UNIT_NEEDS_ENTRIES, and frees the unit. If the result is
 * empty, the unit is sent again instead. */
void client_queue_finish(struct node *n, struct pending_unit *u, const struct unit_result *result, uint64_t index);

/* Returns true if the connection has units that are not answered yet, or a barrier. */
bool client_queue_is_busy(const struct conn *c);

/* Detaches a connection that has closed from its queue. */
void client_queue_leave(struct conn *c);

/* Sends the queued units, if the pacer allows it. Returns true if it sent any. */
bool client_queues_flush(struct node *n);

/* Returns the time at which client_queues_flush() must next be called, or UINT64_MAX. */
uint64_t client_queues_deadline(const struct node *n);

/* Initialize and free the queues of a node. */
void client_queues_open(struct node *n);
void client_queues_close(struct node *n);

#endif
