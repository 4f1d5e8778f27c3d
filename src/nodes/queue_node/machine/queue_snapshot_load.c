/* Loads the partition records that queue_snapshot_write.c writes. Malformed input is refused and never triggers an
 * assertion. Each value is checked against the invariants before it is used. Conditions that span several records are
 * checked before the next partition or consumer group begins (queue_load_complete).
 *
 * The queue's main records are these, in the order of writing:
 *
 * - HEAD: index, term, times, digest, next serial number, counters, recently dropped topics.
 * - STREAMS: from cluster version 8 on: the streams' memory use, and the serial number at the last flush.
 * - TOPIC: the topics, in the order of creation.
 * - deduplication records: recent replies.
 * - FENCE: the newest tokens of fenced publishes, and which are confirmed.
 * - PART: the partitions by serial number, each followed by its records below.
 * - SMALL: from cluster version 8 on: the entries of a small stream.
 * - MARKS, KEYS, ERASED, DELAYED, IDS: a partition's arrays, with up to 1,024 items (16 blocks of IDs) in a record.
 * - LANE (three kinds): the same for the messages of each priority.
 * - GROUP: a partition's consumer groups in the order of creation, each followed by its CONSUMERs and PENDs.
 * - CONSUMER: a consumer group's consumers, in the order of creation.
 * - PEND: a consumer group's pending deliveries, by offset.
 * - PEND_JOB: from cluster version 13 on: the first start and the progress of the PEND before it.
 * - ROWS: from cluster version 13 on: the blocks of the tables of outcomes, unique keys and batches.
 * - END: the number of partitions.
 *
 * From cluster version 9 on, the records of a partition (PART) and a consumer group (GROUP) have optional last
 * fields. The first is the topic directory's log index of the last QUEUE.FORGET or subscription, and then comes a
 * cursor for each priority. A pending delivery (PEND) has its priority in the upper four bits of its state. */
#include "nodes/queue_node/machine/queue_claim_size.h"
#include "nodes/queue_node/machine/queue_jobs.h"
#include "nodes/queue_node/machine/queue_fence.h"
#include "nodes/queue_node/machine/queue_snapshot.h"
#include "nodes/queue_node/machine/queue_delayed.h"
#include "nodes/queue_node/machine/queue_budget.h"
#include "nodes/queue_node/machine/queue_limits.h"
#include "nodes/queue_node/machine/queue_retries.h"

static bool by_delivery(const struct list *a, const struct list *b)
{
    return CONTAINER_OF(a, struct pend, in_consumer)->delivery < CONTAINER_OF(b, struct pend, in_consumer)->delivery;
}

static bool by_ready_time(const struct list *a, const struct list *b)
{
    return pend_ready_ms(CONTAINER_OF(a, struct pend, in_consumer)) <
           pend_ready_ms(CONTAINER_OF(b, struct pend, in_consumer));
}

/* Finishes and validates the position (one consumer group's progress in one partition) that was being loaded, if any.
 * Its pending deliveries were stored by offset, so each consumer's list is sorted into delivery order here. Returns
 * false if the position is inconsistent. */
static bool position_complete(struct queue_restore *re)
{
    struct position *pos = re->pos;
    re->pos = NULL;
    if (pos == NULL) {
        return true;
    }
    list_each (it, &pos->consumers) {
        struct consumer *c = CONTAINER_OF(it, struct consumer, all);
        uint64_t before = 0;
        list_sort(&c->pends, by_delivery);
        list_each (in, &c->pends) {
            const struct pend *r = CONTAINER_OF(in, struct pend, in_consumer);
            if (r->delivery <= before) {
                return false;
            }
            before = r->delivery;
        }
    }
    list_sort(&pos->ready, by_ready_time);
    position_sort_retries(pos);
    return re->leaderless == 0 && (pos->owner != NULL) == (re->owner.len > 0);
}

/* Validates a partition's arrays after the last of their records has been read, and reconstructs its offset gaps. */
static bool arrays_complete(struct partition *p)
{
    return marks_whole(p) && part_is_consistent(p) && part_find_gaps(p) && small_is_complete(p) &&
           lanes_are_consistent(p) && p->digests.len <= p->keys.len &&
           p->keys.len == (p->topic->config.ordered ? p->end - p->floor - part_gaps(p, p->floor, p->end) : 0);
}

bool queue_load_complete(struct queue_sm *sm)
{
    struct queue_restore *re = sm->restore;
    bool ok = position_complete(re) && (!re->later || arrays_complete(re->part));
    re->later = false;
    return ok;
}

