/* Reports the cache's statistics in INFO and /metrics. */
#include "nodes/base_node/gateways/cluster_usage.h"
#include "nodes/cache_node/doors/cache_door.h"
#include "nodes/cache_node/machine/cache_sm_expiry.h"
#include "nodes/doors/stats/info_stats.h"
#include "nodes/keyspace/host/node_execution.h"
#include "nodes/service_calls.h"
#include "utils/database.h"
#include "utils/hash.h"

_Static_assert((int)METRIC_STATE_COUNT == (int)MESI_STATES, "every state has a label");

static void fill_lines(struct metrics *m, const struct cacher_stats *s)
{
    for (uint32_t i = 0; i < MESI_STATES; i++) {
        metrics_set_at(m, METRIC_CACHE_LINES, i, s->by_state[i]);
    }
    metrics_set(m, METRIC_CACHE_HITS_TOTAL, s->hits);
    metrics_set(m, METRIC_CACHE_MISSES_TOTAL, s->misses);
    metrics_set_at(m, METRIC_CACHE_BUS_TRANSACTIONS_TOTAL, METRIC_TRANSACTION_RD, s->gets);
    metrics_set_at(m, METRIC_CACHE_BUS_TRANSACTIONS_TOTAL, METRIC_TRANSACTION_RDX, s->getx);
    metrics_set_at(m, METRIC_CACHE_BUS_TRANSACTIONS_TOTAL, METRIC_TRANSACTION_UPGR, s->upgr);
    metrics_set_at(m, METRIC_CACHE_BUS_TRANSACTIONS_TOTAL, METRIC_TRANSACTION_FLUSH, s->flushes);
    metrics_set_at(m, METRIC_CACHE_BUS_TRANSACTIONS_TOTAL, METRIC_TRANSACTION_WRITE, s->writes);
    metrics_set(m, METRIC_CACHE_BYTES, s->bytes);
    metrics_set(m, METRIC_CACHE_EVICTIONS_TOTAL, s->evicted);
    metrics_set(m, METRIC_CACHE_INVALIDATIONS_TOTAL, s->invalidated);
    metrics_set(m, METRIC_CACHE_DOWNGRADES_TOTAL, s->downgraded);
    metrics_set(m, METRIC_CACHE_FLUSHES_TOTAL, s->flushes);
    metrics_set(m, METRIC_CACHE_WRITES_LOST_TOTAL, s->lost);
    metrics_set(m, METRIC_CACHE_LEASE_EXPIRIES_TOTAL, s->lease_ends);
}

static void fill_homes(struct metrics *m, const struct home_stats *h)
{
    metrics_set_at(m, METRIC_CACHE_SERVED_TRANSACTIONS_TOTAL, METRIC_TRANSACTION_RD, h->bus_rd);
    metrics_set_at(m, METRIC_CACHE_SERVED_TRANSACTIONS_TOTAL, METRIC_TRANSACTION_RDX, h->bus_rdx);
    metrics_set_at(m, METRIC_CACHE_SERVED_TRANSACTIONS_TOTAL, METRIC_TRANSACTION_UPGR, h->bus_upgr);
    metrics_set_at(m, METRIC_CACHE_SERVED_TRANSACTIONS_TOTAL, METRIC_TRANSACTION_FLUSH, h->flushes);
    metrics_set_at(m, METRIC_CACHE_SERVED_TRANSACTIONS_TOTAL, METRIC_TRANSACTION_WRITE, h->writes);
    metrics_set(m, METRIC_CACHE_SENT_INVALIDATIONS_TOTAL, h->invs);
    metrics_set(m, METRIC_CACHE_SENT_DOWNGRADES_TOTAL, h->downs);
    metrics_set(m, METRIC_CACHE_FENCES_TOTAL, h->fences);
    metrics_set(m, METRIC_CACHE_LEASES_GRANTED_TOTAL, h->leases);
    metrics_set(m, METRIC_CACHE_ACKS_OVERDUE_TOTAL, h->overdue);
    metrics_set(m, METRIC_CACHE_GATEWAY_WAITS_TOTAL, h->gateway_waits);
    metrics_set(m, METRIC_CACHE_DIRECTORY_KEYS, h->keys);
}

