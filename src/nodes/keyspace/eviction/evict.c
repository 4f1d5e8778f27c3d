/* Decides when a group evicts keys, and removes them on every replica (docs/internals/eviction.md, "Making room"). */
#include "nodes/keyspace/eviction/eviction_internal.h"

#include "nodes/cache_node/machine/cache_sm_eviction.h"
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

void evict_keys_command(struct command_context *c)
{
    struct node_group *g = c->run->g;
    struct reader r = reader_of(c->argv[1]);
    uint64_t target = reader_u64(&r), evicted = 0;
    /* Any node may send this command under PBFT, so the replicas check that memory is really short. */
    if (consensus_is_bft(c->run->n->opt.protocol)) {
        uint64_t lowest = voted_limit(g) - voted_limit(g) / MEMORY_EVICTION_DIVISOR;
        target = target > lowest ? target : lowest;
    }
    while (!cache_sm_shrink_to(cache_machine(g), target) && reader_left(&r) > 0) {
        uint64_t version = reader_u64(&r);
        slice_t name = reader_bytes(&r);
        struct key key;
        if (!r.ok) {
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

/* --- On the leader */

uint64_t eviction_evictable_bytes(const struct node_group *g)
{
    const struct policy_table *table = &engine_machine(g)->policies;
    uint64_t keys = 0, evictable = 0;
    for (uint32_t database = 0; table->version != 0 && database < DATABASES; database++) {
        enum eviction_policy policy = policy_table_lookup(table, database);
        struct cache_database counts = cache_sm_database(cache_machine(g), database);
        keys += counts.keys;
        evictable += policy_evicts(policy, false) ? counts.keys : policy_evicts(policy, true) ? counts.with_expiry : 0;
    }
    return evictable > 0 ? cache_sm_usage(cache_machine(g)).bytes / keys * evictable : 0;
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

static void request_eviction(struct node *n, struct node_group *g, const struct memory_view *view)
{
    struct eviction_group *state = &group_cache(g)->eviction;
    uint64_t bytes = memory_eviction_bytes(view);
    struct buf argument = {0}, names = {0};
    buf_put_u64(&argument, view->own - bytes);
    choose_victims(n, g, bytes, memory_excess(view) > URGENT_BYTES, &argument, &names);
    if (names.len > 0) {
        struct request *r = request_new(n, g->id, REQUEST_WRITE, false, eviction_done);
        state->evicting = true;
        eviction_request_fill(n, r, EVICTION_EVICT_KEYS, buf_slice(&argument), buf_slice(&names));
        request_submit(n, r);
    } else {
        /* The next sample follows soon, after the node has served its clients. */
        state->retry_ms = n->now_ms + 2;
        wake_at(n, state->retry_ms);
    }
    buf_fini(&argument);
    buf_fini(&names);
}

void eviction_relieve(struct node *n, struct node_group *g, struct memory_view view)
{
    struct eviction_group *state = &group_cache(g)->eviction;
    if (cache_here(n)->is_bft && voted_limit(g) + view.others > view.limit) {
        view.limit = voted_limit(g) + view.others;
    }
    uint64_t excess = memory_excess(&view);
    state->holds_writes = excess > HOLD_WRITES_BYTES && view.evictable + view.others_evictable > 0;
    view.own -= view.expired;
    excess = memory_excess(&view);
    /* Under PBFT the backups step in only if the primary does not keep up. */
    if (excess <= (group_is_primary(g) ? 0 : URGENT_BYTES) || view.evictable == 0 || state->evicting) {
        return;
    }
    if (n->now_ms < state->retry_ms) {
        wake_at(n, state->retry_ms);
    } else {
        request_eviction(n, g, &view);
    }
}
