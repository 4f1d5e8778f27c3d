/* Measures this node, and keeps the levels of its groups up to date (recorded_levels.h). Under Raft every node reports
 * to its peers, and each leader combines the reports of its replicas. Under PBFT every node votes in the log. */
#include "nodes/base_node/membership/version_floor.h"
#include "nodes/base_node/replica/recorded_levels.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/base_node/peers/peer_condition.h"
#include "nodes/state_machine/request_origin.h"
#include "nodes/service_calls.h"
#include "nodes/services.h"
#include "utils/hash.h"
#include "utils/settings/quotas.h"

#include <sys/param.h>

enum { REPEAT_MS = 400, VALID_MS = 3000, STARTUP_MS = 1000, STEP_DIVISOR = 256, STEP_BYTES_MIN = 1024 };
enum { LOG_INTERVAL_MS = 5000 };
enum { PAUSE_STEP_BYTES_MIN = 64 * 1024 };

struct level_report {
    struct tenant_levels levels;
    uint64_t unit_bytes; /* See disk_sharing.unit_bytes. */
    uint64_t at_ms;
};

struct node_levels {
    struct tenant_levels own;
    struct level_report received[NODE_PEERS_MAX]; /* `received` is indexed like node.peers. */
    uint64_t sent_hash, sent_ms; /* of the last report; the hash is 0 if the report restricted nothing */
    uint64_t step_bytes;         /* The node is measured again when tenant_table.unmeasured_bytes reaches this. */
    uint64_t full_queue_bytes[DATABASES]; /* what a database's queues used when they became full, or 0 */
    struct logged_state {
        bool is_refused;
        uint64_t quiet_until_ms;
    } logged[RESOURCE_COUNT][DATABASES];
};

struct level_proposal {
    struct leader_entry entry;
    struct tenant_levels levels;
    struct growth_limit limit;
    uint64_t metered_bytes[NODE_PEERS_MAX]; /* the group's size in each peer's last report */
};

static struct node_levels *node_levels(const struct node *n)
{
    return n->priv[SERVICE_LEVELS];
}

static struct tenant_levels higher(struct tenant_levels a, struct tenant_levels b)
{
    return levels_are_ample(&b) ? a : levels_reached_by((struct tenant_levels[]){a, b}, 2, 1);
}

static uint64_t step_within(uint64_t step, uint64_t limit)
{
    return limit != 0 && limit / STEP_DIVISOR < step ? limit / STEP_DIVISOR : step;
}

/* The allowance for draining starts once all groups refuse the database, so earlier writes do not use it up. */
static enum tenant_level queue_level(struct node *n, uint32_t db)
{
    const struct tenant_usage *u = &n->tenants.of[RESOURCE_QUEUES][db];
    uint64_t *start = &node_levels(n)->full_queue_bytes[db];
    bool is_full = u->level >= LEVEL_FULL && n->now_ms >= n->started_ms + STARTUP_MS;
    for (uint32_t i = 0; i < n->opt.groups && is_full && *start == 0; i++) {
        const struct node_group *g = &n->groups[i];
        is_full = !g->hosted || g->leader == 0 || recorded_levels(g)->queues[db] >= LEVEL_FULL;
    }
    *start = !is_full ? 0 : *start != 0 ? *start : u->used;
    *start = MIN(*start, u->used);
    return is_full && u->used >= *start + tenant_overdraft(*start) ? LEVEL_EXHAUSTED : u->level;
}

uint64_t levels_memory_limit(const struct node *n, enum tenant_resource resource)
{
    bool is_locks = resource == RESOURCE_LOCKS;
    uint64_t earlier = is_locks ? n->opt.earlier_lock_memory_bytes : n->opt.earlier_queue_memory_bytes;
    if (n->cluster_version < FEATURE_FITTING_MEMORY && earlier != 0) {
        return earlier;
    }
    return is_locks ? n->opt.lock_memory_bytes : n->opt.queue_memory_bytes;
}

