/* Keeps the replicated memory bound of each group in step with what the other groups use (see memory_sharing.h).
 *
 * Under Raft the leader proposes the bound. Nodes can host different groups, so each follower reports what the rest of
 * its node uses, and the fullest node decides. PBFT has a single group, on whose bound every node votes.
 *
 * A follower sends its USAGE report once a second, and at once when its figure changes by more than a step. A report is
 * valid for 3 s.
 *
 * A restored node notes the size with which each replica was loaded. That size does not count against its memory limit
 * if the group is placed on other nodes. Neither does the amount by which the remaining groups exceed the limit, and
 * under an eviction policy the spreading phase lasts until they fit. Later growth always counts. */
#include "nodes/cache_node/memory_sharing.h"

#include "nodes/base_node/membership/placement.h"
#include "nodes/cache_node/machine/cache_sm_overdraft.h"
#include "nodes/keyspace/host/ceiling_votes.h"
#include "nodes/state_machine/request_origin.h"
#include "nodes/cache_node/machine/cache_sm_expiry.h"
#include "nodes/cache_node/machine/directory_cost.h"
#include "nodes/cache_node/group_cache.h"
#include "nodes/cache_node/machine/memory_policy.h"
#include "utils/compare.h"

enum {
    /* A report can be lost, so it is repeated even if nothing has changed. */
    REPORT_INTERVAL_MS = 1000,
    REPORT_VALID_MS = 3 * REPORT_INTERVAL_MS,
    /* A change of more than CACHE_MEMORY / STEP_DIVISOR, or STEP_BYTES_MAX, does not wait for the periodic update. */
    STEP_DIVISOR = 1024,
    STEP_BYTES_MAX = 1024 * 1024,
    /* A group's directory may always have this size, however small CACHE_MEMORY is. */
    DIRECTORY_BYTES_MIN = 256 * 1024,
    /* The bound of a group that has streams but not the cache is at least this, however small CACHE_MEMORY is. */
    STREAM_GROUP_BYTES_MIN = 1024 * 1024 * 1024,
    /* A database counts as refused if it has no room for this much, or for the write that it was last refused. */
    SMALL_WRITE_BYTES = 256,
};

static uint64_t distance(uint64_t a, uint64_t b)
{
    return a > b ? a - b : b - a;
}

uint64_t memory_sharing_capacity(const struct node *n)
{
    uint64_t half = n->opt.memory_limit_bytes / 2;
    return n->opt.cache_memory_bytes > half ? n->opt.cache_memory_bytes : half;
}

static uint64_t chosen_limit(const struct node *n)
{
    return cache_here(n)->eviction.policies.max_memory;
}

uint64_t memory_sharing_limit(const struct node *n)
{
    return chosen_limit(n) != 0 ? min_u64(chosen_limit(n), memory_sharing_capacity(n)) : n->opt.cache_memory_bytes;
}

/* Returns the quota that several groups share, or 0. Only database 0 can lie in more than one. */
static uint64_t shared_quota(const struct node *n)
{
    return n->keyspace_layout.single ? 0 : cache_here(n)->eviction.policies.quotas.bytes[RESOURCE_KEYS][0];
}

static uint64_t step_bytes(const struct node *n)
{
    uint64_t limit = shared_quota(n) != 0 ? min_u64(shared_quota(n), memory_sharing_limit(n)) : memory_sharing_limit(n);
    return min_u64(limit / STEP_DIVISOR, STEP_BYTES_MAX);
}

/* Returns true if streams are the group's only keys. NODE_TYPE separates them from the cache, so they do not compete
 * with it for memory, and are never evicted. */
static bool has_only_streams(const struct node *n, uint32_t group)
{
    return n->layout.stream_service == SERVICE_QUEUE && node_group_serves(n, group, SERVICE_QUEUE);
}

static struct memory_view stream_group_view(const struct node *n, uint64_t own)
{
    uint64_t limit = memory_sharing_limit(n);
    limit = limit == 0 || limit > STREAM_GROUP_BYTES_MIN ? limit : STREAM_GROUP_BYTES_MIN;
    return (struct memory_view){.limit = limit, .own = own, .groups = 1};
}

