/* Snapshots of the queue state machine without stopping it (docs/internals/snapshots.md, state_machine/snapshot_writer.h): the head, the tables before the partitions, and partitions
 * by rules 1. queue_snapshot_write.c writes those of later rules, queue_restore.c and queue_snapshot_load.c read them.
 *
 * By rules 1 everything but the partitions is written when the snapshot begins, and a partition is written whole: in its turn, or when it is about to change.
 * The state hash is that of these records: what is written is all there is. */
#include "nodes/queue_node/machine/queue_snapshot.h"

#include "utils/hash.h"

enum { PARTITIONS_PER_STEP = 4096, LAST_VERSION_WHOLE = 1 /* the last that writes partitions whole */ };

static void put_id(struct buf *out, struct stream_id id)
{
    buf_put_u64(out, id.ms);
    buf_put_u64(out, id.seq);
}

static void save_head(const struct queue_sm *sm, struct buf *out)
{
    size_t at = record_begin(out, QREC_HEAD);
    const uint64_t fields[] = {sm->index, sm->term, sm->time_ms, sm->age_ms, sm->digest, sm->next_serial};
    for (size_t i = 0; i < sizeof fields / sizeof fields[0]; i++) {
        buf_put_u64(out, fields[i]);
    }
    uint64_t *counts[QUEUE_COUNTERS];
    queue_counters((struct queue_sm_stats *)&sm->stats, counts);
    for (size_t i = 0; i < QUEUE_COUNTERS; i++) {
        buf_put_u64(out, *counts[i]);
    }
    buf_put_u32(out, (uint32_t)sm->dropped.len);
    for (size_t i = 0; i < sm->dropped.len; i++) {
        const struct dropped *d = vec_at(&sm->dropped, i, sizeof *d);
        buf_put_u64(out, d->topic);
        buf_put_u64(out, d->time_ms);
    }
    record_end(out, at);
    if (sm->stream_bytes > 0 || sm->flushed_serial > 0) {
        at = record_begin(out, QREC_STREAMS);
        buf_put_u64(out, sm->stream_bytes);
        buf_put_u64(out, sm->flushed_serial);
        record_end(out, at);
    }
}

/* A topic is written as the OPEN that would make it, without partitions. */
static void put_topic(const struct snap_item *x, struct buf *out)
{
    const struct topic *t = CONTAINER_OF(x, struct topic, all);
    queue_put_open(out, &(struct queue_open){.topic = t->id, .version = t->version, .name = topic_name(t), .config = t->config});
}

const struct snap_table queue_table_topics = {QAT_TOPICS, QREC_TOPIC, put_topic};

static void save_topic(const struct topic *t, struct buf *out)
{
    size_t at = record_begin(out, QREC_TOPIC);
    put_topic(&t->all, out);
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
        buf_put_u64(out, *(uint64_t *)vec_at(&p->erased, i, sizeof(uint64_t)));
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
    const uint64_t fields[] = {p->serial,     p->start,         p->floor,     p->end,     p->deliveries,
                               p->entries_added, p->published, p->expired, p->bytes_total};
    for (size_t i = 0; i < sizeof fields / sizeof fields[0]; i++) {
        buf_put_u64(out, fields[i]);
    }
    put_id(out, p->last_id);
    put_id(out, p->max_deleted_id);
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
    put_id(out, r->id);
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
    put_id(out, pos->last_id);
    buf_put_u32(out, pos->n_consumers);
    list_each(it, (struct list *)&pos->consumers) {
        const struct consumer *c = CONTAINER_OF(it, struct consumer, all);
        buf_put_bytes(out, consumer_name(c));
        buf_put_u8(out, pos->owner == c);
        buf_put_u64(out, c->seen_ms);
        buf_put_u64(out, c->active_ms);
        buf_put_u32(out, c->n_pends);
        list_each(in, (struct list *)&c->pends) {
            save_pend(CONTAINER_OF(in, struct pend, in_consumer), out);
        }
    }
    buf_put_u32(out, pos->n_available + pos->n_waiting + pos->n_dead);
    list_each(it, (struct list *)&pos->pends) {
        const struct pend *r = CONTAINER_OF(it, struct pend, all);
        if (r->state != PEND_IN_FLIGHT) {
            save_pend(r, out);
        }
    }
    record_end(out, at);
}

static void save_partition(const struct partition *p, struct buf *out)
{
    save_partition_head(p, out);
    queue_put_small(p, out);
    list_each(it, (struct list *)&p->positions_all) {
        save_position(CONTAINER_OF(it, struct position, all), out);
    }
}

