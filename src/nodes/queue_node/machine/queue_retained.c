/* Implements queue_retained.h. A message is retained until the floor of its partition or lane has passed it, and then
 * for as long as a pend or the record of its delay holds it. */
#include "nodes/queue_node/machine/queue_retained.h"
#include "nodes/queue_node/machine/queue_outcomes.h"

#include "nodes/queue_node/machine/queue_delayed.h"
#include "nodes/queue_node/machine/queue_priority.h"
#include "utils/array.h"

bool queue_sm_allows_rewrites(const struct queue_sm *sm)
{
    return sm->cluster_version >= FEATURE_CHUNK_REWRITES;
}

/* Counts the messages in [from, to] that are not erased, and that no floor has passed. */
static uint64_t count_unpassed(const struct partition *p, uint64_t from, uint64_t to)
{
    from = from > p->floor ? from : p->floor;
    if (from > to) {
        return 0;
    }
    size_t erased = part_erased_from(p, to + 1) - part_erased_from(p, from);
    const uint64_t *floors = p->lanes != NULL ? p->lanes->floor : NULL;
    uint64_t passed = lanes_count_below(p, floors, from) - lanes_count_below(p, floors, to + 1);
    return to + 1 - from - part_gaps(p, from, to + 1) - erased - passed;
}

/* A list of offsets, which may repeat. */
struct holds {
    uint64_t *offsets;
    uint32_t n, cap;
    uint64_t visited;
};

static void add_hold(struct holds *h, const struct partition *p, uint64_t offset, bool is_held)
{
    h->visited++;
    if (is_held && (offset < p->floor || !part_erased(p, offset))) {
        *array_push(h->offsets, h->n, h->cap) = offset;
    }
}

/* Collects up to `most` holds on the passed messages in [from, to]. The caller frees the offsets. */
static struct holds find_holds(const struct partition *p, uint64_t from, uint64_t to, uint32_t most)
{
    struct holds h = {.visited = p->n_positions};
    delayed_each (d, p, from) {
        if (d->offset > to || h.n == most) {
            break;
        }
        add_hold(&h, p, d->offset, delayed_holds(d) && part_has_passed(p, d->offset));
    }
    list_each (it, (struct list *)&p->positions_all) {
        const struct position *pos = CONTAINER_OF(it, struct position, all);
        const struct pend *r = h.n < most ? position_seek(pos, from, (struct stream_id){0, 0}) : NULL;
        for (; r != NULL && r->offset <= to && h.n < most; r = pend_next(r)) {
            add_hold(&h, p, r->offset, pend_has_passed(r));
        }
    }
    return h;
}

bool lanes_need(const struct partition *p, uint64_t from, uint64_t to)
{
    if (count_unpassed(p, from, to) > 0) {
        return true;
    }
    struct holds h = find_holds(p, from, to, 1);
    free(h.offsets);
    return h.n > 0;
}

static int by_offset(const void *a, const void *b)
{
    uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;
    return x < y ? -1 : x > y;
}

static uint32_t count_rising(const struct holds *h)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < h->n; i++) {
        count += i == 0 || h->offsets[i] > h->offsets[i - 1];
    }
    return count;
}

static uint64_t count_stored(const struct topic *t, uint32_t partition, uint64_t from, uint64_t to, uint64_t *work)
{
    const struct partition *p = t != NULL ? topic_part(t, partition) : NULL;
    if (p == NULL || from >= p->end || to < p->start) {
        return 0;
    }
    to = to < p->end ? to : p->end - 1;
    uint64_t count = count_unpassed(p, from, to);
    if (t->config.stream || count == to + 1 - from) {
        return count;
    }
    struct holds h = find_holds(p, from, to, UINT32_MAX);
    if (count_rising(&h) < h.n) {
        qsort(h.offsets, h.n, sizeof *h.offsets, by_offset);
    }
    count += count_rising(&h);
    *work += h.visited;
    free(h.offsets);
    return count;
}

bool queue_sm_needs(const struct queue_sm *sm, uint64_t topic, uint32_t partition, uint64_t from, uint64_t to)
{
    return queue_sm_stores(sm, topic, partition, from, to) ||
           outcomes_count_kept(topic_find_root(sm, topic), partition, from, to) > 0;
}

uint64_t queue_sm_count_needed(const struct queue_sm *sm, uint64_t topic, uint32_t partition, uint64_t from,
                               uint64_t to, uint64_t *work)
{
    const struct topic *t = topic_find_root(sm, topic);
    uint64_t stored = count_stored(t, partition, from, to, work), kept = outcomes_count_kept(t, partition, from, to);
    if (stored == 0 || kept == 0 || stored == to + 1 - from) {
        return stored > 0 ? stored : kept;
    }
    const struct row_table *outcomes = job_table(topic_part(t, partition), JOB_OUTCOME_BY_OFFSET);
    *work += kept;
    for (const struct index_row *row = rows_from(outcomes, from); row != NULL && row->key <= to;
         row = rows_from(outcomes, row->key + 1)) {
        kept -= queue_sm_stores(sm, topic, partition, row->key, row->key);
    }
    return stored + kept;
}
