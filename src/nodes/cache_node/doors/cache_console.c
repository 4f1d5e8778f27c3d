/* Supplies the web console with this node's cache statistics (hits, misses, memory, cached copies by MESI state), and
 * with a trace event for each state change of a cached copy (line). */
#include "nodes/base_node/observability/console_views.h"
#include "nodes/cache_node/doors/cache_door.h"

#include "communication/json.h"

static void put_cache(struct node *n, struct buf *b)
{
    struct cacher_stats s;
    struct cache_counts store;
    cache_line_counts(n, &s);
    cache_counts(n, &store);
    uint64_t lookups = s.hits + s.misses, by_bytes = n->opt.cache_bytes;
    buf_printf(
        b,
        "{\"hits\":%llu,\"misses\":%llu,\"hit_rate\":%.4f,\"invalidations\":%llu,\"flushes\":%llu,\"evictions\":%llu,",
        (unsigned long long)s.hits, (unsigned long long)s.misses, lookups > 0 ? (double)s.hits / (double)lookups : 0.0,
        (unsigned long long)s.invalidated, (unsigned long long)s.flushes, (unsigned long long)s.evicted);
    uint64_t m = s.by_state[MESI_M] + s.by_state[MESI_EM] + s.by_state[MESI_MF];
    uint64_t shared = s.by_state[MESI_S] + s.by_state[MESI_SM] + s.by_state[MESI_MS];
    buf_printf(b, "\"lines\":{\"M\":%llu,\"E\":%llu,\"S\":%llu},\"bytes\":%llu,", (unsigned long long)m,
               (unsigned long long)s.by_state[MESI_E], (unsigned long long)shared, (unsigned long long)s.bytes);
    buf_printf(b, "\"memory_bytes\":%llu,\"memory_limit\":%llu,", (unsigned long long)store.memory.bytes,
               (unsigned long long)store.memory.bound);
    buf_printf(b, "\"limit\":%llu,\"limit_of\":\"%s\"}",
               (unsigned long long)(by_bytes > 0 ? by_bytes : n->opt.cache_entries), by_bytes > 0 ? "bytes" : "lines");
}

const struct view CACHE_VIEW = {.name = "cache", .command = "CACHE.STATS", .kind = VIEW_EACH, .put = put_cache};

enum { TRACED_KEY_BYTES = 1024 };

void cache_trace_line(struct node *n, uint32_t group, slice_t key, const struct cache_step *s)
{
    struct buf *b = n->trace.on ? trace_begin(n, "line", NULL) : NULL;
    if (b != NULL) {
        buf_append_str(b, ",\"key\":");
        json_put_string(b, slice_of(key.ptr, key.len < TRACED_KEY_BYTES ? key.len : TRACED_KEY_BYTES));
        buf_printf(b, ",\"from\":\"%s\",\"to\":\"%s\",\"bus\":", MESI_STATE_NAMES[s->from], MESI_STATE_NAMES[s->to]);
        buf_append_str(b, s->bus != NULL ? "\"" : "null");
        buf_append_str(b, s->bus != NULL ? s->bus : "");
        buf_append_str(b, s->bus != NULL ? "\"" : "");
        buf_printf(b, ",\"why\":\"%s\"", s->why);
        /* Every bus transaction goes through the leader of the key's group, so that node is shown as the peer. */
        if (s->bus != NULL) {
            buf_append_str(b, ",\"peer\":");
            json_put_str(b, node_name_of(n, group_leader_hint(n, &n->groups[group])));
        }
        trace_end(n);
    }
}
