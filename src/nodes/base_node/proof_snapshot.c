/* Snapshots that are equal on all replicas, byte for byte, and known by the digests of their pieces (proof.h).
 *
 * Content: u32 length and the head (u32 version, u64 log time, u32 rules, history_save), what services have before
 * their machines' bytes, then those in frames (u8 id, u32 length, bytes) of FRAME_BYTES each, but for the last of an
 * id. Last stands a frame of SERVICE_META that is no part of what is compared: u64 bytes of all before it, u32 chunks,
 * digests of chunks and pieces, and for each service that has chunks u8 id and where this node has them.
 *
 * P1: the last piece is written, and so the snapshot before it goes, only when a start would find a state behind the
 * entry by which it was agreed on: that state, and no earlier one, is named by this snapshot. */
#include "nodes/base_node/proof.h"

#include "nodes/base_node/rules.h"
#include "nodes/node_state.h"
#include "utils/mutant.h"

#include <stdlib.h>

enum { SNAPSHOT_VERSION_PROVEN = 5, FRAME_BYTES = 64 * 1024, STEP_EVERY_MS = 1 };

static void put_head(const struct node_group *g, struct buf *out)
{
    struct buf head = {0}, history = {0};
    history_save(&g->proof->history, &history);
    buf_put_u32(&head, SNAPSHOT_VERSION_PROVEN);
    buf_put_u64(&head, g->applied_time);
    buf_put_u32(&head, g->rules);
    buf_put_bytes(&head, buf_slice(&history));
    group_clock_save(&g->clock, g->rules, &head);
    buf_put_bytes(out, buf_slice(&head));
    buf_fini(&history);
    buf_fini(&head);
}

static void take_chunks(struct node_group *g, struct proof_snapshot *s)
{
    services_each (of) {
        const struct machine_chunks *c = (*of)->machine->chunks;
        if (c != NULL) {
            c->take_named(g->machine[(*of)->id], &s->digests, &s->places[(*of)->id]);
        }
    }
    s->chunks = (uint32_t)(s->digests.len / CONSENSUS_DIGEST_BYTES);
}

static void begin(struct node *n, struct node_group *g)
{
    struct group_proof *p = g->proof;
    g->snap = (struct group_snapshot){.making = true,
                                      .attempt = g->snap.attempt + 1,
                                      .index = g->applied,
                                      .term = g->applied_term,
                                      .next_step_ms = n->now_ms};
    p->stream = (struct proof_stream){0};
    space_snapshot_begins(n, g);
    put_head(g, &p->stream.out);
    services_each (s) {
        (*s)->machine->cut_begin(g->machine[(*s)->id], g->rules, &p->stream.out, &g->snap.files);
    }
    take_chunks(g, proof_snapshot_new(p, g->applied, g->applied_term));
    snapshot_put_files(n, g);
    buf_fini(&g->snap.files);
    group_touch(n, g);
}

static void write_piece(struct node *n, struct node_group *g, slice_t bytes, bool last)
{
    if (g->proof->stream.unwritten) {
        g->snap.offset += bytes.len;
        return;
    }
    struct buf data = {0};
    buf_append_slice(&data, bytes);
    snapshot_put(n, g, &data, last);
}

static void name_piece(const struct node *n, struct proof_snapshot *s, slice_t piece)
{
    uint8_t d[CONSENSUS_DIGEST_BYTES];
    consensus_digest(n->opt.crypto, piece, d);
    buf_append(&s->digests, d, sizeof d);
    s->bytes += piece.len;
}

static void put_frame(struct group_proof *p, uint8_t id, size_t *at, size_t bytes)
{
    buf_put_u8(&p->stream.out, id);
    buf_put_bytes(&p->stream.out, slice_of(p->stream.frame.ptr + *at, bytes));
    *at += bytes;
}

