/* Writes partitions to a snapshot in steps. The snapshot shows them as they were when it began, although they keep
 * changing (docs/internals/snapshots.md).
 *
 * A partition gets a view (struct part_view) when it is about to change or to be written. The view holds the length of
 * each array and the small records: those of the partition and of its positions (each consumer group's progress in it).
 * Until the view is closed, the arrays retain the items that are removed from their front. Only data that changes in
 * place is copied: the last mark (the size and times of a run of messages, for retention), the last block of IDs, and
 * the erased offsets. Consumers, delayed messages and unacknowledged deliveries (pends) are separate
 * objects, each copied just before it changes (state_machine/snapshot_writer.h).
 *
 * Invariants:
 * - A partition has a view exactly while some part of it that may have changed is still to be written.
 * - The consumers and pends of a partition without a view are never copied, because they are unchanged or have all been
 * written. */
#include "nodes/queue_node/machine/queue_claim_size.h"
#include "nodes/queue_node/machine/queue_jobs.h"
#include "nodes/queue_node/machine/queue_snapshot.h"
#include "nodes/queue_node/machine/queue_delayed.h"
#include "nodes/queue_node/machine/queue_limits.h"
#include "nodes/queue_node/machine/queue_retries.h"

#include "utils/alloc.h"

#include <stdlib.h>

/* The arrays of a partition, in the order in which they are written. The consumer groups' positions follow them. */
enum section { MARKS, KEYS, ERASED, DELAYED, IDS, DIGESTS, LANES, SECTIONS = LANES + LIMIT_PRIORITY };
enum { ITEMS_PER_RECORD = 1024, BLOCKS_PER_RECORD = 16, VISITS_PER_STEP = 4096 };
/* The high bits of the `what` argument of sort_key(). They order a consumer group's records: first its own record (0),
 * then its consumers, then its pending deliveries. */
#define OF_CONSUMER (1ull << 62)
#define OF_PEND (2ull << 62)

/* One consumer group's progress in the partition, as it was when the view was opened. */
struct view_position {
    struct position *pos; /* NULL if it has been deleted, in which case all its records were copied */
    size_t record, len;   /* the offset and length of its record in part_view.heads */
    /* The name belongs at this offset. It is left out, because a stream's names can fill the node's memory. */
    size_t name_at;
    struct buf deleted_name; /* a copy of the name, once `pos` is NULL */
};

/* The state of a partition when the snapshot began, and how much of it has been written. */
struct part_view {
    struct buf heads;       /* the partition's record, followed by the record of each position */
    size_t part_record_len; /* the length of the partition's record, with the messages of a small stream */
    bool begun;             /* the partition's record has been written */
    uint8_t section;        /* the array that is being written */
    size_t done;            /* how many items of that array have been written */
    size_t n[SECTIONS];     /* the length of each array when the view was opened */
    bool was_upgraded;
    struct buf delayed; /* the items of the delayed messages that have changed, each with a length prefix */
    struct mark last_mark;
    struct id_block *last_ids;       /* an owned copy of the last ID block; NULL if there was none */
    struct vec erased;               /* a copy of the erased offsets */
    struct view_position *positions; /* owned */
    /* The number of `positions`, and the index of the one that is being written. */
    uint32_t n_positions, position;
    bool position_begun;
};

/* Returns the sort key of a record in the snapshot. `position` is 0 for the partition's own records, and otherwise 1
 * plus the consumer group's index in part_view.positions. `what` orders the records of one consumer group. */
static struct snap_position sort_key(const struct partition *p, uint64_t position, uint64_t what)
{
    return (struct snap_position){{(uint64_t)QAT_PARTS << 56 | p->serial, position, what}};
}

static void put_small(const struct partition *p, struct buf *out)
{
    if (p->is_small) {
        size_t at = record_begin(out, QREC_SMALL);
        buf_append_slice(out, slice_of(p->small.ptr, p->small.len));
        record_end(out, at);
    }
}

