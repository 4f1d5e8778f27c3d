/* Snapshots of a group: made in slices while applying goes on, read for followers, received, restored.
 *
 * The file begins with parts that have their length in front: a head (u32 version, u64 time, configuration, member list), and what services have before their
 * pieces (machine.head_parts). Then come the machines' bytes in pieces (u8 service, u32 length, bytes) that are cut anywhere. Pieces are read as they come: none is too long, also not those of 3d04532, which did not bound what it wrote and
 * refuses to read more than 80 MiB of one. The files that a machine names go with this one (EF_SNAP_ATTACH). A snapshot exists once the store says that it is durable; only then may the log
 * forget what it covers (W7), and only then is a received one acknowledged (S15). What is applied may be ahead of our own disk
 * (others made the majority): our own snapshot counts only once the log, too, is durable up to its index, so that the log has no gap. */
#include "nodes/base_node/replica/apply.h"
#include "nodes/base_node/snapshots/snapshot_receiver.h"
#include "nodes/base_node/recovery/backup_source.h"
#include "nodes/base_node/members.h"
#include "nodes/base_node/state_transfer/checkpoint.h"
#include "nodes/base_node/reads.h"
#include "nodes/base_node/rejoin.h"
#include "nodes/base_node/requests.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/replica/recorded_levels.h"
#include "nodes/node_state.h"
#include "nodes/service_calls.h"

#include "utils/mutant.h"

#include <stdlib.h>

enum {
    SNAPSHOT_VERSION = 3,       /* of groups of CLUSTER_VERSION_FIRST; only read */
    SNAPSHOT_VERSION_WITH_CLUSTER_VERSION = 4, /* names the group's cluster version at the end of the head */
    SLICE_EVERY_MS = 1,
    SLICES_AWAY_MAX = 4,
    UNWRITTEN_CHUNKS_BYTES_MAX = 16 << 20, /* All groups together keep this much of fetched messages in memory, and one chunk each. */
};

static void head_encode(const struct node *n, const struct node_group *g, struct buf *out)
{
    struct buf h = {0}, config = {0};
    buf_put_u32(&h, SNAPSHOT_VERSION_WITH_CLUSTER_VERSION);
    buf_put_u64(&h, g->snap.time_ms);
    consensus_config_encode(consensus_config_applied(g->consensus), &config);
    buf_put_bytes(&h, buf_slice(&config));
    struct buf members = {0};
    members_snapshot(n, &members);
    buf_put_bytes(&h, buf_slice(&members));
    buf_put_u32(&h, g->snap.cluster_version);
    group_clock_save(&g->snap.clock, g->snap.cluster_version, &h);
    if (g->switch_state.id != 0) {
        switch_state_put(g->switch_state, &h);
    }
    buf_put_bytes(out, buf_slice(&h));
    buf_fini(&members);
    buf_fini(&config);
    buf_fini(&h);
}

static bool head_decode(slice_t bytes, struct group_install *in, slice_t *members)
{
    struct reader r = reader_of(bytes);
    uint32_t version = reader_u32(&r);
    in->time_ms = reader_u64(&r);
    slice_t config = reader_bytes(&r);
    *members = reader_bytes(&r);
    in->cluster_version = version == SNAPSHOT_VERSION_WITH_CLUSTER_VERSION ? reader_u32(&r) : CLUSTER_VERSION_FIRST;
    bool ok = group_clock_load(&in->clock, in->cluster_version, &r);
    if (ok && in->cluster_version >= FEATURE_SWITCH && reader_left(&r) > 0) {
        ok = switch_state_get(&r, &in->switch_state);
    }
    return ok && reader_done(&r) && (version == SNAPSHOT_VERSION || version == SNAPSHOT_VERSION_WITH_CLUSTER_VERSION) && in->cluster_version >= CLUSTER_VERSION_FIRST &&
           consensus_config_decode(config, &in->config);
}

void snapshot_request(struct node *n, struct node_group *g)
{
    if (g->snap.making || g->install.loading || g->applied == g->snapshot_index) {
        return; /* two of one index could be mixed on their way to a follower */
    }
    g->snap = (struct group_snapshot){.making = true, .changes = g->changes, .attempt = g->snap.attempt + 1, .index = g->applied, .term = g->applied_term, .time_ms = g->applied_time,
                                      .cluster_version = g->cluster_version, .clock = g->clock, .next_step_ms = n->now_ms};
    space_snapshot_started(n, g);
    head_encode(n, g, &g->snap.head); /* Entries that are applied before the first step may change the configuration. */
    services_each(s) {
        (*s)->machine->snapshot_begin(g->machine[(*s)->id], &g->snap.head, &g->snap.files);
    }
}

