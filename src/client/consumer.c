/* Implements a worker's handler threads (worker.h), and the functions that a handler calls on its message. */
#include "client/worker.h"

#include "utils/limits.h"

#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

enum {
    BLOCK_MS = 20000,
    BLOCK_MS_MIN = 200,    /* keeps idle consumers from polling while others are busy */
    LEAVE_MS = 3000,       /* how long a worker that stops keeps trying to leave */
    FIRST_EXTEND_MS = 500, /* how long a handler runs before a delivery of unknown age is extended */
    INFO_MS = 2000,        /* how long reading the topic's visibility timeout may delay a handler */
    REREAD_MS = 5000,
    FALLBACK_VISIBILITY_MS = 30000,
    RETRY_PAUSE_MS = 50,
};

/* Returns a string field of a message, or NULL. */
static const char *field_text(const struct synaxis_reply *fields, const char *name)
{
    const struct synaxis_reply *field = synaxis_reply_field(fields, name);
    return field != NULL ? field->string : NULL;
}

/* Fills c->message, which borrows from `fields`. */
static enum synaxis_status read_message(struct consumer *c, const struct synaxis_reply *fields)
{
    const struct synaxis_reply *payload = synaxis_reply_field(fields, "payload"),
                               *headers = synaxis_reply_field(fields, "headers"),
                               *deliveries = synaxis_reply_field(fields, "deliveries");
    const char *id = field_text(fields, "id"), *receipt = field_text(fields, "receipt");
    if (payload == NULL || deliveries == NULL || id == NULL || receipt == NULL || receipt[0] == '\0' ||
        strlen(receipt) >= RECEIPT_BYTES) {
        return client_bad_reply("QUEUE.CONSUME");
    }
    size_t count = headers != NULL ? headers->count / 2 : 0;
    struct synaxis_header *list = c->headers = calloc(count + 1, sizeof *list);
    if (list == NULL) {
        return client_out_of_memory();
    }
    for (size_t i = 0; i < count; i++) {
        const char *name = headers->elements[2 * i].string, *value = headers->elements[2 * i + 1].string;
        list[i] = (struct synaxis_header){name != NULL ? name : "", value != NULL ? value : ""};
    }
    const char *key = field_text(fields, "key");
    c->message = (struct synaxis_message){.id = id,
                                          .key = key != NULL && key[0] != '\0' ? key : NULL,
                                          .payload = payload->string,
                                          .len = payload->len,
                                          .headers = list,
                                          .header_count = count,
                                          .deliveries = (uint64_t)deliveries->integer};
    return SYNAXIS_OK;
}

void consumer_free_message(struct consumer *c)
{
    free(c->reply);
    free(c->headers);
    c->reply = NULL;
    c->headers = NULL;
}

struct worker_delivery consumer_delivery(const struct consumer *c)
{
    pthread_mutex_lock(&c->worker->mutex);
    struct worker_delivery d = c->delivery;
    pthread_mutex_unlock(&c->worker->mutex);
    return d;
}

/* Tells the calling thread which delivery to extend. */
static void set_delivery(struct consumer *c, const struct worker_delivery *d)
{
    pthread_mutex_lock(&c->worker->mutex);
    c->delivery = *d;
    c->worker->last = c->worker->last == c ? NULL : c->worker->last;
    c->worker->active_ms = now_ms();
    c->worker->handling = d->receipt[0] != '\0' ? c->worker->handling + 1 : c->worker->handling - 1;
    pthread_mutex_unlock(&c->worker->mutex);
}

/* Returns a recent reading of the topic's visibility timeout, or 0 if there is none. It also refreshes
 * topic_max_deliveries. */
static uint64_t read_topic(struct consumer *c)
{
    struct worker *w = c->worker;
    pthread_mutex_lock(&w->mutex);
    uint64_t ms = w->topic_visibility_ms, reread_at_ms = w->reread_at_ms;
    pthread_mutex_unlock(&w->mutex);
    if (now_ms() < reread_at_ms) {
        return ms;
    }
    slice_t info[] = {SLICE_LIT("QUEUE.INFO"), slice_str(w->topic)}, reply;
    struct resp_value v;
    uint64_t limit_ms = ms > 0 && ms / 3 < INFO_MS ? ms / 3 : INFO_MS;
    bool known = connection_request(c->connection, REQUEST_READ, limit_ms, info, 2, &reply) == SYNAXIS_OK &&
                 resp_map_get(reply, "visibility_ms", &v) && v.num > 0;
    pthread_mutex_lock(&w->mutex);
    ms = w->topic_visibility_ms = known ? (uint64_t)v.num : 0;
    if (known && resp_map_get(reply, "max_deliver", &v)) {
        w->topic_max_deliveries = (uint64_t)v.num;
    }
    w->reread_at_ms = now_ms() + REREAD_MS;
    pthread_mutex_unlock(&w->mutex);
    return ms;
}