/* Returns the sum over all replicas on this node that share CACHE_MEMORY. */
static struct cache_usage node_usage(const struct node *n)
{
    struct cache_usage sum = {0};
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        if (cache_machine(&n->groups[i]) != NULL && !has_only_streams(n, i)) {
            struct cache_usage usage = cache_sm_usage(cache_machine(&n->groups[i]));
            sum.bytes += usage.bytes;
            sum.directory_keys += usage.directory_keys;
            sum.directory_bytes += usage.directory_bytes;
        }
    }
    return sum;
}

uint64_t memory_sharing_directory_bytes(const struct node *n)
{
    struct cache_usage sum = node_usage(n);
    uint64_t bytes = sum.directory_keys <= DIRECTORY_KEYS ? sum.directory_bytes
                                                          : sum.directory_bytes / sum.directory_keys * DIRECTORY_KEYS;
    return min_u64(bytes, memory_sharing_limit(n) / DIRECTORY_SHARE);
}

uint64_t memory_sharing_used_bytes(const struct node *n)
{
    return node_usage(n).bytes + memory_sharing_directory_bytes(n) + eviction_usage_bytes(n);
}

/* --- Restored data (docs/internals/backup.md, "No eviction") */

static bool was_just_restored(const struct node *n)
{
    return n->meta.restored.phase != RESTORE_OVER;
}

static bool is_restored_for_others(const struct node *n, const struct node_group *g)
{
    return was_just_restored(n) && config_find(&g->placement, n->opt.self) < 0;
}

static void note_restored_excess(struct node *n, uint64_t bytes)
{
    if (bytes > 0 && !n->meta.restored.is_overfull) {
        node_log(n, LOG_WARN, ABOUT(BOOTSTRAP),
                 "the restored or upgraded keys exceed this node's memory limit. They are kept, but new writes will "
                 "evict as much "
                 "as they add: raise CACHE_MEMORY, or add nodes");
    }
    n->meta.restored.is_overfull = bytes > 0;
}

/* Returns the restored bytes that do not count against the limit: those that are on their way to other nodes, and those
 * that would be evicted because the rest does not fit. */
static uint64_t measure_exempt(struct node *n)
{
    uint64_t limit = memory_sharing_limit(n), leaving = 0, staying = 0, staying_now = 0;
    for (const struct node_group *g = n->groups; g < n->groups + n->opt.groups; g++) {
        struct memory_sharing *s = &group_cache(g)->sharing;
        if (cache_machine(g) == NULL || g->applied == 0 || has_only_streams(n, g->id)) {
            s->restored_limit = 0;
            continue;
        }
        uint64_t bytes = cache_sm_usage(cache_machine(g)).bytes;
        if (s->restored_limit == 0) {
            s->restored_limit = limit;
            s->restored_bytes = bytes;
        }
        if (is_restored_for_others(n, g)) {
            leaving += min_u64(bytes, s->restored_bytes);
        } else if (limit >= s->restored_limit) { /* An operator who lowers the limit asks for eviction. */
            staying += s->restored_bytes;
            staying_now += bytes;
        }
        if (floor_converts_replica(g)) {
            s->restored_limit = 0; /* Raising the replica makes it count more, so it is measured again. */
        }
    }
    uint64_t kept = min_u64(staying, staying_now) + memory_sharing_directory_bytes(n) + eviction_usage_bytes(n);
    /* The excess is exempt under every policy, because a leader may learn of an eviction policy before this node. */
    uint64_t excess = minus_or_zero(kept, limit);
    note_restored_excess(n, cache_here(n)->eviction.evicts ? excess : 0);
    return leaving + excess;
}

static void deduct_exempt(const struct node *n, const struct node_group *g, uint64_t exempt, struct memory_view *view)
{
    /* A node that still awaits or converts its data reports that it is empty, because its leader would otherwise evict
     * to make up for the difference between their replicas. */
    bool is_complete = g->applied > 0;
    for (uint32_t i = 0; i < n->opt.groups && is_complete; i++) {
        is_complete = !floor_converts_replica(&n->groups[i]);
    }
    uint64_t of_others = is_complete ? min_u64(exempt, view->others) : 0;
    view->limit += exempt - of_others;
    view->others = is_complete ? view->others - of_others : 0;
}

/* --- Databases (docs/internals/cache.md, "Memory by database") */

static bool competes_for_memory(const struct node *n, const struct node_group *g)
{
    return !has_only_streams(n, g->id) && !is_restored_for_others(n, g);
}

