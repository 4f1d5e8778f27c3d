/* Partitions: offsets, what is kept about messages beside their bodies, and which of them go.
 *
 * Invariants: Q3 offsets are dense and ids ascend; Q12 except by PURGE, the floor of a queue topic without retention never passes a position's next, that of a
 * log rises by RETENTION and MAXAGE only (what is lost to somebody is counted as expired), that of a stream by TRIM, MAXLEN and ERASE;
 * whatever the floor, `start` of a queue topic stays at or below every pend. Floor and start are looked at once per apply (part_dirty).
 *
 * RETENTION and MAXAGE go by marks, a share of the bound each, so they are exact to an eighth. */
#include "nodes/queue_node/machine/plain_item.h"
#include "nodes/queue_node/machine/queue_claim_size.h"
#include "nodes/queue_node/machine/queue_batches.h"
#include "nodes/queue_node/machine/queue_deduplication.h"
#include "nodes/queue_node/machine/queue_priority.h"
#include "nodes/queue_node/machine/queue_fence.h"
#include "nodes/queue_node/machine/reply_rows.h"
#include "nodes/queue_node/machine/queue_delayed.h"
#include "nodes/queue_node/machine/queue_ordered_keys.h"
#include "nodes/queue_node/machine/queue_budget.h"
#include "nodes/queue_node/machine/queue_publisher_ids.h"
#include "utils/version_limits.h"

static struct mark *mark_at(const struct partition *p, size_t i)
{
    return vec_at(&p->marks, i, sizeof(struct mark));
}

bool part_erased(const struct partition *p, uint64_t offset)
{
    size_t i = part_erased_from(p, offset);
    return (i < p->erased.len && offset_set_at(&p->erased, i) == offset) || part_skip_gap(p, offset) != offset;
}

bool part_deleted(const struct partition *p, uint64_t offset)
{
    return offset < p->floor || part_erased(p, offset);
}

uint64_t part_live(const struct partition *p)
{
    return p->end - p->floor - p->erased.len - part_gaps(p, p->floor, p->end);
}

uint64_t part_depth(const struct partition *p)
{
    return part_live(p) - (p->lanes != NULL ? lanes_count_below(p, p->lanes->floor, p->floor) : 0);
}

uint32_t part_key(const struct partition *p, uint64_t offset)
{
    return p->topic->config.ordered ? *(uint32_t *)vec_at(&p->keys, offset - p->floor - part_gaps(p, p->floor, offset), sizeof(uint32_t)) : 0;
}

/* Bytes before the floor: exact at a mark, in proportion between two. */
uint64_t part_bytes(const struct partition *p)
{
    if (p->marks.len == 0) {
        return 0;
    }
    const struct mark *m = mark_at(p, 0);
    uint64_t next = p->marks.len > 1 ? mark_at(p, 1)->first : p->end;
    uint64_t until = p->marks.len > 1 ? mark_at(p, 1)->bytes : p->bytes_total;
    uint64_t gone = (uint64_t)((unsigned __int128)(until - m->bytes) * (p->floor - m->first) / (next - m->first));
    return p->bytes_total - m->bytes - gone;
}

uint64_t part_min_next(const struct partition *p)
{
    uint64_t min = UINT64_MAX;
    for (const struct list *it = p->positions_all.next; min > p->floor && it != &p->positions_all; it = it->next) { /* Q12 */
        uint64_t next = CONTAINER_OF(it, struct position, all)->next;
        min = next < min ? next : min;
    }
    if (MUTANT("Q12") && p->n_positions > 0) {
        return CONTAINER_OF(p->positions_all.prev, struct position, all)->next;
    }
    return min;
}

