/* The driver of libsynaxis. __init__.py describes the protocol. Each call runs on a thread of its own, or on that of
 * its handler. Calls are never freed, because later ones refer to them. */
#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <synaxis.h>

enum { FIELDS_MAX = 16, LIST_MAX = 4096, CALLS_MAX = 1 << 18, HOUR_MS = 3600000 };

static const char *const STATUS[] = {"OK",      "NOT_FOUND",   "LOCKED",  "LOCK_LOST", "UNAVAILABLE",
                                     "UNKNOWN", "DENIED",      "REFUSED", "INVALID",   "NO_RESOURCES",
                                     "STOPPED", "LOAD_FAILED", "PARTIAL"};

struct call {
    char *fields[FIELDS_MAX + 1]; /* the ID, the function and the options */
    FILE *result;                 /* Each field is written after a tab. */
    pthread_t thread;
    volatile sig_atomic_t stop;
    struct synaxis_header header;
    struct synaxis_lock *lock;
    struct synaxis_schedule *schedule;
    struct synaxis_message *message;
};

static struct synaxis *_Atomic client;
static struct call *_Atomic calls[CALLS_MAX];
static struct call *finished;
static char warnings[1 << 16]; /* Each follows a tab. */

/* Each handler has room for one call that it has not begun. */
static struct call *inboxes[CALLS_MAX];
static _Atomic size_t handler_count;
static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t inbox_filled = PTHREAD_COND_INITIALIZER;

static char *text(const struct call *call, const char *name)
{
    for (size_t i = 2, len = strlen(name); call->fields[i] != NULL; i++) {
        if (strncmp(call->fields[i], name, len) == 0 && call->fields[i][len] == '=') {
            return call->fields[i] + len + 1;
        }
    }
    return NULL;
}

static const char *or_empty(const char *string)
{
    return string != NULL ? string : "";
}

static uint32_t number(const struct call *call, const char *name)
{
    return (uint32_t)strtoul(or_empty(text(call, name)), NULL, 10);
}

static uint64_t limit_of(const struct call *call, const char *name)
{
    return text(call, name) != NULL && number(call, name) == 0 ? SYNAXIS_NO_LIMIT : number(call, name);
}

static size_t list(const struct call *call, const char *name, const char *items[LIST_MAX])
{
    size_t count = 0;
    for (char *rest = text(call, name); rest != NULL && *rest != '\0' && count < LIST_MAX;) {
        items[count++] = strsep(&rest, ",");
    }
    return count;
}

static struct synaxis_lock *lock_of(const struct call *call, const char *name)
{
    return text(call, name) != NULL ? calls[number(call, name)]->lock : NULL;
}

static void put_scalar(FILE *out, char separator, const struct synaxis_reply *value)
{
    if (value->type == SYNAXIS_REPLY_INTEGER) {
        fprintf(out, "%c%" PRId64, separator, value->integer);
    } else {
        fprintf(out, "%c%s", separator, value->string != NULL ? value->string : "0");
    }
}

/* Writes a field for each element, and frees the array. If the elements are maps, `keys` selects their values. */
static void put_array(struct call *call, struct synaxis_reply *array, const char *const *keys)
{
    for (size_t i = 0; array != NULL && i < array->count; i++) {
        if (keys == NULL) {
            put_scalar(call->result, '\t', &array->elements[i]);
        }
        for (size_t k = 0; keys != NULL && keys[k] != NULL; k++) {
            put_scalar(call->result, k == 0 ? '\t' : ' ', synaxis_reply_field(&array->elements[i], keys[k]));
        }
    }
    free(array);
}

static void put_number(struct call *call, uint64_t value)
{
    fprintf(call->result, "\t%" PRIu64, value);
}

static void print_refusal(const char *why)
{
    fprintf(stderr, "cannot reconnect to %s\n", why);
}

static enum synaxis_status do_connect(struct call *call)
{
    struct synaxis_options options = {.password = text(call, "password"),
                                      .tls_ca = text(call, "tls_ca"),
                                      .tls_cert = text(call, "tls_cert"),
                                      .tls_key = text(call, "tls_key"),
                                      .on_tls_refusal = print_refusal,
                                      .tls_server_name = text(call, "tls_server_name"),
                                      .client_name = text(call, "client_name"),
                                      .timeout_ms = number(call, "timeout")};
    struct synaxis *connected;
    enum synaxis_status status = synaxis_connect(text(call, "nodes"), &options, &connected);
    synaxis_close(client);
    client = connected;
    return status;
}

