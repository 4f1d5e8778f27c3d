/* Implements queue_jobs.h. */
#include "nodes/queue_node/machine/queue_jobs.h"

#include "nodes/queue_node/machine/queue_batches.h"
#include "nodes/queue_node/machine/queue_budget.h"
#include "nodes/queue_node/machine/queue_claim_size.h"
#include "nodes/queue_node/machine/queue_delayed.h"
#include "nodes/queue_node/machine/queue_outcomes.h"
#include "nodes/queue_node/machine/queue_priority.h"
#include "nodes/queue_node/machine/queue_retries.h"
#include "nodes/queue_node/machine/queue_unique.h"
#include "utils/array.h"
#include "utils/compare.h"
#include "utils/number.h"

#include <inttypes.h>
#include <stdio.h>
#include "utils/mutant.h"

struct departure {
    uint64_t from, to;
    enum job_state outcome;
};

/* --- Tables */

const struct row_table *job_table(const struct partition *p, enum job_table which)
{
    static const struct row_table EMPTY = {0};
    return p->jobs != NULL ? &p->jobs->tables[which] : &EMPTY;
}

struct row_table *job_table_for_change(struct queue_sm *sm, struct partition *p, enum job_table which)
{
    static const uint32_t ROW_BYTES[JOB_STORED_TABLES] = {sizeof(struct request_run), sizeof(struct outcome_row),
                                                          sizeof(struct offset_run), sizeof(struct outcome_cursors),
                                                          sizeof(struct unique_row)};
    if (p->jobs == NULL) {
        p->jobs = xcalloc(1, sizeof *p->jobs);
        p->jobs->part = p;
        p->jobs->expiry.kind = QDUE_OUTCOMES;
        timer_init(&p->jobs->expiry.timer);
        list_push_back(&sm->jobs, &p->jobs->link);
        for (unsigned i = 0; i < JOB_TABLES; i++) {
            p->jobs->tables[i] =
                (struct row_table){.store = i < JOB_STORED_TABLES ? &sm->rows : NULL,
                                   .name = {topic_root(p->topic->id), p->number, (uint8_t)i},
                                   .row_bytes = i < JOB_STORED_TABLES ? ROW_BYTES[i] : sizeof(struct index_row)};
        }
    }
    return &p->jobs->tables[which];
}

static void emit_departure(struct queue_sm *sm, const struct partition *p, uint64_t from, uint64_t to)
{
    enum { MERGED_MAX = 16 };
    struct queue_out *out = sm->out;
    if (!out->want_departures) {
        return;
    }
    for (uint32_t back = 1; back <= out->n_departed && back <= MERGED_MAX; back++) {
        struct queue_departed *d = &out->departed[out->n_departed - back];
        if (d->topic == p->topic->id && d->partition == p->number) {
            *d = (struct queue_departed){d->topic, d->partition, min_u64(d->from, from), max_u64(d->to, to)};
            return;
        }
    }
    *array_push(out->departed, out->n_departed, out->cap_departed) =
        (struct queue_departed){p->topic->id, p->number, from, to};
}

void jobs_free(struct queue_sm *sm, struct partition *p)
{
    struct part_jobs *jobs = p->jobs;
    if (sm->out != NULL) {
        emit_departure(sm, p, 0, UINT64_MAX);
    }
    if (jobs == NULL) {
        return;
    }
    if (sm->out != NULL) {
        rows_each (struct request_run, run, &jobs->tables[JOB_REQUESTS]) {
            batch_count(sm, run->batch, run->end - run->first, false);
        }
    }
    batches_remove_all(sm, p);
    outcomes_remove_all(sm, p);
    for (unsigned i = 0; i < JOB_TABLES; i++) {
        rows_clear(&jobs->tables[i]);
    }
    vec_fini(&jobs->departures);
    list_remove(&jobs->link);
    free(jobs);
    p->jobs = NULL;
}

uint64_t jobs_bytes(const struct partition *p)
{
    enum { OVERHEAD = 8, INDEXED = sizeof(struct index_row) + OVERHEAD };
    if (p->jobs == NULL) {
        return 0;
    }
    const struct row_table *tables = p->jobs->tables;
    return sizeof *p->jobs + tables[JOB_REQUESTS].count * (sizeof(struct request_run) + OVERHEAD) +
           tables[JOB_UNIQUES].count * (sizeof(struct unique_row) + INDEXED) +
           tables[JOB_BATCH_BY_OFFSET].count * (sizeof(struct batch_row) + 2 * (size_t)INDEXED);
}

