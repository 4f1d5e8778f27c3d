/* Dispatches a queued job to the store function that it stands for (store_job.h). */
#include "storage/store_job.h"

#include "utils/alloc.h"
#include "utils/assert.h"

#include <stdlib.h>

enum { READS_IN_A_ROW = 16 };

/* Runs a job whose data is an array of u64: for JOB_TRIM, the index up to which each group's log may be dropped,
 * for JOB_HOLD, the snapshots to hold, and for JOB_BACKLOG_KEEP, the numbers of the files to keep. */
static enum store_status run_u64_list_job(struct store *s, const struct store_job *j)
{
    size_t n = j->data.len / 8;
    uint64_t *v = xcalloc(n + 1, sizeof *v);
    for (size_t i = 0; i < n; i++) {
        v[i] = le64_get(j->data.ptr + 8 * i);
    }
    enum store_status st = j->kind == JOB_TRIM   ? store_trim(s, v)
                           : j->kind == JOB_HOLD ? store_snapshot_hold(s, j->group, v, n)
                                                 : store_backlog_keep(s, j->group, v, n);
    free(v);
    return st;
}

/* Runs a job that reads, and replaces j->data with the result. */
static enum store_status run_read(struct store *s, struct store_job *j)
{
    buf_clear(&j->data);
    switch (j->kind) {
    case JOB_READ_RAW:
        return store_snapshot_read_raw(s, j->group, j->index, j->offset, j->max, &j->data, &j->last);
    case JOB_SNAPSHOT_READ:
        return store_snapshot_read(s, j->group, j->index, j->offset, j->max, &j->data);
    case JOB_LOG_READ:
        j->max = 0;
        return store_log_read(s, j->group, j->index, j->offset, &j->data, &j->max);
    default:
        return store_backlog_read(s, j->group, j->index, j->offset, j->max, &j->data);
    }
}

static enum store_status run(struct store *s, struct store_job *j)
{
    slice_t data = buf_slice(&j->data);
    switch (j->kind) {
    case JOB_SNAPSHOT_WRITE:
        return store_snapshot_write(s, j->group, j->index, j->term, j->offset, data, j->last);
    case JOB_ATTACH:
        return store_snapshot_attach(s, j->group, j->index, data);
    case JOB_BACKLOG_WRITE:
        return store_backlog_write(s, j->group, j->index, j->offset, data);
    case JOB_DROP:
        return store_drop(s, j->group);
    case JOB_CLUSTER_META:
        return store_cluster_meta_write(s, data);
    case JOB_TRIM:
    case JOB_HOLD:
    case JOB_BACKLOG_KEEP:
        return run_u64_list_job(s, j);
    case JOB_READ_RAW:
    case JOB_SNAPSHOT_READ:
    case JOB_LOG_READ:
    case JOB_BACKLOG_READ:
        return run_read(s, j);
    }
    SYN_UNREACHABLE();
}

void store_job_run(struct store *s, struct store_job *j)
{
    j->status = run(s, j);
    j->stored_bytes = j->kind == JOB_SNAPSHOT_WRITE ? s->table->snapshot_bytes(s, j->group) : 0;
}

bool store_job_picks_read(bool has_read, bool has_other, uint32_t *reads_in_a_row)
{
    bool read = has_read && (!has_other || *reads_in_a_row < READS_IN_A_ROW);
    *reads_in_a_row = read && has_other ? *reads_in_a_row + 1 : 0;
    return read;
}
