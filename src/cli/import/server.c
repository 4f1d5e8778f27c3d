/* Sends pipelines to the source or the target of an import, and waits out temporary failures (server.h). */
#include "cli/import/server.h"

#include "cli/cli.h"
#include "client/system.h"
#include "communication/resp.h"
#include "communication/resp_values.h"
#include "utils/array.h"
#include "utils/number.h"

#include <inttypes.h>

enum {
    PATIENCE_TIMEOUTS = 12,
    RETRY_PAUSE_MS = 100,
    /* The timeout of a pipeline allows for a transfer as slow as this. */
    SLOWEST_BYTES_PER_MS = 512,
    TIMEOUT_DOUBLINGS_MAX = 2,
};

/* One attempt at sending the queued commands. */
struct attempt {
    struct import_server *server;
    uint32_t answered;
    /* The first temporary failure, or empty. */
    char failure[IMPORT_REASON_BYTES];
};

slice_t import_number(char text[IMPORT_WORD_BYTES], uint64_t number)
{
    return slice_of(text, number_digits((uint8_t *)text, number));
}

void import_server_fini(struct import_server *s)
{
    resp_client_fini(&s->client);
    buf_fini(&s->commands);
    free(s->requests);
}

void import_select(struct import_server *s, uint32_t database)
{
    if (s->client.login.database != database) {
        resp_client_close(&s->client);
        s->client.login.database = database;
        s->lacks_database = false;
    }
}

void import_expect(struct import_server *s, import_handler handler, void *owner)
{
    *array_push(s->requests, s->n_requests, s->cap_requests) = (struct import_request){handler, owner};
}

void import_queue(struct import_server *s, import_handler handler, void *owner, const slice_t *argv, uint32_t argc)
{
    resp_command(&s->commands, argv, argc);
    import_expect(s, handler, owner);
}

uint64_t import_patience_ms(const struct import_server *s)
{
    return s->report->cli->opt.timeout_ms * PATIENCE_TIMEOUTS;
}

bool import_error_has(slice_t reply, const char *text)
{
    return resp_error_word(reply).len > 0 && memmem(reply.ptr, reply.len, text, strlen(text)) != NULL;
}

const char *import_describe_error(const struct import_server *s, slice_t reply, char reason[IMPORT_REASON_BYTES])
{
    static const char ECHO[] = ", with args";
    struct resp_value v = resp_first_value(reply);
    if (v.type != RT_ERROR) {
        snprintf(reason, IMPORT_REASON_BYTES, "the %s sent an unexpected reply", s->role);
        return reason;
    }
    const uint8_t *echo = memmem(v.str.ptr, v.str.len, ECHO, sizeof ECHO - 1);
    size_t len = echo != NULL ? (size_t)(echo - v.str.ptr) : v.str.len;
    snprintf(reason, IMPORT_REASON_BYTES, "the %s answered: %.*s", s->role, (int)len, (const char *)v.str.ptr);
    return reason;
}

static void deliver(void *arg, uint32_t i, slice_t reply)
{
    struct attempt *a = arg;
    struct import_server *s = a->server;
    if (a->failure[0] == '\0' && resp_worth_retrying(reply)) {
        import_describe_error(s, reply, a->failure);
    }
    s->report->bytes += reply.len;
    s->requests[i].handler(s->requests[i].owner, reply);
    a->answered = i + 1;
}

static void wait_after_failure(struct import_server *s, const char *failure)
{
    if (s->failing_since_ms == 0) {
        s->failing_since_ms = now_ms();
        if (!s->report->cli->opt.quiet) {
            import_say(s->report, "%s; retrying", failure);
        }
    }
    if (now_ms() - s->failing_since_ms >= import_patience_ms(s)) {
        import_stop(s->report, CLI_NO_QUORUM, "%s; giving up after %" PRIu64 " ms. Try again when the %s is back",
                    failure, import_patience_ms(s), s->role);
    }
    sleep_ms(RETRY_PAUSE_MS);
}

/* Sends the queued commands once, and leaves them queued. */
static bool send_once(struct import_server *s, uint64_t reply_bytes)
{
    struct attempt a = {.server = s};
    slice_t refusal = SLICE_NONE;
    if (import_stopped(s->report) || s->commands.len == 0) {
        return !import_stopped(s->report);
    }
    uint64_t timeout_ms = s->report->cli->opt.timeout_ms + (s->commands.len + reply_bytes) / SLOWEST_BYTES_PER_MS;
    s->sent_ms = now_ms();
    enum call_status status = resp_pipeline(&s->client, s->sent_ms + (timeout_ms << s->timeouts),
                                            buf_slice(&s->commands), s->n_requests, deliver, &a, &refusal);
    if (status != CALL_OK) {
        snprintf(a.failure, sizeof a.failure, "the %s is unavailable (%.280s)", s->role, s->client.why);
        s->timeouts += status == CALL_TIMEOUT && s->timeouts < TIMEOUT_DOUBLINGS_MAX;
        refusal = SLICE_LIT("-UNCERTAIN the connection was lost\r\n");
    } else if (refusal.len > 0 && s->n_requests == 0) {
        import_describe_error(s, refusal, a.failure);
    }
    /* If the login or SELECT was refused, that error is the reply to every command. */
    while (a.answered < s->n_requests) {
        deliver(&a, a.answered, refusal);
    }
    import_show_progress(s->report);
    if (a.failure[0] != '\0') {
        wait_after_failure(s, a.failure);
        return false;
    }
    s->failing_since_ms = 0;
    s->timeouts = 0;
    return true;
}

static void clear_queue(struct import_server *s)
{
    buf_clear(&s->commands);
    s->n_requests = 0;
}

bool import_send(struct import_server *s, uint64_t reply_bytes)
{
    bool answered = send_once(s, reply_bytes);
    clear_queue(s);
    return answered;
}

bool import_send_until_answered(struct import_server *s, uint64_t reply_bytes)
{
    while (!send_once(s, reply_bytes) && !import_stopped(s->report)) {
    }
    clear_queue(s);
    return !import_stopped(s->report);
}

static void keep_reply(void *owner, slice_t reply)
{
    buf_clear(owner);
    buf_append_slice(owner, reply);
}

bool import_call(struct import_server *s, struct buf *reply, const slice_t *argv, uint32_t argc)
{
    import_queue(s, keep_reply, reply, argv, argc);
    return import_send_until_answered(s, 0);
}
