/* Checks that blocking pops serve their clients in the order in which they began to wait (docs/redis.md).
 *
 * A leader change may alter that order, so the expectations need a healthy episode. The workload `collections` checks
 * that no element is lost under faults. */
#include "replies/scenarios.h"

enum { STEPS = 20 };

/* A command consists of `before`, the key and `after`. A move has its destination after the key. */
static const struct pop_form {
    const char *before, *after;
    bool takes_last, moves;
} LIST_POPS[] = {
    {"BLPOP", "0", false, false},         {"BRPOP", "0", true, false},
    {"BLMPOP 0 1", "LEFT", false, false}, {"BLMOVE", "LEFT RIGHT 0", false, true},
    {"BRPOPLPUSH", "0", true, true},
};
static const struct pop_form SORTED_POPS[] = {
    {"BZPOPMIN", "0", false, false},
    {"BZPOPMAX", "0", true, false},
    {"BZMPOP 0 1", "MAX", true, false},
};

/* The key is empty between two steps. */
struct pop_model {
    struct episode *episode;
    bool is_sorted;
    uint32_t queue[CONTROL], waiting;      /* The connections that wait, in their order. */
    const struct pop_form *forms[CONTROL]; /* The command with which each connection waits, or NULL. */
    uint32_t pushed;
};

static void begin_wait(struct pop_model *p, uint32_t connection)
{
    struct episode *e = p->episode;
    const struct pop_form *form = p->is_sorted ? &SORTED_POPS[episode_draw(e, sizeof SORTED_POPS / sizeof *form)]
                                               : &LIST_POPS[episode_draw(e, sizeof LIST_POPS / sizeof *form)];
    if (form->moves) {
        episode_send(e, connection, "%s {%s} {%s}moved %s", form->before, e->name, e->name, form->after);
    } else {
        episode_send(e, connection, "%s {%s} %s", form->before, e->name, form->after);
    }
    p->forms[connection] = form;
    p->queue[p->waiting++] = connection;
    episode_sleep(e, PLACING_US);
}

static void remove_waiter(struct pop_model *p, uint32_t connection)
{
    uint32_t kept = 0;
    for (uint32_t i = 0; i < p->waiting; i++) {
        if (p->queue[i] != connection) {
            p->queue[kept++] = p->queue[i];
        }
    }
    p->waiting = kept;
    p->forms[connection] = NULL;
}

/* Until the leader knows of the cancellation, it may still pop an element for the waiter, which then goes back. */
static void cancel_wait(struct pop_model *p, uint32_t connection)
{
    if (episode_draw(p->episode, 2)) {
        expect_unblocked(p->episode, connection, "_");
    } else {
        episode_reconnect(p->episode, connection, connection);
    }
    episode_sleep(p->episode, PLACING_US);
    remove_waiter(p, connection);
}

static uint64_t popped_element(slice_t reply)
{
    slice_t element = reply_count(reply) > 0 ? reply_element(reply, 1) : reply;
    while (reply_count(element) > 0) {
        element = reply_element(element, 0);
    }
    return reply_number(element);
}

static void push_and_serve(struct pop_model *p, uint32_t count)
{
    struct episode *e = p->episode;
    struct buf elements = {0};
    uint32_t first = p->pushed, end = first + count;
    for (; p->pushed < end; p->pushed++) {
        if (p->is_sorted) {
            buf_printf(&elements, " %u", p->pushed);
        }
        buf_printf(&elements, " %u", p->pushed);
    }
    buf_put_u8(&elements, 0);
    expect_reply(
        e, episode_retry(e, CONTROL, "%s {%s}%s", p->is_sorted ? "ZADD" : "RPUSH", e->name, (const char *)elements.ptr),
        ":");
    buf_fini(&elements);
    while (first < end) {
        uint32_t connection = p->queue[0], element = p->forms[connection]->takes_last ? --end : first++;
        uint64_t popped = popped_element(episode_receive(e, connection));
        /* Under PBFT the oldest waiters may get their elements in any order (docs/internals/blocking.md). */
        bool is_right = consensus_is_bft(e->sim->o.protocol) ? popped >= p->pushed - count && popped < p->pushed
                                                             : popped == element;
        expect_if_healthy(e, is_right, "RP-waiters: connection %u did not get element %u", connection, element);
        remove_waiter(p, connection);
    }
}

void scenario_pop_order(struct episode *e)
{
    struct pop_model p = {.episode = e, .is_sorted = episode_draw(e, 2)};
    for (uint32_t step = 0; step < STEPS && episode_active(e); step++) {
        uint32_t connection = episode_draw(e, CONTROL), choice = episode_draw(e, 5);
        if (p.forms[connection] == NULL) {
            begin_wait(&p, connection);
        } else if (choice < 2) {
            cancel_wait(&p, connection);
        } else {
            push_and_serve(&p, 1 + episode_draw(e, p.waiting));
        }
    }
}