/* Ends the record of a partition or position with the fields of FEATURE_SHARED_GROUPS, as far as they are used.
 * `cursors` is NULL if the partition has no lanes. */
static void put_extension(uint64_t as_of, const uint64_t *cursors, struct buf *out)
{
    if (as_of != 0 || cursors != NULL) {
        buf_put_u64(out, as_of);
    }
    for (unsigned priority = 1; cursors != NULL && priority < PRIORITIES; priority++) {
        buf_put_u64(out, cursors[priority]);
    }
}

static void put_part(const struct partition *p, struct buf *out)
{
    size_t at = record_begin(out, QREC_PART);
    buf_put_u64(out, topic_root(p->topic->id)); /* The root is the part of the ID that RENAME does not change. */
    buf_put_u32(out, p->number);
    const uint64_t fields[] = {p->serial,        p->start,     p->floor,   p->end,        p->deliveries,
                               p->entries_added, p->published, p->expired, p->bytes_total};
    for (size_t i = 0; i < sizeof fields / sizeof fields[0]; i++) {
        buf_put_u64(out, fields[i]);
    }
    stream_id_write(out, p->last_id);
    stream_id_write(out, p->max_deleted_id);
    buf_put_u64(out, timer_armed(&p->age.timer) ? p->age.timer.at_ms : UINT64_MAX);
    put_extension(p->forgotten_as_of, p->lanes != NULL ? p->lanes->floor : NULL, out);
    record_end(out, at);
    if (p->is_upgraded) {
        at = record_begin(out, QREC_UPGRADED);
        buf_put_u64(out, p->upgraded_at);
        buf_put_u8(out, p->has_exact_keys);
        record_end(out, at);
    }
}

/* Returns the offset of the name in `out`. */
static size_t put_position(const struct position *pos, struct buf *out)
{
    size_t at = record_begin(out, QREC_GROUP);
    buf_put_bytes(out, position_name(pos));
    size_t name_at = out->len - position_name(pos).len;
    const uint64_t fields[] = {pos->serial,      pos->generation, pos->next,          pos->delivered,
                               pos->redelivered, pos->acked,      pos->dead_lettered, pos->redriven};
    for (size_t i = 0; i < sizeof fields / sizeof fields[0]; i++) {
        buf_put_u64(out, fields[i]);
    }
    stream_id_write(out, pos->last_id);
    buf_put_bytes(out, pos->owner != NULL ? consumer_name(pos->owner) : SLICE_NONE);
    if (pos->entries_read != ENTRIES_READ_DERIVED) { /* Only a stream has this counter, and it has no extension. */
        buf_put_u64(out, pos->entries_read);
    }
    put_extension(pos->subscribed_as_of, pos->part->lanes != NULL ? pos->lane_next : NULL, out);
    record_end(out, at);
    if (pos->slot != 0 || pos->is_paused) {
        at = record_begin(out, QREC_GROUP_STATE);
        buf_put_u32(out, pos->slot);
        buf_put_u8(out, pos->is_paused);
        if (timer_armed(&pos->pause.timer)) {
            buf_put_u64(out, pos->pause.timer.at_ms);
        }
        record_end(out, at);
    }
    if (pos->reached != 0) {
        at = record_begin(out, QREC_REACHED);
        buf_put_u64(out, pos->reached);
        record_end(out, at);
    }
    if (pos->limiter != NULL) {
        limiter_save(pos, out);
    }
    return name_at;
}

static void put_viewed_position(const struct part_view *v, const struct view_position *at, struct buf *out)
{
    buf_append(out, v->heads.ptr + at->record, at->name_at - at->record);
    buf_append_slice(out, at->pos != NULL ? position_name(at->pos) : buf_slice(&at->deleted_name));
    buf_append(out, v->heads.ptr + at->name_at, at->record + at->len - at->name_at);
}

