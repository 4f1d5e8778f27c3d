/* The CACHE.* commands, a GET that hits, and commands of several keys that are done key by key. */
#include "nodes/cache_node/doors/cache_door.h"

#include "nodes/cache_node/doors/gateway_tracking.h"
#include "nodes/keyspace/routing/deferred_reads.h"

bool cache_get_hit(struct call *c)
{
    struct cache_item item;
    node_stay_awake(c->n);
    if (!call_may_use_copy(c, c->argv[1]) || !cacher_hit(cache_here(c->n)->cacher, call_place(c), c->argv[1], &item) || item.large || !doors_turn_has_room(c->n, item.value.len)) {
        return false;
    }
    if (item.exists) {
        eviction_key_used(c->n, c->argv[1], true);
    }
    struct buf *out = call_output(c);
    if (item.exists && out != NULL) {
        size_t from = out->len;
        resp_bulk(out, item.value);
        call_written(c, from);
    } else if (item.exists) {
        resp_bulk(c->reply, item.value);
    } else if (item.other) {
        return false; /* it is refused */
    } else {
        resp_null(c->reply);
    }
    c->n->counters.total[item.exists ? COUNTER_KEY_HITS : COUNTER_KEY_MISSES]++;
    if (cache_conn(c->conn)->tracking) {
        track_hit(c, c->argv[1]);
    }
    return true;
}

void cache_each_key(struct call *c, enum cache_join_kind kind, const char *each)
{
    uint32_t step = kind == JOIN_OK ? 2 : 1;
    if (cache_many(c, kind, each, step == 2) || (!(c->cmd->flags & CMD_WRITE) && !cache_may_read_parts(c, c->argv + 1, c->argc - 1))) {
        return;
    }
    struct cache_join *j = cache_join_new(c, kind, (c->argc - 1) / step);
    for (uint32_t i = 1; i < c->argc; i += step) {
        const slice_t argv[] = {slice_str(each), c->argv[i], c->argv[i + step - 1]};
        cache_submit(c, argv, step + 1, j, (i - 1) / step);
    }
}

void cache_join_lcs(struct call *c)
{
    struct lcs_options o;
    if (!cache_key_ok(c, c->argv[1]) || !cache_key_ok(c, c->argv[2]) || !lcs_options_of(c->argv + 3, c->argc - 3, &o, c->reply) ||
        !cache_may_read_parts(c, c->argv + 1, 2)) {
        return;
    }
    struct cache_join *j = cache_join_new(c, JOIN_LCS, 2);
    j->lcs = o;
    for (uint32_t i = 0; i < 2; i++) {
        const slice_t argv[] = {SLICE_LIT("GET"), c->argv[i + 1]};
        cache_submit(c, argv, 2, j, i);
    }
}

/* --- the cache itself */

static void handle_cache_look(struct call *c)
{
    if (cache_key_ok(c, c->argv[1]) && cache_may_read_parts(c, c->argv + 1, 1)) {
        struct cache_join *j = cache_join_new(c, JOIN_ENTRY, 1);
        const slice_t argv[] = {SLICE_LIT("GET"), c->argv[1]};
        buf_append_slice(&j->key, c->argv[1]);
        cache_submit(c, argv, 2, j, 0);
    }
}

static void handle_cache_state(struct call *c)
{
    if (cache_key_ok(c, c->argv[1])) {
        cache_poll_begin(c, c->argv[1], false);
    }
}

static void handle_cache_invalidate(struct call *c)
{
    if (cache_key_ok(c, c->argv[1])) {
        cache_poll_begin(c, c->argv[1], true);
    }
}

static void handle_cache_stats(struct call *c)
{
    struct cacher_stats s;
    struct cache_counts k;
    cache_line_counts(c->n, &s);
    cache_counts(c->n, &k);
    const struct { const char *name; uint64_t value; } rows[] = {
        {"lines", s.lines}, {"bytes", s.bytes}, {"dirty", s.dirty}, {"transient", s.busy}, {"hits", s.hits}, {"misses", s.misses},
        {"writes_through", s.writes}, {"bus_rd", s.gets}, {"bus_rdx", s.getx}, {"bus_upgr", s.upgr}, {"flushes", s.flushes},
        {"invalidated", s.invalidated}, {"downgraded", s.downgraded}, {"evicted", s.evicted}, {"lost_writes", s.lost}, {"leases_ended", s.lease_ends},
        {"homes", k.homes}, {"directory_keys", k.home.keys}, {"served_bus_rd", k.home.bus_rd}, {"served_bus_rdx", k.home.bus_rdx},
        {"served_bus_upgr", k.home.bus_upgr}, {"served_flushes", k.home.flushes}, {"served_writes", k.home.writes},
        {"sent_invalidations", k.home.invs}, {"sent_downgrades", k.home.downs}, {"fences", k.home.fences},
        {"leases_granted", k.home.leases}, {"acks_overdue", k.home.overdue}, {"gateway_waits", k.home.gateway_waits}, {"memory_keys", k.memory.keys}, {"memory_bytes", k.memory.bytes}, {"memory_bound", k.memory.bound},
        {"memory_with_expiry", k.memory.with_expiry}, {"memory_expired", k.memory.expired}, {"flushes_refused", k.memory.flushes_refused},
        {"lease_waiters", right_waiters(c->n)}, {"fills_open", k.memory.fills}, {"stale_copies", k.memory.stales}, {"fill_bytes", k.memory.fill_bytes}};
    uint32_t n = sizeof rows / sizeof rows[0];
    resp_map(c->reply, n);
    for (uint32_t i = 0; i < n; i++) {
        resp_bulk_str(c->reply, rows[i].name);
        resp_u64(c->reply, rows[i].value);
    }
}

static const struct command ROWS[] = {
    {"CACHE.GET", 2, CMD_READ | CMD_BIG_REPLY | CMD_FAST | CMD_METRIC(CACHE_READ), handle_cache_look, "cache", "Returns a value with its version, and the MESI state of this node's cached copy.", "key",
     "0.3.0", FEATURE_ENGINE, PLAIN_NAMES(NAME_KEY, 1, 1, 1, .reply_names = "key")},
    {"CACHE.STATE", 2, CMD_READ | CMD_ALONE | CMD_METRIC(CACHE_READ), handle_cache_state, "cache", "Shows a key's stored state and directory entry at its leader, and its cached copy on every node. An unknown version is null.", "key", "0.3.0", FEATURE_ENGINE, PLAIN_NAMES(NAME_KEY, 1, 1, 1, .reply_names = "key")},
    {"CACHE.INVALIDATE", 2, CMD_WRITE | CMD_ALONE | CMD_METRIC(CACHE_WRITE), handle_cache_invalidate, "cache", "Drops the cached copies of a key on all nodes, and returns their number. Fails with UNCERTAIN if at least half of the nodes do not reply.", "key",
     "0.3.0", FEATURE_ENGINE, PLAIN_NAMES(NAME_KEY, 1, 1, 1)},
    {"CACHE.STATS", 1, CMD_READ, handle_cache_stats, "cache", "Shows this node's counts of cached copies, hits, misses, coherence requests and leases.", "", "0.3.0", FEATURE_ENGINE, NO_NAMES},
};
const struct command_table cmd_cache_rows = COMMAND_TABLE(ROWS);
