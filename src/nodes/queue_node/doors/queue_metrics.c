/* Reports queue statistics for INFO and /metrics. INFO sums over all groups that have a replica on this node. /metrics
 * sums over the groups that this node leads, so that a sum over all nodes counts each message once. */
#include "nodes/base_node/peers/peer_table.h"
#include "nodes/base_node/replica/recorded_levels.h"
#include "nodes/queue_node/doors/queue_door.h"
#include "nodes/queue_node/outcome_share.h"
#include "nodes/queue_node/queue_usage.h"
#include "nodes/queue_node/queue_compaction.h"
#include "nodes/queue_node/queue_service.h"
#include "nodes/state_machine/counts.h"

static void sum_queues(const struct node *n, struct queue_sm_stats *sum, struct topics_stats *topics, uint64_t *young)
{
    *sum = (struct queue_sm_stats){0};
    *topics = (struct topics_stats){0};
    *young = 0;
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        const struct queue_machine *q = queue_machine(&n->groups[i]);
        struct queue_sm_stats stats;
        queue_counts(n, &n->groups[i], &stats);
        counts_add(sum, &stats, sizeof stats);
        if (q == NULL) {
            continue;
        }
        *young += queue_log_young_bytes(q->log);
        if (q->topics != NULL) {
            topics_stats(q->topics, topics);
        }
    }
}

static uint64_t watches_at_leader(const struct node *n)
{
    uint64_t sum = 0;
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        sum += group_queue(&n->groups[i])->n_watches;
    }
    return sum;
}

/* A leader cannot tell whether anybody waits for a watch, so watches are counted at the consumer's node instead. */
static uint64_t queues_waiting(struct node *n)
{
    uint64_t sum = queue_count_watches(n).awaited;
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        sum += group_queue(&n->groups[i])->n_parked + group_queue(&n->groups[i])->n_waiting_replies;
    }
    return sum - watches_at_leader(n);
}

/* Sums the statistics of the groups that this node leads. The two memory figures cover all local replicas instead:
 * sum->memory, and *young, the bytes of messages that are still held in RAM. */
static void sum_led(struct node *n, struct queue_sm_stats *sum, struct topics_stats *topics, uint64_t *young)
{
    struct queue_sm_stats stats;
    *sum = (struct queue_sm_stats){0};
    *topics = (struct topics_stats){0};
    *young = 0;
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        struct node_group *g = &n->groups[i];
        const struct queue_machine *q = queue_machine(g);
        queue_count(n, g, g->counts_metrics);
        queue_counts(n, g, &stats);
        *young += q != NULL ? queue_log_young_bytes(q->log) : 0;
        if (!group_is_acting_leader(n, g)) {
            stats = (struct queue_sm_stats){.memory = stats.memory};
        } else if (q->topics != NULL) {
            topics_stats(q->topics, topics);
        }
        counts_add(sum, &stats, sizeof stats);
    }
}

static void put_counted(struct metrics *m, const struct queue_sm_stats *s, const struct topics_stats *t)
{
    metrics_set(m, METRIC_QUEUE_PUBLISHED_TOTAL, s->published);
    metrics_set(m, METRIC_QUEUE_DUPLICATES_TOTAL, s->duplicates);
    metrics_set(m, METRIC_QUEUE_DELIVERIES_TOTAL, s->delivered);
    metrics_set(m, METRIC_QUEUE_REDELIVERIES_TOTAL, s->redelivered);
    metrics_set(m, METRIC_QUEUE_ACKED_TOTAL, s->acked);
    metrics_set(m, METRIC_QUEUE_NACKED_TOTAL, s->nacked);
    metrics_set(m, METRIC_QUEUE_DEAD_LETTERS_TOTAL, s->dead_lettered);
    metrics_set(m, METRIC_QUEUE_REDRIVEN_TOTAL, s->redriven);
    metrics_set(m, METRIC_QUEUE_EXPIRED_TOTAL, s->expired);
    metrics_set(m, METRIC_QUEUE_OUTCOMES_EVICTED_TOTAL, s->evicted_outcomes);
    metrics_set(m, METRIC_QUEUE_STALE_RECEIPTS_TOTAL, s->stale);
    metrics_set(m, METRIC_QUEUE_REBALANCES_TOTAL, t->rebalances);
    metrics_set(m, METRIC_QUEUE_MEMBERS_EXPIRED_TOTAL, t->expired_members);
}