/* Has the delivery extended from now on. Returns true once its handler may start, or false to hand it back. */
static bool begin_delivery(struct consumer *c, const char *receipt)
{
    struct worker *w = c->worker;
    struct worker_delivery d = {.extended_ms = now_ms(), .joined_ms = now_ms(), .limit_at_ms = UINT64_MAX};
    memcpy(d.receipt, receipt, strlen(receipt) + 1);
    d.visibility_ms = w->options.visibility_ms != 0 ? w->options.visibility_ms : read_topic(c);
    if (d.visibility_ms >= VISIBILITY_MS_MIN) {
        /* A long command can hold up the reply, so the delivery may be as old as the request. The topic's timeout
         * may also have been lowered since it was read. */
        uint64_t interval_ms = extension_interval_ms(d.visibility_ms);
        uint64_t earliest_ms = d.extended_ms + (interval_ms < FIRST_EXTEND_MS ? interval_ms : FIRST_EXTEND_MS);
        d.extend_at_ms = w->options.visibility_ms != 0 && c->asked_ms + interval_ms > earliest_ms
                             ? c->asked_ms + interval_ms
                             : earliest_ms;
    } else { /* The first extension is due at once. */
        d.visibility_ms = d.visibility_ms == 0 ? FALLBACK_VISIBILITY_MS : VISIBILITY_MS_MIN;
    }
    set_delivery(c, &d);
    bool may_be_last = c->message.deliveries > 1 && w->options.concurrency > 1;
    if (may_be_last) {
        read_topic(c);
    }
    bool admitted = last_delivery_admit(c, may_be_last);
    if (admitted && w->options.time_limit_ms > 0 && w->options.time_limit_ms < INT64_MAX) {
        pthread_mutex_lock(&w->mutex);
        c->delivery.limit_at_ms = now_ms() + w->options.time_limit_ms;
        pthread_mutex_unlock(&w->mutex);
    }
    return admitted;
}

/* Reports the outcome of a delivery. If the report is lost, the message is delivered again. `why` is the reason for a
 * failure, unless the handler has given one. */
static enum synaxis_status settle(struct consumer *c, enum synaxis_outcome outcome, const char *why)
{
    struct worker *w = c->worker;
    struct worker_delivery d = consumer_delivery(c);
    bool late = now_ms() >= d.limit_at_ms, done = outcome == SYNAXIS_DONE && !late && d.commit == COMMIT_NONE;
    slice_t reply;
    struct words command = WORDS(done ? "QUEUE.ACK" : "QUEUE.NACK", w->topic, "GROUP", w->group, d.receipt);
    c->gave_up = c->gave_up && !late;
    if (!done && !c->gave_up && d.commit != COMMIT_DONE) {
        last_delivery_note_failure(c);
    }
    if (d.commit == COMMIT_HALFWAY) {
        words_add(&command, "FATAL");
        words_text_option(&command, "REASON", "the commit was stopped at a ceiling: its earlier writes remain");
    } else if (!done) {
        slice_t reason = slice_of(c->message.reason, strnlen(c->message.reason, sizeof c->message.reason));
        why = late ? "the handler exceeded its time limit" : d.commit == COMMIT_TRIED ? "the commit failed" : why;
        words_pause(&command, "DELAY", outcome == SYNAXIS_RETRY && !late ? c->retry_ms : 0);
        words_add(&command, outcome == SYNAXIS_FATAL && !late ? "FATAL" : c->gave_up ? "SILENT" : "FAIL");
        words_add(&command, "REASON");
        words_bytes(&command, reason.len > 0 ? reason : slice_str(why));
    }
    enum synaxis_status status = SYNAXIS_OK;
    if (d.commit != COMMIT_DONE) {
        status =
            connection_request(c->connection, REQUEST_IDEMPOTENT, w->client->timeout_ms, command.v, command.n, &reply);
    }
    set_delivery(c, &(struct worker_delivery){0});
    return status;
}