static void put_consumer(const struct consumer *c, struct buf *out)
{
    size_t at = record_begin(out, QREC_CONSUMER);
    buf_put_bytes(out, consumer_name(c));
    buf_put_u64(out, c->seen_ms);
    buf_put_u64(out, c->active_ms);
    record_end(out, at);
}

static void put_pend(const struct pend *r, struct buf *out)
{
    size_t at = record_begin(out, QREC_PEND);
    bool is_long = r->key_digest != 0 || r->ready_ms != 0;
    buf_put_u8(out, (uint8_t)(r->state | r->priority << PEND_PRIORITY_SHIFT | (is_long ? PEND_IS_LONG : 0)));
    buf_put_u64(out, r->offset);
    stream_id_write(out, r->id);
    buf_put_u32(out, r->deliveries);
    buf_put_u32(out, r->key);
    if (is_long) {
        buf_put_u64(out, r->key_digest);
        buf_put_u64(out, r->ready_ms);
    }
    const uint64_t fields[] = {r->delivery, r->generation, r->delivered_ms, r->visibility_ms, r->not_before_ms};
    for (size_t i = 0; i < sizeof fields / sizeof fields[0]; i++) {
        buf_put_u64(out, fields[i]);
    }
    if (r->state == PEND_IN_FLIGHT) {
        buf_put_u64(out, timer_armed(&r->due.timer) ? r->due.timer.at_ms : UINT64_MAX);
        buf_put_bytes(out, consumer_name(r->consumer));
    } else if (r->state == PEND_DEAD) {
        buf_put_u64(out, r->note->wall_ms);
        buf_put_bytes(out, slice_of(r->note->reason, r->note->len));
    }
    bool has_ending = r->ending != ENDING_UNKNOWN || r->retry != NULL || r->has_timed_out || r->was_delayed;
    if (r->size > 0 || r->was_overtaken || has_ending) {
        buf_put_u16(out, (uint16_t)(r->size << 1 | r->was_overtaken));
    }
    if (has_ending) {
        buf_put_u8(out,
                   r->ending | (r->has_timed_out ? PEND_HAS_TIMED_OUT : 0) | (r->was_delayed ? PEND_WAS_DELAYED : 0));
    }
    if (r->retry != NULL) {
        retry_put(r->retry, out);
    }
    record_end(out, at);
    if (r->job != NULL) {
        pend_job_put(r->job, out);
    }
}

/* Returns one of the partition's arrays. `erased` stands for its erased offsets, which are not kept as an array. */
static struct vec *array_of(struct partition *p, struct vec *erased, unsigned section)
{
    struct vec *arrays[LANES] = {&p->marks, &p->keys, erased, &p->delayed, &p->ids.blocks, &p->digests};
    return section < LANES ? arrays[section] : &p->lanes->items[1 + section - LANES];
}

static unsigned sections_of(const struct partition *p)
{
    return p->lanes != NULL ? SECTIONS : LANES;
}

static uint8_t record_kind(unsigned section)
{
    return (uint8_t)(section == DIGESTS ? QREC_DIGESTS
                     : section < LANES  ? QREC_MARKS + section
                                        : QREC_LANE + section - LANES);
}

