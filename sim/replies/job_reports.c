/* Checks what QUEUE.STATE, SCAN, DESCRIBE and WAIT report about jobs (job_history.h). */
#include "replies/job_history.h"

#include "utils/compare.h"
#include "utils/hash.h"

/* Other events and repeated queries soon make a leader look again, so a longer time would hide a missing wake-up. */
enum { PROMPT_US = 150 * MS };

static const char *const NAMES[SEEN_STATES] = {"not reported", "unfinished",      "waiting",   "dead",      "finished",
                                               "unknown",      "outcome_expired", "succeeded", "cancelled", "discarded",
                                               "purged",       "skipped",         "expired"};

static enum seen_state state_of(slice_t row)
{
    static const char *const UNFINISHED[] = {"ready", "delayed", "blocked", "in_flight", "retrying"};
    slice_t name = reply_text(reply_field(row, "state"));
    for (size_t i = 0; i < sizeof UNFINISHED / sizeof UNFINISHED[0]; i++) {
        if (slice_eq(name, slice_str(UNFINISHED[i]))) {
            return SEEN_UNFINISHED;
        }
    }
    enum seen_state state = SEEN_WAITING;
    while (state < SEEN_STATES && !slice_eq(name, slice_str(NAMES[state]))) {
        state++;
    }
    return state < SEEN_STATES ? state : SEEN_NOTHING;
}

/* A corrupted file may make a payload or a record unavailable, but never wrong. */
static bool may_be_damaged(const struct job_history *h)
{
    return h->episode->sim->r->fired[FAULT_DISK_FLIP] > 0;
}

static bool may_lose_outcome(const struct job_history *h, const struct job *job)
{
    const struct episode *e = h->episode;
    bool is_short = job->outcome_ms > 0 && job->outcome_ms < JOB_LONG_MS;
    bool may_be_due = !episode_healthy(e) || e->sim->now_us + ROUNDING_US >= job->sent_us + job->outcome_ms * MS;
    return h->may_evict || may_be_damaged(h) || (is_short && may_be_due);
}

/* --- States */

static bool may_have_succeeded(const struct job *job, const struct job_delivery *d)
{
    return (d->ack >= COMMAND_SENT || d->early_ack >= COMMAND_SENT) && d->ack_sent_us <= job->ended_us &&
           (d->decides || d->asks_late) && (job->decider == NULL || job->decider == d);
}

/* Returns true if something that was sent before the job had certainly ended explains its state. */
static bool has_cause(const struct job_history *h, const struct job *job, enum seen_state state)
{
    static const unsigned CAUSES[SEEN_STATES] = {[SEEN_CANCELLED] = OPERATION_CANCEL,
                                                 [SEEN_DISCARDED] = OPERATION_DISCARD,
                                                 [SEEN_PURGED] = OPERATION_PURGE,
                                                 [SEEN_SKIPPED] = OPERATION_SEEK | OPERATION_FORGET};
    if (state == SEEN_SUCCEEDED) {
        const struct job_delivery *d = job->deliveries;
        while (d != NULL && !may_have_succeeded(job, d)) {
            d = d->earlier;
        }
        return d != NULL && (!job->is_cancelled || d->early_ack >= COMMAND_SENT);
    }
    if (job->decider != NULL || (job->is_cancelled && state != SEEN_CANCELLED)) {
        return false;
    }
    if (state == SEEN_DISCARDED && episode_healthy(h->episode) && !history_shows_death(h, job)) {
        return false;
    }
    return history_has_operation(h, job, CAUSES[state], job->sent_us, job->ended_us) ||
           (state == SEEN_EXPIRED && job->topic->expires) || (state == SEEN_SKIPPED && history_may_lack_group(h, job));
}

static bool is_allowed(const struct job_history *h, const struct job *job, uint64_t asked_us, enum seen_state state)
{
    if (job->gone_us < asked_us) {
        return state == SEEN_UNKNOWN;
    }
    switch (state) {
    case SEEN_NOTHING:
        return false;
    case SEEN_UNFINISHED:
        return job->ended_us >= asked_us;
    case SEEN_WAITING:
        return job->ended_us >= asked_us && job->opens != NULL && job->opens->released_us >= asked_us;
    case SEEN_DEAD:
        return job->ended_us >= asked_us && (!episode_healthy(h->episode) || history_shows_death(h, job));
    case SEEN_FINISHED:
        return job->outcome_ms == 0 && (job->ended_us >= asked_us || job->outcome == SEEN_NOTHING) &&
               job->decider == NULL && history_may_be_over(h, job);
    case SEEN_UNKNOWN:
        return history_has_operation(h, job, OPERATION_DELETE, job->sent_us, NEVER_US);
    case SEEN_OUTCOME_EXPIRED:
        return history_may_have_asked(job) && may_lose_outcome(h, job) && history_may_be_over(h, job);
    default:
        return history_may_have_asked(job) && has_cause(h, job, state) &&
               (job->outcome == SEEN_NOTHING || job->outcome == state);
    }
}