/* Frames end where the machine's bytes say so, never where a step did. */
static void next_frames(struct node_group *g)
{
    struct group_snapshot *s = &g->snap;
    struct group_proof *p = g->proof;
    struct buf *f = &p->stream.frame, piece = {0};
    const struct service *of = SERVICES[s->service];
    uint8_t id = 0;
    size_t at = 0;
    bool end = of->machine->cut_step(g->machine[of->id], FRAME_BYTES, &piece, &id);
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
    struct group_proof *p = g->proof;
    struct buf *out = &p->stream.out;
    size_t bytes = bound_of(n->opt.bounds, BOUND_PART_BYTES);
    if (out->len <= bytes && SERVICES[g->snap.service] != NULL) {
        next_frames(g);
    }
    if (out->len > bytes) {
        slice_t piece = slice_of(out->ptr, bytes);
        name_piece(n, proof_snapshot(p, g->snap.index), piece);
        write_piece(n, g, piece, false);
        buf_consume(out, bytes);
    } else if (SERVICES[g->snap.service] == NULL) {
        struct proof_snapshot *s = proof_snapshot(p, g->snap.index);
        name_piece(n, s, buf_slice(out));
        s->whole = p->stream.complete = g->snap.all_written = true;
        buf_fini(&p->stream.frame);
        group_touch(n, g);
    }
}

void proof_step(struct node *n, struct node_group *g)
{
    if (snapshot_has_step(g) && n->now_ms >= g->snap.next_step_ms) {
        step(n, g);
        g->snap.next_step_ms = n->now_ms + STEP_EVERY_MS;
    }
}

void proof_all_now(struct node *n, struct node_group *g)
{
    while (g->snap.making && !g->snap.all_written) {
        step(n, g);
    }
}

void proof_put_local(struct node_group *g, struct buf *out)
{
    struct buf local = {0};
    const struct proof_snapshot *s = proof_snapshot(g->proof, g->snap.index);
    buf_put_u64(&local, s->bytes);
    buf_put_u32(&local, s->chunks);
    buf_put_bytes(&local, buf_slice(&s->digests));
    services_each (of) {
        if ((*of)->machine->chunks != NULL) {
            buf_put_u8(&local, (*of)->id);
            buf_put_bytes(&local, buf_slice(&s->places[(*of)->id]));
        }
    }
    buf_put_u8(out, SERVICE_META);
    buf_put_bytes(out, buf_slice(&local));
    buf_fini(&local);
}

static void write_end(struct node *n, struct node_group *g)
{
    struct proof_stream *s = &g->proof->stream;
    proof_put_local(g, &s->out);
    write_piece(n, g, buf_slice(&s->out), true);
    s->complete = false;
    buf_fini(&s->out);
}

/* P1. */
static bool is_safe(const struct node_group *g)
{
    struct consensus_status st;
    if (g->proof->history.agreed.index < g->snap.index) {
        return false;
    }
    if (g->consensus == NULL || MUTANT("PROOF_EARLY")) {
        return true; /* a start applies what is proven, and nothing else */
    }
    consensus_status(g->consensus, &st);
    return st.proven >= g->proof->agreed_at;
}

/* Ours is not what the others have, or the disk did not take it. */
static bool is_useless(struct node *n, const struct node_group *g)
{
    struct history_digest root = proof_root(n, proof_snapshot(g->proof, g->snap.index));
    bool wrong = memcmp(&root, &g->proof->history.agreed.root, sizeof root) != 0;
    if (wrong) {
        node_log(n, LOG_ERROR, ABOUT_GROUP(DAMAGED, g->id),
                 "group %u: this node's state at index %llu is not what the others have: it takes theirs", g->id,
                 (unsigned long long)g->snap.index);
    }
    return wrong || g->proof->stream.unwritten;
}

void proof_finish(struct node *n, struct node_group *g)
{
    struct group_proof *p = g->proof;
    if (!p->stream.complete || !is_safe(g)) {
        return;
    }
    if (is_useless(n, g)) {
        p->stream.complete = g->snap.making = false;
        buf_fini(&p->stream.out);
        proof_written(n, g);
    } else {
        write_end(n, g);
    }
}