void queue_view_open(struct queue_sm *sm, struct partition *p)
{
    struct part_view *v = xcalloc(1, sizeof *v);
    v->positions = xcalloc(p->n_positions + 1u, sizeof *v->positions);
    syn_assert(p->view == NULL && p->saved != sm->snap_writer.generation);
    p->view = v;
    v->was_upgraded = p->is_upgraded;
    p->saved = sm->snap_writer.generation;
    put_part(p, &v->heads);
    put_small(p, &v->heads);
    v->part_record_len = v->heads.len;
    list_each (it, &p->positions_all) {
        struct position *pos = CONTAINER_OF(it, struct position, all);
        size_t at = v->heads.len;
        size_t name_at = put_position(pos, &v->heads), name_len = position_name(pos).len;
        v->heads.len -= name_len;
        memmove(v->heads.ptr + name_at, v->heads.ptr + name_at + name_len, v->heads.len - name_at);
        pos->in_view = v->n_positions;
        v->positions[v->n_positions++] = (struct view_position){pos, at, v->heads.len - at, name_at, {0}};
    }
    offset_set_list(&p->erased, &v->erased);
    for (unsigned i = 0; i < sections_of(p); i++) {
        v->n[i] = array_of(p, &v->erased, i)->len;
        array_of(p, &v->erased, i)->keep = true;
    }
    if (p->marks.len > 0) {
        v->last_mark = *(struct mark *)vec_last(&p->marks, sizeof(struct mark));
    }
    if (p->ids.blocks.len > 0) {
        v->last_ids = ids_copy_block(*(struct id_block **)vec_last(&p->ids.blocks, sizeof(struct id_block *)));
    }
}

static void view_close(struct partition *p)
{
    struct part_view *v = p->view;
    for (size_t i = 0; i < p->delayed.held; i++) {
        delayed_free(*(struct delayed **)vec_at_held(&p->delayed, i, sizeof(struct delayed *)));
    }
    ids_release(&p->ids);
    vec_release(&p->marks);
    vec_release(&p->keys);
    vec_release(&p->digests);
    vec_release(&p->delayed);
    for (unsigned i = LANES; i < sections_of(p); i++) {
        vec_release(array_of(p, NULL, i));
    }
    part_delayed_tidy(p);
    buf_fini(&v->heads);
    buf_fini(&v->delayed);
    free(v->last_ids);
    vec_fini(&v->erased);
    for (uint32_t i = 0; i < v->n_positions; i++) {
        buf_fini(&v->positions[i].deleted_name);
    }
    free(v->positions);
    free(v);
    p->view = NULL;
}

static size_t item_bytes(const struct partition *p, unsigned section)
{
    static const size_t BYTES[LANES] = {sizeof(struct mark),      sizeof(uint32_t),          sizeof(uint64_t),
                                        sizeof(struct delayed *), sizeof(struct id_block *), sizeof(uint64_t)};
    return section < LANES ? BYTES[section] : lane_item_bytes(p);
}

static void put_delayed(const struct delayed *d, bool is_upgraded, struct buf *out)
{
    if (is_upgraded) {
        delayed_put(d, out);
    } else {
        buf_put_u64(out, d->offset);
        buf_put_u64(out, d->due_ms);
    }
}

void queue_snap_delayed(struct queue_sm *sm, struct delayed *d)
{
    struct part_view *v = d->part->view;
    if (v != NULL && v->section <= DELAYED && d->in_snapshot != sm->snap_writer.generation) {
        d->in_snapshot = sm->snap_writer.generation;
        d->copy_at = v->delayed.len;
        buf_put_u32(&v->delayed, 0);
        put_delayed(d, v->was_upgraded, &v->delayed);
        le32_put(v->delayed.ptr + d->copy_at, (uint32_t)(v->delayed.len - d->copy_at - sizeof(uint32_t)));
    }
}

/* Encodes one item of a partition's array. */
static void put_item(const struct partition *p, unsigned section, const void *item, struct buf *out)
{
    if (section == MARKS) {
        const struct mark *m = item;
        buf_put_u64(out, m->first);
        buf_put_u64(out, m->bytes | (m->size > 0 ? MARK_HAS_SIZE : 0));
        buf_put_u64(out, m->first_ms);
        buf_put_u64(out, m->last_ms);
        if (m->size > 0) {
            buf_put_u16(out, m->size);
        }
    } else if (section == KEYS) {
        buf_put_u32(out, *(const uint32_t *)item);
    } else if (section == ERASED || section >= DIGESTS) {
        for (size_t i = 0; i < item_bytes(p, section) / sizeof(uint64_t); i++) {
            buf_put_u64(out, ((const uint64_t *)item)[i]);
        }
    } else if (section == DELAYED) {
        put_delayed(*(struct delayed *const *)item, p->is_upgraded, out);
    } else {
        ids_save_block(*(struct id_block *const *)item, out);
    }
}

