/* Turns restored state into the data directory of a new cluster.
 *
 * The groups' states date from different moments, and group 0's is the latest (docs/internals/backup.md). Each service
 * therefore reconciles the other groups with group 0, using its ordinary operations. All groups then jump to one log
 * index, so that every number derived from an index exceeds those that the old cluster issued.
 *
 * Invariant: the cluster metadata is written last, after the terms. Until then the directory does not look like part of
 * a cluster. */
#include "nodes/base_node/recovery/reseed.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/recovery/backup_parts.h"
#include "nodes/base_node/recovery/seed_plan.h"
#include "nodes/base_node/state_transfer/checkpoint.h"
#include "nodes/base_node/replica/recorded_levels.h"
#include "nodes/disk_job.h"
#include "nodes/node_state.h"
#include "nodes/service_calls.h"
#include "storage/store_job.h"
#include "utils/hash.h"

#include <stdio.h>
#include <stdlib.h>

enum { PIECE_BYTES = 1024 * 1024, PAIR_BYTES = 16 };
/* No cluster reaches this log time. Below it, adding the downtime or a TTL cannot overflow. */
static const uint64_t LOG_TIME_LIMIT_MS = UINT64_C(1) << 61;

struct reseeding {
    struct node *n;
    struct store *from, *to;
    struct effects fx;
    enum store_status st;
    struct buf *error;
};

void reseed_put_members(const struct node_options *o, struct buf *out)
{
    for (uint32_t rank = 0; rank < o->n_members; rank++) {
        for (uint32_t i = 0; i < o->n_members; i++) {
            uint32_t lower = 0;
            for (uint32_t k = 0; k < o->n_members; k++) {
                lower += o->members[k].id < o->members[i].id;
            }
            if (lower == rank) {
                buf_printf(out, "%s%s", rank > 0 ? "," : "", o->members[i].name);
            }
        }
    }
}

void node_reseed_options(struct node_options *o, slice_t settings)
{
    size_t len = strlen(o->creation_settings);
    slice_t line = layout_find_line(settings);
    snprintf(o->creation_settings + len, sizeof o->creation_settings - len, "%.*s", (int)line.len,
             (const char *)line.ptr);
    keyspace_layout_inherit(o, settings);
    for (uint32_t i = 0; i < o->n_members; i++) {
        bool serves = o->members[i].id == o->self || !consensus_is_bft(o->protocol);
        o->members[i].services = serves ? layout_all_services() : 0;
    }
}

void node_reseed_begin(struct node *n, uint64_t pbft_index)
{
    n->cluster_id = UINT64_MAX;
    if (consensus_is_bft(n->opt.protocol)) {
        n->meta.first_index = pbft_index;
    } else {
        n->members_version = UINT64_MAX; /* This makes every member list in the restored data outdated. */
    }
}

bool reseed_group_survived(const struct node_group *g)
{
    const struct consensus_recovered *r = &g->recover; /* A group from a backup has a snapshot, but no term yet. */
    return r->term > 0 || r->snapshot_index > 0;
}

void reseed_apply(struct node *n, struct node_group *g, uint8_t service, slice_t op)
{
    const struct service *s = service_by_id(service);
    g->applied++;
    s->apply(n, g,
             &(struct applied_op){
                 .index = g->applied, .term = g->applied_term, .time_ms = g->applied_time, .id = service, .op = op});
    services_call(discard_results, n);
}

static void record_failure(struct reseeding *r, enum store_status st, struct store *s)
{
    if (st != STORE_OK && r->st == STORE_OK) {
        r->st = st;
        buf_append_str(r->error, store_error(s, STORE_UPKEEP));
    }
}

static void copy_file(struct reseeding *r, uint32_t group, uint64_t file, uint64_t bytes)
{
    struct buf piece = {0};
    for (uint64_t at = 0; at < bytes && r->st == STORE_OK;) {
        uint32_t n = bytes - at < PIECE_BYTES ? (uint32_t)(bytes - at) : PIECE_BYTES;
        buf_clear(&piece);
        record_failure(r, store_backlog_read(r->from, group, file, at, n, &piece), r->from);
        if (r->st == STORE_OK) {
            record_failure(r, store_backlog_write(r->to, group, file, at, buf_slice(&piece)), r->to);
        }
        at += n;
    }
    buf_fini(&piece);
}

static void write_snapshot(struct reseeding *r, struct effect *e)
{
    struct store_job job;
    struct event ev;
    for (size_t at = 0; e->type == EF_SNAP_ATTACH && r->from != r->to && at < e->data.len; at += PAIR_BYTES) {
        copy_file(r, e->group, le64_get(e->data.ptr + at), le64_get(e->data.ptr + at + 8));
    }
    disk_job_of(e, &job);
    if (r->st == STORE_OK) {
        store_job_run(r->to, &job);
        record_failure(r, job.status, r->to);
    }
    if (r->st == STORE_OK && disk_job_event(&job, &ev) && ev.type == EV_SNAP_WRITTEN) {
        r->n->groups[ev.group].snap.slices_away--;
    }
    buf_fini(&job.data);
}

