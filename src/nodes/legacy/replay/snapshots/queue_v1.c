/* Reads the records that only cluster version 1 writes into a snapshot of the queue state machine. One record holds a
 * whole partition, a consumer group's whole position, or all fences. Malformed input is refused and never asserts. */
#include "nodes/queue_node/machine/queue_snapshot.h"
#include "nodes/legacy/replay/snapshots/v1.h"
#include "nodes/queue_node/machine/queue_delayed.h"

static bool ids_whole(const struct id_index *ix, uint64_t floor, uint64_t end)
{
    uint64_t first = 0;
    return floor == end || (ids_covered(ix, &first) == end && first <= floor);
}

static bool load_marks(struct partition *p, struct reader *r)
{
    uint32_t n = reader_u32(r);
    for (uint32_t i = 0; i < n && r->ok; i++) {
        if (!load_mark(p, r)) {
            return false;
        }
    }
    return r->ok && marks_whole(p);
}

static bool load_keys(struct partition *p, struct reader *r)
{
    uint32_t n = reader_u32(r);
    for (uint32_t i = 0; i < n && r->ok; i++) {
        *(uint32_t *)vec_push(&p->keys, sizeof(uint32_t)) = reader_u32(r);
    }
    return r->ok && n == (p->topic->config.ordered ? p->end - p->floor : 0);
}

static bool load_erased(struct partition *p, struct reader *r)
{
    uint32_t n = reader_u32(r);
    uint64_t least = p->floor;
    for (uint32_t i = 0; i < n && r->ok; i++) {
        uint64_t offset = reader_u64(r);
        if (!r->ok || offset < least || offset >= p->end) {
            return false;
        }
        offset_set_add(&p->erased, offset);
        least = offset + 1;
    }
    return r->ok;
}

static bool load_delayed(struct queue_sm *sm, struct partition *p, struct reader *r)
{
    uint32_t n = reader_u32(r);
    uint64_t least = p->floor;
    for (uint32_t i = 0; i < n && r->ok; i++) {
        uint64_t offset = reader_u64(r), at = reader_u64(r);
        if (!r->ok || offset < least || offset >= p->end) {
            return false;
        }
        part_delay(sm, p, offset, at);
        least = offset + 1;
    }
    return r->ok;
}

static bool load_ids(struct id_index *ix, uint64_t floor, uint64_t end, struct reader *r)
{
    uint32_t n = reader_u32(r);
    for (uint32_t i = 0; i < n && r->ok; i++) {
        struct gap gap;
        if (!ids_load_block(ix, r) || (ix->blocks.len > 1 && ids_gap(ix, ix->blocks.len - 1, &gap))) {
            return false;
        }
    }
    return r->ok && ids_whole(ix, floor, end);
}

