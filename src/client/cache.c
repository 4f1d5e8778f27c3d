/* Implements the cache functions of libsynaxis (synaxis.h). */
#include "client/client.h"
#include "client/system.h"
#include "communication/resp_values.h"

#include <stdlib.h>
#include <unistd.h>

/* Checks the arguments of a read, and clears its outputs. */
static enum synaxis_status begin_read(const struct synaxis *client, const char *key, char **value, size_t *len)
{
    if (value == NULL) {
        return client_fail(SYNAXIS_INVALID, "the pointer for the value is NULL");
    }
    *value = NULL;
    if (len != NULL) {
        *len = 0;
    }
    return client_check(client, key, "key");
}

static enum synaxis_status copy_out(slice_t bytes, char **value, size_t *len)
{
    *value = malloc(bytes.len + 1);
    if (*value == NULL) {
        return client_out_of_memory();
    }
    memcpy(*value, bytes.ptr, bytes.len);
    (*value)[bytes.len] = '\0';
    if (len != NULL) {
        *len = bytes.len;
    }
    return SYNAXIS_OK;
}

static void words_set(struct words *w, const char *key, slice_t value, uint64_t ttl_ms)
{
    *w = WORDS("SET", key);
    words_bytes(w, value);
    words_option(w, "PX", ttl_ms);
}

enum synaxis_status synaxis_cache_set(struct synaxis *client, const char *key, const void *value, size_t len,
                                      const struct synaxis_set_options *options)
{
    enum synaxis_status status = client_check(client, key, "key");
    if (status != SYNAXIS_OK) {
        return status;
    }
    if (value == NULL && len > 0) {
        return client_fail(SYNAXIS_INVALID, "the value is NULL");
    }
    struct words w = {.n = 0};
    words_set(&w, key, slice_of(value, len), options != NULL ? options->ttl_ms : 0);
    status = lock_add_fence(&w, options != NULL ? options->fence : NULL);
    return status == SYNAXIS_OK ? client_write_key(client, &w) : status;
}

enum synaxis_status synaxis_cache_delete(struct synaxis *client, const char *key)
{
    enum synaxis_status status = client_check(client, key, "key");
    if (status != SYNAXIS_OK) {
        return status;
    }
    return client_write_key(client, &(struct words){.v = {SLICE_LIT("DEL"), slice_str(key)}, .n = 2});
}

enum synaxis_status synaxis_cache_get(struct synaxis *client, const char *key, char **value, size_t *len)
{
    enum synaxis_status status = begin_read(client, key, value, len);
    if (status != SYNAXIS_OK) {
        return status;
    }
    struct connection *c = connection_take(client);
    if (c == NULL) {
        return client_out_of_memory();
    }
    slice_t argv[] = {SLICE_LIT("GET"), slice_str(key)}, reply;
    status = connection_request(c, REQUEST_READ, client->timeout_ms, argv, 2, &reply);
    if (status == SYNAXIS_OK) {
        struct resp_value v = resp_first_value(reply);
        status = v.type == RT_BULK   ? copy_out(v.str, value, len)
                 : v.type == RT_NULL ? client_fail(SYNAXIS_NOT_FOUND, "the key does not exist")
                                     : client_bad_reply("GET");
    }
    connection_return(c);
    return status;
}

/* Returns true if the latest request has failed because the cache is full, or the value is too large for it. */
static bool lacks_room(void)
{
    return client_failed_with("LIMIT") || client_failed_with("OOM") || client_failed_with("FULL");
}

/* docs/internals/cache.md, "Fills in the libraries", explains these durations and which calls may share a load. */
enum { LEASE_MS = 5000, SECOND_LEASE_MS = 8000, LATER_LEASE_MS = 1, EXPIRING_MS = 1000 };
enum { POLL_MS = 500, RENEW_MS = 1500, LOAD_MS_MAX = 60000, PROBE_MS = 1000, PROBE_PAUSE_MS = 2000 };

/* A call of synaxis_cache_get_or_fill(). It is on the heap, because a loader may end its thread. */
struct fill_call {
    struct synaxis *client;
    pthread_t thread;
    uint64_t number, token, fill_ms;
    bool is_leased_elsewhere, is_nested;

    struct list link;       /* The client's mutex guards this field and those below. */
    uint64_t load_until_ms; /* While the call loads, others wait for it until this time. Otherwise it is 0. */
    uint64_t covers;        /* The calls up to this number may use its load. */
    bool is_unrenewable, has_outcome;
    enum synaxis_status status;
    struct failure failure;
    char *value;
    size_t len;
    char key[];
};

