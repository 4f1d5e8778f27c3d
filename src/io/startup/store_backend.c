/* Opens a data directory or a Redis namespace as the backend of the node's store (store_backend.h). */
#include "io/startup/store_backend.h"

#include "io/offline/archive_standby.h"
#include "io/files_posix.h"
#include "io/redis_store/redis_link.h"
#include "io/redis_store/redis_witness.h"
#include "storage/embedded/embedded.h"
#include "storage/redis/redis_files.h"

#include <stdio.h>

static const enum redis_retry_policy RETRY_POLICY_IN_PHASE[] = {
    [BACKEND_TOOL] = REDIS_RETRY_LIMITED,
    [BACKEND_STARTING] = REDIS_RETRY_WHILE_RESPONSIVE,
    [BACKEND_RUNNING] = REDIS_RETRY_FOREVER,
    [BACKEND_STOPPING] = REDIS_RETRY_NEVER,
};

bool store_backend_is_directory(const struct config *c)
{
    return strcmp(config_text(c, SETTING_STATE_STORE), "redis") != 0;
}

void store_backend_check(const struct config *c, struct buf *error)
{
    struct redis_url url;
    struct buf why = {0};
    const char *text = config_text(c, SETTING_REDIS_URL);
    bool used = !store_backend_is_directory(c) && text[0] != '\0';
    if (used && !redis_url_parse(text, &url, &why)) {
        buf_printf(error, "%s%.*s", error->len > 0 ? "\n" : "", (int)why.len, (const char *)why.ptr);
    } else if (used && c->action == CONFIG_CHECK && !redis_link_check_tls_files(&url, &why)) {
        /* A start reports this when it opens the store. */
        buf_printf(error, "%sREDIS_URL: %.*s", error->len > 0 ? "\n" : "", (int)why.len, (const char *)why.ptr);
    }
    explicit_bzero(&url, sizeof url);
    buf_fini(&why);
}

static enum store_status open_redis(struct config *c, uint64_t token, struct store_backend *out, struct buf *error)
{
    struct redis_url url;
    if (!redis_url_parse(config_text(c, SETTING_REDIS_URL), &url, error)) {
        return STORE_MISMATCH;
    }
    const char *name = config_self(c)->name;
    struct redis_files_options o = {.prefix = slice_str(url.prefix), .node_name = slice_str(name), .token = token};
    snprintf(out->description, sizeof out->description, url.port == 0 ? "Redis at %s" : "Redis at %s:%u", url.host,
             url.port);
    o.starting = out->phase == BACKEND_STARTING;
    o.must_be_unused = out->phase == BACKEND_TOOL;
    if (o.starting && redis_witness_open(config_text(c, SETTING_DATA_DIR), name, &out->witness) == 0) {
        o.witness = &out->witness;
    }
    redis_link_open(&url, name, &out->link);
    redis_link_set_retry_policy(&out->link, RETRY_POLICY_IN_PHASE[out->phase]);
    size_t before = error->len;
    enum store_status st = redis_files_open(&out->link, &o, &out->files, &c->warnings, error);
    if (st != STORE_OK) {
        struct buf text = {0};
        buf_printf(&text, "%s: %.*s", out->description, (int)(error->len - before), (const char *)error->ptr + before);
        error->len = before;
        buf_append_slice(error, buf_slice(&text));
        buf_fini(&text);
        redis_link_close(&out->link);
        redis_witness_close(&out->witness);
    }
    explicit_bzero(&url, sizeof url);
    return st;
}

void store_backend_init(struct store_backend *out, enum store_backend_phase phase)
{
    *out = (struct store_backend){.phase = phase};
    out->location = embedded_location(&out->files);
}

enum store_status store_backend_open(struct config *c, uint64_t token, enum store_backend_phase phase,
                                     struct store_backend *out, struct buf *error)
{
    store_backend_init(out, phase);
    if (phase == BACKEND_STARTING && standby_owns(config_text(c, SETTING_DATA_DIR))) {
        buf_printf(error, "%s belongs to a standby: run synaxis promote first, or empty it to give the standby up",
                   config_text(c, SETTING_DATA_DIR));
        return STORE_MISMATCH;
    }
    if (!store_backend_is_directory(c)) {
        return open_redis(c, token, out, error);
    }
    const char *dir = config_text(c, SETTING_DATA_DIR);
    snprintf(out->description, sizeof out->description, "%s", dir);
    return files_posix_open(dir, &out->files, error);
}

void store_backend_set_phase(struct store_backend *p, enum store_backend_phase phase)
{
    if (p->link.ctx != NULL) {
        redis_link_set_retry_policy(&p->link, RETRY_POLICY_IN_PHASE[phase]);
    }
    if (p->link.ctx != NULL && (phase == BACKEND_STARTING) != (p->phase == BACKEND_STARTING)) {
        redis_files_set_starting(&p->files, phase == BACKEND_STARTING);
    }
    p->phase = phase;
}

uint64_t store_backend_current_call(const struct store_backend *p, unsigned lane)
{
    return redis_files_current_call(&p->files, lane);
}

void store_backend_last_error(struct store_backend *p, unsigned lane, char *out, size_t size)
{
    redis_link_last_error(&p->link, lane, out, size);
}

void store_backend_close(struct store_backend *p)
{
    if (p->link.ctx == NULL) {
        files_posix_close(&p->files);
    } else {
        redis_files_close(&p->files);
        redis_link_close(&p->link);
        redis_witness_close(&p->witness);
    }
}
