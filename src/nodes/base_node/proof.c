/* Names the state behind each mark, and has the members agree on snapshots and on the rules that all of them know
 * (proof.h).
 *
 * The list for a mark: a row of 32 bytes that says what the others are, the digests of the agreed snapshot's chunks and
 * pieces, and those of the runs of entries since. A mark is named once this node knows the snapshot: it may still be at
 * making its own, which the others have agreed on. */
#include "nodes/base_node/proof.h"

#include "nodes/base_node/members.h"
#include "nodes/base_node/rules.h"
#include "nodes/node_state.h"
#include "utils/alloc.h"

#include <stdlib.h>

enum { WANTS_EVERY_MS = 200 };

void proof_new(struct node *n, struct node_group *g)
{
    if (!consensus_doubts(n->opt.protocol) || g->proof != NULL) {
        return;
    }
    g->proof = xcalloc(1, sizeof *g->proof);
    struct history_options o = {.crypto = n->opt.crypto,
                                .members = g->placement.count,
                                .log_least = n->opt.log_bytes_least,
                                .run_bytes = (uint32_t)bound_of(n->opt.bounds, BOUND_PART_BYTES)};
    history_init(&g->proof->history, &o);
}

static void snapshot_forget(struct proof_snapshot *s)
{
    buf_fini(&s->digests);
    for (uint32_t i = 0; i < SERVICE_IDS; i++) {
        buf_fini(&s->places[i]);
    }
    *s = (struct proof_snapshot){0};
}

void proof_free(struct node_group *g)
{
    struct group_proof *p = g->proof;
    if (p == NULL) {
        return;
    }
    history_fini(&p->history);
    for (uint32_t i = 0; i < PROOF_MARKS; i++) {
        free(p->marks[i].runs);
    }
    snapshot_forget(&p->snapshots[0]);
    snapshot_forget(&p->snapshots[1]);
    struct buf *all[] = {&p->stream.frame, &p->stream.out, &p->local,      &p->restored,
                         &p->give.bytes,   &p->take.piece, &p->take.wanted};
    for (size_t i = 0; i < sizeof all / sizeof all[0]; i++) {
        buf_fini(all[i]);
    }
    free(p);
    g->proof = NULL;
}

struct proof_snapshot *proof_snapshot(struct group_proof *p, uint64_t index)
{
    for (uint32_t i = 0; i < 2; i++) {
        if (index != 0 && p->snapshots[i].index == index) {
            return &p->snapshots[i];
        }
    }
    return NULL;
}

struct proof_snapshot *proof_snapshot_new(struct group_proof *p, uint64_t index, uint64_t term)
{
    struct proof_snapshot *s = proof_snapshot(p, index);
    s = s != NULL ? s : &p->snapshots[p->snapshots[0].index != 0 && p->snapshots[0].index == p->history.agreed.index];
    snapshot_forget(s);
    s->index = index;
    s->term = term;
    return s;
}

/* --- marks */

void proof_list_begin(struct buf *out, const struct proof_list *l)
{
    buf_put_u64(out, l->index);
    buf_put_u64(out, l->term);
    buf_put_u64(out, l->upto);
    buf_put_u32(out, l->chunks);
    buf_put_u32(out, l->pieces);
}

bool proof_list_read(slice_t list, struct proof_list *out)
{
    struct reader r = reader_of(list);
    *out = (struct proof_list){.index = reader_u64(&r),
                               .term = reader_u64(&r),
                               .upto = reader_u64(&r),
                               .chunks = reader_u32(&r),
                               .pieces = reader_u32(&r)};
    return r.ok && (uint64_t)out->chunks + out->pieces <= reader_left(&r) / CONSENSUS_DIGEST_BYTES &&
           (out->index != 0) == (out->pieces != 0) && out->upto >= out->index;
}

const struct proof_mark *proof_mark(const struct group_proof *p, uint64_t seq)
{
    for (uint32_t i = 0; i < PROOF_MARKS; i++) {
        if (seq != 0 && p->marks[i].seq == seq) {
            return &p->marks[i];
        }
    }
    return NULL;
}

static void name(struct node_group *g, struct proof_mark *m)
{
    const struct proof_snapshot *s = proof_snapshot(g->proof, m->snapshot);
    if (m->snapshot != 0 && (s == NULL || !s->whole)) {
        return;
    }
    struct buf list = {0};
    proof_list_begin(&list,
                     &(struct proof_list){
                         .index = m->snapshot,
                         .term = s != NULL ? s->term : 0,
                         .upto = m->index,
                         .chunks = s != NULL ? s->chunks : 0,
                         .pieces = s != NULL ? (uint32_t)(s->digests.len / CONSENSUS_DIGEST_BYTES) - s->chunks : 0});
    if (s != NULL) {
        buf_append_slice(&list, buf_slice(&s->digests));
    }
    for (uint32_t i = 0; i < m->n_runs; i++) {
        buf_append(&list, m->runs[i].digest.b, CONSENSUS_DIGEST_BYTES);
    }
    consensus_checkpoint(g->consensus, m->seq, buf_slice(&list));
    m->named = true;
    buf_fini(&list);
}

