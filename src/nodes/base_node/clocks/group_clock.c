/* Maintains a group's two clocks: log time, which runs only while the group has a leader, and key time, which also
 * counts downtime. An idle leader writes ticks, entries that only record the log time. A new leader accounts for the
 * time since the last entry. The origin (origin_ms) is the Unix time at which key time was 0.
 *
 * Invariants:
 * - Downtime changes only in an entry, and under Raft key time jumps only before a new leader serves anything.
 * - Wall clocks never move log time up to a pending deadline, and never move it at all while a lock has one.
 * - Under Raft, origin_ms errs on the late side, so a wrong estimate counts too little downtime and never too much. */
#include "nodes/base_node/clocks/group_clock.h"

#include "nodes/base_node/members.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/membership/version_floor.h"
#include "nodes/node_state.h"
#include "nodes/service_calls.h"
#include "utils/compare.h"

enum {
    /* An idle leader writes a tick at the first multiple of TICK_GRID_MS after TICK_MS has passed, that is every 900
     * ms. The grid lets the ticks of several groups share one disk write. */
    TICK_MS = 601,
    TICK_GRID_MS = 300,
    ORIGIN_SLACK_MS = 50, /* origin_ms is corrected when it differs from the wall clocks by more than this. */
    /* A new leader subtracts this from the time that it measures since the last entry. It allows for ORIGIN_SLACK_MS
     * and for the drift of clock samples, so that no key expires early. */
    RESUME_MARGIN_MS = 100,
    CLOCKS_RETRY_MS = 50,  /* How often a new leader polls its peers while it knows none of their clocks. */
    CLOCKS_WAIT_MS = 2000, /* How long a node that has just started waits for the clocks of its peers. */
    /* An entry explains a longer gap by one millisecond for this much work, which allows for a machine that is eight
     * times slower than the work meter assumes. */
    PBFT_WORK_PER_MS = 125000,
    /* After a pause at cluster version 9, PBFT's log time runs PBFT_SLOWDOWN times slower for as long again plus
       PBFT_SLOW_MS_MIN, up to PBFT_SLOW_MS_MAX. */
    PBFT_SLOWDOWN = 8,
    PBFT_SLOW_MS_MIN = 500,
    PBFT_SLOW_MS_MAX = 30000,
    PAUSE_ENTRY_MS = 200, /* An idle Raft leader records a pause after this time. */
};

void group_clock_save(const struct group_clock *c, uint32_t version, struct buf *out)
{
    if (version >= FEATURE_CLOCK) {
        buf_put_u64(out, c->downtime_ms);
        buf_put_u8(out, c->anchored);
        buf_put_u64(out, (uint64_t)c->origin_ms);
        buf_put_u64(out, c->batch_ms);
        buf_put_u64(out, c->term);
    }
    if (version >= FEATURE_LONG_COMMANDS) {
        buf_put_u8(out, c->expects_pause);
        buf_put_u32(out, c->slow_ms);
    }
    if (version >= FEATURE_BOUNDED_PAUSES) {
        buf_put_u32(out, c->pause_ms);
    }
}

bool group_clock_load(struct group_clock *c, uint32_t version, struct reader *r)
{
    const int64_t limit = INT64_C(1) << 61;
    *c = (struct group_clock){0};
    if (version >= FEATURE_CLOCK) {
        c->downtime_ms = reader_u64(r);
        c->anchored = reader_u8(r) != 0;
        c->origin_ms = (int64_t)reader_u64(r);
        c->batch_ms = reader_u64(r);
        c->term = reader_u64(r);
    }
    if (version >= FEATURE_LONG_COMMANDS) {
        c->expects_pause = reader_u8(r) != 0;
        c->slow_ms = reader_u32(r);
    }
    if (version >= FEATURE_BOUNDED_PAUSES) {
        c->pause_ms = reader_u32(r);
    }
    return r->ok && c->downtime_ms < (uint64_t)limit && c->origin_ms < limit && c->origin_ms > -limit;
}