static void mark_add(struct queue_sm *sm, struct partition *p, uint64_t bytes, uint64_t delay_ms)
{
    const struct topic_config *c = &p->topic->config;
    uint64_t share = c->retention_bytes / MARK_SHARE, bound = MARK_BYTES;
    bound = c->retention_bytes > 0 && share < bound ? share : bound;
    struct mark *m = p->marks.len > 0 ? vec_last(&p->marks, sizeof *m) : NULL;
    uint16_t size = published_size(sm, p, bytes);
    bool stands_apart = m != NULL && size > 0 && (m->size == 0 || m->size >= SIZE_OF_OWN_MARK || size >= SIZE_OF_OWN_MARK);
    if (m == NULL || stands_apart || p->end - m->first >= MARK_MESSAGES || p->bytes_total - m->bytes >= bound ||
        (c->max_age_ms > 0 && sm->age_ms - m->first_ms >= c->max_age_ms / MARK_SHARE)) {
        m = vec_push(&p->marks, sizeof *m);
        *m = (struct mark){.first = p->end, .bytes = p->bytes_total, .first_ms = sm->age_ms};
    }
    m->last_ms = m->last_ms > sm->age_ms + delay_ms ? m->last_ms : sm->age_ms + delay_ms;
    m->size = size > m->size ? size : m->size;
    p->bytes_total += bytes;
}

void part_dirty(struct queue_sm *sm, struct partition *p)
{
    if (!p->dirty) {
        p->dirty = true;
        p->next_dirty = sm->dirty;
        sm->dirty = p;
    }
}

/* A message that has overtaken others may have waited for one of those that the position now skips. */
static void position_raise(struct queue_sm *sm, struct position *pos, uint64_t to)
{
    struct pend *r = pos->part->lanes != NULL ? position_seek(pos, pos->next, (struct stream_id){0, 0}) : NULL;
    pos->next = to;
    for (; r != NULL && r->offset < to; r = pend_next(r)) {
        chain_resume(sm, r->chain);
    }
}

/* Positions that had not got there go there: what they miss is expired. */
static void positions_raise(struct queue_sm *sm, struct partition *p, uint64_t to, uint64_t erased)
{
    uint64_t low = UINT64_MAX, taken[PRIORITIES] = {0};
    for (uint8_t priority = 1; p->lanes != NULL && priority < PRIORITIES; priority++) {
        taken[priority] = lane_lowest_cursor(p, priority) < to ? lane_lowest_cursor(p, priority) : to;
    }
    list_each(it, &p->positions_all) {
        struct position *pos = CONTAINER_OF(it, struct position, all);
        low = pos->next < low ? pos->next : low;
        if (pos->next < to) {
            position_raise(sm, pos, to);
        }
    }
    low = p->n_positions == 0 || low < p->floor ? p->floor : low;
    if (low < to && !p->topic->config.stream) {
        uint64_t n = to - low - lanes_count_below(p, taken, low);
        n -= erased < n ? erased : n;
        p->expired += n;
        sm->stats.expired += n;
    }
}

uint64_t part_raise(struct queue_sm *sm, struct partition *p, uint64_t to)
{
    to = part_skip_gap(p, to < p->end ? to : p->end);
    if (to <= p->floor) {
        return 0;
    }
    size_t erased = part_erased_from(p, to);
    uint64_t low = part_min_next(p), gaps = part_gaps(p, p->floor, to), n = to - p->floor - erased - gaps;
    low = low < p->floor || low == UINT64_MAX ? p->floor : low;
    positions_raise(sm, p, to, low < to ? erased - part_erased_from(p, low) + part_gaps(p, low, to) : 0);
    lanes_trim(sm, p, to);
    if (p->topic->config.ordered) {
        vec_pop_front(&p->keys, to - p->floor - gaps, sizeof(uint32_t));
        vec_pop_front(&p->digests, p->digests.len > p->keys.len ? p->digests.len - p->keys.len : 0, sizeof(uint64_t));
    }
    uint64_t from = p->floor;
    p->floor = to;
    part_note_departure(sm, p, from, to);
    offset_set_pop_front(&p->erased, erased);
    while (p->gaps.len > 0 && ((struct gap *)vec_at(&p->gaps, 0, sizeof(struct gap)))->to <= to) {
        vec_pop_front(&p->gaps, 1, sizeof(struct gap));
    }
    while (p->marks.len > 0 && (p->marks.len > 1 ? mark_at(p, 1)->first : p->end) <= to) {
        vec_pop_front(&p->marks, 1, sizeof(struct mark));
    }
    delays_begin_bulk(p);
    delayed_each(d, p, from) {
        if (d->offset >= to) {
            break;
        }
        delayed_release(sm, d);
    }
    delays_end_bulk(p);
    ids_trim(&p->ids, to);
    small_trim(sm, p);
    part_dirty(sm, p);
    return n;
}