/* --- Requests */

const struct request_run *job_request(const struct partition *p, uint64_t offset)
{
    const struct request_run *run = rows_up_to(job_table(p, JOB_REQUESTS), offset);
    return run != NULL && offset < run->end ? run : NULL;
}

/* Returns the first request that has a message in [from, to), or NULL. */
static const struct request_run *first_request(const struct partition *p, uint64_t from, uint64_t to)
{
    const struct request_run *run = job_request(p, from);
    run = run != NULL ? run : rows_from(job_table(p, JOB_REQUESTS), from);
    return run != NULL && from < to && run->first < to ? run : NULL;
}

/* Adds the request of one message, unless it asks for nothing. */
static void add_request(struct queue_sm *sm, struct partition *p, struct request_run run)
{
    if (run.outcome_ms == 0 && run.batch == 0) {
        return;
    }
    struct row_table *requests = job_table_for_change(sm, p, JOB_REQUESTS);
    const struct request_run *before = rows_up_to(requests, run.first);
    if (before != NULL && before->end == run.first && before->outcome_ms == run.outcome_ms &&
        before->group == run.group && before->batch == run.batch) {
        ((struct request_run *)rows_change(requests, before->first))->end = run.end;
    } else {
        rows_add(requests, &run);
    }
}

/* Takes the messages in [from, to) out of their run. */
static void remove_requests(struct partition *p, struct request_run run, uint64_t from, uint64_t to)
{
    struct row_table *requests = &p->jobs->tables[JOB_REQUESTS];
    if (from == run.first && to == run.end) {
        rows_remove(requests, run.first);
    } else if (from == run.first) {
        ((struct request_run *)rows_change(requests, run.first))->first = to;
    } else {
        ((struct request_run *)rows_change(requests, run.first))->end = from;
        run.first = to;
        if (run.first < run.end) {
            rows_add(requests, &run);
        }
    }
}

enum publish_status job_admit(struct queue_sm *sm, struct partition *p, const struct publish_item *it, uint64_t *offset)
{
    struct job_options o;
    job_options_get(it->job, &o);
    enum publish_status status = batches_admit(sm, p->topic, it, NULL);
    if (status != PUBLISH_OK || o.unique.key == 0 || !unique_find(sm, p, o.unique, offset)) {
        return status;
    }
    if (o.outcome_ms > 0 && job_request(p, *offset) == NULL && outcome_state(p, *offset, 0) == JOB_FINISHED &&
        job_is_unfinished(sm, p, o.group, *offset)) {
        queue_snap_touch(sm, p);
        add_request(sm, p, (struct request_run){*offset, *offset + 1, o.outcome_ms, o.group, 0});
    }
    return PUBLISH_MERGED;
}

void job_track(struct queue_sm *sm, struct partition *p, const struct publish_item *it, uint64_t offset)
{
    struct job_options o;
    job_options_get(it->job, &o);
    add_request(sm, p, (struct request_run){offset, offset + 1, o.outcome_ms, o.group, batch_join(sm, p, it, &o)});
    if (o.after.key != 0) {
        batch_open(sm, p, it, &o, offset);
    }
    if (o.unique.key != 0) {
        unique_add(sm, p, o.unique, offset);
    }
}

/* --- Which consumer group counts */

const struct position *position_by_digest(const struct partition *p, uint64_t group)
{
    if (p->last_named != NULL && p->last_named->name_digest == group) {
        return p->last_named;
    }
    for (const struct list *it = p->positions_all.next; group != 0 && it != &p->positions_all; it = it->next) {
        if (CONTAINER_OF(it, struct position, all)->name_digest == group) {
            return ((struct partition *)p)->last_named = CONTAINER_OF(it, struct position, all);
        }
    }
    return NULL;
}

/* Returns the request of a pend's message if the pend's consumer group decides it, or NULL. */
static const struct request_run *request_of_pend(const struct pend *r)
{
    const struct request_run *run = job_request(r->pos->part, r->offset);
    return run != NULL && (run->group == 0 || run->group == r->pos->name_digest || MUTANT("Q21_GROUP")) ? run : NULL;
}

