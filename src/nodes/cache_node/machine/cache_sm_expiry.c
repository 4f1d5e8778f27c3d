/* Measures expired data (cache_sm_expiry.h).
 *
 * The layout of the heaps differs between replicas. The sum over all expired items does not, and neither does the fact
 * that there are more than EXPIRED_ITEMS_MAX. Replicated decisions use only these two. */
#include "nodes/cache_node/machine/cache_sm_expiry.h"

#include "nodes/cache_node/machine/cache_sm_internal.h"
#include "nodes/replicated/cluster_features.h"
#include "utils/heap.h"

enum { SAMPLES = 256 };

/* Returns about the bytes that removing the key would free. The size of a stream is not known here, and is left out. */
static uint64_t key_bytes(const struct cache_sm *m, const struct cell *c)
{
    struct cache_large_ref ref;
    bool is_large = c->key_bits & CELL_LARGE && cache_get_large_ref(cell_value(c), &ref);
    return cell_cost(c) + (is_large ? ref.bytes : sm_collection_bytes(m, c));
}

/* Adds the expired keys of the subtree at `place`. */
static void count_keys(const struct cache_sm *m, const struct cache_due *due, uint64_t place,
                       struct expired_count *count)
{
    if (place >= due->n || due->entries[place].at_ms > count->until_ms || ++count->items > EXPIRED_ITEMS_MAX) {
        return;
    }
    const struct cell *c = due->entries[place].cell;
    count->bytes += key_bytes(m, c);
    count->has_streams |= c->type != 0 && c->type < CACHE_TYPE_LIST;
    for (uint64_t i = 0; i < HEAP_CHILDREN; i++) {
        count_keys(m, due, heap_first_child((uint32_t)place) + i, count);
    }
}

static struct expired_count count_expired(const struct cache_sm *m, uint64_t until_ms)
{
    struct expired_count count = {.until_ms = until_ms};
    for (uint32_t i = 0; i < m->tables.used; i++) {
        count_keys(m, &m->databases[i].due, 0, &count);
    }
    sm_count_expired_fields(m, 0, &count);
    return count;
}

static uint64_t estimate_keys(const struct cache_sm *m, const struct cache_due *due, uint64_t until_ms)
{
    uint64_t stride = due->n / SAMPLES + 1, bytes = 0;
    for (uint64_t i = stride / 2; i < due->n; i += stride) {
        bytes += due->entries[i].at_ms <= until_ms ? key_bytes(m, due->entries[i].cell) * stride : 0;
    }
    return bytes;
}

uint64_t cache_sm_expired_bytes(const struct cache_sm *m, uint64_t now_ms)
{
    struct expired_count count = count_expired(m, now_ms + m->downtime_ms);
    uint64_t bytes = count.bytes, used = cache_sm_usage(m).bytes;
    if (count.items > EXPIRED_ITEMS_MAX) {
        uint64_t estimate = sm_estimate_expired_fields(m, count.until_ms, SAMPLES);
        for (uint32_t i = 0; i < m->tables.used; i++) {
            estimate += estimate_keys(m, &m->databases[i].due, count.until_ms);
        }
        bytes = estimate > bytes ? estimate : bytes;
    }
    return bytes < used ? bytes : used;
}

bool sm_expiry_frees(const struct cache_sm *m, uint64_t bytes)
{
    struct expired_count count = count_expired(m, m->now_ms);
    return count.items > EXPIRED_ITEMS_MAX || count.has_streams || (count.items > 0 && bytes <= count.bytes);
}

bool cache_sm_expiry_makes_room(const struct cache_sm *m, uint64_t bytes)
{
    uint64_t need = cache_sm_usage(m).bytes + bytes;
    return m->cluster_version >= FEATURE_LIVE_MEMORY && sm_expiry_frees(m, need > m->bound ? need - m->bound : 0);
}

uint64_t cache_sm_expiries_added(const struct cache_sm *m)
{
    return m->expiries_added;
}

uint64_t cache_sm_mean_ttl_ms(const struct cache_sm *m, uint32_t database, uint64_t now_ms)
{
    const struct cache_due *due = &m->databases[database].due;
    uint64_t stride = due->n / SAMPLES + 1, key_time_ms = now_ms + m->downtime_ms, keys = 0;
    double sum = 0;
    for (uint64_t i = stride / 2; i < due->n; i += stride) {
        if (due->entries[i].at_ms > key_time_ms) {
            sum += (double)(due->entries[i].at_ms - key_time_ms);
            keys++;
        }
    }
    return keys > 0 ? (uint64_t)(sum / (double)keys) : 0;
}
