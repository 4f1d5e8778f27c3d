/* Makes the clients of blocking pops wait at their node: asks the leader on their behalf, ends the wait at the timeout,
 * and delivers or returns what was popped (docs/internals/blocking.md, "Waiting pops"). */
#include "nodes/cache_node/doors/gateway_tracking.h"
#include "nodes/keyspace/blocking/blocking.h"

#include "nodes/access/freshness.h"
#include "nodes/base_node/gateways/gateway_outage.h"
#include "nodes/base_node/peers/peer_table.h"
#include "nodes/cache_node/doors/cache_door.h"
#include "nodes/doors/auth/access_check.h"
#include "nodes/doors/connections/blocked_command.h"
#include "nodes/replicated/commands/blocking/blocking_commands.h"
#include "nodes/replicated/commands/handlers.h"
#include "nodes/replicated/machine/handover_table.h"
#include "nodes/keyspace/routing/route_command.h"
#include "utils/array.h"
#include "utils/database.h"
#include "utils/errors.h"
#include "utils/heap.h"

#include <stdlib.h>

enum {
    RETRY_MS = 20,
    RULES_POLL_MS = 2,
    /* A WAIT that has no answer after this time and REQUEST_TIMEOUT is sent again, in case a message was lost. */
    REPEAT_WAIT_MS = 20000,
    /* A pop that should have ended waits this long for a leader that can say whether its keys are empty. */
    PATIENCE_MS = 10000,
    /* Under PBFT, a client that has waited this long may time out without an ordered read. */
    UNORDERED_TIMEOUT_MS = 500,
};

struct blocked_client {
    uint32_t heap_index;
    uint64_t wake_ms;
    conn_id_t conn; /* 0 once the client has gone or has been answered */
    uint64_t slot;
    uint32_t group;
    struct request_id id;
    uint8_t flags;      /* enum pop_flags */
    uint8_t successors; /* the identical pops that follow in the pipeline, and have the next slots and IDs */
    bool is_open;       /* More successors may join, because WAIT has not been sent yet. */
    bool moves;
    bool withdrawn; /* the node is stopping, and must not ask again */
    struct buf command, declared_keys;
    struct buf taken;         /* a result with elements that has arrived in this turn, or empty */
    uint64_t asked_ms;        /* when the request for that result began */
    struct catch_up catch_up; /* A tracking client of a gateway gets its invalidations before that result. */
    uint64_t began_ms, began_wall_ms, timeout_ms;
    uint64_t end_ms;            /* when the wait should end, or UINT64_MAX */
    uint64_t wait_seq, end_seq; /* the WAIT and END requests in flight, or 0 */
};

struct blocked_clients {
    struct blocked_client **heap; /* all of them, ordered by wake_ms */
    uint32_t len, cap;
    uint64_t next_id;
    bool stopping;
};

static struct blocked_clients *clients_of(const struct node *n)
{
    return engine_node(n)->blocked;
}

/* --- The table of clients */

static bool wakes_before(const void *a, const void *b)
{
    const struct blocked_client *x = *(struct blocked_client *const *)a, *y = *(struct blocked_client *const *)b;
    return x->wake_ms != y->wake_ms ? x->wake_ms < y->wake_ms : x->id.seq < y->id.seq;
}

static void record_index(void *item, uint32_t index)
{
    (*(struct blocked_client **)item)->heap_index = index;
}

static const struct heap_type BY_WAKE_TIME = {sizeof(struct blocked_client *), wakes_before, record_index};

static void wake_at(const struct node *n, struct blocked_client *b, uint64_t wake_ms)
{
    b->wake_ms = wake_ms;
    heap_fix(&BY_WAKE_TIME, clients_of(n)->heap, clients_of(n)->len, b->heap_index);
}

static void end_wait(struct node *n, struct conn *c, uint64_t slot, void *owner, enum unblock why);

/* Returns the ID of a new pop, and reserves those of its successors. */
static struct request_id new_id(const struct node *n)
{
    clients_of(n)->next_id += 1 + POP_SUCCESSORS_MAX;
    return (struct request_id){n->origin, pop_number_with_delay(clients_of(n)->next_id, gateway_outage_ms(n))};
}