bool queue_load_end_partition(struct queue_sm *sm)
{
    struct partition *p = sm->restore->part;
    if (!queue_load_complete(sm)) {
        return false;
    }
    for (size_t i = 0; p != NULL && p->lanes != NULL && i < p->erased.len; i++) {
        lanes_erase(p, offset_set_at(&p->erased, i));
    }
    if (p == NULL || (!p->is_upgraded && p->delayed.len == 0)) {
        return true;
    }
    delays_find_priorities(p);
    return delays_load_positions(sm, p);
}

/* Reads a cursor for each lane. */
static void load_cursors(const struct partition *p, uint64_t cursors[PRIORITIES], struct reader *r)
{
    for (unsigned priority = 1; priority < PRIORITIES; priority++) {
        cursors[priority] = reader_u64(r);
        r->ok = r->ok && cursors[priority] <= p->end;
    }
}

static bool load_part(struct queue_sm *sm, struct reader *r)
{
    struct queue_restore *re = sm->restore;
    /* Look the topic up by the low bits of its ID (the root), which never change. A RENAME while the snapshot was
     * written changes the high bits. */
    struct topic *t = topic_find_root(sm, reader_u64(r));
    uint32_t number = reader_u32(r);
    if (!r->ok || !queue_load_end_partition(sm) || re->positions_left > 0 || t == NULL ||
        topic_part(t, number) != NULL) {
        return false;
    }
    if (t->n_parts > 0 && number < t->parts[0]->number) { /* The owner of a limiter must stay at the first partition. */
        list_each (it, &t->parts[0]->positions_all) {
            if (CONTAINER_OF(it, struct position, all)->limiter != NULL) {
                return false;
            }
        }
    }
    uint64_t serial = sm->next_serial;
    struct partition *p = topic_add_part(sm, t, number);
    sm->next_serial = serial;
    uint64_t *const fields[] = {&p->serial,        &p->start,     &p->floor,   &p->end,        &p->deliveries,
                                &p->entries_added, &p->published, &p->expired, &p->bytes_total};
    for (size_t i = 0; i < sizeof fields / sizeof fields[0]; i++) {
        *fields[i] = reader_u64(r);
    }
    p->last_id = stream_id_read(r);
    p->max_deleted_id = stream_id_read(r);
    uint64_t age_at = reader_u64(r);
    if (age_at != UINT64_MAX) {
        wheel_set(&sm->wheel, &p->age.timer, age_at);
    }
    p->forgotten_as_of = reader_left(r) > 0 ? reader_u64(r) : 0;
    if (reader_left(r) > 0) {
        load_cursors(p, lanes_get(p)->floor, r);
    }
    bool ascends = p->serial > re->serial;
    re->serial = p->serial;
    re->part = p;
    re->later = true;
    re->count++;
    return reader_done(r) && ascends && p->start <= p->floor && p->floor <= p->end;
}

static bool load_key(struct partition *p, struct reader *r)
{
    uint32_t key = reader_u32(r);
    if (!r->ok || !p->topic->config.ordered || p->keys.len >= p->end - p->floor) {
        return false;
    }
    *(uint32_t *)vec_push(&p->keys, sizeof key) = key;
    return true;
}

/* An erased message at the floor is accepted, because cluster versions below FEATURE_GAP_ERASED leave one there when
 * the floor jumps over a gap. */
static bool load_erased(struct partition *p, struct reader *r)
{
    uint64_t offset = reader_u64(r),
             least = p->erased.len > 0 ? offset_set_at(&p->erased, p->erased.len - 1) + 1 : p->floor;
    if (!r->ok || offset < least || offset >= p->end) {
        return false;
    }
    offset_set_add(&p->erased, offset);
    return true;
}

static bool load_delayed(struct queue_sm *sm, struct partition *p, struct reader *r)
{
    uint64_t offset = reader_u64(r), at = reader_u64(r);
    uint64_t least = p->delayed.len > 0
                         ? (*(struct delayed **)vec_last(&p->delayed, sizeof(struct delayed *)))->offset + 1
                         : p->floor;
    if (!r->ok || offset < least || offset >= p->end) {
        return false;
    }
    part_delay(sm, p, offset, at);
    return true;
}

