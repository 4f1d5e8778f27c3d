/* CACHE.LEASE: its options, ABANDON and RENEW (docs/internals/cache.md, "Filling a miss").
 *
 * Not here: who waits for a right (fill_right.c). */
#include "nodes/cache_node/doors/fill_right.h"
#include "nodes/cache_node/doors/gateway_tracking.h"
#include "nodes/doors/door.h"
#include "nodes/keyspace/host/node_execution.h"
#include "nodes/replicated/commands/service_commands.h"
#include "nodes/keyspace/routing/route_command.h"
#include "utils/limits.h"
#include "utils/number.h"

enum { FILL_MS = 5000 };

static bool right_words(struct call *c, struct right_words *o)
{
    const struct { const char *word; uint64_t *to, min, max; } words[] = {
        {"WAIT", &o->wait_ms, 0, LIMIT_WAIT_MS_MAX}, {"STALE", &o->stale_ms, 0, LIMIT_TTL_MS}, {"FILL", &o->fill_ms, 1, CACHE_FILL_MS_MAX}, {"ABANDON", &o->token, 0, UINT64_MAX}};
    o->renew = c->argc == 6 && slice_ieq(c->argv[2], "RENEW") && slice_ieq(c->argv[4], "FILL");
    if (o->renew && !arg_u64(c, c->argv[3], "RENEW", 0, UINT64_MAX, &o->token)) {
        return false;
    }
    for (uint32_t i = o->renew ? 4 : 2; i < c->argc; i += 2) {
        uint32_t k = 0;
        while (k < 4 && !slice_ieq(c->argv[i], words[k].word)) {
            k++;
        }
        if (k == 4 || i + 1 == c->argc || (k == 3 && c->argc != 4)) {
            call_error(c, "ERR", "syntax error: CACHE.LEASE key [WAIT ms] [STALE ms] [FILL ms], or CACHE.LEASE key ABANDON token, or CACHE.LEASE key RENEW token FILL ms");
            return false;
        }
        if (!arg_u64(c, c->argv[i + 1], words[k].word, words[k].min, words[k].max, words[k].to)) {
            return false;
        }
        o->abandon |= k == 3;
    }
    return true;
}

void right_abandon(struct node *n, slice_t key, uint64_t token)
{
    struct buf number = {0}, step = {0};
    number_append(&number, token);
    const slice_t argv[] = {SLICE_LIT("CACHE.LEASE"), key, SLICE_LIT("ABANDON"), buf_slice(&number)};
    struct engine_call e = {.cmd = engine_find_command(n, argv[0]), .argv = argv, .argc = 4};
    step_put_command(&step, 0, 0, argv, e.argc);
    engine_enqueue(n, &e, buf_slice(&step), cache_ask_new(n, 0, 0, true, NULL, 0), 0);
    buf_fini(&number);
    buf_fini(&step);
}

static bool answered_here(struct call *c, slice_t key)
{
    struct cache_item item;
    struct cache_place at = cache_place(c->n, key);
    if (!call_may_use_copy(c, key) || !cacher_hit(cache_here(c->n)->cacher, at, key, &item) || !item.exists || item.large) {
        return false;
    }
    eviction_key_used(c->n, key, true);
    struct buf value = {0};
    resp_bulk(&value, item.value);
    right_put_hit(c->n, c->reply, at.group, key, buf_slice(&value));
    buf_fini(&value);
    if (cache_conn(c->conn)->tracking) {
        track_hit(c, key);
    }
    return true;
}

static void handle_cache_lease(struct call *c)
{
    struct right_words o = {.fill_ms = FILL_MS};
    if (!cache_key_ok(c, c->argv[1]) || !right_words(c, &o)) {
        return;
    }
    if ((o.abandon || o.renew) && call_alone(c)) {
        engine_handle(c);
    } else if (!o.abandon && !o.renew && !answered_here(c, c->argv[1])) {
        right_join(c, &o);
    }
}

static const struct command ROWS[] = {
    {"CACHE.LEASE", -2, CMD_WRITE | CMD_BLOCKING | CMD_METRIC(CACHE_READ), handle_cache_lease, "cache",
     "Returns the value of a key. If the key is missing, one caller gets a lease to fill it with SET ... FILL, and the others can wait for the value.",
     "key [WAIT milliseconds] [STALE milliseconds] [FILL milliseconds] [ABANDON token] [RENEW token FILL milliseconds]", "0.3.0", FEATURE_ENGINE, PLAIN_NAMES(NAME_KEY, 1, 1, 1), fill_lease_command, TRAIT_OWN_HANDLER},
};
const struct command_table cmd_cache_lease_rows = COMMAND_TABLE(ROWS);
