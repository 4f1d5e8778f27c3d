/* CLIENT UNBLOCK of a client that waits for a lock. The log decides: the request is withdrawn there and then asked
 * about once more. What was granted just before is its client's, as if nothing had been said; else the machine
 * remembers that the request was withdrawn (lock_withdraw), and the client is told. */
#include "nodes/lock_manager/doors/lock_door.h"

#include "utils/errors.h"

static void done_unblocked(struct node *n, struct request *r, struct reply a)
{
    enum error_word word;
    door_done(n, r,
              error_find(a.bytes, &word) && word == ERROR_UNBLOCKED ? (struct reply){a.kind, UNBLOCKED_REPLY} : a);
}

static void done_over(struct node *n, struct request *r, struct reply a)
{
    enum error_word word;
    bool over = error_find(a.bytes, &word) && word == ERROR_UNBLOCKED;
    door_done(n, r,
              over ? (struct reply){a.kind, SLICE_LIT("-TIMEOUT not granted before CLIENT UNBLOCK ended the wait\r\n")}
                   : a);
}

static void done_withdrawn(struct node *n, struct request *cancel, struct reply a)
{
    struct request *r = request_find(n, cancel->arg);
    if (a.kind == REPLY_RESULT) {
        request_again(n, cancel->arg);
    } else if (r != NULL && r->conn != 0) {
        r->done = door_done; /* no leader heard of it: the client waits on, and may be unblocked again */
    }
}

bool lock_unblock(struct node *n, const struct conn *c, uint64_t slot, enum unblock how)
{
    struct request *r = request_find(n, c->slots[slot & (c->slots_cap - 1)].req);
    if (r == NULL || !r->waits || r->done != door_done || r->payload.ptr[0] != SERVICE_LOCKS) {
        return false;
    }
    if (how != UNBLOCK_PROBE) {
        r->done = how == UNBLOCK_ERROR ? done_unblocked : done_over;
        if (r->state == REQUEST_PARKED && r->uncertain == 0) { /* never sent to a log */
            request_answer(n, r->seq, (struct reply){REPLY_REFUSED, UNBLOCKED_REPLY});
        } else {
            route_cancel_waiter(n, r, done_withdrawn);
        }
    }
    return true;
}
