/* A transaction between the start of EXEC and its reply (exec.c), as the code that submits it sees it. */
#ifndef SYN_NODES_DOORS_TRANSACTIONS_TRANSACTION_H
#define SYN_NODES_DOORS_TRANSACTIONS_TRANSACTION_H

#include "nodes/doors/stats/slot_span.h"
#include "nodes/doors/transactions/multi.h"

/* One operation of the transaction: where its result goes (see struct transaction_step), and the format that the result
 * must have. */
struct transaction_operation {
    uint64_t slot;
    struct gather *join;
    uint32_t number;
    uint8_t service;
    struct request *request;
    struct reply_format form;
};

struct transaction {
    struct list link; /* in doors.transactions */
    const struct transaction_format *format;
    struct node *n;
    conn_id_t conn;
    uint64_t slot;  /* the reply slot of EXEC */
    uint64_t first; /* the reply slot of the first command; the others follow it */
    uint64_t began_ms;
    uint32_t commands;
    uint64_t args_bytes; /* the sum of their arguments */
    /* The size of the lock and queue requests and of the immediate replies, which can far exceed that of their
     * commands. */
    uint64_t prepared_bytes;
    uint32_t group; /* the group of all operations; valid if has_ops */
    /* The connection's database before EXEC. It is restored on failure, so that a SELECT takes effect only on commit.
     */
    uint8_t db;
    bool selects;     /* a command has changed the database */
    bool has_ops;     /* there is at least one operation or WATCH condition */
    bool has_group;   /* one of them requires a particular group */
    bool cross_group; /* they require different groups */
    bool is_mixed;    /* it has lock or queue commands, and overlaps with other commands of its connection */
    bool is_held; /* such a transaction is being retried, while its connection's later commands wait in their queue */
    bool uses_session; /* its group may have to register a session first */
    bool unsupported;  /* a command has arguments that a transaction does not support */
    struct slot_span slots;
    /* If not empty, the error that aborted the transaction while it was prepared. Nothing is submitted. */
    struct buf error;
    struct buf own_error;        /* the first error that this node has given to one command, while the others go on */
    struct buf all[SERVICE_IDS]; /* the encoded operations of each service, by service id (txn_ops.add_op) */
    struct transaction_operation *parts;
    uint32_t n_parts, cap_parts;
    struct multi_state multi_state; /* kept if the transaction may be retried, otherwise empty */
    struct buf after_commit;        /* the calls of after_commit.h */

    /* The unit that the command engine is building (replicated/engine/unit.h). */
    struct buf keys, script_info, steps;
    struct buf omitted_scripts; /* see struct unit_route */
    uint8_t unit_flags;
    bool writes, service_ops;

    /* What decides its group where streams are apart from other keys (keyspace/routing/split_transaction.c). */
    struct {
        struct buf names;      /* how the transaction uses each of its names */
        struct buf watches;    /* a STEP_WATCH for each condition with WATCH_UNPLACED */
        bool on_streams;       /* its generic commands and scripts mean streams */
        bool checks_elsewhere; /* other groups are read before it is sent */
        bool publishes;
    } split;
};

/* How a transaction is encoded and submitted. The command engine implements this in a higher layer. */
struct transaction_format {
    /* Returns true if EXEC may begin now. Otherwise it sets c->again. */
    bool (*may_begin)(struct call *c);
    /* Adds a condition that multi_watch() has recorded. All of them precede the first step. */
    void (*add_watch)(struct transaction *t, slice_t key, uint64_t index, uint8_t was);
    /* Returns false if the operation cannot be part of a transaction. */
    bool (*add_step)(struct transaction *t, const struct transaction_step *s);
    /* Requires the groups that depend on all steps together. Returns true if the transaction may not overlap with other
     * commands of its connection. */
    bool (*place)(struct transaction *t);
    /* Sends the transaction, sets c->later, and arranges for transaction_finish() to be called once. */
    void (*submit)(struct call *c, struct transaction *t);
    /* Returns true if the connection's lock and queue operations can share batches with its other commands. */
    bool (*mixes_services)(const struct node *n, const struct conn *c);
    /* Returns true if that holds for this call, which is not in a transaction. Otherwise it may set c->again. */
    bool (*accepts_joined)(struct call *c);
    /* Sends the only request of such a call in its connection's order, and sets c->later. */
    void (*join)(struct call *c, struct request *take_r);
};

/* The text of CROSSGROUP where the cache and the queue have different groups. */
#define SPLIT_TRANSACTION_TEXT                                                                                         \
    "the names of this transaction live in different groups: nothing was done. Each NODE_TYPE has its own "            \
    "groups, and STREAMS_WITH says which of them have the streams. " CROSSGROUP_HINT

/* Declares that the transaction must run in this group. EXEC refuses one that requires two. */
void transaction_require_group(struct transaction *t, uint32_t group);

/* Replies to the client and frees the transaction. If `a` is a result and no watched key has changed, it holds a
 * length-prefixed reply for each of t->parts, in order. */
void transaction_finish(struct transaction *take_t, struct reply a, bool watch_failed);

#endif