/* Adds the group's use, multiplied by `sign`, to `used`. */
static void count_databases(const struct node_group *g, int sign, uint64_t used[DATABASES])
{
    if (sign != 0 && cache_machine(g) != NULL && cache_sm_usage(cache_machine(g)).bytes > 0) {
        for (uint32_t i = 0; i < DATABASES; i++) {
            used[i] += (uint64_t)sign * cache_sm_database_bytes(cache_machine(g), i);
        }
    }
}

static void count_overdrafts(const struct node *n, const struct node_group *g, uint64_t overdrawn[DATABASES])
{
    for (uint32_t i = 0; i < DATABASES && cache_machine(g) != NULL && competes_for_memory(n, g); i++) {
        overdrawn[i] += cache_sm_overdrawn_bytes(cache_machine(g), i);
    }
}

/* Removes the overdrafts of the other groups from the node's total in a group's view, so that they cause no refusal
 * there. They still count against the quota of their own database. */
static void deduct_overdrafts(const uint64_t all[DATABASES], const struct node_group *g, struct memory_view *view)
{
    for (uint32_t i = 0; i < DATABASES; i++) {
        uint64_t elsewhere = all[i] != 0 ? all[i] - cache_sm_overdrawn_bytes(cache_machine(g), i) : 0;
        view->others = minus_or_zero(view->others, elsewhere);
    }
}

void memory_sharing_refused(void *group, uint32_t database, uint64_t bytes)
{
    const struct node_group *g = group;
    struct node *n = group_cache(g)->n;
    n->tenants.of[RESOURCE_KEYS][database].refusals += g->counts_metrics;
    cache_here(n)->eviction.refused_bytes[database] = bytes;
}

static bool is_refused(const struct node *n, uint32_t database)
{
    const struct tenant_usage *usage = &n->tenants.of[RESOURCE_KEYS][database];
    /* One oversized write does not make a database full. */
    uint64_t bytes = SMALL_WRITE_BYTES + min_u64(cache_here(n)->eviction.refused_bytes[database], usage->used / 4);
    for (uint32_t i = 0; i < n->opt.groups && usage->used + usage->quota > 0; i++) {
        const struct cache_sm *store = cache_machine(&n->groups[i]);
        if (store != NULL && (usage->used == 0 || cache_sm_database_bytes(store, database) > 0) &&
            !cache_sm_fits(store, database, bytes) && !cache_sm_room_is_coming(store, database, bytes)) {
            return true;
        }
    }
    return false;
}

static bool pauses_workers(const struct node *n, uint32_t database)
{
    bool pauses = false;
    for (uint32_t i = 0; i < n->opt.groups && !pauses; i++) {
        const struct cache_sm *store = cache_machine(&n->groups[i]);
        pauses = store != NULL && cache_sm_overdraft_level(store, database) >= LEVEL_HALF_DRAWN;
    }
    return pauses;
}

static void publish_usage(struct node *n, const uint64_t used[DATABASES], uint64_t total)
{
    struct tenant_budget budget = tenant_memory_budget(memory_sharing_limit(n), used);
    budget.total = total;
    tenants_update(&n->tenants, RESOURCE_KEYS, budget, used);
    uint64_t apart[DATABASES] = {0};
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        count_databases(&n->groups[i], !competes_for_memory(n, &n->groups[i]), apart);
    }
    for (uint32_t i = 0; i < DATABASES; i++) {
        n->tenants.of[RESOURCE_KEYS][i].used += apart[i];
        n->tenants.of[RESOURCE_KEYS][i].is_refused = is_refused(n, i);
        n->tenants.of[RESOURCE_KEYS][i].pauses_workers = pauses_workers(n, i);
    }
}

static struct node_memory node_memory_of(const struct memory_view *view)
{
    struct node_memory node = {.limit = view->limit, .deficit = minus_or_zero(view->others, view->limit)};
    memcpy(node.elsewhere, view->elsewhere, sizeof node.elsewhere);
    return node;
}

