/* Implements the schedules of libsynaxis (synaxis.h), each as a thread that runs a scheduler. */
#include "client/client.h"

#include "client/scheduler.h"
#include "client/system.h"
#include "utils/alloc.h"

#include <poll.h>
#include <stdlib.h>
#include <unistd.h>

/* How soon a schedule notices a new definition, and that it is stopped. */
enum { INTERVAL_MS = 1000, STOP_MS = 100 };

struct synaxis_schedule {
    struct connection *connection;
    struct scheduler scheduler;
    char *topic, *name;
    void (*on_failure)(void *arg);
    void *arg;
    pthread_t thread;
    volatile sig_atomic_t stopping; /* accessed atomically */
};

/* The number of schedules that this process runs. It is accessed atomically. */
static uint64_t running_count;

static enum synaxis_status unknown_zone(const char *name)
{
    return client_fail(SYNAXIS_INVALID, "unknown time zone '%.128s': check its name, and install tzdata", name);
}

static enum synaxis_status latest_result(struct synaxis_schedule *s)
{
    return connection_finish(s->connection, REQUEST_IDEMPOTENT, s->scheduler.status, s->scheduler.reply);
}

static void *run_schedule(void *arg)
{
    struct synaxis_schedule *s = arg;
    const struct resp_client *resp = &s->connection->resp;
    __atomic_add_fetch(&running_count, 1, __ATOMIC_RELAXED);
    for (enum schedule_tick tick = SCHEDULE_RUNNING; tick != SCHEDULE_REMOVED && !resp_client_is_stopped(resp);) {
        uint64_t pause_ms = INTERVAL_MS;
        enum schedule_tick before = tick;
        connection_prepare(s->connection, REQUEST_IDEMPOTENT, s->scheduler.timeout_ms);
        tick = scheduler_tick(&s->scheduler, s->name, INTERVAL_MS, __atomic_load_n(&running_count, __ATOMIC_RELAXED));
        const char *warning = NULL;
        if (tick == SCHEDULE_RUNNING) {
            pause_ms = scheduler_pause_ms(&s->scheduler);
            if (schedule_field_ms(s->scheduler.reply, "reset_ms") > 0) {
                warning = "the cluster's clock went back; the schedule continues from the present";
            } else if (schedule_field_ms(s->scheduler.reply, "skips") > 0) {
                warning = "the schedule keeps skipping, because a consumer group has not finished its previous message";
            }
        }
        enum synaxis_status status = tick == SCHEDULE_UNKNOWN_ZONE ? unknown_zone(s->scheduler.zone) : latest_result(s);
        status = status == SYNAXIS_OK && tick == SCHEDULE_REFUSED ? client_bad_reply("EVAL") : status;
        if (warning != NULL) {
            status = client_fail(SYNAXIS_INVALID, "%s", warning);
        }
        if (status != SYNAXIS_OK && status != SYNAXIS_STOPPED && (tick != before || warning != NULL) &&
            s->on_failure != NULL) {
            s->on_failure(s->arg);
        }
        for (uint64_t now = now_ms(), end_ms = now + pause_ms; now < end_ms && !resp_client_is_stopped(resp);
             now = now_ms()) {
            poll(NULL, 0, end_ms - now < STOP_MS ? (int)(end_ms - now) : STOP_MS);
        }
    }
    __atomic_sub_fetch(&running_count, 1, __ATOMIC_RELAXED);
    return NULL;
}

static enum synaxis_status start(struct synaxis_schedule *s, const struct synaxis_schedule_options *o)
{
    struct words w;
    scheduler_select(&s->scheduler, slice_str(s->topic));
    scheduler_words_define(&w, &s->scheduler, s->name, o);
    slice_t *argv = memcpy(xcalloc(w.n + 2 * o->header_count, sizeof *argv), w.v, w.n * sizeof *argv);
    uint32_t argc = w.n;
    for (size_t i = 0; i < o->header_count; i++) {
        argv[argc++] = slice_str(o->headers[i].name);
        argv[argc++] = slice_str(o->headers[i].value);
    }
    connection_prepare(s->connection, REQUEST_IDEMPOTENT, s->scheduler.timeout_ms);
    if ((!o->skip_overlap || scheduler_can_skip(&s->scheduler)) &&
        scheduler_call_with_topics(&s->scheduler, argv, argc)) {
        scheduler_keep_definition(&s->scheduler, argv, argc);
    }
    free(argv);
    enum synaxis_status status = latest_result(s);
    if (status != SYNAXIS_OK) {
        return status;
    }
    s->connection->resp.stop = &s->stopping;
    bool started = thread_start_without_signals(&s->thread, run_schedule, s);
    return started ? SYNAXIS_OK : client_fail(SYNAXIS_NO_RESOURCES, "cannot start the schedule's thread");
}

