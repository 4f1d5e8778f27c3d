/* Implements limit_survey.h. */
#include "nodes/queue_node/doors/limit_survey.h"

#include "nodes/queue_node/doors/queue_door.h"
#include "nodes/queue_node/machine/queue_control.h"
#include "nodes/queue_node/machine/queue_limits.h"

#include <sys/param.h>

enum { SURVEY_INTERVAL_MS = 200 };

struct survey {
    struct gather g;
    struct node_group *home;
    uint64_t topic;
    struct buf group;
    bool has_failure;
    uint32_t n_reports, raft_groups[LIMIT_PARTITIONS];
    struct slot_report reports[LIMIT_PARTITIONS];
};

static void take_report(struct node *n, struct gather *g, uint32_t raft_group, slice_t result)
{
    (void)n;
    struct survey *s = (struct survey *)g;
    if (s->n_reports < LIMIT_PARTITIONS && slot_report_get(result, &s->reports[s->n_reports])) {
        s->raft_groups[s->n_reports++] = raft_group;
    }
}

static void note_failure(struct node *n, struct gather *g, uint32_t raft_group, slice_t error)
{
    (void)n, (void)raft_group, (void)error;
    ((struct survey *)g)->has_failure = true;
}

/* Returns the most messages that can be in flight from now on, if all Raft groups get this ceiling. */
static uint64_t most_in_flight(const struct survey *s, uint32_t slots)
{
    uint64_t sum = 0;
    for (const struct slot_report *r = s->reports; r < s->reports + s->n_reports; r++) {
        sum += MAX(r->in_flight, limit_share(&r->config, slots));
    }
    return sum;
}

static struct slot_ceiling choose_ceiling(const struct survey *s)
{
    struct slot_ceiling best = {0};
    uint32_t limit = GROUP_LIMIT_MAX;
    const struct slot_report *end = s->reports + s->n_reports;
    for (const struct slot_report *r = s->reports; r < end; r++) {
        best.generation = MAX(best.generation, r->ceiling.generation);
        limit = r->config.limits.concurrency > 0 ? MIN(limit, r->config.limits.concurrency) : limit;
    }
    bool all_fit = true;
    for (const struct slot_report *r = s->reports; r < end; r++) {
        /* A count is of no use while its Raft group may still start deliveries under an older ceiling. */
        if (r->ceiling.generation < best.generation || (s->has_failure && s->n_reports < r->config.shares)) {
            return best;
        }
        all_fit &= r->in_flight <= limit_share(&r->config, limit);
    }
    for (uint32_t high = limit; best.slots < high;) {
        uint32_t middle = high - (high - best.slots) / 2;
        if (most_in_flight(s, middle) <= limit) {
            best.slots = middle;
        } else {
            high = middle - 1;
        }
    }
    best.slots = all_fit ? NO_CEILING : best.slots;
    return best;
}

static void send_ceiling(struct node *n, struct gather *g, struct buf *reply)
{
    (void)reply;
    struct survey *s = (struct survey *)g;
    struct slot_ceiling ceiling = choose_ceiling(s);
    struct buf argument = {0};
    slot_ceiling_put(&argument, ceiling);
    struct queue_control o = {s->topic, CONTROL_CEILING, buf_slice(&s->group), 0, buf_slice(&argument)};
    for (uint32_t i = 0; i < s->n_reports; i++) {
        if (slot_ceiling_replaces(ceiling, s->reports[i].ceiling)) {
            struct request *r = queue_request(n, s->raft_groups[i], QUEUE_OP_CONTROL, request_done_ignore);
            queue_put_control(&r->payload, &o);
            request_submit(n, r);
        }
    }
    buf_fini(&argument);
    group_queue(s->home)->survey_ms = n->now_ms + SURVEY_INTERVAL_MS;
}

static void survey_fini(struct gather *g)
{
    buf_fini(&((struct survey *)g)->group);
}

static const struct gather_kind SURVEY = {.size = sizeof(struct survey),
                                          .take = take_report,
                                          .refused = note_failure,
                                          .end = send_ceiling,
                                          .fini = survey_fini};

void limit_survey_duty(struct node *n, struct node_group *g)
{
    struct queue_query q = {.kind = QQ_SLOTS};
    if (!g->may.keep_time || n->now_ms < group_queue(g)->survey_ms ||
        !queue_sm_next_ceiling(queue_machine(g)->sm, &q.topic, &q.name)) {
        return;
    }
    group_queue(g)->survey_ms = n->now_ms + n->opt.request_timeout_ms;
    struct survey *s = gather_new(n, &SURVEY, NULL);
    s->home = g;
    s->topic = q.topic;
    buf_append_slice(&s->group, q.name);
    q.name = buf_slice(&s->group);
    /* Only the topic directory knows which Raft groups have the other partitions, so all are asked. */
    for (uint32_t i = 0; i < node_groups_of(n, SERVICE_QUEUE).count; i++) {
        struct request *r = gather_ask(n, &s->g, topics_group(n) + i, topics_group(n) + i);
        buf_put_u8(&r->payload, SERVICE_QUEUE);
        queue_query_encode(&r->payload, &q);
        request_submit(n, r);
    }
    gather_go(n, &s->g);
}