static enum synaxis_status process(struct consumer *c, const struct synaxis_reply *fields)
{
    struct worker *w = c->worker;
    enum synaxis_status status = read_message(c, fields);
    if (status != SYNAXIS_OK) {
        return status;
    }
    c->received = begin_delivery(c, field_text(fields, "receipt"));
    c->gave_up = !c->received;
    if (c->gave_up) {
        return settle(c, SYNAXIS_RETRY, "handed back");
    }
    if (c->message.payload == NULL) {
        return settle(c, SYNAXIS_FATAL, "XADD stored fields instead of a payload: publish with QUEUE.PUBLISH");
    }
    enum synaxis_outcome outcome = w->handler(&c->message, w->arg);
    if (client_is_inherited(w->client)) { /* A child that the handler has forked has no worker to return to. */
        _exit(outcome == SYNAXIS_DONE ? EXIT_SUCCESS : EXIT_FAILURE);
    }
    return settle(c, outcome,
                  outcome <= SYNAXIS_FATAL ? "the handler failed" : "the handler returned an invalid outcome");
}

/* Leaves the consumer group, which withdraws a waiting request and returns a message whose delivery was not received.
 * The consumer then has a new name, so that a delayed copy of this command cannot take back a later message. */
static void leave(struct consumer *c, uint64_t limit_ms)
{
    slice_t reply;
    while (c->joining) { /* A QUEUE.JOIN that arrived later would make it a member again. */
        poll(NULL, 0, WORKER_TICK_MS);
    }
    struct words command = WORDS("QUEUE.LEAVE", c->worker->topic, "GROUP", c->worker->group, "CONSUMER", c->name);
    if (connection_request(c->connection, REQUEST_IDEMPOTENT, limit_ms, command.v, command.n, &reply) !=
        SYNAXIS_STOPPED) {
        consumer_name(c->worker->client->login.name, c->name);
    }
}

/* Waits for one message and processes it. */
static enum synaxis_status consume(struct consumer *c)
{
    struct worker *w = c->worker;
    slice_t bytes;
    struct words command = WORDS("QUEUE.CONSUME", w->topic, "GROUP", w->group, "CONSUMER", c->name);
    uint64_t block_ms = w->extras.idle_ms < BLOCK_MS_MIN ? BLOCK_MS_MIN
                        : w->extras.idle_ms < BLOCK_MS   ? w->extras.idle_ms
                                                         : BLOCK_MS;
    words_option(&command, "BLOCK", block_ms);
    words_option(&command, "VISIBILITY", w->options.visibility_ms);
    words_add(&command, "SHARED");
    c->asked_ms = now_ms();
    c->connection->resp.stop = &w->paused;
    enum synaxis_status status =
        connection_request(c->connection, REQUEST_ONCE, block_ms + w->client->timeout_ms, command.v, command.n, &bytes);
    c->connection->resp.stop = &w->stopping;
    if (status == SYNAXIS_UNKNOWN || (status == SYNAXIS_STOPPED && !worker_is_stopping(w))) {
        leave(c, w->client->timeout_ms);
    }
    c->connection->resp.stop = NULL;
    if (status != SYNAXIS_OK) {
        return status;
    }
    c->reply = reply_parse(bytes);
    if (c->reply == NULL) {
        return client_out_of_memory();
    }
    status = c->reply->count > 0 ? process(c, &c->reply->elements[0]) : SYNAXIS_OK;
    consumer_free_message(c);
    return status;
}

/* Returns false if another request could exceed worker_extras.count. */
static bool reserve_delivery(struct worker *w)
{
    pthread_mutex_lock(&w->mutex);
    bool allowed = w->reserved < w->extras.count;
    w->reserved += allowed;
    pthread_mutex_unlock(&w->mutex);
    return allowed;
}

/* Returns true if no handler has run since the consumer's latest request, nor within worker_extras.idle_ms. */
static bool is_idle(const struct consumer *c)
{
    struct worker *w = c->worker;
    pthread_mutex_lock(&w->mutex);
    bool idle = w->handling == 0 && w->active_ms <= c->asked_ms && now_ms() - w->active_ms >= w->extras.idle_ms;
    pthread_mutex_unlock(&w->mutex);
    return idle;
}

