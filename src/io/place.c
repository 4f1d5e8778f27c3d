/* See place.h. */
#include "io/place.h"

#include "io/files_posix.h"
#include "io/redis_link.h"
#include "io/redis_witness.h"
#include "storage/embedded/embedded.h"
#include "storage/redis/redis_files.h"

#include <stdio.h>

static const enum redis_patience PATIENCE_IN_PHASE[] = {
    [PLACE_TOOL] = PATIENCE_LIMITED,
    [PLACE_STARTING] = PATIENCE_WHILE_ANSWERING,
    [PLACE_RUNNING] = PATIENCE_UNLIMITED,
    [PLACE_STOPPING] = PATIENCE_NONE,
};

bool place_is_directory(const struct config *c)
{
    return strcmp(config_text(c, SETTING_STATE_STORE), "redis") != 0;
}

void place_check(const struct config *c, struct buf *error)
{
    struct redis_url url;
    struct buf why = {0};
    const char *text = config_text(c, SETTING_REDIS_URL);
    if (!place_is_directory(c) && text[0] != '\0' && !redis_url_parse(text, &url, &why)) {
        buf_printf(error, "%s%.*s", error->len > 0 ? "\n" : "", (int)why.len, (const char *)why.ptr);
    }
    explicit_bzero(&url, sizeof url);
    buf_fini(&why);
}

static enum store_status open_redis(struct config *c, uint64_t token, struct place *out, struct buf *error)
{
    struct redis_url url;
    if (!redis_url_parse(config_text(c, SETTING_REDIS_URL), &url, error)) {
        return STORE_MISMATCH;
    }
    const char *name = config_self(c)->name;
    struct redis_files_options o = {.prefix = slice_str(url.prefix), .node_name = slice_str(name), .token = token};
    snprintf(out->text, sizeof out->text, url.port == 0 ? "Redis at %s" : "Redis at %s:%u", url.host, url.port);
    o.starting = out->phase == PLACE_STARTING;
    if (o.starting && redis_witness_open(config_text(c, SETTING_DATA_DIR), name, &out->witness) == 0) {
        o.witness = &out->witness;
    }
    redis_link_open(&url, name, &out->link);
    redis_link_set_patience(&out->link, PATIENCE_IN_PHASE[out->phase]);
    size_t before = error->len;
    enum store_status st = redis_files_open(&out->link, &o, &out->files, &c->warnings, error);
    if (st != STORE_OK) {
        struct buf text = {0};
        buf_printf(&text, "%s: %.*s", out->text, (int)(error->len - before), (const char *)error->ptr + before);
        error->len = before;
        buf_append_slice(error, buf_slice(&text));
        buf_fini(&text);
        redis_link_close(&out->link);
        redis_witness_close(&out->witness);
    }
    explicit_bzero(&url, sizeof url);
    return st;
}

enum store_status place_open(struct config *c, uint64_t token, enum place_phase phase, struct place *out,
                             struct buf *error)
{
    *out = (struct place){.phase = phase};
    out->store = embedded_place(&out->files);
    if (!place_is_directory(c)) {
        return open_redis(c, token, out, error);
    }
    const char *dir = config_text(c, SETTING_DATA_DIR);
    snprintf(out->text, sizeof out->text, "%s", dir);
    return files_posix_open(dir, &out->files, error);
}

void place_set_phase(struct place *p, enum place_phase phase)
{
    if (p->link.ctx != NULL) {
        redis_link_set_patience(&p->link, PATIENCE_IN_PHASE[phase]);
    }
    if (p->link.ctx != NULL && (phase == PLACE_STARTING) != (p->phase == PLACE_STARTING)) {
        redis_files_set_starting(&p->files, phase == PLACE_STARTING);
    }
    p->phase = phase;
}

uint64_t place_current_call(const struct place *p, unsigned lane)
{
    return redis_files_current_call(&p->files, lane);
}

void place_trouble(struct place *p, unsigned lane, char *out, size_t size)
{
    redis_link_trouble(&p->link, lane, out, size);
}

void place_close(struct place *p)
{
    if (p->link.ctx == NULL) {
        files_posix_close(&p->files);
    } else {
        redis_files_close(&p->files);
        redis_link_close(&p->link);
        redis_witness_close(&p->witness);
    }
}
