/* Computes upper bounds of the sizes of messages (queue_claim_size.h). */
#include "nodes/queue_node/machine/queue_claim_size.h"

enum {
    ENTRY_REPLY_BYTES = 64, /* the size of an entry in a reply, apart from its fields */
};

static const struct mark *mark_of(const struct partition *p, uint64_t offset)
{
    const struct mark *marks = vec_at(&p->marks, 0, sizeof *marks);
    size_t low = 0, high = p->marks.len > 1 && offset < marks[1].first ? 1 : p->marks.len;
    while (low + 1 < high) {
        size_t mid = low + (high - low) / 2;
        if (marks[mid].first <= offset) {
            low = mid;
        } else {
            high = mid;
        }
    }
    return &marks[low];
}

/* Returns the offset and the byte count at which a mark ends. */
static struct mark end_of(const struct partition *p, const struct mark *m)
{
    return m != vec_last(&p->marks, sizeof *m) ? m[1] : (struct mark){.first = p->end, .bytes = p->bytes_total};
}

uint64_t size_bound_add(struct size_bound *bound, const struct partition *p, uint64_t offset)
{
    if (offset < p->floor) {
        /* Only a queue topic keeps messages below the floor, where no mark describes them. */
        bound->bytes += p->topic->config.stream ? 0 : LIMIT_VALUE_BYTES;
        bound->mark_end = 0;
    } else if (offset <= bound->offset || offset >= bound->mark_end) {
        const struct mark *m = mark_of(p, offset);
        bound->mark_end = end_of(p, m).first;
        bound->bytes += end_of(p, m).bytes - m->bytes;
    }
    bound->offset = offset;
    bound->bytes += ENTRY_REPLY_BYTES;
    return bound->bytes;
}

uint16_t published_size(const struct queue_sm *sm, const struct partition *p, size_t body_bytes)
{
    if (sm->cluster_version < FEATURE_SIZED_CLAIMS || !p->is_upgraded) {
        return 0;
    }
    size_t units = body_bytes / SIZE_UNIT_BYTES + 1;
    return units < SIZE_MAX_UNITS ? (uint16_t)units : SIZE_MAX_UNITS;
}

uint16_t part_message_size(const struct partition *p, uint64_t offset)
{
    return p->is_upgraded ? mark_of(p, offset)->size : 0;
}

void claim_size_add(struct claim_size *total, const struct partition *p, uint64_t offset, const struct pend *r)
{
    if (r != NULL) {
        /* Assuming the worst of older messages would deliver them two at a time, so they count as average. */
        uint64_t average = p->published > 0 ? p->bytes_total / p->published : 0;
        total->bytes += r->size > 0 ? (uint64_t)r->size * SIZE_UNIT_BYTES : average;
        return;
    }
    const struct mark *m = mark_of(p, offset);
    if (m != total->mark) {
        total->mark = m;
        total->mark_left = end_of(p, m).bytes - m->bytes;
    }
    uint64_t bytes = (uint64_t)m->size * SIZE_UNIT_BYTES;
    bytes = bytes > 0 && bytes < total->mark_left ? bytes : total->mark_left;
    total->mark_left -= bytes;
    total->bytes += bytes;
}
