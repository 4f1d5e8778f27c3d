/* Streams an argument that is longer than LIMIT_VALUE_BYTES to a service as it arrives (struct long_arg_ops). The
 * connection is paused while the service has no room. An argument that no service streams is read in one piece if its
 * command takes any size, and is otherwise skipped (communication/resp.h).
 *
 * Most errors are known before the argument has arrived. The rest of the command is still read before the error is
 * sent, so that the parser finds the start of the next command. */
#include "nodes/doors/auth/access_check.h"
#include "nodes/doors/auth/admission.h"
#include "nodes/doors/service_api.h"

static const struct long_arg_ops *ops_of(const struct command *cmd)
{
    apis_each (k) {
        if (k->long_args != NULL && cmd != NULL && cmd->flags & CMD_LONG_ARG) {
            return k->long_args;
        }
    }
    return NULL;
}

static void fail(struct conn *c, slice_t error)
{
    buf_clear(&c->long_error);
    buf_append_slice(&c->long_error, error);
    c->multi_refused = true;
}

size_t long_arg_begin(struct call *c, size_t used)
{
    struct conn *conn = c->conn;
    c->argv = conn->resp.argv;
    c->argc = conn->resp.long_at;
    c->cmd = conn->sentinel_only ? NULL : command_find(c->n->doors, c->argv[0]);
    c->reply = &c->n->doors->scratch;
    buf_clear(c->reply);
    const struct long_arg_ops *ops = ops_of(c->cmd);
    bool streams = ops != NULL && ops->accepts(c, conn->resp.long_left);
    if ((!streams || conn->multi) && command_takes_any_size(doors_limits(c->n), c->cmd)) {
        resp_long_keep(&conn->resp);
        return 0;
    }
    if (!streams) {
        resp_long_skip(&conn->resp);
        return used;
    }
    if (conn->multi) {
        call_error(c, "LIMIT", "a value of more than %d bytes cannot be part of a transaction; send it without MULTI",
                   LIMIT_VALUE_BYTES);
        fail(conn, buf_slice(c->reply));
    } else if (access_refuses(c)) {
        fail(conn, buf_slice(c->reply));
    } else {
        conn->long_arg_ops = ops;
        conn->long_arg_bytes = conn->resp.long_left;
        ops->begin(c, conn->resp.long_left);
    }
    return used;
}

size_t long_arg_consume(struct node *n, struct conn *c, slice_t input)
{
    slice_t part = slice_of(input.ptr, resp_long_bytes(&c->resp, input));
    size_t consumed =
        c->long_arg_ops != NULL && c->long_error.len == 0 ? c->long_arg_ops->consume(n, c, part) : part.len;
    resp_long_consumed(&c->resp, consumed);
    c->long_waits = consumed == 0;
    return consumed;
}

enum long_arg_status long_arg_ready(struct call *c)
{
    struct conn *conn = c->conn;
    if (conn->long_error.len == 0 && !conn->long_arg_ops->ready(c->n, conn, &conn->resp.argv[conn->resp.long_at])) {
        conn->long_waits = true;
        return LONG_WAITS;
    }
    if (conn->long_error.len == 0) {
        c->long_at = conn->resp.long_at;
        return LONG_READY;
    }
    if (conn->long_arg_ops == NULL && admission_delays_refusal(c->n, conn)) {
        return LONG_WAITS;
    }
    c->slot = conn_alloc_slot(conn);
    call_note_write_bytes(c);
    conn_reply(c->n, conn, c->slot, buf_slice(&conn->long_error));
    long_arg_end(c->n, conn);
    return LONG_FAILED;
}

void long_arg_end(struct node *n, struct conn *c)
{
    if (c->long_arg_ops != NULL) {
        c->long_arg_ops->end(n, c);
        c->long_arg_ops = NULL;
        c->long_arg_bytes = 0;
    }
    c->long_waits = false;
    buf_fini(&c->long_error);
    resp_long_end(&c->resp);
}

void long_arg_resume(struct node *n, struct conn *c, slice_t error)
{
    if (error.len > 0 && c->long_error.len == 0) {
        fail(c, error);
    }
    if (c->long_waits) {
        c->long_waits = false;
        conn_resume(n, c);
    }
}
