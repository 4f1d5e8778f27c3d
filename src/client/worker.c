/* Implements synaxis_queue_work (synaxis.h).
 *
 * Each handler thread is a consumer of its own that asks for one message at a time, so no message waits in this process
 * while another worker is idle. The calling thread extends the deliveries whose handlers are running. */
#include "client/client.h"

#include "utils/limits.h"

#include <poll.h>
#include <stdlib.h>

enum {
    CONCURRENCY_MAX = 1024,
    DEFAULT_VISIBILITY_MS = 30000,
    BLOCK_MS = 20000,
    BLOCK_MS_MIN = 200,    /* keeps idle consumers from polling while others are busy */
    LEAVE_MS = 3000,       /* how long a worker that stops keeps trying to leave */
    EXTEND_MS = 3000,      /* how long one extension may hold up the others */
    FIRST_EXTEND_MS = 500, /* how long a handler runs before a delivery of unknown age is extended */
    RETRY_PAUSE_MS = 50,
    TICK_MS = 20, /* how often the calling thread checks the stop flag and the deliveries */
    RECEIPT_BYTES = 128,
};

struct consumer {
    struct synaxis_message message; /* This is first, so that synaxis_message_lost finds the consumer. */
    struct worker *worker;
    pthread_t thread;
    struct connection *connection;
    char name[UNIQUE_NAME_BYTES];
    uint64_t asked_ms; /* when the latest QUEUE.CONSUME was sent */
    bool received;     /* That request has returned a message. */
    bool gave_up;      /* See worker_give_up. */

    /* The worker's mutex guards these. */
    char receipt[RECEIPT_BYTES]; /* empty while there is no delivery */
    uint64_t extended_ms;        /* when the delivery arrived, or its latest confirmed extension was sent */
    uint64_t extend_at_ms;       /* when the next extension is due */
    bool stale;                  /* The server has refused an extension. */
};

struct worker {
    struct synaxis *client;
    const char *topic, *group;
    synaxis_handler *handler;
    void *arg;
    uint64_t visibility_ms;
    struct worker_extras extras;
    volatile sig_atomic_t stopping; /* accessed atomically */
    const volatile sig_atomic_t *stop;

    pthread_mutex_t mutex; /* Guards the fields below. */
    uint32_t running;      /* the number of consumers whose thread has not ended */
    uint64_t reserved;     /* the number of deliveries so far, plus the requests that may yield one */
    uint32_t handling;     /* the number of consumers that have a delivery */
    uint64_t active_ms;    /* when the worker started, or a delivery last began or ended */
    enum synaxis_status status;
    struct failure failure; /* of `status` */

    uint32_t count;
    struct consumer consumers[];
};

static bool is_stopping(const struct worker *w)
{
    return __atomic_load_n(&w->stopping, __ATOMIC_RELAXED) != 0 ||
           (w->stop != NULL && __atomic_load_n(w->stop, __ATOMIC_RELAXED) != 0);
}

/* Stops the worker with `status`, which is this thread's latest result. */
static void stop_with(struct worker *w, enum synaxis_status status)
{
    pthread_mutex_lock(&w->mutex);
    if (w->status == SYNAXIS_OK) {
        w->status = status;
        w->failure = *client_failure();
    }
    pthread_mutex_unlock(&w->mutex);
    __atomic_store_n(&w->stopping, 1, __ATOMIC_RELAXED);
}

/* Stops the worker if `status` is an error that retrying cannot cure. */
static void stop_if_fatal(struct worker *w, enum synaxis_status status)
{
    /* A deleted topic or consumer group is created again by the next QUEUE.CONSUME. */
    static const char *const passing[] = {"STALERECEIPT", "UNBLOCKED", "NOTOPIC", "NOGROUP", "FULL", "OOM"};
    if (status == SYNAXIS_OK || status == SYNAXIS_STOPPED) {
        return;
    }
    bool passes = status == SYNAXIS_UNAVAILABLE || status == SYNAXIS_UNKNOWN;
    for (size_t i = 0; i < sizeof passing / sizeof *passing; i++) {
        passes = passes || client_failed_with(passing[i]);
    }
    if (!passes) {
        stop_with(w, status);
    } else if (w->extras.on_failure != NULL) {
        w->extras.on_failure(w->arg);
    }
}

