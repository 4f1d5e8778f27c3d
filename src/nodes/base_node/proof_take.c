/* Takes over a state that a quorum has signed, when this replica cannot catch up by executing (proof.h;
 * docs/internals/pbft.md, "State transfer").
 *
 * One whose own history is the beginning of what the others have needs runs of entries alone. Any other takes the
 * agreed snapshot too: chunks first, then its pieces, which go to this disk and into new machines at once, while the
 * old ones still answer; then the runs. Each part was compared with its digest before it comes here. What fails is
 * taken to its end without being looked at, and begins anew.
 *
 * Memory: a piece, what the disk has not taken of others (PIECES_AWAY_MAX, CHUNKS_BYTES_MAX), and entries that are not
 * applied yet (ENTRIES_BYTES_MAX). */
#include "nodes/base_node/proof.h"

#include "nodes/base_node/rules.h"
#include "nodes/node_state.h"
#include "utils/alloc.h"

#include <stdlib.h>

enum { PIECES_AWAY_MAX = 4, CHUNKS_BYTES_MAX = 8 << 20, ENTRIES_BYTES_MAX = 8 << 20, READ_BYTES = 64 * 1024 };

/* Nothing stays of what was taken, but entries: those are applied. */
static void drop(struct node *n, struct node_group *g)
{
    struct proof_take *t = &g->proof->take;
    if (t->phase == TAKE_CHUNKS || t->phase == TAKE_PIECES || t->phase == TAKE_WRITES) {
        snapshot_install_reset(n, g);
        g->snap.making = false;
    }
    buf_fini(&t->piece);
    buf_fini(&t->wanted);
    *t = (struct proof_take){0};
}

static void fail(struct node *n, struct node_group *g, const char *why)
{
    struct proof_take *t = &g->proof->take;
    node_log(n, LOG_WARN, ABOUT_GROUP(CATCH_UP, g->id),
             "group %u: the state that others have at index %llu was not taken: %s", g->id,
             (unsigned long long)t->index, why);
    drop(n, g);
    t->phase = TAKE_FAILED;
}

static const struct history_digest *digests_of(slice_t list, uint32_t from)
{
    return (const struct history_digest *)(list.ptr + (size_t)from * CONSENSUS_DIGEST_BYTES);
}

/* Is what was applied here the beginning of what they applied? Then *runs of theirs are known here. */
static bool is_beginning(const struct node_group *g, const struct proof_list *l, slice_t list, uint32_t *runs)
{
    const struct history *h = &g->proof->history;
    const struct proof_snapshot *s = proof_snapshot(g->proof, l->index);
    uint32_t first = 1 + l->chunks + l->pieces, n = (uint32_t)(list.len / CONSENSUS_DIGEST_BYTES) - first,
             at = history_run_behind(h, l->index);
    if (s != NULL && s->whole &&
        (s->digests.len != (size_t)(first - 1) * sizeof(struct history_digest) ||
         memcmp(s->digests.ptr, digests_of(list, 1), s->digests.len) != 0)) {
        return false;
    }
    if (at == UINT32_MAX || g->applied < l->index || g->applied >= l->upto || h->n_runs - at > n) {
        return false;
    }
    *runs = h->n_runs - at;
    for (uint32_t i = 0; i < *runs; i++) {
        if (memcmp(&h->runs[at + i].digest, digests_of(list, first + i), sizeof(struct history_digest)) != 0) {
            return false;
        }
    }
    return true;
}

static void forget_making(struct node_group *g)
{
    if (g->snap.making) {
        snapshot_give_up(g);
    }
    g->proof->waits = false;
    buf_fini(&g->proof->stream.frame);
    buf_fini(&g->proof->stream.out);
    g->proof->stream.complete = false;
}

/* The runs go on from there. */
static void install(struct node *n, struct node_group *g)
{
    struct proof_take *t = &g->proof->take;
    if (!proof_restart(g->proof, t->index)) {
        fail(n, g, "its history is malformed");
        return;
    }
    g->rules = g->install.rules; /* they may have been newer */
    if (g->id == 0) {
        rules_raised(n, g->rules);
    }
    g->ticket = g->ticket_proposed; /* what this node said of itself may be in it: if not, it says so again */
    t->phase = TAKE_RUNS;
    snapshot_installed(n, g);
}

/* The chunks that the old machines have need not come. */
static void adopt(struct node_group *g, slice_t digests, uint8_t *here)
{
    services_each (s) {
        const struct machine_chunks *c = (*s)->machine->chunks;
        if (c != NULL) {
            c->adopt(g->install.machine[(*s)->id], g->machine[(*s)->id], digests, here);
        }
    }
}