/* Reads the key, waiting up to wait_ms while another caller fills it. If it is missing, *value stays NULL, and the call
 * may have a token. */
static enum synaxis_status lease(struct fill_call *call, uint64_t wait_ms, uint64_t timeout_ms, char **value,
                                 size_t *len)
{
    struct connection *c = connection_take(call->client);
    if (c == NULL) {
        return client_out_of_memory();
    }
    struct resp_value v;
    slice_t reply;
    struct words w = WORDS("CACHE.LEASE", call->key);
    words_option(&w, "WAIT", wait_ms);
    words_option(&w, "FILL", wait_ms > 0 ? call->fill_ms : 0);
    enum synaxis_status status = connection_request(c, REQUEST_READ, timeout_ms + wait_ms, w.v, w.n, &reply);
    if (status == SYNAXIS_OK) {
        if (resp_map_get(reply, "value", &v) && v.type == RT_BULK) {
            status = copy_out(v.str, value, len);
        } else if (resp_map_get(reply, "token", &v) && v.type == RT_INT) {
            call->token = (uint64_t)v.num;
        } else if (resp_map_get(reply, "wait_ms", &v) && v.type == RT_INT) {
            call->is_leased_elsewhere = true;
            call->fill_ms = v.num > LEASE_MS && v.num <= SECOND_LEASE_MS ? LATER_LEASE_MS : call->fill_ms;
            call->fill_ms = v.num > LATER_LEASE_MS && v.num <= EXPIRING_MS ? SECOND_LEASE_MS : call->fill_ms;
        } else {
            status = client_bad_reply("CACHE.LEASE");
        }
    }
    connection_return(c);
    /* Only GET returns a value of more than 1 MiB, and a full cache has no room for a lease. */
    if (status == SYNAXIS_REFUSED && lacks_room()) {
        status = synaxis_cache_get(call->client, call->key, value, len);
        return status == SYNAXIS_NOT_FOUND ? SYNAXIS_OK : status;
    }
    return status;
}

/* Calls lease(). During an outage, calls with `fallback` try the cluster briefly and rarely. */
static enum synaxis_status lease_or_skip(struct fill_call *call, bool fallback, uint64_t wait_ms, char **value,
                                         size_t *len)
{
    struct synaxis *client = call->client;
    call->is_leased_elsewhere = false;
    pthread_mutex_lock(&client->mutex);
    bool in_outage = fallback && client->fill_probe_at_ms != 0;
    bool skips = in_outage && now_ms() < client->fill_probe_at_ms;
    if (in_outage && !skips) {
        client->fill_probe_at_ms = now_ms() + PROBE_MS + PROBE_PAUSE_MS;
    }
    pthread_mutex_unlock(&client->mutex);
    if (skips) {
        return client_fail(SYNAXIS_UNAVAILABLE, "the cluster was unavailable at the latest attempt");
    }
    uint64_t timeout_ms = in_outage && client->timeout_ms > PROBE_MS ? PROBE_MS : client->timeout_ms;
    enum synaxis_status status = lease(call, wait_ms, timeout_ms, value, len);
    if (status == SYNAXIS_OK || (status == SYNAXIS_UNAVAILABLE && fallback)) {
        pthread_mutex_lock(&client->mutex);
        client->fill_probe_at_ms = status == SYNAXIS_OK ? 0 : now_ms() + PROBE_PAUSE_MS;
        pthread_mutex_unlock(&client->mutex);
    }
    return status;
}

/* Sends ABANDON or RENEW, and keeps the thread's latest failure. Returns SYNAXIS_NOT_FOUND if the call has no lease. */
static enum synaxis_status update_lease(const struct fill_call *call, const char *action, uint64_t fill_ms)
{
    struct connection *c = call->token != 0 ? connection_take(call->client) : NULL;
    if (c == NULL) {
        return SYNAXIS_NOT_FOUND;
    }
    struct failure cause = *client_failure();
    slice_t reply;
    struct words w = WORDS("CACHE.LEASE", call->key);
    words_option(&w, action, call->token);
    words_option(&w, "FILL", fill_ms);
    enum synaxis_status status = connection_request(c, REQUEST_READ, LEASE_MS - RENEW_MS, w.v, w.n, &reply);
    status = status == SYNAXIS_OK && !slice_eq(reply, SLICE_LIT(":1\r\n")) ? SYNAXIS_NOT_FOUND : status;
    connection_return(c);
    *client_failure() = cause;
    return status;
}

