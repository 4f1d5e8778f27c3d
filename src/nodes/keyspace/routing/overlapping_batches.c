/* Lets a client's units follow those in flight without waiting for their replies (docs/internals/engine.md,
 * "Pipelines"). The replicas keep writes in order, by their guards. Reads have no effect, so this node discards those
 * that may have overtaken others, and sends them again. */
#include "nodes/keyspace/routing/client_queue_internal.h"

#include "nodes/replicated/cluster_features.h"
#include "utils/array.h"
#include "utils/mutant.h"

enum {
    /* This bounds the units that one deferred unit can send back. A longer pipeline fills its batches anyway. */
    JOINED_WORK_MAX = 512,
    /* Units of this much work fill a batch with few commands, so their pipelines may overlap at any length. */
    BULKY_WORK = 16,
    BULKY_WORK_IN_FLIGHT = 2048, /* This keeps Raft's window of 1 MiB full. */
    CLOSED_SETS = 8,
};
_Static_assert((int)JOINED_WORK_MAX < LIMIT_BATCH_UNITS, "a guard and the units behind it fit one batch");

void overlap_begin_set(struct client_queue *q, enum batch_class class)
{
    /* Under PBFT, replicas keep no record of a batch for a guard to find. */
    q->order.is_open = !cache_here(q->n)->is_bft && (class == CLASS_READS || class == CLASS_WRITES) &&
                       q->single_sends == 0 && q->set.closed_sets == 0;
    q->set.closed_sets -= q->set.closed_sets > 0 ? 1 : 0;
    q->set.class = class;
    q->set.n_lasts = 0;
    q->set.needed_log = false;
}

static bool has_room_for_bulky_unit(const struct client_queue *q)
{
    const struct pending_unit *u = first_unit(&q->order.waiting);
    return unit_work(u) >= BULKY_WORK && q->order.in_flight * unit_work(u) < BULKY_WORK_IN_FLIGHT &&
           q->set.class == CLASS_WRITES && u->route.followers == 0;
}

bool overlap_may_join(const struct client_queue *q)
{
    if (!send_order_may_send(q->n, &q->order) ||
        (q->order.in_flight + q->work >= JOINED_WORK_MAX && !has_room_for_bulky_unit(q)) ||
        !unit_may_overlap(first_unit(&q->order.waiting))) {
        return false;
    }
    /* CLIENT TRACKING relies on the results of a group arriving in order. */
    const struct conn *c = conn_find(q->n, q->conn);
    return c != NULL && conn_has_room(c) && !cache_conn(c)->tracking;
}

struct last_batch *overlap_last_batch(struct client_queue *q, uint32_t group)
{
    for (uint32_t i = 0; i < q->set.n_lasts; i++) {
        if (q->set.lasts[i].group == group) {
            return &q->set.lasts[i];
        }
    }
    struct last_batch *last = array_push(q->set.lasts, q->set.n_lasts, q->set.cap_lasts);
    *last = (struct last_batch){.group = group};
    return last;
}

uint64_t overlap_predecessor(struct client_queue *q, uint32_t group)
{
    uint64_t seq = overlap_last_batch(q, group)->seq;
    return seq != 0 && request_find(q->n, seq) != NULL ? seq : 0;
}

/* Returns true if reads with a guard were executed after all earlier ones. Replies from one leader arrive in the order
 * of execution, unless they are pulled in pieces or answer an earlier attempt. Two leaders differ in their index. */
static bool follows_earlier_reads(const struct open_batch *b, const struct pending_unit *u, slice_t reply, bool resent)
{
    struct client_queue *q = u->queue;
    return q->order.is_open && request_find(q->n, u->after) == NULL && !resent &&
           reply.len < bound_of(q->n->opt.bounds, BOUND_WHOLE_REPLY_BYTES) &&
           le64_get(reply.ptr) >= overlap_last_batch(q, b->group)->read_index;
}

bool overlap_accepts(const struct open_batch *b, const struct pending_unit *u, enum unit_status guard, slice_t reply,
                     bool resent)
{
    struct client_queue *q = u->queue;
    bool accepts = true;
    if (b->class == CLASS_READS && u->after != 0) {
        const struct conn *c = conn_find(q->n, q->conn);
        accepts = (follows_earlier_reads(b, u, reply, resent) || MUTANT("ENGINE_READ_ORDER")) &&
                  (c == NULL || conn_has_room(c));
    }
    if (!accepts || guard != UNIT_DONE) {
        /* Units that have joined a wrong prediction say nothing about how well the following sets will overlap. */
        q->set.closed_sets = q->set.needed_log ? q->set.closed_sets : CLOSED_SETS;
    } else if (b->class == CLASS_READS && q->order.is_open) {
        overlap_last_batch(q, b->group)->read_index = le64_get(reply.ptr);
    }
    return accepts;
}