static void snapshot_maybe_begin(struct node *n, struct node_group *g)
{
    if (!g->snap.making && space_wants_snapshot(n, g) && space_take_snapshot_turn(n, g)) {
        snapshot_request(n, g);
    }
}

static void snapshot_free(struct node_group *g)
{
    buf_fini(&g->snap.head);
    buf_fini(&g->snap.files);
    buf_fini(&g->snap.part);
}

static void snapshot_abort(struct node_group *g)
{
    services_each(s) {
        (*s)->machine->snapshot_abort(g->machine[(*s)->id]);
    }
    snapshot_free(g);
}

void snapshot_give_up(struct node_group *g)
{
    if (g->snap.making && !g->snap.all_written) {
        snapshot_abort(g);
    }
    g->snap.making = false;
}

/* A piece of the machine whose turn it is. True: that was its last. */
static bool next_piece(struct node_group *g, size_t slice, struct buf *out)
{
    struct group_snapshot *s = &g->snap;
    const struct service *of = SERVICES[s->service];
    struct buf *b = &s->part;
    if (s->part_at == b->len) {
        buf_clear(b);
        s->part_at = 0;
        s->part_end = of->machine->snapshot_step(g->machine[of->id], slice, b, &s->part_id);
    }
    size_t left = b->len - s->part_at, take = left < slice ? left : slice;
    if (take == 0 && s->part_end) {
        return true; /* a service that nobody has used leaves no trace: programs that do not know it read the snapshot, too */
    }
    buf_put_u8(out, s->part_id);
    buf_put_bytes(out, slice_of(b->ptr + s->part_at, take));
    s->part_at += take;
    return s->part_end && s->part_at == b->len;
}

/* One slice of what is left: the head, then machine after machine. True: that was the last. */
static bool next_slice(struct node_group *g, size_t slice, struct buf *out)
{
    struct group_snapshot *s = &g->snap;
    if (s->head_at < s->head.len) {
        size_t left = s->head.len - s->head_at, take = left < slice ? left : slice;
        buf_append(out, s->head.ptr + s->head_at, take);
        s->head_at += take;
        return false;
    }
    s->service += next_piece(g, slice, out);
    return SERVICES[s->service] == NULL;
}

void snapshot_put_files(struct node *n, struct node_group *g)
{
    struct effect *e = effects_add(n->fx, EF_SNAP_ATTACH);
    e->group = g->id;
    e->index = g->snap.index;
    buf_append_slice(&e->data, buf_slice(&g->snap.files));
}

/* A disk that is slower than we are has a few slices, and we have no more of them in memory. */
bool snapshot_has_step(const struct node_group *g)
{
    return g->snap.making && !g->snap.all_written && g->snap.slices_away < SLICES_AWAY_MAX;
}

void snapshot_put(struct node *n, struct node_group *g, struct buf *data, bool last)
{
    struct group_snapshot *s = &g->snap;
    if (last) {
        snapshot_holds_update(n, g); /* This write removes the previous snapshot unless it is held. */
    }
    struct effect *e = effects_add(n->fx, EF_SNAP_WRITE);
    e->group = g->id;
    e->index = s->index;
    e->term = s->term;
    e->offset = s->offset;
    e->last = last;
    e->seq = s->attempt;
    s->offset += data->len;
    s->slices_away++;
    buf_swap(&e->data, data);
    buf_fini(data);
}

void snapshot_step(struct node *n, struct node_group *g)
{
    struct group_snapshot *s = &g->snap;
    if (!snapshot_has_step(g) || n->now_ms < s->next_step_ms) {
        return;
    }
    struct buf data = {0};
    bool last = next_slice(g, MUTANT("SNAPSHOT_PIECE") ? UINT32_MAX : bound_of(n->opt.bounds, BOUND_SLICE_BYTES), &data);
    if (s->offset == 0) {
        snapshot_put_files(n, g);
    }
    snapshot_put(n, g, &data, last);
    s->all_written = last;
    if (last) {
        snapshot_free(g);
    }
    s->next_step_ms = n->now_ms + SLICE_EVERY_MS;
}

void snapshot_trim(struct node *n)
{
    struct effect *e = effects_add(n->fx, EF_TRIM);
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        const struct node_group *g = &n->groups[i];
        uint64_t floor = g->holds.holds_log ? g->holds.log_floor : g->snapshot_index, archived = archive_holds_floor(&n->archives, i);
        buf_put_u64(&e->data, !g->hosted ? UINT64_MAX : g->snap.trimmed ? g->snap.index : archived < floor ? archived : floor);
    }
}