static bool load_item(struct queue_sm *sm, uint8_t kind, struct reader *r)
{
    struct partition *p = sm->restore->part;
    switch (kind) {
    case QREC_MARKS:
        return load_mark(p, r);
    case QREC_KEYS:
        return load_key(p, r);
    case QREC_ERASED:
        return load_erased(p, r);
    case QREC_DELAYED:
        return p->is_upgraded ? delayed_load(sm, p, r) : load_delayed(sm, p, r);
    case QREC_DIGESTS:
        *(uint64_t *)vec_push(&p->digests, sizeof(uint64_t)) = reader_u64(r);
        return r->ok && p->is_upgraded;
    case QREC_IDS:
        return ids_load_block(&p->ids, r);
    default:
        return lane_load_item(p, (uint8_t)(1 + kind - QREC_LANE), r);
    }
}

static bool load_items(struct queue_sm *sm, uint8_t kind, struct reader *r)
{
    if (!sm->restore->later) {
        return false;
    }
    while (reader_left(r) > 0) {
        if (!load_item(sm, kind, r)) {
            return false;
        }
    }
    return true;
}

static bool load_group(struct queue_sm *sm, struct reader *r)
{
    struct queue_restore *re = sm->restore;
    struct partition *p = re->part;
    slice_t name = reader_bytes(r);
    if (!r->ok || p == NULL || !queue_load_complete(sm) || name.len == 0 || name.len > LIMIT_NAME_BYTES ||
        position_find(sm, p, name) != NULL) {
        return false;
    }
    uint64_t serial = sm->next_serial;
    struct position *pos = position_new(sm, p, name);
    sm->next_serial = serial;
    uint64_t *const fields[] = {&pos->serial,      &pos->generation, &pos->next,          &pos->delivered,
                                &pos->redelivered, &pos->acked,      &pos->dead_lettered, &pos->redriven};
    for (size_t i = 0; i < sizeof fields / sizeof fields[0]; i++) {
        *fields[i] = reader_u64(r);
    }
    pos->last_id = stream_id_read(r);
    buf_clear(&re->owner);
    buf_append_slice(&re->owner, reader_bytes(r));
    if (reader_left(r) > 0) {
        *(p->topic->config.stream ? &pos->entries_read : &pos->subscribed_as_of) = reader_u64(r);
    }
    if (p->lanes != NULL) {
        load_cursors(p, pos->lane_next, r);
    }
    for (unsigned priority = 1; p->lanes != NULL && priority < PRIORITIES; priority++) {
        r->ok =
            r->ok && (pos->next >= p->lanes->floor[priority] || pos->lane_next[priority] >= p->lanes->floor[priority]);
    }
    re->pos = pos;
    re->leaderless = 0;
    return reader_done(r) && pos->next >= p->floor && pos->next <= p->end;
}

static bool load_consumer(struct queue_sm *sm, struct reader *r)
{
    struct queue_restore *re = sm->restore;
    slice_t name = reader_bytes(r);
    if (!r->ok || re->pos == NULL || name.len == 0 || name.len > LIMIT_NAME_BYTES ||
        consumer_find(sm, re->pos, name) != NULL) {
        return false;
    }
    struct consumer *c = consumer_get(sm, re->pos, name);
    c->seen_ms = reader_u64(r);
    c->active_ms = reader_u64(r);
    re->pos->owner = slice_eq(name, buf_slice(&re->owner)) ? c : re->pos->owner;
    return reader_done(r);
}

/* Returns true if a pending (unacknowledged) delivery may be appended to those of `pos`. Its offset and ID must exceed
 * those of the previous one. In a stream the offset must be below the partition's end. In a queue topic it must be at
 * least the partition's start, and the consumer group must have taken it. */
static bool pend_fits(const struct position *pos, uint64_t offset, struct stream_id id, uint8_t priority)
{
    const struct partition *p = pos->part;
    if (offset >= p->floor || p->lanes == NULL ? priority != part_priority(p, offset) : priority > LIMIT_PRIORITY) {
        return false;
    }
    const struct pend *last = list_empty(&pos->pends) ? NULL : CONTAINER_OF(pos->pends.prev, struct pend, all);
    bool within = p->topic->config.stream ? offset < p->end : offset >= p->start && position_has_taken(pos, offset);
    return within && (last == NULL || (offset > last->offset && stream_id_cmp(id, last->id) > 0));
}