static void take_all(struct node *n, struct node_group *g, const struct proof_list *l, slice_t list, uint8_t *want)
{
    struct proof_take *t = &g->proof->take;
    slice_t digests =
        slice_of(list.ptr + CONSENSUS_DIGEST_BYTES, (size_t)(l->chunks + l->pieces) * CONSENSUS_DIGEST_BYTES);
    forget_making(g);
    snapshot_install_begin(n, g, l->index, l->term);
    uint8_t *here = xcalloc(l->chunks + 1, 1);
    adopt(g, slice_of(digests.ptr, (size_t)l->chunks * CONSENSUS_DIGEST_BYTES), here);
    t->phase = TAKE_CHUNKS;
    for (uint32_t i = 0; i < l->chunks; i++) {
        want[1 + i] = !here[i];
    }
    free(here);
    struct proof_snapshot *s = proof_snapshot_new(g->proof, l->index, l->term);
    buf_append_slice(&s->digests, digests);
    s->chunks = l->chunks;
    if (l->pieces == 0) { /* the state before the first entry */
        g->install.rules = RULES_DOUBTS;
        group_set_rules(g->install.machine, RULES_DOUBTS, 0);
        install(n, g);
    }
}

/* Others keep a list for some seconds at most while they are busy, and a large snapshot takes longer: as long as it is
 * the agreed one, what came of it stays. */
static bool goes_on(const struct node_group *g, const struct proof_list *l, slice_t list)
{
    const struct proof_take *t = &g->proof->take;
    const struct proof_snapshot *s = proof_snapshot(g->proof, l->index);
    return (t->phase == TAKE_CHUNKS || t->phase == TAKE_PIECES) && t->index == l->index && t->chunks == l->chunks &&
           t->pieces == l->pieces && s != NULL && memcmp(s->digests.ptr, digests_of(list, 1), s->digests.len) == 0;
}

static void take_anew(struct node *n, struct node_group *g, const struct proof_list *l, slice_t list, uint8_t *want,
                      uint32_t count)
{
    struct proof_take *t = &g->proof->take;
    uint32_t snapshot = 1 + l->chunks + l->pieces, known = 0;
    t->phase = TAKE_RUNS;
    t->index = l->index;
    t->term = l->term;
    t->chunks = l->chunks;
    t->pieces = l->pieces;
    bool begins = is_beginning(g, l, list, &known);
    uint32_t from = begins ? snapshot + known : 1;
    memset(want + from, 1, count - from);
    node_log(n, LOG_INFO, ABOUT_GROUP(CATCH_UP, g->id),
             "group %u: takes %s from others, up to index %llu; their snapshot is at %llu", g->id,
             begins ? "entries" : "the state", (unsigned long long)l->upto, (unsigned long long)l->index);
    if (!begins) {
        take_all(n, g, l, list, want);
        buf_append(&t->wanted, want, snapshot);
    }
}

static void on_list(struct node *n, struct node_group *g, slice_t list)
{
    struct proof_take *t = &g->proof->take;
    struct proof_list l;
    uint32_t count = (uint32_t)(list.len / CONSENSUS_DIGEST_BYTES);
    uint8_t *want = xcalloc(count + 1, 1);
    if (!proof_list_read(list, &l)) {
        fail(n, g, "its list is malformed");
    } else if (goes_on(g, &l, list)) {
        memset(want + t->part, 1, count - t->part);
        for (uint32_t i = t->part; i < t->wanted.len; i++) {
            want[i] = t->wanted.ptr[i];
        }
    } else {
        drop(n, g); /* the one before, which nobody has any more */
        take_anew(n, g, &l, list, want, count);
    }
    consensus_want(g->consensus, want, count);
    free(want);
}

static void take_chunk(struct node *n, struct node_group *g, slice_t chunk)
{
    services_each (s) {
        const struct machine_chunks *c = (*s)->machine->chunks;
        if (c != NULL && !c->take(g->install.machine[(*s)->id], chunk)) {
            fail(n, g, "a chunk is malformed");
            return;
        }
    }
}

/* All chunks are here, or on their way to the disk: the snapshot names their files. */
static void attach(struct node *n, struct node_group *g)
{
    struct proof_snapshot *s = proof_snapshot(g->proof, g->proof->take.index);
    struct effect *e = effects_add(n->fx, EF_SNAP_ATTACH);
    e->group = g->id;
    e->index = s->index;
    services_each (of) {
        const struct machine_chunks *c = (*of)->machine->chunks;
        if (c != NULL) {
            c->place(g->install.machine[(*of)->id], &s->places[(*of)->id], &e->data);
        }
    }
    g->snap = (struct group_snapshot){
        .making = true, .all_written = true, .attempt = g->snap.attempt + 1, .index = s->index, .term = s->term};
}

