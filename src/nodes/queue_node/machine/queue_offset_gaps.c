/* Handles gaps in the offsets of a partition. A cluster that is restored from a backup must not reuse offsets that the
 * old cluster may have assigned after the backup, so it continues at a much higher offset.
 *
 * No message ID, key or pending delivery has an offset inside a gap, and no consumer group points into one. When the
 * partition's floor (the offset below which messages are trimmed) reaches a gap, it jumps to the gap's end. Snapshots
 * do not store gaps; they are reconstructed from the offsets that have no IDs. */
#include "nodes/queue_node/machine/queue_fence.h"
#include "nodes/queue_node/machine/queue_internal.h"

static const struct gap *gap_at(const struct partition *p, size_t i)
{
    return vec_at(&p->gaps, i, sizeof(struct gap));
}

uint64_t part_gaps(const struct partition *p, uint64_t from, uint64_t to)
{
    uint64_t n = 0;
    for (size_t i = 0; i < p->gaps.len; i++) {
        const struct gap *g = gap_at(p, i);
        uint64_t low = g->from > from ? g->from : from, high = g->to < to ? g->to : to;
        n += low < high ? high - low : 0;
    }
    return n;
}

uint64_t part_skip_gap(const struct partition *p, uint64_t offset)
{
    for (size_t i = 0; i < p->gaps.len; i++) {
        if (offset >= gap_at(p, i)->from && offset < gap_at(p, i)->to) {
            return gap_at(p, i)->to;
        }
    }
    return offset;
}

uint64_t part_before(const struct partition *p, uint64_t offset)
{
    for (size_t i = 0; i < p->gaps.len; i++) {
        if (offset > gap_at(p, i)->from && offset <= gap_at(p, i)->to) {
            return gap_at(p, i)->from - 1;
        }
    }
    return offset - 1;
}

/* Records a gap that was found while loading a snapshot, unless the partition is already trimmed past it. Returns
 * false, meaning a corrupt snapshot, if the floor or the offset of an erased message lies inside the gap. */
static bool add_gap(struct partition *p, struct gap g)
{
    if (g.to <= p->floor) {
        return true;
    }
    *(struct gap *)vec_push(&p->gaps, sizeof g) = g;
    return g.from > p->floor && part_erased_from(p, g.from) == part_erased_from(p, g.to);
}

bool part_find_gaps(struct partition *p)
{
    uint64_t first, end = ids_covered(&p->ids, &first);
    bool ok = p->floor == p->end || (first <= p->floor && end > p->floor && end <= p->end);
    for (size_t i = 1; ok && p->floor < p->end && i < p->ids.blocks.len; i++) {
        struct gap g;
        ok = !ids_gap(&p->ids, i, &g) || add_gap(p, g);
    }
    return ok && (p->floor == p->end || end == p->end || add_gap(p, (struct gap){end, p->end}));
}

/* Makes `to` the partition's next offset, unless it is already that high. Consumer groups that had read all messages
 * continue at `to` as well. */
static void part_skip(struct queue_sm *sm, struct partition *p, uint64_t to)
{
    uint64_t end = p->end;
    if (to <= end) {
        return;
    }
    queue_sizes_touch(sm, p);
    list_each (it, &p->positions_all) {
        struct position *pos = CONTAINER_OF(it, struct position, all);
        pos->next = pos->next == end ? to : pos->next;
    }
    struct gap *last = p->gaps.len > 0 ? vec_last(&p->gaps, sizeof *last) : NULL;
    if (last != NULL && last->to == end) { /* Nothing was published since the previous gap, so extend it. */
        last->to = to;
    } else if (p->floor == end) {
        p->floor = to;
        ids_trim(&p->ids, to);
    } else {
        struct mark *m = vec_push(&p->marks, sizeof *m), *before = vec_at(&p->marks, p->marks.len - 2, sizeof *m);
        *m = (struct mark){
            .first = end, .bytes = p->bytes_total, .first_ms = before->last_ms, .last_ms = before->last_ms};
        *(struct gap *)vec_push(&p->gaps, sizeof(struct gap)) = (struct gap){end, to};
    }
    p->end = to;
    /* The old cluster's receipts must be stale too. Their numbers may have started above `to`. */
    p->deliveries += sm->cluster_version >= FEATURE_UNIQUE_RECEIPTS ? to : 0;
    p->deliveries = p->deliveries > to ? p->deliveries : to;
    part_dirty(sm, p);
}

void queue_sm_skip(struct queue_sm *sm, uint64_t to, struct queue_out *out)
{
    sm->out = out;
    list_each (it, &sm->partitions) {
        part_skip(sm, CONTAINER_OF(it, struct partition, all), to);
    }
    queue_fences_unconfirm(sm);
    parts_settle(sm);
    sm->out = NULL;
}
