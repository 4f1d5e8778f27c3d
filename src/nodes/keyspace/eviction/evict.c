/* Decides when a group evicts keys, and removes them on every replica (docs/internals/eviction.md, "Making room"). */
#include "nodes/base_node/requests.h"
#include "nodes/keyspace/eviction/eviction_internal.h"

#include "nodes/cache_node/machine/cache_sm_eviction.h"
#include "nodes/cache_node/machine/cache_sm_tenants.h"
#include "nodes/cache_node/machine/memory_policy.h"

enum {
    RETRY_MS = 20,
    /* Beyond this excess, freeing memory matters more than choosing well. Beyond the next, writes wait. */
    URGENT_BYTES = MEMORY_OVERDRAFT_BYTES / 16,
    HOLD_WRITES_BYTES = MEMORY_OVERDRAFT_BYTES / 4,
    DELETION_WORK = 800,
};

/* Under PBFT, returns the memory limit for which the members have voted. Their votes include the overdraft. */
static uint64_t voted_limit(const struct node_group *g)
{
    uint64_t bound = cache_sm_bound(cache_machine(g));
    return bound > MEMORY_OVERDRAFT_BYTES ? bound - MEMORY_OVERDRAFT_BYTES : 0;
}

/* --- On every replica */

static uint64_t quota_of(const struct node_group *g, uint32_t database)
{
    return engine_machine(g)->policies.quotas.bytes[RESOURCE_KEYS][database];
}

/* The quota is checked too, because it may have been raised since the request, which under PBFT any node may send. */
static bool has_shrunk(const struct node_group *g, uint32_t database, uint64_t target)
{
    struct cache_sm *store = cache_machine(g);
    if (database == DATABASES) {
        return cache_sm_shrink_to(store, target);
    }
    return cache_sm_database_bytes(store, database) <= target ||
           cache_sm_quota_excess(store, database, quota_of(g, database) / MEMORY_EVICTION_DIVISOR) == 0;
}

/* Evicts the keys in `r` until a database, or for DATABASES the group, has shrunk to `target`. */
static void evict(struct command_context *c, struct reader r, uint32_t database, uint64_t target)
{
    struct node_group *g = c->run->g;
    uint64_t evicted = 0;
    while (!has_shrunk(g, database, target) && reader_left(&r) > 0) {
        uint64_t version = reader_u64(&r);
        slice_t name = reader_bytes(&r);
        struct key key;
        if (!r.ok || (database != DATABASES && database_of(name) != database)) {
            command_syntax_error(c);
            return;
        }
        if (!command_charge(c, DELETION_WORK) || !key_open_read(c, name, KEY_ANY, &key)) {
            return;
        }
        if (key.type == KEY_ABSENT || cache_sm_version(cache_machine(g), name, &key.position) != version ||
            !policy_evicts(replica_policy(g, name), key.expire_ms != 0)) {
            continue;
        }
        if (!key_delete(c, &key)) {
            return;
        }
        group_key_evicted(g, name);
        evicted++;
        eviction_here(c->run->n)->evicted++;
        eviction_here(c->run->n)->evicted_as_leader += g->counts_metrics;
    }
    resp_u64(c->reply, evicted);
}

void evict_keys_command(struct command_context *c)
{
    struct reader r = reader_of(c->argv[1]);
    uint64_t target = reader_u64(&r);
    /* Any node may send this command under PBFT, so the replicas check that memory is really short. */
    if (consensus_is_bft(c->run->n->opt.protocol)) {
        uint64_t lowest = voted_limit(c->run->g) - voted_limit(c->run->g) / MEMORY_EVICTION_DIVISOR;
        target = target > lowest ? target : lowest;
    }
    evict(c, r, DATABASES, target);
}

void evict_for_quota_command(struct command_context *c)
{
    struct reader r = reader_of(c->argv[1]);
    uint32_t database = reader_u8(&r);
    uint64_t target = reader_u64(&r);
    if (r.ok && database < DATABASES) {
        evict(c, r, database, target);
    } else {
        command_syntax_error(c);
    }
}

/* --- On the leader */

static uint64_t evictable_bytes(const struct node_group *g, uint32_t database)
{
    enum eviction_policy policy = policy_table_lookup(&engine_machine(g)->policies, database);
    struct cache_database counts = cache_sm_database(cache_machine(g), database);
    uint64_t keys = policy_evicts(policy, false) ? counts.keys : policy_evicts(policy, true) ? counts.with_expiry : 0;
    return keys > 0 ? cache_sm_database_bytes(cache_machine(g), database) / counts.keys * keys : 0;
}