void proof_cut(struct node *n, struct node_group *g)
{
    if (g->snap.making &&
        g->consensus ==
            NULL) { /* nobody waits for a start: its answers from the disk come before the next snapshot's */
        proof_all_now(n, g);
        proof_finish(n, g);
        g->snap.making = false;
    }
    g->proof->waits = g->snap.making;
    if (!g->proof->waits) {
        begin(n, g);
    }
}

void proof_written(struct node *n, struct node_group *g)
{
    if (g->proof->waits) {
        g->proof->waits = false;
        begin(n, g);
    }
    group_touch(n, g);
}

/* Others may name and give what this disk has no room for: the log stays until the next one. */
void proof_refused(struct node *n, struct node_group *g)
{
    struct proof_stream *s = &g->proof->stream;
    if (!s->unwritten) {
        node_log(n, LOG_WARN, ABOUT_GROUP(SNAPSHOT_FAILED, g->id),
                 "group %u: the snapshot at index %llu could not be written: the log stays until the next one", g->id,
                 (unsigned long long)g->snap.index);
    }
    s->unwritten = true;
    if (g->snap.all_written && !s->complete) { /* it was the last piece */
        g->snap.making = false;
        proof_written(n, g);
    }
    group_touch(n, g);
}

/* --- back */

bool proof_head(const struct node *n, struct node_group *g, slice_t part)
{
    struct reader r = reader_of(part);
    uint32_t version = reader_u32(&r);
    struct group_install *in = &g->install;
    in->time_ms = reader_u64(&r);
    in->rules = reader_u32(&r);
    slice_t history = reader_bytes(&r);
    in->config = g->placement;
    buf_clear(&g->proof->local);
    buf_clear(&g->proof->restored);
    buf_append_slice(&g->proof->restored, history);
    if (version != SNAPSHOT_VERSION_PROVEN || !group_clock_load(&in->clock, in->rules, &r) || !reader_done(&r) ||
        in->rules < RULES_DOUBTS || in->rules > n->opt.rules_max) {
        return false;
    }
    group_set_rules(in->loading ? in->machine : g->machine, in->rules,
                    in->time_ms); /* while they are empty: what follows is written by them */
    return true;
}

static const struct machine_chunks *chunks_of(uint8_t id)
{
    const struct service *s = service_by_id(id);
    return s != NULL && s->id == id ? s->machine->chunks : NULL;
}

bool proof_restored(struct node_group *g)
{
    struct group_proof *p = g->proof;
    struct reader r = reader_of(buf_slice(&p->local));
    struct proof_snapshot *s = proof_snapshot_new(p, g->recover.snapshot_index, g->recover.snapshot_term);
    s->bytes = reader_u64(&r);
    s->chunks = reader_u32(&r);
    buf_append_slice(&s->digests, reader_bytes(&r));
    bool ok = r.ok;
    while (ok && reader_left(&r) > 0) {
        uint8_t id = reader_u8(&r);
        const struct machine_chunks *c = chunks_of(id);
        slice_t places = reader_bytes(&r);
        ok = r.ok && c != NULL && c->restore(g->machine[id], places);
        buf_append_slice(&s->places[ok ? id : 0], places);
    }
    s->whole = ok;
    buf_fini(&p->local);
    return ok && proof_restart(p, s->index);
}

bool proof_restart(struct group_proof *p, uint64_t index)
{
    struct history h;
    history_init(&h, &p->history.o);
    bool ok = index == 0 || history_load(&h, index, buf_slice(&p->restored));
    if (ok) {
        history_fini(&p->history);
        p->history = h;
    } else {
        history_fini(&h);
    }
    for (uint32_t i = 0; i < PROOF_MARKS; i++) {
        free(p->marks[i].runs);
        p->marks[i] = (struct proof_mark){0};
    }
    buf_fini(&p->restored);
    return ok;
}
