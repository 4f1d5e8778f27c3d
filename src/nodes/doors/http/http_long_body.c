/* Handles a PUT whose body exceeds LIMIT_HTTP_BODY_BYTES. The body is streamed as the long argument of a command
 * (long_args.c), as if that command had arrived over RESP. The connection closes after the response, so that after a
 * failure there is no need to find the start of the next request. */
#include "nodes/doors/http_door.h"

static void put_bulk(struct buf *out, slice_t arg)
{
    buf_printf(out, "$%zu\r\n", arg.len);
    buf_append_slice(out, arg);
    buf_append_str(out, "\r\n");
}

void http_long_command(struct http_call *h, const slice_t *argv, uint32_t argc, uint32_t at,
                       const struct http_view *view)
{
    struct conn *c = h->conn;
    struct call call = {.n = h->n, .conn = c};
    struct buf head = {0};
    size_t used;
    const char *reason;
    buf_printf(&head, "*%u\r\n", argc);
    for (uint32_t i = 0; i < at; i++) {
        put_bulk(&head, argv[i]);
    }
    buf_printf(&head, "$%llu\r\n", (unsigned long long)h->req->long_bytes);
    buf_clear(&c->long_tail);
    buf_append_str(&c->long_tail, "\r\n");
    for (uint32_t i = at + 1; i < argc; i++) {
        put_bulk(&c->long_tail, argv[i]);
    }
    if (resp_parse(&c->resp, buf_slice(&head), &used, &reason) == RESP_LONG) {
        long_arg_begin(&call, used);
    }
    buf_fini(&head);
    if (c->resp.long_at == 0) {
        http_refuse(h, 413, "LIMIT", NULL, "a value may have at most 512 MiB");
        return;
    }
    /* The view converts the command's RESP reply to an HTTP response. It is set only here, because the refusal above is
     * already a complete response and must not be converted. */
    conn_slot(c, h->slot)->view = view;
    if (h->req->expect_continue && h->slot == c->first_slot) {
        conn_bytes(h->n, c, SLICE_LIT("HTTP/1.1 100 Continue\r\n\r\n"));
    }
}

/* Runs the command once the whole body has been received and stored, or sends the upload's error. Then it closes the
 * connection. */
static void finish(struct call *call)
{
    struct conn *c = call->conn;
    struct http_call h = {.n = call->n, .conn = c, .slot = c->next_slot - 1, .long_at = call->long_at};
    if (c->long_error.len > 0) {
        call->slot = h.slot;
        call_note_write_bytes(call);
        conn_reply(call->n, c, h.slot, buf_slice(&c->long_error));
    } else {
        http_command(&h, call->argv, call->argc, conn_slot(c, h.slot)->view);
    }
    long_arg_end(call->n, c);
    conn_close(call->n, c);
}

size_t http_long_data(struct node *n, struct conn *c, slice_t data)
{
    size_t at = 0, used;
    const char *reason;
    if (c->resp.long_left > 0) {
        at = long_arg_consume(n, c, data);
        if (c->resp.long_left > 0) {
            if (at == 0) {
                conn_pause(n, c);
            }
            return at;
        }
        /* Leave the body's last byte unconsumed. If the connection has to pause until the value is stored, that byte is
         * delivered again on resuming, which calls this function again. */
        at--;
    }
    struct call call = {.n = n, .conn = c};
    enum resp_status st = resp_parse(&c->resp, buf_slice(&c->long_tail), &used, &reason);
    syn_assert(st == RESP_OK);
    call.argv = c->resp.argv;
    call.argc = c->resp.argc;
    if (c->long_error.len == 0 && long_arg_ready(&call) == LONG_WAITS) {
        conn_pause(n, c);
        return at;
    }
    finish(&call);
    return at + 1;
}

void http_long_ended(struct node *n, struct conn *c)
{
    if (c->kind == DOOR_HTTP && c->resp.long_left > 0) {
        conn_reply(
            n, c, c->next_slot - 1,
            SLICE_LIT("-ERR the client closed the connection before sending the whole body: nothing was done\r\n"));
        long_arg_end(n, c);
    }
}