/* Reads only counters. It must not iterate over lines or keys, because there may be millions. */
void cache_metrics(struct node *n, struct buf *out)
{
    (void)out;
    struct cacher_stats s;
    struct cache_counts k;
    struct cache_sm_stats led;
    struct metrics *m = &n->metrics;
    uint64_t tracking = 0;
    list_each (it, &n->doors->all) {
        tracking += cache_conn(CONTAINER_OF(it, struct conn, all))->tracking;
    }
    cache_line_counts(n, &s);
    cache_counts(n, &k);
    cache_led_counts(n, &led);
    fill_lines(m, &s);
    fill_homes(m, &k.home);
    metrics_set(m, METRIC_CACHE_GATEWAY_LEASES, lending_count_leases(n));
    metrics_set(m, METRIC_CACHE_MEMORY_KEYS, led.keys);
    metrics_set(m, METRIC_CACHE_MEMORY_BYTES, k.memory.bytes);
    metrics_set(m, METRIC_CACHE_MEMORY_BOUND_BYTES, k.memory.bound);
    metrics_set(m, METRIC_CACHE_MEMORY_EXPIRING, led.with_expiry);
    metrics_set(m, METRIC_CACHE_MEMORY_EXPIRED_TOTAL, led.expired);
    metrics_set(m, METRIC_CACHE_MEMORY_EVICTED_TOTAL, cache_here(n)->eviction.evicted_as_leader);
    metrics_set(m, METRIC_CACHE_FLUSHES_REFUSED_TOTAL, led.flushes_refused);
    metrics_set(m, METRIC_CACHE_TRACKING_CLIENTS, tracking);
    metrics_set(m, METRIC_CACHE_TRACKING_KEYS, cache_doors(n)->tracked.count);
}

/* --- INFO, which shows a member's replicas, and at a gateway the whole cluster */

static bool can_hold_keys(const struct node *n, uint32_t group)
{
    uint32_t with_keys = 0;
    services_each (s) {
        with_keys |= (*s)->id == SERVICE_CACHE || (*s)->id == n->layout.stream_service ? layout_service_bit(*s) : 0;
    }
    return layout_group_services(&n->layout, group) & with_keys;
}

static void add_databases(struct node *n, struct node_group *g, struct database_usage sums[DATABASES])
{
    const struct cache_sm *m = cache_machine(g);
    for (uint32_t database = 0; database < DATABASES; database++) {
        struct cache_database d = m != NULL ? cache_sm_database(m, database) : (struct cache_database){0};
        struct database_usage part = {
            .keys = d.keys + services_directory_streams(g, database),
            .with_expiry = d.with_expiry,
            .mean_ttl_ms = d.with_expiry > 0 ? cache_sm_mean_ttl_ms(m, database, group_log_now(n, g)) : 0,
            .expiring_hashes = m != NULL ? cache_sm_expiring_hashes(m, database) : 0,
        };
        database_usage_add(&sums[database], &part);
    }
}

static struct memory_usage measure_memory(const struct node *n)
{
    struct cache_counts k;
    cache_counts(n, &k);
    struct memory_usage u = {.dataset = k.memory.bytes, .limit = k.memory.bound, .system = n->opt.memory_limit_bytes};
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        const struct engine_machine *m = engine_machine(&n->groups[i]);
        /* Several groups may store the same script, so the count is that of the group with the most. */
        u.scripts = m != NULL && m->scripts.by_sha.count > u.scripts ? m->scripts.by_sha.count : u.scripts;
        for (uint32_t class = 0; m != NULL && class < SCRIPT_CLASSES; class ++) {
            u.script_bytes += m->scripts.classes[class].bytes;
        }
    }
    return u;
}

void cache_measure_usage(struct node *n, struct member_usage *out)
{
    *out = (struct member_usage){.totals = {.origin = n->origin, .memory = measure_memory(n)}};
    struct member_totals *t = &out->totals;
    for (struct node_group *g = n->groups; g < n->groups + n->opt.groups; g++) {
        uint64_t hash = can_hold_keys(n, g->id) ? hash_u64(g->id + 1) : 0;
        bool shares_memory = cache_machine(g) != NULL && node_group_serves(n, g->id, SERVICE_CACHE);
        uint64_t bytes = shares_memory ? cache_sm_usage(cache_machine(g)).bytes : 0;
        cache_count(n, g, g->counts_metrics);
        t->all_groups += hash;
        t->hosted_groups += g->hosted ? hash : 0;
        t->hosted_bytes += bytes;
        if (group_leads(g) && g->ready) {
            t->led_groups += hash;
            t->led_bytes += bytes;
            add_databases(n, g, out->databases);
        }
    }
    t->counters = (struct key_counters){
        .expired = cache_here(n)->counted.expired,
        .expired_fields = cache_here(n)->counted.expired_fields,
        .evicted = cache_here(n)->eviction.evicted_as_leader,
        .hits = n->counters.total[COUNTER_KEY_HITS],
        .misses = n->counters.total[COUNTER_KEY_MISSES],
    };
}

