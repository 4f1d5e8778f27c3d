/* Builds the manifest of each PBFT checkpoint, which is the list of digests that describes its state. It also lets the
 * members agree on snapshots (checkpoint.h).
 *
 * A manifest consists of a 32-byte header, the digests of the agreed snapshot's chunks and pieces, and the digests of
 * the runs of consecutive entries since. It is passed to consensus only once this node has the snapshot's digests. That
 * can take a while, because the others may agree on a snapshot that this node is still writing. */
#include "nodes/base_node/state_transfer/checkpoint.h"

#include "nodes/base_node/members.h"
#include "nodes/node_state.h"
#include "utils/alloc.h"

#include <stdlib.h>

enum { REQUEST_INTERVAL_MS = 200, HOLD_MS = 30 * 1000, HOLD_RENEW_MS = HOLD_MS / 6 };

void checkpoint_init(struct node *n, struct node_group *g)
{
    if (!consensus_is_bft(n->opt.protocol) || g->checkpoints != NULL) {
        return;
    }
    g->checkpoints = xcalloc(1, sizeof *g->checkpoints);
    struct history_options o = {.crypto = n->opt.crypto,
                                .members = g->placement.count,
                                .log_bytes_min = n->opt.log_bytes_least,
                                .run_bytes = (uint32_t)bound_of(n->opt.bounds, BOUND_PART_BYTES)};
    history_init(&g->checkpoints->history, &o);
}

static void snapshot_forget(struct checkpoint_snapshot *s)
{
    buf_fini(&s->digests);
    for (uint32_t i = 0; i < SERVICE_IDS; i++) {
        buf_fini(&s->locations[i]);
    }
    *s = (struct checkpoint_snapshot){0};
}

struct checkpoint_snapshot *checkpoint_snapshot_copy(const struct checkpoint_snapshot *s)
{
    struct checkpoint_snapshot *copy = xcalloc(1, sizeof *copy);
    *copy = (struct checkpoint_snapshot){
        .index = s->index, .term = s->term, .bytes = s->bytes, .complete = s->complete, .chunks = s->chunks};
    buf_append_slice(&copy->digests, buf_slice(&s->digests));
    for (uint32_t i = 0; i < SERVICE_IDS; i++) {
        buf_append_slice(&copy->locations[i], buf_slice(&s->locations[i]));
    }
    return copy;
}

void checkpoint_snapshot_free(struct checkpoint_snapshot *s)
{
    if (s != NULL) {
        snapshot_forget(s);
        free(s);
    }
}

void checkpoint_free(struct node_group *g)
{
    struct group_checkpoints *p = g->checkpoints;
    if (p == NULL) {
        return;
    }
    history_fini(&p->history);
    for (uint32_t i = 0; i < CHECKPOINT_MARKS; i++) {
        free(p->marks[i].runs);
    }
    for (uint32_t i = 0; i < CONSENSUS_MEMBERS_MAX; i++) {
        free(p->sender.marks[i].runs);
    }
    snapshot_forget(&p->snapshots[0]);
    snapshot_forget(&p->snapshots[1]);
    struct buf *all[] = {&p->stream.frame, &p->stream.out,     &p->trailer,        &p->restored_history,
                         &p->sender.bytes, &p->receiver.piece, &p->receiver.wanted};
    for (size_t i = 0; i < sizeof all / sizeof all[0]; i++) {
        buf_fini(all[i]);
    }
    free(p);
    g->checkpoints = NULL;
}

struct checkpoint_snapshot *checkpoint_find_snapshot(struct group_checkpoints *p, uint64_t index)
{
    for (uint32_t i = 0; i < 2; i++) {
        if (index != 0 && p->snapshots[i].index == index) {
            return &p->snapshots[i];
        }
    }
    return NULL;
}

struct checkpoint_snapshot *checkpoint_new_snapshot(struct group_checkpoints *p, uint64_t index, uint64_t term)
{
    struct checkpoint_snapshot *s = checkpoint_find_snapshot(p, index);
    s = s != NULL ? s : &p->snapshots[p->snapshots[0].index != 0 && p->snapshots[0].index == p->history.agreed.index];
    snapshot_forget(s);
    s->index = index;
    s->term = term;
    return s;
}

/* --- Marks and manifests */

void checkpoint_manifest_encode(struct buf *out, const struct checkpoint_manifest *header)
{
    buf_put_u64(out, header->index);
    buf_put_u64(out, header->term);
    buf_put_u64(out, header->upto);
    buf_put_u32(out, header->chunks);
    buf_put_u32(out, header->pieces);
}

bool checkpoint_manifest_decode(slice_t manifest, struct checkpoint_manifest *out)
{
    struct reader r = reader_of(manifest);
    *out = (struct checkpoint_manifest){.index = reader_u64(&r)};
    out->term = reader_u64(&r);
    out->upto = reader_u64(&r);
    out->chunks = reader_u32(&r);
    out->pieces = reader_u32(&r);
    return r.ok && (uint64_t)out->chunks + out->pieces <= reader_left(&r) / CONSENSUS_DIGEST_BYTES &&
           (out->index != 0) == (out->pieces != 0) && (out->index != 0) == (out->term != 0) &&
           (out->index != 0 || out->chunks == 0) && out->upto >= out->index && out->upto < UINT64_MAX / 2;
}

