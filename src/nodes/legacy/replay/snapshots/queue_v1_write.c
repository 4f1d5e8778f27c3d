/* Writes a snapshot of the queue state machine as cluster version 1 does. Everything but the partitions is written when
 * the snapshot begins. A partition is written whole, either in its turn or when it is about to change. */
#include "nodes/legacy/replay/snapshots/v1.h"

#include "nodes/queue_node/machine/queue_snapshot.h"
#include "nodes/queue_node/machine/queue_delayed.h"

enum { PARTITIONS_PER_STEP = 4096 };

static void ids_save(const struct id_index *ix, struct buf *out)
{
    buf_put_u32(out, (uint32_t)ix->blocks.len);
    for (size_t i = 0; i < ix->blocks.len; i++) {
        ids_save_block(*(struct id_block **)vec_at(&ix->blocks, i, sizeof(struct id_block *)), out);
    }
}

static void save_fences(const struct queue_sm *sm, struct buf *out)
{
    buf_put_u32(out, sm->fences.n);
    list_each (it, (struct list *)&sm->fences.in_use) {
        queue_table_fences.save(CONTAINER_OF(it, struct snap_item, link), out);
    }
}

static void save_topic(const struct topic *t, struct buf *out)
{
    size_t at = record_begin(out, QREC_TOPIC);
    queue_table_topics.save(&t->all, out);
    record_end(out, at);
}

static void save_marks(const struct partition *p, struct buf *out)
{
    buf_put_u32(out, (uint32_t)p->marks.len);
    for (size_t i = 0; i < p->marks.len; i++) {
        const struct mark *m = vec_at(&p->marks, i, sizeof *m);
        buf_put_u64(out, m->first);
        buf_put_u64(out, m->bytes);
        buf_put_u64(out, m->first_ms);
        buf_put_u64(out, m->last_ms);
    }
}

static void save_offsets(const struct partition *p, struct buf *out)
{
    buf_put_u32(out, (uint32_t)p->keys.len);
    for (size_t i = 0; i < p->keys.len; i++) {
        buf_put_u32(out, *(uint32_t *)vec_at(&p->keys, i, sizeof(uint32_t)));
    }
    buf_put_u32(out, (uint32_t)p->erased.len);
    for (size_t i = 0; i < p->erased.len; i++) {
        buf_put_u64(out, offset_set_at(&p->erased, i));
    }
    buf_put_u32(out, p->n_delayed);
    for (size_t i = 0; i < p->delayed.len; i++) {
        const struct delayed *d = *(struct delayed **)vec_at(&p->delayed, i, sizeof d);
        if (!d->gone) {
            buf_put_u64(out, d->offset);
            buf_put_u64(out, d->due.timer.at_ms);
        }
    }
}

static void save_partition_head(const struct partition *p, struct buf *out)
{
    size_t at = record_begin(out, QREC_PARTITION);
    buf_put_u64(out, p->topic->id);
    buf_put_u32(out, p->number);
    const uint64_t fields[] = {p->serial,        p->start,     p->floor,   p->end,        p->deliveries,
                               p->entries_added, p->published, p->expired, p->bytes_total};
    for (size_t i = 0; i < sizeof fields / sizeof fields[0]; i++) {
        buf_put_u64(out, fields[i]);
    }
    stream_id_write(out, p->last_id);
    stream_id_write(out, p->max_deleted_id);
    buf_put_u64(out, timer_armed(&p->age.timer) ? p->age.timer.at_ms : UINT64_MAX);
    save_marks(p, out);
    save_offsets(p, out);
    ids_save(&p->ids, out);
    buf_put_u32(out, p->n_positions);
    record_end(out, at);
}

static void save_pend(const struct pend *r, struct buf *out)
{
    buf_put_u8(out, r->state);
    buf_put_u64(out, r->offset);
    stream_id_write(out, r->id);
    buf_put_u32(out, r->deliveries);
    buf_put_u32(out, r->key);
    buf_put_u64(out, r->delivery);
    buf_put_u64(out, r->generation);
    buf_put_u64(out, r->delivered_ms);
    buf_put_u64(out, r->visibility_ms);
    buf_put_u64(out, r->not_before_ms);
    if (r->state == PEND_IN_FLIGHT) {
        buf_put_u64(out, timer_armed(&r->due.timer) ? r->due.timer.at_ms : UINT64_MAX);
    } else if (r->state == PEND_DEAD) {
        buf_put_u64(out, r->note->wall_ms);
        buf_put_bytes(out, slice_of(r->note->reason, r->note->len));
    }
}

static void save_position(const struct position *pos, struct buf *out)
{
    size_t at = record_begin(out, QREC_POSITION);
    buf_put_bytes(out, position_name(pos));
    const uint64_t fields[] = {pos->serial,      pos->generation, pos->next,          pos->delivered,
                               pos->redelivered, pos->acked,      pos->dead_lettered, pos->redriven};
    for (size_t i = 0; i < sizeof fields / sizeof fields[0]; i++) {
        buf_put_u64(out, fields[i]);
    }
    stream_id_write(out, pos->last_id);
    buf_put_u32(out, pos->n_consumers);
    list_each (it, (struct list *)&pos->consumers) {
        const struct consumer *c = CONTAINER_OF(it, struct consumer, all);
        buf_put_bytes(out, consumer_name(c));
        buf_put_u8(out, pos->owner == c);
        buf_put_u64(out, c->seen_ms);
        buf_put_u64(out, c->active_ms);
        buf_put_u32(out, c->n_pends);
        list_each (in, (struct list *)&c->pends) {
            save_pend(CONTAINER_OF(in, struct pend, in_consumer), out);
        }
    }
    buf_put_u32(out, pos->n_available + pos->n_waiting + pos->n_dead);
    list_each (it, (struct list *)&pos->pends) {
        const struct pend *r = CONTAINER_OF(it, struct pend, all);
        if (r->state != PEND_IN_FLIGHT) {
            save_pend(r, out);
        }
    }
    record_end(out, at);
}

void queue_v1_write_partition(const struct partition *p, struct buf *out)
{
    save_partition_head(p, out);
    list_each (it, (struct list *)&p->positions_all) {
        save_position(CONTAINER_OF(it, struct position, all), out);
    }
}

void queue_v1_write_tables(struct queue_sm *sm)
{
    struct buf *out = &sm->snap_writer.out;
    list_each (it, &sm->topics_all) {
        save_topic(CONTAINER_OF(it, struct topic, all), out);
    }
    dedup_save(&sm->dedup, out, QREC_ORIGIN);
    if (sm->fences.n > 0) {
        size_t at = record_begin(out, QREC_FENCES);
        save_fences(sm, out);
        record_end(out, at);
    }
}

bool queue_v1_write_partitions(struct queue_sm *sm, size_t max)
{
    struct queue_snap *s = &sm->snap;
    s->next = s->next != NULL ? s->next : sm->partitions.next;
    for (int i = 0; s->next != &sm->partitions; i++) {
        if (i == PARTITIONS_PER_STEP || snap_output_full(&sm->snap_writer, max)) {
            return false;
        }
        struct partition *p = CONTAINER_OF(s->next, struct partition, all);
        s->next = s->next->next;
        queue_snap_touch(sm, p);
    }
    return true;
}
