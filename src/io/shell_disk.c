/* Disk effects: records to the log thread, snapshot work to the upkeep thread, and their answers as events. */
#include "io/shell.h"

#include "nodes/disk_job.h"

static void job_done(void *arg, struct log_job *done)
{
    struct shell *s = arg;
    struct store_job *job = &done->job;
    struct event ev;
    if (job->status != STORE_OK) {
        shell_log(s, LOG_WARN, ABOUT(SNAPSHOT_FAILED), done->text);
    }
    if (disk_job_event(job, &ev)) {
        shell_event(s, &ev);
    }
}

void disk_effect(struct shell *s, struct effect *e)
{
    if (e->type == EF_LOG) {
        log_thread_append(s->log, &e->data, e->seq);
        return;
    }
    struct log_job *job = log_job_new();
    disk_job_of(e, &job->job);
    job->finished = job_done;
    log_thread_submit(s->log, job);
}

static void on_log_done(void *arg, uint64_t upto, uint64_t sync_us, const struct store_state *state)
{
    struct shell *s = arg;
    struct event ev = {.type = EV_LOG_DONE, .seq = upto, .value = sync_us, .offset = state->log_bytes, .index = state->room_bytes, .blocks = state->blocks,
                       .usable_bytes = state->usable_bytes, .segment_bytes = state->segment_bytes};
    shell_event(s, &ev);
}

/* W5: nothing that was not synced may be believed any more. The process ends; its supervisor starts it again from the disk. */
static void on_log_failed(void *arg, enum store_status status, const char *text)
{
    struct shell *s = arg;
    shell_log(s, LOG_ERROR, ABOUT(DAMAGED), text);
    int code = status == STORE_LOCKED ? 69 : 74; /* EX_UNAVAILABLE: another process has it now; EX_IOERR */
    shell_stop(s, code);
    s->exit_code = code; /* also if the node was stopping already */
}

static void on_log_space(void *arg, int level, const struct store_state *state)
{
    struct shell *s = arg;
    struct event ev = {.type = EV_LOG_SPACE, .value = (uint64_t)level, .offset = state->log_bytes, .index = state->room_bytes,
                       .last = state->log_ends, .usable_bytes = state->usable_bytes, .segment_bytes = state->segment_bytes};
    shell_event(s, &ev);
}

static void read_now(void *log, struct store_job *job)
{
    log_thread_read_now(log, job);
}

bool disk_start(struct shell *s, struct store *store)
{
    struct log_thread_callbacks cb = {.arg = s, .done = on_log_done, .failed = on_log_failed, .space = on_log_space, .clock_ns = uv_hrtime};
    s->log = log_thread_start(store, &s->loop, &cb);
    node_set_blocking_disk(s->node, (struct blocking_disk){read_now, s->log});
    return s->log != NULL;
}
