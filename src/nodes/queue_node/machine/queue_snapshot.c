/* Snapshots of the queue state machine without stopping it (docs/internals/snapshots.md, state_machine/snapshot_writer.h): the head and the tables before the partitions.
 * queue_snapshot_write.c writes the partitions, queue_restore.c and queue_snapshot_load.c read them.
 *
 * The state hash is that of these records: what is written is all there is. */
#include "nodes/queue_node/machine/queue_snapshot.h"

#include "nodes/queue_node/machine/queue_delayed.h"
#include "utils/hash.h"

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
    if (sm->dropped_end > 0) {
        buf_put_u64(out, sm->dropped_end);
    }
    record_end(out, at);
    if (sm->memory_level > 0) {
        at = record_begin(out, QREC_MEMORY);
        buf_put_u8(out, sm->memory_level);
        record_end(out, at);
    }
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
    queue_put_open(out, &(struct queue_open){.topic = t->id, .version = t->version, .name = topic_name(t), .config = t->config,
                                             .first_offset = t->first_offset});
}

const struct snap_table queue_table_topics = {QAT_TOPICS, QREC_TOPIC, put_topic};

void queue_snap_touch(struct queue_sm *sm, struct partition *p)
{
    queue_sizes_touch(sm, p);
    if (snap_needs_copy(&sm->snap_writer, p->saved)) {
        queue_view_open(sm, p);
    }
    /* Every entry that changes a partition passes here first, so all replicas upgrade it at the same entry. */
    if (!p->is_upgraded && sm->cluster_version >= FEATURE_QUEUE_CONTROL && !p->topic->config.stream && sm->out != NULL) {
        part_upgrade(sm, p);
    }
}

void queue_snap_leave(struct queue_sm *sm, struct partition *p)
{
    struct queue_snap *s = &sm->snap;
    queue_snap_touch(sm, p);
    queue_view_leave(sm, p);
    s->next = s->next == &p->all ? p->all.next : s->next;
    list_remove(&p->all);
}

void queue_snapshot_init(struct queue_sm *sm)
{
    dedup_join(&sm->dedup, &sm->snap_writer, QAT_ORIGINS, QREC_ORIGIN);
}

void queue_sm_snapshot_begin(struct queue_sm *sm)
{
    snap_begin(&sm->snap_writer);
    sm->snap = (struct queue_snap){.table = QAT_TOPICS, .count = sm->n_partitions};
    save_head(sm, &sm->snap_writer.out);
}

/* True: the table is complete. */
static bool write_table(struct queue_sm *sm, size_t max)
{
    switch (sm->snap.table) {
    case QAT_TOPICS: return snap_write(&sm->snap_writer, &queue_table_topics, &sm->topics_all, max);
    case QAT_FENCES: return snap_write(&sm->snap_writer, &queue_table_fences, &sm->fences.in_use, max);
    case QAT_PARTS: return queue_write_parts(sm, max);
    case QAT_ROWS: return snap_write(&sm->snap_writer, &sm->rows.snap, &sm->rows.blocks, max);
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
        put_topic(CONTAINER_OF(it, struct snap_item, link), &b);
        sum += hash_bytes(2, buf_slice(&b));
    }
    list_each(it, (struct list *)&sm->partitions) {
        buf_clear(&b);
        queue_put_partition(CONTAINER_OF(it, struct partition, all), &b);
        sum += hash_bytes(3, buf_slice(&b));
    }
    list_each(it, (struct list *)&sm->rows.blocks) {
        buf_clear(&b);
        row_block_save(CONTAINER_OF(it, struct snap_item, link), &b);
        sum += hash_bytes(5, buf_slice(&b));
    }
    buf_clear(&b);
    list_each(it, (struct list *)&sm->fences.in_use) {
        queue_table_fences.save(CONTAINER_OF(it, struct snap_item, link), &b);
    }
    sum += sm->fences.n > 0 ? hash_bytes(4, buf_slice(&b)) : 0;
    buf_fini(&b);
    return sum;
}
