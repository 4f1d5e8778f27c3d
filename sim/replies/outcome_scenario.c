/* The scenario `outcomes` (docs/internals/simulator.md, "Outcomes"). Its clients (job_clients.h) never wait for each
 * other, and reconnect after a failure, so one history (job_history.h) spans all faults of a run. */
#include "checks/check_lost_messages.h"
#include "replies/job_clients.h"
#include "replies/scenarios.h"

#include "utils/alloc.h"
#include "utils/hash.h"

#include <stdio.h>
#include <stdlib.h>

enum {
    STEP_US = 2 * MS,
    RECONNECT_US = 50 * MS,
    FAULTLESS_US = 3 * SECOND,
    RECOVERY_US = 60 * SECOND,
    /* With faults, an episode lasts until they end, and spreads its jobs over that time. */
    FAULTY_SLOWDOWN = 4,
    REPLACEMENT_US = 1500 * MS,
};

/* Each connection's client, and the mean pause between its commands while there is work. */
static const struct {
    job_client *next;
    uint32_t pause_us;
} ROLES[EPISODE_CONNECTIONS] = {{job_worker, 0},       {job_worker, 0},          {job_publisher, 12 * MS},
                                {job_waiter, 10 * MS}, {job_inspector, 10 * MS}, {job_operator, 60 * MS}};

struct job_connection {
    struct job_request requests[2]; /* Only the waiter sends a second one before the first is answered. */
    uint32_t n_requests;
    uint64_t next_us; /* The time of its next command, or of its next attempt to connect. */
};

struct outcome_run {
    struct job_load load;
    struct job_connection connections[EPISODE_CONNECTIONS];
};

/* --- Connections */

/* Returns true for the errors that the operator and late workers cause, all of which mean that nothing was done.
 */
static bool is_ordinary_error(const struct job_history *h, slice_t reply)
{
    static const char *const ERRORS[] = {"-STALERECEIPT",
                                         "-NOBATCH",
                                         "-NOTOPIC",
                                         "-NOGROUP",
                                         "-EXECABORT",
                                         "-UNBLOCKED",
                                         "-ERR the consumer group has consumers"};
    for (size_t i = 0; i < sizeof ERRORS / sizeof ERRORS[0]; i++) {
        if (reply_begins(reply, ERRORS[i])) {
            return true;
        }
    }
    return (h->may_evict && (reply_begins(reply, "-OOM") || reply_begins(reply, "-LIMIT"))) ||
           (h->has_deleted && reply_begins(reply, "-ERR")); /* The new topic may have fewer partitions. */
}

static void on_hello(struct job_load *l, const struct job_request *r, slice_t reply)
{
    (void)r;
    expect_if_healthy(l->history.episode, reply_begins(reply, "%"), "RP-served: HELLO failed");
}

static void receive(struct outcome_run *run, uint32_t connection)
{
    struct job_connection *k = &run->connections[connection];
    struct episode *e = run->load.history.episode;
    struct job_request *r = k->requests;
    slice_t reply = episode_receive_or_refusal(e, connection);
    reply = reply.len > 0 ? reply : SLICE_LIT("-REFUSED\r\n");
    if (r->leading_replies > 0) {
        r->leading_replies--;
        /* If MULTI itself was refused, the commands have run one by one. */
        expect_if_healthy(e, !reply_begins(reply, "-") || is_ordinary_error(&run->load.history, reply),
                          "RP-served: a transaction failed");
        return;
    }
    bool is_known =
        !reply_begins(reply, "-") || reply_begins(reply, "-REFUSED") || is_ordinary_error(&run->load.history, reply);
    if (expect_if_healthy(e, is_known, "RP-served: a command failed")) {
        r->on_reply(&run->load, r, reply);
        k->requests[0] = k->requests[1];
        k->n_requests--;
    }
}

