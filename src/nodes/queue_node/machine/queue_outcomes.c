/* Implements queue_outcomes.h. */
#include "nodes/queue_node/machine/queue_outcomes.h"

#include "utils/array.h"
#include "utils/compare.h"
#include "utils/heap.h"
#include "utils/mutant.h"

enum {
    RECORD_OVERHEAD_BYTES = 25, /* what the message store adds to a record */
    EXPIRY_STEP_MS = 1024,      /* Outcomes that expire within such a period share a log entry. */
    EXPIRED_PER_TIMER = 1024,
    SWEPT_PER_TIMER = 4096,
    SWEPT_PER_MS = 16, /* This bounds how often sweeps repeat. */
    EVICTED_PER_ENTRY = 32768,
    FORGOTTEN_RUNS_MAX = 256,
};

/* The first packed word has these fields, from the lowest bit on, and then the time. */
enum { STATE_BITS = 3, DELIVERIES_SHIFT = 4, TIME_SHIFT = 20 };

static struct outcome_row pack(const struct outcome *o)
{
    uint64_t first = (uint64_t)(o->state - JOB_SUCCEEDED) | (uint64_t)o->is_range << STATE_BITS |
                     min_u64(o->deliveries, UINT16_MAX) << DELIVERIES_SHIFT | o->ended_ms << TIME_SHIFT;
    uint64_t second = (uint64_t)o->group << 32 | (o->is_range ? o->count : o->disk_bytes);
    return (struct outcome_row){o->number, o->offset, o->expires_ms, {first, second}};
}

struct outcome outcome_unpack(const struct outcome_row *row)
{
    bool is_range = row->packed[0] >> STATE_BITS & 1;
    return (struct outcome){.number = row->number,
                            .offset = row->offset,
                            .expires_ms = row->expires_ms,
                            .ended_ms = row->packed[0] >> TIME_SHIFT,
                            .state = JOB_SUCCEEDED + (row->packed[0] & ((1 << STATE_BITS) - 1)),
                            .deliveries = (uint16_t)(row->packed[0] >> DELIVERIES_SHIFT),
                            .group = (uint32_t)(row->packed[1] >> 32),
                            .is_range = is_range,
                            .count = is_range ? (uint32_t)row->packed[1] : 1,
                            .disk_bytes = is_range ? RECORD_OVERHEAD_BYTES : (uint32_t)row->packed[1]};
}

static const struct outcome_row *oldest_row(const struct part_jobs *jobs)
{
    return rows_from(&jobs->tables[JOB_OUTCOMES], 0);
}

static struct outcome_cursors cursors_of(const struct part_jobs *jobs)
{
    const struct outcome_cursors *row = rows_find(&jobs->tables[JOB_CURSORS], 0);
    return row != NULL ? *row : (struct outcome_cursors){.sweep_ms = UINT64_MAX, .next_sweep_ms = UINT64_MAX};
}

static void set_cursors(struct part_jobs *jobs, struct outcome_cursors cursors)
{
    cursors.next_number = jobs->next_number;
    if (jobs->tables[JOB_CURSORS].count == 0) {
        rows_add(&jobs->tables[JOB_CURSORS], &cursors);
    } else {
        *(struct outcome_cursors *)rows_change(&jobs->tables[JOB_CURSORS], 0) = cursors;
    }
}

/* Returns the time of a sweep for an outcome that expires before an older one. */
static uint64_t sweep_time(const struct queue_sm *sm, const struct part_jobs *jobs, uint64_t expires_ms)
{
    return max_u64(expires_ms, add_sat(sm->time_ms, jobs->tables[JOB_OUTCOMES].count / SWEPT_PER_MS));
}

/* --- Finding */

const struct outcome_row *outcome_find(const struct partition *p, uint64_t offset)
{
    const struct index_row *index = rows_find(job_table(p, JOB_OUTCOME_BY_OFFSET), offset);
    index = index != NULL ? index : rows_up_to(job_table(p, JOB_RANGE_BY_OFFSET), offset);
    const struct outcome_row *row = index != NULL ? rows_find(job_table(p, JOB_OUTCOMES), index->value) : NULL;
    return row != NULL && offset - row->offset < outcome_unpack(row).count ? row : NULL;
}