bool position_has_unfinished(const struct position *pos, uint64_t offset)
{
    return pend_find(pos, offset) != NULL || (!part_deleted(pos->part, offset) && !position_has_taken(pos, offset)) ||
           (pos->n_deferred > 0 && delayed_has_slot(part_delayed(pos->part, offset), pos->slot));
}

bool job_is_unfinished(const struct queue_sm *sm, const struct partition *p, uint64_t group, uint64_t offset)
{
    const struct position *named = position_by_digest(p, group);
    if (named != NULL) {
        return position_has_unfinished(named, offset);
    }
    if (group != 0 || p->n_positions == 0) { /* A consumer group that is created later would receive it. */
        return !queue_sm_deleted(sm, p->topic->id, p->number, offset);
    }
    list_each (it, &p->positions_all) {
        if (position_has_unfinished(CONTAINER_OF(it, struct position, all), offset)) {
            return true;
        }
    }
    return false;
}

const struct position *job_position(const struct partition *p, uint64_t offset)
{
    const struct request_run *run = job_request(p, offset);
    if (run != NULL && run->group != 0) {
        return position_by_digest(p, run->group);
    }
    const struct position *found = NULL;
    list_each (it, &p->positions_all) {
        const struct position *pos = CONTAINER_OF(it, struct position, all);
        const struct pend *r = pend_find(pos, offset);
        if (r != NULL && r->state == PEND_DEAD) {
            return pos;
        }
        bool is_better = found == NULL || (r != NULL && pend_find(found, offset) == NULL);
        found = is_better && position_has_unfinished(pos, offset) ? pos : found;
    }
    return found;
}

/* --- Deliveries */

struct pend_job *pend_resize_job(struct queue_sm *sm, struct pend *r, slice_t progress)
{
    struct pend_job kept = {.started_ms = minus_or_zero(sm->head.wall_ms, sm->time_ms - r->delivered_ms)};
    queue_snap_pend(sm, r);
    if (r->job != NULL) {
        kept = *r->job;
        r->pos->note_bytes -= sizeof kept + kept.progress_len;
    }
    kept.progress_len = (uint32_t)progress.len;
    r->job = xreallocarray(r->job, 1, sizeof kept + progress.len);
    *r->job = kept;
    if (progress.len > 0) {
        memcpy(r->job->progress, progress.ptr, progress.len);
    }
    r->pos->note_bytes += sizeof kept + progress.len;
    return r->job;
}

void pend_forget_job(struct queue_sm *sm, struct pend *r)
{
    if (r->job->is_acknowledged && sm->out != NULL) {
        job_finish(sm, r, JOB_SUCCEEDED, NULL);
    }
    r->pos->note_bytes -= sizeof *r->job + r->job->progress_len;
    free(r->job);
    r->job = NULL;
}

bool job_on_delivery(struct queue_sm *sm, struct pend *r)
{
    if (!MUTANT("Q23")) {
        unique_remove(r->pos->part, r->offset);
    }
    const struct request_run *run = request_of_pend(r);
    if (run == NULL || run->outcome_ms == 0) {
        return false;
    }
    if (r->job == NULL) {
        pend_resize_job(sm, r, SLICE_NONE);
    }
    return true;
}

void job_set_progress(struct queue_sm *sm, struct pend *r, slice_t progress)
{
    enum { ALWAYS_KEPT_BYTES = 256 };
    bool grows = progress.len > max_u64(pend_progress(r).len, ALWAYS_KEPT_BYTES);
    if (!r->pos->part->topic->config.stream && !(grows && part_level(sm, r->pos->part) >= LEVEL_FULL)) {
        pend_resize_job(sm, r, progress);
    }
}