/* Encodes an item of the array that is being written, as it was when the view was opened. */
static void put_viewed_item(const struct queue_sm *sm, struct partition *p, size_t i, struct buf *out)
{
    const struct part_view *v = p->view;
    bool last = i + 1 == v->n[v->section];
    const void *item = v->section == MARKS && last ? (const void *)&v->last_mark
                       : v->section == IDS && last
                           ? (const void *)&v->last_ids
                           : vec_at_held(array_of(p, &p->view->erased, v->section), i, item_bytes(p, v->section));
    const struct delayed *d = v->section == DELAYED ? *(struct delayed *const *)item : NULL;
    if (d == NULL) {
        put_item(p, v->section, item, out);
    } else if (d->in_snapshot == sm->snap_writer.generation) {
        buf_append(out, v->delayed.ptr + d->copy_at + sizeof(uint32_t), le32_get(v->delayed.ptr + d->copy_at));
    } else if (!d->gone) {
        put_delayed(d, v->was_upgraded, out);
    }
}

void queue_put_partition(struct partition *p, struct buf *out)
{
    struct vec erased = {0};
    offset_set_list(&p->erased, &erased);
    put_part(p, out);
    put_small(p, out);
    for (unsigned section = 0; section < sections_of(p); section++) {
        if (section == DIGESTS && p->digests.len == 0) {
            continue;
        }
        size_t at = record_begin(out, record_kind(section));
        for (size_t i = 0; i < array_of(p, &erased, section)->len; i++) {
            const void *item = vec_at(array_of(p, &erased, section), i, item_bytes(p, section));
            if (section != DELAYED || !(*(struct delayed *const *)item)->gone) {
                put_item(p, section, item, out);
            }
        }
        record_end(out, at);
    }
    vec_fini(&erased);
    list_each (it, &p->positions_all) {
        struct position *pos = CONTAINER_OF(it, struct position, all);
        put_position(pos, out);
        list_each (in, &pos->consumers) {
            struct consumer *c = CONTAINER_OF(in, struct consumer, all);
            put_consumer(c, out);
            list_each (held, &c->pends) {
                buf_put_u64(out, CONTAINER_OF(held, struct pend, in_consumer)->offset);
            }
        }
        list_each (in, &pos->pends) {
            put_pend(CONTAINER_OF(in, struct pend, all), out);
        }
    }
}

/* Writes the next items of the partition's arrays as one record, moving on to the next array when one is complete.
 * Returns false if all arrays have been written. */
static bool put_items(const struct queue_sm *sm, struct partition *p, struct buf *out)
{
    struct part_view *v = p->view;
    while (v->section < SECTIONS && v->done == v->n[v->section]) {
        v->section++;
        v->done = 0;
    }
    if (v->section == SECTIONS) {
        return false;
    }
    size_t limit = v->section == IDS ? BLOCKS_PER_RECORD : ITEMS_PER_RECORD, start = out->len, n = 0;
    size_t at = record_begin(out, record_kind(v->section));
    /* Replicas differ in the removed items that they still hold. After the upgrade, those do not count. */
    while (n < limit && v->done < v->n[v->section]) {
        size_t before = out->len;
        put_viewed_item(sm, p, v->done++, out);
        n += out->len > before || !v->was_upgraded;
    }
    record_end(out, at);
    out->len = n > 0 ? out->len : start;
    return true;
}