static void words_begin(struct words *command, const char *name, const struct worker *w)
{
    command->n = 0;
    words_add(command, name);
    words_add(command, w->topic);
    words_add(command, "GROUP");
    words_add(command, w->group);
}

/* --- Handler threads */

/* Returns a string field of a message, or NULL. */
static const char *field_text(const struct synaxis_reply *fields, const char *name)
{
    const struct synaxis_reply *field = synaxis_reply_field(fields, name);
    return field != NULL ? field->string : NULL;
}

/* Fills c->message, which borrows from `fields`. The caller frees its headers. */
static enum synaxis_status read_message(struct consumer *c, const struct synaxis_reply *fields)
{
    const struct synaxis_reply *payload = synaxis_reply_field(fields, "payload"),
                               *headers = synaxis_reply_field(fields, "headers"),
                               *deliveries = synaxis_reply_field(fields, "deliveries");
    const char *id = field_text(fields, "id"), *receipt = field_text(fields, "receipt");
    if (payload == NULL || payload->string == NULL || deliveries == NULL || id == NULL || receipt == NULL ||
        receipt[0] == '\0' || strlen(receipt) >= RECEIPT_BYTES) {
        return client_bad_reply("QUEUE.CONSUME");
    }
    size_t count = headers != NULL ? headers->count / 2 : 0;
    struct synaxis_header *list = calloc(count + 1, sizeof *list);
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

/* Tells the calling thread which delivery to extend; "" for none. */
static void set_delivery(struct consumer *c, const char *receipt)
{
    pthread_mutex_lock(&c->worker->mutex);
    memcpy(c->receipt, receipt, strlen(receipt) + 1);
    c->extended_ms = c->worker->active_ms = now_ms();
    /* A long command can hold up the reply, so the delivery may be as old as the request. */
    uint64_t third_ms = c->worker->visibility_ms / 3;
    uint64_t earliest_ms = c->extended_ms + (third_ms < FIRST_EXTEND_MS ? third_ms : FIRST_EXTEND_MS);
    c->extend_at_ms = c->asked_ms + third_ms > earliest_ms ? c->asked_ms + third_ms : earliest_ms;
    c->stale = false;
    c->worker->handling = receipt[0] != '\0' ? c->worker->handling + 1 : c->worker->handling - 1;
    pthread_mutex_unlock(&c->worker->mutex);
}

/* Runs the handler, and reports its outcome. If the report is lost, the message is delivered again. */
static enum synaxis_status process(struct consumer *c, const struct synaxis_reply *fields)
{
    struct worker *w = c->worker;
    enum synaxis_status status = read_message(c, fields);
    if (status != SYNAXIS_OK) {
        return status;
    }
    const char *receipt = field_text(fields, "receipt");
    void *headers = (void *)c->message.headers;
    c->received = true;
    set_delivery(c, receipt);
    enum synaxis_outcome outcome = w->handler(&c->message, w->arg);
    free(headers);