static void measure(struct node *n, const struct quotas *quotas)
{
    struct node_levels *here = node_levels(n);
    uint64_t step =
        step_within(step_within(LEVELS_STEP_BYTES_MAX, n->opt.queue_memory_bytes), n->opt.lock_memory_bytes);
    for (uint32_t resource = 0; resource < RESOURCE_COUNT; resource++) {
        for (uint32_t db = 0; db < DATABASES; db++) {
            n->tenants.of[resource][db].quota = quotas->bytes[resource][db];
            step = resource != RESOURCE_KEYS ? step_within(step, quotas->bytes[resource][db]) : step;
        }
    }
    here->step_bytes = step > STEP_BYTES_MIN ? step : STEP_BYTES_MIN;
    services_call(measure_tenants, n);
    n->tenants.unmeasured_bytes = 0;
    for (uint32_t db = 0; db < DATABASES; db++) {
        here->own.queues[db] = here->own.topics[db] = (uint8_t)queue_level(n, db);
        here->own.locks[db] = (uint8_t)n->tenants.of[RESOURCE_LOCKS][db].level;
        here->own.disk[db] = (uint8_t)n->tenants.of[RESOURCE_DISK][db].level;
    }
}

/* Returns by how much a group may grow between two measurements. All groups together add an eighth of `unit_bytes`. */
static uint64_t pause_step(const struct node *n, uint64_t unit_bytes)
{
    return MAX(unit_bytes / 8 / n->opt.groups, PAUSE_STEP_BYTES_MIN);
}

/* A limit counts from the size that the group had when the disk was measured, so a late one admits nothing twice. */
static struct growth_limit limit_from(const struct node *n, uint64_t metered_bytes, uint64_t unit_bytes)
{
    return (struct growth_limit){unit_bytes != 0 ? metered_bytes + pause_step(n, unit_bytes) : 0, unit_bytes};
}

/* --- Reports under Raft */

/* A report has the node's levels. If its disk limits growth, `unit_bytes` and each group's metered size follow. */
static void send_report(struct node *n)
{
    struct node_levels *here = node_levels(n);
    uint64_t unit_bytes = n->cluster_version >= FEATURE_GROWTH_LIMITS ? n->disk_sharing.unit_bytes : 0;
    struct buf notice = {0};
    buf_put_u8(&notice, SERVICE_ADMIN);
    buf_put_u8(&notice, ADMIN_LEVELS);
    buf_append_slice(&notice, slice_of(&here->own, sizeof here->own));
    for (uint32_t i = 0; unit_bytes != 0 && i <= n->opt.groups; i++) {
        buf_put_u64(&notice, i == 0 ? unit_bytes : n->groups[i - 1].space.metered_bytes);
    }
    uint64_t hash = unit_bytes != 0 || !levels_are_ample(&here->own) ? hash_bytes(0, buf_slice(&notice)) : 0;
    if (hash != here->sent_hash || (hash != 0 && n->now_ms >= here->sent_ms + REPEAT_MS)) {
        here->sent_hash = hash;
        here->sent_ms = n->now_ms;
        for (uint32_t i = 0; i < n->n_peers; i++) {
            admin_notify(n, &n->peers[i], 0, buf_slice(&notice));
        }
    }
    buf_fini(&notice);
}

void levels_receive(struct node *n, const struct node_peer *from, struct reader *r)
{
    struct level_report *report = &node_levels(n)->received[from - n->peers];
    if (!levels_decode(reader_take(r, sizeof report->levels), n->cluster_version, &report->levels)) {
        metrics_refused(&n->metrics, REFUSED_PEER);
        return;
    }
    report->unit_bytes = reader_left(r) == (1 + (size_t)n->opt.groups) * sizeof(uint64_t) ? reader_u64(r) : 0;
    for (struct node_group *g = n->groups; report->unit_bytes != 0 && g < n->groups + n->opt.groups; g++) {
        ((struct level_proposal *)g->priv[SERVICE_LEVELS])->metered_bytes[from - n->peers] = reader_u64(r);
    }
    report->at_ms = n->now_ms;
    n->tenants.unmeasured_bytes += LEVELS_STEP_BYTES_MAX;
}

static const struct level_report *recent_report(const struct node *n, const struct node_peer *p)
{
    const struct level_report *report = p != NULL ? &node_levels(n)->received[p - n->peers] : NULL;
    return report != NULL && n->read_ms < report->at_ms + VALID_MS && peer_linked(p) ? report : NULL;
}

/* Returns a node's own levels, or LEVEL_AMPLE if it has not reported any recently. */
static struct tenant_levels report_of(struct node *n, node_id_t id)
{
    struct tenant_levels out = {0};
    if (id == n->opt.self) {
        return node_levels(n)->own;
    }
    const struct node_peer *p = node_peer_of(n, id);
    const struct level_report *report = recent_report(n, p);
    if (report == NULL) {
        return out;
    }
    /* A node that cannot apply entries would go on reporting memory that consumers have long freed. */
    memcpy(out.disk, report->levels.disk, sizeof out.disk);
    return peer_has_condition(n, p, CONDITION_DISK_STALLED | CONDITION_LOG_ENDS | CONDITION_LEAVING) ? out
                                                                                                     : report->levels;
}