static bool load_partition(struct queue_sm *sm, struct reader *r)
{
    struct queue_restore *re = sm->restore;
    struct topic *t = topic_find(sm, reader_u64(r));
    uint32_t number = reader_u32(r);
    if (!r->ok || t == NULL || re->positions_left > 0 || topic_part(t, number) != NULL) {
        return false;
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
    bool ok = r->ok && p->start <= p->floor && p->floor <= p->end && load_marks(p, r) && load_keys(p, r) &&
              load_erased(p, r) && load_delayed(sm, p, r) && load_ids(&p->ids, p->floor, p->end, r) &&
              part_is_consistent(p);
    if (age_at != UINT64_MAX) {
        wheel_set(&sm->wheel, &p->age.timer, age_at);
    }
    re->unsorted = re->unsorted || p->serial < re->serial;
    re->serial = p->serial;
    re->part = p;
    re->positions_left = reader_u32(r);
    re->count++;
    return ok && reader_done(r);
}

/* Loads a pending message. It must be in flight if consumer `c` is given, and in another state if `c` is NULL. */
static bool load_pend(struct queue_sm *sm, struct position *pos, struct consumer *c, struct reader *in)
{
    uint8_t state = reader_u8(in);
    uint64_t offset = reader_u64(in);
    struct stream_id id = stream_id_read(in);
    bool right = c != NULL ? state == PEND_IN_FLIGHT : state > PEND_IN_FLIGHT && state <= PEND_DEAD;
    if (!in->ok || !right || offset >= pos->part->end || pend_find(pos, offset) != NULL) {
        return false;
    }
    struct pend *r = pend_new_near(sm, pos, offset, id, sm->restore->near);
    sm->restore->near = &r->all;
    r->deliveries = reader_u32(in);
    r->key = reader_u32(in);
    r->delivery = reader_u64(in);
    r->generation = reader_u64(in);
    r->delivered_ms = reader_u64(in);
    r->visibility_ms = reader_u64(in);
    r->not_before_ms = reader_u64(in);
    bool ok = in->ok && r->delivery <= pos->part->deliveries && r->generation <= pos->generation;
    return ok && (r->key == 0 || pos->part->topic->config.ordered) && load_state(sm, r, state, c, in);
}

static bool load_consumer(struct queue_sm *sm, struct position *pos, struct reader *r)
{
    slice_t name = reader_bytes(r);
    if (!r->ok || name.len == 0 || name.len > LIMIT_KEY_BYTES || consumer_find(sm, pos, name) != NULL) {
        return false;
    }
    struct consumer *c = consumer_get(sm, pos, name);
    bool owner = reader_u8(r) != 0;
    if (owner && pos->owner != NULL) {
        return false;
    }
    pos->owner = owner ? c : pos->owner;
    c->seen_ms = reader_u64(r);
    c->active_ms = reader_u64(r);
    uint32_t n = reader_u32(r);
    uint64_t delivery = 0;
    for (uint32_t i = 0; i < n && r->ok; i++) {
        if (!load_pend(sm, pos, c, r)) {
            return false;
        }
        uint64_t now = CONTAINER_OF(c->pends.prev, struct pend, in_consumer)->delivery;
        if (now <= delivery) {
            return false;
        }
        delivery = now;
    }
    return r->ok;
}

/* Returns true if the IDs of the pending messages ascend with their offsets. In a queue topic they must also lie
 * between the partition's start and the group's next offset. */
static bool pends_sound(const struct position *pos)
{
    const struct pend *before = NULL;
    list_each (it, (struct list *)&pos->pends) {
        const struct pend *r = CONTAINER_OF(it, struct pend, all);
        if ((before != NULL && stream_id_cmp(before->id, r->id) >= 0) ||
            (!pos->part->topic->config.stream && (r->offset < pos->part->start || r->offset >= pos->next))) {
            return false;
        }
        before = r;
    }
    return true;
}

static bool load_position(struct queue_sm *sm, struct reader *r)
{
    struct queue_restore *re = sm->restore;
    slice_t name = reader_bytes(r);
    if (!r->ok || re->positions_left == 0 || name.len == 0 || name.len > LIMIT_KEY_BYTES ||
        position_find(sm, re->part, name) != NULL) {
        return false;
    }
    re->positions_left--;
    re->leaderless = 0;
    uint64_t serial = sm->next_serial;
    struct position *pos = position_new(sm, re->part, name);
    sm->next_serial = serial;
    re->near = &pos->pends;
    uint64_t *const fields[] = {&pos->serial,      &pos->generation, &pos->next,          &pos->delivered,
                                &pos->redelivered, &pos->acked,      &pos->dead_lettered, &pos->redriven};
    for (size_t i = 0; i < sizeof fields / sizeof fields[0]; i++) {
        *fields[i] = reader_u64(r);
    }
    pos->last_id = stream_id_read(r);
    uint32_t consumers = reader_u32(r);
    if (!r->ok || pos->next < re->part->floor || pos->next > re->part->end) {
        return false;
    }
    for (uint32_t i = 0; i < consumers; i++) {
        if (!load_consumer(sm, pos, r)) {
            return false;
        }
    }
    uint32_t n = reader_u32(r);
    for (uint32_t i = 0; i < n; i++) {
        if (!load_pend(sm, pos, NULL, r)) {
            return false;
        }
    }
    return reader_done(r) && re->leaderless == 0 && pends_sound(pos);
}

static bool load_fences(struct queue_sm *sm, struct reader *r)
{
    uint32_t n = reader_u32(r);
    bool ok = sm->fences.n == 0;
    for (uint32_t i = 0; ok && r->ok && i < n; i++) {
        ok = queue_fence_load(sm, r);
    }
    return ok && reader_done(r) && sm->fences.n == n;
}

bool queue_v1_load_record(struct queue_sm *sm, uint8_t kind, struct reader *r)
{
    switch (kind) {
    case QREC_PARTITION:
        return load_partition(sm, r);
    case QREC_POSITION:
        return load_position(sm, r);
    case QREC_FENCES:
        return load_fences(sm, r);
    default:
        return false;
    }
}
