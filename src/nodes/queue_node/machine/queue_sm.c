/* The queue state machine's front: life, log time, dispatch of applied operations, replies, digest. See queue_sm.h, docs/internals/queue.md.
 *
 * Invariants: K12 nothing here depends on a clock, an address, a hash key or a table's order; every request is answered at most once
 * (R15) except a CLAIM that found nothing, which is not remembered; what is due is done with the TICK that the leader puts behind what came
 * before it (under CLUSTER_VERSION_FIRST before every entry). */
#include "nodes/queue_node/machine/queue_internal.h"
#include "nodes/queue_node/machine/queue_outcomes.h"
#include "nodes/queue_node/machine/queue_budget.h"
#include "nodes/queue_node/machine/queue_control.h"
#include "nodes/queue_node/machine/queue_fence.h"
#include "nodes/queue_node/machine/queue_publisher_ids.h"

#include "utils/array.h"
#include "utils/hash.h"

void queue_out_clear(struct queue_out *o)
{
    buf_clear(&o->replies);
    buf_clear(&o->names);
    buf_clear(&o->keys);
    o->n_results = o->n_appended = o->n_trimmed = o->n_woken = o->n_departed = o->n_events = 0;
    o->wakes_paused = false;
}

void queue_out_fini(struct queue_out *o)
{
    buf_fini(&o->replies);
    buf_fini(&o->keys);
    free(o->results);
    free(o->appended);
    free(o->trimmed);
    free(o->woken);
    free(o->departed);
    free(o->events);
    buf_fini(&o->names);
    *o = (struct queue_out){0};
}

void queue_emit_event(struct queue_sm *sm, enum queue_event_kind kind, const struct topic *t, const struct position *pos)
{
    struct queue_out *o = sm->out;
    slice_t group = pos != NULL ? position_name(pos) : SLICE_NONE;
    struct queue_event *last = o->n_events > 0 ? &o->events[o->n_events - 1] : NULL;
    if (last != NULL && last->kind == kind && last->topic == t->id && slice_eq(slice_of(o->names.ptr + last->group_off, last->group_len), group)) {
        last->count++;
        return;
    }
    struct queue_event *e = array_push(o->events, o->n_events, o->cap_events);
    *e = (struct queue_event){.kind = kind, .topic = t->id, .count = 1, .topic_off = o->names.len, .topic_len = t->name_len, .group_off = o->names.len + t->name_len, .group_len = group.len};
    buf_append_slice(&o->names, topic_name(t));
    buf_append_slice(&o->names, group);
}

void queue_emit_appended(struct queue_sm *sm, const struct queue_appended *m)
{
    struct queue_out *o = sm->out;
    *array_push(o->appended, o->n_appended, o->cap_appended) = *m;
}

void queue_emit_trimmed(struct queue_sm *sm, const struct partition *p, uint64_t start)
{
    struct queue_out *o = sm->out;
    *array_push(o->trimmed, o->n_trimmed, o->cap_trimmed) = (struct queue_trimmed){p->topic->id, p->number, start};
}

void queue_emit_woken(struct queue_sm *sm, struct partition *p)
{
    sm->out->wakes_paused = true;
    queue_emit_arrival(sm, p);
}

void queue_emit_arrival(struct queue_sm *sm, struct partition *p)
{
    struct queue_out *o = sm->out;
    if (p->woken_index == sm->index) {
        return;
    }
    p->woken_index = sm->index;
    *array_push(o->woken, o->n_woken, o->cap_woken) = (struct queue_woken){p->topic->id, p->number};
}