/* Returns the growth limit that a node wants for the group, or none if it has not reported recently. */
static struct growth_limit limit_of(struct node *n, const struct node_group *g, node_id_t id)
{
    const struct level_proposal *here = g->priv[SERVICE_LEVELS];
    const struct node_peer *p = node_peer_of(n, id);
    if (id == n->opt.self) {
        return limit_from(n, g->space.metered_bytes, n->disk_sharing.unit_bytes);
    }
    const struct level_report *report = recent_report(n, p);
    return report != NULL ? limit_from(n, here->metered_bytes[p - n->peers], report->unit_bytes)
                          : (struct growth_limit){0};
}

/* The fullest replica decides on memory. Disks decide only if the group has no quorum without them. */
static struct tenant_levels combine_reports(struct node *n, const struct node_group *g, struct growth_limit *limit)
{
    struct growth_limit limits[CONSENSUS_MEMBERS_MAX];
    const struct consensus_config *c = consensus_config_now(g->consensus);
    struct tenant_levels out = {0}, anywhere = {0}, of_voters[CONSENSUS_MEMBERS_MAX];
    uint32_t count = 0, voters = 0, absent = 0;
    for (const struct consensus_member *m = c->members; m < c->members + c->count; m++) {
        const struct node_peer *p = node_peer_of(n, m->id);
        of_voters[count] = report_of(n, m->id);
        out = higher(out, of_voters[count]);
        count += m->voter && !levels_are_ample(&of_voters[count]);
        limits[voters] = limit_of(n, g, m->id);
        voters += m->voter;
        absent += m->voter && m->id != n->opt.self && (p == NULL || !peer_linked(p));
    }
    uint32_t faults = faults_tolerated(n->faults, voters), needed = absent < faults ? faults - absent + 1 : 1;
    struct tenant_levels blocking = levels_reached_by(of_voters, count, needed);
    *limit = growth_limit_reached_by(limits, voters, needed);
    for (uint32_t i = 0; g->id == node_groups_of(n, SERVICE_QUEUE).first && i < n->opt.n_members; i++) {
        anywhere = higher(anywhere, report_of(n, n->opt.members[i].id));
    }
    memcpy(out.disk, blocking.disk, sizeof out.disk);
    memcpy(out.topics, anywhere.topics, sizeof out.topics);
    return out;
}

/* --- Entries */

/* A limit is renewed before it pauses writes, but small changes are not worth an entry. */
static bool is_outdated(const struct node *n, const struct node_group *g, struct growth_limit a, struct growth_limit b)
{
    uint64_t drift = g->space.metered_bytes > a.pause_bytes ? 0 : pause_step(n, a.unit_bytes) / 2;
    return MAX(a.pause_bytes, b.pause_bytes) - MIN(a.pause_bytes, b.pause_bytes) > drift ||
           MIN(a.unit_bytes, b.unit_bytes) < MAX(a.unit_bytes, b.unit_bytes) / 8 * 7 ||
           (a.unit_bytes ^ b.unit_bytes) & 1;
}

static void propose(struct node *n, struct node_group *g, bool may_lower)
{
    const struct level_machine *m = g->machine[SERVICE_LEVELS];
    struct level_proposal *last = g->priv[SERVICE_LEVELS];
    bool is_bft = consensus_is_bft(n->opt.protocol);
    leader_entry_applied(g, &last->entry);
    bool is_in_flight = last->entry.index != 0;
    uint32_t slot = is_bft ? origin_slot(n->origin) : 0;
    struct tenant_levels current = is_in_flight ? last->levels : m->votes[slot];
    struct growth_limit before = is_in_flight ? last->limit : m->limit_votes[slot], limit = limit_of(n, g, n->opt.self);
    struct tenant_levels wanted = is_bft ? node_levels(n)->own : combine_reports(n, g, &limit);
    /* A rise does not wait for the entry in flight, because clients go on writing meanwhile. */
    wanted = may_lower && !is_in_flight ? wanted : higher(wanted, current);
    limit = cluster_version_of(n, g) >= FEATURE_GROWTH_LIMITS && (may_lower || limit.unit_bytes != 0) ? limit : before;
    if ((memcmp(&wanted, &current, sizeof wanted) != 0 || is_outdated(n, g, before, limit)) &&
        leader_entry_has_room(n, &last->entry)) {
        uint8_t op[1 + sizeof wanted + sizeof limit] = {SERVICE_LEVELS};
        memcpy(op + 1, &wanted, sizeof wanted);
        le64_put(op + 1 + sizeof wanted, limit.pause_bytes);
        le64_put(op + 1 + sizeof wanted + sizeof limit.pause_bytes, limit.unit_bytes);
        if (leader_entry_propose(n, g, &last->entry, slice_of(op, sizeof op - (limit.unit_bytes ? 0 : sizeof limit)))) {
            last->levels = wanted;
            last->limit = limit;
        }
    }
}