void snapshot_turn(struct node *n, struct node_group *g)
{
    snapshot_maybe_begin(n, g);
    snapshot_step(n, g);
}

void snapshot_written(struct node *n, struct node_group *g, const struct event *ev)
{
    if (g->snap.making && g->snap.attempt == ev->seq) {
        g->snap.slices_away--;
        if (!snapshot_receiver_on_written(n, g, ev)) {
            snapshot_slice_written(n, g, ev);
        }
    }
}

void snapshot_slice_written(struct node *n, struct node_group *g, const struct event *ev)
{
    uint64_t index = ev->index;
    if (ev->ok && !ev->last) {
        return;
    }
    g->snap.making = false;
    space_pass_snapshot_turn(n, g);
    if (!ev->ok) {
        if (!g->snap.all_written) {
            snapshot_abort(g);
        }
        space_snapshot_failed(n, g);
        group_touch(n, g);
        node_log(n, LOG_WARN, ABOUT_GROUP(SNAPSHOT_FAILED, g->id), "group %u: the snapshot at index %llu could not be written", g->id, (unsigned long long)index);
        return;
    }
    metrics_add(&n->metrics, METRIC_SNAPSHOTS_TOTAL, 1);
    if (index > g->snapshot_index) {
        g->snap.written = true;
        g->snap.making = true;
        group_touch(n, g);
    }
}

static void note_saved(const struct node *n, struct node_group *g, uint64_t changes)
{
    g->saved_changes = changes > g->saved_changes ? changes : g->saved_changes;
    g->saved_wall_ms = n->wall_ms;
    g->save_failed = false;
}

void snapshot_finish(struct node *n, struct node_group *g)
{
    struct group_snapshot *s = &g->snap;
    if (!s->making || !s->written) {
        return;
    }
    if (consensus_durable(g->consensus) < s->index) {
        if (n->space_full && !s->trimmed) { /* the log waits for room, and a start does not need what the snapshot covers */
            s->trimmed = true;
            snapshot_trim(n);
        }
        return;
    }
    s->making = false;
    g->snapshot_index = s->index;
    note_saved(n, g, s->changes);
    space_snapshot_done(n, g, s->offset);
    consensus_snapshot_made(g->consensus, s->index, s->term, 1);
    snapshot_holds_update(n, g);
    snapshot_trim(n);
    queue_keep_files(n, g);
    group_touch(n, g);
    if (g->checkpoints != NULL) {
        checkpoint_snapshot_written(n, g);
    }
}

void snapshot_serve(struct node *n, struct node_group *g)
{
    node_id_t to;
    uint64_t index, offset;
    while (consensus_wants_chunk(g->consensus, &to, &index, &offset)) {
        struct effect *e = effects_add(n->fx, EF_SNAP_READ_RAW);
        e->group = g->id;
        e->index = index;
        e->offset = offset;
        e->value = bound_of(n->opt.bounds, BOUND_CHUNK_BYTES);
        e->peer = to;
    }
}

void snapshot_raw(struct node *n, struct node_group *g, const struct event *ev)
{
    if (ev->seq != 0) {
        backup_read(n, g, ev);
        return;
    }
    consensus_chunk(g->consensus, ev->peer, ev->index, ev->offset, ev->ok ? ev->data : SLICE_NONE, ev->ok && ev->last);
    group_touch(n, g);
}

void snapshot_install_begin(struct node *n, struct node_group *g, uint64_t index, uint64_t term)
{
    g->install.loading = true;
    g->install.index = index;
    g->install.term = term;
    services_each(s) {
        g->install.machine[(*s)->id] = (*s)->machine->create(n, g->id);
    }
}

void snapshot_install_reset(struct node *n, struct node_group *g)
{
    services_each(s) {
        node_discard(n, (*s)->machine->free, g->install.machine[(*s)->id]);
    }
    buf_fini(&g->install.in);
    g->install = (struct group_install){0};
}

void snapshot_install_abandon(struct node *n, struct node_group *g)
{
    uint64_t index = g->snap.index;
    snapshot_install_reset(n, g);
    if (index != 0 && !g->snap.making) { /* An empty list makes the store discard an unfinished snapshot, and release its files. */
        buf_fini(&g->snap.files);
        snapshot_put_files(n, g);
    }
    queue_keep_files(n, g);
}

