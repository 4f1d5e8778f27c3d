/* Spreads the closing of many client connections over several loop iterations. When thousands of clients disconnect at
 * once, closing them all in one iteration would keep peers and the remaining clients waiting. */
#include "io/shell.h"

enum { TEARDOWNS_PER_ITERATION = 128 /* Each step takes some tens of microseconds. */ };

bool teardown_postponed(struct client *c, enum teardown_step step)
{
    struct shell *s = c->shell;
    if (s->teardown_budget > 0) {
        s->teardown_budget--;
        return false;
    }
    if (list_empty(&c->teardown)) {
        list_push_back(&s->teardowns, &c->teardown);
    }
    c->postponed |= step;
    return true;
}

/* Runs the postponed steps of closing a client's connection. If this loop iteration has already run
 * TEARDOWNS_PER_ITERATION steps, a step postpones itself again. */
static void run_steps(struct client *c)
{
    unsigned steps = c->postponed;
    c->postponed = 0;
    list_remove(&c->teardown);
    if (steps & TEARDOWN_DROP) {
        client_drop_soon(c);
        return;
    }
    /* The calls below may drop the client, but the event loop frees it only later, so `c` stays valid. */
    if (steps & TEARDOWN_SHUTDOWN) {
        clients_close(c->shell, c->id);
    }
    if (steps & TEARDOWN_EOF && !c->closing) {
        client_ended(c);
    }
    if (steps & TEARDOWN_PROBE && !c->closing && !teardown_postponed(c, TEARDOWN_PROBE)) {
        client_watch(c);
    }
}

void teardowns_run(struct shell *s)
{
    s->teardown_budget = TEARDOWNS_PER_ITERATION;
    while (s->teardown_budget > 0 && !list_empty(&s->teardowns)) {
        run_steps(CONTAINER_OF(s->teardowns.next, struct client, teardown));
    }
}