/* Executes the pending disk writes. Queue messages that were only in memory are first written to message files in the
 * source store, and then copied with its other files. Completing one write may queue another, so the list can grow
 * during the loop. */
static void run_effects(struct reseeding *r)
{
    for (uint32_t i = 0; i < r->fx.count && r->st == STORE_OK; i++) {
        struct effect *e = &r->fx.items[i];
        if (e->type == EF_SNAP_ATTACH || e->type == EF_SNAP_WRITE || e->type == EF_CLUSTER_META) {
            write_snapshot(r, e);
        } else if (e->type == EF_BACKLOG_WRITE) {
            uint64_t file = e->index, offset = e->offset;
            uint32_t group = e->group;
            enum store_status st = store_backlog_write(r->from, group, file, offset, buf_slice(&e->data));
            struct event ev = {
                .type = EV_BACKLOG_WRITTEN, .group = group, .index = file, .offset = offset, .ok = st == STORE_OK};
            record_failure(r, st, r->from);
            queue_on_disk(r->n, &r->n->groups[group], &ev);
        }
    }
    effects_clear(&r->fx);
}

enum store_status node_reseed_load_part(struct node *n, struct store *s, uint32_t record, slice_t bytes,
                                        struct buf *error)
{
    struct reseeding r = {.n = n, .from = s, .to = s, .error = error};
    n->fx = &r.fx;
    bool ok = record == 0 ? backup_parts_begin(n, bytes) : backup_parts_load(n, record - 1, bytes);
    run_effects(&r);
    n->fx = NULL;
    effects_fini(&r.fx);
    if (!ok && r.st == STORE_OK) {
        buf_printf(error, "part %u of the snapshot is malformed, or was written by a newer program", record);
        return STORE_CORRUPT;
    }
    return r.st;
}

/* Creates empty state machines if the source had no replica of the group, and raises the group to the newest cluster
 * version. */
static void host_empty(struct node *n, struct node_group *g)
{
    if (!g->hosted) {
        group_host_machines(n, g);
        g->hosted = true;
    }
    cluster_version_advance(n, g, n->opt.version_max, g->applied_time);
    g->switch_state = (struct switch_state){0}; /* Only the old cluster stays sealed. */
}

/* A backup from a cluster version before FEATURE_CLOCK does not record the Unix time of its entries. This function
 * assumes that the last entry dates from the time of the backup, so that the time since then counts against the TTLs of
 * keys. */
static void anchor_clock(struct node_group *g, uint64_t backup_time_ms)
{
    if (!g->clock.anchored && backup_time_ms != 0) {
        struct group_clock c = g->clock;
        c.anchored = true;
        c.origin_ms = (int64_t)(backup_time_ms - g->applied_time - c.downtime_ms);
        group_clock_set(g, &c);
    }
}

/* Fails unless the reconciled group can continue at `index`. Its snapshot was checked when it was loaded, but
 * reconciling uses further indexes, and a rebuilt topic directory takes its index from the other groups' topics. */
static void check_can_continue(struct reseeding *r, const struct node_group *g, uint64_t index)
{
    if (r->st == STORE_OK && r->n->unreadable != NULL) {
        r->st = STORE_CORRUPT;
        buf_printf(r->error, "messages or stream entries of group %u cannot be read", r->n->unreadable->id);
    }
    if (r->st == STORE_OK && (g->applied_time >= LOG_TIME_LIMIT_MS ||
                              group_machines_are_ahead(g->machine, index, g->applied_time, g->clock.downtime_ms))) {
        r->st = STORE_CORRUPT;
        buf_printf(r->error, "the data of group %u is malformed: its log index or log time is too high", g->id);
    }
}

/* Writes a snapshot of the group at `index`, with this node as its only voter, and appends the group's hard state to
 * `records`. The other nodes are added after the cluster has started. */
static void reseed_group(struct reseeding *r, struct node_group *g, uint64_t index, struct buf *records)
{
    struct node *n = r->n;
    struct consensus_recovered c = {
        .term = g->recover.term + 1, .snapshot_index = index, .snapshot_term = g->recover.term + 1};
    c.config = (struct consensus_config){.count = 1, .members = {{.id = n->opt.self, .voter = true}}};
    g->recover = c;
    group_host(n, g, &c);
    snapshot_request(n, g);
    log_put_hard_state(records, g->id, c.term, 0, index);
    while (r->st == STORE_OK && !g->snap.all_written) {
        run_effects(r);
        n->now_ms = g->snap.next_step_ms;
        snapshot_step(n, g);
    }
    run_effects(r);
    g->snap.making = false;
}

/* Writes the snapshot at `index` that a PBFT cluster starts from, and appends the group's hard state to `records`. The
 * cluster's ID is derived from the snapshot, so nodes that were restored to different states refuse each other. */