void queue_metrics(struct node *n, struct buf *out)
{
    struct outcome_usage of_database[DATABASES], outcomes = outcomes_node_usage(n, of_database);
    metrics_set(&n->metrics, METRIC_QUEUE_OUTCOMES_MEMORY_BYTES, outcomes.memory);
    metrics_set(&n->metrics, METRIC_QUEUE_OUTCOMES_DISK_BYTES, outcomes.disk);
    (void)out;
    struct queue_sm_stats s;
    struct topics_stats t;
    uint64_t young;
    struct metrics *m = &n->metrics;
    sum_led(n, &s, &t, &young);
    metrics_set(m, METRIC_QUEUE_TOPICS, t.topics + s.key_streams);
    metrics_set(m, METRIC_QUEUE_PARTITIONS, s.partitions);
    metrics_set(m, METRIC_QUEUE_BACKLOG, s.backlog);
    metrics_set(m, METRIC_QUEUE_BYTES, s.bytes);
    metrics_set(m, METRIC_QUEUE_YOUNG_BYTES, young);
    metrics_set(m, METRIC_QUEUE_STATE_BYTES, s.memory);
    struct queue_usage usage[DATABASES];
    uint64_t memory_bytes = 0;
    queue_node_usage(n, usage);
    for (uint32_t db = 0; db < DATABASES; db++) {
        memory_bytes += usage[db].memory;
    }
    metrics_set(m, METRIC_QUEUE_MEMORY_BYTES, memory_bytes);
    metrics_set(m, METRIC_QUEUE_MEMORY_BOUND_BYTES, levels_memory_limit(n, RESOURCE_QUEUES));
    metrics_set(m, METRIC_QUEUE_IN_FLIGHT, s.in_flight);
    metrics_set(m, METRIC_QUEUE_DEAD, s.dead);
    metrics_set(m, METRIC_QUEUE_WAITING, queues_waiting(n));
    metrics_set(m, METRIC_QUEUE_CONSUMER_GROUPS, t.groups);
    metrics_set(m, METRIC_QUEUE_MEMBERS, t.members);
    put_counted(m, &queue_here(n)->counted, &queue_here(n)->topics_counted);
    queue_topic_metrics(n, s.messages);
    compaction_metrics(n);
}

void queue_info(struct node *n, struct buf *b)
{
    struct queue_sm_stats s;
    struct topics_stats t;
    uint64_t young;
    sum_queues(n, &s, &t, &young);
    const struct {
        const char *name;
        uint64_t value;
    } rows[] = {{"topics", t.topics + s.key_streams},
                {"queue_partitions", s.partitions},
                {"queue_messages", s.messages},
                {"queue_bytes", s.bytes},
                {"queue_young_bytes", young},
                {"queue_in_flight", s.in_flight},
                {"queue_dead", s.dead},
                {"queue_published", s.published},
                {"queue_duplicates", s.duplicates},
                {"queue_deliveries", s.delivered},
                {"queue_redeliveries", s.redelivered},
                {"queue_acked", s.acked},
                {"queue_dead_letters", s.dead_lettered},
                {"queue_expired", s.expired},
                {"consumer_groups", t.groups},
                {"consumer_group_members", t.members},
                {"queue_rebalances", t.rebalances},
                {"queue_watches", watches_at_leader(n)}};
    buf_append_str(b, "# Queues\r\n");
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        buf_printf(b, "%s:%llu\r\n", rows[i].name, (unsigned long long)rows[i].value);
    }
}
