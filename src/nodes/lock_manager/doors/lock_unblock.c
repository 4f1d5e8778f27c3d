/* Interrupts the wait for a lock, as CLIENT UNBLOCK and a drain do.
 *
 * The lock may be granted at the same moment, and the order in the log decides which comes first. The node sends a
 * CANCEL, and then sends the original request again to learn its outcome. If the lock was granted just before, the
 * client receives the grant as usual. Otherwise the state machine remembers that the request was withdrawn
 * (lock_withdraw), and the client receives an error. */
#include "nodes/lock_manager/doors/lock_door.h"

#include "nodes/doors/connections/blocked_command.h"
#include "utils/errors.h"

/* Completes a request after CLIENT UNBLOCK ... ERROR. If it was withdrawn, the client receives Redis' UNBLOCKED
 * error. */
static void done_unblocked(struct node *n, struct request *r, struct reply a)
{
    enum error_word word;
    door_done(n, r,
              error_find(a.bytes, &word) && word == ERROR_UNBLOCKED ? (struct reply){a.kind, UNBLOCKED_REPLY} : a);
}

/* Completes a request after CLIENT UNBLOCK ... TIMEOUT. If it was withdrawn, the client receives a TIMEOUT error. */
static void done_timed_out(struct node *n, struct request *r, struct reply a)
{
    enum error_word word;
    bool withdrawn = error_find(a.bytes, &word) && word == ERROR_UNBLOCKED;
    door_done(n, r,
              withdrawn
                  ? (struct reply){a.kind, SLICE_LIT("-TIMEOUT not granted before CLIENT UNBLOCK ended the wait\r\n")}
                  : a);
}

/* Handles the reply to the CANCEL. If it succeeded, resends the original request to learn its outcome. */
static void done_withdrawn(struct node *n, struct request *cancel, struct reply a)
{
    struct request *r = request_find(n, cancel->arg);
    if (a.kind == REPLY_RESULT) {
        request_again(n, cancel->arg);
    } else if (r != NULL && r->conn != 0) {
        /* The CANCEL failed, so the client keeps waiting and can be unblocked again. */
        r->done = door_done;
        conn_slot(conn_find(n, r->conn), r->slot)->blocked.reason = UNBLOCK_NONE;
    }
}

/* A half-closed client keeps waiting, because scripts send a request through nc and read the grant. If it has gone
 * altogether, io/network/shell_keepalive.c finds that out. A seal and request_cancel() end the wait by themselves. */
static void end_wait(struct node *n, struct conn *c, uint64_t slot, void *owner, enum unblock why)
{
    struct request *r = request_find(n, conn_slot(c, slot)->req);
    (void)owner;
    if (why == UNBLOCK_HALF_CLOSED || why == UNBLOCK_CLOSED || switch_refuses_clients(n)) {
        conn_slot(c, slot)->blocked.reason = UNBLOCK_NONE;
    } else if (r != NULL && r->done == door_done) {
        r->done = why >= UNBLOCK_ERROR ? done_unblocked : done_timed_out;
        /* A request that has never reached a log needs no CANCEL. */
        if (r->state == REQUEST_PARKED && r->uncertain == 0) {
            request_answer(n, r->seq, (struct reply){REPLY_REFUSED, UNBLOCKED_REPLY});
        } else {
            route_cancel_waiter(n, r, done_withdrawn);
        }
    }
}

void lock_wait_begin(const struct call *c)
{
    call_may_block(c, BLOCKED_PLACING);
    blocked_set_owner(c->n, c->conn, c->slot, end_wait, NULL);
}