/* The recorded figures matter only near the limit or near a shared quota, and are not worth an entry before that. */
static bool node_memory_is_outdated(const struct node *n, const struct cache_sm *store, const struct memory_view *view,
                                    const struct node_memory *now)
{
    const struct node_memory *recorded = cache_sm_node_memory(store);
    uint64_t quota = shared_quota(n), used = now->elsewhere[0] + cache_sm_database_bytes(store, 0);
    uint64_t drift = distance(now->limit, recorded->limit) + distance(now->deficit, recorded->deficit);
    for (uint32_t i = 0; i < DATABASES; i++) {
        drift += distance(now->elsewhere[i], recorded->elsewhere[i]);
    }
    bool is_short = !cache_sm_bound_is_provisional(store) &&
                    view->own + view->others > view->limit - view->limit / MEMORY_DRIFT_DIVISOR;
    return (is_short && drift > step_bytes(n)) ||
           (quota != 0 && distance(now->elsewhere[0], recorded->elsewhere[0]) >
                              step_bytes(n) + (quota - min_u64(used, quota)) / MEMORY_DRIFT_DIVISOR);
}

/* --- Reports */

static void send_report(struct node *n, struct node_group *g, const struct memory_view *view)
{
    struct memory_sharing *s = &group_cache(g)->sharing;
    uint64_t interval = n->now_ms / REPORT_INTERVAL_MS;
    if (g->leader == s->sent_to && interval == s->sent_interval &&
        distance(view->others, s->sent_bytes) <= step_bytes(n) &&
        (view->others_evictable > 0) == (s->sent_evictable > 0)) {
        return;
    }
    s->sent_to = g->leader;
    s->sent_interval = interval;
    s->sent_bytes = view->others;
    s->sent_evictable = view->others_evictable;
    if (g->leader != 0 && g->leader != n->opt.self) {
        struct node_memory node = node_memory_of(view);
        struct buf figures = {0};
        node_memory_put(&figures, &node);
        cache_send(n, g->leader,
                   &(struct cache_msg){.kind = CACHE_MSG_USAGE,
                                       .group = g->id,
                                       .version = view->others,
                                       .txn = view->others_evictable,
                                       .seq = memory_sharing_capacity(n),
                                       .dirty = figures.len > 0,
                                       .key = buf_slice(&figures)});
        buf_fini(&figures);
    }
}

bool memory_sharing_receive(struct node *n, struct node_group *g, node_id_t from, const struct cache_msg *m)
{
    struct memory_report report = {.others_bytes = m->version, .others_evictable = m->txn, .capacity = m->seq};
    struct reader r = reader_of(m->dirty ? m->key : SLICE_LIT(""));
    if (!node_memory_read(&r, &report.node)) {
        return false;
    }
    const struct node_peer *p = node_peer_of(n, from);
    if (p != NULL) {
        report.valid_until_ms = n->now_ms + REPORT_VALID_MS;
        group_cache(g)->sharing.reports[p - n->peers] = report;
        cache_here(n)->memory_reported = true;
    }
    return true;
}

/* Makes `view` that of the fullest node with a replica of `g`. Returns false unless the figures of a
 * majority of the voters are known. */
static bool add_reports(struct node *n, const struct node_group *g, struct memory_view *view)
{
    const struct consensus_config *config = consensus_config_now(g->consensus);
    uint32_t voters = 0, known = 0;
    uint64_t spread = view->elsewhere[0]; /* The quota of database 0 must hold on every node. */
    for (uint32_t i = 0; i < config->count; i++) {
        const struct consensus_member *member = &config->members[i];
        const struct node_peer *p = node_peer_of(n, member->id);
        const struct memory_report *report = p != NULL ? &group_cache(g)->sharing.reports[p - n->peers] : NULL;
        bool valid = report != NULL && n->now_ms < report->valid_until_ms;
        if (valid && report->others_bytes > view->others) {
            view->others = report->others_bytes;
            view->others_evictable = report->others_evictable;
            memcpy(view->elsewhere, report->node.elsewhere, sizeof view->elsewhere);
        }
        if (valid && report->node.elsewhere[0] > spread) {
            spread = report->node.elsewhere[0];
        }
        /* CONFIG SET maxmemory must not overfill a smaller node, even one that is down at the moment. */
        if (report != NULL && report->capacity != 0 && chosen_limit(n) != 0 && !has_only_streams(n, g->id)) {
            view->limit = min_u64(view->limit, report->capacity);
        }
        voters += member->voter;
        known += member->voter && (valid || member->id == n->opt.self);
    }
    view->elsewhere[0] = spread;
    return known > voters / 2;
}

/* --- Bounds */

struct wanted_bound {
    uint64_t bytes;
    bool is_due; /* The current bound is too far from it to stay. */
};

