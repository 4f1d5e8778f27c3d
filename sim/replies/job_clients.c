/* Implements job_clients.h. No client repeats a command whose outcome is unknown. */
#include "replies/job_clients.h"

#include "nodes/replicated/cluster_features.h"
#include "utils/compare.h"

enum {
    /* A partition remembers 256 separate runs of expired outcomes, which so few jobs cannot exceed. */
    STORED_JOBS_MAX = 400,
    BATCH_SIZE_MAX = 6,
    UNIQUE_KEYS = 3,
    CONSUMERS = 2,
    RECENT_JOBS = 40,
    VISIBILITY_MS = 400,
    WORK_US = 20 * MS,
    /* Outcomes keep a sixteenth of a quota that the queues have filled, and at most half of any. */
    LOW_QUOTA_MIN = 8 * 1024,
    LOW_QUOTA_MAX = 64 * 1024,
};

static uint32_t draw(struct job_load *l, uint32_t n)
{
    return episode_draw(l->history.episode, n);
}

static uint64_t now_us(const struct job_load *l)
{
    return l->history.episode->sim->now_us;
}

/* A few texts are large enough to be stored in fragments. */
static uint32_t draw_padding(struct job_load *l)
{
    return draw(l, draw(l, 60) == 0 ? 30000 : 200);
}

static uint32_t draw_group(struct job_load *l, const struct job_topic *topic)
{
    return topic->has_two_groups ? draw(l, 2) : 0;
}

/* Returns a job whose ID is known, or NULL. Most are recent, and many are being waited for. */
static struct job *draw_job(struct job_load *l)
{
    struct job_history *h = &l->history;
    if (l->wait.count > 0 && draw(l, 3) == 0) {
        return l->wait.jobs[draw(l, l->wait.count)];
    }
    uint32_t range = draw(l, 4) == 0 || h->n_jobs < RECENT_JOBS ? h->n_jobs : RECENT_JOBS;
    struct job *job = range > 0 ? &h->jobs[h->n_jobs - 1 - draw(l, range)] : NULL;
    return job != NULL && job->id[0] != '\0' ? job : NULL;
}

static bool is_listed(const struct job_wait *w, const struct job *job)
{
    for (uint32_t i = 0; i < w->count; i++) {
        if (w->jobs[i] == job) {
            return true;
        }
    }
    return false;
}

bool job_is_open(const struct job *job)
{
    return job->id[0] != '\0' && job->outcome_ms > 0 && !job->has_final_state;
}

static void ignore_reply(struct job_load *l, const struct job_request *r, slice_t reply)
{
    (void)l, (void)r, (void)reply;
}

/* --- The publisher */

static struct job *add_job(struct job_load *l, uint32_t topics)
{
    struct job_history *h = &l->history;
    struct job *job = &h->jobs[h->n_jobs++];
    uint32_t form = draw(l, 8);
    *job = (struct job){.topic = &h->topics[draw(l, topics)],
                        .fate = COMMAND_SENT,
                        .outcome_ms = form > 1 ? JOB_LONG_MS : 0,
                        .sent_us = now_us(l),
                        .stored_us = NEVER_US,
                        .ended_us = NEVER_US,
                        .removed_us = NEVER_US,
                        .gone_us = NEVER_US,
                        .dead_us = NEVER_US};
    job->padding = draw_padding(l);
    job->outcome_ms = form == 1 ? 1 + draw(l, 2000) : job->outcome_ms;
    job->names_group = job->outcome_ms > 0 && draw(l, 2);
    job->delay_ms = draw(l, 5) == 0 ? 1 + draw(l, 500) : 0;
    return job;
}

static void add_single_job(struct job_load *l)
{
    struct job *job = add_job(l, JOB_TOPICS);
    job->delay_ms = draw(l, 12) == 0 ? JOB_LONG_MS : job->delay_ms;
    if (draw(l, 3) == 0) {
        /* A merge may give another message these options, so they are the same for all. */
        job->unique = 1 + draw(l, UNIQUE_KEYS);
        job->outcome_ms = draw(l, 2) * JOB_LONG_MS;
        job->names_group = false;
        job->delay_ms = job->unique == 1 ? job->delay_ms % JOB_LONG_MS : job->delay_ms; /* It has a KEY. */
    }
}