/* Waits, with the client's mutex, until any load ends. Returns false at the deadline. */
static bool wait_for_loads(struct synaxis *client, uint64_t deadline_ms)
{
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    uint64_t ns = (uint64_t)t.tv_nsec + time_until(deadline_ms) * 1000000;
    t = (struct timespec){.tv_sec = t.tv_sec + (time_t)(ns / 1000000000), .tv_nsec = (long)(ns % 1000000000)};
    return pthread_cond_clockwait(&client->load_ended, &client->mutex, CLOCK_MONOTONIC, &t) == 0;
}

static void *renew_while_loading(void *arg)
{
    struct fill_call *call = arg;
    enum synaxis_status status = SYNAXIS_OK;
    uint64_t due_ms = now_ms() + RENEW_MS;
    pthread_mutex_lock(&call->client->mutex);
    while (due_ms < call->load_until_ms && (status == SYNAXIS_OK || status == SYNAXIS_UNAVAILABLE)) {
        if (!wait_for_loads(call->client, due_ms)) {
            pthread_mutex_unlock(&call->client->mutex);
            due_ms = now_ms() + RENEW_MS;
            status = update_lease(call, "RENEW", LEASE_MS);
            pthread_mutex_lock(&call->client->mutex);
        }
    }
    call->is_unrenewable = status == SYNAXIS_REFUSED || status == SYNAXIS_DENIED;
    pthread_mutex_unlock(&call->client->mutex);
    return NULL;
}

/* Stores a loaded value, or gives up the lease. It fails only if the loader has failed, or for a reason that the
 * application must correct, such as a missing permission. Sets *is_current if the lease was still valid. */
static enum synaxis_status fill(const struct fill_call *call, const slice_t *value, uint64_t ttl_ms, bool *is_current)
{
    enum synaxis_status status =
        value != NULL ? SYNAXIS_OK : client_fail(SYNAXIS_LOAD_FAILED, "the loader returned no value");
    if (value != NULL && call->token != 0) {
        struct words w = {.n = 0};
        words_set(&w, call->key, *value, ttl_ms);
        words_option(&w, "FILL", call->token);
        status = client_request(call->client, REQUEST_IDEMPOTENT, w.v, w.n);
        *is_current = status == SYNAXIS_OK;
        if (*is_current || status == SYNAXIS_UNAVAILABLE || status == SYNAXIS_UNKNOWN ||
            client_failed_with("STALEFILL")) {
            return SYNAXIS_OK;
        }
    }
    *is_current = update_lease(call, "ABANDON", 0) == SYNAXIS_OK;
    return lacks_room() ? SYNAXIS_OK : status;
}

static void set_outcome(struct fill_call *call, enum synaxis_status status, slice_t value)
{
    if (!call->has_outcome) {
        call->status = status == SYNAXIS_OK ? copy_out(value, &call->value, &call->len) : status;
        call->failure = *client_failure();
        call->has_outcome = true;
    }
}

/* Runs the loader, and gives its outcome to this call and to the others that may use it. */
static void run_load(struct fill_call *call, uint64_t ttl_ms, synaxis_loader *load, void *arg)
{
    struct synaxis *client = call->client;
    pthread_t renewer;
    client_retain(client); /* The renewer outlives a loader that ends its thread. */
    bool renews = call->token != 0 && thread_start_without_signals(&renewer, renew_while_loading, call);
    bool is_current = false;
    size_t len = SIZE_MAX;
    char *loaded = load(call->key, &len, arg);
    slice_t bytes = loaded != NULL ? slice_of(loaded, len != SIZE_MAX ? len : strlen(loaded)) : SLICE_NONE;
    if (client_is_inherited(client)) { /* A child of the loader has no connections and no other threads. */
        call->token = 0;
        set_outcome(call, fill(call, loaded != NULL ? &bytes : NULL, ttl_ms, &is_current), bytes);
        free(loaded);
        return;
    }
    pthread_mutex_lock(&client->mutex);
    uint64_t begun = client->fill_calls_begun;
    pthread_mutex_unlock(&client->mutex);
    enum synaxis_status status = fill(call, loaded != NULL ? &bytes : NULL, ttl_ms, &is_current);
    pthread_mutex_lock(&client->mutex);
    set_outcome(call, status, bytes);
    list_each (it, &client->fill_calls) {
        struct fill_call *other = CONTAINER_OF(it, struct fill_call, link);
        if (!call->is_nested && other->load_until_ms == 0 && other->number <= (is_current ? begun : call->covers) &&
            strcmp(other->key, call->key) == 0) {
            set_outcome(other, status, bytes);
        }
    }
    call->load_until_ms = 0;
    pthread_cond_broadcast(&client->load_ended);
    pthread_mutex_unlock(&client->mutex);
    if (renews) {
        pthread_join(renewer, NULL);
    }
    synaxis_close(client);
    free(loaded);
}

