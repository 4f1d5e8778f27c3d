/* Parts of this node's state for replicas that are behind (proof.h): read from the disk, one at a time. Whoever asked
 * asks another replica when nothing comes. */
#include "nodes/base_node/proof.h"

#include "nodes/node_state.h"

static void give(struct node_group *g, slice_t bytes)
{
    struct proof_give *v = &g->proof->give;
    consensus_part(g->consensus, v->to, v->seq, v->part, bytes);
}

static void end(struct node *n, struct node_group *g)
{
    g->proof->give.busy = false;
    buf_clear(&g->proof->give.bytes);
    group_touch(n, g);
}

static void on_chunk(struct node *n, struct node_group *g, uint64_t no, slice_t chunk)
{
    if (g->proof->give.busy && g->proof->give.no == no) {
        if (chunk.len > 0) {
            give(g, chunk);
        }
        end(n, g);
    }
}

/* Chunks are numbered through all services that have some. */
static void read_chunk(struct node *n, struct node_group *g, const struct proof_snapshot *s, uint32_t number)
{
    services_each (of) {
        const struct machine_chunks *c = (*of)->machine->chunks;
        if (c != NULL) { /* one service has chunks so far */
            c->read(n, g, buf_slice(&s->places[(*of)->id]), number, on_chunk, g->proof->give.no);
            return;
        }
    }
}

static void read_piece(struct node *n, const struct node_group *g, uint32_t number)
{
    uint64_t bytes = bound_of(n->opt.bounds, BOUND_PART_BYTES);
    const struct proof_snapshot *s = proof_snapshot(g->proof, g->snapshot_index);
    struct effect *e = effects_add(n->fx, EF_SNAP_READ);
    e->group = g->id;
    e->index = g->snapshot_index;
    e->offset = number * bytes;
    e->value = s->bytes - e->offset < bytes ? s->bytes - e->offset : bytes;
    e->seq = g->proof->give.no;
}

static void read_entries(struct node *n, const struct node_group *g)
{
    struct effect *e = effects_add(n->fx, EF_LOG_READ);
    e->group = g->id;
    e->index = g->proof->give.next;
    e->offset = g->proof->give.last;
}

/* False: it is not here, or not any more. */
static bool begin(struct node *n, struct node_group *g)
{
    struct proof_give *v = &g->proof->give;
    const struct proof_mark *m = proof_mark(g->proof, v->seq);
    const struct proof_snapshot *s = m != NULL ? proof_snapshot(g->proof, m->snapshot) : NULL;
    uint32_t number = v->part - 2, pieces = s != NULL ? (uint32_t)(s->digests.len / CONSENSUS_DIGEST_BYTES)
                                                      : 0; /* part 1 is the row that tells what the others are */
    if (m == NULL || v->part < 2 || (number < pieces && m->snapshot != g->snapshot_index) ||
        number >= pieces + m->n_runs) {
        return false;
    }
    if (number >= pieces) {
        v->next = m->runs[number - pieces].first;
        v->last = m->runs[number - pieces].last;
        history_run_begin(&v->bytes, v->next);
        read_entries(n, g);
    } else if (number >= s->chunks) {
        read_piece(n, g, number - s->chunks);
    } else {
        read_chunk(n, g, s, number);
    }
    return true;
}

void proof_serve(struct node *n, struct node_group *g)
{
    struct proof_give *v = &g->proof->give;
    while (!v->busy && consensus_wants_part(g->consensus, &v->to, &v->seq, &v->part)) {
        v->no++;
        v->busy = begin(n, g);
    }
}

static void on_entries(struct node *n, struct node_group *g, const struct event *ev)
{
    struct proof_give *v = &g->proof->give;
    if (ev->ok && ev->value > 0) {
        buf_append_slice(&v->bytes, ev->data);
        v->next += ev->value;
    }
    if (ev->ok && ev->value > 0 && v->next <= v->last) {
        read_entries(n, g);
        return;
    }
    if (v->next > v->last) {
        give(g, buf_slice(&v->bytes));
    }
    end(n, g);
}

void proof_read(struct node *n, struct node_group *g, const struct event *ev)
{
    struct proof_give *v = &g->proof->give;
    if (ev->type == EV_LOG_READ && v->busy && ev->index == v->next) {
        on_entries(n, g, ev);
    } else if (ev->type == EV_SNAP_READ && v->busy && ev->seq == v->no) {
        if (ev->ok) {
            give(g, ev->data);
        }
        end(n, g);
    }
}
