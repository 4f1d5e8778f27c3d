/* Implements half_close.h. */
#include "nodes/doors/connections/half_close.h"

#include "nodes/doors/stats/command_stats.h"
#include "nodes/doors/service_api.h"
#include "nodes/service_calls.h"

/* A command that is still looking for data is checked again after this time, because it may then begin to wait. */
enum { RECHECK_MS = 10 };

static void end_wait(struct node *n, struct conn *c, uint64_t slot)
{
    const struct door_slot *s = conn_slot(c, slot);
    if (s->done || !s->blocks || s->stats == NULL) {
        return;
    }
    const struct command *cmd = n->doors->table[s->stats - n->doors->stats];
    /* A blocking pop ends by itself, because it may have to put an element back (blocked_clients_input_ended). */
    if (cmd->names[0].kind == NAME_RESOURCE || cmd->traits & TRAIT_BLOCKING_POP) {
        return;
    }
    doors_wake(n, n->now_ms + RECHECK_MS);
    if (s->lacks_place && !(cmd->flags & CMD_WRITE)) {
        return; /* An XREAD that timed out now would omit the entries that already exist. */
    }
    apis_each (k) {
        if (k->unblock != NULL && k->unblock(n, c, slot, UNBLOCK_TIMEOUT)) {
            return;
        }
    }
}

void half_close_check(struct node *n, struct conn *c)
{
    for (uint64_t slot = c->first_slot; c->hung_up && slot < c->next_slot; slot++) {
        if (slot >= c->first_slot) { /* One reply can retire several slots. */
            end_wait(n, c, slot);
        }
    }
}

void half_close_begin(struct node *n, conn_id_t id)
{
    struct conn *c = conn_find(n, id);
    if (c != NULL) {
        c->hung_up = true;
        blocked_clients_input_ended(n, c);
        half_close_check(n, c);
    }
}