/* Returns true if the call should wait for another thread's load. It needs the client's mutex, and sets is_nested. */
static bool can_join(struct fill_call *call)
{
    bool found = false;
    list_each (it, &call->client->fill_calls) {
        const struct fill_call *other = CONTAINER_OF(it, struct fill_call, link);
        if (other->load_until_ms != 0 && now_ms() < other->load_until_ms && strcmp(other->key, call->key) == 0) {
            call->is_nested |= pthread_equal(other->thread, call->thread) != 0;
            found |= call->number <= other->covers || call->token == 0 || other->is_unrenewable;
        }
    }
    return found && !call->is_nested;
}

/* Waits a while for another thread's load, and returns whether the call has an outcome. */
static bool join_load(struct fill_call *call)
{
    update_lease(call, "ABANDON", 0);
    call->token = 0;
    uint64_t deadline_ms = now_ms() + LEASE_MS;
    pthread_mutex_lock(&call->client->mutex);
    while (!call->has_outcome && can_join(call) && wait_for_loads(call->client, deadline_ms)) {
    }
    bool has_outcome = call->has_outcome;
    pthread_mutex_unlock(&call->client->mutex);
    return has_outcome;
}

static enum synaxis_status read_or_load(struct fill_call *call, const struct synaxis_fill_options *o,
                                        synaxis_loader *load, void *arg, char **value, size_t *len)
{
    struct synaxis *client = call->client;
    enum synaxis_status status = SYNAXIS_OK;
    for (uint64_t wait_ms = 0, deadline_ms = 0;;) {
        deadline_ms = wait_ms == 0 ? now_ms() + client->timeout_ms : deadline_ms;
        status = status == SYNAXIS_OK ? lease_or_skip(call, o->fallback, wait_ms, value, len) : status;
        if (*value != NULL || (status != SYNAXIS_OK && !(status == SYNAXIS_UNAVAILABLE && o->fallback))) {
            return status;
        }
        uint64_t left_ms = call->is_leased_elsewhere ? time_until(deadline_ms) : 0;
        pthread_mutex_lock(&client->mutex);
        bool joins = call->has_outcome || can_join(call), loads = !joins && (left_ms == 0 || call->is_nested);
        call->load_until_ms = loads ? now_ms() + LOAD_MS_MAX : 0;
        call->covers = client->fill_calls_begun;
        pthread_mutex_unlock(&client->mutex);
        if (loads) {
            run_load(call, o->ttl_ms, load, arg);
        }
        if (loads || (joins && join_load(call))) {
            *client_failure() = call->failure;
            return call->status == SYNAXIS_OK ? copy_out(slice_of(call->value, call->len), value, len) : call->status;
        }
        wait_ms = joins ? 0 : left_ms < POLL_MS ? left_ms : POLL_MS;
    }
}

enum synaxis_status synaxis_cache_get_or_fill_with(struct synaxis *client, const char *key,
                                                   const struct synaxis_fill_options *options, synaxis_loader *load,
                                                   void *arg, char **value, size_t *len)
{
    enum synaxis_status status = begin_read(client, key, value, len);
    if (status != SYNAXIS_OK || load == NULL) {
        return status != SYNAXIS_OK ? status : client_fail(SYNAXIS_INVALID, "the loader is NULL");
    }
    struct fill_call *call = malloc(sizeof *call + strlen(key) + 1);
    if (call == NULL) {
        return client_out_of_memory();
    }
    *call = (struct fill_call){.client = client, .thread = pthread_self(), .fill_ms = SECOND_LEASE_MS};
    memcpy(call->key, key, strlen(key) + 1);
    pthread_mutex_lock(&client->mutex);
    call->number = ++client->fill_calls_begun;
    list_push_back(&client->fill_calls, &call->link);
    pthread_mutex_unlock(&client->mutex);
    status = read_or_load(call, options != NULL ? options : &(struct synaxis_fill_options){0}, load, arg, value, len);
    if (!client_is_inherited(client)) {
        pthread_mutex_lock(&client->mutex);
        list_remove(&call->link);
        pthread_mutex_unlock(&client->mutex);
    }
    free(call->value);
    free(call);
    return status;
}

enum synaxis_status synaxis_cache_get_or_fill(struct synaxis *client, const char *key, uint64_t ttl_ms,
                                              synaxis_loader *load, void *arg, char **value, size_t *len)
{
    struct synaxis_fill_options options = {.ttl_ms = ttl_ms};
    return synaxis_cache_get_or_fill_with(client, key, &options, load, arg, value, len);
}