/* How far RETENTION and MAXAGE let the floor rise. */
static uint64_t retention_floor(const struct queue_sm *sm, const struct partition *p)
{
    const struct topic_config *c = &p->topic->config;
    uint64_t floor = p->floor;
    for (size_t i = 0; i < p->marks.len; i++) {
        const struct mark *m = mark_at(p, i);
        bool last = i + 1 == p->marks.len;
        bool big = c->retention_bytes > 0 && !last && p->bytes_total - m->bytes > c->retention_bytes;
        bool old = c->max_age_ms > 0 && sm->age_ms >= add_sat(m->last_ms, c->max_age_ms);
        if (!big && !old) {
            break;
        }
        floor = last ? p->end : mark_at(p, i + 1)->first;
    }
    return floor;
}

static uint64_t part_lowest(const struct partition *p)
{
    const struct delayed *d = delayed_next(p, &(struct delayed_cursor){0});
    uint64_t low = d != NULL && d->offset < p->floor ? d->offset : p->floor;
    list_each(it, (struct list *)&p->positions_all) {
        const struct position *pos = CONTAINER_OF(it, struct position, all);
        if (!list_empty(&pos->pends)) {
            uint64_t first = CONTAINER_OF(pos->pends.next, struct pend, all)->offset;
            low = first < low ? first : low;
        }
    }
    return low;
}

static void age_arm(struct queue_sm *sm, struct partition *p)
{
    uint64_t age = p->topic->config.max_age_ms;
    if (age == 0 || p->marks.len == 0 || p->topic->config.stream) {
        wheel_cancel(&sm->wheel, &p->age.timer);
        return;
    }
    uint64_t old = add_sat(mark_at(p, 0)->last_ms, age), at = add_sat(sm->time_ms, old > sm->age_ms ? old - sm->age_ms : 0);
    if (old < sm->age_ms && sm->cluster_version > CLUSTER_VERSION_FIRST) {
        at -= at < sm->age_ms - old ? at : sm->age_ms - old; /* as it was set when it was still to come */
    }
    if (!timer_armed(&p->age.timer) || p->age.timer.at_ms != at) {
        wheel_set(&sm->wheel, &p->age.timer, at);
    }
}

static void part_settle(struct queue_sm *sm, struct partition *p)
{
    const struct topic_config *c = &p->topic->config;
    if (!c->stream) {
        uint64_t next = part_min_next(p);
        uint64_t to = topic_is_log(p->topic) ? retention_floor(sm, p) : next == UINT64_MAX ? p->floor : next;
        uint64_t again_ms = part_expire(sm, p, to);
        for (uint8_t priority = 1; p->lanes != NULL && !topic_is_log(p->topic) && priority < PRIORITIES; priority++) {
            uint64_t before = p->lanes->floor[priority] > p->floor ? p->lanes->floor[priority] : p->floor;
            p->lanes->floor[priority] = lane_lowest_cursor(p, priority);
            if (p->lanes->floor[priority] > before) {
                part_note_departure(sm, p, before, p->lanes->floor[priority]);
            }
        }
        age_arm(sm, p);
        if (again_ms != UINT64_MAX && (p->floor < to || !timer_armed(&p->age.timer) || again_ms < p->age.timer.at_ms)) {
            wheel_set(&sm->wheel, &p->age.timer, again_ms);
        }
    }
    size_t front; /* erased ones at the front go with it */
    do { /* The floor may jump over a gap that a restore left, and land on another erased message. */
        front = 0;
        while (front < p->erased.len && offset_set_at(&p->erased, front) == p->floor + front) {
            front++;
        }
        part_raise(sm, p, p->floor + front);
    } while (front > 0 && sm->cluster_version >= FEATURE_GAP_ERASED);
    if (p->jobs != NULL) {
        jobs_settle(sm, p);
    }
    uint64_t start = c->stream ? p->floor : part_lowest(p);
    if (start > p->start) {
        p->start = start;
        queue_emit_trimmed(sm, p, start);
    }
    if (p->is_upgraded && !p->has_exact_keys && p->topic->config.ordered && start >= p->upgraded_at) {
        part_use_exact_keys(sm, p);
    }
    if (topic_is_keyed(p->topic) && !p->is_small && p->floor == p->end) {
        p->is_small = true;
        queue_emit_trimmed(sm, p, UINT64_MAX);
    }
}

