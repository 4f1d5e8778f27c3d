/* Implements the checks for lost messages (check_lost_messages.h). */
#include "checks/check_lost_messages.h"

#include "nodes/queue_node/group_queue.h"
#include "nodes/queue_node/log/queue_log_merge.h"
#include "nodes/queue_node/machine/queue_key_streams.h"
#include "nodes/queue_node/machine/queue_outcomes.h"
#include "sim_queue.h"

struct stored_walk {
    struct sim *s;
    const struct sim_node *node;
    const struct queue_machine *machine;
    uint64_t topic;
};

static void check_partition_is_stored(void *arg, uint32_t partition)
{
    const struct stored_walk *w = arg;
    struct partition_info info = {0};
    queue_sm_partition(w->machine->sm, w->topic, partition, &info);
    for (uint64_t offset = info.start; offset < info.end && !w->s->failed; offset++) {
        if (!queue_log_has(w->machine->log, w->topic, partition, offset) &&
            queue_sm_needs(w->machine->sm, w->topic, partition, offset, offset)) {
            sim_fail(w->s, "Q17: n%u group %u lacks the message %u:%llu of topic %llu", w->node->index + 1,
                     w->machine->group, partition, (unsigned long long)offset, (unsigned long long)w->topic);
        }
    }
}

static void check_topic_is_stored(void *arg, uint64_t topic, slice_t name, const struct topic_config *config)
{
    struct stored_walk *w = arg;
    (void)name;
    w->topic = topic;
    if (!config->stream || !queue_sm_stream_is_small(w->machine->sm, topic)) {
        queue_sm_partitions(w->machine->sm, topic, check_partition_is_stored, w);
    }
}

/* This reads the outcomes themselves, because queue_sm_needs() could have forgotten them. */
static void check_outcomes_are_stored(const struct stored_walk *w, const struct partition *p)
{
    struct queue_log *log = w->machine->log;
    uint64_t topic = topic_root(p->topic->id);
    rows_each (struct outcome_row, row, job_table(p, JOB_OUTCOMES)) {
        bool has_record = queue_log_has(log, topic, p->number + OUTCOME_PARTITIONS, row->number);
        if (!outcome_unpack(row).is_range && !(has_record && queue_log_has(log, topic, p->number, row->offset))) {
            sim_fail(w->s, "Q21: n%u group %u lacks the %s of the outcome of %u:%llu of topic %llu", w->node->index + 1,
                     w->machine->group, has_record ? "message" : "record", p->number, (unsigned long long)row->offset,
                     (unsigned long long)topic);
        }
    }
}

void queue_check_stored(struct sim *s, const struct sim_node *n, uint32_t group)
{
    struct stored_walk w = {.s = s, .node = n, .machine = queue_machine(&n->node->groups[group])};
    queue_sm_topics(w.machine->sm, check_topic_is_stored, &w);
    list_each (it, &w.machine->sm->jobs) {
        check_outcomes_are_stored(&w, CONTAINER_OF(it, struct part_jobs, link)->part);
    }
}

/* A delivery that is given back is not counted, and by Q13 a consumer sees at most one. Any other has timed out. */
static void check_position_is_served(struct sim *s, const struct model_topic *t, uint32_t partition, uint32_t group)
{
    struct model_partition *p = &t->parts[partition];
    for (uint64_t offset = 0; offset < p->count && !s->failed; offset++) {
        const struct model_pend *x = model_pend(&p->positions[group], offset);
        if (x->deliveries > x->was_passed + (x->seen || x->state == MODEL_OUT ? 1u : 0u)) {
            sim_fail(s, "Q18: %s:%u:%llu was claimed for g%u, but neither sent to its consumer nor given back", t->name,
                     partition, (unsigned long long)offset, group);
        }
    }
}

void queue_check_claimed(struct sim *s)
{
    /* A node that has reached its limit of requests may be unable to settle a delivery. */
    if (!s->queue->polite || s->r->reached[BOUND_PARKED] > 0) {
        return;
    }
    for (uint32_t i = 0; i < s->queue->n_topics; i++) {
        const struct model_topic *t = &s->queue->topics[i];
        for (uint32_t partition = 0; partition < t->n_parts; partition++) {
            for (uint32_t group = 0; group < s->queue->n_groups; group++) {
                check_position_is_served(s, t, partition, group);
            }
        }
    }
}