static struct job_batch *add_batch(struct job_load *l, struct job_batch *outer)
{
    struct job_history *h = &l->history;
    struct job_batch *batch = &h->batches[h->n_batches++];
    struct job *last = add_job(l, JOB_BATCH_TOPICS);
    *batch = (struct job_batch){.last = last, .size = draw(l, BATCH_SIZE_MAX + 1), .released_us = NEVER_US};
    last->opens = batch;
    last->member_of = outer;
    last->outcome_ms = JOB_LONG_MS;
    last->delay_ms = 0;
    return batch;
}

static struct job_batch *find_unfilled(struct job_history *h)
{
    for (struct job_batch *batch = h->batches; batch < h->batches + h->n_batches; batch++) {
        if (batch->confirmed < batch->size && !batch->is_closed && batch->last->fate != COMMAND_REFUSED) {
            return batch;
        }
    }
    return NULL;
}

static bool has_room(struct job_history *h)
{
    uint32_t stored = 0;
    jobs_each(job, h)
    {
        stored += job->fate != COMMAND_REFUSED;
    }
    return stored < STORED_JOBS_MAX && h->n_jobs < JOBS_MAX / 2;
}

/* Adds the jobs of the next command or transaction. */
static void add_jobs(struct job_load *l)
{
    struct job_history *h = &l->history;
    struct job_batch *unfilled = find_unfilled(h);
    bool adds_work = l->phase == PHASE_WORK && has_room(h);
    uint32_t form = draw(l, 24);
    if (unfilled != NULL && (!adds_work || form < 12) && h->n_jobs < JOBS_MAX) {
        add_job(l, JOB_BATCH_TOPICS)->member_of = unfilled;
    } else if (adds_work && form == 12 && h->n_batches > 0) {
        struct job_batch *any = &h->batches[draw(l, h->n_batches)]; /* Most are full, and must refuse it. */
        add_job(l, JOB_BATCH_TOPICS)->member_of = any;
    } else if (adds_work && (form == 13 || form == 14)) {
        add_batch(l, draw(l, 2) ? unfilled : NULL);
    } else if (adds_work && form == 15) {
        struct job_batch *batch = add_batch(l, NULL);
        for (uint32_t i = 0; i < batch->size; i++) {
            add_job(l, JOB_BATCH_TOPICS)->member_of = batch;
        }
    } else if (adds_work) {
        add_single_job(l);
    }
}

static void put_publish(const struct job_history *h, const struct job *job, struct buf *text)
{
    const char *name = h->episode->name;
    buf_printf(text, "QUEUE.PUBLISH %s ", job->topic->name);
    history_put_text(text, (size_t)(job - h->jobs), job->padding);
    buf_printf(text, " HEADER job %td%s", job - h->jobs, job->names_group ? " GROUP g0" : "");
    if (job->outcome_ms > 0) {
        buf_printf(text, " OUTCOME %" PRIu64, job->outcome_ms);
    }
    if (job->delay_ms > 0) {
        buf_printf(text, " DELAY %" PRIu64, job->delay_ms);
    }
    if (job->unique != 0) { /* The first two differ only in their KEY. */
        buf_printf(text, " UNIQUE u%u%s", job->unique / 3, job->unique == 1 ? " KEY 1" : "");
    } else if (job->padding % 2 == 0 && job->opens == NULL && job->delay_ms != JOB_LONG_MS) {
        /* In an ORDERED topic, the others would hold up their keys for ever. */
        buf_printf(text, " KEY %u PRIORITY %u", job->padding % 5, job->padding % 3);
    }
    if (job->member_of != NULL) {
        buf_printf(text, " BATCH %s-%td", name, job->member_of - h->batches);
    }
    if (job->opens != NULL) {
        buf_printf(text, " AFTER %s-%td %u", name, job->opens - h->batches, job->opens->size);
    }
}