/* Starts the timeout of a pop, and schedules its WAIT for the end of the turn. */
static void add_client(struct node *n, struct conn *c, struct blocked_client *take_b)
{
    struct blocked_clients *all = clients_of(n);
    take_b->heap_index = all->len;
    take_b->withdrawn = all->stopping;
    take_b->began_ms = n->now_ms;
    take_b->began_wall_ms = n->wall_ms;
    /* The clock counts whole milliseconds, and the wait must not be too short. */
    take_b->end_ms = take_b->timeout_ms != 0 ? n->now_ms + take_b->timeout_ms + 1 : UINT64_MAX;
    conn_slot(c, take_b->slot)->blocked.state = BLOCKED_PLACING;
    blocked_set_owner(n, c, take_b->slot, end_wait, take_b);
    *array_push(all->heap, all->len, all->cap) = take_b;
    wake_at(n, take_b, take_b->withdrawn ? UINT64_MAX : n->now_ms);
}

static void free_client(struct blocked_client *take_b)
{
    buf_fini(&take_b->taken);
    buf_fini(&take_b->command);
    buf_fini(&take_b->declared_keys);
    free(take_b);
}

/* Ends a pop that has no client any more. */
static void remove_client(struct node *n, struct blocked_client *take_b)
{
    struct blocked_clients *all = clients_of(n);
    syn_assert(take_b->conn == 0);
    if (take_b->wait_seq != 0) {
        request_drop(n, take_b->wait_seq);
    }
    struct request *end = take_b->end_seq != 0 ? request_find(n, take_b->end_seq) : NULL;
    if (end != NULL) {
        end->done = request_done_ignore;
    }
    heap_remove(&BY_WAKE_TIME, all->heap, &all->len, take_b->heap_index);
    free_client(take_b);
}

/* Separates the pop from its client. Whatever is popped for it from now on is put back. */
static void detach(struct node *n, struct blocked_client *b)
{
    b->conn = 0;
    b->end_ms = n->now_ms;
    wake_at(n, b, n->now_ms);
}

static void reply_to_slot(struct node *n, struct blocked_client *b, struct conn *c, slice_t reply)
{
    metrics_request(&n->metrics, METRIC_REQUEST_WRITE, METRIC_OPERATION_CONSUME, reply, n->now_ms - b->began_ms);
    conn_reply(n, c, b->slot++, reply);
}

/* Gives a pop and all its successors the same reply. */
static void answer(struct node *n, struct blocked_client *b, slice_t reply)
{
    struct conn *c = conn_find(n, b->conn);
    if (c != NULL) {
        detach(n, b);
        for (uint32_t i = 0; i <= b->successors; i++) {
            reply_to_slot(n, b, c, reply);
        }
        track_write_answered(n, c->id, write_cause(b->id, 0));
    }
}

/* Answers a pop, and lets its first successor wait in its place. That keeps its ID, under which it may have a handover,
 * unless the pop has yet to get its result and to put back everything in it. */
static void answer_first(struct node *n, struct blocked_client *b, slice_t reply, bool has_result)
{
    struct conn *c = conn_find(n, b->conn);
    uint8_t asked_for = b->is_open ? 0 : b->successors;
    if (c != NULL && b->successors > 0) {
        struct blocked_client *next = xmalloc(sizeof *next);
        *next = *b;
        next->id = has_result ? (struct request_id){b->id.origin, b->id.seq + 1} : new_id(n);
        next->slot++;
        next->successors--;
        next->wait_seq = next->end_seq = 0;
        next->command = next->declared_keys = next->taken = (struct buf){0};
        buf_append_slice(&next->command, buf_slice(&b->command));
        buf_append_slice(&next->declared_keys, buf_slice(&b->declared_keys));
        add_client(n, c, next);
        b->successors = 0;
    }
    answer(n, b, reply);
    b->successors = asked_for; /* A repeated WAIT must find their handovers too. */
}

static slice_t nil_reply(const struct blocked_client *b)
{
    return b->flags & POP_RESP3 ? SLICE_LIT("_\r\n") : SLICE_LIT("*-1\r\n");
}