const struct checkpoint_mark *checkpoint_find_mark(const struct group_checkpoints *p, uint64_t seq)
{
    for (uint32_t i = 0; i < CHECKPOINT_MARKS; i++) {
        if (seq != 0 && p->marks[i].seq == seq) {
            return &p->marks[i];
        }
    }
    return NULL;
}

void checkpoint_put_manifest(struct buf *out, const struct checkpoint_snapshot *s, uint64_t upto)
{
    if (s == NULL) {
        checkpoint_manifest_encode(out, &(struct checkpoint_manifest){.upto = upto});
        return;
    }
    uint32_t pieces = (uint32_t)(s->digests.len / CONSENSUS_DIGEST_BYTES) - s->chunks;
    checkpoint_manifest_encode(out, &(struct checkpoint_manifest){s->index, s->term, upto, s->chunks, pieces});
    buf_append_slice(out, buf_slice(&s->digests));
}

static void publish_mark(struct node_group *g, struct checkpoint_mark *m)
{
    const struct checkpoint_snapshot *s = checkpoint_find_snapshot(g->checkpoints, m->snapshot);
    if (m->snapshot != 0 && (s == NULL || !s->complete)) {
        return;
    }
    struct buf manifest = {0};
    checkpoint_put_manifest(&manifest, s, m->index);
    for (uint32_t i = 0; i < m->n_runs; i++) {
        buf_append(&manifest, m->runs[i].digest.b, CONSENSUS_DIGEST_BYTES);
    }
    consensus_checkpoint_digests(g->consensus, m->seq, buf_slice(&manifest));
    m->published = true;
    buf_fini(&manifest);
}

void checkpoint_publish(struct node_group *g)
{
    for (uint32_t i = 0; i < CHECKPOINT_MARKS && g->consensus != NULL; i++) {
        struct checkpoint_mark *m = &g->checkpoints->marks[(g->checkpoints->n_marks + i) % CHECKPOINT_MARKS];
        if (m->seq != 0 && !m->published) {
            publish_mark(g, m);
        }
    }
}

static void on_mark(struct node *n, struct node_group *g, uint64_t seq)
{
    struct group_checkpoints *p = g->checkpoints;
    history_expire_hold(&p->history, g->applied_time);
    bool due = history_mark(&p->history);
    struct checkpoint_mark m = {.seq = seq, .index = g->applied, .snapshot = p->history.agreed.index};
    m.runs = history_runs(&p->history, &m.n_runs);
    /* m.runs, the digests of the entries since the agreed snapshot, is NULL only during log replay at startup. A later
     * checkpoint is then already stable, so this one need not be recorded. */
    if (m.runs != NULL) {
        struct checkpoint_mark *at = &p->marks[p->n_marks++ % CHECKPOINT_MARKS];
        free(at->runs);
        *at = m;
    }
    if (due) {
        checkpoint_snapshot_begin(n, g);
    }
    checkpoint_publish(g);
}

void checkpoint_before_entry(struct node_group *g, const struct entry *e)
{
    history_entry(&g->checkpoints->history, e);
}

void checkpoint_after_entry(struct node *n, struct node_group *g, const struct entry *e)
{
    struct reader r = reader_of(e->payload);
    if (g->cluster_version >= FEATURE_PBFT_IDENTITY) {
        history_choose_identity(&g->checkpoints->history);
    }
    if (e->type == ENTRY_CHECKPOINT) {
        on_mark(n, g, reader_u64(&r));
    }
}

/* --- Votes and reports of the members */

static void on_snapshot_vote(struct node *n, struct node_group *g, const struct applied_op *e, struct reader *r)
{
    struct group_checkpoints *p = g->checkpoints;
    struct history_snapshot s = {.index = reader_u64(r), .bytes = 0};
    s.bytes = reader_u64(r);
    slice_t root = reader_take(r, sizeof s.root);
    if (!reader_done(r)) {
        metrics_refused(&n->metrics, REFUSED_ENTRY);
        return;
    }
    memcpy(&s.root, root.ptr, sizeof s.root);
    if (history_vote_snapshot(&p->history, e->requester, &s)) {
        p->agreed_at = e->index;
        group_touch(n, g);
    }
}

void checkpoint_apply_meta(struct node *n, struct node_group *g, const struct applied_op *e)
{
    struct reader r = reader_of(e->op);
    uint8_t code = reader_u8(&r);
    if (code == META_SNAPSHOT_VOTE) {
        on_snapshot_vote(n, g, e, &r);
        return;
    }
    if (code == META_SNAPSHOT_REQUEST && reader_done(&r)) {
        history_request_snapshot(&g->checkpoints->history, e->requester);
        return;
    }
    if (code == META_BACKUP_REQUEST && reader_done(&r) && g->cluster_version >= FEATURE_ENGINE) {
        history_request_backup(&g->checkpoints->history);
        return;
    }
    if (code == META_SNAPSHOT_HOLD && reader_done(&r) && g->cluster_version >= FEATURE_SNAPSHOT_HOLD) {
        history_hold(&g->checkpoints->history, e->time_ms + HOLD_MS);
        return;
    }
    if (!version_reports_apply(n, g, e, code, &r)) {
        metrics_refused(&n->metrics, REFUSED_ENTRY);
    }
}