enum job_state outcome_state(const struct partition *p, uint64_t offset, uint64_t now_log_ms)
{
    const struct outcome_row *row = outcome_find(p, offset);
    if (row != NULL) {
        return row->expires_ms > now_log_ms ? outcome_unpack(row).state : JOB_OUTCOME_EXPIRED;
    }
    const struct offset_run *run = rows_up_to(job_table(p, JOB_FORGOTTEN), offset);
    return run != NULL && offset < run->end ? JOB_OUTCOME_EXPIRED : JOB_FINISHED;
}

uint64_t outcomes_count_kept(const struct topic *t, uint32_t partition, uint64_t from, uint64_t to)
{
    const struct partition *p = t != NULL ? topic_part(t, partition % OUTCOME_PARTITIONS) : NULL;
    if (p == NULL || p->jobs == NULL || (MUTANT("Q21_PAYLOAD") && partition < OUTCOME_PARTITIONS)) {
        return 0;
    }
    return rows_count(job_table(p, partition < OUTCOME_PARTITIONS ? JOB_OUTCOME_BY_OFFSET : JOB_OUTCOMES), from, to);
}

/* --- Adding */

static void count_use(struct queue_sm *sm, const struct partition *p, const struct outcome *o, int sign)
{
    struct outcome_usage *use = &sm->outcome_usage[p->topic->database];
    use->memory += (uint64_t)(sign * OUTCOME_MEMORY_BYTES);
    use->disk += (uint64_t)(sign * (int64_t)o->disk_bytes);
}

bool outcome_index(struct queue_sm *sm, struct partition *p, const struct outcome_row *row)
{
    struct outcome o = outcome_unpack(row);
    struct row_table *index = &p->jobs->tables[o.is_range ? JOB_RANGE_BY_OFFSET : JOB_OUTCOME_BY_OFFSET];
    count_use(sm, p, &o, 1);
    if (rows_find(index, o.offset) != NULL) {
        return false;
    }
    rows_add(index, &(struct index_row){o.offset, o.number});
    return true;
}

void outcomes_set_timer(struct queue_sm *sm, struct part_jobs *jobs)
{
    const struct outcome_row *row = oldest_row(jobs);
    if (row == NULL) {
        wheel_cancel(&sm->wheel, &jobs->expiry.timer);
    } else {
        uint64_t due_ms = min_u64(row->expires_ms, cursors_of(jobs).sweep_ms);
        wheel_set(&sm->wheel, &jobs->expiry.timer, add_sat(due_ms | (EXPIRY_STEP_MS - 1), 1));
    }
}

/* Completes an outcome, and stores it with its record. */
static void append(struct queue_sm *sm, struct partition *p, const struct request_run *request, struct outcome o,
                   struct buf *take_record)
{
    struct row_table *outcomes = job_table_for_change(sm, p, JOB_OUTCOMES);
    const struct outcome_row *newest = rows_up_to(outcomes, UINT64_MAX);
    o.number = p->jobs->next_number++;
    o.expires_ms = add_sat(sm->time_ms, request->outcome_ms);
    o.ended_ms = min_u64(sm->head.wall_ms, UINT64_MAX >> TIME_SHIFT);
    o.ended_ms = max_u64(o.ended_ms, newest != NULL ? outcome_unpack(newest).ended_ms : 0);
    o.group = (uint32_t)request->group;
    bool expires_early = newest != NULL && o.expires_ms < newest->expires_ms;
    struct outcome_row row = pack(&o);
    rows_add(outcomes, &row);
    bool is_first = outcome_index(sm, p, &row);
    syn_assert(is_first);
    if (expires_early) {
        struct outcome_cursors cursors = cursors_of(p->jobs);
        cursors.sweep_ms = min_u64(cursors.sweep_ms, sweep_time(sm, p->jobs, o.expires_ms));
        set_cursors(p->jobs, cursors);
    }
    if (outcomes->count == 1 || expires_early) {
        outcomes_set_timer(sm, p->jobs);
    }
    *(uint8_t **)vec_push(&sm->spilled, sizeof take_record->ptr) = take_record->ptr;
    queue_emit_appended(sm, &(struct queue_appended){.topic = p->topic->id,
                                                     .partition = p->number + OUTCOME_PARTITIONS,
                                                     .offset = o.number,
                                                     .id = {1, o.number},
                                                     .body = buf_slice(take_record)});
}

