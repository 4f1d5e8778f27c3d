/* Writes and restores PBFT snapshots, which are byte-for-byte identical on all replicas and are identified by the
 * digests of their pieces (checkpoint.h).
 *
 * A snapshot contains, in this order:
 * - A u32 length and the head: u32 format version, u64 log time, u32 cluster version, the output of history_save, and
 *   the group's clock.
 * - The bytes that each service writes in snapshot_begin.
 * - The state machines' bytes in frames (u8 ID, u32 length, bytes). Each frame has FRAME_BYTES, except the last one of
 *   an ID.
 * - The trailer, a frame with the ID SERVICE_META that replicas do not compare: the u64 size of everything before it,
 *   the u32 number of chunks, the digests of chunks and pieces, and for each service with chunks its u8 ID and their
 *   locations on this node.
 *
 * Invariant P1: writing the last piece deletes the previous snapshot. It is therefore written only when a restart would
 * recover a state at or after the entry that completed the agreement. Manifests of earlier states still refer to the
 * previous snapshot. */
#include "nodes/base_node/state_transfer/checkpoint.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/node_state.h"
#include "utils/mutant.h"

#include <stdlib.h>

enum { SNAPSHOT_VERSION_BFT = 5, FRAME_BYTES = 64 * 1024, STEP_EVERY_MS = 1 };

static void put_head(const struct node_group *g, struct buf *out)
{
    struct buf head = {0}, history = {0};
    history_save(&g->checkpoints->history, &history);
    buf_put_u32(&head, SNAPSHOT_VERSION_BFT);
    buf_put_u64(&head, g->applied_time);
    buf_put_u32(&head, g->cluster_version);
    buf_put_bytes(&head, buf_slice(&history));
    group_clock_save(&g->clock, g->cluster_version, &head);
    buf_put_bytes(out, buf_slice(&head));
    buf_fini(&history);
    buf_fini(&head);
}

static void collect_chunks(struct node_group *g, struct checkpoint_snapshot *s)
{
    services_each (service) {
        const struct machine_chunks *c = (*service)->machine->chunks;
        if (c != NULL) {
            c->get_manifest(g->machine[(*service)->id], &s->digests, &s->locations[(*service)->id]);
        }
    }
    s->chunks = (uint32_t)(s->digests.len / CONSENSUS_DIGEST_BYTES);
}

static void start_snapshot(struct node *n, struct node_group *g)
{
    struct group_checkpoints *p = g->checkpoints;
    g->snap = (struct group_snapshot){.making = true,
                                      .changes = g->changes,
                                      .attempt = g->snap.attempt + 1,
                                      .index = g->applied,
                                      .term = g->applied_term,
                                      .next_step_ms = n->now_ms};
    p->stream = (struct checkpoint_stream){0};
    space_snapshot_started(n, g);
    put_head(g, &p->stream.out);
    services_each (s) {
        (*s)->machine->snapshot_begin(g->machine[(*s)->id], &p->stream.out, &g->snap.files);
    }
    collect_chunks(g, checkpoint_new_snapshot(p, g->applied, g->applied_term));
    snapshot_put_files(n, g);
    buf_fini(&g->snap.files);
    group_touch(n, g);
}

static void write_piece(struct node *n, struct node_group *g, slice_t bytes, bool last)
{
    if (g->checkpoints->stream.write_failed) {
        g->snap.offset += bytes.len;
        return;
    }
    struct buf data = {0};
    buf_append_slice(&data, bytes);
    snapshot_put(n, g, &data, last);
}

static void digest_piece(const struct node *n, struct checkpoint_snapshot *s, slice_t piece)
{
    uint8_t d[CONSENSUS_DIGEST_BYTES];
    consensus_digest(n->opt.crypto, piece, d);
    buf_append(&s->digests, d, sizeof d);
    s->bytes += piece.len;
}

static void put_frame(struct group_checkpoints *p, uint8_t id, size_t *at, size_t bytes)
{
    buf_put_u8(&p->stream.out, id);
    buf_put_bytes(&p->stream.out, slice_of(p->stream.frame.ptr + *at, bytes));
    *at += bytes;
}

/* Takes one step of the current state machine's snapshot, and emits the frames that are complete. Frame boundaries
 * depend only on the machine's bytes and not on the size of the steps, so they are the same on all replicas. */
static void next_frames(struct node_group *g)
{
    struct group_snapshot *s = &g->snap;
    struct group_checkpoints *p = g->checkpoints;
    struct buf *f = &p->stream.frame, piece = {0};
    const struct service *service = SERVICES[s->service];
    uint8_t id = 0;
    size_t at = 0;
    bool end = service->machine->snapshot_step(g->machine[service->id], FRAME_BYTES, &piece, &id);
    if (piece.len > 0 && f->len > 0 && id != s->part_id) {
        put_frame(p, s->part_id, &at, f->len);
        buf_clear(f);
        at = 0;
    }
    s->part_id = piece.len > 0 ? id : s->part_id;
    buf_append_slice(f, buf_slice(&piece));
    buf_fini(&piece);
    while (f->len - at >= FRAME_BYTES) {
        put_frame(p, s->part_id, &at, FRAME_BYTES);
    }
    if (end && f->len > at) {
        put_frame(p, s->part_id, &at, f->len - at);
    }
    buf_consume(f, at);
    s->service += end;
}