static void on_published(struct job_load *l, const struct job_request *r, slice_t reply)
{
    for (uint32_t i = 0; i < r->n_jobs; i++) {
        history_on_published(&l->history, r->job + i, reply_begins(reply, "*") ? reply_element(reply, i) : reply);
    }
}

void job_publisher(struct job_load *l, struct job_request *r, struct buf *text)
{
    struct job_history *h = &l->history;
    r->on_reply = on_published;
    r->job = h->jobs + h->n_jobs;
    add_jobs(l);
    r->n_jobs = (uint32_t)(h->jobs + h->n_jobs - r->job);
    r->leading_replies = r->n_jobs > 1 ? 1 + r->n_jobs : 0;
    for (uint32_t i = 0; i < r->n_jobs; i++) {
        buf_append_str(text, i > 0 ? "\n" : r->n_jobs > 1 ? "MULTI\n" : "");
        put_publish(h, r->job + i, text);
    }
    buf_append_str(text, r->n_jobs > 1 ? "\nEXEC" : "");
}

/* --- Workers */

/* Some deliveries time out before their next command. */
static void continue_work(struct job_load *l, struct job_delivery *d)
{
    bool is_late = l->phase == PHASE_WORK && draw(l, 10) == 0;
    d->due_us = now_us(l) + (is_late ? VISIBILITY_MS * MS + draw(l, 200 * MS) : draw(l, WORK_US));
}

static void on_consumed(struct job_load *l, const struct job_request *r, slice_t reply)
{
    for (uint32_t i = 0; i < reply_count(reply); i++) {
        struct job_delivery *d = history_on_delivered(&l->history, r->group, r->sent_us, reply_element(reply, i));
        if (d != NULL) {
            continue_work(l, d);
        }
    }
}

static void on_acknowledged(struct job_load *l, const struct job_request *r, slice_t reply)
{
    history_on_acknowledged(&l->history, r->delivery, reply_begins(reply, "*") ? reply_element(reply, 0) : reply);
    if (r->delivery->ack == COMMAND_UNSENT) {
        continue_work(l, r->delivery);
    }
}

static void on_extended(struct job_load *l, const struct job_request *r, slice_t reply)
{
    r->delivery->progress = reply_number(reply) == 1 ? COMMAND_CONFIRMED : COMMAND_REFUSED;
    continue_work(l, r->delivery);
}

static void put_settlement(struct buf *text, const char *command, const struct job_delivery *d, const char *options)
{
    buf_printf(text, "QUEUE.%s %s GROUP g%u %s%s", command, d->job->topic->name, d->group, d->receipt, options);
}

static void acknowledge(struct job_load *l, struct job_request *r, bool is_early, struct buf *text)
{
    struct job_delivery *d = r->delivery;
    const struct job *job = d->job;
    r->on_reply = on_acknowledged;
    r->leading_replies = draw(l, 4) == 0 ? 2 : 0;
    d->ack_sent_us = min_u64(d->ack_sent_us, now_us(l));
    *(is_early ? &d->early_ack : &d->ack) = COMMAND_SENT;
    buf_append_str(text, r->leading_replies > 0 ? "MULTI\n" : "");
    put_settlement(text, "ACK", d, is_early ? " EARLY" : "");
    if (!is_early && draw(l, 5) != 0) {
        d->has_result = true;
        d->has_type = draw(l, 2);
        d->padding = draw_padding(l);
        buf_append_str(text, " RESULT ");
        history_put_text(text, (size_t)(d - l->history.deliveries), d->padding);
        buf_append_str(text, d->has_type ? " TYPE json" : "");
    }
    if (!is_early && job->outcome_ms == 0 && job->unique == 0 && job->member_of == NULL && draw(l, 2)) {
        d->asks_late = true;
        buf_printf(text, " OUTCOME %" PRIu64, JOB_LONG_MS);
    }
    buf_append_str(text, r->leading_replies > 0 ? "\nEXEC" : "");
}