void job_acknowledge_early(struct queue_sm *sm, struct pend *r)
{
    queue_snap_pend(sm, r);
    if (r->state != PEND_IN_FLIGHT) {
        /* A receipt does not name its consumer, so a new one stands in. The finished message needs its key no more. */
        char name[sizeof "late-" + NUMBER_DIGITS_MAX];
        int len = snprintf(name, sizeof name, "late-%" PRIu64, r->delivery);
        struct consumer *c = consumer_get(sm, r->pos, slice_of(name, (size_t)len));
        if (c->n_pends > 0) { /* A client has chosen that name. */
            pend_acknowledge(sm, r, NULL);
            return;
        }
        pend_leave(sm, r);
        pend_drop_key(sm, r);
        r->key = 0;
        r->key_digest = r->not_before_ms = 0;
        pend_set_in_flight(sm, r, c, add_sat(sm->time_ms, r->visibility_ms));
    }
    (r->job != NULL ? r->job : pend_resize_job(sm, r, SLICE_NONE))->is_acknowledged = true;
}

/* --- Endings */

/* Returns an upper bound of the size of a stored message, whose pend is `r` or NULL. */
static uint64_t message_bytes(const struct partition *p, uint64_t offset, const struct pend *r)
{
    const struct delayed *d = r == NULL ? part_delayed(p, offset) : NULL;
    uint64_t units = r != NULL ? r->size : d != NULL ? d->size : offset >= p->floor ? part_message_size(p, offset) : 0;
    return units * SIZE_UNIT_BYTES;
}

/* Ends one message of a run, whose pend is `r` or NULL. */
static void finish_message(struct queue_sm *sm, struct partition *p, struct request_run run, uint64_t offset,
                           const struct pend *r, enum job_state outcome, const struct settle_item *ack)
{
    struct job_details details = {0};
    if (r != NULL) {
        details = job_details_of(r, sm->time_ms, sm->head.wall_ms);
        outcome = pend_is_acknowledged(r) && !MUTANT("Q21_EARLY") ? JOB_SUCCEEDED : outcome;
    }
    if (ack != NULL) {
        details.has_result = ack->has_data;
        details.result = ack->data;
        details.result_type = ack->type;
        run.outcome_ms = ack->outcome_ms > 0 ? ack->outcome_ms : run.outcome_ms;
    }
    batch_count(sm, run.batch, 1, outcome == JOB_SUCCEEDED);
    if (run.outcome_ms > 0) {
        outcome_add(sm, p, &run, offset, outcome, &details, message_bytes(p, offset, r));
    }
    emit_departure(sm, p, offset, offset + 1);
}

void job_finish(struct queue_sm *sm, const struct pend *r, enum job_state outcome, const struct settle_item *ack)
{
    struct partition *p = r->pos->part;
    const struct request_run *requested = request_of_pend(r);
    if (requested != NULL) {
        struct request_run run = *requested;
        remove_requests(p, run, r->offset, r->offset + 1);
        finish_message(sm, p, run, r->offset, r, outcome, ack);
    } else if (ack != NULL && ack->outcome_ms > 0 && !p->topic->config.stream && job_request(p, r->offset) == NULL &&
               outcome_state(p, r->offset, 0) == JOB_FINISHED) {
        finish_message(sm, p, (struct request_run){.group = r->pos->name_digest}, r->offset, r, outcome, ack);
    }
}

void job_cancel(struct queue_sm *sm, struct partition *p, uint64_t offset)
{
    const struct request_run *requested = job_request(p, offset);
    if (requested != NULL) {
        struct request_run run = *requested;
        const struct position *pos = job_position(p, offset);
        remove_requests(p, run, offset, offset + 1);
        finish_message(sm, p, run, offset, pos != NULL ? pend_find(pos, offset) : NULL, JOB_CANCELLED, NULL);
    }
}

void job_on_death(struct queue_sm *sm, const struct pend *r)
{
    struct partition *p = r->pos->part;
    const struct request_run *requested = request_of_pend(r);
    if (!MUTANT("Q24_DEAD")) {
        emit_departure(sm, p, r->offset, r->offset + 1);
    }
    if (requested != NULL && requested->batch != 0) {
        struct request_run run = *requested;
        batch_count(sm, run.batch, 1, MUTANT("Q22_DEAD"));
        remove_requests(p, run, r->offset, r->offset + 1);
        add_request(sm, p, (struct request_run){r->offset, r->offset + 1, run.outcome_ms, run.group, 0});
    }
}

static bool has_row_within(const struct partition *p, enum job_table which, uint64_t from, uint64_t to)
{
    const uint64_t *key = rows_from(job_table(p, which), from);
    return key != NULL && *key < to;
}