enum seen_state report_check_state(struct job_history *h, struct job *job, uint64_t asked_us, slice_t row)
{
    struct episode *e = h->episode;
    enum seen_state state = reply_begins(row, "-NOTOPIC") ? SEEN_UNKNOWN : state_of(row);
    expect(e, state == SEEN_UNKNOWN || slice_eq(reply_text(reply_field(row, "id")), slice_str(job->id)),
           "Q21: expected the state of %s", job->id);
    expect(e, is_allowed(h, job, asked_us, state), "Q21: %s (job %td) cannot be %s; its outcome was %s", job->id,
           job - h->jobs, NAMES[state], NAMES[job->outcome]);
    if (state >= SEEN_UNKNOWN) {
        history_note_end(h, job);
        job->has_final_state = true;
    }
    job->is_forgotten |= state == SEEN_OUTCOME_EXPIRED;
    job->outcome = state >= SEEN_SUCCEEDED ? state : job->outcome;
    return state;
}

/* --- Descriptions */

static bool is_result_of(const struct job_history *h, const struct job_delivery *d, slice_t row)
{
    slice_t result = reply_field(row, "result"), type = reply_field(row, "result_type");
    if (!reply_begins(result, "$")) {
        bool ends_early = d->early_ack >= COMMAND_SENT && (d->ack != COMMAND_CONFIRMED || d != d->job->decider);
        return !reply_begins(type, "$") && (ends_early || !d->has_result);
    }
    return d->has_result && d->ack >= COMMAND_SENT &&
           history_is_text(result, (size_t)(d - h->deliveries), d->padding) &&
           slice_eq(reply_text(type), slice_str(d->has_type ? "json" : ""));
}

/* The result, the attempts and the progress must all belong to one delivery. A redrive resets the attempts. */
static void check_success(struct job_history *h, const struct job *job, slice_t row)
{
    uint64_t attempts = reply_number(reply_field(row, "deliveries"));
    bool is_reset = attempts == 0 && history_has_operation(h, job, OPERATION_REDRIVE, job->sent_us, job->ended_us);
    const struct job_delivery *d = job->deliveries;
    for (; d != NULL; d = d->earlier) {
        bool has_progress = d->progress != COMMAND_CONFIRMED ||
                            history_is_text(reply_field(row, "progress"), (size_t)(d - h->deliveries), 0);
        if (may_have_succeeded(job, d) && is_result_of(h, d, row) && (attempts == d->count || is_reset) &&
            has_progress) {
            break;
        }
    }
    expect(h->episode, d != NULL, "Q21: no worker has given %s this result and progress in attempt %" PRIu64, job->id,
           attempts);
}

static void check_outcome(struct job_history *h, struct job *job, slice_t row)
{
    static const char *const FIELDS[] = {"deliveries", "reason", "started",    "ended",
                                         "progress",   "result", "result_type"};
    struct episode *e = h->episode;
    if (job->outcome == SEEN_SUCCEEDED) {
        check_success(h, job, row);
    } else {
        expect(e, !reply_begins(reply_field(row, "result"), "$"), "Q21: %s has a result without success", job->id);
    }
    uint64_t details = 0;
    for (size_t i = 0; i < sizeof FIELDS / sizeof FIELDS[0]; i++) {
        details = hash_bytes(details, reply_field(row, FIELDS[i])) | 1;
    }
    expect(e, reply_begins(reply_field(row, "ended"), ":"), "Q21: the outcome of %s has no time", job->id);
    expect(e, job->details == 0 || job->details == details, "Q21: the details of %s have changed", job->id);
    job->details = details;
}

