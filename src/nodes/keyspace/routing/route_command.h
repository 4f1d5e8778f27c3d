/* Routes a client's command into the engine: to the transaction that EXEC is preparing, to this node's cached copy of
 * its key, or through the client's queue to the leader. Most rows simply name engine_handle() (handlers.h). This header
 * is for the few handlers that have to decide something first. */
#ifndef SYN_NODES_KEYSPACE_ROUTING_ROUTE_COMMAND_H
#define SYN_NODES_KEYSPACE_ROUTING_ROUTE_COMMAND_H

#include "nodes/doors/auth/access_check.h"
#include "nodes/doors/door.h"
#include "nodes/keyspace/routing/client_queue.h"
#include "nodes/replicated/commands/handlers.h"

struct cache_join;
struct transaction_format;

/* A command for the engine. It need not be the one that the client sent: MGET, for example, becomes a GET for each key.
 */
struct engine_call {
    const struct command *cmd;
    const slice_t *argv;
    uint32_t argc;
    uint32_t db;
    /* If not NULL, a further key that the command may write and that is not among its arguments. */
    const slice_t *extra_key;
    slice_t script_info;     /* appended to unit.script_info */
    slice_t omitted_scripts; /* see struct unit_route */
    bool of_worker;          /* the client's user has the access rule `worker` */
    bool skip_line;          /* the command goes to the leader although its row has TRAIT_CACHED */
    bool always_writes;      /* its arguments have no condition, although its row has TRAIT_CONDITIONAL */
    bool any_group;          /* in a transaction, the command runs in the group of the other commands */
    bool may_hand_back;      /* see struct unit_route */
    bool may_block;          /* likewise */
    /* If `join` is set, the reply becomes its part number `part`, instead of filling the call's reply slot. */
    struct cache_join *join;
    uint32_t part;
    bool together; /* the leader executes all parts of the join without another command in between */
};

/* Returns the client's command as it is. */
static inline struct engine_call engine_call_of(const struct call *c)
{
    return (struct engine_call){
        .cmd = c->cmd, .argv = c->argv, .argc = c->argc, .db = c->conn->db, .of_worker = access_is_worker(c->conn)};
}

static inline void engine_call_put_step(const struct engine_call *e, uint32_t large_arg, struct buf *out)
{
    step_put_command(out, e->db + (e->of_worker ? STEP_OF_WORKER : 0), large_arg, e->argv, e->argc);
}

/* Runs `e` on behalf of the client's call, with the usual duties of a handler (command_fn). */
void engine_submit(struct call *c, const struct engine_call *e);

/* Finds the group of the call's keys. Returns false, with an error in the call, if they are invalid or in several. */
bool engine_find_group(struct call *c, uint32_t *group);

/* Returns the groups that have the keys of a TRAIT_WHOLE_DATABASE or TRAIT_ALL_DATABASES command. */
struct group_span engine_groups_of(const struct call *c);

/* Returns true if a command that is split into single-key parts may begin now. Otherwise it sets c->again. */
bool engine_may_split(struct call *c);

/* Returns true if the connection's next read may be served from a cached copy, because it cannot overtake a command. */
static inline bool engine_may_use_line(const struct call *c)
{
    return c->transaction == NULL && !client_queue_is_busy(c->conn);
}

/* Queues a command, already encoded as `step`, whose reply goes to the struct cache_ask with this cookie. `flags` are
 * added to those of its unit. */
void engine_enqueue(struct node *n, const struct engine_call *e, slice_t step, uint64_t cookie, uint8_t flags);

/* Runs a single-key read for this node itself. The reply goes to the struct cache_ask with this cookie. */
void engine_read(struct node *n, const char *command, slice_t key, uint64_t cookie);

/* How EXEC submits a transaction to the engine (doors/transactions/transaction.h). */
extern const struct transaction_format ENGINE_TRANSACTIONS;

/* Notes that a handler reads these keys without the engine, so that CLIENT TRACKING cannot follow them. A tracking
 * client gets their invalidations with the reply, and so keeps no copy of it. */
void engine_note_untracked_read(struct call *c, const slice_t *keys, uint32_t count);

#endif