struct history_digest checkpoint_root_digest(const struct node *n, const struct checkpoint_snapshot *s)
{
    struct history_digest root = {0};
    struct buf b = {0};
    buf_put_u32(&b, s->chunks);
    buf_append_slice(&b, buf_slice(&s->digests));
    consensus_digest(n->opt.crypto, buf_slice(&b), root.b);
    buf_fini(&b);
    return root;
}

void checkpoint_accept_first_snapshot(const struct node *n, struct node_group *g)
{
    struct history *h = &g->checkpoints->history;
    if (n->meta.first_index != 0 && h->pending_index == n->meta.first_index) {
        const struct checkpoint_snapshot *s = checkpoint_find_snapshot(g->checkpoints, h->pending_index);
        history_accept_snapshot(h, &(struct history_snapshot){s->index, s->bytes, checkpoint_root_digest(n, s)});
    }
}

static bool propose(struct node *n, struct node_group *g, struct buf *op)
{
    uint64_t index;
    bool ok = group_propose(n, g, buf_slice(op), &index) == PROPOSE_OK;
    buf_fini(op);
    return ok;
}

/* Proposes META_SNAPSHOT_REQUEST or META_BACKUP_REQUEST. */
static void request_snapshot(struct node *n, struct node_group *g, uint8_t code)
{
    struct group_checkpoints *p = g->checkpoints;
    if (p->history.pending_index == 0 && n->now_ms >= p->next_request_ms) {
        struct buf op = {0};
        buf_put_u8(&op, SERVICE_META);
        buf_put_u8(&op, code);
        propose(n, g, &op);
        p->next_request_ms = n->now_ms + REQUEST_INTERVAL_MS;
    }
}

void checkpoint_request_backup(struct node *n, struct node_group *g)
{
    if (g->ready && !g->checkpoints->history.backup_requested) {
        request_snapshot(n, g, META_BACKUP_REQUEST);
        group_touch(n, g);
    }
}

void checkpoint_hold_snapshot(struct node *n, struct node_group *g)
{
    struct group_checkpoints *p = g->checkpoints;
    bool lapsed = p->history.held_until_ms == 0 && n->now_ms >= p->hold_ms + REQUEST_INTERVAL_MS;
    if (g->ready && space_can_hold_log(n) && (lapsed || n->now_ms >= p->hold_ms + HOLD_RENEW_MS)) {
        struct buf op = {0};
        buf_put_u8(&op, SERVICE_META);
        buf_put_u8(&op, META_SNAPSHOT_HOLD);
        propose(n, g, &op);
        p->hold_ms = n->now_ms;
    }
}

/* Proposes this node's vote for a snapshot and its request for a new one, when they are due. The vote needs no retries,
 * because PBFT keeps a proposal until it is executed. */
static void propose_reports(struct node *n, struct node_group *g)
{
    struct group_checkpoints *p = g->checkpoints;
    const struct checkpoint_snapshot *s = checkpoint_find_snapshot(p, p->history.pending_index);
    const struct history_member *self = history_member(&p->history, n->opt.self);
    if (s != NULL && s->complete && p->voted_index != s->index && (self == NULL || self->vote.index != s->index)) {
        struct history_digest root = checkpoint_root_digest(n, s);
        struct buf op = {0};
        buf_put_u8(&op, SERVICE_META);
        buf_put_u8(&op, META_SNAPSHOT_VOTE);
        buf_put_u64(&op, s->index);
        buf_put_u64(&op, s->bytes);
        buf_append(&op, root.b, sizeof root.b);
        p->voted_index = propose(n, g, &op) ? s->index : p->voted_index;
    }
    /* The request is repeated to keep the log moving: a snapshot starts only at a checkpoint, and an idle group never
     * reaches the next one. */
    if (space_wants_snapshot(n, g) && (group_log_now(n, g) >= p->history.held_until_ms || !space_can_hold_log(n))) {
        request_snapshot(n, g, META_SNAPSHOT_REQUEST);
    }
}

/* Returns true if the replica has applied all committed entries. Unlike g->ready, this holds below the floor too. */
static bool is_current(const struct node_group *g)
{
    struct consensus_status st;
    consensus_status(g->consensus, &st);
    return st.ready && g->applied == st.commit;
}

void checkpoint_turn(struct node *n, struct node_group *g)
{
    if (g->ready || is_current(g)) {
        propose_reports(n, g);
        version_reports_propose(n, g);
    }
    checkpoint_publish(g);
    checkpoint_snapshot_step(n, g);
    checkpoint_snapshot_finish(n, g);
    state_transfer_serve(n, g);
    state_transfer_fetch(n, g);
}