void cache_info(struct node *n, struct buf *b)
{
    struct cacher_stats s;
    struct cache_counts k;
    cache_line_counts(n, &s);
    cache_counts(n, &k);
    const struct {
        const char *name;
        uint64_t value;
    } rows[] = {{"cache_lines", s.lines},
                {"cache_bytes", s.bytes},
                {"cache_dirty", s.dirty},
                {"cache_hits", s.hits},
                {"cache_misses", s.misses},
                {"cache_invalidations", s.invalidated},
                {"cache_downgrades", s.downgraded},
                {"cache_flushes", s.flushes},
                {"cache_evictions", s.evicted},
                {"cache_writes_lost", s.lost},
                {"cache_lease_expiries", s.lease_ends},
                {"cache_homes", k.homes},
                {"cache_directory_keys", k.home.keys}};
    buf_printf(b, "# Cache\r\ncache_write_policy:%s\r\n", n->opt.cache_back ? "back" : "through");
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        buf_printf(b, "%s:%llu\r\n", rows[i].name, (unsigned long long)rows[i].value);
    }
    if (n->opt.is_gateway) {
        const struct cluster_usage *cluster = &n->as_gateway->usage->sum;
        k.memory = (struct cache_sm_stats){.bytes = cluster->memory.dataset, .bound = cluster->memory.limit};
        for (uint32_t database = 0; database < DATABASES; database++) {
            k.memory.keys += cluster->databases[database].keys;
        }
    }
    if (!cluster_usage_is_unknown(n)) {
        info_put(b, "cache_memory_keys", k.memory.keys);
        info_put(b, "cache_memory_bytes", k.memory.bytes);
        info_put(b, "cache_memory_bound", k.memory.bound);
    }
}

void cache_info_stats(struct node *n, struct buf *b)
{
    buf_printf(b, "tracking_total_keys:%llu\r\n", (unsigned long long)cache_doors(n)->tracked.count);
}

void cache_info_counters(struct node *n)
{
    struct cache_counts k;
    uint64_t *total = n->counters.total;
    if (n->opt.is_gateway) {
        const struct key_counters *cluster = &n->as_gateway->usage->sum.counters;
        total[COUNTER_EXPIRED_KEYS] = cluster->expired;
        total[COUNTER_EXPIRED_FIELDS] = cluster->expired_fields;
        total[COUNTER_EVICTED_KEYS] = cluster->evicted;
        /* The totals also count the reads from this gateway's copies, so only the members' part is replaced. */
        struct gateway_copies *c = &cache_here(n)->gateway_copies;
        total[COUNTER_KEY_HITS] += cluster->hits - c->members_hits;
        total[COUNTER_KEY_MISSES] += cluster->misses - c->members_misses;
        c->members_hits = cluster->hits;
        c->members_misses = cluster->misses;
        return;
    }
    cache_counts(n, &k);
    total[COUNTER_EXPIRED_KEYS] = k.memory.expired;
    total[COUNTER_EXPIRED_FIELDS] = k.memory.expired_fields;
    total[COUNTER_EVICTED_KEYS] = cache_here(n)->eviction.evicted;
}

void cache_info_memory(struct node *n, struct buf *b)
{
    if (!cluster_usage_is_unknown(n)) {
        struct memory_usage u = n->opt.is_gateway ? n->as_gateway->usage->sum.memory : measure_memory(n);
        info_put(b, "used_memory_dataset", u.dataset);
        info_put_size(b, "used_memory_scripts", u.script_bytes);
        info_put(b, "number_of_cached_scripts", u.scripts);
    }
}

void cache_info_keyspace(struct node *n, uint32_t databases, struct buf *b)
{
    bool shows_cluster = n->opt.is_gateway && !cluster_usage_is_unknown(n);
    struct database_usage replicated[DATABASES] = {0};
    uint32_t groups = 0, hosted = 0;
    for (uint32_t i = 0; i < n->opt.groups && !shows_cluster; i++) {
        add_databases(n, &n->groups[i], replicated);
        groups += can_hold_keys(n, i);
        hosted += can_hold_keys(n, i) && n->groups[i].hosted;
    }
    const struct database_usage *d = shows_cluster ? n->as_gateway->usage->sum.databases : replicated;
    for (uint32_t database = 0; database < DATABASES; database++, d++) {
        if (d->keys > 0 && databases >> database & 1) {
            buf_printf(b, "db%u:keys=%llu,expires=%llu,avg_ttl=%llu", database, (unsigned long long)d->keys,
                       (unsigned long long)d->with_expiry, (unsigned long long)d->mean_ttl_ms);
            if (d->expiring_hashes > 0) { /* Tools that predate Redis 7.4 may expect exactly three fields. */
                buf_printf(b, ",subexpiry=%llu", (unsigned long long)d->expiring_hashes);
            }
            buf_append_str(b, "\r\n");
        }
    }
    if (hosted < groups) { /* A missing line would otherwise mean zero keys. */
        buf_printf(b, "keyspace_partial:counted_groups=%u,total_groups=%u,see=DBSIZE\r\n", hosted, groups);
    }
}
