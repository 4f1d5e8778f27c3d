/* Fetches a state that a quorum has signed, when this replica cannot catch up by executing requests (checkpoint.h;
 * docs/internals/pbft.md, "State transfer").
 *
 * The state's manifest lists the digests of its parts: a snapshot, and runs of the consecutive entries after it. A
 * replica that has reached that snapshot and has the same entries so far needs only the missing runs. Any other replica
 * first fetches the snapshot: its chunks of queue messages, then the pieces of its file. Each piece is written to disk
 * and restored into new state machines, for which large old ones make room. The runs follow. Consensus verifies every
 * part against its digest before passing it here. After a failure the remaining parts are discarded, and the transfer
 * starts again.
 *
 * Memory use is bounded by one piece, the data that waits for the disk (snapshot_install_is_busy), and the
 * entries that are not applied yet (ENTRIES_BYTES_MAX). */
#include "nodes/base_node/state_transfer/checkpoint.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/node_state.h"
#include "utils/alloc.h"

#include <stdlib.h>

enum { ENTRIES_BYTES_MAX = 8 << 20, READ_BYTES = 256 * 1024 };

/* Resets the receiver and discards a partly fetched snapshot. Entries that were already fetched stay. */
static void reset_receiver(struct node *n, struct node_group *g)
{
    struct state_transfer_receiver *t = &g->checkpoints->receiver;
    if (t->phase == TRANSFER_CHUNKS || t->phase == TRANSFER_PIECES || t->phase == TRANSFER_WRITING) {
        snapshot_install_reset(n, g);
        g->snap.making = false;
    }
    buf_fini(&t->piece);
    buf_fini(&t->wanted);
    *t = (struct state_transfer_receiver){0};
}

static void fail(struct node *n, struct node_group *g, const char *why)
{
    struct state_transfer_receiver *t = &g->checkpoints->receiver;
    node_log(n, LOG_WARN, ABOUT_GROUP(CATCH_UP, g->id),
             "group %u: the transfer of the snapshot at index %llu failed: %s", g->id, (unsigned long long)t->index,
             why);
    reset_receiver(n, g);
    snapshot_install_abandon(n, g);
    t->phase = TRANSFER_FAILED;
    space_transfer_failed(n, g);
}

static const struct history_digest *digests_of(slice_t manifest, uint32_t from)
{
    return (const struct history_digest *)(manifest.ptr + (size_t)from * CONSENSUS_DIGEST_BYTES);
}

/* Returns true if this replica has reached the manifest's snapshot and its later entries match the manifest, so that it
 * needs only the entries that follow. In that case *runs receives how many of the manifest's runs of entries it already
 * has. */
static bool is_prefix(const struct node_group *g, const struct checkpoint_manifest *header, slice_t manifest,
                      uint32_t *runs)
{
    const struct history *h = &g->checkpoints->history;
    const struct checkpoint_snapshot *s = checkpoint_find_snapshot(g->checkpoints, header->index);
    uint32_t first = 1 + header->chunks + header->pieces, n = (uint32_t)(manifest.len / CONSENSUS_DIGEST_BYTES) - first,
             at = history_run_after(h, header->index);
    if (s != NULL && s->complete &&
        (s->digests.len != (size_t)(first - 1) * sizeof(struct history_digest) ||
         memcmp(s->digests.ptr, digests_of(manifest, 1), s->digests.len) != 0)) {
        return false;
    }
    if (at == UINT32_MAX || g->applied < header->index || g->applied >= header->upto || h->n_runs - at > n) {
        return false;
    }
    *runs = h->n_runs - at;
    for (uint32_t i = 0; i < *runs; i++) {
        if (memcmp(&h->runs[at + i].digest, digests_of(manifest, first + i), sizeof(struct history_digest)) != 0) {
            return false;
        }
    }
    return true;
}

static void abort_own_snapshot(struct node_group *g)
{
    if (g->snap.making) {
        snapshot_give_up(g);
    }
    g->checkpoints->apply_paused = false;
    buf_fini(&g->checkpoints->stream.frame);
    buf_fini(&g->checkpoints->stream.out);
    g->checkpoints->stream.complete = false;
}

