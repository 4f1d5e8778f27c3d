/* CACHE.FLUSH: this node's dirty lines go to memory; the answer comes when they are there. */
#include "nodes/cache_node/doors/cache_door.h"

enum { LOOK_MS = 2 };

struct cache_flush {
    struct parked_call call;
    uint64_t mark, until_ms;
};
static const struct parked_kind FLUSH = {.size = sizeof(struct cache_flush)};

static void handle_cache_flush(struct call *c)
{
    struct node *n = c->n;
    if (cacher_flush_all(cache_here(n)->cacher)) {
        resp_simple(c->reply, "OK");
        return;
    }
    struct cache_flush *f = call_park(c, &FLUSH, &cache_doors(n)->flushes);
    f->mark = cacher_flush_mark(cache_here(n)->cacher);
    f->until_ms = n->now_ms + n->opt.request_timeout_ms;
    doors_wake(n, n->now_ms + LOOK_MS);
}

void cache_flushes_timers(struct node *n)
{
    list_each_safe(it, &cache_doors(n)->flushes) {
        struct cache_flush *f = CONTAINER_OF(it, struct cache_flush, call.link);
        bool done = cacher_flushed(cache_here(n)->cacher, f->mark);
        if (!done && n->now_ms < busy_extended_ms(n, f->until_ms, n->opt.request_timeout_ms)) {
            doors_wake(n, n->now_ms + LOOK_MS);
            continue;
        }
        struct buf b = {0};
        if (done) {
            resp_simple(&b, "OK");
        } else {
            route_no_leader(n, &b);
        }
        parked_call_reply(n, &f->call, buf_slice(&b));
        buf_fini(&b);
    }
}

static const struct command ROWS[] = {
    {"CACHE.FLUSH", 1, CMD_WRITE | CMD_ALONE | CMD_METRIC(CACHE_WRITE), handle_cache_flush, "cache", "Replicates this node's unflushed writes, and replies when that is done.", "", "0.3.0", FEATURE_ENGINE, NO_NAMES},
};
const struct command_table cmd_cache_flush_rows = COMMAND_TABLE(ROWS);
