/* Loads and checks the tables of queue_jobs.h. Their blocks follow the partitions in a snapshot, in any order. */
#include "nodes/queue_node/machine/queue_batches.h"
#include "nodes/queue_node/machine/queue_outcomes.h"
#include "nodes/queue_node/machine/queue_snapshot.h"
#include "nodes/queue_node/machine/queue_unique.h"
#include "utils/compare.h"
#include "nodes/queue_node/machine/queue_publisher_ids.h"

void jobs_init(struct queue_sm *sm)
{
    sm->rows = (struct row_store){.writer = &sm->snap_writer, .snap = {QAT_ROWS, QREC_ROWS, row_block_save}};
    list_init(&sm->rows.blocks);
    list_init(&sm->jobs);
    sm->batches =
        (struct row_table){.store = &sm->rows, .name = {.kind = BATCH_TABLE}, .row_bytes = sizeof(struct batch_row)};
    sm->open_batches = (struct row_table){.row_bytes = sizeof(struct index_row)};
}

void pend_job_put(const struct pend_job *job, struct buf *out)
{
    size_t at = record_begin(out, QREC_PEND_JOB);
    buf_put_u64(out, job->started_ms);
    buf_put_u8(out, job->is_acknowledged);
    buf_append(out, job->progress, job->progress_len);
    record_end(out, at);
}

bool pend_job_load(struct queue_sm *sm, struct position *pos, struct reader *r)
{
    uint64_t started_ms = reader_u64(r);
    uint8_t is_acknowledged = reader_u8(r);
    struct pend *last =
        pos != NULL && !list_empty(&pos->pends) ? CONTAINER_OF(pos->pends.prev, struct pend, all) : NULL;
    if (!r->ok || last == NULL || last->job != NULL || pos->part->topic->config.stream ||
        is_acknowledged > (last->state == PEND_IN_FLIGHT) || reader_left(r) > LIMIT_VALUE_BYTES) {
        return false;
    }
    struct pend_job *job = pend_resize_job(sm, last, reader_take(r, reader_left(r)));
    job->started_ms = started_ms;
    job->is_acknowledged = is_acknowledged;
    return true;
}

/* Returns a partition of a topic that is not a stream, or NULL. */
static struct partition *find_partition(const struct queue_sm *sm, uint64_t topic, uint64_t number)
{
    const struct topic *t = topic_find(sm, topic);
    return t != NULL && !t->config.stream && number < LIMIT_PARTITIONS ? topic_part(t, (uint32_t)number) : NULL;
}

bool jobs_load_rows(struct queue_sm *sm, struct reader *r)
{
    struct row_table_name name = row_block_read_name(r);
    if (name.kind == ID_TABLE || name.kind == ID_SWEEP_TABLE) {
        return publisher_ids_load(sm, name, r);
    }
    if (name.kind == BATCH_TABLE) {
        return row_block_load(&sm->batches, r);
    }
    struct partition *p = find_partition(sm, name.topic, name.partition);
    return p != NULL && name.kind < JOB_STORED_TABLES && row_block_load(job_table_for_change(sm, p, name.kind), r);
}

/* --- Invariants that span tables */

/* Returns true if no message in a range has an outcome. */
static bool lacks_outcomes(const struct partition *p, uint64_t first, uint64_t end)
{
    return outcome_find(p, first) == NULL && rows_count(job_table(p, JOB_OUTCOME_BY_OFFSET), first, end - 1) == 0 &&
           rows_count(job_table(p, JOB_RANGE_BY_OFFSET), first, end - 1) == 0;
}

/* Checks a partition's requests, and adds the members of batches to the rows of `members`. */
static bool requests_are_sound(const struct queue_sm *sm, const struct partition *p, struct row_table *members)
{
    uint64_t end = 0;
    rows_each (struct request_run, run, job_table(p, JOB_REQUESTS)) {
        if (run->first < end || run->first >= run->end || run->end > p->end || run->batch >= sm->next_serial ||
            !lacks_outcomes(p, run->first, run->end)) {
            return false;
        }
        end = run->end;
        if (rows_find(members, run->batch) == NULL) {
            rows_add(members, &(struct index_row){run->batch, 0});
        }
        ((struct index_row *)rows_change(members, run->batch))->value += run->end - run->first;
    }
    return true;
}

/* Returns true if each batch has counted exactly the members that are no longer unfinished. */
static bool jobs_are_sound(const struct queue_sm *sm)
{
    struct row_table members = {.row_bytes = sizeof(struct index_row)};
    bool ok = true;
    list_each (it, &sm->jobs) {
        ok = ok && requests_are_sound(sm, CONTAINER_OF(it, struct part_jobs, link)->part, &members);
    }
    rows_each (struct batch_row, batch, &sm->batches) {
        const struct index_row *unfinished = rows_find(&members, batch->serial);
        ok = ok && batch->failed <= batch->ended && batch->ended <= batch->published &&
             batch->published <= batch->size &&
             batch->published - batch->ended == (unfinished != NULL ? unfinished->value : 0);
    }
    rows_clear(&members);
    return ok;
}