/* Replaces the group's state with the fetched snapshot, and moves on to the runs of entries that follow it. */
static void install(struct node *n, struct node_group *g)
{
    struct state_transfer_receiver *t = &g->checkpoints->receiver;
    if (!checkpoint_reset(g->checkpoints, t->index)) {
        fail(n, g, "its history is malformed");
        return;
    }
    g->checkpoints->needs_snapshot = false;
    checkpoint_accept_first_snapshot(n, g);
    /* cluster_version_advance cannot be used, because it never lowers the version, and the replaced state may have had
     * a higher one. */
    g->cluster_version = g->install.cluster_version;
    if (g->id == 0) {
        cluster_version_raise(n, g->cluster_version);
    }
    /* The snapshot may already contain this node's pending proposals, which would then never be seen being applied. So
     * treat them as applied. Any that are still needed are proposed again. */
    g->ticket = g->ticket_proposed;
    t->phase = TRANSFER_RUNS;
    snapshot_installed(n, g);
}

/* Lets the new state machine reuse the chunks (blocks of queue messages) that the old one has, and those of the machine
 * `earlier`, which may be NULL. Marks them in `present` so that they are not fetched. */
static void reuse_chunks(struct node_group *g, void *earlier, slice_t digests, uint8_t *present)
{
    const struct service *s = service_with_chunks();
    s->machine->chunks->reuse(g->install.machine[s->id], g->machine[s->id], digests, present);
    if (earlier != NULL) {
        s->machine->chunks->reuse(g->install.machine[s->id], earlier, digests, present);
    }
}

static void fetch_snapshot(struct node *n, struct node_group *g, const struct checkpoint_manifest *header,
                           slice_t manifest, uint8_t *want, void *earlier)
{
    struct state_transfer_receiver *t = &g->checkpoints->receiver;
    slice_t digests = slice_of(manifest.ptr + CONSENSUS_DIGEST_BYTES,
                               (size_t)(header->chunks + header->pieces) * CONSENSUS_DIGEST_BYTES);
    abort_own_snapshot(g);
    g->checkpoints->needs_snapshot = true;
    snapshot_install_begin(n, g, header->index, header->term);
    uint8_t *present = xcalloc(header->chunks + 1, 1);
    reuse_chunks(g, earlier, slice_of(digests.ptr, (size_t)header->chunks * CONSENSUS_DIGEST_BYTES), present);
    t->phase = TRANSFER_CHUNKS;
    for (uint32_t i = 0; i < header->chunks; i++) {
        want[1 + i] = !present[i];
    }
    free(present);
    struct checkpoint_snapshot *s = checkpoint_new_snapshot(g->checkpoints, header->index, header->term);
    buf_append_slice(&s->digests, digests);
    s->chunks = header->chunks;
    if (header->pieces == 0) { /* There is no snapshot yet, so start from the empty state. */
        g->install.cluster_version = FEATURE_BFT;
        group_set_version(g->install.machine, FEATURE_BFT, 0);
        install(n, g);
    }
}

/* Returns true if the new manifest has the snapshot that is already being fetched, so that the received parts can be
 * kept. Busy replicas keep a manifest for only a few seconds, and fetching a large snapshot takes longer. */
static bool can_resume(const struct node_group *g, const struct checkpoint_manifest *header, slice_t manifest)
{
    const struct state_transfer_receiver *t = &g->checkpoints->receiver;
    const struct checkpoint_snapshot *s = checkpoint_find_snapshot(g->checkpoints, header->index);
    return (t->phase == TRANSFER_CHUNKS || t->phase == TRANSFER_PIECES) && t->index == header->index &&
           t->chunks == header->chunks && t->pieces == header->pieces && s != NULL &&
           memcmp(s->digests.ptr, digests_of(manifest, 1), s->digests.len) == 0;
}

/* Abandons the previous transfer, whose manifest the other replicas no longer have, but reuses the chunks that it has
 * fetched. */
