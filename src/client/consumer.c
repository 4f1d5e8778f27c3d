/* Implements a worker's handler threads (worker.h), and the functions that a handler calls on its message. */
#include "client/worker.h"

#include "utils/limits.h"

#include <poll.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

enum {
    BLOCK_MS = 20000,
    BLOCK_MS_MIN = 200,    /* keeps idle consumers from polling while others are busy */
    FIRST_EXTEND_MS = 500, /* how long a handler runs before a delivery of unknown age is extended */
    INFO_MS = 2000,        /* how long reading the topic's visibility timeout may delay a handler */
    REREAD_MS = 5000,
    SLACK_MS_MAX = 1000, /* An election may have delayed the login that was measured. */
    FALLBACK_VISIBILITY_MS = 30000,
    RETRY_PAUSE_MS = 50,
    ROOM_PAUSE_MS_MAX = 1000,
    WARNING_INTERVAL_MS = 10000,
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
    c->decides_outcome = synaxis_reply_field(fields, "outcome") != NULL;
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
    c->has_result = false;
    buf_fini(&c->result);
}

struct worker_delivery consumer_delivery(const struct consumer *c)
{
    pthread_mutex_lock(&c->worker->mutex);
    struct worker_delivery d = c->delivery;
    pthread_mutex_unlock(&c->worker->mutex);
    return d;
}

uint64_t consumer_move_time_limit(struct consumer *c, uint64_t ms)
{
    pthread_mutex_lock(&c->worker->mutex);
    uint64_t left_ms = time_until(c->delivery.limit_at_ms);
    if (left_ms > 0) {
        c->delivery.limit_at_ms = ms < INT64_MAX ? now_ms() + ms : UINT64_MAX;
    }
    pthread_mutex_unlock(&c->worker->mutex);
    return left_ms;
}

bool consumer_await_room(struct consumer *c, uint64_t *pause_ms)
{
    struct worker *w = c->worker;
    uint64_t now = now_ms(), warn_at_ms = w->warn_at_ms;
    if (now >= warn_at_ms && w->extras.on_failure == NULL &&
        atomic_compare_exchange_strong(&w->warn_at_ms, &warn_at_ms, now + WARNING_INTERVAL_MS)) {
        char text[sizeof(struct failure)];
        struct failure cause = *client_failure();
        snprintf(text, sizeof text, "the worker of %.200s is waiting for room: %.520s", w->topic, cause.text);
        worker_log(w, text);
        *client_failure() = cause; /* The application's log may have called the library. */
    }
    *pause_ms = *pause_ms * 2 + RETRY_PAUSE_MS < ROOM_PAUSE_MS_MAX ? *pause_ms * 2 + RETRY_PAUSE_MS : ROOM_PAUSE_MS_MAX;
    for (;; poll(NULL, 0, WORKER_TICK_MS)) {
        struct worker_delivery d = consumer_delivery(c);
        bool ends = worker_is_stopping(w) || delivery_has_expired(&d);
        if (ends || now_ms() >= now + *pause_ms) {
            return !ends;
        }
    }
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

/* Returns the extra time that a slow link needs to open a connection and to answer a request. */
static uint64_t link_slack_ms(const struct consumer *c)
{
    uint64_t ms = 2 * c->connection->resp.watch.connect_ms;
    return ms < SLACK_MS_MAX ? ms : SLACK_MS_MAX;
}

/* Returns a recent reading of the topic's visibility timeout, or 0 if there is none. It also refreshes
 * topic_max_deliveries and topic_is_sole. */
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
    uint64_t limit_ms = (ms > 0 && ms / 3 < INFO_MS ? ms / 3 : INFO_MS) + link_slack_ms(c);
    bool known = connection_request(c->connection, REQUEST_READ, limit_ms, info, 2, &reply) == SYNAXIS_OK &&
                 resp_map_get(reply, "visibility_ms", &v) && v.num > 0;
    pthread_mutex_lock(&w->mutex);
    ms = w->topic_visibility_ms = known ? (uint64_t)v.num : 0;
    if (known && resp_map_get(reply, "max_deliver", &v)) {
        w->topic_max_deliveries = (uint64_t)v.num;
        w->knows_max_deliveries = true;
        w->topic_is_sole = v.num == 1 && resp_map_get(reply, "ordered", &v) && slice_eq(v.str, SLICE_LIT("none"));
    }
    w->reread_at_ms = now_ms() + REREAD_MS;
    pthread_mutex_unlock(&w->mutex);
    return ms;
}

