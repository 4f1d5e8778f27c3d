/* Writes a key at most once (client.h).
 *
 * SET and DEL have no IDEM id, so they are not resent after a lost reply. A node that was cut off may still execute the
 * abandoned attempt, and so undo a later write. The write is therefore a transaction that watches the key: once any
 * other write has changed the key, it can no longer commit. */
#include "client/client.h"

/* A transaction needs copies of its value, here and in the server. */
enum { GUARDED_BYTES_MAX = 16 * 1024 * 1024 };

/* The result of one attempt. */
struct attempt {
    struct connection *connection;
    enum synaxis_status status;
    enum { ATTEMPT_PENDING, ATTEMPT_ANSWERED, ATTEMPT_UNGUARDABLE } state;
    bool multi_refused; /* The write then runs as a command of its own. */
};

/* Receives the replies to MULTI, the write and EXEC. */
static void on_reply(void *arg, uint32_t i, slice_t reply)
{
    struct attempt *a = arg;
    if (i == 0) {
        a->multi_refused = resp_is_error(reply);
        return;
    }
    if (a->state != ATTEMPT_PENDING || slice_eq(reply, SLICE_LIT("+QUEUED\r\n"))) {
        return;
    }
    struct reader r = reader_of(reply);
    struct resp_value v;
    resp_next(&r, &v);
    slice_t result = v.type == RT_ARRAY ? slice_of(r.p, reply.len - (size_t)(r.p - reply.ptr)) : reply;
    a->state = v.type == RT_NULL ? ATTEMPT_UNGUARDABLE : ATTEMPT_ANSWERED;
    a->connection->resp.maybe_executed = slice_ieq(resp_error_word(result), "UNCERTAIN");
    a->status = resp_is_error(result) ? connection_explain(a->connection, REQUEST_ONCE, result) : SYNAXIS_OK;
}

/* Sends the write as a transaction, on the connection that has just watched its key. */
static void commit(struct attempt *a, const struct words *w, uint64_t deadline_ms)
{
    struct resp_client *resp = &a->connection->resp;
    struct buf commands = {0};
    slice_t refusal;
    resp_command(&commands, &SLICE_LIT("MULTI"), 1);
    resp_command(&commands, w->v, w->n);
    resp_command(&commands, &SLICE_LIT("EXEC"), 1);
    resp_pipeline(resp, deadline_ms, buf_slice(&commands), 3, on_reply, a, &refusal);
    buf_fini(&commands);
    if (a->state == ATTEMPT_PENDING) {
        resp->maybe_executed = true;
        a->status = connection_explain(a->connection, REQUEST_ONCE, SLICE_NONE);
    }
    if (a->status != SYNAXIS_OK || a->multi_refused) { /* The connection may still be watching, or inside MULTI. */
        resp_client_close(resp);
    }
}

static enum synaxis_status write_once(struct connection *c, const struct words *w, uint64_t deadline_ms)
{
    slice_t watch[] = {SLICE_LIT("WATCH"), w->v[1]}, reply;
    struct attempt a = {.connection = c};
    a.status = connection_request(c, REQUEST_READ, time_until(deadline_ms), watch, 2, &reply);
    if (a.status == SYNAXIS_OK) {
        commit(&a, w, deadline_ms);
    } else if (client_failed_with("NOPERM")) {
        a.state = ATTEMPT_UNGUARDABLE;
    }
    /* After a conflict the write goes without a guard, because a key with many writers could starve a transaction. */
    return a.state == ATTEMPT_UNGUARDABLE
               ? connection_request(c, REQUEST_ONCE, time_until(deadline_ms), w->v, w->n, &reply)
               : a.status;
}

enum synaxis_status client_write_key(struct synaxis *client, const struct words *w)
{
    if (w->n > 2 && w->v[2].len > GUARDED_BYTES_MAX) {
        return client_request(client, REQUEST_ONCE, w->v, w->n);
    }
    struct connection *c = connection_take(client);
    if (c == NULL) {
        return client_out_of_memory();
    }
    uint64_t deadline_ms = now_ms() + client->timeout_ms;
    enum synaxis_status status;
    do {
        status = write_once(c, w, deadline_ms);
    } while (status == SYNAXIS_UNAVAILABLE && pause_before_retry(deadline_ms));
    connection_return(c);
    return status;
}
