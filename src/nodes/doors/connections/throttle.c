/* Back-pressure on all connections together. A node begins commands while two budgets last: the work begun in this loop
 * iteration (BOUND_TURN_WORK), and the work that waits for the cluster (BOUND_PENDING_WORK). When either is used up,
 * connections are paused before their next command and join a queue. They are resumed in order as capacity returns.
 *
 * Two exceptions keep the node responsive. A connection without unanswered commands may begin a few short ones at once,
 * so that a PING or a lock renewal never queues behind pipelines. And the head of the queue is resumed at a minimum
 * rate, so that those short commands cannot starve it. */
#include "nodes/doors/doors.h"
#include "nodes/doors/connections/overload.h"

enum {
    IDLE_CREDIT = 16,        /* Units of work, enough for a client's handshake or a small transaction. */
    IDLE_INPUT_BYTES = 4096, /* Longer input is a pipeline or a large value, and gets no credit. */
    SHARE_MIN = 128,         /* The least work granted on resuming; with less, system calls would dominate. */
    ARG_BYTES_MIN = 6,       /* An argument takes at least this much on the wire, unless the command is inline. */
    PROGRESS_MS = 100,
};

void throttle_input_begins(struct conn *c, size_t bytes)
{
    if (bytes < IDLE_INPUT_BYTES && c->credit == 0 && c->first_slot == c->next_slot && !conn_is_throttled(c)) {
        c->credit = IDLE_CREDIT;
    }
}

void throttle_enqueue(struct node *n, struct conn *c, uint64_t work)
{
    struct throttle *t = &n->doors->throttle;
    if (t->queued == 0) {
        t->progress_ms = n->now_ms + PROGRESS_MS;
    }
    if (!conn_is_throttled(c)) {
        list_push_back(&t->waiting, &c->throttled);
        t->queued++;
    }
    c->wanted_work = work;
    conn_pause(n, c);
}

/* An idle connection or the head of the queue may begin a command although the node is at capacity. A command that
 * grows must wait all the same, because a few kilobytes can become many megabytes. */
bool throttle_admit_expansion(struct call *c)
{
    uint64_t work = call_expansion(c) / WORK_UNIT_BYTES;
    if (work > SHARE_MIN && c->conn->kind == DOOR_RESP &&
        c->n->pending_work >= 2 * bound_of(c->n->opt.bounds, BOUND_PENDING_WORK)) {
        throttle_enqueue(c->n, c->conn, work + c->argc);
        c->again = true;
    }
    return !c->again;
}

void throttle_remove(struct node *n, struct conn *c)
{
    n->doors->throttle.queued -= conn_is_throttled(c);
    list_remove(&c->throttled);
}

static uint64_t left_of(const struct node *n, enum bound bound, uint64_t used)
{
    uint64_t max = bound_of(n->opt.bounds, bound);
    return used < max ? max - used : 0;
}

/* Returns the units of work that a resumed connection may begin. That is `share`, its part of the free capacity, but no
 * more than its buffered input can use and no less than its next command costs. */
static uint64_t credit_for(const struct conn *c, uint64_t share)
{
    uint64_t usable = c->seen_bytes / ARG_BYTES_MIN;
    uint64_t credit = share < usable ? share : usable;
    return credit > c->wanted_work ? credit : c->wanted_work;
}

static void throttle_turn(struct node *n)
{
    struct throttle *t = &n->doors->throttle;
    if (t->queued == 0) {
        return;
    }
    uint64_t turn_room = left_of(n, BOUND_TURN_WORK, t->turn_credit);
    uint64_t room = left_of(n, BOUND_PENDING_WORK, n->pending_work);
    room = room < turn_room ? room : turn_room;
    if (room == 0 && n->now_ms >= t->progress_ms) {
        room = 1;
    }
    uint64_t share = room / t->queued > SHARE_MIN ? room / t->queued : SHARE_MIN;
    for (uint64_t granted = 0; granted < room && t->queued > 0;) {
        struct conn *c = CONTAINER_OF(t->waiting.next, struct conn, throttled);
        throttle_remove(n, c);
        c->retry = false;
        c->credit = credit_for(c, share);
        granted += c->credit;
        t->turn_credit += c->credit;
        t->progress_ms = n->now_ms + PROGRESS_MS;
        conn_resume(n, c);
    }
}

void doors_resume_throttled(struct node *n)
{
    throttle_turn(n);
    input_gate_turn(n);
}

uint64_t throttle_deadline_ms(const struct node *n)
{
    const struct throttle *t = &n->doors->throttle;
    if (t->queued == 0) {
        return UINT64_MAX;
    }
    return left_of(n, BOUND_PENDING_WORK, n->pending_work) > 0 ? 0 : t->progress_ms;
}
