/* Implements the facts of job_history.h, and checks what publishers and workers are told. */
#include "replies/job_history.h"

#include "utils/compare.h"

void history_put_text(struct buf *out, size_t index, uint32_t padding)
{
    buf_printf(out, "%zu", index);
    memset(buf_reserve(out, padding), 'a' + (int)(index % 26), padding);
    out->len += padding;
}

bool history_is_text(slice_t reply, size_t index, uint32_t padding)
{
    struct buf text = {0};
    history_put_text(&text, index, padding);
    bool is_equal = slice_eq(reply_text(reply), buf_slice(&text));
    buf_fini(&text);
    return is_equal;
}

struct job *history_find(struct job_history *h, slice_t id)
{
    slice_t text = reply_text(id);
    jobs_each(job, h)
    {
        if (text.len > 0 && slice_eq(text, slice_str(job->id))) {
            return job;
        }
    }
    return NULL;
}

/* --- What may have happened */

bool history_has_operation(const struct job_history *h, const struct job *job, unsigned kinds, uint64_t from_us,
                           uint64_t to_us)
{
    for (const struct job_operation *o = h->operations; o < h->operations + h->n_operations; o++) {
        if (o->kind & kinds && o->topic == job->topic && (o->job == NULL || o->job == job) && o->sent_us <= to_us &&
            o->done_us >= from_us) {
            return true;
        }
    }
    return false;
}

bool history_has_one_decider(const struct job *job)
{
    return job->names_group || !job->topic->has_two_groups;
}

bool history_may_have_asked(const struct job *job)
{
    bool may_have = job->outcome_ms > 0 || job->unique != 0;
    for (const struct job_delivery *d = job->deliveries; d != NULL; d = d->earlier) {
        may_have |= d->asks_late && d->ack >= COMMAND_SENT;
    }
    return may_have;
}

bool history_may_lack_group(const struct job_history *h, const struct job *job)
{
    return job->names_group && job->topic->has_two_groups &&
           history_has_operation(h, job, OPERATION_FORGET | OPERATION_DELETE, 0, NEVER_US);
}

bool history_shows_death(const struct job_history *h, const struct job *job)
{
    /* A publish creates a deleted topic again, with the MAXDELIVER of some node. */
    bool shows = history_has_operation(h, job, OPERATION_DELETE, 0, NEVER_US);
    for (const struct job_delivery *d = job->deliveries; d != NULL; d = d->earlier) {
        shows |= (d->is_fatal || d->count >= job->topic->max_deliver) && (d->group == 0 || !job->names_group);
    }
    return shows;
}

bool history_may_be_over(const struct job_history *h, const struct job *job)
{
    /* After a fault, deliveries that nobody has received can make a dead letter. */
    bool may_be = !episode_healthy(h->episode) || job->topic->expires || history_shows_death(h, job) ||
                  history_may_lack_group(h, job) ||
                  history_has_operation(h, job, OPERATIONS_THAT_REMOVE, job->sent_us, NEVER_US);
    for (const struct job_delivery *d = job->deliveries; d != NULL; d = d->earlier) {
        may_be |= d->ack_sent_us != NEVER_US && (d->group == 0 || !job->names_group);
    }
    return may_be;
}

void history_note_end(const struct job_history *h, struct job *job)
{
    job->ended_us = min_u64(job->ended_us, h->episode->sim->now_us);
}

/* --- Publishes */

static void learn_id(struct job_history *h, struct job *job, slice_t id)
{
    struct episode *e = h->episode;
    const struct job *owner = history_find(h, id);
    expect(e, job->fate != COMMAND_REFUSED, "Q2: job %td is stored, although it was refused", job - h->jobs);
    expect(e, owner == (job->id[0] != '\0' ? job : NULL) && reply_text(id).len > 0,
           "Q3: job %td has two IDs, or that of another", job - h->jobs);
    reply_copy(id, job->id, sizeof job->id);
    job->stored_us = min_u64(job->stored_us, e->sim->now_us);
}

static bool share_unique_key(const struct job *a, const struct job *b)
{
    return a != b && a->topic == b->topic && a->unique == b->unique;
}

