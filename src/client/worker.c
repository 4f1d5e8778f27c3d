/* Implements synaxis_queue_work (synaxis.h). The calling thread starts and replaces the worker's other threads. It
 * never waits for the network, so it keeps time during an outage. */
#include "client/worker.h"

#include "client/system.h"
#include "utils/limits.h"

#include <poll.h>
#include <stdlib.h>

enum { CONCURRENCY_MAX = 1024, ABANDONED_MAX = 64, FALLBACK_MAX_DELIVERIES = 5 };

bool worker_is_stopping(const struct worker *w)
{
    return __atomic_load_n(&w->stopping, __ATOMIC_RELAXED) != 0 ||
           (w->options.stop != NULL && __atomic_load_n(w->options.stop, __ATOMIC_RELAXED) != 0);
}

void worker_stop_with(struct worker *w, enum synaxis_status status)
{
    pthread_mutex_lock(&w->mutex);
    if (w->status == SYNAXIS_OK) {
        w->status = status;
        w->failure = *client_failure();
    }
    pthread_mutex_unlock(&w->mutex);
    __atomic_store_n(&w->stopping, 1, __ATOMIC_RELAXED);
    worker_update_pause(w);
}

void worker_stop_if_fatal(struct worker *w, enum synaxis_status status)
{
    /* A deleted topic or consumer group is created again by the next QUEUE.CONSUME. */
    static const char *const passing[] = {"STALERECEIPT", "UNBLOCKED", "NOTOPIC", "NOGROUP", "FULL", "OOM", "LIMIT"};
    if (status == SYNAXIS_OK || status == SYNAXIS_STOPPED) {
        return;
    }
    bool passes = status == SYNAXIS_UNAVAILABLE || status == SYNAXIS_UNKNOWN;
    for (size_t i = 0; i < sizeof passing / sizeof *passing; i++) {
        passes = passes || client_failed_with(passing[i]);
    }
    if (!passes) {
        worker_stop_with(w, status);
    } else if (w->extras.on_failure != NULL) {
        w->extras.on_failure(w->arg);
    }
}

enum synaxis_status worker_pipeline(struct worker *w, struct connection *connection, uint64_t limit_ms,
                                    const struct buf *commands, uint32_t count,
                                    void (*on_reply)(void *arg, uint32_t i, slice_t reply), void *arg)
{
    slice_t refusal = SLICE_NONE;
    uint64_t deadline_ms = now_ms() + limit_ms;
    route_of_command((slice_t[]){SLICE_LIT("QUEUE.INFO"), slice_str(w->topic)}, 2, &connection->route);
    connection_prepare(connection, REQUEST_READ, limit_ms);
    enum call_status status =
        resp_pipeline(&connection->resp, deadline_ms, buf_slice(commands), count, on_reply, arg, &refusal);
    return connection_finish(connection, REQUEST_READ, status, refusal);
}

/* --- Threads */

static void free_place(struct consumer *c)
{
    consumer_free_message(c);
    connection_return(c->connection);
    struct worker *w = c->worker;
    pthread_mutex_lock(&w->mutex);
    w->last = w->last == c ? NULL : w->last;
    *c = (struct consumer){0};
    pthread_mutex_unlock(&w->mutex);
}

static void start_thread(struct consumer *c)
{
    if (c->connection == NULL || pthread_create(&c->thread, NULL, consumer_run, c) != 0) {
        worker_stop_with(c->worker, client_fail(SYNAXIS_NO_RESOURCES, "cannot start a thread for the handler"));
        free_place(c);
    }
}

/* Starts a consumer. Returns false if there is no free place. */
static bool add_consumer(struct worker *w)
{
    for (struct consumer *c = w->consumers; c < w->consumers + w->count && !worker_is_stopping(w); c++) {
        if (c->connection == NULL) {
            c->worker = w;
            c->connection = connection_take(w->client);
            consumer_name(w->client->login.name, c->name);
            start_thread(c);
            return true;
        }
    }
    return false;
}

/* Replaces the consumer's thread if a handler has ended it, or is overdue. */
static void supervise(struct consumer *c)
{
    struct worker_delivery d = consumer_delivery(c);
    if (pthread_tryjoin_np(c->thread, NULL) == 0) {
        c->reply != NULL ? start_thread(c) : free_place(c);
    } else if (!c->abandoned && delivery_is_overdue(&d, now_ms())) {
        c->abandoned = add_consumer(c->worker);
    }
}

static enum synaxis_status run_worker(struct worker *w, uint32_t concurrency)
{
    pthread_t membership;
    w->membership = connection_take(w->client);
    if (w->membership == NULL || !thread_start_without_signals(&membership, membership_run, w)) {
        connection_return(w->membership);
        return client_fail(SYNAXIS_NO_RESOURCES, "cannot start a thread for the worker");
    }
    for (uint32_t i = 0; i < concurrency; i++) {
        add_consumer(w);
    }
    for (bool running = true; running;) {
        poll(NULL, 0, WORKER_TICK_MS);
        worker_extend(w);
        running = w->batches != NULL;
        for (struct consumer *c = w->consumers; c < w->consumers + w->count; c++) {
            if (worker_is_stopping(w)) { /* The application may clear its flag again. */
                __atomic_store_n(&w->stopping, 1, __ATOMIC_RELAXED);
            }
            if (c->connection != NULL) {
                worker_update_pause(w);
                supervise(c);
                running |= c->connection != NULL;
            }
        }
    }
    __atomic_store_n(&w->ended, 1, __ATOMIC_RELAXED);
    pthread_join(membership, NULL);
    connection_return(w->membership);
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
    uint32_t places = concurrency + (o->time_limit_ms > 0 ? ABANDONED_MAX : 0);
    if (handler == NULL) {
        return client_fail(SYNAXIS_INVALID, "the handler is NULL");
    }
    if (concurrency > CONCURRENCY_MAX || (o->visibility_ms != 0 && o->visibility_ms < VISIBILITY_MS_MIN) ||
        o->visibility_ms > LIMIT_TTL_MS) {
        return client_fail(SYNAXIS_INVALID, "concurrency is at most %d, and visibility_ms from %d to %d",
                           CONCURRENCY_MAX, VISIBILITY_MS_MIN, LIMIT_TTL_MS);
    }
    struct worker *w = calloc(1, sizeof *w + places * sizeof w->consumers[0]);
    if (w == NULL) {
        return client_out_of_memory();
    }
    w->client = client;
    w->topic = topic;
    w->group = o->group != NULL ? o->group : DEFAULT_GROUP;
    w->handler = handler;
    w->arg = arg;
    w->options = *o;
    w->topic_max_deliveries = FALLBACK_MAX_DELIVERIES;
    w->count = places;
    w->extras = *extras;
    w->active_ms = now_ms();
    pthread_mutex_init(&w->mutex, NULL);
    status = run_worker(w, concurrency);
    pthread_mutex_destroy(&w->mutex);
    free(w);
    return status;
}