void queue_snap_touch(struct queue_sm *sm, struct partition *p)
{
    queue_sizes_touch(sm, p);
    if (!snap_needs_copy(&sm->snap_writer, p->saved)) {
        return;
    }
    if (sm->snap.whole) {
        p->saved = sm->snap_writer.generation;
        save_partition(p, &sm->snap_writer.out);
    } else {
        queue_view_open(sm, p);
    }
}

void queue_snap_leave(struct queue_sm *sm, struct partition *p)
{
    struct queue_snap *s = &sm->snap;
    queue_snap_touch(sm, p);
    queue_view_leave(sm, p);
    s->next = s->next == &p->all ? p->all.next : s->next;
    s->part = s->part == p ? NULL : s->part;
    list_remove(&p->all);
}

void queue_snapshot_init(struct queue_sm *sm)
{
    dedup_join(&sm->dedup, &sm->snap_writer, QAT_ORIGINS, QREC_ORIGIN);
}

static void write_tables_whole(struct queue_sm *sm)
{
    struct buf *out = &sm->snap_writer.out;
    list_each(it, &sm->topics_all) {
        save_topic(CONTAINER_OF(it, struct topic, all), out);
    }
    dedup_save(&sm->dedup, out, QREC_ORIGIN);
    if (sm->fences.n > 0) {
        size_t at = record_begin(out, QREC_FENCES);
        queue_fences_save(sm, out);
        record_end(out, at);
    }
}

void queue_sm_snapshot_begin(struct queue_sm *sm, uint32_t cluster_version)
{
    bool whole = cluster_version <= LAST_VERSION_WHOLE;
    snap_begin(&sm->snap_writer, whole ? UINT64_MAX : 0);
    sm->snap = (struct queue_snap){.whole = whole, .table = whole ? QAT_PARTS : QAT_TOPICS, .count = sm->n_partitions};
    save_head(sm, &sm->snap_writer.out);
    if (whole) {
        write_tables_whole(sm);
    }
}

static bool write_parts_whole(struct queue_sm *sm, size_t max)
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

/* True: the table is complete. */
static bool write_table(struct queue_sm *sm, size_t max)
{
    switch (sm->snap.table) {
    case QAT_TOPICS: return snap_write(&sm->snap_writer, &queue_table_topics, &sm->topics_all, max);
    case QAT_FENCES: return snap_write(&sm->snap_writer, &queue_table_fences, &sm->fences.in_use, max);
    case QAT_PARTS: return sm->snap.whole ? write_parts_whole(sm, max) : queue_write_parts(sm, max);
    default: return dedup_write(&sm->dedup, sm->snap.table - QAT_ORIGINS, max);
    }
}

bool queue_sm_snapshot_step(struct queue_sm *sm, size_t max_bytes, struct buf *out)
{
    struct snap_writer *c = &sm->snap_writer;
    while (c->active && write_table(sm, max_bytes)) {
        if (++sm->snap.table == QAT_END) {
            size_t at = record_begin(&c->out, QREC_END);
            buf_put_u64(&c->out, sm->snap.count);
            record_end(&c->out, at);
            snap_end(c);
        }
    }
    return snap_drain(c, max_bytes, out);
}

void queue_sm_snapshot_abort(struct queue_sm *sm)
{
    if (sm->snap_writer.active) {
        queue_views_close(sm);
    }
    snap_abort(&sm->snap_writer);
    sm->snap = (struct queue_snap){0};
}

/* Sums, so that the order in which topics and partitions arrived carries no meaning. */
uint64_t queue_sm_state_hash(const struct queue_sm *sm)
{
    struct buf b = {0};
    save_head(sm, &b);
    uint64_t sum = hash_bytes(1, buf_slice(&b)) + dedup_hash(&sm->dedup);
    list_each(it, (struct list *)&sm->topics_all) {
        buf_clear(&b);
        save_topic(CONTAINER_OF(it, struct topic, all), &b);
        sum += hash_bytes(2, buf_slice(&b));
    }
    list_each(it, (struct list *)&sm->partitions) {
        buf_clear(&b);
        save_partition(CONTAINER_OF(it, struct partition, all), &b);
        sum += hash_bytes(3, buf_slice(&b));
    }
    buf_clear(&b);
    queue_fences_save(sm, &b);
    sum += sm->fences.n > 0 ? hash_bytes(4, buf_slice(&b)) : 0;
    buf_fini(&b);
    return sum;
}
