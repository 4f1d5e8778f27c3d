/* Implements queue_description.h. */
#include "nodes/queue_node/machine/queue_description.h"

#include "nodes/queue_node/machine/queue_batches.h"
#include "nodes/queue_node/machine/queue_outcomes.h"
#include "utils/compare.h"
#include "utils/mutant.h"

static int compare_words(const uint64_t *a, const uint64_t *b, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (a[i] != b[i]) {
            return a[i] < b[i] ? -1 : 1;
        }
    }
    return 0;
}

int message_name_compare(const struct message_name *a, const struct message_name *b)
{
    return compare_words((uint64_t[]){a->topic, a->partition, a->offset},
                         (uint64_t[]){b->topic, b->partition, b->offset}, 3);
}

int outcome_place_compare(const struct outcome_place *a, const struct outcome_place *b)
{
    return compare_words((uint64_t[]){a->ended_ms, a->partition, a->number, a->offset},
                         (uint64_t[]){b->ended_ms, b->partition, b->number, b->offset}, 4);
}

struct description queue_describe(const struct queue_sm *sm, struct message_name name, slice_t group,
                                  uint64_t now_log_ms, uint64_t now_wall_ms)
{
    const struct topic *t = topic_live(sm, name.topic);
    const struct partition *p = t != NULL ? topic_part(t, name.partition) : NULL;
    struct description d = {.state = {.offset = name.offset, .state = JOB_UNKNOWN}};
    if (p == NULL || name.offset >= p->end) {
        return d;
    }
    const struct position *pos = group.len > 0 ? position_find(sm, p, group) : job_position(p, name.offset);
    if (group.len == 0 && pos != NULL && outcome_state(p, name.offset, now_log_ms) == JOB_FINISHED) {
        group = position_name(pos);
    }
    d.state = queue_state_of(&(struct state_query){sm, name.topic, now_log_ms, group}, p, name.offset);
    if (group.len == 0 && pos == NULL && job_request(p, name.offset) != NULL && job_is_over(d.state.state)) {
        d.state = (struct state_row){.offset = name.offset}; /* Its own consumer group does not exist yet. */
    }
    d.has_message = !queue_sm_deleted(sm, name.topic, name.partition, name.offset);
    const struct pend *r = pos != NULL ? pend_find(pos, name.offset) : NULL;
    if (job_state_is_outcome(d.state.state)) {
        struct outcome o = outcome_unpack(outcome_find(p, name.offset));
        d.has_message |= !o.is_range;
        d.has_record = !o.is_range;
        d.record_partition = name.partition + OUTCOME_PARTITIONS;
        d.record_offset = o.number - (MUTANT("Q21_RESULT") && o.number % 16 == 7);
    } else if (r != NULL) {
        d.details = job_details_of(r, now_log_ms, now_wall_ms);
    }
    const struct batch_row *batch = batch_at(sm, p, name.offset);
    if (batch != NULL) {
        d.row = (struct description_row){0, true, batch->size, batch->published, batch->ended, batch->failed};
    }
    return d;
}

/* --- Listing outcomes */

static struct outcome_place place_of(const struct partition *p, const struct outcome *o)
{
    return (struct outcome_place){o->ended_ms, p->number, o->number, o->offset};
}

/* Finds a partition's last outcome before a place. Returns false if it has none. */
static bool find_before(const struct partition *p, struct outcome_place before, struct outcome_place *found)
{
    const struct row_table *outcomes = job_table(p, JOB_OUTCOMES);
    uint64_t low = 0, high = outcomes->count > 0 ? p->jobs->next_number : 0;
    while (low < high) {
        uint64_t middle = low + (high - low) / 2;
        const struct outcome_row *row = rows_from(outcomes, middle);
        struct outcome o = row != NULL ? outcome_unpack(row) : (struct outcome){0};
        *found = place_of(p, &o);
        if (row != NULL && outcome_place_compare(found, &before) < 0) {
            low = o.number + 1;
        } else {
            high = middle;
        }
    }
    if (low == 0) {
        return false;
    }
    struct outcome o = outcome_unpack(rows_find(outcomes, low - 1));
    bool is_same_range = o.ended_ms == before.ended_ms && p->number == before.partition && o.number == before.number;
    *found = place_of(p, &o);
    found->offset = min_u64(o.offset + o.count, is_same_range ? before.offset : UINT64_MAX) - 1;
    return true;
}

void queue_put_ended(const struct state_query *q, struct outcome_place before, uint32_t count, struct buf *out)
{
    const struct topic *t = topic_live(q->sm, q->topic);
    buf_put_u8(out, t != NULL ? QUEUE_DONE : QUEUE_NO_TOPIC);
    if (t == NULL) {
        return;
    }
    struct {
        struct outcome_place place;
        bool exists;
    } *heads = xcalloc(t->n_parts + 1U, sizeof *heads);
    for (uint32_t i = 0; i < t->n_parts; i++) {
        heads[i].exists = find_before(t->parts[i], before, &heads[i].place);
    }
    size_t count_at = out->len;
    buf_put_u32(out, 0);
    for (uint32_t listed = 1; listed <= count; listed++) {
        uint32_t newest = t->n_parts;
        for (uint32_t i = 0; i < t->n_parts; i++) {
            bool is_newer = !heads[newest].exists || outcome_place_compare(&heads[i].place, &heads[newest].place) > 0;
            newest = heads[i].exists && is_newer ? i : newest;
        }
        if (!heads[newest].exists) {
            break;
        }
        struct outcome_place place = heads[newest].place;
        struct state_row row = queue_state_of(q, t->parts[newest], place.offset);
        outcome_place_put(out, &place);
        state_row_put(out, &row);
        le32_put(out->ptr + count_at, listed);
        heads[newest].exists = find_before(t->parts[newest], place, &heads[newest].place);
    }
    free(heads);
}
