/* Restoring the queue state machine from a snapshot's records; queue_snapshot_load.c has those of partitions by the newest rules. What is malformed is refused whole and never asserts: every number
 * is checked against the invariants before anything relies on it. */
#include "nodes/queue_node/machine/queue_claim_size.h"
#include "nodes/queue_node/machine/queue_jobs.h"
#include "nodes/queue_node/machine/queue_snapshot.h"
#include "nodes/legacy/replay/snapshots/v1.h"
#include "utils/alloc.h"

static bool load_head(struct queue_sm *sm, struct reader *r)
{
    uint64_t *const fields[] = {&sm->index, &sm->term, &sm->time_ms, &sm->age_ms, &sm->digest, &sm->next_serial};
    for (size_t i = 0; i < sizeof fields / sizeof fields[0]; i++) {
        *fields[i] = reader_u64(r);
    }
    uint64_t *counts[QUEUE_COUNTERS];
    queue_counters(&sm->stats, counts);
    for (size_t i = 0; i < QUEUE_COUNTERS; i++) {
        *counts[i] = reader_u64(r);
    }
    uint32_t n = reader_u32(r);
    for (uint32_t i = 0; i < n && r->ok; i++) {
        struct dropped *d = vec_push(&sm->dropped, sizeof *d);
        d->topic = reader_u64(r);
        d->time_ms = reader_u64(r);
        r->ok = r->ok && d->time_ms <= sm->time_ms;
    }
    sm->dropped_end = reader_left(r) > 0 ? reader_u64(r) : 0;
    wheel_init(&sm->wheel, sm->time_ms);
    return reader_done(r);
}

static bool load_topic(struct queue_sm *sm, struct reader *r)
{
    struct queue_open o;
    if (!queue_get_open(r, &o) || o.n_parts != 0 || topic_find_root(sm, o.topic) != NULL) {
        return false;
    }
    struct topic *t = topic_new(sm, o.topic, o.name, o.version);
    t->config = o.config;
    t->first_offset = o.first_offset;
    if (t->config.stream) {
        stream_add(sm, t);
    }
    return true;
}

/* The first from the floor or before it, ascending, wall time too. */
bool load_mark(struct partition *p, struct reader *r)
{
    const struct mark *before = p->marks.len > 0 ? vec_last(&p->marks, sizeof *before) : NULL;
    struct mark m = {.first = reader_u64(r)};
    m.bytes = reader_u64(r);
    m.first_ms = reader_u64(r);
    m.last_ms = reader_u64(r);
    m.size = m.bytes & MARK_HAS_SIZE ? reader_u16(r) : 0;
    m.bytes &= ~MARK_HAS_SIZE;
    bool follows = before == NULL ? m.first <= p->floor : m.first > before->first && m.first > p->floor && m.bytes >= before->bytes && (m.first_ms >= before->last_ms || p->is_upgraded);
    if (!r->ok || !follows || m.first >= p->end || m.bytes > p->bytes_total || m.first_ms > m.last_ms) {
        return false;
    }
    *(struct mark *)vec_push(&p->marks, sizeof m) = m;
    return true;
}

bool marks_whole(const struct partition *p)
{
    return (p->marks.len > 0) == (p->end > p->floor);
}

bool part_is_consistent(const struct partition *p)
{
    uint64_t first, end = ids_covered(&p->ids, &first);
    bool ids_fit = end == 0 || (end <= p->end && stream_id_cmp(ids_get(&p->ids, &(struct id_cursor){0}, end - 1), p->last_id) <= 0);
    return ids_fit && (!p->topic->config.stream || p->start == p->floor);
}

