/* Keeps the pauses that long commands cause from changing the view, within limits that a faulty primary cannot stretch
 * (docs/internals/long-commands.md, "Under PBFT"). */
#include "consensus/pbft/pbft_internal.h"

/* Pauses extend one wait by at most this multiple of the longest of them, plus EXTRA_MS. */
enum { LONGEST_FACTOR = 4, EXTRA_MS = 2000 };

/* Adds up to `ms` of a pause that has lasted `length_ms` to the extension of the wait that began at `since_ms`.
 * Returns the time that was added. */
static uint64_t extend(struct pbft_extension *e, uint64_t since_ms, uint64_t ms, uint64_t length_ms)
{
    if (e->since_ms != since_ms) {
        *e = (struct pbft_extension){.since_ms = since_ms};
    }
    e->longest_ms = length_ms > e->longest_ms ? length_ms : e->longest_ms;
    uint64_t left_ms = LONGEST_FACTOR * e->longest_ms + EXTRA_MS - e->ms;
    ms = ms < left_ms ? ms : left_ms;
    e->ms += ms;
    return ms;
}

/* Returns since when the first run of a queue, which must have one, has been waiting in this view. */
static uint64_t queue_since_ms(const struct pbft *r, const struct pbft_queue *q)
{
    uint64_t since_ms = q->head->since_ms > q->served_ms ? q->head->since_ms : q->served_ms;
    return since_ms > r->view_since_ms ? since_ms : r->view_since_ms;
}

static uint64_t queue_timer_ms(const struct pbft *r, const struct pbft_queue *q)
{
    uint64_t since_ms = queue_since_ms(r, q);
    return since_ms + (q->extension.since_ms == since_ms ? q->extension.ms : 0);
}

uint64_t pbft_timer_since_ms(const struct pbft *r)
{
    uint64_t first_ms = UINT64_MAX;
    for (const struct pbft_queue *q = r->queues; q < r->queues + r->o.n; q++) {
        uint64_t since_ms = q->head != NULL ? queue_timer_ms(r, q) : UINT64_MAX;
        first_ms = since_ms < first_ms ? since_ms : first_ms;
    }
    return first_ms;
}

static void pause_queue(struct pbft *r, struct pbft_queue *q, uint64_t ms, uint64_t length_ms)
{
    uint64_t waited_ms = r->now_ms - queue_timer_ms(r, q);
    ms = extend(&q->extension, queue_since_ms(r, q), ms < waited_ms ? ms : waited_ms, length_ms);
    /* A busy peer reads nothing, so resent requests would only fill its link. The first run is still resent once,
     * because that starts the timers of the other backups. */
    for (struct pbft_queued_run *e = q->head; e != NULL; e = e->next) {
        e->resend_at_ms += e != q->head || e->is_resent ? ms : 0;
    }
}

void pbft_on_pause(struct pbft *r, uint64_t ms, uint64_t length_ms)
{
    for (struct pbft_queue *q = r->queues; q < r->queues + r->o.n; q++) {
        if (q->head != NULL) {
            pause_queue(r, q, ms, length_ms);
        }
    }
    if (r->change_at_ms != 0) {
        r->change_at_ms += extend(&r->change_extension, r->view_since_ms, ms, length_ms);
    }
    extend(&r->lateness, r->now_ms <= r->late_until_ms + ms ? r->lateness.since_ms : r->now_ms, ms, length_ms);
    r->pace.paused_ms = r->now_ms;
    r->late_until_ms = r->now_ms + r->o.slack_ms;
}

/* Returns true if the origins' own timestamps confirm that all requests in the batch are as old as it claims to be. */
static bool requests_confirm_time(const struct pbft *r, const struct pbft_batch *batch)
{
    struct pbft_run run;
    for (struct reader in = reader_of(batch->runs); pbft_batch_next(&in, &run);) {
        if (run.time_ms == 0 || run.time_ms > batch->time_ms + r->o.slack_ms) {
            return false;
        }
    }
    return true;
}

bool pbft_time_is_acceptable(const struct pbft *r, const struct pbft_batch *batch)
{
    uint64_t skew_ms = batch->time_ms > r->wall_ms ? batch->time_ms - r->wall_ms : r->wall_ms - batch->time_ms;
    if (skew_ms <= r->o.slack_ms || MUTANT("T2")) {
        return true;
    }
    return batch->time_ms < r->wall_ms && r->now_ms <= r->late_until_ms && skew_ms <= r->o.slack_ms + r->lateness.ms &&
           requests_confirm_time(r, batch);
}