/* A database at its limit changes state all the time, so each line is followed by a pause. */
static void log_changes(struct node *n, uint32_t db)
{
    for (enum tenant_resource resource = 0; resource < RESOURCE_COUNT; resource++) {
        const struct tenant_usage *u = &n->tenants.of[resource][db];
        struct logged_state *last = &node_levels(n)->logged[resource][db];
        if (u->is_refused != last->is_refused && n->now_ms >= last->quiet_until_ms) {
            *last = (struct logged_state){u->is_refused, n->now_ms + LOG_INTERVAL_MS};
            node_log(n, u->is_refused ? LOG_WARN : LOG_INFO, ABOUT(DATABASE_FULL),
                     "database %u %s (%s): it uses %llu bytes on this node%s", db,
                     u->is_refused ? "is full" : "has room again", tenant_resource_name(resource),
                     (unsigned long long)u->used,
                     u->is_refused && u->quota != 0 && u->quota <= u->limit ? ", and has reached its quota" : "");
        }
    }
}

void levels_update(struct node *n)
{
    const struct quotas *quotas;
    /* A node that has just started lacks the reports of its peers. */
    bool may_lower = services_quotas(n, &quotas) && n->now_ms >= n->started_ms + STARTUP_MS;
    measure(n, quotas);
    if (!consensus_is_bft(n->opt.protocol) && !n->divergence.found) {
        send_report(n);
    }
    struct tenant_levels recorded = {0};
    for (struct node_group *g = n->groups; g < n->groups + n->opt.groups; g++) {
        if (g->hosted && g->ready && floor_is_reached(n)) {
            propose(n, g, may_lower);
        }
        recorded = g->hosted ? higher(recorded, *recorded_levels(g)) : recorded;
    }
    for (uint32_t db = 0; db < DATABASES; db++) {
        n->tenants.of[RESOURCE_QUEUES][db].is_refused = recorded.queues[db] >= LEVEL_FULL;
        n->tenants.of[RESOURCE_LOCKS][db].is_refused = recorded.locks[db] >= LEVEL_FULL;
        n->tenants.of[RESOURCE_DISK][db].is_refused = recorded.disk[db] != LEVEL_AMPLE;
        n->tenants.of[RESOURCE_DISK][db].pauses_workers = recorded.disk[db] >= LEVEL_HALF_DRAWN;
        log_changes(n, db);
    }
}

void levels_turn(struct node *n)
{
    if (n->tenants.unmeasured_bytes > 0 && n->tenants.unmeasured_bytes >= node_levels(n)->step_bytes) {
        levels_update(n);
    }
}

static void forget_proposal(struct node *n, struct node_group *g)
{
    (void)n;
    ((struct level_proposal *)g->priv[SERVICE_LEVELS])->entry = (struct leader_entry){0};
}

void levels_distribute(struct node *n, struct node_group *g)
{
    forget_proposal(n, g); /* The snapshot may cover it. */
    services_call(set_levels, n, g, recorded_levels(g));
}

/* A new or restored group gets its levels before its first write. */
static void leader_ready(struct node *n, struct node_group *g)
{
    (void)g;
    levels_update(n);
}

static bool authorize(const struct node_group *g, const struct applied_op *e)
{
    (void)e;
    return g->cluster_version >= FEATURE_TENANTS;
}

const struct service LEVEL_SERVICE = {
    .name = "levels",
    .id = SERVICE_LEVELS,
    .machine = &LEVEL_MACHINE,
    .holds_settings = true,
    .node_bytes = sizeof(struct node_levels),
    .group_bytes = sizeof(struct level_proposal),
    .leader_changed = forget_proposal,
    .leader_ready = leader_ready,
    .authorize = authorize,
    .apply = levels_apply,
};
