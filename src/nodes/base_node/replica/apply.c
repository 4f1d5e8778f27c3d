/* Decodes each committed entry's cluster version, requester and log time (the group's own clock), and passes its
 * operation to the service that it belongs to (service.h).
 *
 * Entries are applied once each and in index order, and log time never decreases (groups.c, G1 and G2). */
#include "nodes/base_node/replica/apply.h"

#include "nodes/state_machine/request_origin.h"
#include "nodes/base_node/members.h"
#include "nodes/base_node/state_transfer/checkpoint.h"
#include "nodes/base_node/rejoin.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/replica/recorded_levels.h"
#include "nodes/node_state.h"
#include "nodes/service_calls.h"

/* Removes the cluster version prefix from the entry's payload, if there is one, and returns the entry's version. */
static uint32_t strip_version(struct entry *e)
{
    if (e->type != ENTRY_VERSIONED || e->payload.len == 0) {
        return CLUSTER_VERSION_FIRST;
    }
    uint32_t version = e->payload.ptr[0];
    e->payload = slice_of(e->payload.ptr + 1, e->payload.len - 1);
    return version;
}

/* Removes the requester prefix from the payload of an ENTRY_REQUEST, and stores its fields in *op. */
static void strip_requester(struct entry *e, struct applied_op *op)
{
    if (e->type == ENTRY_REQUEST) {
        struct reader r = reader_of(e->payload);
        op->requester = reader_u32(&r);
        uint32_t slot = reader_u8(&r);
        op->ticket = reader_u64(&r);
        op->wall_ms = reader_u64(&r);
        op->origin = origin_make(slot, (uint32_t)(op->ticket >> 32));
        e->payload = slice_of(r.p, reader_left(&r));
    }
}

static bool is_operation(const struct entry *e)
{
    return e->type == ENTRY_NORMAL || e->type == ENTRY_VERSIONED || e->type == ENTRY_REQUEST;
}

static uint64_t entry_time(struct entry e)
{
    struct applied_op op;
    strip_version(&e);
    strip_requester(&e, &op);
    return is_operation(&e) && e.payload.len >= ENTRY_TIME_BYTES ? le64_get(e.payload.ptr) : 0;
}

/* Uncommitted entries count, because they will be committed before anything that this leader proposes. The time is read
 * from the log and not from g->last_time, which may stem from proposals of an earlier term that were overwritten. A
 * leader that was cut off may have run hours ahead of the group's clock with those. */
uint64_t group_newest_time(const struct node_group *g, const struct consensus_status *st)
{
    for (uint64_t i = st->last; i > g->applied; i--) {
        struct entry e;
        if (consensus_entry_at(g->consensus, i, &e) && entry_time(e) != 0) {
            uint64_t t = entry_time(e);
            return t > g->applied_time ? t : g->applied_time;
        }
    }
    return g->applied_time;
}

void group_update_counts(struct node *n, struct node_group *g, bool led_here)
{
    if (g->counts_metrics != led_here) {
        services_call(collect_stats, n, g, g->counts_metrics);
        g->counts_metrics = led_here;
    }
}

static void apply_operation(struct node *n, struct node_group *g, const struct entry *e, struct applied_op *op)
{
    struct reader r = reader_of(e->payload);
    uint64_t time = reader_u64(&r);
    uint8_t id = reader_u8(&r);
    if (!r.ok) {
        metrics_refused(&n->metrics, REFUSED_ENTRY);
        return;
    }
    op->index = e->index;
    op->term = e->term;
    time = group_clock_advance(g, op, time);
    g->applied_at_ms = time > g->applied_time ? n->now_ms : g->applied_at_ms;
    g->applied_time = time > g->applied_time ? time : g->applied_time;
    g->last_time = time > g->last_time ? time : g->last_time;
    op->time_ms = g->applied_time;
    op->id = id;
    op->op = slice_of(r.p, reader_left(&r));
    group_update_counts(n, g, e->term == g->led_term);
    const struct service *s = service_by_id(id);
    if (id == SERVICE_META && (group_clock_apply(n, g, op) || switch_apply(n, g, op))) {
        return;
    }
    if (id == SERVICE_META && op->requester != 0) {
        checkpoint_apply_meta(n, g, op);
    } else if (id == SERVICE_META) {
        members_apply(n, g, e->index, op->op);
    } else if (s != NULL && (op->requester == 0 || (s->authorize != NULL && s->authorize(g, op)))) {
        s->apply(n, g, op);
        n->tenants.unmeasured_bytes += op->op.len + LEVELS_ENTRY_BYTES;
        cache_entry_applied(g, op->index);
    } else {
        metrics_refused(&n->metrics, REFUSED_ENTRY);
    }
}

static void observe(struct node *n, struct node_group *g, const struct entry *e)
{
    if (n->observer.applied != NULL) {
        n->observer.applied(n->observer.arg, g->id, e->index, e->term, e->payload, group_digest(g));
    }
    if (n->observer.on_output != NULL) {
        locks_report_events(n, g, e->index);
    }
}

