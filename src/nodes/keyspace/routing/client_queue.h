/* Queues each client's units at its node, and sends them to the leaders in batches (docs/internals/engine.md,
 * "Pipelines"). A client has one set of requests in flight at a time, so its commands keep their order even if a
 * request is resent or only partly executed. */
#ifndef SYN_NODES_KEYSPACE_ROUTING_CLIENT_QUEUE_H
#define SYN_NODES_KEYSPACE_ROUTING_CLIENT_QUEUE_H

#include "nodes/base_node/routing/write_pacer.h"
#include "nodes/legacy/handlers/long_reply.h"
#include "nodes/keyspace/engine_service.h"
#include "nodes/node_state.h"

struct client_queue;
struct command;
struct conn;
struct open_batch;
struct pending_unit;
struct transaction;

/* The reads of a batch need no log entry. Scripts that wait for their group's budget must not delay other clients.
 * CLASS_FREES is for the units that free space, after the leader has refused them together with other writes. */
enum batch_class { CLASS_READS, CLASS_WRITES, CLASS_FREES, CLASS_AWAITS_BUDGET, BATCH_CLASSES };

/* The large units that this node is sending to a group (unit_upload.c). A zeroed struct has none. */
struct unit_upload {
    struct open_batch *first, *last; /* The first is being sent, and the others wait. */
    uint64_t number;                 /* see struct upload_part */
    uint64_t sent;                   /* the offset of the next part */
    uint64_t rewind_to;              /* where to continue because the group ignored a part, or UINT64_MAX */
    uint32_t in_flight;              /* the unanswered requests */
    bool advancing;
    struct buf error; /* why a part has failed */
};

/* The engine's private memory for each group. */
struct engine_group {
    struct open_batch *filling[BATCH_CLASSES]; /* the batches that engine_flush() is filling */
    bool is_voting;                            /* a vote on the ceiling is in flight (ceiling.h) */
    uint64_t ceiling_log_ms;                   /* when a command that reaches the ceiling may next be logged */
    struct unit_upload upload;
    /* With write-back, the u64 index, u64 term and declared keys (as `bytes`) of each BATCH_UPLOADED that this leader
     * has proposed and not applied. It must release those keys even if the upload is gone by then. */
    struct buf proposed_uploads;
};

static inline struct engine_group *engine_group(const struct node *n, uint32_t group)
{
    return n->groups[group].priv[SERVICE_ENGINE];
}

/* Hashes of the pairs of a group and a script whose text the node has recently sent there. */
struct sent_scripts {
    uint64_t hashes[1024];
};

/* The engine's private memory for the node. */
enum { ENGINE_COMMAND_SLOTS = 2048 };
struct engine_node {
    const struct command *commands[ENGINE_COMMAND_SLOTS]; /* see engine_find_command() */
    bool indexed;
    struct list queues;       /* all client queues */
    struct list ready;        /* those that have units to send and nothing in flight */
    struct list batches;      /* the requests in flight */
    struct write_pacer pacer; /* decides when the ready queues are sent */
    bool offered;             /* engine_flush() has run since the last queue became ready */
    struct list spare_units;  /* allocations that pending_unit_new() reuses */
    uint32_t n_spare_units;
    struct sent_scripts sent_scripts;
    struct long_replies long_replies;
    /* The state of blocking pops (blocking.h). The pointers are NULL until the service is opened. */
    struct blocked_clients *blocked;
    struct waiters *waiters;
    struct receipts *receipts;
    struct buf keys, steps, line_op, scratch; /* reused while a command is encoded */
};

static inline struct engine_node *engine_node(const struct node *n)
{
    return n->priv[SERVICE_ENGINE];
}

/* With KEYSPACE=sharded, consecutive units of the same kind, other than ORDER_STRICT, may go to different groups at
 * the same time. Any other unit waits for those before it, unless all of them go to its own group. */
enum unit_order { ORDER_STRICT, ORDER_KEYS, ORDER_STREAMS };

/* How a unit is sent, and who receives its result. */
struct unit_route {
    uint32_t group;
    enum unit_order order;
    bool reads_only;
    bool needs_log;     /* see UNIT_NEEDS_LOG */
    bool frees;         /* see BATCH_FREES */
    bool service_ops;   /* see BATCH_SERVICE_OPS */
    uint32_t followers; /* the number of UNIT_CONTINUES after it, for which its batch must have room */
    /* The texts of EVALs that are sent as EVALSHA, each with a length prefix. They are added to the unit if its group
     * lacks a script. */
    slice_t omitted_scripts;
    /* The result goes to `done` or to the transaction if there is one, and otherwise to this struct cache_ask. */
    void (*done)(struct node *n, void *arg, struct reply result);
    void *arg;
    bool paced; /* with `done`: the unit stands for a client, which the pacer knows by the number `client` */
    uint8_t client;
    struct transaction *transaction;
    uint64_t cookie;
};

/* Appends a copy of the unit to the queue of a connection. The unit is executed even if the connection closes. If there
 * is no such connection, the unit gets a queue of its own. */
void client_queue_add(struct node *n, conn_id_t conn, const struct unit *unit, const struct unit_route *route);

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

/* Returns true if the connection has units that are not answered yet. */
bool client_queue_is_busy(const struct conn *c);

/* Detaches a connection that has closed from its queue. */
void client_queue_leave(struct conn *c);

/* The hooks of struct service. */
void client_queues_open(struct node *n);
void client_queues_close(struct node *n);
uint64_t client_queues_deadline(const struct node *n);

#endif