void jobs_note_departure(struct queue_sm *sm, struct partition *p, uint64_t from, uint64_t to)
{
    if (sm->out == NULL) {
        return;
    }
    emit_departure(sm, p, from, to);
    if (first_request(p, from, to) == NULL && !has_row_within(p, JOB_UNIQUES, from, to) &&
        !has_row_within(p, JOB_BATCH_BY_OFFSET, from, to)) {
        return;
    }
    enum job_state by_default = topic_is_log(p->topic) ? JOB_EXPIRED : JOB_SKIPPED;
    enum job_state outcome = sm->departure != JOB_READY ? sm->departure : by_default;
    struct vec *noted = &p->jobs->departures;
    struct departure *last = noted->len > 0 ? vec_last(noted, sizeof *last) : NULL;
    if (last != NULL && last->outcome == outcome && from <= last->to && to >= last->from) {
        *last = (struct departure){min_u64(last->from, from), max_u64(last->to, to), outcome};
    } else {
        *(struct departure *)vec_push(noted, sizeof *last) = (struct departure){from, to, outcome};
    }
    part_dirty(sm, p);
}

/* Returns the offset from which a request's consumer group has taken only messages with a priority. */
static uint64_t first_untaken(const struct partition *p, uint64_t group)
{
    const struct position *named = position_by_digest(p, group);
    return named != NULL ? named->next : group == 0 && p->n_positions > 0 ? part_min_next(p) : p->floor;
}

/* Returns the first offset from `from` on whose message may be unfinished for a request's consumer group. */
static uint64_t next_candidate(const struct partition *p, uint64_t group, uint64_t from)
{
    const struct position *named = position_by_digest(p, group);
    uint64_t next = first_untaken(p, group);
    if (from >= next) {
        return from;
    }
    const struct delayed *d = delayed_next(p, &(struct delayed_cursor){from, 0});
    next = d != NULL ? min_u64(next, d->offset) : next;
    list_each (it, &p->positions_all) {
        const struct position *pos = CONTAINER_OF(it, struct position, all);
        const struct pend *r = named == NULL || pos == named ? position_seek(pos, from, (struct stream_id){0}) : NULL;
        next = r != NULL ? min_u64(next, r->offset) : next;
    }
    return next;
}

/* Returns the first offset from `from` on whose message may be gone. */
static uint64_t next_suspect(const struct partition *p, uint64_t group, uint64_t from)
{
    if (from < first_untaken(p, group)) {
        return from;
    }
    size_t hole = part_erased_from(p, from);
    return min_u64(hole < p->erased.len ? offset_set_at(&p->erased, hole) : p->end, lanes_first_from(p, from));
}

/* Ends the requested messages in a range that are gone. Consecutive ones share an outcome. */
static void settle_requests(struct queue_sm *sm, struct partition *p, struct departure d)
{
    for (const struct request_run *next; (next = first_request(p, d.from, d.to)) != NULL;) {
        struct request_run run = *next;
        uint64_t first = max_u64(d.from, run.first), limit = min_u64(d.to, run.end), end = first;
        while (end < limit && !job_is_unfinished(sm, p, run.group, end)) {
            end = end + 1 < limit ? min_u64(next_candidate(p, run.group, end + 1), limit) : limit;
        }
        if (end > first) {
            remove_requests(p, run, first, end);
            batch_count(sm, run.batch, end - first, d.outcome == JOB_SUCCEEDED);
        }
        if (end > first && run.outcome_ms > 0) {
            outcome_add_range(sm, p, &run, (struct offset_run){first, end}, d.outcome);
        }
        d.from = end < limit ? min_u64(next_suspect(p, run.group, end + 1), limit) : limit;
    }
}

void jobs_settle(struct queue_sm *sm, struct partition *p)
{
    struct vec *noted = &p->jobs->departures;
    for (size_t i = 0; i < noted->len; i++) {
        struct departure d = *(struct departure *)vec_at(noted, i, sizeof d);
        settle_requests(sm, p, d);
        uniques_settle(sm, p, d.from, d.to);
        batches_settle(sm, p, d.from, d.to);
    }
    vec_pop_front(noted, noted->len, sizeof(struct departure));
}