static struct wanted_bound wanted_bound(const struct memory_view *view, uint64_t current, uint64_t ignored)
{
    uint64_t bytes = memory_marked_bound(view);
    bool has_wrong_mark = memory_bound_is_provisional(bytes) != memory_bound_is_provisional(current);
    return (struct wanted_bound){bytes, has_wrong_mark ||
                                            (bytes != current && memory_bound_is_outdated(view, current, ignored))};
}

/* Small databases go on writing when memory is full. A few evictable keys among those writes must not bring back an
 * overdraft that was withdrawn, because the largest database would take it. */
static void withhold_overdraft(struct memory_view *view, uint64_t current)
{
    view->evicts &=
        memory_bound_is_provisional(current) ||
        view->evictable + view->others_evictable > memory_excess(view) + view->limit / MEMORY_EVICTION_DIVISOR ||
        memory_excess(view) == 0;
}

/* Under Raft, a follower reports to the leader, and the leader proposes the bound. */
static void report_or_propose(struct node *n, struct node_group *g, struct memory_view view, uint64_t ignored)
{
    struct group_cache *q = group_cache(g);
    send_report(n, g, &view);
    if (view.limit == 0 || !leader_entry_can_propose(n, g, &q->bound)) {
        return;
    }
    bool may_raise = add_reports(n, g, &view);
    uint64_t current = cache_sm_bound(cache_machine(g));
    withhold_overdraft(&view, current);
    struct wanted_bound wanted = wanted_bound(&view, current, ignored);
    struct node_memory node = node_memory_of(&view);
    wanted.is_due |= node_memory_is_outdated(n, cache_machine(g), &view, &node);
    if (wanted.is_due && wanted.bytes != 0 && (may_raise || wanted.bytes <= current)) {
        struct buf entry = {0};
        buf_put_u8(&entry, SERVICE_CACHE);
        buf_put_u8(&entry, CACHE_ENTRY_BOUND);
        buf_put_u64(&entry, wanted.bytes);
        node_memory_put(&entry, &node);
        leader_entry_propose(n, g, &q->bound, buf_slice(&entry));
        buf_fini(&entry);
    }
}

/* Under PBFT, every node votes. The bound also tells the replicas when eviction is due, so then it must be exact. */
static void vote(struct node *n, struct node_group *g, struct memory_view view, uint64_t ignored)
{
    struct group_cache *q = group_cache(g);
    if (view.limit == 0 || !leader_entry_can_propose(n, g, &q->bound)) {
        return;
    }
    uint64_t current = cache_sm_vote(cache_machine(g), origin_slot(n->origin));
    withhold_overdraft(&view, current);
    struct wanted_bound wanted = wanted_bound(&view, current, ignored);
    if (wanted.bytes != 0 && (wanted.is_due || (view.evicts && wanted.bytes != current))) {
        cache_propose_number(q, &q->bound, CACHE_ENTRY_VOTE, wanted.bytes);
    }
}

static uint64_t node_evictable_bytes(const struct node *n)
{
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        bytes += cache_machine(&n->groups[i]) != NULL ? eviction_evictable_bytes(&n->groups[i]) : 0;
    }
    return bytes;
}

/* Measures the expired data of each group, and returns the sum over the groups that share CACHE_MEMORY. */
static uint64_t measure_expired(struct node *n)
{
    uint64_t sum = 0;
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        const struct node_group *g = &n->groups[i];
        if (cache_machine(g) != NULL) {
            uint64_t now_ms = g->ready ? group_log_now(n, g) : g->applied_time;
            sum += group_cache(g)->sharing.expired_bytes =
                has_only_streams(n, i) ? 0 : cache_sm_expired_bytes(cache_machine(g), now_ms);
        }
    }
    return sum;
}

/* Proposes the bounds that are wrong by more than `ignored` bytes, sends the reports that are due, and starts
 * evictions. */