static void send_next(struct outcome_run *run, uint32_t connection)
{
    struct job_connection *k = &run->connections[connection];
    struct episode *e = run->load.history.episode;
    struct job_request *r = &k->requests[k->n_requests];
    struct buf text = {0};
    *r = (struct job_request){.sent_us = e->sim->now_us};
    ROLES[connection].next(&run->load, r, &text);
    if (text.len > 0) {
        episode_send(e, connection, "%.*s", (int)text.len, (const char *)text.ptr);
        k->requests[0].wait.replaced_us = k->n_requests++ > 0 ? r->sent_us : NEVER_US;
    }
    buf_fini(&text);
    bool hurries = run->load.phase != PHASE_WORK && ROLES[connection].next == job_inspector;
    uint64_t pause_us = (uint64_t)ROLES[connection].pause_us * (e->is_faultless ? 1 : FAULTY_SLOWDOWN);
    k->next_us = e->sim->now_us + (hurries ? 0 : draw_exp(&e->prng, pause_us));
}

/* Advances a client without waiting. What would abandon another episode only closes its connection. */
static void step_client(struct outcome_run *run, uint32_t connection)
{
    struct job_connection *k = &run->connections[connection];
    struct episode *e = run->load.history.episode;
    struct sim_client *socket = e->connections[connection].client;
    uint64_t now_us = e->sim->now_us;
    while (k->n_requests > 0 && episode_active(e) && episode_has_reply(e, connection)) {
        receive(run, connection);
    }
    bool is_waiting = k->n_requests > 0 && k->requests[0].wait.count > 0;
    if (is_waiting) {
        report_check_waiting(&run->load.history, &k->requests[0].wait);
    }
    bool replaces = is_waiting && k->n_requests == 1 && episode_draw(e, REPLACEMENT_US / STEP_US) == 0;
    if (k->n_requests > 0) {
        bool is_overdue = now_us >= k->requests[k->n_requests - 1].sent_us + PATIENCE_US;
        expect_if_healthy(e, socket->conn >= 0 && (!is_overdue || (is_waiting && k->n_requests == 1)),
                          "RP-served: connection %u got no reply", connection);
    }
    if (!episode_active(e)) {
        client_close(e->sim, socket);
        *k = (struct job_connection){.next_us = now_us + RECONNECT_US};
    } else if (replaces || (k->n_requests == 0 && now_us >= k->next_us && socket->conn >= 0)) {
        send_next(run, connection);
    } else if (k->n_requests == 0 && now_us >= k->next_us) {
        client_connect(e->sim, socket, episode_choose_node(e));
        episode_send(e, connection, "HELLO 3");
        k->requests[k->n_requests++] = (struct job_request){.on_reply = on_hello, .sent_us = now_us};
    }
    e->is_abandoned = false;
}

static void step_all(struct outcome_run *run)
{
    struct episode *e = run->load.history.episode;
    episode_sleep(e, STEP_US);
    e->is_abandoned = false;
    e->slept_us = e->sim->slept_us;
    for (uint32_t i = 0; i < EPISODE_CONNECTIONS && !e->sim->failed; i++) {
        step_client(run, i);
    }
}

/* --- Phases */

static void create_topic(struct episode *e, struct job_topic *topic, uint32_t number)
{
    static const char *const RETENTIONS[] = {" MAXAGE 300", " RETENTION 1000", " MAXAGE 25000000000", "", "", ""};
    uint32_t retention = episode_draw(e, sizeof RETENTIONS / sizeof RETENTIONS[0]);
    uint32_t partitions = 1 + episode_draw(e, 3);
    bool is_tagged = number < JOB_BATCH_TOPICS, is_ordered = episode_draw(e, 4) == 0;
    snprintf(topic->name, sizeof topic->name, is_tagged ? "{%s}%u" : "%s-%u", e->name, number);
    topic->max_deliver = 2 + episode_draw(e, 3);
    topic->has_two_groups = episode_draw(e, 3) == 0;
    topic->retains = retention < 3;
    topic->expires = retention < 2;
    slice_t reply = episode_retry(e, CONTROL, "QUEUE.CREATE %s PARTITIONS %u MAXDELIVER %u BACKOFF 30%s%s%s",
                                  topic->name, partitions, topic->max_deliver, RETENTIONS[retention],
                                  is_ordered ? " ORDERED key" : "", is_tagged ? "" : queue_placement(e->sim));
    expect_reply(e, reply, "+OK");
    for (uint32_t group = 0; group <= topic->has_two_groups; group++) {
        expect_reply(e, episode_retry(e, CONTROL, "QUEUE.SEEK %s GROUP g%u BEGIN", topic->name, group), "+OK");
    }
}