/* --- Results */

/* Returns true if the handover of this result cannot be close to its expiry. The first test needs no agreement between
 * clocks, and holds for a request that only repeats a reply. */
static bool is_fresh(const struct node *n, const struct blocked_client *b, const struct pop_result *result)
{
    uint64_t fresh_ms = handover_lease_ms(result->reply.len) / 2;
    return n->now_ms < b->asked_ms + fresh_ms ||
           (n->wall_ms < result->wall_ms + fresh_ms && result->wall_ms < n->wall_ms + fresh_ms);
}

/* Checks the command against the rights that its user has now. Returns true, with an error in `error`, if they refuse
 * it. */
static bool rights_refuse(struct node *n, const struct blocked_client *b, struct conn *c, struct buf *error)
{
    if (access_is_unrestricted(c)) {
        return false;
    }
    struct step_arguments args;
    struct command_context command = {.reply = error};
    struct blocking_pop pop;
    bool valid = blocking_pop_decode(&n->caches, buf_slice(&b->command), &args, &command, &pop);
    syn_assert(valid);
    /* Rights apply to the keys as the client wrote them, without the prefix of its database. */
    for (uint32_t i = 1; i < command.argc && command.db != 0; i++) {
        args.argv[i] = database_name(args.argv[i]);
    }
    bool refused = access_refuses_in(&(struct call){.n = n,
                                                    .conn = c,
                                                    .cmd = command.cmd,
                                                    .slot = b->slot,
                                                    .argc = command.argc,
                                                    .argv = args.argv,
                                                    .reply = error},
                                     command.db);
    step_arguments_fini(&args);
    return refused;
}

static void return_elements(struct node *n, const struct blocked_client *b, const struct pop_result *result)
{
    for (struct request_id id = b->id; id.seq < b->id.seq + result->replies; id.seq++) {
        receipts_return(n, &(struct pop_receipt){b->group, id, result->index}, buf_slice(&b->declared_keys));
    }
}

/* Invalidates the copies of the pop's keys that the clients of this gateway have. */
static void invalidate_keys(struct node *n, const struct blocked_client *b, uint64_t index)
{
    struct buf keys = {0};
    struct step_arguments args;
    struct command_context command = {.reply = &keys};
    struct blocking_pop pop;
    bool valid = blocking_pop_decode(&n->caches, buf_slice(&b->command), &args, &command, &pop);
    syn_assert(valid);
    blocking_pop_put_keys(&pop, &keys);
    track_keys_written(n, b->conn, buf_slice(&keys), index);
    track_invalidate_written(n);
    step_arguments_fini(&args);
    buf_fini(&keys);
}

static void deliver_elements(struct node *n, struct blocked_client *b, struct conn *c, const struct pop_result *result)
{
    if (track_wants_writes(n)) {
        invalidate_keys(n, b, result->index);
    }
    b->catch_up = (struct catch_up){0};
    for (slice_t rest = result->reply; b->conn != 0; b->id.seq++) {
        slice_t reply = slice_of(rest.ptr, result->replies > 1 ? resp_reply_size(rest) : rest.len);
        rest = slice_of(rest.ptr + reply.len, rest.len - reply.len);
        if (rest.len > 0 && b->successors > 0) {
            b->successors--;
            reply_to_slot(n, b, c, reply);
        } else {
            answer_first(n, b, reply, true);
        }
        receipts_await_write(n, c, &(struct pop_receipt){b->group, b->id, result->index},
                             b->moves ? 0 : handover_lease_ms(result->reply.len));
    }
}

/* Delivers or returns the elements in b->taken, or asks the leader for them again. This runs at the end of the turn,
 * when the node has seen all connections that closed before the result was read. */