static void update_bounds(struct node *n, uint64_t ignored)
{
    eviction_update(n);
    ceiling_update(n);
    uint64_t live = memory_sharing_used_bytes(n) - measure_expired(n), all_evictable = node_evictable_bytes(n);
    bool exempts = was_just_restored(n) && memory_sharing_limit(n) != 0;
    uint64_t exempt = exempts ? measure_exempt(n) : 0;
    cache_here(n)->memory_reported = false;
    uint64_t used[DATABASES] = {0}, overdrawn[DATABASES] = {0};
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        count_databases(&n->groups[i], competes_for_memory(n, &n->groups[i]), used);
        count_overdrafts(n, &n->groups[i], overdrawn);
    }
    memcpy(n->tenants.overshoot[RESOURCE_KEYS], overdrawn, sizeof overdrawn);
    publish_usage(n, used, live);
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        struct node_group *g = &n->groups[i];
        if (cache_machine(g) == NULL) {
            continue;
        }
        struct group_cache *q = group_cache(g);
        uint64_t own = cache_sm_usage(cache_machine(g)).bytes, evictable = eviction_evictable_bytes(g);
        struct memory_view view = {.limit = memory_sharing_limit(n),
                                   .own = own,
                                   .expired = q->sharing.expired_bytes,
                                   .others = live - (own - q->sharing.expired_bytes),
                                   .groups = node_groups_of(n, SERVICE_CACHE).count,
                                   .evicts = cache_here(n)->eviction.evicts,
                                   .evictable = evictable,
                                   .others_evictable = all_evictable - evictable};
        memcpy(view.elsewhere, used, sizeof used);
        count_databases(g, -competes_for_memory(n, g), view.elsewhere);
        if (competes_for_memory(n, g)) {
            deduct_overdrafts(overdrawn, g, &view);
        }
        if (exempts) {
            deduct_exempt(n, g, exempt, &view);
        }
        view = has_only_streams(n, i) ? stream_group_view(n, own) : view;
        q->sharing.seen_bytes = own;
        q->sharing.seen_bound = cache_sm_bound(cache_machine(g));
        (cache_here(n)->is_bft ? vote : report_or_propose)(n, g, view, ignored);
        q->eviction.holds_writes = false;
        if (view.evicts && g->ready && !is_restored_for_others(n, g)) {
            eviction_relieve_quotas(n, g, view.expired);
        }
        if (view.evicts && view.limit != 0 && g->ready && !is_restored_for_others(n, g)) {
            add_reports(n, g, &view);
            eviction_relieve(n, g, view);
        }
    }
}

void memory_sharing_turn(struct node *n)
{
    uint64_t wake_ms = cache_here(n)->eviction.wake_ms;
    bool changed = cache_here(n)->memory_reported || (wake_ms != 0 && wake_ms <= n->now_ms);
    for (uint32_t i = 0; i < n->n_dirty && !changed; i++) {
        const struct node_group *g = &n->groups[n->dirty[i]];
        const struct memory_sharing *s = &group_cache(g)->sharing;
        changed =
            cache_machine(g) != NULL &&
            (distance(cache_sm_usage(cache_machine(g)).bytes, s->seen_bytes) > step_bytes(n) ||
             cache_sm_bound(cache_machine(g)) != s->seen_bound || (!cache_here(n)->is_bft && g->leader != s->sent_to));
    }
    if (changed) {
        update_bounds(n, step_bytes(n));
    }
}

/* --- Directories */

/* Returns one directory's part of `total`: what the `others` on this node leave, but at least an equal part. */
static uint64_t directory_part(const struct node *n, uint64_t total, uint64_t others)
{
    uint64_t equal = total / node_groups_of(n, SERVICE_CACHE).count;
    return others + equal < total ? total - others : equal;
}

static void limit_directories(struct node *n)
{
    struct cache_counts all;
    cache_counts(n, &all);
    uint64_t keys = n->opt.cache_directory_keys != 0 ? n->opt.cache_directory_keys : DIRECTORY_KEYS;
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        const struct node_group *g = &n->groups[i];
        struct home *home = group_cache(g)->home;
        if (home == NULL) {
            continue;
        }
        struct home_stats own;
        home_stats(home, &own);
        uint64_t bytes = directory_part(n, memory_sharing_limit(n) / DIRECTORY_SHARE, all.home.bytes - own.bytes);
        home_clock(home, n->now_ms);
        schedule_mark(n, i);
        home_set_limits(home, directory_part(n, keys, all.home.keys - own.keys) + 1,
                        memory_sharing_limit(n) == 0 || bytes > DIRECTORY_BYTES_MIN ? bytes : DIRECTORY_BYTES_MIN);
    }
}

void memory_sharing_update(struct node *n)
{
    update_bounds(n, 0);
    limit_directories(n);
}