/* Returns the number of jobs that the present phase has yet to deal with, and sets *first to one of them. */
static uint32_t count_left(struct job_load *l, const struct job **first)
{
    uint32_t left = 0;
    jobs_each(job, &l->history)
    {
        if (l->phase == PHASE_DRAIN ? job_is_open(job) : job >= l->history.jobs + l->audited && job->id[0] != '\0') {
            *first = left++ == 0 ? job : *first;
        }
    }
    return left;
}

/* Runs a phase after the faults, which may take its time as long as fewer jobs are left. */
static void finish(struct outcome_run *run, enum job_phase phase)
{
    struct episode *e = run->load.history.episode;
    const struct job *first = NULL;
    uint64_t deadline_us = 0;
    run->load.phase = phase;
    for (uint32_t left, fewest = UINT32_MAX; !e->sim->failed && (left = count_left(&run->load, &first)) > 0;) {
        deadline_us = left < fewest ? e->sim->now_us + RECOVERY_US : deadline_us;
        fewest = left < fewest ? left : fewest;
        expect(e, e->sim->now_us < deadline_us, "%s: %u jobs get no outcome, among them %s",
               first->opens != NULL ? "Q22" : "Q21", left, first->id);
        step_all(run);
    }
}

static void check_replicas(struct sim *s)
{
    for (const struct sim_node *n = s->nodes; n < s->nodes + s->n_nodes; n++) {
        for (uint32_t g = 0; g < s->n_groups && n->up && !s->failed; g++) {
            if (node_consensus(n->node, g) != NULL && node_applied(n->node, g) == s->canon[g].count) {
                queue_check_stored(s, n, g);
            }
        }
    }
}

static void trace_summary(struct job_history *h)
{
    uint32_t counts[SEEN_STATES] = {0}, released = 0, lost = 0;
    jobs_each(job, h)
    {
        counts[job->outcome]++;
        lost += job->outcome_ms == JOB_LONG_MS && job->is_forgotten;
        released += job->opens != NULL && job->opens->released_us != NEVER_US;
    }
    TRACE(h->episode->sim,
          "episode has %u jobs: %u succeeded, %u cancelled, %u discarded, %u purged, %u skipped, %u expired; "
          "%u were evicted; %u of %u batches were released",
          h->n_jobs, counts[SEEN_SUCCEEDED], counts[SEEN_CANCELLED], counts[SEEN_DISCARDED], counts[SEEN_PURGED],
          counts[SEEN_SKIPPED], counts[SEEN_EXPIRED], lost, released, h->n_batches);
}

static bool has_any_request(struct job_history *h)
{
    bool has_any = false;
    jobs_each(job, h)
    {
        has_any |= job->outcome_ms > 0 && job->id[0] != '\0';
    }
    return has_any;
}

static void run_phases(struct outcome_run *run)
{
    struct job_history *h = &run->load.history;
    struct episode *e = h->episode;
    struct sim *s = e->sim;
    uint64_t end_us = s->now_us + FAULTLESS_US;
    while (!s->failed && (e->is_faultless ? s->now_us < end_us : !s->healed)) {
        step_all(run);
    }
    if (!has_any_request(h)) {
        return; /* The cluster may never have been upgraded. */
    }
    finish(run, PHASE_DRAIN);
    finish(run, PHASE_AUDIT);
    report_check_batches(h);
    check_replicas(s);
    trace_summary(h);
}

void scenario_outcomes(struct episode *e)
{
    struct outcome_run *run = xcalloc(1, sizeof *run);
    struct job_history *h = &run->load.history;
    h->episode = e;
    for (uint32_t i = 0; i < JOB_TOPICS; i++) {
        create_topic(e, &h->topics[i], i);
    }
    /* A quota would affect later episodes, so only the last one may set it. Node types may rule it out. */
    bool is_last = !e->is_faultless || e->sim->now_us + FAULTLESS_US >= (uint64_t)e->sim->o.seconds * SECOND;
    run->load.evicts = is_last && !e->sim->has_node_types && hash_u64(e->sim->o.seed) % 4 == 0;
    if (episode_active(e)) {
        run_phases(run);
    }
    free(run);
}