static void write_piece(struct node *n, struct node_group *g, bool last)
{
    struct buf data = {0};
    buf_append_slice(&data, buf_slice(&g->proof->take.piece));
    if (last) {
        proof_put_local(g, &data);
    }
    snapshot_put(n, g, &data, last);
}

static bool is_last_piece(const struct proof_take *t)
{
    return t->part == 1 + t->chunks + t->pieces;
}

static void take_piece(struct node *n, struct node_group *g, slice_t piece)
{
    struct proof_take *t = &g->proof->take;
    if (t->phase == TAKE_CHUNKS) {
        t->phase = TAKE_PIECES;
        attach(n, g);
    }
    proof_snapshot(g->proof, t->index)->bytes += piece.len;
    buf_clear(&t->piece);
    buf_append_slice(&t->piece, piece);
    t->at = 0;
    if (!is_last_piece(t)) {
        write_piece(n, g, false);
    }
}

static void take_run(struct node_group *g, slice_t part)
{
    struct reader r = reader_of(part);
    uint64_t first = reader_u64(&r);
    consensus_proven(g->consensus, first, slice_of(r.p, reader_left(&r)), UINT32_MAX); /* as many as there are */
}

static void on_part(struct node *n, struct node_group *g, const struct consensus_part_in *in)
{
    struct proof_take *t = &g->proof->take;
    t->part = in->part;
    if (t->phase == TAKE_FAILED) {
        return;
    }
    if (in->part <= 1 + t->chunks) {
        take_chunk(n, g, in->bytes);
    } else if (in->part <= 1 + t->chunks + t->pieces) {
        take_piece(n, g, in->bytes);
    } else {
        take_run(g, in->bytes);
    }
}

static void on_end(struct node *n, struct node_group *g)
{
    bool ok = g->proof->take.phase == TAKE_RUNS;
    drop(n, g);
    consensus_parts_taken(g->consensus, ok);
}

/* What was taken is read a little in each turn, as from a disk: clients of this node are served meanwhile. */
static void read_on(struct node *n, struct node_group *g)
{
    struct proof_take *t = &g->proof->take;
    size_t left = t->piece.len - t->at, take = left < READ_BYTES ? left : READ_BYTES;
    if (!snapshot_restore_piece(n, g, slice_of(t->piece.ptr + t->at, take))) {
        fail(n, g, "it is malformed");
    } else if ((t->at += take) == t->piece.len && is_last_piece(t)) {
        if (snapshot_install_complete(g)) {
            t->phase = TAKE_WRITES;
            write_piece(n, g, true);
        } else {
            fail(n, g, "it is incomplete");
        }
    }
    group_touch(n, g);
}

/* The disk or the machines are behind with what was taken. */
static bool is_busy(const struct node_group *g)
{
    const struct proof_take *t = &g->proof->take;
    bool busy = t->phase == TAKE_WRITES || (t->phase == TAKE_PIECES && g->snap.slices_away >= PIECES_AWAY_MAX) ||
                (t->phase == TAKE_RUNS && consensus_log_bytes(g->consensus) > ENTRIES_BYTES_MAX);
    services_each (s) {
        const struct machine_chunks *c = (*s)->machine->chunks;
        busy = busy || (t->phase == TAKE_CHUNKS && c != NULL &&
                        c->taking_bytes(g->install.machine[(*s)->id]) > CHUNKS_BYTES_MAX);
    }
    return busy;
}

void proof_fetch(struct node *n, struct node_group *g)
{
    struct proof_take *t = &g->proof->take;
    struct consensus_part_in in;
    if (t->at < t->piece.len) {
        read_on(n, g);
        return;
    }
    while (!is_busy(g) && t->at == t->piece.len && consensus_take_part(g->consensus, &in)) {
        switch (in.kind) {
        case CONSENSUS_LIST:
            on_list(n, g, in.bytes);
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

bool proof_taken(struct node *n, struct node_group *g, const struct event *ev)
{
    struct proof_take *t = &g->proof->take;
    if (t->phase != TAKE_PIECES && t->phase != TAKE_WRITES) {
        return false;
    }
    if (!ev->ok) {
        fail(n, g, "it could not be written");
    } else if (ev->last) {
        proof_snapshot(g->proof, t->index)->whole = true;
        g->snap.making = false;
        buf_clear(&t->piece);
        t->at = 0;
        install(n, g);
    }
    group_touch(n, g);
    return true;
}