static enum synaxis_status do_interrupt(struct call *call)
{
    __atomic_store_n(&calls[number(call, "call")]->stop, 1, __ATOMIC_SEQ_CST);
    return SYNAXIS_OK;
}

static void on_lost(struct synaxis_lock *lock, void *arg)
{
    (void)lock;
    const struct call *call = arg;
    printf("%s\tEVENT\tlost\n", call->fields[0]);
}

static enum synaxis_status do_lock(struct call *call)
{
    bool once = text(call, "wait") != NULL && number(call, "wait") == 0;
    struct synaxis_lock_options options = {.ttl_ms = number(call, "ttl"),
                                           .wait_ms = once ? SYNAXIS_NO_WAIT : number(call, "wait"),
                                           .on_lost = on_lost,
                                           .arg = call,
                                           .stop = &call->stop};
    const char *name = text(call, "name");
    enum synaxis_status status;
    if (text(call, "value") != NULL) {
        status = synaxis_election_campaign(client, name, text(call, "value"), &options, &call->lock);
    } else if (text(call, "permits") != NULL) {
        status = synaxis_semaphore_acquire(client, name, number(call, "permits"), &options, &call->lock);
    } else {
        status = synaxis_lock_acquire(client, name, &options, &call->lock);
    }
    put_number(call, synaxis_lock_token(call->lock));
    return status;
}

static enum synaxis_status do_lost(struct call *call)
{
    put_number(call, synaxis_lock_lost(lock_of(call, "lock")));
    return SYNAXIS_OK;
}

static enum synaxis_status do_release(struct call *call)
{
    return synaxis_lock_release(lock_of(call, "lock"));
}

static enum synaxis_status do_leader(struct call *call)
{
    struct synaxis_leader *leader;
    enum synaxis_status status = synaxis_election_leader(client, text(call, "name"), &leader);
    if (status == SYNAXIS_OK) {
        fprintf(call->result, "\t%" PRIu64 "\t%s\t%s", leader->token, leader->owner, leader->value);
    }
    free(leader);
    return status == SYNAXIS_NOT_FOUND ? SYNAXIS_OK : status;
}

static enum synaxis_status do_observe(struct call *call)
{
    struct synaxis_leader *leader;
    enum synaxis_status status = synaxis_election_leader(client, text(call, "name"), &leader);
    while (status == SYNAXIS_OK || status == SYNAXIS_NOT_FOUND) {
        uint64_t token = 0;
        if (status == SYNAXIS_OK) {
            token = leader->token;
            printf("%s\tEVENT\t%" PRIu64 "\t%s\t%s\n", call->fields[0], token, leader->owner, leader->value);
        } else {
            printf("%s\tEVENT\n", call->fields[0]);
        }
        free(leader);
        status = synaxis_election_observe(client, text(call, "name"), token, &call->stop, &leader);
    }
    return status;
}

static enum synaxis_status do_set(struct call *call)
{
    struct synaxis_set_options options = {.ttl_ms = number(call, "ttl"), .fence = lock_of(call, "fence")};
    const char *value = or_empty(text(call, "value"));
    return synaxis_cache_set(client, text(call, "key"), value, strlen(value), &options);
}

static enum synaxis_status do_delete(struct call *call)
{
    return synaxis_cache_delete(client, text(call, "key"));
}

static char *load(const char *key, size_t *len, void *arg)
{
    const struct call *call = arg;
    (void)len;
    if (text(call, "gate") != NULL) {
        printf("%s\tEVENT\tload\n", call->fields[0]);
        while (access(text(call, "gate"), F_OK) != 0) {
            usleep(20000);
        }
    }
    char *value = text(call, "value");
    if (strcmp(value, "recursive") == 0) {
        struct call inner = {.fields = {(char[]){""}, (char[]){""}, (char[]){"value=inner"}}};
        synaxis_cache_get_or_fill(client, key, 0, load, &inner, &value, NULL);
        return value;
    }
    return strcmp(value, "fail") == 0 ? NULL : strdup(value);
}