void group_clock_set(struct node_group *g, const struct group_clock *c)
{
    g->clock = *c;
    services_each (s) {
        if ((*s)->machine->set_downtime != NULL) {
            (*s)->machine->set_downtime(g->machine[(*s)->id], c->downtime_ms);
        }
    }
}

/* Returns how long the group may go without an entry, or UINT64_MAX if nothing depends on log time. */
static uint64_t idle_limit_ms(const struct node_group *g)
{
    uint64_t limit = UINT64_MAX;
    services_each (s) {
        limit = (*s)->idle_limit_ms != NULL ? min_u64(limit, (*s)->idle_limit_ms(g)) : limit;
    }
    return limit;
}

/* Returns the origin (Unix time minus key time) that maps the log time `log_ms` to the Unix time `wall_ms`. */
static int64_t origin_at(const struct group_clock *c, uint64_t log_ms, uint64_t wall_ms)
{
    return (int64_t)(wall_ms - log_ms - c->downtime_ms);
}

/* Returns how far the Unix time `wall_ms` is past the newest applied entry; 0 if it is not, or if that is unknown. */
static uint64_t elapsed_ms(const struct node_group *g, uint64_t wall_ms)
{
    int64_t origin = origin_at(&g->clock, g->applied_time, wall_ms);
    return g->clock.anchored && origin > g->clock.origin_ms ? (uint64_t)origin - (uint64_t)g->clock.origin_ms : 0;
}

static uint64_t wall_low_ms(const struct node *n)
{
    return n->now_ms + (uint64_t)n->wall.agreed.low_ms;
}

static uint64_t wall_high_ms(const struct node *n)
{
    return n->now_ms + (uint64_t)n->wall.agreed.high_ms;
}

/* Proposes a clock entry. If `c` is NULL the entry is a tick, which only records the log time. */
static bool propose(struct node *n, struct node_group *g, const struct group_clock *c)
{
    struct buf op = {0};
    buf_put_u8(&op, SERVICE_META);
    buf_put_u8(&op, META_CLOCK);
    if (c != NULL) {
        group_clock_save(c, FEATURE_CLOCK, &op);
    }
    bool proposed = leader_entry_propose(n, g, &g->clock_duty.entry, buf_slice(&op));
    buf_fini(&op);
    return proposed;
}

/* --- A new Raft leader */

bool group_clock_is_resuming(const struct node_group *g)
{
    /* A group whose clock has no origin_ms yet needs no wait. But a new leader may not have applied the entry that sets
     * it, so `anchored` cannot be trusted here. */
    return g->may.keep_time && !g->ready && !g->clock_duty.resumed;
}

/* Returns true if a new leader should wait for more peers' wall clocks before it measures the downtime. After a restart
 * of the whole cluster, the first majority may include a wrong clock, and a node that leads alone has no other clock
 * yet. The measurement cannot be corrected later, so a short wait is worthwhile. */
static bool waits_for_clocks(const struct node *n)
{
    bool more_may_come = n->wall.clocks < n->opt.n_members && n->now_ms < n->started_ms + CLOCKS_WAIT_MS;
    return more_may_come && !wall_clock_is_precise(n);
}

static bool leads_alone(const struct node_group *g)
{
    const struct consensus_config *config = consensus_config_now(g->consensus);
    uint32_t voters = 0;
    for (uint32_t i = 0; i < config->count; i++) {
        voters += config->members[i].voter;
    }
    return voters == 1;
}

/* Proposes a new leader's first clock entry, which splits the time since the last entry into two parts. The previous
 * leader may have been running without writing entries for up to idle_limit_ms, so that much is added to log time. The
 * rest counts as downtime. */
static void propose_resume(struct node *n, struct node_group *g)
{
    uint64_t elapsed = elapsed_ms(g, wall_low_ms(n));
    elapsed -= min_u64(elapsed, RESUME_MARGIN_MS);
    uint64_t idle = min_u64(elapsed, min_u64(idle_limit_ms(g), CLOCK_IDLE_MS_MAX)), before = g->last_time;
    struct group_clock c = g->clock;
    c.downtime_ms += elapsed - idle;
    g->last_time += idle;
    int64_t origin = origin_at(&c, g->last_time, wall_high_ms(n));
    c.origin_ms = origin > c.origin_ms ? origin : c.origin_ms;
    if (!propose(n, g, &c)) {
        g->last_time = before;
        return;
    }
    g->clock_duty.resumed = true;
    g->lead_time = g->last_time;
    g->lead_at_ms = n->now_ms;
}