/* Returns true if the topic is known to let a handler run twice. */
static bool allows_retries(struct consumer *c)
{
    struct worker *w = c->worker;
    read_topic(c);
    pthread_mutex_lock(&w->mutex);
    bool allows = w->knows_max_deliveries && w->topic_max_deliveries != 1;
    pthread_mutex_unlock(&w->mutex);
    return allows;
}

/* Returns topic_is_sole. The options are read only if it may be true, because an outdated false is safe. */
static bool is_sole_delivery(struct consumer *c)
{
    struct worker *w = c->worker;
    pthread_mutex_lock(&w->mutex);
    bool may_be_sole = w->topic_is_sole || !w->knows_max_deliveries;
    pthread_mutex_unlock(&w->mutex);
    if (!may_be_sole) {
        return false;
    }
    read_topic(c);
    pthread_mutex_lock(&w->mutex);
    bool is_sole = w->topic_is_sole;
    pthread_mutex_unlock(&w->mutex);
    return is_sole;
}

static bool isolates(const struct worker *w)
{
    return w->options.concurrency > 1 && !w->options.no_isolation;
}

/* Has the delivery extended from now on. Returns true once its handler may start, or false to hand it back. */
static bool begin_delivery(struct consumer *c, const struct synaxis_reply *fields)
{
    struct worker *w = c->worker;
    const char *receipt = field_text(fields, "receipt"), *previous = field_text(fields, "previous");
    struct worker_delivery d = {.extended_ms = now_ms(), .joined_ms = now_ms(), .limit_at_ms = UINT64_MAX};
    memcpy(d.receipt, receipt, strlen(receipt) + 1);
    /* An ID is topic:partition:offset. */
    d.partition = strlen(c->message.id) > strlen(w->topic) ? strtol(c->message.id + strlen(w->topic) + 1, NULL, 10) : 0;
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
    d.slack_ms = link_slack_ms(c);
    c->knows_of_loss = false;
    set_delivery(c, &d);
    if (is_sole_delivery(c)) {
        pthread_mutex_lock(&w->mutex);
        c->delivery.is_sole = true;
        pthread_mutex_unlock(&w->mutex);
    }
    bool may_be_last = c->message.deliveries > 1 && isolates(w);
    if (may_be_last) {
        read_topic(c);
    }
    bool admitted = last_delivery_admit(c, may_be_last ? previous : NULL);
    if (admitted && w->options.time_limit_ms > 0) {
        consumer_move_time_limit(c, w->options.time_limit_ms);
    }
    return admitted;
}

/* Reports the outcome of a delivery. If the report is lost, the delivery times out. `why` is the reason for a
 * failure, unless the handler has given one. */