bool snapshot_install_is_busy(const struct node *n, const struct node_group *g)
{
    const struct service *s = service_with_chunks();
    const void *m = g->install.machine[s->id];
    return (g->snap.making && g->snap.slices_away >= SLICES_AWAY_MAX) ||
           (m != NULL && s->machine->chunks->unwritten_bytes(m) > UNWRITTEN_CHUNKS_BYTES_MAX / n->opt.groups);
}

void snapshot_release_state(struct node *n, struct node_group *g)
{
    if (g->state_released || space_estimate_state(g) < n->opt.log_bytes_least / n->opt.groups) {
        return;
    }
    g->state_released = true;
    group_update_counts(n, g, false);
    services_before_install(n, g);
    services_each(s) {
        const struct machine_ops *ops = (*s)->machine;
        if ((*s)->holds_settings) {
            continue;
        }
        void *old = g->machine[(*s)->id], *empty = g->machine[(*s)->id] = ops->create(n, g->id);
        if (ops->set_version != NULL) {
            ops->set_version(empty, g->cluster_version, g->applied_time);
        }
        if (ops->chunks != NULL) {
            ops->chunks->take_over(empty, old);
        }
        node_discard(n, ops->free, old);
    }
}

/* The next part, when all of it is there: u32 length and bytes. */
static bool next_part(const struct group_install *in, size_t *at, slice_t *part)
{
    size_t left = in->in.len - *at;
    const uint8_t *p = in->in.ptr + *at;
    if (left < 4 || left - 4 < le32_get(p)) {
        return false;
    }
    *part = slice_of(p + 4, le32_get(p));
    *at += 4 + part->len;
    return true;
}

/* What is there of a piece of a state machine: u8 service, u32 length, and as many bytes. */
static bool next_bytes(struct group_install *in, size_t *at, slice_t *bytes)
{
    while (in->piece_left == 0 && in->in.len - *at >= 5) {
        in->id = in->in.ptr[*at];
        in->piece_left = le32_get(in->in.ptr + *at + 1);
        *at += 5;
    }
    size_t left = in->piece_left > 0 ? in->in.len - *at : 0;
    size_t take = left < in->piece_left ? left : in->piece_left;
    *bytes = slice_of(in->in.ptr + *at, take);
    *at += take;
    in->piece_left -= (uint32_t)take;
    return take > 0;
}

/* A start restores into the group's own machines, which are empty; what a leader sent goes into new ones. */
static void **restored(struct node_group *g)
{
    return g->install.loading ? g->install.machine : g->machine;
}

bool snapshot_restore_head(struct node *n, struct node_group *g, slice_t part)
{
    struct group_install *in = &g->install;
    slice_t members;
    if (!head_decode(part, in, &members) || in->cluster_version > n->opt.version_max) {
        return false;
    }
    group_set_version(restored(g), in->cluster_version, in->time_ms); /* while they are empty: what follows is written by them */
    struct reader mr = reader_of(members);
    return g->id != 0 || members_restore(n, &mr);
}

/* The next part of a service that has some; NULL: there are no more. */
static const struct service *part_of(uint32_t stage, uint32_t *part)
{
    uint32_t first = 1; /* behind the head */
    services_each(s) {
        if (stage < first + (*s)->machine->n_head_parts) {
            *part = stage - first;
            return *s;
        }
        first += (*s)->machine->n_head_parts;
    }
    return NULL;
}

static bool head_is_whole(const struct group_install *in)
{
    uint32_t part;
    return in->stage > 0 && part_of(in->stage, &part) == NULL;
}

/* A snapshot of a cluster version that this program does not support is not damaged, and fetching it again cannot help.
 * A running node therefore stops, as it does at an entry of that version. At startup, node_restore reports the reason. */
static void halt_if_too_old(struct node *n, const struct node_group *g)
{
    if (g->install.cluster_version <= n->opt.version_max) {
        return;
    }
    if (n->begun) {
        cluster_version_halt(n, "a received snapshot has a cluster version that is newer than this program supports: upgrade this node");
    } else {
        n->version_too_old = true;
    }
}

static bool take_part(struct node *n, struct node_group *g, slice_t bytes)
{
    uint32_t part = 0, stage = g->install.stage++;
    if (stage == 0) {
        bool ok = n->faults->restore_head(n, g, bytes);
        halt_if_too_old(n, g);
        return ok;
    }
    const struct service *s = part_of(stage, &part);
    return s->machine->restore_head(restored(g)[s->id], part, bytes);
}

static bool take_bytes(struct node_group *g, slice_t bytes)
{
    if (g->install.id == SERVICE_META && g->checkpoints != NULL) {
        buf_append_slice(&g->checkpoints->trailer, bytes);
        return true;
    }
    const struct service *s = service_by_id(g->install.id);
    return s != NULL && s->machine->restore_piece(restored(g)[s->id], g->install.id, bytes);
}