void parts_settle(struct queue_sm *sm)
{
    while (sm->dirty != NULL || sm->ended_batches.len > 0) {
        if (sm->dirty == NULL) {
            batches_release(sm);
            continue;
        }
        struct partition *p = sm->dirty;
        sm->dirty = p->next_dirty;
        part_settle(sm, p);
        p->dirty = false;
        p->next_dirty = NULL;
    }
}

void part_fini(struct queue_sm *sm, struct partition *p)
{
    p->dirty = true; /* nothing of it is to be looked at any more */
    jobs_free(sm, p);
    delays_free(sm, p);
    list_each_safe(it, &p->positions_all) {
        position_free(sm, CONTAINER_OF(it, struct position, all));
    }
    wheel_cancel(&sm->wheel, &p->age.timer);
    map_fini(&p->positions);
    ids_fini(&p->ids);
    lanes_free(p);
    free(p->small.ptr);
    vec_fini(&p->marks);
    vec_fini(&p->keys);
    offset_set_fini(&p->erased);
    vec_fini(&p->gaps);
    vec_fini(&p->digests);
}

/* An id above the partition's last: the client's, half of it, or the time. */
static bool choose_id(const struct queue_sm *sm, const struct partition *p, const struct publish_item *it, struct stream_id *id)
{
    const struct stream_id last = p->last_id;
    if (it->flags & MESSAGE_ID) {
        *id = it->id;
        return stream_id_cmp(it->id, last) > 0;
    }
    bool half = (it->flags & MESSAGE_ID_AUTO_SEQ) != 0;
    uint64_t ms = half ? it->id.ms : sm->head.wall_ms;
    if (ms > last.ms) {
        *id = (struct stream_id){ms, 0};
        return true;
    }
    if (half && (ms < last.ms || last.seq == UINT64_MAX)) {
        return false;
    }
    *id = last.seq < UINT64_MAX ? (struct stream_id){last.ms, last.seq + 1} : (struct stream_id){last.ms + 1, 0};
    return last.seq < UINT64_MAX || last.ms < UINT64_MAX;
}

/* The lowest floor above which so many are left. Erased messages and gaps are holes alike. */
uint64_t part_floor_of_newest(const struct partition *p, uint64_t most)
{
    uint64_t to = p->floor, left = part_live(p) - most;
    for (size_t i = 0, k = 0;;) {
        const struct gap *g = k < p->gaps.len ? vec_at(&p->gaps, k, sizeof *g) : NULL;
        uint64_t hole = i < p->erased.len ? offset_set_at(&p->erased, i) : UINT64_MAX;
        bool gap = g != NULL && g->from < hole;
        hole = gap ? g->from : hole;
        if (hole - to > left || hole == UINT64_MAX) {
            return to + left;
        }
        left -= hole - to;
        to = gap ? g->to : hole + 1;
        k += gap;
        i += !gap;
    }
}