uint64_t eviction_evictable_bytes(const struct node_group *g)
{
    uint64_t bytes = 0;
    for (uint32_t database = 0; engine_machine(g)->policies.version != 0 && database < DATABASES; database++) {
        bytes += evictable_bytes(g, database);
    }
    return bytes;
}

static void wake_at(struct node *n, uint64_t at_ms)
{
    uint64_t *wake_ms = &eviction_here(n)->wake_ms;
    *wake_ms = *wake_ms != 0 && *wake_ms < at_ms ? *wake_ms : at_ms;
}

uint64_t eviction_deadline(const struct node *n)
{
    const struct eviction_node *e = eviction_here(n);
    uint64_t at_ms = e->wake_ms != 0 ? e->wake_ms : UINT64_MAX;
    return e->reports.len > 0 && e->reports_due_ms < at_ms ? e->reports_due_ms : at_ms;
}

static void eviction_done(struct node *n, struct request *r, struct reply a)
{
    struct eviction_group *state = &group_cache(&n->groups[r->group])->eviction;
    slice_t reply = a.kind == REPLY_RESULT ? eviction_request_reply(a.bytes) : a.bytes;
    bool progressed = reply.ptr[0] == ':' && !slice_eq(reply, SLICE_LIT(":0\r\n"));
    state->evicting = false;
    state->retry_ms = n->now_ms + (progressed ? 0 : RETRY_MS);
    wake_at(n, state->retry_ms);
}

static void request_eviction(struct node *n, struct node_group *g, uint32_t database, const struct memory_view *view)
{
    struct eviction_group *state = &group_cache(g)->eviction;
    uint64_t bytes = memory_eviction_bytes(view);
    struct buf argument = {0}, names = {0};
    if (database != DATABASES) {
        buf_put_u8(&argument, (uint8_t)database);
        state->quota_turn = database;
    }
    buf_put_u64(&argument, view->own - bytes);
    choose_victims(n, g, database, bytes, memory_excess(view) > URGENT_BYTES, &argument, &names);
    if (names.len > 0) {
        struct request *r = request_new(n, g->id, REQUEST_WRITE, false, eviction_done);
        state->evicting = true;
        eviction_request_fill(n, r, database != DATABASES ? EVICTION_EVICT_FOR_QUOTA : EVICTION_EVICT_KEYS,
                              buf_slice(&argument), buf_slice(&names));
        request_submit(n, r);
    } else {
        /* The next sample follows soon, after the node has served its clients. */
        state->retry_ms = n->now_ms + 2;
        wake_at(n, state->retry_ms);
    }
    buf_fini(&argument);
    buf_fini(&names);
}

static void evict_if_due(struct node *n, struct node_group *g, uint32_t database, struct memory_view view)
{
    struct eviction_group *state = &group_cache(g)->eviction;
    view.own -= view.expired;
    uint64_t excess = memory_excess(&view);
    /* Under PBFT the backups step in only if the primary does not keep up. */
    if (excess <= (group_is_primary(g) ? 0 : URGENT_BYTES) || view.evictable == 0 || state->evicting) {
        return;
    }
    if (n->now_ms < state->retry_ms) {
        wake_at(n, state->retry_ms);
    } else {
        request_eviction(n, g, database, &view);
    }
}

void eviction_relieve(struct node *n, struct node_group *g, struct memory_view view)
{
    struct eviction_group *state = &group_cache(g)->eviction;
    if (cache_here(n)->is_bft && voted_limit(g) + view.others > view.limit) {
        view.limit = voted_limit(g) + view.others;
    }
    uint64_t excess = memory_excess(&view);
    state->holds_writes = excess > HOLD_WRITES_BYTES && view.evictable + view.others_evictable > 0;
    evict_if_due(n, g, DATABASES, view);
}

/* The databases take turns, because a group has only one eviction in flight. */
void eviction_relieve_quotas(struct node *n, struct node_group *g, uint64_t expired_bytes)
{
    for (uint32_t i = 1, last = group_cache(g)->eviction.quota_turn; i <= DATABASES; i++) {
        uint32_t database = (last + i) % DATABASES;
        if (cache_sm_quota_excess(cache_machine(g), database, 0) > 0) {
            struct memory_view view = {.limit = quota_of(g, database),
                                       .own = cache_sm_database_bytes(cache_machine(g), database),
                                       .others = cache_sm_node_memory(cache_machine(g))->elsewhere[database],
                                       .evictable = evictable_bytes(g, database)};
            view.expired = expired_bytes < view.own ? expired_bytes : view.own;
            view.others_evictable = view.others;
            evict_if_due(n, g, database, view);
        }
    }
}