static void settle(struct job_load *l, struct job_request *r, struct buf *text)
{
    static const char *const REJECTIONS[] = {" FATAL REASON broken", " REASON busy", "", " DELAY 50 SILENT"};
    struct job_delivery *d = r->delivery;
    bool kills = is_listed(&l->wait, d->job) && draw(l, 3) == 0; /* A death must wake the waiter too. */
    uint32_t form = l->phase != PHASE_WORK ? UINT32_MAX : kills ? 0 : draw(l, 20);
    d->due_us = NEVER_US;
    if (form < 4) {
        r->on_reply = ignore_reply;
        d->is_fatal = form == 0;
        put_settlement(text, "NACK", d, REJECTIONS[form]);
    } else if (form < 7 && d->progress == COMMAND_UNSENT) {
        r->on_reply = on_extended;
        d->progress = COMMAND_SENT;
        put_settlement(text, "EXTEND", d, "");
        buf_printf(text, " %u PROGRESS %td", VISIBILITY_MS, d - l->history.deliveries);
    } else if (form != 7) { /* Otherwise the worker has died. */
        acknowledge(l, r, form < 11 && d->early_ack == COMMAND_UNSENT, text);
    }
}

void job_worker(struct job_load *l, struct job_request *r, struct buf *text)
{
    struct job_history *h = &l->history;
    for (uint32_t i = 0; i < h->n_deliveries; i++) {
        if (h->deliveries[i].due_us <= now_us(l)) {
            r->delivery = &h->deliveries[i];
            settle(l, r, text);
            return;
        }
    }
    const struct job_topic *topic = &h->topics[draw(l, JOB_TOPICS)];
    r->on_reply = on_consumed;
    r->group = draw_group(l, topic);
    uint32_t count = 1 + draw(l, 4), consumer = draw(l, CONSUMERS);
    buf_printf(text, "QUEUE.CONSUME %s GROUP g%u CONSUMER c%u SHARED COUNT %u BLOCK 10 VISIBILITY %u", topic->name,
               r->group, consumer, count, l->phase == PHASE_WORK ? VISIBILITY_MS : 10 * VISIBILITY_MS);
}

/* --- The waiter and the inspector */

static void on_waited(struct job_load *l, const struct job_request *r, slice_t reply)
{
    if (!reply_begins(reply, "-")) {
        report_check_wait(&l->history, &r->wait, reply);
    }
}

void job_waiter(struct job_load *l, struct job_request *r, struct buf *text)
{
    struct job_wait *w = &r->wait;
    /* Most waits are for few jobs that have not ended, so that nothing hides a missing wake-up. */
    uint32_t wanted = 1 + draw(l, draw(l, 4) == 0 ? JOB_WAIT_MAX : 2);
    bool takes_any = draw(l, 3) == 0;
    *w = (struct job_wait){.timeout_ms = draw(l, 2), .sent_us = now_us(l), .replaced_us = NEVER_US};
    w->timeout_ms *= 1 + draw(l, 1500);
    for (uint32_t tries = 0; tries < 4 * JOB_WAIT_MAX && w->count < wanted; tries++) {
        struct job *job = draw_job(l);
        if (job != NULL && !is_listed(w, job) &&
            (takes_any || (job->ended_us == NEVER_US && job->dead_us == NEVER_US))) {
            w->jobs[w->count++] = job;
        }
    }
    for (uint32_t i = 0; i < w->count; i++) {
        if (i == 0) {
            buf_printf(text, "QUEUE.WAIT %u", w->timeout_ms);
        }
        buf_printf(text, " %s %s", w->jobs[i]->topic->name, w->jobs[i]->id);
    }
    r->on_reply = on_waited;
    l->wait = *w;
}

static void on_described(struct job_load *l, const struct job_request *r, slice_t reply)
{
    if (!reply_begins(reply, "-") || reply_begins(reply, "-NOTOPIC")) {
        report_check_description(&l->history, r->job, r->sent_us, reply);
        l->audited += l->phase == PHASE_AUDIT && r->job == l->history.jobs + l->audited;
    }
}

static void on_state(struct job_load *l, const struct job_request *r, slice_t reply)
{
    if (!reply_begins(reply, "-")) {
        report_check_state(&l->history, r->job, r->sent_us, reply_element(reply, 0));
    }
}