static void on_merged(struct job_history *h, struct job *job, slice_t id)
{
    struct episode *e = h->episode;
    struct job *target = history_find(h, id);
    job->fate = COMMAND_REFUSED;
    expect(e, job->id[0] == '\0', "Q23: %s is stored, although it was merged", job->id);
    if (target == NULL) {
        expect_if_healthy(e, false, "Q23: a publish is merged into a message that nobody has published");
        return;
    }
    expect(e, share_unique_key(job, target), "Q23: a publish is merged into %s, which has another key", target->id);
    expect(e, target->ended_us >= job->sent_us, "Q23: a publish is merged into %s, which has ended", target->id);
    for (const struct job_delivery *d = target->deliveries; d != NULL; d = d->earlier) {
        expect(e, d->received_us >= job->sent_us, "Q23: a publish is merged into %s after its delivery", target->id);
    }
    target->outcome_ms = max_u64(target->outcome_ms, job->outcome_ms);
}

/* A message with a long delay certainly waits, unless an operator has intervened. */
static void check_key_was_free(struct job_history *h, const struct job *job)
{
    jobs_each(other, h)
    {
        bool waits =
            share_unique_key(job, other) && other->delay_ms == JOB_LONG_MS && other->stored_us < job->sent_us &&
            !history_has_operation(h, other, OPERATIONS_THAT_REMOVE | OPERATION_PROMOTE, other->sent_us, NEVER_US);
        expect(h->episode, !waits, "Q23: %s is stored, although %s waits with its key", job->id, other->id);
    }
}

static void on_no_batch(struct job_history *h, struct job_batch *batch)
{
    const struct job *last = batch->last;
    bool is_explained = batch->confirmed == batch->size || last->fate != COMMAND_CONFIRMED ||
                        history_has_operation(h, last, OPERATIONS_THAT_REMOVE, last->sent_us, NEVER_US);
    jobs_each(member, h)
    {
        is_explained |= member->member_of == batch && member->fate == COMMAND_SENT;
    }
    expect(h->episode, is_explained, "Q22: the open batch of %s refuses a member", last->id);
    batch->is_closed = true;
}

void history_on_published(struct job_history *h, struct job *job, slice_t reply)
{
    struct episode *e = h->episode;
    struct job_batch *batch = job->member_of;
    if (reply_begins(reply, "-")) {
        job->fate = COMMAND_REFUSED;
        expect(e, job->id[0] == '\0', "Q2: %s is stored, although it was refused", job->id);
        if (reply_begins(reply, "-NOBATCH") && expect(e, batch != NULL, "Q22: a job without a batch is refused")) {
            on_no_batch(h, batch);
        }
        return;
    }
    if (job->unique != 0 && reply_number(reply_field(reply, "stored")) == 0) {
        on_merged(h, job, reply_field(reply, "id"));
        return;
    }
    learn_id(h, job, job->unique != 0 ? reply_field(reply, "id") : reply);
    job->fate = COMMAND_CONFIRMED;
    e->sim->r->publishes++;
    if (job->unique != 0) {
        check_key_was_free(h, job);
    }
    if (batch != NULL) {
        expect(e, ++batch->confirmed <= batch->size && batch->last->removed_us >= job->sent_us,
               "Q22: %s joins a batch that is full or cancelled", job->id);
    }
}

/* --- Deliveries */

static void on_released(struct job_history *h, struct job_batch *batch, slice_t headers)
{
    struct episode *e = h->episode;
    uint64_t failed = reply_number(reply_field(headers, "synaxis-batch-failed"));
    uint32_t over = 0;
    jobs_each(member, h)
    {
        over += member->member_of == batch && member->fate >= COMMAND_SENT && history_may_be_over(h, member);
    }
    expect(e, over >= batch->size, "Q22: %s is delivered after %u of %u members", batch->last->id, over, batch->size);
    expect(e,
           reply_number(reply_field(headers, "synaxis-batch-size")) == batch->size && failed <= batch->size &&
               (batch->released_us == NEVER_US || failed == batch->failed),
           "Q22: %s has wrong counts, or they have changed", batch->last->id);
    batch->failed = failed;
    batch->released_us = min_u64(batch->released_us, e->sim->now_us);
}

