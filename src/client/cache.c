/* Implements the cache functions of libsynaxis (synaxis.h). */
#include "client/client.h"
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

/* Reads the key, waiting while another caller fills it. If it is missing, *value stays NULL, and *token is the fill
 * token, or 0 if there is none, as when others have held the lease for the whole of the client's timeout. */
static enum synaxis_status lease(struct synaxis *client, const char *key, uint64_t *token, char **value, size_t *len)
{
    struct connection *c = connection_take(client);
    if (c == NULL) {
        return client_out_of_memory();
    }
    struct resp_value result, v;
    slice_t reply;
    struct words w = WORDS("CACHE.LEASE", key, "WAIT");
    words_number(&w, client->timeout_ms);
    enum synaxis_status status = connection_request(c, REQUEST_READ, 2 * client->timeout_ms, w.v, w.n, &reply);
    if (status == SYNAXIS_OK) {
        slice_t kind = resp_map_get(reply, "result", &result) ? result.str : SLICE_NONE;
        if (slice_ieq(kind, "hit") && resp_map_get(reply, "value", &v) && v.type == RT_BULK) {
            status = copy_out(v.str, value, len);
        } else if (slice_ieq(kind, "fill") && resp_map_get(reply, "token", &v) && v.type == RT_INT) {
            *token = (uint64_t)v.num;
        } else if (!slice_ieq(kind, "wait")) {
            status = client_bad_reply("CACHE.LEASE");
        }
    }
    connection_return(c);
    /* Only GET returns a value of more than 1 MiB, and a full cache has no room for a lease. */
    if (status == SYNAXIS_REFUSED && lacks_room()) {
        status = synaxis_cache_get(client, key, value, len);
        return status == SYNAXIS_NOT_FOUND ? SYNAXIS_OK : status;
    }
    return status;
}

/* Gives up a lease, so that the next caller need not wait for it to expire. */
static void abandon(struct synaxis *client, const char *key, uint64_t token)
{
    struct failure cause = *client_failure();
    struct words w = WORDS("CACHE.LEASE", key, "ABANDON");
    words_number(&w, token);
    client_request(client, REQUEST_IDEMPOTENT, w.v, w.n);
    *client_failure() = cause;
}

/* Stores a loaded value. It fails only for a reason that the application must correct, such as a missing permission. */
static enum synaxis_status fill(struct synaxis *client, const char *key, slice_t value, uint64_t ttl_ms, uint64_t token)
{
    struct words w = {.n = 0};
    words_set(&w, key, value, ttl_ms);
    words_add(&w, "FILL");
    words_number(&w, token);
    enum synaxis_status status = client_request(client, REQUEST_IDEMPOTENT, w.v, w.n);
    if (status == SYNAXIS_OK || status == SYNAXIS_UNAVAILABLE || status == SYNAXIS_UNKNOWN ||
        client_failed_with("STALEFILL")) {
        return SYNAXIS_OK;
    }
    abandon(client, key, token);
    return lacks_room() ? SYNAXIS_OK : status;
}

enum synaxis_status synaxis_cache_get_or_fill(struct synaxis *client, const char *key, uint64_t ttl_ms,
                                              synaxis_loader *load, void *arg, char **value, size_t *len)
{
    uint64_t token = 0;
    enum synaxis_status status = begin_read(client, key, value, len);
    if (status == SYNAXIS_OK) {
        status =
            load != NULL ? lease(client, key, &token, value, len) : client_fail(SYNAXIS_INVALID, "the loader is NULL");
    }
    if (status != SYNAXIS_OK || *value != NULL) {
        return status;
    }
    size_t loaded_len = SIZE_MAX;
    char *loaded = load(key, &loaded_len, arg);
    token = client->pid == getpid() ? token : 0; /* A child that the loader has forked has no connections. */
    if (loaded == NULL) {
        if (token != 0) {
            abandon(client, key, token);
        }
        return client_fail(SYNAXIS_LOAD_FAILED, "the loader returned no value");
    }
    slice_t bytes = slice_of(loaded, loaded_len != SIZE_MAX ? loaded_len : strlen(loaded));
    status = token != 0 ? fill(client, key, bytes, ttl_ms, token) : SYNAXIS_OK;
    status = status == SYNAXIS_OK ? copy_out(bytes, value, len) : status;
    free(loaded);
    return status;
}