/* Discards the results of a replayed entry, for which no client is waiting, and frees the memory that it has released.
 * Its effects begin at `first_effect`. */
static void discard_replayed_results(struct node *n, uint32_t first_effect)
{
    services_call(discard_results, n);
    for (uint32_t i = first_effect; n->fx != NULL && i < n->fx->count; i++) {
        struct effect *e = &n->fx->items[i];
        if (e->type == EF_DISCARD) {
            e->discard(e->what);
            e->what = NULL;
        }
    }
}

/* Applies one entry. Returns false if this program does not support the entry's cluster version, or if the
 * entry needs a message that cannot be read. */
static bool apply_entry(struct node *n, struct node_group *g, struct entry *e)
{
    syn_assert(e->index == g->applied + 1);
    struct applied_op op = {0};
    if (e->term != g->applied_term) {
        g->applied_term_start = e->index;
    }
    if (g->checkpoints != NULL) {
        checkpoint_before_entry(g, e);
    }
    uint32_t version = e->type == ENTRY_REQUEST ? g->cluster_version : strip_version(e);
    strip_requester(e, &op);
    g->ticket = op.requester == n->opt.self                   ? op.ticket
                : g->may.keeps_proposals || op.requester != 0 ? g->ticket
                                                              : e->index;
    uint64_t time = is_operation(e) && e->payload.len >= ENTRY_TIME_BYTES ? le64_get(e->payload.ptr) : 0;
    divergence_before_entry(n, g, version, time);
    uint32_t previous_version = g->cluster_version;
    if (!cluster_version_advance(n, g, version, time > g->applied_time ? time : g->applied_time) ||
        !processors_admit_entry(n, g, previous_version, e->index)) {
        return false;
    }
    if (version > n->cluster_version) {
        /* Every group's leader follows the cluster's version, so this makes up for a lost version report. */
        cluster_version_raise(n, version);
    }
    if (is_operation(e)) {
        busy_publish(&n->busy.progress, g->id, e->index, e->term);
        apply_operation(n, g, e, &op);
    }
    if (n->version_too_old) {
        return false; /* Under PBFT the operation itself raises the version, if it is the last member's report. */
    }
    if (n->unreadable != NULL) {
        return false;
    }
    g->applied = e->index;
    g->applied_term = e->term;
    space_applied(n, g);
    observe(n, g, e);
    if (g->checkpoints != NULL) {
        checkpoint_after_entry(n, g, e);
    }
    return true;
}

void group_replay(struct node *n, struct node_group *g, uint64_t first, slice_t run)
{
    struct reader r = reader_of(run);
    struct entry e;
    while (entry_decode(&r, &e)) {
        uint32_t first_effect = n->fx != NULL ? n->fx->count : 0;
        e.index = first++;
        if (!apply_entry(n, g, &e)) {
            return;
        }
        if (e.type == ENTRY_CONFIG) {
            bool ok = consensus_config_decode(e.payload, &g->recover.config);
            syn_assert(ok);
            g->recover.config_computed = false;
        }
        discard_replayed_results(n, first_effect);
    }
    g->recover.applied_index = g->applied;
    g->recover.applied_term = g->applied_term;
}

static bool next_entry_is_costly(const struct node_group *g)
{
    struct entry e;
    struct applied_op op;
    if (!consensus_entry_at(g->consensus, g->applied + 1, &e) || !is_operation(&e)) {
        return false;
    }
    strip_version(&e);
    strip_requester(&e, &op);
    struct reader r = reader_of(e.payload);
    reader_u64(&r);
    return r.ok && services_entry_is_costly(g, slice_of(r.p, reader_left(&r)));
}

static bool may_apply_next(struct node *n, struct node_group *g)
{
    uint64_t waiting_since_ms = g->waiting_since_ms;
    g->waiting_since_ms = 0;
    return !n->version_too_old && n->unreadable == NULL && !n->divergence.found &&
           (g->checkpoints == NULL || checkpoint_can_apply(g->checkpoints)) &&
           (!next_entry_is_costly(g) || costly_admits(n, g, waiting_since_ms));
}

void group_apply_committed(struct node *n, struct node_group *g)
{
    struct entry e;
    uint64_t before = g->applied;
    while (may_apply_next(n, g) && consensus_take_committed(g->consensus, &e) && apply_entry(n, g, &e)) {
        if (e.type == ENTRY_CONFIG) {
            rejoin_config_seen(n, g);
        }
    }
    for (uint64_t ms; consensus_take_latency(g->consensus, &ms);) {
        metrics_observe_us(&n->metrics, METRIC_CONSENSUS_CERTIFICATE_SECONDS, ms * 1000);
    }
    if (g->applied > before) {
        metrics_observe(&n->metrics, METRIC_CONSENSUS_BATCH_ENTRIES, g->applied - before);
    }
    settled_advance(n, g);
    services_call(send_results, n, g);
}
