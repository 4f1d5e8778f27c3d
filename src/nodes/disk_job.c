/* Translates a node's storage effects into store jobs, and finished jobs into events (disk_job.h). */
#include "nodes/disk_job.h"

#include "utils/assert.h"

/* Maps each effect to its job, and to the event that reports the job's result. An event of 0 means that there is
 * none. */
static const struct {
    enum effect_type effect;
    enum store_job_kind job;
    enum event_type event;
} JOBS[] = {
    {EF_SNAP_WRITE, JOB_SNAPSHOT_WRITE, EV_SNAP_WRITTEN},
    {EF_SNAP_READ_RAW, JOB_READ_RAW, EV_SNAP_RAW},
    {EF_SNAP_HOLD, JOB_HOLD, 0},
    {EF_SNAP_ATTACH, JOB_ATTACH, 0},
    {EF_TRIM, JOB_TRIM, 0},
    {EF_LOG_READ, JOB_LOG_READ, EV_LOG_READ},
    {EF_BACKLOG_WRITE, JOB_BACKLOG_WRITE, EV_BACKLOG_WRITTEN},
    {EF_BACKLOG_READ, JOB_BACKLOG_READ, EV_BACKLOG_LOADED},
    {EF_BACKLOG_KEEP, JOB_BACKLOG_KEEP, 0},
    {EF_DROP, JOB_DROP, EV_DROPPED},
    {EF_CLUSTER_META, JOB_CLUSTER_META, EV_CLUSTER_META_WRITTEN},
    {EF_SNAP_READ, JOB_SNAPSHOT_READ, EV_SNAP_READ},
};
enum { N_JOBS = sizeof JOBS / sizeof *JOBS };

void disk_job_of(struct effect *e, struct store_job *out)
{
    uint32_t i = 0;
    while (JOBS[i].effect != e->type) {
        i++;
        syn_assert(i < N_JOBS);
    }
    *out = (struct store_job){.kind = JOBS[i].job,
                              .group = e->group,
                              .index = e->index,
                              .term = e->term,
                              .offset = e->offset,
                              .max = (uint32_t)e->value,
                              .last = e->last,
                              .seq = e->seq,
                              .peer = e->peer,
                              .request_bytes = e->data.len};
    buf_swap(&out->data, &e->data);
}

bool disk_job_event(const struct store_job *j, struct event *out)
{
    uint32_t i = 0;
    while (JOBS[i].job != j->kind) {
        i++;
        syn_assert(i < N_JOBS);
    }
    *out = (struct event){.type = JOBS[i].event,
                          .group = j->group,
                          .index = j->index,
                          .offset = j->offset,
                          .seq = j->seq,
                          .peer = j->peer,
                          .last = j->last,
                          .ok = j->status == STORE_OK};
    if (j->kind == JOB_READ_RAW || j->kind == JOB_SNAPSHOT_READ || j->kind == JOB_LOG_READ ||
        j->kind == JOB_BACKLOG_READ) {
        out->data = buf_slice(&j->data);
    }
    out->value = j->kind == JOB_LOG_READ ? j->max : j->stored_bytes;
    return out->type != 0;
}