    struct words command;
    slice_t reply;
    words_begin(&command, outcome == SYNAXIS_DONE ? "QUEUE.ACK" : "QUEUE.NACK", w);
    words_add(&command, receipt);
    if (outcome != SYNAXIS_DONE) {
        slice_t reason = slice_of(c->message.reason, strnlen(c->message.reason, sizeof c->message.reason));
        words_add(&command, outcome == SYNAXIS_FATAL ? "FATAL" : c->gave_up ? "SILENT" : "FAIL");
        words_add(&command, "REASON");
        words_bytes(&command, reason.len > 0 ? reason : SLICE_LIT("the handler failed"));
    }
    status = connection_request(c->connection, REQUEST_IDEMPOTENT, w->client->timeout_ms, command.v, command.n, &reply);
    set_delivery(c, "");
    return status;
}

/* Leaves the consumer group, which withdraws a waiting request and returns a message whose delivery was not received.
 * The consumer then has a new name, so that a delayed copy of this command cannot take back a later message. */
static void leave(struct consumer *c, uint64_t limit_ms)
{
    struct words command;
    slice_t reply;
    words_begin(&command, "QUEUE.LEAVE", c->worker);
    words_add(&command, "CONSUMER");
    words_add(&command, c->name);
    if (connection_request(c->connection, REQUEST_IDEMPOTENT, limit_ms, command.v, command.n, &reply) !=
        SYNAXIS_STOPPED) {
        unique_name("c", c->name);
    }
}

/* Waits for one message and processes it. */
static enum synaxis_status consume(struct consumer *c)
{
    struct worker *w = c->worker;
    struct words command;
    slice_t bytes;
    words_begin(&command, "QUEUE.CONSUME", w);
    words_add(&command, "CONSUMER");
    words_add(&command, c->name);
    words_add(&command, "BLOCK");
    uint64_t block_ms = w->extras.idle_ms < BLOCK_MS_MIN ? BLOCK_MS_MIN
                        : w->extras.idle_ms < BLOCK_MS   ? w->extras.idle_ms
                                                         : BLOCK_MS;
    words_number(&command, block_ms);
    words_add(&command, "VISIBILITY");
    words_number(&command, w->visibility_ms);
    words_add(&command, "SHARED");
    c->asked_ms = now_ms();
    c->connection->resp.stop = &w->stopping;
    enum synaxis_status status =
        connection_request(c->connection, REQUEST_ONCE, block_ms + w->client->timeout_ms, command.v, command.n, &bytes);
    if (status == SYNAXIS_UNKNOWN) {
        leave(c, w->client->timeout_ms);
    }
    c->connection->resp.stop = NULL;
    if (status != SYNAXIS_OK) {
        return status;
    }
    struct synaxis_reply *reply = reply_parse(bytes);
    if (reply == NULL) {
        return client_out_of_memory();
    }
    status = reply->count > 0 ? process(c, &reply->elements[0]) : SYNAXIS_OK;
    free(reply);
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

static void *run_consumer(void *arg)
{
    struct consumer *c = arg;
    struct worker *w = c->worker;
    unique_name("c", c->name);
    for (bool reserved = reserve_delivery(w); reserved && !is_stopping(w);
         reserved = !c->received || reserve_delivery(w)) {
        c->received = false;
        enum synaxis_status status = consume(c);
        if (!c->received && status != SYNAXIS_STOPPED && is_idle(c)) {
            stop_with(w, status);
        } else {
            stop_if_fatal(w, status);
        }
        if (status != SYNAXIS_OK && !is_stopping(w)) {
            poll(NULL, 0, RETRY_PAUSE_MS);
        }
    }
    leave(c, LEAVE_MS);
    pthread_mutex_lock(&w->mutex);
    w->running--;
    pthread_mutex_unlock(&w->mutex);
    return NULL;
}

void worker_give_up(struct synaxis_message *message)
{
    struct consumer *c = (struct consumer *)message;
    c->gave_up = true;
    stop_with(c->worker, SYNAXIS_OK);
}

bool synaxis_message_lost(const struct synaxis_message *message)
{
    const struct consumer *c = (const struct consumer *)message;
    if (c == NULL) {
        return true;
    }
    pthread_mutex_lock(&c->worker->mutex);
    bool lost = c->stale || now_ms() >= c->extended_ms + c->worker->visibility_ms;
    pthread_mutex_unlock(&c->worker->mutex);
    return lost;
}

/* --- The calling thread */

/* Extends the consumer's delivery if a third of its visibility timeout has passed. */
static void extend_if_due(struct consumer *c, struct connection *connection)
{
    struct worker *w = c->worker;
    char receipt[RECEIPT_BYTES];
    uint64_t sent_ms = now_ms(), third_ms = w->visibility_ms / 3;
    pthread_mutex_lock(&w->mutex);
    bool due = c->receipt[0] != '\0' && !c->stale && sent_ms >= c->extend_at_ms;
    memcpy(receipt, c->receipt, sizeof receipt);
    pthread_mutex_unlock(&w->mutex);
    if (!due) {
        return;
    }
    struct words command;
    slice_t reply;
    words_begin(&command, "QUEUE.EXTEND", w);
    words_add(&command, receipt);
    words_number(&command, w->visibility_ms);
    enum synaxis_status status = connection_request(
        connection, REQUEST_READ, third_ms < EXTEND_MS ? third_ms : EXTEND_MS, command.v, command.n, &reply);
    pthread_mutex_lock(&w->mutex);
    if (strcmp(receipt, c->receipt) == 0) {
        c->extended_ms = status == SYNAXIS_OK ? sent_ms : c->extended_ms;
        c->extend_at_ms = status == SYNAXIS_OK ? sent_ms + third_ms : c->extend_at_ms;
        c->stale = status != SYNAXIS_OK && client_failed_with("STALERECEIPT");
    }
    pthread_mutex_unlock(&w->mutex);
    stop_if_fatal(w, status);
}

/* Passes the application's stop flag on to the waiting consumers, and returns true while any consumer runs. */
static bool is_running(struct worker *w)
{
    if (is_stopping(w)) {
        __atomic_store_n(&w->stopping, 1, __ATOMIC_RELAXED);
    }
    pthread_mutex_lock(&w->mutex);
    bool running = w->running > 0;
    pthread_mutex_unlock(&w->mutex);
    return running;
}

static void start_consumers(struct worker *w, uint32_t concurrency)
{
    for (; w->count < concurrency; w->count++) {
        struct consumer *c = &w->consumers[w->count];
        c->worker = w;
        c->connection = connection_take(w->client);
        pthread_mutex_lock(&w->mutex);
        bool started = c->connection != NULL && pthread_create(&c->thread, NULL, run_consumer, c) == 0;
        w->running += started;
        pthread_mutex_unlock(&w->mutex);
        if (!started) {
            connection_return(c->connection);
            stop_if_fatal(w, client_fail(SYNAXIS_NO_RESOURCES, "cannot start %u threads", concurrency));
            return;
        }
    }
}

static enum synaxis_status run_worker(struct worker *w, uint32_t concurrency)
{
    struct connection *connection = connection_take(w->client);
    if (connection == NULL) {
        return client_out_of_memory();
    }
    start_consumers(w, concurrency);
    while (is_running(w)) {
        for (uint32_t i = 0; i < w->count && is_running(w); i++) {
            extend_if_due(&w->consumers[i], connection);
        }
        poll(NULL, 0, TICK_MS);
    }
    for (uint32_t i = 0; i < w->count; i++) {
        pthread_join(w->consumers[i].thread, NULL);
        connection_return(w->consumers[i].connection);
    }
    connection_return(connection);
    *client_failure() = w->failure;
    return w->status;
}

enum synaxis_status synaxis_queue_work(struct synaxis *client, const char *topic, synaxis_handler *handler, void *arg,
                                       const struct synaxis_work_options *options)
{
    return worker_run(client, topic, handler, arg, options,
                      &(struct worker_extras){.count = UINT64_MAX, .idle_ms = UINT64_MAX});
}

enum synaxis_status worker_run(struct synaxis *client, const char *topic, synaxis_handler *handler, void *arg,
                               const struct synaxis_work_options *options, const struct worker_extras *extras)
{
    const struct synaxis_work_options *o = options != NULL ? options : &(struct synaxis_work_options){0};
    enum synaxis_status status = client_check(client, topic, "topic");
    if (status != SYNAXIS_OK) {
        return status;
    }
    uint32_t concurrency = o->concurrency != 0 ? o->concurrency : 1;
    uint64_t visibility_ms = o->visibility_ms != 0 ? o->visibility_ms : DEFAULT_VISIBILITY_MS;
    if (handler == NULL) {
        return client_fail(SYNAXIS_INVALID, "the handler is NULL");
    }
    if (concurrency > CONCURRENCY_MAX || visibility_ms < VISIBILITY_MS_MIN || visibility_ms > LIMIT_TTL_MS) {
        return client_fail(SYNAXIS_INVALID, "concurrency is at most %d, and visibility_ms from %d to %d",
                           CONCURRENCY_MAX, VISIBILITY_MS_MIN, LIMIT_TTL_MS);
    }
    struct worker *w = calloc(1, sizeof *w + concurrency * sizeof w->consumers[0]);
    if (w == NULL) {
        return client_out_of_memory();
    }
    w->client = client;
    w->topic = topic;
    w->group = o->group != NULL ? o->group : "workers";
    w->handler = handler;
    w->arg = arg;
    w->visibility_ms = visibility_ms;
    w->stop = o->stop;
    w->extras = *extras;
    w->active_ms = now_ms();
    pthread_mutex_init(&w->mutex, NULL);
    status = run_worker(w, concurrency);
    pthread_mutex_destroy(&w->mutex);
    free(w);
    return status;
}