void outcome_add(struct queue_sm *sm, struct partition *p, const struct request_run *request, uint64_t offset,
                 enum job_state state, const struct job_details *details, uint64_t message_bytes)
{
    struct buf record = {0};
    job_details_put(&record, details);
    struct outcome o = {.offset = offset,
                        .state = state,
                        .deliveries = details->deliveries,
                        .disk_bytes = (uint32_t)(message_bytes + record.len + 2 * (size_t)RECORD_OVERHEAD_BYTES)};
    append(sm, p, request, o, &record);
}

void outcome_add_range(struct queue_sm *sm, struct partition *p, const struct request_run *request,
                       struct offset_run offsets, enum job_state state)
{
    for (uint32_t count; offsets.first < offsets.end; offsets.first += count) {
        struct buf record = {0}; /* It is never read, but keeps the numbers of the records consecutive. */
        buf_put_u8(&record, 0);
        count = (uint32_t)min_u64(offsets.end - offsets.first, UINT32_MAX);
        struct outcome o = {.offset = offsets.first, .state = state, .is_range = true, .count = count};
        append(sm, p, request, o, &record);
    }
}

/* --- Forgetting */

/* Remembers that these messages had outcomes. Beyond a limit, the lowest such messages look like any finished one. */
static void note_forgotten(struct row_table *forgotten, struct offset_run run)
{
    const struct offset_run *after = rows_find(forgotten, run.end);
    if (after != NULL) {
        run.end = after->end;
        rows_remove(forgotten, after->first);
    }
    const struct offset_run *before = rows_up_to(forgotten, run.first);
    if (before != NULL && before->end >= run.first) {
        ((struct offset_run *)rows_change(forgotten, before->first))->end = max_u64(before->end, run.end);
    } else {
        rows_add(forgotten, &run);
    }
    if (forgotten->count > FORGOTTEN_RUNS_MAX) {
        rows_remove(forgotten, ((const struct offset_run *)rows_from(forgotten, 0))->first);
    }
}

static void forget(struct queue_sm *sm, struct part_jobs *jobs, const struct outcome_row *row)
{
    struct outcome o = outcome_unpack(row);
    sm->stats.evicted_outcomes += o.expires_ms > sm->time_ms ? o.count : 0;
    count_use(sm, jobs->part, &o, -1);
    rows_remove(&jobs->tables[JOB_OUTCOMES], o.number);
    rows_remove(&jobs->tables[o.is_range ? JOB_RANGE_BY_OFFSET : JOB_OUTCOME_BY_OFFSET], o.offset);
    note_forgotten(&jobs->tables[JOB_FORGOTTEN], (struct offset_run){o.offset, o.offset + o.count});
}

static void trim_records(struct queue_sm *sm, const struct partition *p, uint64_t start)
{
    struct queue_out *out = sm->out;
    *array_push(out->trimmed, out->n_trimmed, out->cap_trimmed) =
        (struct queue_trimmed){p->topic->id, p->number + OUTCOME_PARTITIONS, start};
}

/* Lets the message store free what the forgotten outcomes have kept. */
static void end_forgetting(struct queue_sm *sm, struct part_jobs *jobs)
{
    set_cursors(jobs, cursors_of(jobs));
    trim_records(sm, jobs->part, oldest_row(jobs) != NULL ? oldest_row(jobs)->number : jobs->next_number);
    queue_emit_trimmed(sm, jobs->part, jobs->part->start);
    outcomes_set_timer(sm, jobs);
}

static void sweep(struct queue_sm *sm, struct part_jobs *jobs, struct outcome_cursors cursors)
{
    const struct row_table *outcomes = &jobs->tables[JOB_OUTCOMES];
    const struct outcome_row *row = cursors.swept > 0 ? rows_up_to(outcomes, cursors.swept - 1) : NULL;
    uint64_t before_ms = row != NULL ? row->expires_ms : 0;
    for (uint32_t i = 0; i < SWEPT_PER_TIMER && (row = rows_from(outcomes, cursors.swept)) != NULL; i++) {
        cursors.swept = row->number + 1;
        if (row->expires_ms <= sm->time_ms) {
            forget(sm, jobs, row);
        } else {
            cursors.next_sweep_ms =
                min_u64(cursors.next_sweep_ms, row->expires_ms < before_ms ? row->expires_ms : UINT64_MAX);
            before_ms = row->expires_ms;
        }
    }
    if (rows_from(outcomes, cursors.swept) == NULL) {
        cursors = (struct outcome_cursors){.sweep_ms = sweep_time(sm, jobs, cursors.next_sweep_ms),
                                           .next_sweep_ms = UINT64_MAX};
    }
    set_cursors(jobs, cursors);
}