bool group_clock_resume(struct node *n, struct node_group *g)
{
    if (g->clock_duty.resumed) {
        return g->clock_duty.entry.index == 0;
    }
    if (!g->may.keep_time || !g->clock.anchored) {
        g->lead_time = g->last_time;
        g->lead_at_ms = n->now_ms;
        return true;
    }
    wall_clock_update(n);
    if (!wall_clock_is_confirmed(n) && !leads_alone(g)) {
        /* The downtime is measured only now, and this node's wall clock alone is not trusted for it. The peers that
         * elected this node can also report their clocks, so poll them again soon. */
        n->wall.poll_ms = min_u64(n->wall.poll_ms, n->now_ms + CLOCKS_RETRY_MS);
    } else if (!waits_for_clocks(n)) {
        propose_resume(n, g);
    }
    return false;
}

/* --- Pauses under Raft */

void group_clock_stop(struct node *n, struct node_group *g, uint64_t ms)
{
    struct clock_duty *duty = &g->clock_duty;
    if (group_leads(g) && g->may.keep_time && (g->ready || duty->resumed)) {
        g->lead_at_ms += ms;
        duty->propose_at_ms = duty->unproposed_ms == 0 ? n->now_ms - ms + PAUSE_ENTRY_MS : duty->propose_at_ms;
        duty->unproposed_ms += ms;
        duty->unapplied_ms += ms;
        schedule_mark(n, g->id);
    }
}

enum propose_result group_clock_propose_pause(struct node *n, struct node_group *g)
{
    uint8_t op[2 + sizeof(uint64_t)] = {SERVICE_META, META_CLOCK};
    uint64_t ms = g->clock_duty.unproposed_ms, index;
    le64_put(op + 2, ms);
    g->clock_duty.unproposed_ms = 0;
    enum propose_result result = group_propose(n, g, slice_of(op, sizeof op), &index);
    g->clock_duty.unproposed_ms = result == PROPOSE_OK ? 0 : ms;
    return result;
}

uint64_t group_clock_read_ms(const struct node *n, const struct node_group *g)
{
    return group_log_now(n, g) + g->clock_duty.unapplied_ms;
}

/* --- A ready leader */

/* Returns true, with the corrected clock in *c, if origin_ms is not set yet, or no longer fits the wall clocks because
 * they have drifted or been set. Only the mapping to Unix time changes, so no TTL jumps. */
static bool needs_origin(const struct node *n, const struct node_group *g, struct group_clock *c)
{
    if (!g->may.keep_time || !wall_clock_is_confirmed(n) || g->clock_duty.unapplied_ms != 0) {
        return false;
    }
    uint64_t now = group_log_now(n, g);
    int64_t low = origin_at(&g->clock, now, wall_low_ms(n)), high = origin_at(&g->clock, now, wall_high_ms(n));
    bool late = !g->clock.anchored || g->clock.origin_ms - ORIGIN_SLACK_MS > high;
    *c = (struct group_clock){.downtime_ms = g->clock.downtime_ms, .anchored = true, .origin_ms = late ? high : low};
    return late || g->clock.origin_ms + ORIGIN_SLACK_MS < low;
}

