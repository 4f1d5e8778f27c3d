/* Implements synaxis_message_commit, which runs a handler's commands in one transaction with its acknowledgement. */
#include "client/worker.h"

#include "utils/hash.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

enum { SHOWN_BYTES_MAX = 100 };

struct commit {
    struct buf commands; /* everything after MULTI */
    uint32_t count;
    struct buf result; /* the first error of an attempt, or else the reply to its EXEC */
    bool no_room;      /* A full database has refused the latest attempt, and so has executed none of it. */
    bool ended;        /* The server has ended the attempt's transaction. */
};

bool failed_for_lack_of_room(void)
{
    const char *text = client_failure()->text;
    bool is_wrapped = client_failed_with("EXECABORT") && strstr(text, "discarded because of: OOM ") != NULL;
    return (client_failed_with("OOM") || client_failed_with("FULL") || is_wrapped) &&
           strstr(text, "is larger than that whole limit") == NULL;
}

static void on_reply(void *arg, uint32_t i, slice_t reply)
{
    struct commit *t = arg;
    if (t->result.len == 0 && (i + 1 == t->count || resp_is_error(reply))) {
        buf_append_slice(&t->result, reply);
    }
    slice_t code = resp_error_word(reply);
    t->ended = i + 1 == t->count && (slice_ieq(code, "OOM") || slice_ieq(code, "FULL") || slice_ieq(code, "EXECABORT"));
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
    t->ended = false;
    resp_pipeline(&c->resp, deadline_ms, buf_slice(&t->commands), t->count, on_reply, t, &reply);
    reply = buf_slice(&t->result);
    if (reply.len > 0 && !resp_is_error(reply)) {
        return SYNAXIS_OK;
    }
    if (!t->ended) { /* The connection may still be inside MULTI. */
        resp_client_close(&c->resp);
    }
    c->resp.maybe_executed = reply.len == 0 || slice_ieq(resp_error_word(reply), "UNCERTAIN");
    return connection_explain(c, REQUEST_ONCE, reply);
}

/* Makes attempts for the client's timeout. *unknown receives the failure of one that may have been executed. */
static enum synaxis_status persist(struct connection *c, struct commit *t, struct failure *unknown)
{
    uint64_t deadline_ms = now_ms() + c->client->timeout_ms;
    enum synaxis_status status;
    do {
        status = attempt(c, t, deadline_ms);
        *unknown = status == SYNAXIS_UNKNOWN ? *client_failure() : *unknown;
    } while ((status == SYNAXIS_UNKNOWN || status == SYNAXIS_UNAVAILABLE) && pause_before_retry(deadline_ms));
    t->no_room = status == SYNAXIS_REFUSED && failed_for_lack_of_room();
    return status;
}

static bool is_dead_letter(const struct synaxis_reply *ack)
{
    return ack->type == SYNAXIS_REPLY_ERROR && strncmp(ack->string, "DEADLETTER ", strlen("DEADLETTER ")) == 0;
}

static bool is_settled(const struct synaxis_reply *ack)
{
    return ack->integer == 1 || is_dead_letter(ack);
}

/* Repeating is safe, because the receipt lets only one attempt succeed. The caller always frees *replies. */
static enum synaxis_status run(struct consumer *c, struct commit *t, struct synaxis_reply **replies)
{
    struct failure unknown = {0};
    enum synaxis_status status = persist(c->connection, t, &unknown);
    if (t->no_room) { /* The wait does not count against the time limit. */
        uint64_t left_ms = consumer_move_time_limit(c, UINT64_MAX), pause_ms = 0;
        while (t->no_room && left_ms > 0 && consumer_await_room(c, &pause_ms)) {
            status = persist(c->connection, t, &unknown);
        }
        consumer_move_time_limit(c, left_ms);
    }
    if (status != SYNAXIS_OK && unknown.text[0] != '\0') {
        *client_failure() = unknown;
        return SYNAXIS_UNKNOWN;
    }
    struct synaxis_reply *array = NULL;
    status = status == SYNAXIS_OK ? reply_return(buf_slice(&t->result), &array) : status;
    if (status == SYNAXIS_OK && (array->count != t->count - 1 || !is_settled(&array->elements[array->count - 1]))) {
        status = client_fail(SYNAXIS_UNKNOWN, "the transaction has run, but did not confirm the acknowledgement");
    }
    *replies = array;
    return status;
}

