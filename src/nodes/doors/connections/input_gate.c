/* Limits how many long commands are read at the same time while client memory is scarce. If all were read at once, each
 * connection would hold a part of its command, none could finish, and most would be closed for exceeding CLIENT_MEMORY.
 *
 * A connection in the middle of a long command is paused. It is "admitted", that is, resumed, when memory can be
 * reserved for the rest. If it then stalls, it loses the reservation, and two others are admitted even if memory is
 * short. Stalled senders therefore cannot hold up the others: memory use rises to CLIENT_MEMORY, and they are
 * closed.
 *
 * The rest of a large command or transaction may have any size, so no memory can be reserved for it. These have a gate
 * of their own, which admits one at a time, once the earlier ones have been executed. */
#include "nodes/doors/connections/overload.h"

#include "utils/limits.h"

enum {
    LONG_INPUT_BYTES = 4096,
    /* Memory is scarce when 1/SCARCE_SHARE of CLIENT_MEMORY is used. The same amount is kept free for replies. */
    SCARCE_SHARE = 4,
    CHECK_MS = 200,
    /* An admitted connection has stalled if it sends nothing for SILENCE_MS, or takes ADMISSION_MS in total. */
    SILENCE_MS = 1000,
    ADMISSION_MS = 10 * 1000,
};

void input_gate_leave(struct node *n, struct conn *c)
{
    n->doors->gates[c->large_input].n_admitted -= c->gate_state == GATE_ADMITTED;
    c->gate_state = GATE_NONE;
    list_remove(&c->at_gate);
}

static bool is_scarce(const struct node *n)
{
    uint64_t bound = n->opt.client_memory_bytes;
    return bound != 0 && client_memory_used(n) + n->doors->large_unit_bytes > bound / SCARCE_SHARE;
}

void input_gate_check(struct node *n, struct conn *c, bool consumed)
{
    size_t queued = c->multi ? c->multi_bytes : 0;
    size_t bytes = queued + (c->resp.awaited > c->seen_bytes ? c->resp.awaited : c->seen_bytes);
    bool large = bytes > LIMIT_COMMAND_BYTES;
    if (c->gate_state != GATE_NONE && (large != c->large_input || (consumed && queued <= LIMIT_COMMAND_BYTES))) {
        input_gate_leave(n, c);
    }
    c->large_input = large;
    /* Two kinds of connections are exempt: the upload of a large value waits for memory in its own way (long_args.c),
     * and unauthenticated clients have tight limits of their own. */
    if ((c->seen_bytes < LONG_INPUT_BYTES && !large) || c->gate_state != GATE_NONE || c->paused || c->closing ||
        c->resp.long_at > 0 || !c->authenticated) {
        return;
    }
    if (is_scarce(n)) {
        c->gate_state = GATE_WAITING;
        list_push_back(&n->doors->gates[large].waiting, &c->at_gate);
        conn_pause(n, c);
    }
}

static void admit_first(struct node *n, struct input_gate *g)
{
    struct conn *c = CONTAINER_OF(g->waiting.next, struct conn, at_gate);
    list_remove(&c->at_gate);
    list_push_back(&g->admitted, &c->at_gate);
    c->gate_state = GATE_ADMITTED;
    c->admitted_ms = g->admitted_ms = n->now_ms;
    g->n_admitted++;
    conn_resume(n, c);
}

static bool may_admit(const struct node *n, const struct input_gate *g)
{
    uint64_t bound = n->opt.client_memory_bytes, executing = n->doors->large_unit_bytes;
    bool large = g == &n->doors->gates[true];
    if (executing > (large ? bound / SCARCE_SHARE : bound - bound / SCARCE_SHARE)) {
        return false;
    }
    if (g->n_admitted == 0 || n->now_ms >= g->admitted_ms + ADMISSION_MS) {
        return true; /* Other connections hold the memory, so waiting longer may free nothing. */
    }
    return !large &&
           client_memory_used(n) + executing + (g->n_admitted + 1) * LIMIT_VALUE_BYTES <= bound - bound / SCARCE_SHARE;
}

/* Returns true if an admitted connection sends too slowly. A paused connection is waiting for this node, so it never
 * counts as stalled. */
static bool has_stalled(const struct node *n, const struct conn *c)
{
    uint64_t active_ms = c->last_ms > c->admitted_ms ? c->last_ms : c->admitted_ms;
    return !c->paused && (n->read_ms >= busy_deadline_ms(n, active_ms, SILENCE_MS) ||
                          busy_waited_ms(n, c->admitted_ms) >= ADMISSION_MS);
}

/* Cancels the reservations of stalled connections, and returns their number. */
static uint64_t cancel_stalled(struct node *n, struct input_gate *g)
{
    uint64_t count = 0;
    list_each_safe (it, &g->admitted) {
        struct conn *c = CONTAINER_OF(it, struct conn, at_gate);
        if (has_stalled(n, c)) {
            input_gate_leave(n, c);
            c->gate_state = GATE_STALLED;
            count++;
        }
    }
    return count;
}

void input_gate_turn(struct node *n)
{
    for (struct input_gate *g = n->doors->gates; g < n->doors->gates + 2; g++) {
        uint64_t forced = 0;
        if (!list_empty(&g->waiting) && n->now_ms >= g->check_ms) {
            g->check_ms = n->now_ms + CHECK_MS;
            forced = 2 * cancel_stalled(n, g);
        }
        for (uint64_t i = 0; !list_empty(&g->waiting) && (i < forced || may_admit(n, g)); i++) {
            admit_first(n, g);
        }
    }
}