static void on_scanned(struct job_load *l, const struct job_request *r, slice_t reply)
{
    slice_t rows = reply_field(reply, "messages");
    for (uint32_t i = 0; i < reply_count(rows); i++) {
        slice_t row = reply_element(rows, i);
        struct job *job = history_find(&l->history, reply_field(row, "id"));
        expect(l->history.episode,
               job == NULL || report_check_state(&l->history, job, r->sent_us, row) >= SEEN_OUTCOME_EXPIRED,
               "Q21: a scan lists a message without an outcome");
    }
}

static struct job *next_to_describe(struct job_load *l)
{
    struct job_history *h = &l->history;
    if (l->phase == PHASE_WORK) {
        return draw_job(l);
    }
    while (l->phase == PHASE_AUDIT && l->audited < h->n_jobs && h->jobs[l->audited].id[0] == '\0') {
        l->audited++;
    }
    if (l->phase == PHASE_AUDIT) {
        return l->audited < h->n_jobs ? &h->jobs[l->audited] : NULL;
    }
    for (uint32_t i = 0; i < h->n_jobs; i++) {
        struct job *job = &h->jobs[l->next_job++ % h->n_jobs];
        if (job_is_open(job)) {
            return job;
        }
    }
    return NULL;
}

void job_inspector(struct job_load *l, struct job_request *r, struct buf *text)
{
    const struct job *job = r->job = next_to_describe(l);
    uint32_t form = l->phase == PHASE_WORK ? draw(l, 10) : UINT32_MAX;
    if (job != NULL && form == 0) {
        r->on_reply = on_scanned;
        buf_printf(text, "QUEUE.SCAN %s CURSOR 0 STATE ended COUNT 5", job->topic->name);
    } else if (job != NULL && form == 1) {
        r->on_reply = on_state;
        buf_printf(text, "QUEUE.STATE %s ID %s", job->topic->name, job->id);
    } else if (job != NULL) {
        r->on_reply = on_described;
        buf_printf(text, "QUEUE.DESCRIBE %s %s PAYLOAD", job->topic->name, job->id);
    }
}

/* --- The operator */

static void on_operated(struct job_load *l, const struct job_request *r, slice_t reply)
{
    history_on_operated(&l->history, r->operation, reply);
}

/* Returns a job that no worker may ever receive. A last message whose publish was not confirmed may have arrived after
 * its members were refused, and then holds up the batch of which it is a member itself. */
static struct job *find_stuck(struct job_history *h)
{
    jobs_each(job, h)
    {
        if (job->opens != NULL && job->member_of != NULL && job->fate == COMMAND_SENT) {
            job->member_of->may_hang = true;
        }
    }
    jobs_each(job, h)
    {
        bool may_hang = job->opens != NULL && (job->opens->may_hang || job->fate == COMMAND_SENT);
        if (job_is_open(job) && job->ended_us == NEVER_US && (job->delay_ms == JOB_LONG_MS || may_hang)) {
            return job;
        }
    }
    return NULL;
}

static enum operation_kind draw_operation(struct job_load *l)
{
    static const struct {
        enum operation_kind kind;
        uint32_t percent;
    } ODDS[] = {{OPERATION_PROMOTE, 15}, {OPERATION_PURGE, 5},    {OPERATION_SEEK, 8},   {OPERATION_FORGET, 3},
                {OPERATION_DISCARD, 12}, {OPERATION_REDRIVE, 10}, {OPERATION_QUOTA, 10}, {OPERATION_DELETE, 1}};
    /* Older cluster versions use the IDs of a deleted topic again. */
    bool may_delete = version_of_all_groups(l->history.episode->sim) == CLUSTER_VERSION_NEWEST;
    unsigned excluded = (l->evicts ? 0 : OPERATION_QUOTA) | (may_delete ? 0 : OPERATION_DELETE);
    uint32_t left = draw(l, 100);
    for (size_t i = 0; i < sizeof ODDS / sizeof ODDS[0]; left -= ODDS[i++].percent) {
        if (left < ODDS[i].percent) {
            return ODDS[i].kind & excluded ? OPERATION_CANCEL : ODDS[i].kind;
        }
    }
    return OPERATION_CANCEL;
}