void proof_name(struct node_group *g)
{
    for (uint32_t i = 0; i < PROOF_MARKS && g->consensus != NULL; i++) {
        struct proof_mark *m = &g->proof->marks[(g->proof->n_marks + i) % PROOF_MARKS];
        if (m->seq != 0 && !m->named) {
            name(g, m);
        }
    }
}

static void marked(struct node *n, struct node_group *g, uint64_t seq)
{
    struct group_proof *p = g->proof;
    bool due = history_mark(&p->history);
    struct proof_mark m = {.seq = seq, .index = g->applied, .snapshot = p->history.agreed.index};
    m.runs = history_runs(&p->history, &m.n_runs);
    if (m.runs != NULL) { /* else a start comes by it on its way to one that is proven */
        struct proof_mark *at = &p->marks[p->n_marks++ % PROOF_MARKS];
        free(at->runs);
        *at = m;
    }
    if (due) {
        proof_cut(n, g);
    }
    proof_name(g);
}

void proof_entry(struct node_group *g, const struct entry *e)
{
    history_entry(&g->proof->history, e);
}

void proof_applied(struct node *n, struct node_group *g, const struct entry *e)
{
    struct reader r = reader_of(e->payload);
    if (e->type == ENTRY_MARK) {
        marked(n, g, reader_u64(&r));
    }
}

/* --- words */

static void heard_made(struct node *n, struct node_group *g, const struct applied *e, struct reader *r)
{
    struct group_proof *p = g->proof;
    struct history_snapshot s = {.index = reader_u64(r), .bytes = 0};
    s.bytes = reader_u64(r);
    slice_t root = reader_take(r, sizeof s.root);
    if (!reader_done(r)) {
        metrics_refused(&n->metrics, REFUSED_ENTRY);
        return;
    }
    memcpy(&s.root, root.ptr, sizeof s.root);
    if (history_made(&p->history, e->asker, &s)) {
        p->agreed_at = e->index;
        group_touch(n, g);
    }
}

void proof_asked(struct node *n, struct node_group *g, const struct applied *e)
{
    struct reader r = reader_of(e->op);
    uint8_t what = reader_u8(&r);
    if (what == META_SNAPSHOT) {
        heard_made(n, g, e, &r);
        return;
    }
    if (what == META_WANTS && reader_done(&r)) {
        history_wants(&g->proof->history, e->asker);
        return;
    }
    uint32_t version = reader_u32(&r);
    if (what != META_SPEAKS || !reader_done(&r) || version == 0) {
        metrics_refused(&n->metrics, REFUSED_ENTRY);
        return;
    }
    uint32_t all = history_speaks(&g->proof->history, e->asker, version);
    rules_reached(n, g, all, e->time_ms); /* lower ones change nothing */
}

struct history_digest proof_root(const struct node *n, const struct proof_snapshot *s)
{
    struct history_digest root = {0};
    struct buf b = {0};
    buf_put_u32(&b, s->chunks);
    buf_append_slice(&b, buf_slice(&s->digests));
    consensus_digest(n->opt.crypto, buf_slice(&b), root.b);
    buf_fini(&b);
    return root;
}

static bool propose(struct node *n, struct node_group *g, struct buf *op)
{
    uint64_t index;
    bool ok = group_propose(n, g, buf_slice(op), &index) == PROPOSE_OK;
    buf_fini(op);
    return ok;
}

/* Most of it once in a life of this node: what was proposed is not lost before it ends. */
static void say(struct node *n, struct node_group *g)
{
    struct group_proof *p = g->proof;
    const struct proof_snapshot *s = proof_snapshot(p, p->history.cutting);
    const struct history_member *self = history_member(&p->history, n->opt.self);
    if (s != NULL && s->whole && p->said != s->index && (self == NULL || self->made.index != s->index)) {
        struct history_digest root = proof_root(n, s);
        struct buf op = {0};
        buf_put_u8(&op, SERVICE_META);
        buf_put_u8(&op, META_SNAPSHOT);
        buf_put_u64(&op, s->index);
        buf_put_u64(&op, s->bytes);
        buf_append(&op, root.b, sizeof root.b);
        p->said = propose(n, g, &op) ? s->index : p->said;
    }
    if (p->history.cutting == 0 && n->now_ms >= p->wants_ms &&
        space_wants_snapshot(n, g)) { /* again and again: marks come with batches */
        struct buf op = {0};
        buf_put_u8(&op, SERVICE_META);
        buf_put_u8(&op, META_WANTS);
        propose(n, g, &op);
        p->wants_ms = n->now_ms + WANTS_EVERY_MS;
    }
    /* Reads carry no time. After a restart this entry counts the downtime before this node answers any. */
    if (!p->spoke && (self == NULL || self->version != n->opt.rules_max || self->version >= RULES_CLOCK)) {
        struct buf op = {0};
        buf_put_u8(&op, SERVICE_META);
        buf_put_u8(&op, META_SPEAKS);
        buf_put_u32(&op, n->opt.rules_max);
        p->spoke = propose(n, g, &op);
    }
}

void proof_turn(struct node *n, struct node_group *g)
{
    if (g->ready) {
        say(n, g);
    }
    proof_name(g);
    proof_step(n, g);
    proof_finish(n, g);
    proof_serve(n, g);
    proof_fetch(n, g);
}