struct queue_sm *queue_sm_new(const struct queue_sm_options *o)
{
    struct queue_sm *sm = xcalloc(1, sizeof *sm);
    sm->opt = *o;
    sm->opt.bounds = bounds_or_default(o->bounds);
    sm->cluster_version = CLUSTER_VERSION_FIRST;
    map_init(&sm->topics);
    map_init(&sm->names);
    list_init(&sm->topics_all);
    list_init(&sm->partitions);
    map_init(&sm->streams_by_name);
    list_init(&sm->streams);
    list_init(&sm->ceilings);
    dedup_init(&sm->dedup, o->hash_key, o->dedup_ms, o->dedup_count);
    sm->dedup.codes_are_divisors = true;
    sm->dedup.usage = o->usage;
    sm->dedup.bounds = sm->opt.bounds;
    queue_snapshot_init(sm);
    queue_sizes_init(sm);
    queue_fences_init(sm);
    jobs_init(sm);
    publisher_ids_init(sm);
    wheel_init(&sm->wheel, 0);
    list_init(&sm->overdue[DEADLINE_FIXED]);
    list_init(&sm->overdue[DEADLINE_RENEWABLE]);
    sm->next_serial = 1;
    return sm;
}

void queue_sm_free(struct queue_sm *sm)
{
    if (sm == NULL) {
        return;
    }
    queue_sm_snapshot_abort(sm);
    queue_restore_drop(sm);
    list_each_safe(it, &sm->topics_all) {
        topic_free(sm, CONTAINER_OF(it, struct topic, all));
    }
    rows_clear(&sm->batches); /* A snapshot that was refused may have left some. */
    rows_clear(&sm->open_batches);
    map_fini(&sm->topics);
    map_fini(&sm->streams_by_name);
    map_fini(&sm->names);
    queue_sizes_fini(sm);
    vec_fini(&sm->dropped);
    small_free_spilled(sm);
    queue_fences_fini(sm);
    publisher_ids_fini(sm);
    dedup_fini(&sm->dedup);
    while (sm->slabs != NULL) {
        struct pend_slab *next = sm->slabs->next;
        free(sm->slabs);
        sm->slabs = next;
    }
    while (sm->free_chains != NULL) {
        struct key_chain *next = sm->free_chains->next_free;
        free(sm->free_chains);
        sm->free_chains = next;
    }
    free(sm->due);
    free(sm);
}

static struct queue_result *add_result(struct queue_sm *sm)
{
    struct queue_out *o = sm->out;
    struct queue_result *r = array_push(o->results, o->n_results, o->cap_results);
    *r = (struct queue_result){.req = sm->head.req, .kind = sm->head.kind, .reply_off = o->replies.len};
    return r;
}

struct buf *queue_reply(struct queue_sm *sm, enum queue_code code)
{
    add_result(sm);
    buf_put_u8(&sm->out->replies, (uint8_t)code);
    return &sm->out->replies;
}

void queue_reply_u64(struct queue_sm *sm, enum queue_code code, uint64_t value)
{
    buf_put_u64(queue_reply(sm, code), value);
}

void queue_reply_limit(struct queue_sm *sm, const char *which)
{
    buf_append_str(queue_reply(sm, QUEUE_LIMIT), which);
}

/* The operation has left one result: into the digest and the memory of answers; nobody asked for that of origin 0. */
static void reply_end(struct queue_sm *sm, uint32_t results)
{
    struct queue_out *o = sm->out;
    syn_assert(o->n_results == results + 1);
    struct queue_result *r = &o->results[results];
    r->reply_len = o->replies.len - r->reply_off;
    slice_t reply = slice_of(o->replies.ptr + r->reply_off, r->reply_len);
    sm->digest = hash_u64(sm->digest ^ hash_bytes(sm->head.kind, reply));
    if (r->req.origin == 0) {
        if (sm->replies != NULL) {
            buf_append_slice(sm->replies, reply);
        }
        o->replies.len = r->reply_off;
        o->n_results--;
    } else if (!r->again) {
        dedup_add(&sm->dedup, r->req, sm->time_ms, 0, reply);
    }
}