/* A key's pends: all but the one that is not BLOCKED wait for that one. */
static bool load_key(struct queue_sm *sm, struct pend *r, uint8_t state)
{
    if (r->key == 0 || state == PEND_DEAD || MUTANT("Q4")) {
        return state != PEND_BLOCKED;
    }
    struct key_chain *ch = chain_get(sm, r->pos, pend_key(r));
    bool first = list_empty(&ch->pends), only = ch->active == NULL;
    chain_insert(ch, r);
    bool needs_active = CONTAINER_OF(ch->pends.next, struct pend, in_chain)->offset < r->pos->next || r->pos->part->lanes == NULL;
    if (state == PEND_BLOCKED) {
        sm->restore->leaderless += first && needs_active;
        return true;
    }
    sm->restore->leaderless -= only && !first && needs_active;
    ch->active = only ? r : ch->active;
    return only;
}

bool load_state(struct queue_sm *sm, struct pend *r, uint8_t state, struct consumer *c, struct reader *in)
{
    if (!load_key(sm, r, state)) {
        return false;
    }
    if (state == PEND_IN_FLIGHT) {
        pend_set_in_flight(sm, r, c, reader_u64(in));
    } else if (state == PEND_AVAILABLE) {
        pend_set_available(r);
    } else if (state == PEND_WAITING) {
        pend_set_waiting(sm, r);
    } else if (state == PEND_BLOCKED) {
        pend_set_blocked(r);
    } else {
        uint64_t wall_ms = reader_u64(in);
        slice_t reason = reader_bytes(in);
        pend_set_dead(sm, r, wall_ms, queue_truncate_reason(reason, LIMIT_NACK_REASON_BYTES));
    }
    return in->ok;
}

static bool by_serial(const struct list *a, const struct list *b)
{
    return CONTAINER_OF(a, struct partition, all)->serial < CONTAINER_OF(b, struct partition, all)->serial;
}

static bool load_end(struct queue_sm *sm, struct reader *r)
{
    struct queue_restore *re = sm->restore;
    uint64_t count = reader_u64(r);
    re->done = reader_done(r) && count == re->count && re->positions_left == 0 && queue_load_end_partition(sm) && stream_bytes_are_correct(sm) && jobs_load_end(sm);
    streams_measure(sm, sm->key_memory);
    if (re->unsorted) {
        list_sort(&sm->partitions, by_serial);
    }
    return re->done;
}

static bool load_any(void *arg, uint8_t kind, slice_t body)
{
    struct queue_sm *sm = arg;
    struct reader r = reader_of(body);
    if (sm->restore->done || (kind == QREC_HEAD) == sm->restore->head) {
        return false;
    }
    switch (kind) {
    case QREC_HEAD: sm->restore->head = true; return load_head(sm, &r);
    case QREC_TOPIC: return load_topic(sm, &r);
    case QREC_END: return load_end(sm, &r);
    case QREC_PARTITION:
    case QREC_POSITION:
    case QREC_FENCES: return queue_load_complete(sm) && queue_v1_load_record(sm, kind, &r);
    default: return kind > QREC_FENCES ? queue_load_record(sm, kind, &r) : dedup_restore(&sm->dedup, (uint8_t)(kind - QREC_ORIGIN), body, sm->time_ms);
    }
}

bool queue_sm_restore_piece(struct queue_sm *sm, slice_t piece)
{
    if (sm->restore == NULL) {
        syn_assert(sm->index == 0 && list_empty(&sm->topics_all));
        sm->restore = xcalloc(1, sizeof *sm->restore);
    }
    return record_reader_feed(&sm->restore->in, piece, load_any, sm);
}

void queue_restore_drop(struct queue_sm *sm)
{
    if (sm->restore != NULL) {
        record_reader_fini(&sm->restore->in);
        buf_fini(&sm->restore->owner);
        free(sm->restore);
        sm->restore = NULL;
    }
}

bool queue_sm_restore_end(struct queue_sm *sm)
{
    const struct queue_restore *re = sm->restore;
    bool ok = re != NULL && re->done && record_reader_done(&re->in);
    queue_restore_drop(sm);
    return ok;
}

bool queue_sm_is_ahead(const struct queue_sm *sm, uint64_t index, uint64_t log_ms)
{
    return sm->index > index || sm->time_ms > log_ms;
}