static void hand_over(struct node *n, struct blocked_client *b)
{
    struct pop_result result;
    pop_result_decode(buf_slice(&b->taken), &result);
    struct conn *c = conn_find(n, b->conn);
    struct buf error = {0};
    /* A client that has closed its side of the connection cannot be told from one that has gone. */
    if (c == NULL || c->closing || c->hung_up) {
        return_elements(n, b, &result);
        /* ioredis still reads after it has disconnected, and BullMQ would raise an error reply in the program. */
        answer(n, b, nil_reply(b));
    } else if (!is_fresh(n, b, &result)) {
        buf_fini(&b->taken);
        b->catch_up = (struct catch_up){0};
        return;
    } else if (!freshness_use(n) || !track_catch_up(n, c, &b->catch_up)) {
        wake_at(n, b,
                n->now_ms + RULES_POLL_MS); /* The lease on the access rules is being renewed, or a poll is out. */
        return;
    } else if (rights_refuse(n, b, c, &error)) {
        return_elements(n, b, &result);
        answer(n, b, buf_slice(&error));
    } else {
        deliver_elements(n, b, c, &result);
    }
    buf_fini(&error);
    remove_client(n, b);
}

static bool means_no_leader(struct reply a)
{
    enum error_word word;
    return a.kind == REPLY_UNCERTAIN ||
           (error_find(a.bytes, &word) && (word == ERROR_LOADING || word == ERROR_NOQUORUM));
}

static void wait_done(struct node *n, struct request *r, struct reply a)
{
    struct blocked_client *b = (struct blocked_client *)(uintptr_t)r->arg;
    struct pop_result result;
    bool finished = true;
    b->wait_seq = 0;
    if (a.kind != REPLY_RESULT) {
        result = (struct pop_result){.outcome = means_no_leader(a) ? POP_AGAIN : POP_FAILED, .reply = a.bytes};
    } else if (!pop_result_decode(a.bytes, &result)) {
        metrics_refused(&n->metrics, REFUSED_ANSWER);
        result = (struct pop_result){.outcome = POP_FAILED, .reply = reply_malformed().bytes};
    }
    if (result.outcome == POP_TAKEN) {
        buf_append_slice(&b->taken, a.bytes);
        b->asked_ms = r->began_ms;
        wake_at(n, b, n->now_ms);
        return;
    }
    if (result.outcome == POP_FAILED) {
        answer_first(n, b, result.reply, true);
    } else if (result.outcome == POP_AGAIN) {
        finished = false; /* Even a client that has gone may have a handover, which only the next leader knows. */
    } else if (clients_of(n)->stopping && b->conn != 0) {
        b->withdrawn = true;
        wake_at(n, b, UINT64_MAX);
        return;
    } else {
        /* A node without a replica may send WAIT twice to one leader: by a guess, and when it learns who leads. A copy
         * that follows END leaves a waiter behind, so the pop is withdrawn once more, like that of a client that has
         * gone. */
        finished = n->groups[r->group].hosted || r->uncertain <= 1;
        answer_first(n, b, nil_reply(b), finished);
    }
    if (finished) {
        remove_client(n, b);
    } else {
        wake_at(n, b, n->now_ms + RETRY_MS);
    }
}

static void wait_has_place(struct node *n, struct request *r)
{
    const struct blocked_client *b = (const struct blocked_client *)(uintptr_t)r->arg;
    blocked_confirm(n, b->conn, b->slot);
}

/* --- Requests. Their callbacks may run at once and free the client, so sending comes last. */

static void send_wait(struct node *n, struct blocked_client *b)
{
    struct request *r = request_new(n, b->group, REQUEST_WRITE, true, wait_done);
    r->wait_ms = consensus_is_bft(n->opt.protocol) ? WAIT_FOREVER : REPEAT_WAIT_MS;
    r->arg = (uintptr_t)b;
    r->on_waiting = wait_has_place;
    b->wait_seq = r->seq;
    b->is_open = false;
    track_write_sent(n, b->conn, write_cause(b->id, 0));
    wait_request_put(&r->payload, &(struct wait_request){
                                      b->id, b->group, b->began_wall_ms, (uint8_t)(b->conn + n->origin / 2),
                                      (uint8_t)(b->flags + b->successors * POP_SUCCESSOR), buf_slice(&b->command)});
    wake_at(n, b, b->end_ms > n->now_ms ? b->end_ms : n->now_ms + 1);
    request_submit(n, r);
}