/* Returns the beginning of an argument, or an empty slice if the command lacks it. */
static slice_t shown_argument(const struct synaxis_statement *s, size_t i)
{
    size_t len = i >= s->argc ? 0 : s->lens != NULL ? s->lens[i] : strlen(s->argv[i]);
    return slice_of(len > 0 ? s->argv[i] : "", len < SHOWN_BYTES_MAX ? len : SHOWN_BYTES_MAX);
}

void worker_log(const struct worker *w, const char *text)
{
    if (w->options.log != NULL) {
        w->options.log(text, w->arg);
        return;
    }
    /* Writing to standard error may raise SIGPIPE, which is discarded. */
    sigset_t sigpipe, before;
    sigemptyset(&sigpipe);
    sigaddset(&sigpipe, SIGPIPE);
    pthread_sigmask(SIG_BLOCK, &sigpipe, &before);
    if (dprintf(STDERR_FILENO, "synaxis: %s\n", text) < 0) {
        sigtimedwait(&sigpipe, NULL, &(struct timespec){0});
    }
    pthread_sigmask(SIG_SETMASK, &before, NULL);
}

/* Logs each command that has failed, with its key but no values. Returns the result of the commit. The
 * acknowledgement's reply follows the last element of `replies`. */
static enum synaxis_status log_errors(struct consumer *c, const struct synaxis_statement *commands,
                                      const struct synaxis_reply *replies)
{
    /* Below cluster version 13, the message is acknowledged nevertheless. */
    const char *fate =
        is_dead_letter(&replies->elements[replies->count]) ? "is a dead letter, because" : "was acknowledged, but";
    struct failure first = {0}, f;
    for (size_t i = 0; i < replies->count; i++) {
        if (replies->elements[i].type == SYNAXIS_REPLY_ERROR) {
            const char *error = replies->elements[i].string;
            slice_t name = shown_argument(&commands[i], 0), key = shown_argument(&commands[i], 1);
            snprintf(f.text, sizeof f.text, "the message %s %s command %zu of its commit (%.*s %.*s) failed: %s",
                     c->message.id, fate, i + 1, (int)name.len, name.ptr, (int)key.len, key.ptr, error);
            snprintf(f.code, sizeof f.code, "%.*s", (int)strcspn(error, " "), error);
            first = first.text[0] == '\0' ? f : first;
            worker_log(c->worker, f.text);
        }
    }
    if (first.text[0] == '\0') {
        return SYNAXIS_OK;
    }
    *client_failure() = first;
    return SYNAXIS_PARTIAL;
}

/* Returns the name's hash tag with its braces, or else `otherwise`. */
static slice_t tag_or(slice_t name, slice_t otherwise)
{
    slice_t tag = hash_tag(name);
    return tag.len > 0 && tag.len < name.len ? slice_of(tag.ptr - 1, tag.len + 2) : otherwise;
}

/* Adds to this thread's CROSSGROUP failure how to name the topic. That is also the default reason of a dead letter. */
static void add_naming_advice(struct consumer *c, slice_t key)
{
    struct failure cause = *client_failure();
    slice_t topic = slice_str(c->worker->topic), tag = tag_or(topic, tag_or(key, SLICE_LIT("{app}")));
    client_fail(SYNAXIS_REFUSED,
                "CROSSGROUP commit() needs the topic and its keys in one Raft group: give them the same hash tag, as "
                "in the topic '%.*s%s' and the key '%.*s%.*s'. The server said: %s",
                slice_eq(tag_or(topic, SLICE_NONE), tag) ? 0 : (int)tag.len, tag.ptr, c->worker->topic,
                slice_eq(tag_or(key, SLICE_NONE), tag) ? 0 : (int)tag.len, tag.ptr, (int)key.len, key.ptr, cause.text);
    memcpy(client_failure()->code, cause.code, sizeof cause.code);
    if (c->message.reason[0] == '\0') {
        memcpy(c->message.reason, client_failure()->text, sizeof c->message.reason - 1);
    }
}

