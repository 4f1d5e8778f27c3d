/* Decides when a group evicts keys (docs/internals/eviction.md, "Making room"). */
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
};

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
    slice_t reply = a.kind == REPLY_RESULT ? internal_command_reply(a.bytes) : a.bytes;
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
        internal_command_fill(n, r, database != DATABASES ? EVICTION_EVICT_FOR_QUOTA : EVICTION_EVICT_KEYS,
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
    if (cache_here(n)->is_bft && eviction_voted_limit(cache_machine(g)) + view.others > view.limit) {
        view.limit = eviction_voted_limit(cache_machine(g)) + view.others;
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
            struct memory_view view = {.limit = engine_machine(g)->policies.quotas.bytes[RESOURCE_KEYS][database],
                                       .own = cache_sm_database_bytes(cache_machine(g), database),
                                       .others = cache_sm_node_memory(cache_machine(g))->elsewhere[database],
                                       .evictable = evictable_bytes(g, database)};
            view.expired = expired_bytes < view.own ? expired_bytes : view.own;
            view.others_evictable = view.others;
            evict_if_due(n, g, database, view);
        }
    }
}