/* A message may end, and an outcome may go, while the leader reads it from disk. */
static void check_message(struct job_history *h, const struct job *job, enum seen_state state, slice_t row,
                          bool has_payload)
{
    size_t index = (size_t)(job - h->jobs);
    slice_t headers = reply_field(row, "headers");
    if (reply_begins(headers, "%")) {
        expect(h->episode,
               reply_number(reply_field(headers, "job")) == index &&
                   (!has_payload || history_is_text(reply_field(row, "payload"), index, job->padding)),
               "Q21: %s is described with another message", job->id);
        return;
    }
    bool is_kept = state >= SEEN_SUCCEEDED ? state < SEEN_PURGED && !may_lose_outcome(h, job)
                                           : state < SEEN_DEAD && !history_may_be_over(h, job);
    expect(h->episode, !is_kept || history_has_operation(h, job, OPERATION_DELETE, job->sent_us, NEVER_US),
           "Q21: %s is %s, but is described without its message", job->id, NAMES[state]);
}

static void check_batch_counts(struct job_history *h, const struct job_batch *batch, enum seen_state state, slice_t row)
{
    slice_t counts = reply_field(row, "batch");
    uint64_t published = reply_number(reply_field(counts, "published"));
    uint64_t ended = reply_number(reply_field(counts, "ended")), failed = reply_number(reply_field(counts, "failed"));
    expect(h->episode,
           reply_number(reply_field(counts, "size")) == batch->size && failed <= ended && ended <= published &&
               published <= batch->size && (state == SEEN_WAITING) == (ended < batch->size),
           "Q22: the counts of %s do not suit the state %s", batch->last->id, NAMES[state]);
}

/* Returns true if the receipt of the delivery that made the job a dead letter may have acknowledged it with EARLY. The
 * job has then succeeded, but is in flight until its result arrives. */
static bool may_await_late_result(const struct job *job)
{
    bool may = false;
    for (const struct job_delivery *d = job->deliveries; d != NULL; d = d->earlier) {
        bool group_counts = d->group == 0 || !job->names_group;
        may |= group_counts && d->early_ack >= COMMAND_SENT && d->count >= job->topic->max_deliver;
    }
    return may;
}

/* Returns true if a batch may have counted a member as dead before a late acknowledgement with EARLY. */
static bool is_late_member(const struct job *job, slice_t row)
{
    return job->member_of->failed > 0 && may_await_late_result(job) &&
           reply_begins(reply_text(reply_field(row, "consumer")), "late-");
}

/* Returns true if the job was found dead, and nothing can have revived it since. It may have ended, though. */
static bool is_still_dead(const struct job_history *h, const struct job *job)
{
    return job->dead_us != NEVER_US && !may_await_late_result(job) &&
           !history_has_operation(h, job, OPERATIONS_THAT_REVIVE, job->dead_asked_us, NEVER_US);
}

/* Checks a description, and returns its state. */
static enum seen_state check_description(struct job_history *h, struct job *job, uint64_t asked_us, slice_t row,
                                         bool has_payload)
{
    struct episode *e = h->episode;
    enum seen_state state = report_check_state(h, job, asked_us, row);
    check_message(h, job, state, row, has_payload);
    if (state >= SEEN_SUCCEEDED) {
        check_outcome(h, job, row);
    }
    if (state == SEEN_DEAD && !is_still_dead(h, job)) {
        job->dead_asked_us = asked_us;
        job->dead_since_us = e->sim->now_us;
    }
    job->dead_us = state == SEEN_DEAD ? e->sim->now_us : job->dead_us;
    if (state < SEEN_DEAD && job->opens != NULL) {
        check_batch_counts(h, job->opens, state, row);
    }
    if (state < SEEN_DEAD && job->member_of != NULL && job->outcome_ms > 0 && job->member_of->released_us < asked_us) {
        expect(e,
               is_late_member(job, row) ||
                   history_has_operation(h, job, OPERATIONS_THAT_REVIVE, job->sent_us, NEVER_US),
               "Q22: %s was delivered before its member %s had ended", job->member_of->last->id, job->id);
    }
    return state;
}

void report_check_description(struct job_history *h, struct job *job, uint64_t asked_us, slice_t reply)
{
    check_description(h, job, asked_us, reply, true);
}

/* --- Waiting */

/* Returns the job that has ended first, as far as that is certain, and sets *since_us. */
static const struct job *first_over(const struct job_history *h, const struct job_wait *w, uint64_t *since_us)
{
    const struct job *first = NULL;
    *since_us = NEVER_US;
    for (uint32_t i = 0; i < w->count; i++) {
        const struct job *job = w->jobs[i];
        /* If a dead letter without an outcome is discarded, another consumer group may still have it. */
        bool stays_over = is_still_dead(h, job) && (job->outcome_ms > 0 || !job->topic->has_two_groups);
        uint64_t over_us = stays_over ? min_u64(job->dead_since_us, job->ended_us) : job->ended_us;
        first = over_us < *since_us ? job : first;
        *since_us = min_u64(*since_us, over_us);
    }
    return first;
}