/* A QUEUE.SEEK may replay a finished message, and so may a consumer group that was forgotten. */
static void check_not_repeated(struct job_history *h, const struct job_delivery *d, uint64_t asked_us)
{
    const struct job *job = d->job;
    for (const struct job_delivery *other = d->earlier; other != NULL; other = other->earlier) {
        bool is_repeated = other->group == d->group && other->acked_us < asked_us &&
                           !history_has_operation(h, job, OPERATION_SEEK | OPERATION_FORGET, job->sent_us, NEVER_US);
        expect(h->episode, !is_repeated, "%s: %s is delivered after its acknowledgement",
               job->opens != NULL ? "Q22" : "Q6", job->id);
    }
    expect(h->episode, job->removed_us >= asked_us, "Q21: %s is delivered after its removal", job->id);
}

struct job_delivery *history_on_delivered(struct job_history *h, uint32_t group, uint64_t asked_us, slice_t message)
{
    struct episode *e = h->episode;
    uint64_t index = reply_number(reply_field(message, "payload"));
    if (!expect(e, index < h->n_jobs && history_is_text(reply_field(message, "payload"), index, h->jobs[index].padding),
                "Q2: a worker receives a message that nobody has published") ||
        !expect(e, h->n_deliveries < JOB_DELIVERIES_MAX, "Q21: the history is full")) {
        return NULL;
    }
    struct job *job = &h->jobs[index];
    struct job_delivery *d = &h->deliveries[h->n_deliveries++];
    *d = (struct job_delivery){.job = job,
                               .earlier = job->deliveries,
                               .group = group,
                               .count = (uint32_t)reply_number(reply_field(message, "deliveries")),
                               .decides = reply_number(reply_field(message, "outcome")) == 1,
                               .received_us = e->sim->now_us,
                               .ack_sent_us = NEVER_US,
                               .acked_us = NEVER_US};
    reply_copy(reply_field(message, "receipt"), d->receipt, sizeof d->receipt);
    job->deliveries = d;
    learn_id(h, job, reply_field(message, "id"));
    check_not_repeated(h, d, asked_us);
    bool group_counts = group == 0 || !job->names_group;
    expect(e, !d->decides || (group_counts && (job->outcome_ms > 0 || job->unique != 0) && job->ended_us >= asked_us),
           "Q21: g%u is told that it decides the outcome of %s", group, job->id);
    if (!d->decides && group_counts && job->outcome_ms > 0) {
        expect(e, history_may_be_over(h, job), "Q21: g%u is not told that it decides the outcome of %s", group,
               job->id);
        history_note_end(h, job);
    }
    if (job->opens != NULL) {
        on_released(h, job->opens, reply_field(message, "headers"));
    }
    e->sim->r->deliveries++;
    return d;
}

void history_on_acknowledged(struct job_history *h, struct job_delivery *d, slice_t reply)
{
    struct episode *e = h->episode;
    struct job *job = d->job;
    bool is_early = d->ack == COMMAND_UNSENT;
    bool is_confirmed = !reply_begins(reply, "-") && expect_integer(e, reply, 1);
    *(is_early ? &d->early_ack : &d->ack) = is_confirmed ? COMMAND_CONFIRMED : COMMAND_REFUSED;
    if (!is_confirmed) {
        return;
    }
    d->acked_us = min_u64(d->acked_us, e->sim->now_us);
    e->sim->r->acks++;
    if (d->decides && history_has_one_decider(job)) {
        expect(e, job->decider == NULL || job->decider == d, "Q21: two deliveries have decided %s", job->id);
        job->decider = d;
    }
    if (!is_early && (d->decides || d->asks_late)) {
        history_note_end(h, job);
    }
}

/* --- Operations */

void history_on_operated(struct job_history *h, struct job_operation *o, slice_t reply)
{
    uint64_t now_us = o->done_us = h->episode->sim->now_us;
    bool removes = o->kind == OPERATION_PURGE || o->kind == OPERATION_DELETE ||
                   (o->kind == OPERATION_CANCEL && reply_number(reply) == 1);
    if (!removes || reply_begins(reply, "-")) {
        return;
    }
    jobs_each(job, h)
    {
        if (o->job != NULL ? job == o->job : job->topic == o->topic && job->stored_us < o->sent_us) {
            history_note_end(h, job);
            job->removed_us = min_u64(job->removed_us, now_us);
            job->gone_us = o->kind == OPERATION_DELETE ? min_u64(job->gone_us, now_us) : job->gone_us;
            /* Other topics also store messages that have ended. */
            job->is_cancelled |= o->kind == OPERATION_CANCEL && !job->topic->retains && !job->topic->has_two_groups;
        }
    }
}