void queue_view_leave(struct queue_sm *sm, struct partition *p)
{
    struct part_view *v = p->view;
    sm->snap.part = sm->snap.part == p ? NULL : sm->snap.part;
    if (v == NULL) {
        return;
    }
    struct buf *out = snap_scratch(&sm->snap_writer);
    if (!v->begun) {
        buf_append(out, v->heads.ptr, v->part_record_len);
    }
    while (put_items(sm, p, out)) {
    }
    if (out->len > 0) {
        snap_defer_scratch(&sm->snap_writer, sort_key(p, 0, 0));
    }
    for (uint32_t i = v->position; i < v->n_positions; i++) {
        struct view_position *at = &v->positions[i];
        if (i > v->position || !v->position_begun) {
            put_viewed_position(v, at, snap_scratch(&sm->snap_writer));
            snap_defer_scratch(&sm->snap_writer, sort_key(p, i + 1, 0));
        }
        struct position *pos = at->pos;
        for (struct list *it = pos != NULL ? pos->consumers.next : NULL; it != NULL && it != &pos->consumers;
             it = it->next) {
            queue_snap_consumer(sm, pos, CONTAINER_OF(it, struct consumer, all));
        }
        for (struct list *it = pos != NULL ? pos->pends.next : NULL; it != NULL && it != &pos->pends; it = it->next) {
            queue_snap_pend(sm, CONTAINER_OF(it, struct pend, all));
        }
    }
    view_close(p);
}

void queue_views_close(struct queue_sm *sm)
{
    list_each (it, &sm->partitions) {
        struct partition *p = CONTAINER_OF(it, struct partition, all);
        if (p->view != NULL) {
            view_close(p);
        }
    }
}

void queue_snap_pend(struct queue_sm *sm, struct pend *r)
{
    const struct partition *p = r->pos->part;
    if (p->view != NULL && r->saved != sm->snap_writer.generation) {
        r->saved = sm->snap_writer.generation;
        put_pend(r, snap_scratch(&sm->snap_writer));
        snap_defer_scratch(&sm->snap_writer, sort_key(p, r->pos->in_view + 1u, OF_PEND | r->offset));
    }
}

void queue_snap_leave_pend(struct queue_sm *sm, struct pend *r)
{
    sm->snap.pend = sm->snap.pend == &r->all ? r->all.next : sm->snap.pend;
}

void queue_snap_consumer(struct queue_sm *sm, struct position *pos, struct consumer *c)
{
    if (pos->part->view != NULL && c->saved != sm->snap_writer.generation) {
        c->saved = sm->snap_writer.generation;
        put_consumer(c, snap_scratch(&sm->snap_writer));
        snap_defer_scratch(&sm->snap_writer, sort_key(pos->part, pos->in_view + 1u, OF_CONSUMER | c->order));
    }
}

void queue_snap_leave_consumer(struct queue_sm *sm, struct position *pos, struct consumer *c)
{
    queue_snap_consumer(sm, pos, c);
    sm->snap.consumer = sm->snap.consumer == &c->all ? c->all.next : sm->snap.consumer;
}

void queue_snap_leave_position(struct position *pos)
{
    struct part_view *v = pos->part->view;
    if (v != NULL && pos->in_view < v->n_positions && v->positions[pos->in_view].pos == pos) {
        v->positions[pos->in_view].pos = NULL;
        buf_append_slice(&v->positions[pos->in_view].deleted_name, position_name(pos));
    }
}

/* Writes the consumers and pending deliveries of one consumer group, resuming where the previous step stopped. Returns
 * false if the step must end first, because the output has reached `max` bytes or *budget, the number of objects that
 * it may still visit, is used up. */
