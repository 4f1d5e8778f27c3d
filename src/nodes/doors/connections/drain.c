/* Drains client connections (drain.h).
 *
 * A RESP command that has not begun gets no reply, rather than an error. Client libraries resend such commands on their
 * next connection, whereas an error would reach the application: a BullMQ worker would leave its job unfinished. */
#include "nodes/doors/connections/drain.h"

#include "nodes/doors/connections/blocked_command.h"
#include "utils/mutant.h"

enum {
    /* For this long a client may finish a transaction or a pipeline that it has partly sent. Libraries cannot resend a
     * half of one. */
    FINISH_MS = 500,
    /* For this long after its last reply a client may still send before it has read that reply. If the process had
     * exited by then, the connection would be reset, and the client could drop the reply. */
    LINGER_MS = 500,
};

static bool is_between_requests(const struct conn *c)
{
    return (!c->multi || MUTANT("DRAIN_MULTI")) && c->seen_bytes == 0 && resp_parser_is_idle(&c->resp);
}

/* Returns true if the output is probably push messages, whose reader may be slow for as long as it likes. */
static bool only_listens(const struct conn *c)
{
    return c->subscriber != NULL || c->watcher != NULL || !list_empty(&c->monitors);
}

struct drain_status doors_drain(struct node *n, uint64_t began_ms, bool (*selects)(const struct conn *c))
{
    struct drain_status status = {0};
    bool out_of_time = n->now_ms - began_ms >= FINISH_MS;
    list_each (it, &n->doors->all) {
        struct conn *c = CONTAINER_OF(it, struct conn, all);
        if (c->opened_while_draining || (selects != NULL && !selects(c))) {
            continue;
        }
        if (out_of_time || is_between_requests(c)) {
            conn_close(n, c);
        }
        if (c->closing) {
            blocked_end_all(n, c, UNBLOCK_DRAINED);
        }
        if (!c->closing || c->first_slot < c->next_slot) {
            status.unanswered++;
            c->last_ms = n->now_ms;
        } else if (!only_listens(c)) {
            c->last_ms = conn_owed(c) > 0 ? n->now_ms : c->last_ms;
            status.undelivered += n->now_ms - c->last_ms < LINGER_MS;
        }
    }
    return status;
}

/* A blocked command whose wait was ended has had no effect, like one that has not begun. Its reply can be omitted only
 * if no other reply has to follow. */
slice_t drain_filter_reply(struct conn *c, uint64_t slot, slice_t reply)
{
    if (!c->closing || !slice_eq(reply, UNBLOCKED_REPLY)) {
        return reply;
    }
    uint64_t next = slot + 1;
    while (next < c->next_slot && conn_slot(c, next)->part_of != NULL) {
        next++;
    }
    conn_slot(c, slot)->silent |= c->kind == DOOR_RESP && next == c->next_slot;
    return SLICE_LIT("-LOADING " DRAINING_TEXT "\r\n");
}