static enum synaxis_status do_fill(struct call *call)
{
    char *value;
    struct synaxis_fill_options options = {.fallback = number(call, "fallback")};
    enum synaxis_status status =
        synaxis_cache_get_or_fill_with(client, text(call, "key"), &options, load, call, &value, NULL);
    fprintf(call->result, "\t%s", or_empty(value));
    free(value);
    return status;
}

static enum synaxis_status do_configure(struct call *call)
{
    struct synaxis_topic_options options = {.partitions = number(call, "partitions"),
                                            .ordered = number(call, "ordered"),
                                            .spread = number(call, "spread"),
                                            .colocate = number(call, "colocate"),
                                            .visibility_ms = number(call, "visibility"),
                                            .max_deliveries = number(call, "max_deliveries"),
                                            .backoff_ms = number(call, "backoff"),
                                            .backoff_max_ms = number(call, "backoff_max"),
                                            .max_age_ms = limit_of(call, "max_age"),
                                            .retention_bytes = limit_of(call, "retention_bytes")};
    if (strcmp(call->fields[1], "create") == 0) {
        enum synaxis_status status = synaxis_queue_create(client, text(call, "topic"), &options);
        if (status != SYNAXIS_REFUSED || !number(call, "update")) {
            return status;
        }
    }
    return synaxis_queue_alter(client, text(call, "topic"), &options);
}

static enum synaxis_status do_limit(struct call *call)
{
    struct synaxis_limits limits = {.concurrency = limit_of(call, "concurrency"),
                                    .rate = limit_of(call, "rate"),
                                    .per_ms = number(call, "per"),
                                    .burst = number(call, "burst"),
                                    .split = number(call, "split")};
    return synaxis_queue_limit(client, text(call, "topic"), text(call, "group"), &limits);
}

static enum synaxis_status do_pause(struct call *call)
{
    if (number(call, "duration") > 0) {
        return synaxis_queue_pause_for(client, text(call, "topic"), text(call, "group"), number(call, "duration"));
    }
    return synaxis_queue_pause(client, text(call, "topic"), text(call, "group"));
}

static enum synaxis_status do_resume(struct call *call)
{
    return synaxis_queue_resume(client, text(call, "topic"), text(call, "group"));
}

/* Writes a field for each of the keys, which is empty for a null, and frees the map. */
static void put_map(struct call *call, struct synaxis_reply *map, const char *const *keys)
{
    for (; map != NULL && *keys != NULL; keys++) {
        const struct synaxis_reply *value = synaxis_reply_field(map, *keys);
        if (value == NULL) {
            put_number(call, 0);
        } else if (value->type == SYNAXIS_REPLY_NULL) {
            fputc('\t', call->result);
        } else {
            put_scalar(call->result, '\t', value);
        }
    }
    free(map);
}

static enum synaxis_status do_counts(struct call *call)
{
    struct synaxis_reply *counts;
    enum synaxis_status status = synaxis_queue_counts(client, text(call, "topic"), text(call, "group"), &counts);
    put_map(call, counts,
            (const char *[]){"ready", "delayed", "in_flight", "dead", "paused", "concurrency", "rate", "rate_ms",
                             "limited", NULL});
    return status;
}

static enum synaxis_status do_state(struct call *call)
{
    struct synaxis_reply *state;
    enum synaxis_status status =
        synaxis_queue_state(client, text(call, "topic"), text(call, "group"), text(call, "id"), &state);
    put_map(call, state, (const char *[]){"state", "deliveries", "consumer", "remaining_ms", "reason", NULL});
    return status;
}

static enum synaxis_status do_scan(struct call *call)
{
    char cursor[64] = "0";
    do {
        struct synaxis_reply *page;
        enum synaxis_status status =
            synaxis_queue_scan(client, text(call, "topic"), text(call, "group"), text(call, "state"), cursor, &page);
        if (status != SYNAXIS_OK) {
            return status;
        }
        const struct synaxis_reply *messages = synaxis_reply_field(page, "messages");
        for (size_t i = 0; i < messages->count; i++) {
            put_scalar(call->result, '\t', synaxis_reply_field(&messages->elements[i], "id"));
        }
        snprintf(cursor, sizeof cursor, "%s", synaxis_reply_field(page, "cursor")->string);
        free(page);
    } while (strcmp(cursor, "0") != 0);
    return SYNAXIS_OK;
}