static void step(struct node *n, struct node_group *g)
{
    struct group_checkpoints *p = g->checkpoints;
    struct buf *out = &p->stream.out;
    size_t bytes = bound_of(n->opt.bounds, BOUND_PART_BYTES);
    if (out->len <= bytes && SERVICES[g->snap.service] != NULL) {
        next_frames(g);
    }
    if (out->len > bytes) {
        slice_t piece = slice_of(out->ptr, bytes);
        digest_piece(n, checkpoint_find_snapshot(p, g->snap.index), piece);
        write_piece(n, g, piece, false);
        buf_consume(out, bytes);
    } else if (SERVICES[g->snap.service] == NULL) {
        struct checkpoint_snapshot *s = checkpoint_find_snapshot(p, g->snap.index);
        digest_piece(n, s, buf_slice(out));
        s->complete = p->stream.complete = g->snap.all_written = true;
        buf_fini(&p->stream.frame);
        group_touch(n, g);
    }
}

void checkpoint_snapshot_step(struct node *n, struct node_group *g)
{
    if (snapshot_has_step(g) && n->now_ms >= g->snap.next_step_ms) {
        step(n, g);
        g->snap.next_step_ms = n->now_ms + STEP_EVERY_MS;
    }
}

bool checkpoint_snapshot_step_now(struct node *n, struct node_group *g)
{
    bool has_step = g->snap.making && !g->snap.all_written;
    if (has_step) {
        step(n, g);
    }
    return has_step;
}

void checkpoint_put_trailer(struct node_group *g, struct buf *out)
{
    struct buf trailer = {0};
    const struct checkpoint_snapshot *s = checkpoint_find_snapshot(g->checkpoints, g->snap.index);
    buf_put_u64(&trailer, s->bytes);
    buf_put_u32(&trailer, s->chunks);
    buf_put_bytes(&trailer, buf_slice(&s->digests));
    services_each (service) {
        if ((*service)->machine->chunks != NULL) {
            buf_put_u8(&trailer, (*service)->id);
            buf_put_bytes(&trailer, buf_slice(&s->locations[(*service)->id]));
        }
    }
    buf_put_u8(out, SERVICE_META);
    buf_put_bytes(out, buf_slice(&trailer));
    buf_fini(&trailer);
}

static void write_end(struct node *n, struct node_group *g)
{
    struct checkpoint_stream *s = &g->checkpoints->stream;
    checkpoint_put_trailer(g, &s->out);
    write_piece(n, g, buf_slice(&s->out), true);
    s->complete = false;
    buf_fini(&s->out);
}

/* Returns true if the last piece may be written: a quorum has voted for the snapshot, and a stable checkpoint covers
 * those votes. Writing it deletes the previous snapshot, which a restart could need until then (P1 above). */
static bool may_write_last_piece(const struct node_group *g)
{
    struct consensus_status st;
    if (g->checkpoints->history.agreed.index < g->snap.index) {
        return false;
    }
    if (g->consensus == NULL || MUTANT("PROOF_EARLY")) {
        return true; /* Startup replays only entries that a stable checkpoint covers. */
    }
    consensus_status(g->consensus, &st);
    return st.stable_index >= g->checkpoints->agreed_at;
}

/* Returns true if the snapshot must be discarded, because it differs from the agreed one or a write has failed. */
static bool must_discard(struct node *n, const struct node_group *g)
{
    struct history_digest root = checkpoint_root_digest(n, checkpoint_find_snapshot(g->checkpoints, g->snap.index));
    bool wrong = memcmp(&root, &g->checkpoints->history.agreed.root, sizeof root) != 0;
    if (wrong) {
        node_log(n, LOG_ERROR, ABOUT_GROUP(DAMAGED, g->id),
                 "group %u: this node's state at index %llu differs from the state that the other replicas agreed on: "
                 "it will fetch theirs",
                 g->id, (unsigned long long)g->snap.index);
    }
    return wrong || g->checkpoints->stream.write_failed;
}

void checkpoint_snapshot_finish(struct node *n, struct node_group *g)
{
    struct group_checkpoints *p = g->checkpoints;
    if (!p->stream.complete || !may_write_last_piece(g)) {
        return;
    }
    if (must_discard(n, g)) {
        p->stream.complete = g->snap.making = false;
        buf_fini(&p->stream.out);
        checkpoint_snapshot_written(n, g);
    } else {
        write_end(n, g);
    }
}