/* Answered before: the same answer again, or nothing at all when its origin has all answers up to here. */
static bool known(struct queue_sm *sm, struct reader body)
{
    if (sm->head.req.origin == 0) {
        return false;
    }
    const struct record *rec = dedup_find(&sm->dedup, sm->head.req);
    if (rec == NULL) {
        return dedup_too_old(&sm->dedup, sm->head.req);
    }
    struct queue_result *r = add_result(sm);
    if (sm->head.kind == QUEUE_OP_CLAIM || sm->head.kind == QUEUE_OP_TAKE) {
        struct reader whole = body;
        struct queue_claim claim;
        r->sized = sm->head.kind == QUEUE_OP_CLAIM && queue_get_claim(&whole, sm->cluster_version, &claim) && claim.max_bytes > 0;
        r->topic = reader_u64(&body);
    }
    r->reply_len = rec->len;
    buf_append_slice(&sm->out->replies, slice_of(rec->reply, rec->len));
    return true;
}

static void op_tick(struct queue_sm *sm, struct reader *r)
{
    uint64_t horizon_ms = horizon_read(r, sm->cluster_version >= FEATURE_BOUNDED_PAUSES, sm->time_ms);
    if (!reader_done(r)) {
        return;
    }
    if (sm->cluster_version > CLUSTER_VERSION_FIRST) {
        queue_end_due(sm, horizon_ms, LIMIT_DUE_PER_ENTRY);
        streams_free_flushed(sm);
        publisher_ids_sweep(sm);
    }
    queue_reply(sm, QUEUE_DONE);
}

/* Each decodes all of its operation before it changes anything, and leaves exactly one result, or none if it is malformed. */
void queue_dispatch(struct queue_sm *sm, struct reader *r)
{
    static void (*const ops[QUEUE_OP_MAX])(struct queue_sm *, struct reader *) = {
        [QUEUE_OP_OPEN] = queue_op_open,       [QUEUE_OP_DROP] = queue_op_drop,     [QUEUE_OP_PUBLISH] = queue_op_publish,
        [QUEUE_OP_CLAIM] = queue_op_claim,     [QUEUE_OP_SETTLE] = queue_op_settle, [QUEUE_OP_RELEASE] = queue_op_release,
        [QUEUE_OP_TICK] = op_tick,             [QUEUE_OP_GROUP] = queue_op_group,   [QUEUE_OP_SEEK] = queue_op_seek,
        [QUEUE_OP_REDRIVE] = queue_op_redrive, [QUEUE_OP_TRIM] = queue_op_trim,     [QUEUE_OP_ERASE] = queue_op_erase,
        [QUEUE_OP_SET_ID] = queue_op_set_id,   [QUEUE_OP_TAKE] = queue_op_take,
        [QUEUE_OP_AGAIN] = queue_op_again,
        [QUEUE_OP_RESET_FENCE] = queue_op_reset_fence,
        [QUEUE_OP_MANAGE_STREAM] = queue_op_manage_stream,
        [QUEUE_OP_PURGE] = queue_op_purge,
        [QUEUE_OP_CONTROL] = queue_op_control,
        [QUEUE_OP_MEMORY] = queue_op_memory,
        [QUEUE_OP_RAISE_FENCE] = queue_op_raise_fence,
        [QUEUE_OP_EVICT] = queue_op_evict,
    };
    uint32_t results = sm->out->n_results;
    ops[sm->head.kind](sm, r);
    sm->departure = 0;
    if (sm->out->n_results > results) {
        reply_end(sm, results);
    } else {
        sm->stats.refused_malformed++;
    }
}

static void advance_time(struct queue_sm *sm, uint64_t time_ms, uint64_t wall_ms)
{
    bool doors = sm->cluster_version == CLUSTER_VERSION_FIRST || MUTANT("Q12_AGE");
    uint64_t ran = add_sat(sm->age_ms, doors && sm->age_ms == 0 ? 0 : time_ms - sm->time_ms);
    sm->time_ms = time_ms;
    sm->age_ms = doors && wall_ms > ran ? wall_ms : ran;
}