static enum synaxis_status settle(struct consumer *c, enum synaxis_outcome outcome, const char *why)
{
    struct worker *w = c->worker;
    bool late = consumer_move_time_limit(c, UINT64_MAX) == 0; /* A slow report does not make the handler overdue. */
    struct worker_delivery d = consumer_delivery(c);
    bool done = outcome == SYNAXIS_DONE && !late && d.commit == COMMIT_NONE && !c->knows_of_loss;
    slice_t reply;
    struct words command = WORDS(done ? "QUEUE.ACK" : "QUEUE.NACK", w->topic, "GROUP", w->group, d.receipt);
    outcome = d.commit == COMMIT_NO_ROOM ? SYNAXIS_RETRY : outcome;
    /* A handler that gives up because the worker could not extend its delivery is not to blame. A job can cause
     * that itself, so it is excused only once. */
    bool interrupted = !done && outcome != SYNAXIS_FATAL && c->retry_ms == 0 && !d.stale && delivery_has_expired(&d) &&
                       (d.commit == COMMIT_NONE || d.commit == COMMIT_TRIED);
    c->gave_up = !late && (c->gave_up || d.commit == COMMIT_NO_ROOM ||
                           (interrupted && last_delivery_note_failure(c) && allows_retries(c)));
    if (!done && !c->gave_up && d.commit != COMMIT_DONE) {
        last_delivery_note_failure(c);
    }
    if (d.commit == COMMIT_HALFWAY) {
        words_add(&command, "FATAL");
        words_text_option(&command, "REASON", REASON_HALFWAY);
    } else if (!done) {
        slice_t reason = slice_of(c->message.reason, strnlen(c->message.reason, sizeof c->message.reason));
        why = outcome == SYNAXIS_DONE ? "the delivery could not be extended in time" : why;
        why = late ? REASON_LATE : d.commit != COMMIT_NONE ? "the commit failed" : why;
        words_pause(&command, "DELAY", outcome == SYNAXIS_RETRY && !late ? c->retry_ms : 0);
        words_add(&command, outcome == SYNAXIS_FATAL && !late ? "FATAL" : c->gave_up ? "SILENT" : "FAIL");
        words_add(&command, "REASON");
        words_bytes(&command, reason.len > 0 ? reason : slice_str(why));
    } else if (c->has_result) {
        bool fits = c->result.len <= LIMIT_VALUE_BYTES;
        words_add(&command, "RESULT");
        words_bytes(&command, fits ? buf_slice(&c->result) : SLICE_LIT("the result is larger than 1 MiB"));
        words_text_option(&command, "TYPE", fits ? NULL : "invalid");
    }
    enum synaxis_status status = SYNAXIS_OK;
    for (uint64_t pause_ms = 0; d.commit != COMMIT_DONE;) {
        status =
            connection_request(c->connection, REQUEST_IDEMPOTENT, w->client->timeout_ms, command.v, command.n, &reply);
        /* However late it is, an acknowledgement counts unless the message has been delivered again. */
        bool is_unanswered = done && (status == SYNAXIS_UNAVAILABLE || status == SYNAXIS_UNKNOWN);
        if (is_unanswered && !worker_is_stopping(w)) {
            worker_stop_if_fatal(w, status); /* This reports the failure. */
            poll(NULL, 0, RETRY_PAUSE_MS);
        } else if (status == SYNAXIS_OK || !failed_for_lack_of_room() || !consumer_await_room(c, &pause_ms)) {
            break;
        }
    }
    bool counts = done || !c->gave_up || outcome == SYNAXIS_FATAL || d.commit == COMMIT_HALFWAY;
    if (counts && status != SYNAXIS_OK && !client_failed_with("STALERECEIPT")) {
        memcpy(c->unreported, d.receipt, sizeof c->unreported);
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
    c->received = begin_delivery(c, fields);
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
    /* Every worker asks for this, so that a cluster that could not return its messages (KEEP) refuses it at once. */
    words_add(&command, "PREVIOUS");
    c->asked_ms = now_ms();
    c->connection->resp.stop = &w->paused;
    enum synaxis_status status =
        connection_request(c->connection, REQUEST_ONCE, block_ms + w->client->timeout_ms, command.v, command.n, &bytes);
    c->connection->resp.stop = &w->stopping;
    if (status == SYNAXIS_UNKNOWN || (status == SYNAXIS_STOPPED && !worker_is_stopping(w))) {
        consumer_retire_name(c, w->client->timeout_ms);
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
    uint64_t pause_ms = 0;
    for (bool reserved = reserve_delivery(w); reserved && !c->abandoned && !worker_is_stopping(w);
         reserved = !c->received || reserve_delivery(w)) {
        if (c->unreported[0] != '\0') { /* A name has room for only one such receipt. */
            consumer_retire_name(c, UPKEEP_MS);
        }
        c->received = false;
        c->activity = CONSUMER_BUSY; /* This precedes the check, so that a last delivery cannot overlook the request. */
        enum synaxis_status status = worker_update_pause(w) ? SYNAXIS_STOPPED : consume(c);
        c->activity = CONSUMER_IDLE;
        bool is_full = status == SYNAXIS_REFUSED && (failed_for_lack_of_room() || client_failed_with("LIMIT"));
        if (!c->received && status != SYNAXIS_STOPPED && is_idle(c)) {
            worker_stop_with(w, status);
        } else {
            worker_stop_if_fatal(w, status);
        }
        pause_ms = is_full ? pause_ms : 0;
        if (is_full) {
            consumer_await_room(c, &pause_ms);
        } else if (status != SYNAXIS_OK && !worker_is_stopping(w)) {
            poll(NULL, 0, RETRY_PAUSE_MS);
        }
    }
    consumer_retire_name(c, UPKEEP_MS);
    return NULL;
}

/* --- Functions for handlers */

void worker_give_up(struct synaxis_message *message)
{
    struct consumer *c = (struct consumer *)message;
    c->gave_up = true;
    worker_stop_with(c->worker, SYNAXIS_OK);
}

struct buf *worker_result_of(struct synaxis_message *message)
{
    struct consumer *c = (struct consumer *)message;
    c->has_result = c->decides_outcome;
    return c->has_result ? &c->result : NULL;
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
    /* Without a delay, the message would keep its place in the queue. */
    return synaxis_message_retry_after(message, delay_ms > 0 ? delay_ms : 1);
}

bool synaxis_message_lost(const struct synaxis_message *message)
{
    struct consumer *c = (struct consumer *)message;
    if (c == NULL || client_is_inherited(c->worker->client)) {
        return true;
    }
    struct worker_delivery d = consumer_delivery(c);
    c->knows_of_loss = now_ms() >= d.limit_at_ms || (d.commit != COMMIT_DONE && delivery_has_expired(&d));
    return c->knows_of_loss;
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