/* Returns when the next tick is due, on this node's clock. */
static uint64_t tick_at_ms(const struct node *n, const struct node_group *g)
{
    if (g->may.keeps_proposals) {
        /* Under PBFT every replica may propose the tick, so each one waits for the replicas before it. */
        uint64_t wait = TICK_MS + TICK_GRID_MS / 2 + (uint64_t)g->may.turn * DUTY_TURN_MS;
        return idle_limit_ms(g) == UINT64_MAX ? UINT64_MAX : g->applied_at_ms + wait;
    }
    if (g->clock_duty.unproposed_ms != 0) {
        return g->clock_duty.propose_at_ms;
    }
    uint64_t written_ms = g->lead_at_ms + (g->last_time - g->lead_time);
    if (n->now_ms < written_ms + TICK_MS) {
        return written_ms + TICK_MS; /* A busy group returns here, which avoids querying its services in every turn. */
    }
    uint64_t limit = idle_limit_ms(g);
    if (!wall_clock_is_precise(n) && group_next_due_ms(g) != UINT64_MAX) {
        /* The wall clocks are too uncertain for the next leader to measure the idle time, so write ticks at the
         * shortest interval. */
        limit = 0;
    }
    if (limit == UINT64_MAX) {
        return UINT64_MAX;
    }
    uint64_t wait = limit > TICK_MS ? min_u64(limit, CLOCK_IDLE_MS_MAX) : TICK_MS;
    uint64_t at = written_ms + wait;
    return (at + TICK_GRID_MS - 1) / TICK_GRID_MS * TICK_GRID_MS;
}

uint64_t group_clock_wake_ms(const struct node *n, const struct node_group *g)
{
    const struct leader_entry *entry = &g->clock_duty.entry;
    struct group_clock unused;
    if (!floor_is_reached(n) || entry->index != 0) {
        return UINT64_MAX;
    }
    uint64_t at = needs_origin(n, g, &unused) ? n->now_ms : tick_at_ms(n, g);
    return at > entry->retry_ms ? at : entry->retry_ms;
}

void group_clock_duty(struct node *n, struct node_group *g)
{
    struct group_clock c;
    if (g->ready && group_clock_wake_ms(n, g) <= n->now_ms && leader_entry_has_room(n, &g->clock_duty.entry)) {
        propose(n, g, needs_origin(n, g, &c) ? &c : NULL);
    }
}

void group_clock_tick(struct node *n, struct node_group *g)
{
    struct leader_entry *entry = &g->clock_duty.entry;
    bool needed = floor_is_reached(n) && leader_entry_can_propose(n, g, entry) && idle_limit_ms(g) != UINT64_MAX;
    if (needed && leader_entry_has_room(n, entry)) {
        propose(n, g, NULL);
    }
}

/* --- Applying entries */

void group_clock_on_long_entry(struct node_group *g, const struct applied_op *e, uint64_t work)
{
    if (e->requester != 0 && g->cluster_version >= FEATURE_BOUNDED_PAUSES) {
        uint32_t ms = (uint32_t)min_u64(work / PBFT_WORK_PER_MS, CLOCK_IDLE_MS_MAX);
        g->clock.pause_ms = ms > g->clock.pause_ms ? ms : g->clock.pause_ms;
    } else if (e->requester != 0 && g->cluster_version >= FEATURE_LONG_COMMANDS) {
        g->clock.expects_pause = true;
    }
}

/* Returns how much of a step of PBFT's clock counts as log time after a long entry. The batches that directly follow
 * that entry may have been stamped before it was applied, so the pause is the first step that is long enough. If that
 * step was only a slow batch, the pause begins while log time runs slowly, and hardly counts either. */
static uint64_t step_after_long_entry(struct group_clock *c, uint64_t step)
{
    if (c->expects_pause && step >= BUSY_PAUSE_MS) {
        c->expects_pause = false;
        uint32_t slow_ms = (uint32_t)min_u64(step + PBFT_SLOW_MS_MIN, PBFT_SLOW_MS_MAX);
        c->slow_ms = slow_ms > c->slow_ms ? slow_ms : c->slow_ms;
        return BUSY_PAUSE_MS / PBFT_SLOWDOWN;
    }
    uint32_t before = c->slow_ms;
    c->slow_ms -= (uint32_t)min_u64(step, before);
    return min_u64(before / PBFT_SLOWDOWN - c->slow_ms / PBFT_SLOWDOWN, BUSY_PAUSE_MS);
}

/* Under PBFT every entry carries two times. e->wall_ms is a Unix time that a quorum has checked. `entry_ms` is the
 * protocol's own clock, which stops during a view change but keeps running while all replicas are down. Log time
 * follows the protocol's clock, with long gaps shortened, and the remaining Unix time counts as downtime. */
