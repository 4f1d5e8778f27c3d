/* Spreads the ending of many client connections over several loop iterations. When thousands of clients go at once,
 * closing them all in one iteration would keep peers and the remaining clients waiting. */
#include "io/shell.h"

enum { ENDINGS_PER_ITERATION = 128 /* Each step takes some tens of microseconds. */ };

bool ending_postponed(struct client *c, enum ending step)
{
    struct shell *s = c->shell;
    if (s->endings_left > 0) {
        s->endings_left--;
        return false;
    }
    if (list_empty(&c->ending)) {
        list_push_back(&s->endings, &c->ending);
    }
    c->postponed |= step;
    return true;
}

/* Takes the client's postponed steps. One that finds no budget any more queues itself again. */
static void take_steps(struct client *c)
{
    unsigned steps = c->postponed;
    c->postponed = 0;
    list_remove(&c->ending);
    if (steps & ENDING_DROP) {
        client_drop_soon(c);
        return;
    }
    /* A dropped client is freed later by the loop, so c stays valid here. */
    if (steps & ENDING_SHUTDOWN) {
        clients_close(c->shell, c->id);
    }
    if (steps & ENDING_EOF && !c->closing) {
        client_ended(c);
    }
    if (steps & ENDING_WATCH && !c->closing && !ending_postponed(c, ENDING_WATCH)) {
        client_watch(c);
    }
}

void endings_run(struct shell *s)
{
    s->endings_left = ENDINGS_PER_ITERATION;
    while (s->endings_left > 0 && !list_empty(&s->endings)) {
        take_steps(CONTAINER_OF(s->endings.next, struct client, ending));
    }
}
