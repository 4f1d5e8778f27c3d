/* Merges a follower's own chunks with those of its leader's snapshot (queue_log_merge.h).
 *
 * A chunk has every message between its first and last offset that was needed when it was made, and a finished message
 * is never needed again. Ranges of offsets therefore suffice to tell which messages of a later state a replica has, and
 * none of its chunks needs to be read. */
#include "nodes/queue_node/log/queue_log_merge.h"

#include "nodes/queue_node/log/queue_log_internal.h"
#include "utils/mutant.h"

void queue_log_set_arg(struct queue_log *q, void *arg)
{
    q->o.arg = arg;
}

static bool has_offset(const struct part *p, uint64_t offset)
{
    uint32_t i = part_search(p, offset);
    return i < p->n && part_chunk(p, i)->base <= offset;
}

bool queue_log_has(struct queue_log *q, uint64_t topic, uint32_t partition, uint64_t offset)
{
    const struct part *p = part_find(q, topic, partition);
    return p != NULL && has_offset(p, offset);
}

/* Adds the messages of `d` that `p` lacks, as one new chunk for each gap between the chunks of `p`. */
static void add_missing_messages(struct queue_log *q, struct part *p, const struct chunk_data *d, uint64_t base)
{
    for (uint32_t i = 0; i < d->n;) {
        struct queue_message m = chunk_data_message(d, base, i);
        if (has_offset(p, m.offset)) {
            i++;
            continue;
        }
        uint32_t next = part_search(p, m.offset);
        uint64_t gap_end = next < p->n ? part_chunk(p, next)->base : UINT64_MAX;
        struct chunk c = {.base = m.offset, .first_id = m.id, .wants_index = log_compacts(q)};
        struct chunk_data run;
        chunk_data_begin(&run);
        for (; i < d->n && (m = chunk_data_message(d, base, i)).offset < gap_end; i++) {
            c.span = (uint32_t)(m.offset - c.base);
            c.last_id = m.id;
            chunk_data_add(&run, c.span, &(struct queue_appended){.id = m.id, .flags = m.flags, .body = m.body});
        }
        chunk_data_fit(&run);
        c.count = run.n;
        c.bytes = (uint32_t)run.bytes.len & 0x3ffffff;
        chunk_insert_young(q, p, next, c, run);
    }
}

/* Returns true if `c` has a message in one of the wanted chunks. A chunk that ends after all of them is of no use,
 * because it may stem from a later snapshot, and have messages that the replica is going to append again. */
static bool is_useful(const struct part *wanted, const struct chunk *c)
{
    uint32_t i = part_search(wanted, c->base);
    return i < wanted->n && part_chunk(wanted, i)->base <= chunk_last(c) &&
           chunk_last(c) <= chunk_last(part_chunk(wanted, wanted->n - 1));
}

void queue_log_merge_own(struct queue_log *q, struct queue_log *wanted, struct queue_log *from)
{
    list_each (it, &wanted->parts) {
        const struct part *w = CONTAINER_OF(it, struct part, all), *own = part_find(from, w->topic, w->partition);
        for (uint32_t i = 0; own != NULL && i < own->n; i++) {
            const struct chunk *c = part_chunk(own, i);
            if (!is_useful(w, c) || c->damaged) {
                continue;
            }
            struct part *p = part_get(q, w->topic, w->partition);
            if (c->state == CHUNK_STORED) {
                chunk_insert_stored(q, p, c);
            } else {
                add_missing_messages(q, p, &c->young->data, c->base);
            }
        }
    }
}

/* Returns true if the chunks of `p`, which may be NULL, cover the offsets of `c` without a gap. */
static bool covers(const struct part *p, const struct chunk *c)
{
    uint64_t next = c->base;
    for (uint32_t i = p != NULL ? part_search(p, next) : 0; p != NULL && i < p->n && next <= chunk_last(c); i++) {
        if (part_chunk(p, i)->base > next && !MUTANT("Q17")) {
            return false;
        }
        next = chunk_last(part_chunk(p, i)) + 1;
    }
    return next > (MUTANT("Q17_END") ? c->base : chunk_last(c));
}

void queue_log_missing(struct queue_log *q, struct queue_log *wanted, struct buf *locations)
{
    list_each (it, &wanted->parts) {
        const struct part *w = CONTAINER_OF(it, struct part, all), *p = part_find(q, w->topic, w->partition);
        for (uint32_t i = 0; i < w->n; i++) {
            const struct chunk *c = part_chunk(w, i);
            if (!covers(p, c)) {
                buf_put_u64(locations, c->file->number);
                buf_put_u32(locations, c->at);
                buf_put_u32(locations, c->bytes);
            }
        }
    }
}

bool queue_log_merge_fetched(struct queue_log *q, struct queue_log *wanted, slice_t bytes)
{
    uint64_t topic;
    uint32_t partition;
    struct chunk claimed;
    struct chunk_data d;
    if (!chunk_describe(bytes, &topic, &partition, &claimed)) {
        return false;
    }
    const struct part *w = part_find(wanted, topic, partition);
    const struct chunk *c = w != NULL ? part_at(w, claimed.base) : NULL;
    if (c == NULL || !chunk_data_load(&d, bytes, w->topic, partition, c)) {
        return false;
    }
    add_missing_messages(q, part_get(q, topic, partition), &d, c->base);
    chunk_data_fini(&d);
    return true;
}