static void reseed_pbft_group(struct reseeding *r, struct node_group *g, uint64_t index, struct buf *records)
{
    struct node *n = r->n;
    g->applied = index;
    g->applied_term = 1;
    history_restart(&g->checkpoints->history, index);
    checkpoint_snapshot_begin(n, g);
    log_put_hard_state(records, g->id, g->applied_term, 0, index);
    while (r->st == STORE_OK && !g->snap.all_written) {
        run_effects(r);
        n->now_ms = g->snap.next_step_ms;
        checkpoint_snapshot_step(n, g);
    }
    if (r->st == STORE_OK) {
        checkpoint_accept_first_snapshot(n, g);
        checkpoint_snapshot_finish(n, g);
        run_effects(r);
        g->snap.making = false;
        n->cluster_id = (le64_get(g->checkpoints->history.agreed.root.b) ^ hash_u64(index)) | 1;
    }
}

static void write_cluster_meta(struct reseeding *r, const struct reseed *reseed)
{
    struct node *n = r->n;
    if (reseed->share != NULL) {
        n->meta.restored.phase = RESTORE_AGREEING;
    } else if (!consensus_is_bft(n->opt.protocol)) {
        n->meta.restored.phase = n->opt.n_members > 1 ? RESTORE_REPLICATING : RESTORE_SPREADING;
        n->meta.n_initial_members = n->meta.replicas = 1;
        n->meta.initial_members[0] =
            (struct initial_member){.node = n->opt.self, .disk = n->opt.node_uuid, .services = layout_all_services()};
    }
    n->archive_registry.count = 0; /* The archives belong to the old cluster. */
    n->meta.bootstrapped = true;
    n->replication = (struct replication_factor){n->opt.replication_factor, 1};
    cluster_meta_mark_dirty(n);
    cluster_meta_turn(n);
    run_effects(r);
}

uint64_t node_reseed_highest_index(const struct node *n)
{
    uint64_t highest = 0;
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        highest = n->groups[i].applied > highest ? n->groups[i].applied : highest;
    }
    return highest;
}

bool reseed_seeds(const struct reseed *reseed, uint32_t group)
{
    return reseed->share == NULL || reseed->share->seeds[group];
}

enum store_status node_reseed(struct node *n, struct reseed *reseed, struct store *to, struct buf *error)
{
    struct reseeding r = {.n = n, .from = reseed->from, .to = to, .error = error};
    struct buf records = {0};
    n->cluster_id = reseed->cluster_id;
    if (!consensus_is_bft(n->opt.protocol)) {
        n->members_version = reseed->index;
    }
    if (reseed->share != NULL) { /* The plan does not follow the old cluster's placement. */
        free(n->placement.table.rows);
        n->placement = (struct placement_record){0};
    }
    /* cppcheck-suppress autoVariables ; the pointer is cleared before this function returns */
    n->fx = &r.fx;
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        host_empty(n, &n->groups[i]);
        anchor_clock(&n->groups[i], reseed->backup_time_ms);
        levels_reset(n, &n->groups[i]);
    }
    /* Group 0 comes first, because the other groups are reconciled with it. */
    for (uint32_t i = 0; i < n->opt.groups && r.st == STORE_OK; i++) {
        if (!reseed_seeds(reseed, i)) {
            continue;
        }
        services_call(reseed, n, &n->groups[i], reseed);
        run_effects(&r);
        check_can_continue(&r, &n->groups[i], reseed->index);
    }
    /* Reconciling the other groups applies further operations to group 0. */
    check_can_continue(&r, &n->groups[0], reseed->index);
    for (uint32_t i = 0; i < n->opt.groups && r.st == STORE_OK; i++) {
        if (!reseed_seeds(reseed, i)) {
            log_put_hard_state(&records, i, 0, 0, STORE_ENDED);
            record_failure(&r, store_drop(to, i), to);
        } else if (consensus_is_bft(n->opt.protocol)) {
            reseed_pbft_group(&r, &n->groups[i], reseed->index, &records);
        } else {
            reseed_group(&r, &n->groups[i], reseed->index, &records);
        }
        if (r.st == STORE_OK) { /* Only the message files that the new snapshot names are needed, and durable. */
            record_failure(&r, store_backlog_keep(to, i, NULL, 0), to);
        }
    }
    if (r.st == STORE_OK) {
        r.st = store_append(to, buf_slice(&records));
        r.st = r.st == STORE_OK ? store_sync(to) : r.st;
        buf_append_str(error, r.st == STORE_OK ? "" : store_error(to, STORE_LOG));
    }
    if (r.st == STORE_OK) {
        n->opt.node_uuid = reseed->disk;
        write_cluster_meta(&r, reseed);
    }
    n->fx = NULL;
    effects_fini(&r.fx);
    buf_fini(&records);
    return r.st;
}