static enum synaxis_status send_commit(struct consumer *c, struct commit *t, size_t count,
                                       const struct synaxis_statement *commands, struct synaxis_reply **replies)
{
    if ((commands == NULL && count > 0) || count > INT32_MAX) {
        return client_fail(SYNAXIS_INVALID, "the commands are NULL, or too many");
    }
    t->count = (uint32_t)count + 2;
    enum synaxis_status status = SYNAXIS_OK;
    for (size_t i = 0; i < count && status == SYNAXIS_OK; i++) {
        slice_t *argv;
        status = statement_read(&commands[i], &argv);
        if (status == SYNAXIS_OK && (slice_ieq(argv[0], "EXEC") || slice_ieq(argv[0], "DISCARD"))) {
            status = client_fail(SYNAXIS_INVALID, "a commit cannot contain EXEC or DISCARD");
        } else if (status == SYNAXIS_OK) {
            resp_command(&t->commands, argv, (uint32_t)commands[i].argc);
        }
        free(argv);
    }
    struct worker_delivery d = consumer_delivery(c);
    struct words acknowledgement = WORDS("QUEUE.ACK", c->worker->topic, "GROUP", c->worker->group, d.receipt);
    resp_command(&t->commands, acknowledgement.v, acknowledgement.n);
    /* In capitals, a node could take this client for phpredis, and report an error as each command's result. */
    resp_command(&t->commands, &SLICE_LIT("exec"), 1);
    struct synaxis_reply *array = NULL;
    status = status == SYNAXIS_OK ? run(c, t, &array) : status;
    if (status == SYNAXIS_OK) {
        array->count--;
        status = log_errors(c, commands, array);
    } else if (status == SYNAXIS_REFUSED && count > 0 && client_failed_with("CROSSGROUP")) {
        add_naming_advice(c, shown_argument(commands, 1));
    }
    if (status == SYNAXIS_OK && replies != NULL) {
        *replies = array;
    } else {
        free(array);
    }
    buf_fini(&t->commands);
    buf_fini(&t->result);
    return status;
}

enum synaxis_status synaxis_message_commit(struct synaxis_message *message, size_t count,
                                           const struct synaxis_statement *commands, struct synaxis_reply **replies)
{
    struct consumer *c = (struct consumer *)message;
    if (replies != NULL) {
        *replies = NULL;
    }
    if (c == NULL || client_is_inherited(c->worker->client)) {
        return client_fail(SYNAXIS_INVALID, "the message is NULL, or was received before a fork");
    }
    struct worker *w = c->worker;
    struct worker_delivery d = consumer_delivery(c);
    if (d.commit != COMMIT_NONE) {
        return client_fail(SYNAXIS_INVALID, "a handler can commit only once");
    }
    if (now_ms() >= d.limit_at_ms) {
        client_fail(SYNAXIS_REFUSED, REASON_LATE);
        snprintf(client_failure()->code, sizeof client_failure()->code, "STALERECEIPT");
        return SYNAXIS_REFUSED;
    }
    struct commit t = {0};
    enum synaxis_status status = send_commit(c, &t, count, commands, replies);
    pthread_mutex_lock(&w->mutex);
    c->delivery.commit = status == SYNAXIS_OK || status == SYNAXIS_PARTIAL ? COMMIT_DONE
                         : t.no_room                                       ? COMMIT_NO_ROOM
                                                                           : COMMIT_TRIED;
    if (c->delivery.commit == COMMIT_TRIED && client_failed_with("LIMIT") &&
        strstr(synaxis_error(), "earlier writes remain") != NULL) {
        c->delivery.commit = COMMIT_HALFWAY;
    }
    c->delivery.stale |= status != SYNAXIS_OK && client_failed_with("STALERECEIPT");
    pthread_mutex_unlock(&w->mutex);
    return status;
}