static bool write_consumers_and_pends(struct queue_sm *sm, struct position *pos, size_t max, int *budget)
{
    struct queue_snap *s = &sm->snap;
    for (s->consumer = s->consumer != NULL ? s->consumer : pos->consumers.next; s->consumer != &pos->consumers;
         s->consumer = s->consumer->next) {
        struct consumer *c = CONTAINER_OF(s->consumer, struct consumer, all);
        if (--*budget < 0 || snap_output_full(&sm->snap_writer, max)) {
            return false;
        }
        if (c->saved != sm->snap_writer.generation) {
            if (!snap_advance_to(&sm->snap_writer, sort_key(s->part, pos->in_view + 1u, OF_CONSUMER | c->order), max)) {
                return false;
            }
            c->saved = sm->snap_writer.generation;
            put_consumer(c, &sm->snap_writer.out);
        }
    }
    for (s->pend = s->pend != NULL ? s->pend : pos->pends.next; s->pend != &pos->pends; s->pend = s->pend->next) {
        struct pend *r = CONTAINER_OF(s->pend, struct pend, all);
        if (--*budget < 0 || snap_output_full(&sm->snap_writer, max)) {
            return false;
        }
        if (r->saved != sm->snap_writer.generation) {
            if (!snap_advance_to(&sm->snap_writer, sort_key(s->part, pos->in_view + 1u, OF_PEND | r->offset), max)) {
                return false;
            }
            r->saved = sm->snap_writer.generation;
            put_pend(r, &sm->snap_writer.out);
        }
    }
    return true;
}

static bool write_positions(struct queue_sm *sm, struct partition *p, size_t max, int *budget)
{
    struct part_view *v = p->view;
    for (; v->position < v->n_positions; v->position++, v->position_begun = false) {
        const struct view_position *at = &v->positions[v->position];
        if (!v->position_begun) {
            if (snap_output_full(&sm->snap_writer, max) ||
                !snap_advance_to(&sm->snap_writer, sort_key(p, v->position + 1u, 0), max)) {
                return false;
            }
            put_viewed_position(v, at, &sm->snap_writer.out);
            v->position_begun = true;
            sm->snap.consumer = sm->snap.pend = NULL;
        }
        if (at->pos != NULL && !write_consumers_and_pends(sm, at->pos, max, budget)) {
            return false;
        }
    }
    return true;
}

/* Writes as much of the current partition as fits into this step. Returns true when the partition is complete. Records
 * that were copied before a change may then still be queued in the snapshot writer. */
static bool write_part(struct queue_sm *sm, size_t max, int *budget)
{
    struct partition *p = sm->snap.part;
    struct part_view *v = p->view;
    if (!v->begun) {
        if (!snap_advance_to(&sm->snap_writer, sort_key(p, 0, 0), max)) {
            return false;
        }
        buf_append(&sm->snap_writer.out, v->heads.ptr, v->part_record_len);
        v->begun = true;
    }
    do {
        if (snap_output_full(&sm->snap_writer, max) || --*budget < 0) {
            return false;
        }
    } while (put_items(sm, p, &sm->snap_writer.out));
    if (!write_positions(sm, p, max, budget)) {
        return false;
    }
    view_close(p);
    return true;
}

bool queue_write_parts(struct queue_sm *sm, size_t max)
{
    struct queue_snap *s = &sm->snap;
    int budget = VISITS_PER_STEP;
    s->next = s->next != NULL ? s->next : sm->partitions.next;
    for (;;) {
        if (s->part != NULL && !write_part(sm, max, &budget)) {
            return false;
        }
        s->part = NULL; /* It has no view any more, so the next step must not resume it. */
        if (--budget < 0) {
            return false;
        }
        if (s->next == &sm->partitions) {
            return snap_advance_to(&sm->snap_writer, (struct snap_position){{(uint64_t)QAT_ROWS << 56, 0, 0}}, max);
        }
        struct partition *p = CONTAINER_OF(s->next, struct partition, all);
        s->next = s->next->next;
        if (p->saved != sm->snap_writer.generation) {
            queue_view_open(sm, p);
        }
        /* A partition that still has no view was created after the snapshot began, and is skipped. */
        s->part = p->view != NULL ? p : NULL;
    }
}