static void start_transfer(struct node *n, struct node_group *g, const struct checkpoint_manifest *header,
                           slice_t manifest, uint8_t *want, uint32_t count)
{
    struct state_transfer_receiver *t = &g->checkpoints->receiver;
    uint32_t snapshot = 1 + header->chunks + header->pieces, known = 0;
    const struct service *s = service_with_chunks();
    void *earlier = g->install.machine[s->id];
    g->install.machine[s->id] = NULL;
    reset_receiver(n, g);
    t->phase = TRANSFER_RUNS;
    t->index = header->index;
    t->term = header->term;
    t->chunks = header->chunks;
    t->pieces = header->pieces;
    bool has_prefix = !g->checkpoints->needs_snapshot && is_prefix(g, header, manifest, &known);
    uint32_t from = has_prefix ? snapshot + known : 1;
    memset(want + from, 1, count - from);
    node_log(n, LOG_INFO, ABOUT_GROUP(CATCH_UP, g->id),
             "group %u: fetching %s from other replicas, up to index %llu; their snapshot is at %llu", g->id,
             has_prefix ? "entries" : "the state", (unsigned long long)header->upto, (unsigned long long)header->index);
    if (!has_prefix) {
        fetch_snapshot(n, g, header, manifest, want, earlier);
        buf_append(&t->wanted, want, snapshot);
    }
    node_discard(n, s->machine->free, earlier);
}

static void on_manifest(struct node *n, struct node_group *g, slice_t manifest)
{
    struct state_transfer_receiver *t = &g->checkpoints->receiver;
    struct checkpoint_manifest header;
    uint32_t count = (uint32_t)(manifest.len / CONSENSUS_DIGEST_BYTES);
    uint8_t *want = xcalloc(count + 1, 1);
    if (!checkpoint_manifest_decode(manifest, &header)) {
        fail(n, g, "its manifest is malformed");
    } else if (header.index < g->snapshot_index) {
        /* After a crash during a transfer, the stored snapshot can be newer than the stable checkpoint. The store
         * cannot return to an older snapshot, so the replica must learn of a later checkpoint (pbft.md, C5). */
        t->index = header.index;
        fail(n, g, "this node already has a newer snapshot, and waits for a later checkpoint");
    } else if (can_resume(g, &header, manifest)) {
        memset(want + t->part, 1, count - t->part);
        for (uint32_t i = t->part; i < t->wanted.len; i++) {
            want[i] = t->wanted.ptr[i];
        }
    } else {
        start_transfer(n, g, &header, manifest, want, count);
    }
    consensus_request_parts(g->consensus, want, count);
    free(want);
}

static void on_chunk(struct node *n, struct node_group *g, slice_t chunk)
{
    const struct service *s = service_with_chunks();
    if (!s->machine->chunks->receive(g->install.machine[s->id], chunk)) {
        fail(n, g, "a chunk is malformed");
    }
}

/* Starts the snapshot on disk, with references to the chunks' files. Called once all chunks are written or queued for
 * writing. */
static void attach(struct node *n, struct node_group *g)
{
    struct checkpoint_snapshot *s = checkpoint_find_snapshot(g->checkpoints, g->checkpoints->receiver.index);
    g->snap = (struct group_snapshot){
        .making = true, .all_written = true, .attempt = g->snap.attempt + 1, .index = s->index, .term = s->term};
    const struct service *of = service_with_chunks();
    /* This adds effects that write the remaining chunks, so it cannot fill an effect's buffer directly. */
    of->machine->chunks->get_locations(g->install.machine[of->id], &s->locations[of->id], &g->snap.files);
    snapshot_put_files(n, g);
    buf_fini(&g->snap.files);
}

static void write_piece(struct node *n, struct node_group *g, bool last)
{
    struct buf data = {0};
    buf_append_slice(&data, buf_slice(&g->checkpoints->receiver.piece));
    if (last) {
        checkpoint_put_trailer(g, &data);
    }
    snapshot_put(n, g, &data, last);
}

static bool is_last_piece(const struct state_transfer_receiver *t)
{
    return t->part == 1 + t->chunks + t->pieces;
}

static void on_piece(struct node *n, struct node_group *g, slice_t piece)
{
    struct state_transfer_receiver *t = &g->checkpoints->receiver;
    if (t->phase == TRANSFER_CHUNKS) {
        t->phase = TRANSFER_PIECES;
        attach(n, g);
        snapshot_release_state(n, g);
    }
    checkpoint_find_snapshot(g->checkpoints, t->index)->bytes += piece.len;
    buf_clear(&t->piece);
    buf_append_slice(&t->piece, piece);
    t->at = 0;
    if (!is_last_piece(t)) {
        write_piece(n, g, false);
    }
}