void report_check_wait(struct job_history *h, const struct job_wait *w, slice_t reply)
{
    struct episode *e = h->episode;
    uint32_t reported = 0;
    expect(e, reply_begins(reply, "*"), "Q24: expected an array");
    for (uint32_t i = 0; i < reply_count(reply); i++) {
        slice_t row = reply_element(reply, i);
        struct job *job = history_find(h, reply_field(row, "id"));
        uint32_t at = 0;
        while (at < w->count && w->jobs[at] != job) {
            at++;
        }
        if (!expect(e, at < w->count && !(reported >> at & 1), "Q24: a wait reports another message, or one twice")) {
            return;
        }
        reported |= 1u << at;
        expect(e, state_of(row) >= SEEN_DEAD, "Q24: a wait reports %s, which has not ended", job->id);
        check_description(h, job, w->sent_us, row, false);
    }
    uint64_t over_us;
    const struct job *missed = first_over(h, w, &over_us);
    if (reported == 0 && over_us < w->sent_us && w->replaced_us == NEVER_US) {
        expect(e, false, "Q24: a wait misses %s, which had ended before it began", missed->id);
    }
    /* A node's clock may be one percent fast. */
    uint64_t waited_us = (e->sim->now_us - w->sent_us) * 102 / 100 + ROUNDING_US;
    bool has_timed_out = w->timeout_ms > 0 && waited_us >= (uint64_t)w->timeout_ms * MS;
    expect(e, reported != 0 || has_timed_out || w->replaced_us != NEVER_US, "Q24: a wait ends early, with nothing");
}

void report_check_waiting(struct job_history *h, const struct job_wait *w)
{
    struct episode *e = h->episode;
    uint64_t over_us, now_us = e->sim->now_us;
    /* A reply that travels in tiny pieces needs a round trip for every few of them. */
    uint64_t patience_us = e->sim->r->reached[BOUND_WHOLE_REPLY_BYTES] > 0 ? PATIENCE_US : PROMPT_US;
    /* A node that meets a deleted topic looks up all topics of the wait again, one after another. */
    for (uint32_t i = 0; i < w->count && h->has_deleted; i++) {
        if (history_has_operation(h, w->jobs[i], OPERATION_DELETE, w->jobs[i]->sent_us, NEVER_US)) {
            patience_us = max_u64(patience_us, SECOND);
        }
    }
    if (!episode_healthy(e) || now_us < w->sent_us + patience_us) {
        return;
    }
    const struct job *job = first_over(h, w, &over_us);
    expect(e, job == NULL || now_us < over_us + patience_us, "Q24: a wait goes on, although %s has ended",
           job != NULL ? job->id : "");
    expect(e, now_us - patience_us < w->replaced_us, "Q24: a wait goes on, although a later one has begun");
    expect(e, w->timeout_ms == 0 || now_us - patience_us < w->sent_us + (uint64_t)w->timeout_ms * MS,
           "Q24: a wait outlasts its timeout");
}

/* --- Batches */

/* A dead letter succeeds only if it is revived, or if the receipt of its last delivery acknowledges it. */
static bool has_succeeded_at_once(const struct job_history *h, const struct job *job)
{
    bool may_hide_death =
        !history_has_one_decider(job) || history_has_operation(h, job, OPERATIONS_THAT_REVIVE, job->sent_us, NEVER_US);
    return job->outcome == SEEN_SUCCEEDED && !history_shows_death(h, job) &&
           (episode_healthy(h->episode) || !may_hide_death);
}

void report_check_batches(struct job_history *h)
{
    for (const struct job_batch *batch = h->batches; batch < h->batches + h->n_batches; batch++) {
        uint32_t least = 0, most = batch->size;
        jobs_each(job, h)
        {
            if (job->member_of == batch && job->outcome_ms > 0) {
                least += job->outcome > SEEN_SUCCEEDED || job->dead_us != NEVER_US;
                most -= has_succeeded_at_once(h, job);
            }
        }
        expect(h->episode, batch->released_us == NEVER_US || (least <= batch->failed && batch->failed <= most),
               "Q22: %s reports %" PRIu64 " failures, instead of %u to %u", batch->last->id, batch->failed, least,
               most);
    }
}