/* The outcome of END arrives as the reply to WAIT. If that does not follow, END is repeated. */
static void end_done(struct node *n, struct request *r, struct reply a)
{
    struct blocked_client *b = (struct blocked_client *)(uintptr_t)r->arg;
    (void)a;
    b->end_seq = 0;
    if (!b->withdrawn || b->conn == 0) { /* A withdrawn client gets no reply, and waits for its connection to close. */
        wake_at(n, b, n->now_ms + (b->taken.len > 0 ? 0 : RETRY_MS));
    }
}

static bool may_end_without_read(const struct node *n, const struct blocked_client *b, bool client_gone)
{
    if (!consensus_is_bft(n->opt.protocol)) {
        return client_gone && group_leads(&n->groups[b->group]);
    }
    return client_gone || (n->now_ms >= b->began_ms + UNORDERED_TIMEOUT_MS && members_linked(n) >= members_quorum(n));
}

static void send_end(struct node *n, struct blocked_client *b)
{
    bool client_gone = b->conn == 0 || clients_of(n)->stopping;
    if (may_end_without_read(n, b, client_gone)) {
        wake_at(n, b, n->now_ms + RETRY_MS);
        waiters_end(n, b->id, client_gone);
        return;
    }
    wake_at(n, b, busy_deadline_ms(n, b->end_ms, gateway_extend_ms(n, PATIENCE_MS)));
    if (b->end_seq == 0) {
        struct request *r = request_new(n, b->group, REQUEST_READ, false, end_done);
        r->arg = (uintptr_t)b;
        b->end_seq = r->seq;
        end_request_put(&r->payload, b->id, client_gone);
        request_submit(n, r);
    }
}

/* Anything that has been popped meanwhile goes back when its handover expires, except for a moved element. */
static void give_up(struct node *n, struct blocked_client *take_b)
{
    struct buf error = {0};
    struct request_id id = take_b->id;
    if (take_b->moves) {
        resp_error(&error, "UNCERTAIN", "no answer in time: an element may have been moved, look at the destination");
    } else {
        route_no_leader(n, &error);
    }
    answer(n, take_b, buf_slice(&error));
    remove_client(n, take_b);
    waiters_end(n, id, true); /* The waiter may be on this node. */
    buf_fini(&error);
}

static void wake(struct node *n, struct blocked_client *b)
{
    if (b->taken.len > 0) {
        hand_over(n, b);
    } else if (b->withdrawn || busy_waited_ms(n, b->end_ms) >= gateway_extend_ms(n, PATIENCE_MS)) {
        give_up(n, b);
    } else if (b->wait_seq == 0) {
        send_wait(n, b);
    } else if (n->now_ms >= b->end_ms) {
        send_end(n, b);
    } else {
        wake_at(n, b, b->end_ms);
    }
}

/* --- Clients */

/* Handles a pop while its connection waits in `b`. If it follows directly, it is identical (pipeline_allow_repeat). */
static void add_successor(struct call *c, struct blocked_client *b)
{
    if (b->is_open && b->successors < POP_SUCCESSORS_MAX && c->slot == b->slot + b->successors + 1) {
        b->successors++;
        call_may_block(c, BLOCKED_WAITING);
        le64_put(c->conn->blocking_keys.ptr, c->slot); /* INFO counts the keys until this pop has been answered too. */
        c->later = c->conn->alone = true;
    } else {
        call_alone(c);
    }
}