static void on_run(struct node_group *g, slice_t part)
{
    struct reader r = reader_of(part);
    uint64_t first = reader_u64(&r);
    /* UINT32_MAX means that all entries in the part are appended. */
    consensus_append_verified(g->consensus, first, slice_of(r.p, reader_left(&r)), UINT32_MAX);
}

static void on_part(struct node *n, struct node_group *g, const struct consensus_part_in *in)
{
    struct state_transfer_receiver *t = &g->checkpoints->receiver;
    t->part = in->part;
    if (t->phase == TRANSFER_FAILED) {
        return;
    }
    if (in->part <= 1 + t->chunks) {
        on_chunk(n, g, in->bytes);
    } else if (in->part <= 1 + t->chunks + t->pieces) {
        on_piece(n, g, in->bytes);
    } else {
        on_run(g, in->bytes);
    }
}

static void on_end(struct node *n, struct node_group *g)
{
    bool ok = g->checkpoints->receiver.phase == TRANSFER_RUNS;
    reset_receiver(n, g);
    consensus_state_transfer_done(g->consensus, ok);
}

/* Restores up to READ_BYTES of the current piece. The work is spread over turns so that this node keeps serving its
 * clients. */
static void restore_step(struct node *n, struct node_group *g)
{
    struct state_transfer_receiver *t = &g->checkpoints->receiver;
    size_t left = t->piece.len - t->at, len = left < READ_BYTES ? left : READ_BYTES;
    if (!snapshot_restore_piece(n, g, slice_of(t->piece.ptr + t->at, len))) {
        fail(n, g, n->version_too_old ? "it needs a newer program" : "it is malformed");
    } else if ((t->at += len) == t->piece.len && is_last_piece(t)) {
        if (snapshot_install_complete(g)) {
            t->phase = TRANSFER_WRITING;
            write_piece(n, g, true);
        } else {
            fail(n, g, "it is incomplete or inconsistent");
        }
    }
    group_touch(n, g);
}

/* Returns true if no further part should be accepted yet, because the disk or the state machines have a backlog, or
 * because a transfer has just failed. */
static bool is_busy(const struct node *n, const struct node_group *g)
{
    const struct state_transfer_receiver *t = &g->checkpoints->receiver;
    return t->phase == TRANSFER_WRITING || n->now_ms < g->space.receive_retry_ms ||
           (t->phase == TRANSFER_RUNS ? consensus_log_bytes(g->consensus) > ENTRIES_BYTES_MAX
                                      : snapshot_install_is_busy(n, g));
}

void state_transfer_fetch(struct node *n, struct node_group *g)
{
    struct state_transfer_receiver *t = &g->checkpoints->receiver;
    struct consensus_part_in in;
    if (g->install.write_failed) {
        fail(n, g, "it could not be written");
    }
    if (t->at < t->piece.len) {
        restore_step(n, g);
        return;
    }
    while (!is_busy(n, g) && t->at == t->piece.len && consensus_take_part(g->consensus, &in)) {
        switch (in.kind) {
        case CONSENSUS_MANIFEST:
            on_manifest(n, g, in.bytes);
            break;
        case CONSENSUS_PART:
            on_part(n, g, &in);
            break;
        case CONSENSUS_PARTS_END:
            on_end(n, g);
            break;
        }
        group_touch(n, g);
    }
}

bool state_transfer_on_written(struct node *n, struct node_group *g, const struct event *ev)
{
    struct state_transfer_receiver *t = &g->checkpoints->receiver;
    if (t->phase != TRANSFER_PIECES && t->phase != TRANSFER_WRITING) {
        return false;
    }
    if (!ev->ok) {
        fail(n, g, "it could not be written");
    } else if (ev->last) {
        checkpoint_find_snapshot(g->checkpoints, t->index)->complete = true;
        g->snap.making = false;
        buf_clear(&t->piece);
        t->at = 0;
        install(n, g);
    }
    group_touch(n, g);
    return true;
}