static void part_append(struct queue_sm *sm, struct partition *p, const struct publish_item *it, struct stream_id id)
{
    /* A short delay only makes its mark younger, so that its record need not stay for all of MAXAGE. */
    bool has_own_age = !p->is_upgraded || it->delay_ms > p->topic->config.max_age_ms / (MARK_SHARE * MARK_SHARE);
    struct message_key key = published_key(p, it);
    mark_add(sm, p, it->body.len, has_own_age ? 0 : it->delay_ms);
    ids_append(&p->ids, p->end, id);
    if (it->priority > 0) {
        lanes_append(sm, p, it->priority, key);
    }
    if (p->topic->config.ordered) {
        *(uint32_t *)vec_push(&p->keys, sizeof(uint32_t)) = it->key_hash;
        if (p->is_upgraded) {
            *(uint64_t *)vec_push(&p->digests, sizeof key.digest) = key.digest;
        }
    }
    if (it->delay_ms > 0) {
        uint64_t due_ms = add_sat(sm->time_ms, it->delay_ms);
        delayed_add(sm, p, &(struct delayed){.offset = p->end, .due_ms = due_ms, .id = id, .key = key, .priority = it->priority, .has_own_age = has_own_age,
                                             .size = published_size(sm, p, it->body.len)});
    } else {
        queue_emit_arrival(sm, p);
    }
    struct queue_appended m = {p->topic->id, p->number, p->end, id, it->flags & (uint8_t)~(MESSAGE_CREATED_TOPIC | MESSAGE_NX | MESSAGE_NONCE), it->body};
    if (!p->is_small || !small_append(sm, p, &m)) {
        queue_emit_appended(sm, &m);
    }
    p->end += MUTANT("Q3") && p->end % 32 == 9 ? 2 : 1;
    p->last_id = id;
    p->entries_added++;
    p->published++;
    if (p->topic->config.stream && !p->topic->notified_is_key) {
        queue_keys_notify(sm, p->topic);
    }
    sm->stats.published++;
    queue_event(sm, QUEUE_EV_PUBLISHED, p->topic, NULL);
    if (topic_is_log(p->topic)) {
        part_dirty(sm, p);
    }
    if (it->trim_maxlen < part_live(p)) {
        part_raise(sm, p, part_floor_of_newest(p, it->trim_maxlen));
    }
}

/* Before FEATURE_KEPT_IDS, a producer's id: the topic, then what the client gave. Its value: partition, offset, id, and any nonce (Q9). */
static struct idem_key dedup_key(const struct publish_item *it, uint8_t key[8 + LIMIT_IDEM_BYTES])
{
    le64_put(key, topic_root(it->topic));
    memcpy(key + 8, it->dedup.ptr, it->dedup.len);
    return (struct idem_key){.id = slice_of(key, 8 + it->dedup.len), .scope.user = it->user};
}

static bool is_duplicate(struct queue_sm *sm, const struct publish_item *it, uint64_t *offset, struct stream_id *id, bool *is_retry)
{
    uint8_t key[8 + LIMIT_IDEM_BYTES];
    if (it->dedup.len == 0 || MUTANT("S55")) {
        return false;
    }
    const struct idem *known = dedup_find_idem(&sm->dedup, dedup_key(it, key));
    if (known == NULL) {
        return false;
    }
    struct reader r = reader_of(idem_reply(known));
    uint32_t partition = reader_u32(&r);
    *offset = reader_u64(&r);
    id->ms = reader_u64(&r);
    id->seq = reader_u64(&r);
    if (partition != it->partition && sm->cluster_version >= FEATURE_PUBLISH_NX) {
        *id = (struct stream_id){DUPLICATE_ELSEWHERE_MS, partition};
    }
    *is_retry = reader_left(&r) > 0 && reader_u64(&r) == it->nonce;
    sm->stats.duplicates++;
    return true;
}

bool queue_is_repeat(const struct queue_sm *sm, const struct publish_item *it)
{
    uint8_t key[8 + LIMIT_IDEM_BYTES];
    return it->dedup.len > 0 && (dedup_find_idem(&sm->dedup, dedup_key(it, key)) != NULL ||
                                 publisher_id_find(sm, topic_live(sm, it->topic), it, &(struct id_lookup){0}, &(uint32_t){0}, &(uint64_t){0}) != PUBLISH_OK);
}

/* Returns PUBLISH_OK unless the message's ID is in use. An ID from before FEATURE_KEPT_IDS keeps the rules of its time. */
static enum publish_status admit_id(struct queue_sm *sm, const struct topic *t, const struct publish_item *it, struct id_lookup *lookup, uint64_t *offset,
                                    struct stream_id *id)
{
    bool is_retry = false;
    if (sm->dedup.n_idems > 0 && is_duplicate(sm, it, offset, id, &is_retry)) {
        return it->flags & MESSAGE_NX && !is_retry ? PUBLISH_ID_IN_USE : PUBLISH_DUPLICATE;
    }
    uint32_t partition = it->partition;
    enum publish_status status = sm->cluster_version >= FEATURE_KEPT_IDS ? publisher_id_find(sm, t, it, lookup, &partition, offset) : PUBLISH_OK;
    if (status == PUBLISH_DUPLICATE && partition != it->partition) {
        *id = (struct stream_id){DUPLICATE_ELSEWHERE_MS, partition};
    }
    sm->stats.duplicates += status != PUBLISH_OK;
    return status;
}