static struct synaxis_publish_options publish_options(const struct call *call)
{
    return (struct synaxis_publish_options){.key = text(call, "key"),
                                            .id = text(call, "id"),
                                            .nx = number(call, "nx"),
                                            .priority = number(call, "priority"),
                                            .delay_ms = number(call, "delay"),
                                            .headers = &call->header,
                                            .header_count = call->header.value != NULL,
                                            .fence = lock_of(call, "fence")};
}

static enum synaxis_status do_publish(struct call *call)
{
    struct synaxis_publish_options options = publish_options(call);
    const char *payload = or_empty(text(call, "payload"));
    char *id;
    enum synaxis_status status =
        synaxis_queue_publish_id(client, text(call, "topic"), payload, strlen(payload), &options, &id);
    fprintf(call->result, "\t%s", or_empty(id));
    free(id);
    return status;
}

static enum synaxis_status do_batch(struct call *call)
{
    struct synaxis_publish_options options = publish_options(call);
    const char *payloads[LIST_MAX];
    size_t count = list(call, "payloads", payloads);
    struct synaxis_reply *ids;
    enum synaxis_status status =
        synaxis_queue_publish_batch(client, text(call, "topic"), count, payloads, NULL, &options, &ids);
    put_array(call, ids, NULL);
    return status;
}

static enum synaxis_status do_cancel(struct call *call)
{
    const char *ids[LIST_MAX];
    size_t count = list(call, "ids", ids);
    uint64_t cancelled = 0;
    enum synaxis_status status = (number(call, "force") ? synaxis_queue_force_cancel : synaxis_queue_cancel)(
        client, text(call, "topic"), count, ids, &cancelled);
    put_number(call, cancelled);
    return status;
}

static enum synaxis_status do_promote(struct call *call)
{
    const char *ids[LIST_MAX];
    size_t count = list(call, "ids", ids);
    uint64_t promoted = 0;
    enum synaxis_status status = synaxis_queue_promote(client, text(call, "topic"), NULL, count, ids, &promoted);
    put_number(call, promoted);
    return status;
}

static enum synaxis_status do_dead_letters(struct call *call)
{
    struct synaxis_reply *letters;
    enum synaxis_status status =
        synaxis_queue_dead_letters(client, text(call, "topic"), NULL, number(call, "count"), &letters);
    put_array(call, letters, (const char *[]){"id", "key", "payload", "deliveries", "reason", NULL});
    return status;
}

static enum synaxis_status do_dead_page(struct call *call)
{
    struct synaxis_reply *letters;
    enum synaxis_status status =
        synaxis_queue_dead_letters_after(client, text(call, "topic"), NULL, text(call, "after"), 0, &letters);
    put_array(call, letters, (const char *[]){"id", "cursor", NULL});
    return status;
}

static enum synaxis_status do_redrive(struct call *call)
{
    const char *ids[LIST_MAX];
    size_t count = list(call, "ids", ids);
    uint64_t redriven = 0;
    enum synaxis_status status =
        synaxis_queue_redrive(client, text(call, "topic"), NULL, count, text(call, "ids") ? ids : NULL, &redriven);
    put_number(call, redriven);
    return status;
}

static enum synaxis_status do_discard(struct call *call)
{
    uint64_t discarded = 0;
    const char *ids[LIST_MAX];
    size_t count = list(call, "ids", ids);
    enum synaxis_status status =
        text(call, "ids") ? synaxis_queue_discard_ids(client, text(call, "topic"), NULL, count, ids, &discarded)
                          : synaxis_queue_discard_dead_letters(client, text(call, "topic"), NULL, &discarded);
    put_number(call, discarded);
    return status;
}

static enum synaxis_status do_schedule(struct call *call)
{
    struct synaxis_schedule_options options = {.cron = text(call, "cron"),
                                               .tz = text(call, "tz"),
                                               .every_ms = number(call, "every"),
                                               .payload = text(call, "payload"),
                                               .len = strlen(or_empty(text(call, "payload"))),
                                               .headers = &call->header,
                                               .header_count = call->header.value != NULL};
    return synaxis_queue_schedule(client, text(call, "topic"), text(call, "name"), &options, &call->schedule);
}