/* --- Indexes */

/* Adds a row to an index. Returns false if it has the key already. */
static bool add_to_index(struct row_table *index, uint64_t key, uint64_t value)
{
    bool is_new = rows_find(index, key) == NULL;
    if (is_new) {
        rows_add(index, &(struct index_row){key, value});
    }
    return is_new;
}

static bool index_partition(struct queue_sm *sm, struct part_jobs *jobs)
{
    struct partition *p = jobs->part;
    const struct outcome_cursors *cursors = rows_find(&jobs->tables[JOB_CURSORS], 0);
    const struct outcome_row *newest = rows_up_to(&jobs->tables[JOB_OUTCOMES], UINT64_MAX);
    jobs->next_number = max_u64(cursors != NULL ? cursors->next_number : 0, newest != NULL ? newest->number + 1 : 0);
    bool ok = jobs->tables[JOB_CURSORS].count == (cursors != NULL) && jobs->next_number < INT64_MAX;
    rows_each (struct outcome_row, row, &jobs->tables[JOB_OUTCOMES]) {
        struct outcome o = outcome_unpack(row);
        ok = ok && o.state < JOB_OUTCOME_EXPIRED && o.count > 0 && o.offset < p->end && o.count <= p->end - o.offset &&
             outcome_index(sm, p, row);
    }
    rows_each (struct offset_run, run, &jobs->tables[JOB_FORGOTTEN]) {
        ok = ok && run->first < run->end && run->end <= p->end;
    }
    rows_each (struct unique_row, row, &jobs->tables[JOB_UNIQUES]) {
        ok = ok && row->offset < p->end && add_to_index(&jobs->tables[JOB_UNIQUE_BY_KEY], row->name.key, row->offset);
    }
    outcomes_set_timer(sm, jobs);
    return ok;
}

bool jobs_load_end(struct queue_sm *sm)
{
    rows_each (struct batch_row, batch, &sm->batches) {
        struct partition *p = find_partition(sm, batch->topic, batch->partition);
        if (p == NULL || batch->serial == 0 || batch->serial >= sm->next_serial || batch->offset >= p->end ||
            !add_to_index(job_table_for_change(sm, p, JOB_BATCH_BY_OFFSET), batch->offset, batch->serial) ||
            (batch->ended < batch->size && !add_to_index(&sm->open_batches, batch->name.key, batch->serial))) {
            return false;
        }
    }
    list_each (it, &sm->jobs) {
        if (!index_partition(sm, CONTAINER_OF(it, struct part_jobs, link))) {
            return false;
        }
    }
    return jobs_are_sound(sm);
}

/* --- Checks */

static void check_partition(const struct queue_sm *sm, const struct part_jobs *jobs, struct outcome_usage *use)
{
    const struct partition *p = jobs->part;
    const struct row_table *tables = jobs->tables;
    syn_assert(jobs->departures.len == 0 && tables[JOB_UNIQUES].count == tables[JOB_UNIQUE_BY_KEY].count);
    syn_assert(tables[JOB_OUTCOMES].count == tables[JOB_OUTCOME_BY_OFFSET].count + tables[JOB_RANGE_BY_OFFSET].count);
    syn_assert(timer_armed(&jobs->expiry.timer) == (tables[JOB_OUTCOMES].count > 0));
    rows_each (struct request_run, run, &tables[JOB_REQUESTS]) {
        for (uint64_t offset = run->first; offset < run->end; offset++) {
            syn_assert(job_is_unfinished(sm, p, run->group, offset)); /* Q21 */
        }
    }
    rows_each (struct outcome_row, row, &tables[JOB_OUTCOMES]) {
        syn_assert(outcome_find(p, row->offset) == row);
        use->memory += OUTCOME_MEMORY_BYTES;
        use->disk += outcome_unpack(row).disk_bytes;
    }
    rows_each (struct unique_row, row, &tables[JOB_UNIQUES]) {
        syn_assert(!queue_sm_deleted(sm, p->topic->id, p->number, row->offset));
    }
    rows_each (struct index_row, row, &tables[JOB_BATCH_BY_OFFSET]) {
        syn_assert(batch_message_exists(sm, p, row->key));
    }
}

void jobs_check(const struct queue_sm *sm)
{
    struct outcome_usage use[DATABASES] = {0};
    list_each (it, &sm->jobs) {
        const struct part_jobs *jobs = CONTAINER_OF(it, struct part_jobs, link);
        check_partition(sm, jobs, &use[jobs->part->topic->database]);
    }
    syn_assert(memcmp(use, sm->outcome_usage, sizeof use) == 0 && sm->ended_batches.len == 0 && jobs_are_sound(sm));
}