void checkpoint_snapshot_begin(struct node *n, struct node_group *g)
{
    /* Startup replay cannot pause, so it finishes the previous snapshot here. That snapshot's disk writes complete
     * before those of the next one. */
    if (g->snap.making && g->consensus == NULL) {
        while (checkpoint_snapshot_step_now(n, g)) {
        }
        checkpoint_snapshot_finish(n, g);
        g->snap.making = false;
    }
    g->checkpoints->apply_paused = g->snap.making;
    if (!g->checkpoints->apply_paused) {
        start_snapshot(n, g);
    }
}

void checkpoint_snapshot_written(struct node *n, struct node_group *g)
{
    if (g->checkpoints->apply_paused) {
        g->checkpoints->apply_paused = false;
        start_snapshot(n, g);
    }
    group_touch(n, g);
}

/* The replica still votes for a snapshot that does not fit on its disk, so that the group can agree on it. Other
 * replicas can serve it. This node keeps its log until the next snapshot succeeds. */
static void on_write_failed(struct node *n, struct node_group *g)
{
    struct checkpoint_stream *s = &g->checkpoints->stream;
    if (!s->write_failed) {
        node_log(n, LOG_WARN, ABOUT_GROUP(SNAPSHOT_FAILED, g->id),
                 "group %u: the snapshot at index %llu could not be written: keeping the log until the next snapshot",
                 g->id, (unsigned long long)g->snap.index);
    }
    s->write_failed = true;
    if (g->snap.all_written && !s->complete) { /* The failed write was the last piece. */
        g->snap.making = false;
        checkpoint_snapshot_written(n, g);
    }
    group_touch(n, g);
}

/* --- Restoring */

void checkpoint_on_written(struct node *n, struct node_group *g, const struct event *ev)
{
    if (!g->snap.making || g->snap.attempt != ev->seq) {
        if (ev->ok && ev->last && ev->index > g->snapshot_index) {
            g->snapshot_index = ev->index; /* The replay at startup has already begun the next snapshot. */
        }
        return;
    }
    g->snap.slices_away--;
    if (state_transfer_on_written(n, g, ev)) {
        return;
    }
    if (ev->ok) {
        snapshot_slice_written(n, g, ev);
    } else {
        on_write_failed(n, g);
    }
}

bool checkpoint_restore_head(struct node *n, struct node_group *g, slice_t part)
{
    struct reader r = reader_of(part);
    uint32_t version = reader_u32(&r);
    struct group_install *in = &g->install;
    in->time_ms = reader_u64(&r);
    in->cluster_version = reader_u32(&r);
    slice_t history = reader_bytes(&r);
    in->config = g->placement;
    buf_clear(&g->checkpoints->trailer);
    buf_clear(&g->checkpoints->restored_history);
    buf_append_slice(&g->checkpoints->restored_history, history);
    if (version != SNAPSHOT_VERSION_BFT || !group_clock_load(&in->clock, in->cluster_version, &r) || !reader_done(&r) ||
        in->cluster_version < FEATURE_BFT || in->cluster_version > n->opt.version_max) {
        return false;
    }
    /* Set the version while the machines are still empty, because the rest of the snapshot is encoded in that
     * version. */
    group_set_version(in->loading ? in->machine : g->machine, in->cluster_version, in->time_ms);
    return true;
}

static const struct machine_chunks *chunks_of(uint8_t id)
{
    const struct service *s = service_by_id(id);
    return s != NULL && s->id == id ? s->machine->chunks : NULL;
}

bool checkpoint_restore_end(struct node_group *g)
{
    struct group_checkpoints *p = g->checkpoints;
    struct reader r = reader_of(buf_slice(&p->trailer));
    struct checkpoint_snapshot *s = checkpoint_new_snapshot(p, g->recover.snapshot_index, g->recover.snapshot_term);
    s->bytes = reader_u64(&r);
    s->chunks = reader_u32(&r);
    buf_append_slice(&s->digests, reader_bytes(&r));
    bool ok = r.ok;
    while (ok && reader_left(&r) > 0) {
        uint8_t id = reader_u8(&r);
        const struct machine_chunks *c = chunks_of(id);
        slice_t locations = reader_bytes(&r);
        ok = r.ok && c != NULL && c->restore(g->machine[id], locations);
        buf_append_slice(&s->locations[ok ? id : 0], locations);
    }
    s->complete = ok;
    buf_fini(&p->trailer);
    return ok && checkpoint_reset(p, s->index);
}

bool checkpoint_reset(struct group_checkpoints *p, uint64_t index)
{
    struct history h;
    history_init(&h, &p->history.o);
    bool ok = index == 0 || history_load(&h, index, buf_slice(&p->restored_history));
    if (ok) {
        history_fini(&p->history);
        p->history = h;
    } else {
        history_fini(&h);
    }
    for (uint32_t i = 0; i < CHECKPOINT_MARKS; i++) {
        free(p->marks[i].runs);
        p->marks[i] = (struct checkpoint_mark){0};
    }
    for (uint32_t i = 0; i < CONSENSUS_MEMBERS_MAX; i++) {
        p->sender.marks[i].seq = 0;
    }
    buf_fini(&p->restored_history);
    return ok;
}