void queue_sm_set_version(struct queue_sm *sm, uint32_t cluster_version)
{
    sm->cluster_version = cluster_version;
    sm->dedup.spares_quiet_origins = cluster_version >= FEATURE_LATE_REQUESTS;
    sm->dedup.separates_databases = cluster_version >= FEATURE_TENANTS;
}

void queue_sm_set_wall(struct queue_sm *sm, uint64_t wall_ms)
{
    sm->wall_ms_max = wall_ms;
}

void queue_apply_begin(struct queue_sm *sm, uint64_t index, uint64_t term, uint64_t time_ms, uint64_t wall_ms, slice_t op, struct queue_out *out)
{
    syn_assert(index >= sm->index && time_ms >= sm->time_ms); /* the same one: scripts in one entry may call several */
    sm->index = index;
    sm->term = term;
    sm->out = out;
    small_free_spilled(sm);
    sm->digest = hash_u64(sm->digest ^ hash_bytes(index, op));
    advance_time(sm, time_ms, wall_ms);
    if (sm->cluster_version == CLUSTER_VERSION_FIRST) {
        queue_end_due(sm, time_ms, UINT32_MAX);
    } else {
        wheel_pass(&sm->wheel, time_ms);
    }
}

void queue_head_apply(struct queue_sm *sm, const struct queue_head *h)
{
    sm->head = *h;
    sm->head.wall_ms = sm->wall_ms_max != 0 && h->wall_ms > sm->wall_ms_max ? sm->wall_ms_max : h->wall_ms;
}

void queue_apply_end(struct queue_sm *sm)
{
    parts_settle(sm);
    sm->out = NULL;
}

bool queue_knows_op(const struct queue_sm *sm, enum queue_op_kind kind)
{
    static const uint8_t FIRST_VERSION[QUEUE_OP_MAX] = {
        [QUEUE_OP_AGAIN] = FEATURE_REDELIVERY, [QUEUE_OP_RESET_FENCE] = FEATURE_RESET_FENCE, [QUEUE_OP_PURGE] = FEATURE_ENGINE,
        [QUEUE_OP_CONTROL] = FEATURE_QUEUE_CONTROL, [QUEUE_OP_MEMORY] = FEATURE_QUEUE_CONTROL,
        [QUEUE_OP_RAISE_FENCE] = FEATURE_TOPIC_FENCES, [QUEUE_OP_EVICT] = FEATURE_OUTCOMES};
    return kind == QUEUE_OP_MANAGE_STREAM ? sm->key_streams : sm->cluster_version >= FIRST_VERSION[kind];
}

void queue_sm_apply(struct queue_sm *sm, uint64_t index, uint64_t term, uint64_t time_ms, slice_t op, struct queue_out *out)
{
    struct reader r = reader_of(op);
    struct queue_head h = {0};
    bool ok = queue_get_head(&r, &h) && queue_knows_op(sm, h.kind);
    queue_head_apply(sm, &h);
    queue_apply_begin(sm, index, term, time_ms, ok ? sm->head.wall_ms : 0, op, out);
    if (ok) {
        dedup_advance(&sm->dedup, sm->head.req, sm->head.low, time_ms);
        if (!known(sm, r)) {
            queue_dispatch(sm, &r);
            parts_settle(sm);
        }
    } else {
        sm->stats.refused_malformed++;
    }
    sm->out = NULL;
}

bool queue_sm_answered(const struct queue_sm *sm, struct request_id req)
{
    return dedup_find((struct dedup *)(uintptr_t)&sm->dedup, req) != NULL;
}

bool queue_sm_has_pending(const struct queue_sm *sm)
{
    return sm->stats.in_flight > 0;
}

void queue_sm_reset_digest(struct queue_sm *sm)
{
    sm->digest = 0;
}

uint64_t queue_sm_digest(const struct queue_sm *sm)
{
    return sm->digest;
}