static void schedule_free(struct synaxis_schedule *s)
{
    struct synaxis *client = s->connection->client;
    connection_return(s->connection);
    synaxis_close(client);
    scheduler_fini(&s->scheduler);
    free(s->topic);
    free(s->name);
    free(s);
}

static enum synaxis_status check_definition(const char *name, const struct synaxis_schedule_options *o)
{
    if (name == NULL || o == NULL || (o->cron != NULL) == (o->every_ms > 0) || (o->tz != NULL && o->cron == NULL)) {
        return client_fail(SYNAXIS_INVALID, "a schedule needs a name, and either every_ms or cron with an optional tz");
    }
    if (o->tz != NULL && !time_zone_exists(o->tz)) {
        return unknown_zone(o->tz);
    }
    return publish_check(slice_of(o->payload, o->len),
                         &(struct synaxis_publish_options){
                             .priority = o->priority, .headers = o->headers, .header_count = o->header_count});
}

enum synaxis_status synaxis_queue_schedule(struct synaxis *client, const char *topic, const char *name,
                                           const struct synaxis_schedule_options *options,
                                           struct synaxis_schedule **schedule)
{
    if (schedule == NULL) {
        return client_fail(SYNAXIS_INVALID, "the pointer for the schedule is NULL");
    }
    *schedule = NULL;
    enum synaxis_status status = client_check(client, topic, "topic");
    status = status == SYNAXIS_OK ? check_definition(name, options) : status;
    if (status != SYNAXIS_OK) {
        return status;
    }
    struct connection *c = connection_take(client);
    if (c == NULL) {
        return client_out_of_memory();
    }
    client_retain(client);
    struct synaxis_schedule *s = xcalloc(1, sizeof *s);
    *s = (struct synaxis_schedule){.connection = c,
                                   .scheduler = {.client = &c->resp, .timeout_ms = client->timeout_ms},
                                   .topic = strdup(topic),
                                   .name = strdup(name),
                                   .on_failure = options->on_failure,
                                   .arg = options->arg};
    status = s->topic != NULL && s->name != NULL ? start(s, options) : client_out_of_memory();
    if (status != SYNAXIS_OK) {
        schedule_free(s);
        return status;
    }
    *schedule = s;
    return SYNAXIS_OK;
}

void synaxis_schedule_stop(struct synaxis_schedule *schedule)
{
    if (schedule != NULL && !client_is_inherited(schedule->connection->client)) {
        __atomic_store_n(&schedule->stopping, 1, __ATOMIC_RELAXED);
        pthread_join(schedule->thread, NULL);
        schedule_free(schedule);
    }
}

static enum synaxis_status call_script(struct synaxis *client, enum request_kind kind, const char *topic,
                                       const char *operation, const char *name, struct synaxis_reply **reply)
{
    *reply = NULL;
    enum synaxis_status status = client_check(client, name != NULL ? topic : NULL, "topic or name");
    if (status == SYNAXIS_OK) {
        struct scheduler s = {0};
        struct words w;
        scheduler_select(&s, slice_str(topic));
        scheduler_words(&w, &s, operation, name);
        status = client_query(client, kind, 0, w.v, w.n, reply);
        scheduler_fini(&s);
    }
    return status;
}

enum synaxis_status synaxis_queue_unschedule(struct synaxis *client, const char *topic, const char *name)
{
    struct synaxis_reply *removed;
    enum synaxis_status status = call_script(client, REQUEST_ONCE, topic, "remove", name, &removed);
    if (status == SYNAXIS_UNKNOWN) { /* If the repeat finds nothing, the first attempt may have removed it. */
        status = call_script(client, REQUEST_IDEMPOTENT, topic, "remove", name, &removed) == SYNAXIS_OK ? SYNAXIS_OK
                                                                                                        : status;
    } else if (status == SYNAXIS_OK && removed->integer == 0) {
        status = client_fail(SYNAXIS_NOT_FOUND, "the schedule does not exist");
    }
    free(removed);
    return status;
}

enum synaxis_status synaxis_queue_schedules(struct synaxis *client, const char *topic, struct synaxis_reply **schedules)
{
    return schedules != NULL ? call_script(client, REQUEST_READ, topic, "list", "", schedules)
                             : client_fail(SYNAXIS_INVALID, "the pointer for the schedules is NULL");
}
