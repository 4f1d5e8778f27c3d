/* Handles MULTI and EXEC for clients. Commands after MULTI are queued (multi.c). EXEC runs their handlers to collect
 * their operations, and submits these as one request (exec.c). docs/internals/engine.md describes how a group
 * applies that request. */
#ifndef SYN_NODES_DOORS_TRANSACTIONS_MULTI_H
#define SYN_NODES_DOORS_TRANSACTIONS_MULTI_H

#include "nodes/doors/door.h"

struct gather;

#define NOT_IN_TRANSACTION_TEXT "Command not allowed inside a transaction"

/* The transaction state of a connection that has sent MULTI or WATCH. */
struct multi_state {
    /* The queued commands. Each is a u32 argument count, followed by the arguments with their lengths. */
    struct buf commands;
    /* The number of queued commands. */
    uint32_t n;
    uint64_t args_bytes;  /* the sum of their arguments and expansions */
    uint64_t added_bytes; /* the memory that EXEC will need beyond the queued commands themselves */
    uint32_t max_argc;    /* the largest argument count among them */
    bool pipelined;       /* the client did not wait for each QUEUED */
    bool runs_alone;      /* the engine cannot order one of its commands, so EXEC may not overlap with others */
    bool has_services;    /* it has lock or queue commands that the engine may be able to order */
    bool is_held;         /* see struct transaction */
    bool has_waited;      /* the reply to a queued command has waited for this node's replica */
    bool selects;         /* a valid SELECT is queued */
    uint8_t database;     /* the argument of the last one */
    uint64_t exec_ms;     /* when the current attempt of EXEC began, or 0 */
    uint64_t until_ms;    /* the deadline for retries; 0 until all handlers have run once */
    /* The checks that WATCH added, which precede the commands in the transaction. Each holds the arguments of
     * multi_watch() from `group` on. */
    struct buf watched;
    uint64_t watched_keys; /* the number of different keys among them, or 0 if they have not been counted */
};

/* Returns the database in which the next command that is added to `m` will run. `m` may be NULL. */
uint32_t multi_database(const struct conn *c, const struct multi_state *m);

/* One operation that a service adds to a transaction. Its result goes to `request` if that is set, otherwise to the
 * scatter-gather operation `join` (gather.h) if that is set, and otherwise to the reply slot `slot`. */
struct transaction_step {
    uint8_t service;
    /* True if the operation only reads. */
    bool query;
    uint32_t group;
    bool any_group; /* if true, the operation may run in the group of the other operations */
    slice_t op;     /* the encoded operation, as txn_ops.add_op expects it */
    uint64_t slot;
    struct gather *join;
    /* The number under which `join` receives the result. */
    uint32_t number;
    struct request *request; /* never submitted itself (request_detach); the transaction owns it */
};

/* --- Queueing (multi.c) */

/* Appends a copy of the command to `m`. Returns false, with an error in c->reply, if the command cannot be part of the
 * transaction. */
bool multi_state_add(struct call *c, struct multi_state *m);

/* If the connection is inside MULTI and the command is one that gets queued, writes QUEUED or an error to c->reply and
 * returns true. Returns false if the command must run now. */
bool multi_add_command(struct call *c);

/* Must be called when a command has got an immediate error. After HELLO with SAFEMULTI, a refused MULTI then opens a
 * transaction that will abort, and a refused EXEC ends its transaction, so that a client can pipeline transactions. */
void multi_on_error(struct call *c);

/* Returns true if the keys of this WATCH would not fit into the connection's transaction. */
bool multi_watch_is_full(const struct call *c);

/* Bits of `was` for a name that is watched in two groups. The rest of the transaction decides which of those groups it
 * needs (transaction_format.place). */
enum {
    WATCH_OF_HIDDEN_STREAM = 32, /* The condition is for the stream group, but the name means an existing key. */
    WATCH_OF_KEY = 64,           /* The condition is for the key group, which lacks the name. */
    WATCH_OF_STREAM = 128,       /* The condition is for the stream group. */
    WATCH_UNPLACED = WATCH_OF_HIDDEN_STREAM | WATCH_OF_KEY | WATCH_OF_STREAM,
};

/* The index of a condition for a stream group that WATCH did not read. Any change there may have followed the WATCH. */
enum { WATCH_INDEX_UNKNOWN = 0 };

/* Makes the connection's next transaction depend on a key being unchanged since log index `index`. `was` describes the
 * key's state at that index, and is passed on to the state machine. */
void multi_watch(struct node *n, struct conn *c, uint32_t group, slice_t key, uint64_t index, uint8_t was);

/* Returns the number of different keys that a connection watches, or that all connections do if `c` is NULL. */
uint64_t multi_count_watched(const struct node *n, const struct conn *c);

/* Returns true if the call is an EXEC that may be in flight together with the engine's other commands. */
bool multi_exec_may_overlap(const struct call *c);

/* Leaves MULTI, and discards the queued commands and the watched keys. */
void multi_state_reset(struct node *n, struct conn *c);

/* --- Execution (exec.c) */

/* Runs the queued commands and submits the transaction. Like a handler, it writes c->reply, sets c->later, or sets
 * c->again if a command cannot run yet. It may move the content out of `m`; the caller still finalises `m`. */
void exec_begin(struct call *c, struct multi_state *m);

/* Adds an operation to the transaction that EXEC is preparing. */
void transaction_join(struct transaction *t, const struct transaction_step *s);

/* Adds a handler's request to c->transaction instead of submitting it, and takes ownership of the request. */
void transaction_add_request(struct call *c, struct request *r);

/* Aborts the transaction before it is submitted. EXEC replies with this RESP error, unless the transaction was already
 * aborted with another one. */
void transaction_abort(struct transaction *t, slice_t error);

/* Frees all transactions in flight without answering them. Call it only when the node stops. */
void transactions_free(struct doors *d);

/* --- Transactions without an EXEC command (exec_retry.c) */

/* Runs the transaction as EXEC would, and answers in the given reply slot. Leaves *take_m empty. */
void exec_run(struct node *n, struct conn *conn, uint64_t slot, struct multi_state *take_m);

/* Like exec_run(), but runs the transaction a few milliseconds later, from the list doors.put_off. Leaves *take_m
 * empty. */
void exec_put_off(struct node *n, struct conn *conn, uint64_t slot, struct multi_state *take_m);

/* Returns true if a transaction waits to be retried. */
bool exec_has_retries(const struct doors *d);

/* Frees the buffers of `m`, but not the struct itself. */
void multi_state_fini(struct multi_state *m);

#endif