static void remember(struct queue_sm *sm, const struct topic *t, const struct publish_item *it, uint64_t offset, struct stream_id id)
{
    uint8_t key[8 + LIMIT_IDEM_BYTES], value[36];
    le32_put(value, it->partition);
    le64_put(value + 4, offset);
    le64_put(value + 12, id.ms);
    le64_put(value + 20, id.seq);
    le64_put(value + 28, it->nonce);
    struct idem_key name = dedup_key(it, key);
    name.database = (uint8_t)database_of(slice_of(t->name, t->name_len));
    if (dedup_find_idem(&sm->dedup, name) == NULL) {
        dedup_add_idem(&sm->dedup, name, sm->time_ms, deduplication_code(sm, t), slice_of(value, sizeof value - (it->nonce == 0 ? sizeof it->nonce : 0)));
    }
}

/* A delayed message counts at each position that has taken it, and at the partition until all have. */
static bool delays_are_full(const struct queue_sm *sm, const struct partition *p, uint32_t more)
{
    uint64_t most = delays_count(p, false, p->floor);
    if (sm->cluster_version < FEATURE_SHARED_GROUPS || p->topic->config.stream) {
        return bound_reached(sm->opt.bounds, BOUND_DELAYED, most + more);
    }
    /* A position counts only the partition's records and its own pends, so it is mostly clear that none is full. */
    bool may_be_full = (p->n_delayed + sm->n_slabs * PENDS_PER_SLAB + more) / LIMIT_DELAYED_FACTOR >= bound_of(sm->opt.bounds, BOUND_DELAYED);
    for (const struct list *it = p->positions_all.next; may_be_full && it != &p->positions_all; it = it->next) {
        uint32_t delayed = CONTAINER_OF(it, struct position, all)->n_delayed;
        most = delayed > most ? delayed : most;
    }
    return bound_reached(sm->opt.bounds, BOUND_DELAYED, (most + more) / LIMIT_DELAYED_FACTOR);
}

bool part_is_full(const struct queue_sm *sm, const struct partition *p, const struct publish_item *it, uint32_t more)
{
    return (it->delay_ms > 0 && delays_are_full(sm, p, more)) || (it->priority > 0 && bound_reached(sm->opt.bounds, BOUND_ORDERED, lanes_length(p) + more)) ||
           bound_reached(sm->opt.bounds, BOUND_ORDERED, p->keys.len + (p->topic->config.ordered ? more : 0));
}