static void put_seek_target(struct job_load *l, const struct job *job, struct buf *text)
{
    uint32_t form = draw(l, 4);
    const char *partition = strchr(job->id, ':') + 1, *offset = strchr(partition, ':') + 1;
    if (form < 2) {
        buf_append_str(text, form == 0 ? " BEGIN" : " END");
    } else {
        buf_printf(text, " OFFSET %s PARTITION %.*s", offset, (int)(offset - 1 - partition), partition);
    }
}

static void put_operation(struct job_load *l, struct job_request *r, const struct job *job, struct buf *text)
{
    enum operation_kind kind = r->operation->kind;
    const char *topic = job->topic->name;
    uint32_t group = draw_group(l, job->topic);
    for (; kind == OPERATION_FORGET && r->leading_replies < CONSUMERS; r->leading_replies++) {
        buf_printf(text, "QUEUE.LEAVE %s GROUP g%u CONSUMER c%u\n", topic, group, r->leading_replies);
    }
    if (kind == OPERATION_CANCEL) {
        buf_printf(text, "QUEUE.CANCEL %s %s%s", topic, draw(l, 2) ? "FORCE " : "", job->id);
    } else if (kind == OPERATION_PROMOTE) {
        buf_printf(text, "QUEUE.PROMOTE %s ID %s", topic, job->id);
    } else if (kind == OPERATION_PURGE || kind == OPERATION_DELETE) {
        buf_printf(text, "QUEUE.%s %s", kind == OPERATION_PURGE ? "PURGE" : "DELETE", topic);
    } else if (kind == OPERATION_QUOTA) {
        bool lowers = l->phase == PHASE_WORK && draw(l, 2);
        l->history.may_evict |= lowers;
        buf_printf(text, "CONFIG SET queue-memory-db0 %u",
                   lowers ? LOW_QUOTA_MIN + draw(l, LOW_QUOTA_MAX - LOW_QUOTA_MIN) : 0);
    } else {
        const char *command = kind == OPERATION_SEEK      ? "SEEK"
                              : kind == OPERATION_FORGET  ? "FORGET"
                              : kind == OPERATION_DISCARD ? "DISCARD"
                                                          : "REDRIVE";
        buf_printf(text, "QUEUE.%s %s GROUP g%u", command, topic, group);
    }
    if (kind == OPERATION_SEEK) {
        put_seek_target(l, job, text);
    }
}

/* Once the work has ended, the operator only removes what keeps a job from ending by itself. */
static struct job *choose_help(struct job_load *l, enum operation_kind *kind)
{
    struct job_history *h = &l->history;
    if (h->may_evict && l->drain_steps++ % 8 == 0) {
        *kind = OPERATION_QUOTA;
        return h->jobs;
    }
    jobs_each(job, h)
    {
        if (job_is_open(job) && job->dead_us != NEVER_US && job->dead_us + SECOND > now_us(l) && draw(l, 2)) {
            *kind = OPERATION_REDRIVE;
            return job;
        }
    }
    *kind = OPERATION_CANCEL;
    return find_stuck(h);
}

void job_operator(struct job_load *l, struct job_request *r, struct buf *text)
{
    struct job_history *h = &l->history;
    enum operation_kind kind = draw_operation(l);
    struct job *job = l->phase == PHASE_WORK ? draw_job(l) : choose_help(l, &kind);
    if (job == NULL || !expect(h->episode, h->n_operations < JOB_OPERATIONS_MAX, "Q21: the history is full")) {
        return;
    }
    h->has_deleted |= kind == OPERATION_DELETE;
    r->on_reply = on_operated;
    r->operation = &h->operations[h->n_operations++];
    *r->operation = (struct job_operation){kind, job->topic, kind & (OPERATION_CANCEL | OPERATION_PROMOTE) ? job : NULL,
                                           now_us(l), NEVER_US};
    put_operation(l, r, job, text);
}