void *consumer_run(void *arg)
{
    struct consumer *c = arg;
    struct worker *w = c->worker;
    if (c->reply != NULL) {
        worker_stop_if_fatal(w, settle(c, SYNAXIS_RETRY, "the handler ended its thread"));
        consumer_free_message(c);
    }
    for (bool reserved = reserve_delivery(w); reserved && !c->abandoned && !worker_is_stopping(w);
         reserved = !c->received || reserve_delivery(w)) {
        c->received = false;
        c->activity = CONSUMER_BUSY; /* This precedes the check, so that a last delivery cannot overlook the request. */
        enum synaxis_status status = worker_update_pause(w) ? SYNAXIS_STOPPED : consume(c);
        c->activity = CONSUMER_IDLE;
        if (!c->received && status != SYNAXIS_STOPPED && is_idle(c)) {
            worker_stop_with(w, status);
        } else {
            worker_stop_if_fatal(w, status);
        }
        if (status != SYNAXIS_OK && !worker_is_stopping(w)) {
            poll(NULL, 0, RETRY_PAUSE_MS);
        }
    }
    leave(c, LEAVE_MS);
    return NULL;
}

/* --- Functions for handlers */

void worker_give_up(struct synaxis_message *message)
{
    struct consumer *c = (struct consumer *)message;
    c->gave_up = true;
    worker_stop_with(c->worker, SYNAXIS_OK);
}

enum synaxis_outcome synaxis_message_hand_back(struct synaxis_message *message)
{
    if (message != NULL) {
        ((struct consumer *)message)->gave_up = true;
    }
    return SYNAXIS_RETRY;
}

enum synaxis_outcome synaxis_message_postpone(struct synaxis_message *message, uint64_t delay_ms)
{
    synaxis_message_hand_back(message);
    return synaxis_message_retry_after(message, delay_ms);
}

bool synaxis_message_lost(const struct synaxis_message *message)
{
    const struct consumer *c = (const struct consumer *)message;
    if (c == NULL || client_is_inherited(c->worker->client)) {
        return true;
    }
    struct worker_delivery d = consumer_delivery(c);
    uint64_t now = now_ms();
    return now >= d.limit_at_ms || (d.commit != COMMIT_DONE && (d.stale || now >= d.extended_ms + d.visibility_ms));
}

bool synaxis_message_wait_lost(const struct synaxis_message *message, uint64_t timeout_ms)
{
    uint64_t began_ms = now_ms();
    for (uint64_t waited_ms = 0; !synaxis_message_lost(message); waited_ms = now_ms() - began_ms) {
        if (waited_ms >= timeout_ms) {
            return false;
        }
        poll(NULL, 0, timeout_ms - waited_ms < WORKER_TICK_MS ? (int)(timeout_ms - waited_ms) : WORKER_TICK_MS);
    }
    return true;
}

enum synaxis_outcome synaxis_message_retry_after(struct synaxis_message *message, uint64_t delay_ms)
{
    /* The refusal of a longer delay would end the worker. */
    const uint64_t longest_ms = UINT64_C(86400000) * LIMIT_DELAY_DAYS;
    if (message != NULL) {
        bool at_once = delay_ms == 0 || delay_ms == SYNAXIS_NO_WAIT;
        ((struct consumer *)message)->retry_ms = at_once                 ? SYNAXIS_NO_WAIT
                                                 : delay_ms < longest_ms ? delay_ms
                                                                         : longest_ms;
    }
    return SYNAXIS_RETRY;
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
        client_fail(SYNAXIS_REFUSED, "the handler exceeded its time limit");
        snprintf(client_failure()->code, sizeof client_failure()->code, "STALERECEIPT");
        return SYNAXIS_REFUSED;
    }
    struct words command = WORDS("QUEUE.ACK", w->topic, "GROUP", w->group, d.receipt);
    enum synaxis_status status = consumer_commit(c, count, commands, &command, replies);
    pthread_mutex_lock(&w->mutex);
    c->delivery.commit = status == SYNAXIS_OK || status == SYNAXIS_PARTIAL ? COMMIT_DONE : COMMIT_TRIED;
    if (c->delivery.commit == COMMIT_TRIED && client_failed_with("LIMIT") &&
        strstr(synaxis_error(), "earlier writes remain") != NULL) {
        c->delivery.commit = COMMIT_HALFWAY;
    }
    c->delivery.stale |= status != SYNAXIS_OK && client_failed_with("STALERECEIPT");
    pthread_mutex_unlock(&w->mutex);
    return status;
}