/* `p` is the item's partition, or NULL if there is none. before: how many of the same entry were taken. Each may begin a chunk. */
static enum publish_status publish_one(struct queue_sm *sm, struct partition *p, const struct publish_item *it, uint32_t before, struct id_lookup *lookup,
                                       uint64_t *offset, struct stream_id *id)
{
    if (p == NULL) {
        return PUBLISH_NO_TOPIC;
    }
    struct topic *t = p->topic;
    if (it->priority > 0 && t->config.stream) {
        return PUBLISH_NO_PRIORITIES;
    }
    if (it->flags & MESSAGE_CHECK) {
        return publisher_id_check(sm, p, it, lookup);
    }
    enum publish_status of_id = it->dedup.len > 0 ? admit_id(sm, t, it, lookup, offset, id) : PUBLISH_OK;
    if (of_id != PUBLISH_OK) {
        return of_id;
    }
    if (it->guard.len > 0 && queue_fenced(sm, it, offset)) {
        return PUBLISH_FENCED;
    }
    enum publish_status of_job = it->job.len > 0 ? job_admit(sm, p, it, offset) : PUBLISH_OK;
    if (of_job != PUBLISH_OK) {
        return of_job;
    }
    if (part_is_full(sm, p, it, 0)) {
        return PUBLISH_LIMIT;
    }
    if (budget_refuses_message(sm, p, it) && !budget_exempts_message(sm, p, it)) {
        return PUBLISH_NO_MEMORY;
    }
    /* Commands, scripts and transactions have been admitted as a whole (replicated/engine/disk_admission.h). */
    uint8_t disk_level = sm->levels.disk[t->database];
    if (disk_level != LEVEL_AMPLE && (sm->replies == NULL || sm->part == PART_ALONE) && !sm->in_command && !budget_exempts_message(sm, p, it)) {
        return disk_level == LEVEL_SCARCE ? PUBLISH_NO_CHUNKS : PUBLISH_NO_DISK;
    }
    if (sm->opt.full != NULL && sm->opt.full(sm->opt.assigned_arg, before)) {
        return PUBLISH_FULL;
    }
    if (queue_keys_refused(sm, t)) {
        return PUBLISH_IS_STRING;
    }
    if (!choose_id(sm, p, it, id)) {
        return PUBLISH_SMALL_ID;
    }
    /* A script of an older cluster version may send a body that its release could not store. That release aborted here,
     * so this check must come last: the other refusals are part of logs that it has applied. */
    if (it->body.len > version_limits(sm->cluster_version)->message_body_bytes) {
        return PUBLISH_TOO_LARGE;
    }
    queue_snap_touch(sm, p);
    *offset = p->end;
    if (MUTANT("Q1") && p->end % 16 == 7 && it->key_hash % 2 == 0) {
        return PUBLISH_OK;
    }
    part_append(sm, p, it, *id);
    if (it->job.len > 0) {
        job_track(sm, p, it, *offset);
    }
    if (it->dedup.len > 0 && sm->cluster_version >= FEATURE_KEPT_IDS) {
        publisher_id_add(sm, t, it, lookup, *offset);
    } else if (it->dedup.len > 0) {
        remember(sm, t, it, *offset, *id);
    }
    return PUBLISH_OK;
}

bool queue_parse_item(const struct queue_sm *sm, struct reader *r, struct publish_item *it)
{
    return queue_get_item(r, it) && (it->user == 0 || sm->cluster_version >= FEATURE_SCOPED_IDS) &&
           (!(it->flags & MESSAGE_CREATED_TOPIC) || sm->cluster_version >= FEATURE_TENANTS) &&
           (!(it->flags & MESSAGE_NX) || sm->cluster_version >= FEATURE_PUBLISH_NX) &&
           (!(it->flags & (MESSAGE_NONCE | MESSAGE_CHECK)) || (sm->cluster_version >= FEATURE_KEPT_IDS && it->dedup.len > 0)) &&
           (it->priority == 0 || sm->cluster_version >= FEATURE_SHARED_GROUPS) &&
           (it->job.len == 0 || (sm->cluster_version >= FEATURE_OUTCOMES && job_options_get(it->job, &(struct job_options){0})));
}

void queue_op_publish(struct queue_sm *sm, struct reader *r)
{
    struct publish_item it;
    uint32_t n = reader_u32(r);
    struct reader whole = *r;
    for (uint32_t i = 0; i < n && r->ok; i++) {
        r->ok = queue_skip_plain_item(r) ? r->ok : queue_parse_item(sm, r, &it);
    }
    if (!reader_done(r)) {
        return;
    }
    struct buf *out = queue_reply(sm, QUEUE_DONE);
    buf_put_u32(out, n);
    uint32_t taken = 0;
    struct partition *p = NULL;
    struct id_lookup lookup = {0};
    publisher_ids_sweep(sm);
    for (uint32_t i = 0; i < n; i++) {
        struct publish_row row = {0};
        queue_get_item(&whole, &it);
        if (p == NULL || p->topic->id != it.topic || p->number != it.partition) {
            struct topic *t = topic_live(sm, it.topic);
            p = t != NULL ? topic_part(t, it.partition) : NULL;
        }
        row.status = (uint8_t)publish_one(sm, p, &it, taken, &lookup, &row.offset, &row.id);
        taken += row.status == PUBLISH_OK;
        if (it.guard.len > 0 && (row.status == PUBLISH_OK || row.status == PUBLISH_DUPLICATE || row.status == PUBLISH_MERGED) && queue_fence_is_unconfirmed(sm, &it)) {
            row.status |= PUBLISH_UNCONFIRMED;
        }
        publish_row_put(out, &row);
    }
}
