/* Records the uses of keys, and reports them to the other nodes (docs/internals/eviction.md, "Choosing keys").
 *
 * Every replica sees the commands in the log. A read of a cached copy, or one outside the log, is seen by one node
 * only, so without reports the hottest keys would look coldest to the leader. All nodes get the reports, so that a new
 * leader knows as much as the old one. A lost report only makes a key look older. */
#include "nodes/keyspace/eviction/eviction_internal.h"

#include "nodes/keyspace/eviction/key_usage.h"
#include "utils/hash.h"

enum {
    REPORT_DELAY_MS = 10,
    /* A node sends at most this many reports in a window. Beyond that, the other nodes get a sample of the uses. */
    WINDOW_MS = 100,
    WINDOW_REPORTS = 16 * 1024,
};

uint64_t usage_hash(const struct node *n, slice_t key)
{
    return hash_bytes(n->opt.cluster_key, key);
}

void eviction_broadcast(struct node *n, enum cache_msg_kind kind, slice_t body)
{
    for (uint32_t i = 0; i < n->n_peers; i++) {
        if (n->peers[i].member.id != n->opt.self) {
            cache_send(n, n->peers[i].member.id, &(struct cache_msg){.kind = (uint8_t)kind, .key = body});
        }
    }
}

static void send_reports(struct node *n)
{
    eviction_broadcast(n, CACHE_MSG_USED, buf_slice(&eviction_here(n)->reports));
    buf_clear(&eviction_here(n)->reports);
}

void eviction_send_reports(struct node *n)
{
    if (eviction_here(n)->reports.len > 0 && n->now_ms >= eviction_here(n)->reports_due_ms) {
        send_reports(n);
    }
}

static void report(struct node *n, uint64_t hash)
{
    struct eviction_node *e = eviction_here(n);
    if (e->report_window != n->now_ms / WINDOW_MS) {
        e->report_window = n->now_ms / WINDOW_MS;
        e->reports_in_window = 0;
    }
    if (e->reports_in_window++ >= WINDOW_REPORTS) {
        return;
    }
    e->reports_due_ms = e->reports.len == 0 ? n->now_ms + REPORT_DELAY_MS : e->reports_due_ms;
    key_usage_put_report(e->usage, hash, &e->reports);
    if (e->reports.len + KEY_USAGE_REPORT_BYTES > LIMIT_KEY_BYTES) {
        send_reports(n);
    }
}

static bool is_tracked(const struct eviction_node *e, slice_t key)
{
    return e->usage != NULL && e->tracked_databases >> database_of(key) & 1;
}

void eviction_key_used(struct node *n, slice_t key, bool only_here)
{
    if (is_tracked(eviction_here(n), key)) {
        uint64_t hash = usage_hash(n, key);
        if (key_usage_touch(eviction_here(n)->usage, hash, n->now_ms) && only_here && n->n_peers > 0) {
            report(n, hash);
        }
    }
}

void eviction_key_deleted(struct node *n, slice_t key)
{
    if (is_tracked(eviction_here(n), key)) {
        key_usage_forget(eviction_here(n)->usage, usage_hash(n, key));
    }
}

void eviction_key_restored(struct node *n, slice_t key, uint64_t idle_s, uint8_t frequency)
{
    if (is_tracked(eviction_here(n), key)) {
        key_usage_set(eviction_here(n)->usage, usage_hash(n, key), n->now_ms, idle_s, frequency);
    }
}

bool eviction_find_use(const struct node *n, slice_t key, struct key_use *use)
{
    return is_tracked(eviction_here(n), key) &&
           key_usage_find(eviction_here(n)->usage, usage_hash(n, key), n->now_ms, use);
}

void eviction_update_usage(struct node *n)
{
    struct eviction_node *e = eviction_here(n);
    uint64_t keys = 0;
    if (e->tracked_databases == 0) {
        eviction_close(n);
        return;
    }
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        const struct cache_sm *store = cache_machine(&n->groups[i]);
        for (uint32_t left = store != NULL ? e->tracked_databases : 0; left != 0; left &= left - 1) {
            keys += cache_sm_database(store, (uint32_t)__builtin_ctz(left)).keys;
        }
    }
    if (n->opt.is_gateway) {
        struct cacher_stats copies;
        cacher_stats(cache_here(n)->cacher, &copies);
        keys = copies.lines;
    }
    e->usage = e->usage != NULL ? e->usage : key_usage_new(n->hash_key);
    key_usage_resize(e->usage, keys);
}

uint64_t eviction_usage_bytes(const struct node *n)
{
    return eviction_here(n)->usage != NULL ? key_usage_bytes(eviction_here(n)->usage) : 0;
}

void eviction_close(struct node *n)
{
    key_usage_free(eviction_here(n)->usage);
    eviction_here(n)->usage = NULL;
    buf_fini(&eviction_here(n)->reports);
}
