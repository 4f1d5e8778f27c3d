/* CACHE.LEASE: words, options, and the entries of a right's end, by its fill or by ABANDON (docs/internals/cache.md, "Filling a miss").
 *
 * Not here: who waits for a right (fill_right.c). */
#include "nodes/cache_node/doors/fill_right.h"
#include "nodes/doors/door.h"

#include "utils/limits.h"

#include <stdlib.h>

enum { FILL_MS = 5000 };

static bool right_words(struct call *c, struct right_words *o)
{
    const struct { const char *word; uint64_t *to, min, max; } words[] = {
        {"WAIT", &o->wait_ms, 0, LIMIT_WAIT_MS_MAX}, {"STALE", &o->stale_ms, 0, LIMIT_TTL_MS}, {"FILL", &o->fill_ms, 1, CACHE_FILL_MS_MAX}, {"ABANDON", &o->token, 0, UINT64_MAX}};
    for (uint32_t i = 2; i < c->argc; i += 2) {
        uint32_t k = 0;
        while (k < 4 && !slice_ieq(c->argv[i], words[k].word)) {
            k++;
        }
        if (k == 4 || i + 1 == c->argc || (k == 3 && c->argc != 4)) {
            call_error(c, "ERR", "syntax error: CACHE.LEASE key [WAIT ms] [STALE ms] [FILL ms], or CACHE.LEASE key ABANDON token");
            return false;
        }
        if (!arg_u64(c, c->argv[i + 1], words[k].word, words[k].min, words[k].max, words[k].to)) {
            return false;
        }
        o->abandon |= k == 3;
    }
    return true;
}

void right_put_fill(struct buf *out, enum cache_multi multi, uint64_t wall_ms, slice_t key, uint64_t token, slice_t op)
{
    struct buf o = {0};
    buf_put_u64(&o, token);
    buf_append_slice(&o, op);
    buf_put_u8(out, (uint8_t)multi);
    buf_put_u64(out, wall_ms);
    buf_put_u32(out, 1);
    cache_put_op(out, key, buf_slice(&o));
    buf_fini(&o);
}

void right_submit_fill(struct call *c, enum cache_multi multi, uint64_t token, slice_t op)
{
    if (!call_alone(c)) {
        return;
    }
    struct request *r = call_request(c, cache_group(c->n, c->argv[1]), REQUEST_WRITE, false);
    r->done = cache_done_atomic;
    buf_put_u8(&r->payload, SERVICE_CACHE);
    cache_put_head(&r->payload, CACHE_ENTRY_ATOMIC, request_id_of(c->n, r), request_low(c->n, r->group, false));
    right_put_fill(&r->payload, multi, c->n->wall_ms, c->argv[1], token, op);
    call_submit(c, r);
}

static bool answered_here(struct call *c, slice_t key)
{
    struct cache_item item;
    struct cache_place at = cache_place(c->n, key);
    if (!cacher_hit(cache_here(c->n)->cacher, at, key, &item) || !item.exists || item.large) {
        return false;
    }
    struct buf value = {0};
    resp_bulk(&value, item.value);
    right_put_hit(c->n, c->reply, at.group, key, buf_slice(&value));
    buf_fini(&value);
    if (track_wants(c->conn)) {
        track_read(c->n, c->conn, key);
    }
    return true;
}

static void handle_cache_lease(struct call *c)
{
    struct right_words o = {.fill_ms = FILL_MS};
    if (!cache_key_ok(c, c->argv[1]) || !right_words(c, &o)) {
        return;
    }
    if (o.abandon) {
        right_submit_fill(c, CACHE_MULTI_ABANDON, o.token, SLICE_NONE);
        return;
    }
    if (!answered_here(c, c->argv[1])) {
        right_join(c, &o);
    }
}

static const struct command ROWS[] = {
    {"CACHE.LEASE", -2, CMD_WRITE | CMD_BLOCKING | CMD_METRIC(CACHE_READ), handle_cache_lease, "cache",
     "Returns a value; of a key that is missing it gives one caller the right to fill it, with SET ... FILL, and lets the others wait.",
     "key [WAIT milliseconds] [STALE milliseconds] [FILL milliseconds] [ABANDON token]", "0.3.0", PLAIN_NAMES(NAME_KEY, 1, 1, 1)},
};
const struct command_table cmd_cache_lease_rows = COMMAND_TABLE(ROWS);
