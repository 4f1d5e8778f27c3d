/* Runs a handler's commands in one transaction with its acknowledgement (client.h). */
#include "client/client.h"

#include <stdlib.h>

struct commit {
    struct buf commands; /* everything after MULTI */
    uint32_t count;
    struct buf result; /* the first error of an attempt, or else the reply to its EXEC */
};

static void on_reply(void *arg, uint32_t i, slice_t reply)
{
    struct commit *t = arg;
    if (t->result.len == 0 && (i + 1 == t->count || resp_is_error(reply))) {
        buf_append_slice(&t->result, reply);
    }
}

static enum synaxis_status attempt(struct connection *c, struct commit *t, uint64_t deadline_ms)
{
    /* MULTI is not pipelined, because the commands would run one by one if it were refused. */
    slice_t reply;
    enum synaxis_status status =
        connection_request(c, REQUEST_READ, time_until(deadline_ms), &SLICE_LIT("MULTI"), 1, &reply);
    if (status != SYNAXIS_OK) {
        return status;
    }
    buf_clear(&t->result);
    resp_pipeline(&c->resp, deadline_ms, buf_slice(&t->commands), t->count, on_reply, t, &reply);
    reply = buf_slice(&t->result);
    if (reply.len > 0 && !resp_is_error(reply)) {
        return SYNAXIS_OK;
    }
    resp_client_close(&c->resp); /* It may still be inside MULTI. */
    c->resp.maybe_executed = reply.len == 0 || slice_ieq(resp_error_word(reply), "UNCERTAIN");
    return connection_explain(c, REQUEST_ONCE, reply);
}

/* Repeating is safe, because the receipt lets only one attempt succeed. */
static enum synaxis_status run(struct connection *c, struct commit *t, struct synaxis_reply **replies)
{
    uint64_t deadline_ms = now_ms() + c->client->timeout_ms;
    enum synaxis_status status;
    struct failure unknown = {0};
    do {
        status = attempt(c, t, deadline_ms);
        unknown = status == SYNAXIS_UNKNOWN ? *client_failure() : unknown;
    } while ((status == SYNAXIS_UNKNOWN || status == SYNAXIS_UNAVAILABLE) && pause_before_retry(deadline_ms));
    if (status != SYNAXIS_OK && unknown.text[0] != '\0') {
        *client_failure() = unknown;
        return SYNAXIS_UNKNOWN;
    }
    struct synaxis_reply *array = NULL;
    status = status == SYNAXIS_OK ? reply_return(buf_slice(&t->result), &array) : status;
    if (status == SYNAXIS_OK && (array->count != t->count - 1 || array->elements[array->count - 1].integer != 1)) {
        status = client_fail(SYNAXIS_UNKNOWN, "the transaction has run, but did not confirm the acknowledgement");
    }
    if (status == SYNAXIS_OK && replies != NULL) {
        array->count--;
        *replies = array;
    } else {
        free(array);
    }
    return status;
}

enum synaxis_status connection_commit(struct connection *c, size_t count, const struct synaxis_statement *commands,
                                      const struct words *acknowledgement, struct synaxis_reply **replies)
{
    if ((commands == NULL && count > 0) || count > INT32_MAX) {
        return client_fail(SYNAXIS_INVALID, "the commands are NULL, or too many");
    }
    struct commit t = {.count = (uint32_t)count + 2};
    enum synaxis_status status = SYNAXIS_OK;
    for (size_t i = 0; i < count && status == SYNAXIS_OK; i++) {
        slice_t *argv;
        status = statement_read(&commands[i], &argv);
        if (status == SYNAXIS_OK && (slice_ieq(argv[0], "EXEC") || slice_ieq(argv[0], "DISCARD"))) {
            status = client_fail(SYNAXIS_INVALID, "a commit cannot contain EXEC or DISCARD");
        } else if (status == SYNAXIS_OK) {
            resp_command(&t.commands, argv, (uint32_t)commands[i].argc);
        }
        free(argv);
    }
    resp_command(&t.commands, acknowledgement->v, acknowledgement->n);
    resp_command(&t.commands, &SLICE_LIT("EXEC"), 1);
    status = status == SYNAXIS_OK ? run(c, &t, replies) : status;
    buf_fini(&t.commands);
    buf_fini(&t.result);
    return status;
}