void blocked_clients_handle(struct call *c)
{
    struct node *n = c->n;
    struct command_context context = {.cmd = c->cmd, .argv = c->argv, .argc = c->argc, .reply = c->reply};
    struct blocking_pop pop;
    uint32_t group;
    if (c->transaction != NULL) {
        engine_handle(c);
        return;
    }
    const struct blocked_command *oldest = &conn_slot(c->conn, c->conn->first_slot)->blocked;
    if (oldest->end == end_wait) {
        add_successor(c, oldest->owner);
        return;
    }
    if (!blocking_pop_parse(&context, &pop) || !engine_find_group(c, &group)) {
        return;
    }
    struct blocked_client *b = xmalloc(sizeof *b);
    *b = (struct blocked_client){.conn = c->conn->id,
                                 .slot = c->slot,
                                 .group = group,
                                 .id = new_id(n),
                                 .flags = (c->conn->proto == 3 ? POP_RESP3 : 0) | (n->opt.pops_aside ? POP_ASIDE : 0),
                                 .moves = pop.destination != NULL,
                                 .timeout_ms = pop.timeout_ms};
    b->is_open = c->more_input && !consensus_is_bft(n->opt.protocol) && !cache_conn(c->conn)->tracking;
    const struct engine_call e = engine_call_of(c);
    engine_call_put_step(&e, 0, &b->command);
    if (n->opt.cache_back) {
        blocking_pop_put_keys(&pop, &b->declared_keys);
    }
    call_may_block(c, BLOCKED_PLACING);
    add_client(n, c->conn, b);
    blocked_set_keys(c, pop.keys, pop.n_keys, false);
    c->later = true;
    if (!b->withdrawn && !b->is_open) {
        send_wait(n, b);
    }
}

static void end_wait(struct node *n, struct conn *c, uint64_t slot, void *owner, enum unblock why)
{
    struct blocked_client *b = owner;
    if (why == UNBLOCK_CLOSED) {
        detach(n, b);
    } else if (why >= UNBLOCK_SEALED) {
        /* drain_filter_reply() omits only the last reply, but the client must resend all of these pops. */
        for (uint32_t i = 0; c->closing && slot + b->successors + 1 == c->next_slot && i < b->successors; i++) {
            conn_slot(c, slot + i)->silent = true;
        }
        answer(n, b, UNBLOCKED_REPLY);
    } else if (why != UNBLOCK_HALF_CLOSED) {
        answer_first(n, b, why == UNBLOCK_ERROR ? UNBLOCKED_REPLY : nil_reply(b), false);
    } else if (!b->withdrawn && b->end_ms > n->now_ms) {
        b->end_ms = n->now_ms;
        wake_at(n, b, n->now_ms);
    }
}

/* --- The node */

/* Withdraws all waiters. Their clients get no reply, and will connect to another node when this one has stopped. */
static void begin_shutdown(struct node *n)
{
    struct blocked_clients *all = clients_of(n);
    all->stopping = true;
    for (uint32_t i = 0; i < all->len; i++) {
        struct blocked_client *b = all->heap[i];
        if (b->conn != 0) { /* No time is raised, so the rest of the heap stays in place. */
            b->end_ms = n->now_ms;
            wake_at(n, b, b->wake_ms < n->now_ms ? b->wake_ms : n->now_ms);
        }
    }
}

void blocked_clients_turn(struct node *n)
{
    struct blocked_clients *all = clients_of(n);
    if (n->stopping && !all->stopping) {
        begin_shutdown(n);
    }
    while (all->len > 0 && all->heap[0]->wake_ms <= n->now_ms) {
        wake(n, all->heap[0]);
    }
}

uint64_t blocked_clients_deadline(const struct node *n)
{
    const struct blocked_clients *all = clients_of(n);
    return all->len > 0 ? all->heap[0]->wake_ms : UINT64_MAX;
}

bool blocked_clients_delay_shutdown(const struct node *n)
{
    const struct blocked_clients *all = clients_of(n);
    bool pending = (all->len > 0 && !all->stopping) || blocked_clients_deadline(n) != UINT64_MAX || receipts_pending(n);
    return pending && members_linked(n) >= members_quorum(n);
}

struct blocked_clients *blocked_clients_new(const struct node *n)
{
    struct blocked_clients *all = xcalloc(1, sizeof *all);
    /* Under PBFT a cluster that was restored from a backup repeats the origins that its handovers have. */
    all->next_id = n->opt.is_gateway ? 0 : n->boot_id / 2;
    return all;
}

void blocked_clients_free(struct blocked_clients *take_b)
{
    for (uint32_t i = 0; i < take_b->len; i++) {
        free_client(take_b->heap[i]);
    }
    free(take_b->heap);
    free(take_b);
}