bool snapshot_restore_piece(struct node *n, struct node_group *g, slice_t piece)
{
    struct group_install *in = &g->install;
    buf_append_slice(&in->in, piece);
    in->bytes += piece.len;
    size_t at = 0;
    slice_t part;
    bool ok = true;
    while (ok && !head_is_whole(in) && next_part(in, &at, &part)) {
        ok = take_part(n, g, part);
    }
    while (ok && head_is_whole(in) && next_bytes(in, &at, &part)) {
        ok = take_bytes(g, part);
    }
    buf_consume(&in->in, at);
    return ok;
}

bool snapshot_install_complete(struct node_group *g)
{
    const struct group_install *in = &g->install;
    bool ok = head_is_whole(in) && in->in.len == 0 && in->piece_left == 0 && (g->checkpoints == NULL || in->loading || checkpoint_restore_end(g));
    services_each(s) {
        ok = ok && (*s)->machine->restore_end(restored(g)[(*s)->id]);
    }
    uint64_t index = in->loading ? in->index : g->recover.snapshot_index;
    return ok && !group_machines_are_ahead(restored(g), index, in->time_ms, in->clock.downtime_ms);
}

/* What was received takes the place of the replica's machines. */
static void install_machines(struct node *n, struct node_group *g)
{
    group_update_counts(n, g, false);
    services_before_install(n, g);
    services_each(s) {
        void *old = g->machine[(*s)->id];
        g->machine[(*s)->id] = g->install.machine[(*s)->id];
        g->install.machine[(*s)->id] = NULL;
        node_discard(n, (*s)->machine->free, old);
    }
    if (!g->may.keeps_proposals) {
        route_leader_changed(n, g); /* what was applied meanwhile is answered from the table of answered requests */
    }
    queue_keep_files(n, g);
}

void snapshot_installed(struct node *n, struct node_group *g)
{
    const struct group_install *in = &g->install;
    install_machines(n, g);
    g->state_released = false;
    g->applied = in->index;
    settled_raise_barrier(g, in->index); /* a snapshot does not say which entries it contains */
    g->applied_term = in->term;
    g->applied_time = in->time_ms;
    g->applied_at_ms = n->now_ms;
    g->clock_duty.entry = (struct leader_entry){0}; /* The snapshot may cover our own tick. */
    group_clock_set(g, &in->clock);
    g->switch_state = in->switch_state;
    g->last_time = in->time_ms > g->last_time ? in->time_ms : g->last_time;
    g->snapshot_index = in->index;
    note_saved(n, g, g->changes);
    g->space = (struct group_space){.state_bytes = g->space.state_bytes, .stored_bytes_next = g->space.stored_bytes_next, .file_bytes = g->space.file_bytes};
    space_restored(n, g, in->bytes);
    snapshot_free(g);
    g->snap.making = false;
    node_open_log_write(n);
    if (in->index > 0) {
        log_put_snapshot_mark(&n->log_buf, g->id, in->index, in->term, true);
        g->holds.installed_index = in->index;
    }
    consensus_installed(g->consensus, in->index, in->term, &in->config);
    metrics_add(&n->metrics, METRIC_SNAPSHOT_INSTALLS_TOTAL, 1);
    node_log(n, LOG_INFO, ABOUT_GROUP(CATCH_UP, g->id), "group %u: caught up by a snapshot at index %llu", g->id, (unsigned long long)in->index);
    cluster_version_advance(n, g, in->cluster_version, in->time_ms);
    levels_distribute(n, g);
    snapshot_install_reset(n, g);
    if (n->observer.installed != NULL) {
        n->observer.installed(n->observer.arg, g->id);
    }
    if (g->checkpoints == NULL) {
        rejoin_config_seen(n, g);
    }
    group_touch(n, g);
}

bool snapshot_restore_end(struct node *n, struct node_group *g)
{
    bool ok = snapshot_install_complete(g);
    if (ok) {
        g->recover.config = g->install.config;
        g->applied_time = g->last_time = g->install.time_ms;
        g->applied_at_ms = n->now_ms;
        group_clock_set(g, &g->install.clock);
        g->switch_state = g->install.switch_state;
        cluster_version_advance(n, g, g->install.cluster_version, g->install.time_ms);
        levels_distribute(n, g);
        space_restored(n, g, g->install.bytes);
    }
    if (ok && g->checkpoints != NULL) {
        checkpoint_accept_first_snapshot(n, g);
    }
    snapshot_install_reset(n, g);
    return ok;
}