static bool load_pend(struct queue_sm *sm, struct reader *in)
{
    struct position *pos = sm->restore->pos;
    uint8_t first = reader_u8(in), priority = (uint8_t)((first & ~PEND_IS_LONG) >> PEND_PRIORITY_SHIFT),
            state = first & ((1 << PEND_PRIORITY_SHIFT) - 1);
    uint64_t offset = reader_u64(in);
    struct stream_id id = stream_id_read(in);
    if (!in->ok || pos == NULL || state < PEND_IN_FLIGHT || state > PEND_DEAD ||
        !pend_fits(pos, offset, id, priority)) {
        return false;
    }
    struct pend *r = pend_new(sm, pos, offset, id);
    r->priority = priority;
    r->deliveries = reader_u32(in);
    r->key = reader_u32(in);
    if (first & PEND_IS_LONG) {
        r->key_digest = reader_u64(in);
        r->ready_ms = reader_u64(in);
    }
    uint64_t *const fields[] = {&r->delivery, &r->generation, &r->delivered_ms, &r->visibility_ms, &r->not_before_ms};
    for (size_t i = 0; i < sizeof fields / sizeof fields[0]; i++) {
        *fields[i] = reader_u64(in);
    }
    /* An in-flight record ends with its deadline and its consumer's name. Read ahead for the name, because load_state()
     * needs the consumer. */
    struct reader lookahead = *in;
    reader_u64(&lookahead);
    struct consumer *c = state == PEND_IN_FLIGHT ? consumer_find(sm, pos, reader_bytes(&lookahead)) : NULL;
    bool ok = in->ok && r->delivery <= pos->part->deliveries && r->generation <= pos->generation &&
              (r->key == 0 || pos->part->topic->config.ordered) &&
              (state != PEND_IN_FLIGHT || (c != NULL && r->delivery > 0)) && load_state(sm, r, state, c, in);
    if (state == PEND_IN_FLIGHT) {
        reader_bytes(in);
    }
    uint16_t tail = reader_left(in) > 0 ? reader_u16(in) : 0;
    r->size = tail >> 1 & SIZE_MAX_UNITS;
    r->was_overtaken = tail & 1;
    uint8_t ending = reader_left(in) > 0 ? reader_u8(in) : ENDING_UNKNOWN;
    r->ending = ending & 3u;
    r->has_timed_out = ending & PEND_HAS_TIMED_OUT;
    r->was_delayed = ending & PEND_WAS_DELAYED;
    return ok && ending < 2 * PEND_WAS_DELAYED && (reader_left(in) == 0 || retry_load(sm, r, in)) && reader_done(in);
}

static bool load_upgraded(const struct queue_restore *re, struct reader *r)
{
    struct partition *p = re->part;
    if (!re->later || p->topic->config.stream || p->delayed.len > 0) {
        return false;
    }
    p->is_upgraded = true;
    p->upgraded_at = reader_u64(r);
    p->has_exact_keys = reader_u8(r);
    return reader_done(r);
}

static bool load_group_state(struct queue_sm *sm, struct position *pos, struct reader *r)
{
    if (pos == NULL || !pos->part->is_upgraded) {
        return false;
    }
    pos->slot = reader_u32(r);
    pos->is_paused = reader_u8(r);
    if (pos->is_paused && reader_left(r) > 0) {
        wheel_set(&sm->wheel, &pos->pause.timer, reader_u64(r));
    }
    return reader_done(r);
}

bool queue_load_record(struct queue_sm *sm, uint8_t kind, struct reader *r)
{
    switch (kind) {
    case QREC_FENCE:
        return queue_fence_load_record(sm, r);
    case QREC_PART:
        return load_part(sm, r);
    case QREC_STREAMS:
        sm->stream_bytes = reader_u64(r);
        sm->flushed_serial = reader_u64(r);
        return reader_done(r) && sm->flushed_serial <= sm->next_serial;
    case QREC_SMALL:
        return sm->restore->later && small_load(sm->restore->part, reader_take(r, reader_left(r)));
    case QREC_GROUP:
        return load_group(sm, r);
    case QREC_UPGRADED:
        return load_upgraded(sm->restore, r);
    case QREC_GROUP_STATE:
        return load_group_state(sm, sm->restore->pos, r);
    case QREC_LIMITER:
        return limiter_load(sm, sm->restore->pos, r);
    case QREC_MEMORY:
        sm->memory_level = reader_u8(r);
        return reader_done(r) && sm->memory_level <= QUEUE_MEMORY_FULL;
    case QREC_CONSUMER:
        return load_consumer(sm, r);
    case QREC_REACHED:
        return sm->restore->pos != NULL && (sm->restore->pos->reached = reader_u64(r)) != 0 && reader_done(r);
    case QREC_PEND_JOB:
        return pend_job_load(sm, sm->restore->pos, r);
    case QREC_ROWS:
        return jobs_load_rows(sm, r);
    case QREC_PEND:
        return load_pend(sm, r);
    default:
        return ((kind >= QREC_MARKS && kind <= QREC_IDS) || (kind >= QREC_LANE && kind <= QREC_DIGESTS)) &&
               load_items(sm, kind, r);
    }
}
