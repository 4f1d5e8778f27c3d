/* Bounds on all client connections together: the work that they may begin (throttle.c) and the memory that they may
 * hold (input_gate.c, client_memory.c). See docs/internals/event-loop.md, "Overload". */
#ifndef SYN_NODES_DOORS_CONNECTIONS_OVERLOAD_H
#define SYN_NODES_DOORS_CONNECTIONS_OVERLOAD_H

#include "nodes/doors/door.h"
#include "nodes/doors/doors.h"

/* Sets the limits of a connection's parser and output, which depend on its authentication and the cluster version. */
void conn_set_limits(const struct node *n, struct conn *c);

/* Estimates the units of work of a command with argc arguments (its name included) and this size on the wire. */
static inline uint64_t command_work(uint32_t argc, size_t bytes)
{
    return (argc > 3 ? argc - 2 : 1) + bytes / WORK_UNIT_BYTES;
}

/* Returns true if the connection is paused until the node has capacity for its next command. */
static inline bool conn_is_throttled(const struct conn *c)
{
    return !list_empty(&c->throttled);
}

/* Called before `bytes` bytes of a connection's input are parsed. If the input is short and the connection has no
 * unanswered commands, it gets a small credit: units of work that it may begin even while the node is overloaded. */
void throttle_input_begins(struct conn *c, size_t bytes);

/* Pauses the connection and queues it until the node has capacity for a command of this cost. */
void throttle_enqueue(struct node *n, struct conn *c, uint64_t work);

/* Returns true if the connection may begin a command that costs `work` units, and charges them to its credit or to this
 * turn's budget. Otherwise the connection is paused, and the caller must leave the command in the input, to be parsed
 * again when the connection is resumed. */
static inline bool throttle_admit(struct node *n, struct conn *c, uint64_t work)
{
    struct throttle *t = &n->doors->throttle;
    if (work <= c->credit) {
        c->credit -= work;
        return true;
    }
    if (t->queued == 0 && !bound_reached(n->opt.bounds, BOUND_TURN_WORK, t->turn_work) &&
        !bound_reached(n->opt.bounds, BOUND_PENDING_WORK, n->pending_work)) {
        t->turn_work += work;
        return true;
    }
    throttle_enqueue(n, c, work);
    return false;
}

/* Counts the size of the reply that a command has just produced as further work. `before` is c->out.len + c->held_bytes
 * before the command. */
static inline void throttle_charge_output(struct node *n, struct conn *c, size_t before)
{
    size_t after = c->out.len + c->held_bytes;
    if (after >= before + WORK_UNIT_BYTES) {
        uint64_t work = (after - before) / WORK_UNIT_BYTES;
        uint64_t covered = work < c->credit ? work : c->credit;
        c->credit -= covered;
        n->doors->throttle.turn_work += work - covered;
    }
}

/* Returns the bytes by which a command grows when it is executed (command.expansion). */
static inline uint64_t call_expansion(const struct call *c)
{
    return c->cmd->expansion != NULL ? c->cmd->expansion(c->argv, c->argc) : 0;
}

/* Returns true if a command that grows may begin. Otherwise it runs again once the node has capacity. */
bool throttle_admit_expansion(struct call *c);

/* Takes the connection out of the queue of throttled connections, if it is in it, without resuming it. */
void throttle_remove(struct node *n, struct conn *c);

/* Returns when doors_resume_throttled has something to do: 0 for at once, UINT64_MAX if nobody is throttled. */
uint64_t throttle_deadline_ms(const struct node *n);

/* Called after input of a connection was parsed; `consumed` says whether any of it was. Pauses the connection if it is
 * in the middle of a long command and clients already hold much memory. */
void input_gate_check(struct node *n, struct conn *c, bool consumed);

/* Resumes as many connections that input_gate_check() paused as have room to finish their commands. */
void input_gate_turn(struct node *n);

/* Makes input_gate.c forget the connection, whether it was paused or had memory reserved. Does not resume it. */
void input_gate_leave(struct node *n, struct conn *c);

/* Returns the memory that counts towards CLIENT_MEMORY, not including connections that are already being closed to
 * enforce that limit. */
uint64_t client_memory_used(const struct node *n);

/* Returns true if the clients hold more than half of CLIENT_MEMORY. */
bool client_memory_is_half_used(const struct node *n);

/* Returns the memory that one command or transaction may take. A larger one is refused, because CLIENT_MEMORY would
 * close its connection. */
uint64_t client_memory_per_request(const struct node *n);

/* Returns true if a reply may be added to the connection's output. CLIENT_MEMORY is enforced at the end of a turn, but
 * one event can answer every client. Once a turn's replies take twice that limit, this closes the connection. */
bool client_memory_admit_reply(struct node *n, struct conn *c);

/* Ends a turn whose replies have been flushed, and enforces CLIENT_MEMORY. */
void client_memory_end_turn(struct node *n);

/* If clients hold more than CLIENT_MEMORY, closes those that hold the most until the rest fits. The connections stay
 * allocated until the driver reports them closed. */
void client_memory_enforce(struct node *n);

/* Returns true if a connection may keep unused buffers of this size, because as much in every connection would take
 * only a small fraction of CLIENT_MEMORY. */
bool client_memory_may_keep(const struct node *n, size_t bytes);

#endif