uint64_t group_clock_advance(struct node_group *g, const struct applied_op *e, uint64_t entry_ms)
{
    if (e->requester == 0 || g->cluster_version < FEATURE_CLOCK) {
        return entry_ms;
    }
    struct group_clock c = g->clock;
    uint64_t previous = c.anchored ? c.batch_ms : g->applied_time;
    uint64_t step = entry_ms > previous ? entry_ms - previous : 0, elapsed = elapsed_ms(g, e->wall_ms);
    if (c.slow_ms > 0 || (c.expects_pause && step >= BUSY_PAUSE_MS)) {
        step = step_after_long_entry(&c, step);
    } else if (step > PBFT_STEP_MS_MAX || elapsed > step) {
        uint64_t idle = min_u64(elapsed, CLOCK_IDLE_MS_MAX), longest = (uint64_t)PBFT_STEP_MS_MAX + c.pause_ms;
        step = idle_limit_ms(g) != UINT64_MAX ? min_u64(step, longest) : step > idle ? step : idle;
    }
    c.pause_ms -= (uint32_t)min_u64(step, c.pause_ms);
    c.downtime_ms += elapsed > step ? elapsed - step : 0;
    c.origin_ms = origin_at(&c, g->applied_time + step, e->wall_ms);
    c.anchored = true;
    c.batch_ms = entry_ms;
    if (e->term != c.term) {
        c.term = e->term;
        locks_view_changed(g);
    }
    group_clock_set(g, &c);
    return g->applied_time + step;
}

uint64_t group_clock_applied_wall_ms(const struct node_group *g)
{
    return (uint64_t)g->clock.origin_ms + g->clock.downtime_ms + g->applied_time;
}

/* Decodes the clock that an entry sets. The entry holds either a whole clock, or the length of a pause. */
static bool decode_clock(struct node_group *g, struct reader *r, struct group_clock *c)
{
    if (g->cluster_version < FEATURE_LONG_COMMANDS || reader_left(r) != sizeof(uint64_t)) {
        return group_clock_load(c, FEATURE_CLOCK, r) && reader_done(r);
    }
    uint64_t ms = reader_u64(r);
    g->clock_duty.unapplied_ms -= min_u64(ms, g->clock_duty.unapplied_ms);
    *c = g->clock;
    c->downtime_ms += ms;
    return ms <= UINT32_MAX;
}

bool group_clock_apply(struct node *n, struct node_group *g, const struct applied_op *e)
{
    struct reader r = reader_of(e->op);
    struct group_clock c;
    if (reader_u8(&r) != META_CLOCK || g->cluster_version < FEATURE_CLOCK) {
        return false;
    }
    leader_entry_applied(g, &g->clock_duty.entry);
    if (reader_left(&r) == 0) {
        return true;
    }
    /* Under PBFT no single replica may set the clock. */
    bool valid = e->requester == 0 && decode_clock(g, &r, &c);
    if (valid && c.downtime_ms >= g->clock.downtime_ms) {
        group_clock_set(g, &c);
    } else {
        metrics_refused(&n->metrics, REFUSED_ENTRY);
    }
    return true;
}

bool group_clock_inspect(const struct node *n, uint32_t group, struct clock_view *out)
{
    const struct node_group *g = &n->groups[group];
    if (!group_leads(g) || !g->ready || !g->may.keep_time) {
        return false;
    }
    const struct leader_entry *entry = &g->clock_duty.entry;
    struct group_clock unused;
    *out = (struct clock_view){
        .term = g->term,
        .log_ms = group_log_now(n, g),
        .key_ms = group_clock_read_ms(n, g) + g->clock.downtime_ms,
        .idle_limit_ms = idle_limit_ms(g),
        .recorded = g->clock.anchored && entry->index == 0 && entry->retry_ms <= n->now_ms &&
                    g->last_time == g->applied_time && g->clock_duty.unapplied_ms == 0,
        .precise = wall_clock_is_precise(n),
        .in_step = wall_clock_is_precise(n) && g->clock_duty.unapplied_ms == 0 && !needs_origin(n, g, &unused),
        .alone = n->wall.clocks == 1,
    };
    return true;
}