void outcomes_on_timer(struct queue_sm *sm, struct part_jobs *jobs)
{
    const struct outcome_row *row;
    for (uint32_t i = 0; i < EXPIRED_PER_TIMER && (row = oldest_row(jobs)) && row->expires_ms <= sm->time_ms; i++) {
        forget(sm, jobs, row);
    }
    if (cursors_of(jobs).sweep_ms <= sm->time_ms) {
        sweep(sm, jobs, cursors_of(jobs));
    }
    end_forgetting(sm, jobs);
}

void outcomes_remove_all(struct queue_sm *sm, struct partition *p)
{
    rows_each (struct outcome_row, row, job_table(p, JOB_OUTCOMES)) {
        struct outcome o = outcome_unpack(row);
        count_use(sm, p, &o, -1);
    }
    wheel_cancel(&sm->wheel, &p->jobs->expiry.timer);
    if (sm->out != NULL) {
        trim_records(sm, p, UINT64_MAX);
    }
}

/* --- Eviction */

void queue_put_evict(struct buf *out, uint32_t database, struct outcome_usage kept)
{
    buf_put_u8(out, (uint8_t)database);
    buf_put_u64(out, kept.memory);
    buf_put_u64(out, kept.disk);
}

bool queue_get_evict(struct reader *r, uint32_t *database, struct outcome_usage *kept)
{
    *database = reader_u8(r);
    kept->memory = reader_u64(r);
    kept->disk = reader_u64(r);
    return reader_done(r) && *database < DATABASES;
}

/* A partition with outcomes, and when the oldest of them happened. */
struct candidate {
    uint64_t ended_ms;
    struct part_jobs *jobs;
    bool has_lost_any;
};

static bool is_older(const void *a, const void *b)
{
    const struct candidate *x = a, *y = b;
    return x->ended_ms != y->ended_ms ? x->ended_ms < y->ended_ms : x->jobs->part->serial < y->jobs->part->serial;
}

static const struct heap_type BY_AGE = {sizeof(struct candidate), is_older, NULL};

static uint64_t oldest_ended_ms(const struct part_jobs *jobs)
{
    return oldest_row(jobs) != NULL ? outcome_unpack(oldest_row(jobs)).ended_ms : UINT64_MAX;
}

void queue_op_evict(struct queue_sm *sm, struct reader *r)
{
    uint32_t database, n = 0, cap = 0;
    struct outcome_usage kept;
    if (!queue_get_evict(r, &database, &kept)) {
        return;
    }
    struct candidate *heap = NULL;
    list_each (it, &sm->jobs) {
        struct part_jobs *jobs = CONTAINER_OF(it, struct part_jobs, link);
        if (jobs->part->topic->database == database && oldest_row(jobs) != NULL) {
            *array_push(heap, n, cap) = (struct candidate){oldest_ended_ms(jobs), jobs, false};
            heap_fix(&BY_AGE, heap, n, n - 1);
        }
    }
    const struct outcome_usage *use = &sm->outcome_usage[database];
    for (uint32_t i = 0; n > 0 && i < EVICTED_PER_ENTRY && (use->memory > kept.memory || use->disk > kept.disk); i++) {
        forget(sm, heap->jobs, oldest_row(heap->jobs));
        *heap = (struct candidate){oldest_ended_ms(heap->jobs), heap->jobs, true};
        heap_fix(&BY_AGE, heap, n, 0);
    }
    for (; n > 0; heap_remove(&BY_AGE, heap, &n, 0)) { /* This order is the same on every replica. */
        if (heap->has_lost_any) {
            end_forgetting(sm, heap->jobs);
        }
    }
    free(heap);
    queue_reply(sm, QUEUE_DONE);
}