static enum synaxis_status do_schedules(struct call *call)
{
    struct synaxis_reply *schedules;
    enum synaxis_status status = synaxis_queue_schedules(client, text(call, "topic"), &schedules);
    put_array(call, schedules, (const char *[]){"name", "next_ms", NULL});
    return status;
}

static enum synaxis_status do_unschedule(struct call *call)
{
    enum synaxis_status status = synaxis_queue_unschedule(client, text(call, "topic"), text(call, "name"));
    put_number(call, status == SYNAXIS_OK);
    return status == SYNAXIS_NOT_FOUND ? SYNAXIS_OK : status;
}

static enum synaxis_status do_message_lost(struct call *call)
{
    put_number(call, synaxis_message_lost(call->message));
    return SYNAXIS_OK;
}

static enum synaxis_status do_wait_cancelled(struct call *call)
{
    return synaxis_message_wait_lost(call->message, HOUR_MS) ? SYNAXIS_OK : SYNAXIS_NOT_FOUND;
}

static enum synaxis_status do_commit(struct call *call)
{
    const char *increment[] = {"HINCRBY", text(call, "key"), call->message->payload, "1"};
    const char *length[] = {"HLEN", text(call, "key")};
    struct synaxis_statement commands[] = {{.argc = 4, .argv = increment}, {.argc = 2, .argv = length}};
    const char *eval[] = {"EVAL", text(call, "script"), "0"};
    if (eval[1] != NULL) {
        commands[1] = (struct synaxis_statement){.argc = 3, .argv = eval};
    }
    struct synaxis_reply *replies;
    enum synaxis_status status = synaxis_message_commit(call->message, 2, commands, &replies);
    put_array(call, replies, NULL);
    return status;
}

static enum synaxis_status do_end(struct call *call)
{
    snprintf(call->message->reason, sizeof call->message->reason, "%s", or_empty(text(call, "reason")));
    return SYNAXIS_OK;
}

/* Waits for the thread of the last call that has ended. Requires the mutex. OpenSSL leaks the state of a thread that
 * ends while the process exits. */
static void join_finished(void)
{
    if (finished != NULL) {
        pthread_join(finished->thread, NULL);
        finished = NULL;
    }
}

static void *run(void *arg);

static struct call *next_call(size_t handler)
{
    pthread_mutex_lock(&mutex);
    while (inboxes[handler] == NULL) {
        pthread_cond_wait(&inbox_filled, &mutex);
    }
    struct call *call = inboxes[handler];
    inboxes[handler] = NULL;
    pthread_mutex_unlock(&mutex);
    return call;
}

static enum synaxis_outcome handle(struct synaxis_message *message, void *arg)
{
    const struct call *worker = arg;
    size_t handler = handler_count++;
    printf("%s\tEVENT\t%zu\t%" PRIu64 "\t%s\t%s\t%s\t%s\n", worker->fields[0], handler, message->deliveries,
           message->id, message->payload, or_empty(message->key),
           message->header_count > 0 ? message->headers[0].value : "");
    struct call *call = NULL;
    const char *how = NULL;
    while (how == NULL) {
        call = next_call(handler);
        call->message = message;
        run(call);
        how = text(call, "how");
    }
    if (strcmp(how, "exit") == 0) {
        pthread_exit(NULL);
    }
    if (strcmp(how, "return") == 0) {
        return SYNAXIS_DONE;
    }
    if (strcmp(how, "retry") == 0) {
        return synaxis_message_retry_after(message, number(call, "delay"));
    }
    if (strcmp(how, "postpone") == 0) {
        return synaxis_message_postpone(message, number(call, "delay"));
    }
    return strcmp(how, "dead") == 0 ? SYNAXIS_FATAL : SYNAXIS_RETRY;
}

static void record_warning(const char *warning, void *arg)
{
    (void)arg;
    fprintf(stderr, "%s\n", warning);
    pthread_mutex_lock(&mutex);
    snprintf(warnings + strlen(warnings), sizeof warnings - strlen(warnings), "\t%s", warning);
    pthread_mutex_unlock(&mutex);
}

