/* Serves parts of this node's state to lagging PBFT replicas and to backups (checkpoint.h). Parts are read from disk
 * one at a time. A replica gets no reply for a part that is unavailable, and then tries another replica. */
#include "nodes/base_node/state_transfer/checkpoint.h"

#include "communication/resp.h"
#include "nodes/base_node/membership/placement.h"
#include "nodes/base_node/reads.h"
#include "nodes/node_state.h"
#include "utils/alloc.h"

#include <stdlib.h>

static void answer_backup(struct node *n, uint64_t request, slice_t part)
{
    struct buf reply = {0};
    if (part.len > 0) {
        resp_bulk(&reply, part);
    } else {
        resp_null(&reply);
    }
    reads_answer(n, request, 0, (struct reply){REPLY_RESULT, buf_slice(&reply)});
    buf_fini(&reply);
}

/* Ends the read in progress and sends its result. `part` is empty if the read has failed. */
static void finish_part(struct node *n, struct node_group *g, slice_t part)
{
    struct state_transfer_sender *sender = &g->checkpoints->sender;
    uint64_t request = sender->backup_request;
    sender->busy = false;
    sender->backup_request = 0;
    if (request != 0) {
        answer_backup(n, request, part);
    } else if (part.len > 0) {
        consensus_send_part(g->consensus, sender->to, sender->seq, sender->part, part);
    }
    buf_clear(&sender->bytes);
    group_touch(n, g);
}

static void on_chunk(struct node *n, struct node_group *g, uint64_t request_no, slice_t chunk)
{
    if (g->checkpoints->sender.busy && g->checkpoints->sender.request_no == request_no) {
        finish_part(n, g, chunk);
    }
}

/* Starts reading chunk `number` of the snapshot. A chunk is a block of queue messages that is stored outside the
 * snapshot file. */
static void read_chunk(struct node *n, struct node_group *g, const struct checkpoint_snapshot *s, uint32_t number)
{
    const struct service *service = service_with_chunks();
    service->machine->chunks->read(n, g, buf_slice(&s->locations[service->id]), number, on_chunk,
                                   g->checkpoints->sender.request_no);
}

static void read_piece(struct node *n, const struct node_group *g, const struct checkpoint_snapshot *s, uint32_t number)
{
    uint64_t bytes = bound_of(n->opt.bounds, BOUND_PART_BYTES);
    struct effect *e = effects_add(n->fx, EF_SNAP_READ);
    e->group = g->id;
    e->index = s->index;
    e->offset = number * bytes;
    e->value = s->bytes - e->offset < bytes ? s->bytes - e->offset : bytes;
    e->seq = g->checkpoints->sender.request_no;
}

static void read_snapshot_part(struct node *n, struct node_group *g, const struct checkpoint_snapshot *s,
                               uint32_t number)
{
    if (number >= s->chunks) {
        read_piece(n, g, s, number - s->chunks);
    } else {
        read_chunk(n, g, s, number);
    }
}

static void read_entries(struct node *n, const struct node_group *g)
{
    struct effect *e = effects_add(n->fx, EF_LOG_READ);
    e->group = g->id;
    e->index = g->checkpoints->sender.next;
    e->offset = g->checkpoints->sender.last;
}

/* Returns the checkpoint that the requesting replica is fetching, or NULL if this node does not have it. */
static const struct checkpoint_mark *requested_mark(const struct node_group *g, struct state_transfer_sender *sender)
{
    int member = config_find(&g->placement, sender->to);
    if (member < 0 || sender->seq == 0) {
        return NULL;
    }
    struct checkpoint_mark *copy = &sender->marks[member];
    const struct checkpoint_mark *recent = checkpoint_find_mark(g->checkpoints, sender->seq);
    if (copy->seq != sender->seq && recent != NULL) {
        free(copy->runs);
        *copy = *recent;
        copy->runs = xcalloc(recent->n_runs + 1, sizeof *copy->runs);
        memcpy(copy->runs, recent->runs, recent->n_runs * sizeof *copy->runs);
    }
    return copy->seq == sender->seq ? copy : NULL;
}

/* Starts reading the requested part. Returns false if this node does not have it. */
static bool start_part(struct node *n, struct node_group *g)
{
    struct state_transfer_sender *sender = &g->checkpoints->sender;
    const struct checkpoint_mark *m = requested_mark(g, sender);
    const struct checkpoint_snapshot *s = m != NULL ? checkpoint_find_snapshot(g->checkpoints, m->snapshot) : NULL;
    /* Parts are numbered from 1, and part 1 is the manifest's header. The snapshot's chunks and pieces, and then the
     * runs of entries, therefore start at 2. */
    uint32_t number = sender->part - 2, pieces = s != NULL ? (uint32_t)(s->digests.len / CONSENSUS_DIGEST_BYTES) : 0;
    if (m == NULL || (m->snapshot != 0 && s == NULL) || sender->part < 2 ||
        (number < pieces && m->snapshot != g->snapshot_index) || number >= pieces + m->n_runs) {
        return false;
    }
    checkpoint_hold_snapshot(n, g);
    if (number >= pieces) {
        sender->next = m->runs[number - pieces].first;
        sender->last = m->runs[number - pieces].last;
        history_run_begin(&sender->bytes, sender->next);
        read_entries(n, g);
    } else {
        read_snapshot_part(n, g, s, number);
    }
    return true;
}

void state_transfer_serve(struct node *n, struct node_group *g)
{
    struct state_transfer_sender *sender = &g->checkpoints->sender;
    while (!sender->busy && consensus_wants_part(g->consensus, &sender->to, &sender->seq, &sender->part)) {
        sender->request_no++;
        sender->busy = start_part(n, g);
    }
}

void state_transfer_serve_backup(struct node *n, struct node_group *g, const struct checkpoint_snapshot *s,
                                 uint32_t number, uint64_t request)
{
    struct state_transfer_sender *sender = &g->checkpoints->sender;
    syn_assert(!sender->busy);
    sender->request_no++;
    sender->busy = true;
    sender->backup_request = request;
    read_snapshot_part(n, g, s, number);
}

static void on_entries(struct node *n, struct node_group *g, const struct event *ev)
{
    struct state_transfer_sender *sender = &g->checkpoints->sender;
    if (ev->ok && ev->value > 0) {
        buf_append_slice(&sender->bytes, ev->data);
        sender->next += ev->value;
    }
    if (ev->ok && ev->value > 0 && sender->next <= sender->last) {
        read_entries(n, g);
        return;
    }
    finish_part(n, g, sender->next > sender->last ? buf_slice(&sender->bytes) : SLICE_NONE);
}

void state_transfer_on_read(struct node *n, struct node_group *g, const struct event *ev)
{
    struct state_transfer_sender *sender = &g->checkpoints->sender;
    if (ev->type == EV_LOG_READ && sender->busy && sender->backup_request == 0 && ev->index == sender->next) {
        on_entries(n, g, ev);
    } else if (ev->type == EV_SNAP_READ && sender->busy && ev->seq == sender->request_no) {
        finish_part(n, g, ev->ok ? ev->data : SLICE_NONE);
    }
}