static enum synaxis_status do_logged(struct call *call)
{
    pthread_mutex_lock(&mutex);
    fputs(warnings, call->result);
    pthread_mutex_unlock(&mutex);
    return SYNAXIS_OK;
}

static enum synaxis_status do_work(struct call *call)
{
    struct synaxis_work_options options = {.concurrency = number(call, "concurrency"),
                                           .visibility_ms = number(call, "visibility"),
                                           .time_limit_ms = number(call, "time_limit"),
                                           .log = record_warning,
                                           .no_isolation = strcmp(or_empty(text(call, "isolate")), "0") == 0,
                                           .stop = &call->stop};
    return synaxis_queue_work(client, text(call, "topic"), handle, call, &options);
}

static const struct {
    const char *name;
    enum synaxis_status (*function)(struct call *call);
} FUNCTIONS[] = {
    {"connect", do_connect},
    {"interrupt", do_interrupt},
    {"lock", do_lock},
    {"lost", do_lost},
    {"release", do_release},
    {"leader", do_leader},
    {"observe", do_observe},
    {"set", do_set},
    {"delete", do_delete},
    {"fill", do_fill},
    {"create", do_configure},
    {"alter", do_configure},
    {"limit", do_limit},
    {"pause", do_pause},
    {"resume", do_resume},
    {"counts", do_counts},
    {"state", do_state},
    {"scan", do_scan},
    {"publish", do_publish},
    {"batch", do_batch},
    {"cancel", do_cancel},
    {"promote", do_promote},
    {"dead_letters", do_dead_letters},
    {"dead_page", do_dead_page},
    {"redrive", do_redrive},
    {"discard", do_discard},
    {"schedule", do_schedule},
    {"schedules", do_schedules},
    {"unschedule", do_unschedule},
    {"message_lost", do_message_lost},
    {"wait_cancelled", do_wait_cancelled},
    {"commit", do_commit},
    {"end", do_end},
    {"work", do_work},
    {"logged", do_logged},
};

static void *run(void *arg)
{
    struct call *call = arg;
    char *result;
    size_t len;
    enum synaxis_status status = SYNAXIS_NOT_FOUND;
    call->result = open_memstream(&result, &len);
    for (size_t i = 0; i < sizeof FUNCTIONS / sizeof *FUNCTIONS; i++) {
        if (strcmp(call->fields[1], FUNCTIONS[i].name) == 0) {
            status = FUNCTIONS[i].function(call);
        }
    }
    fclose(call->result);
    pthread_mutex_lock(&mutex);
    join_finished();
    finished = call->message == NULL ? call : NULL;
    if (status == SYNAXIS_OK) {
        printf("%s\tOK%s\n", call->fields[0], result);
    } else {
        const char *name = status == SYNAXIS_REFUSED ? synaxis_error_code() : STATUS[status];
        printf("%s\t%s\t%s\n", call->fields[0], name, synaxis_error());
    }
    pthread_mutex_unlock(&mutex);
    free(result);
    return NULL;
}

static void begin(const char *line)
{
    size_t id = strtoul(line, NULL, 10);
    struct call *call = calloc(1, sizeof *call);
    char *rest = strndup(line, strcspn(line, "\n"));
    if (id >= CALLS_MAX || call == NULL || rest == NULL) {
        abort();
    }
    for (size_t i = 0; i < FIELDS_MAX; i++) {
        call->fields[i] = strsep(&rest, "\t");
    }
    call->header = (struct synaxis_header){"to", text(call, "header")};
    calls[id] = call;
    pthread_mutex_lock(&mutex);
    if (text(call, "handler") != NULL) {
        inboxes[number(call, "handler")] = call;
        pthread_cond_broadcast(&inbox_filled);
    } else if (pthread_create(&call->thread, NULL, run, call) != 0) {
        abort();
    }
    pthread_mutex_unlock(&mutex);
}

int main(void)
{
    char *line = NULL;
    size_t size = 0;
    setlinebuf(stdout);
    while (getline(&line, &size, stdin) > 0) {
        begin(line);
    }
    free(line);
    pthread_mutex_lock(&mutex);
    join_finished();
    pthread_mutex_unlock(&mutex);
    return 0;
}
