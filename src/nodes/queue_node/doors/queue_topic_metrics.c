/* Exports metrics for individual topics and consumer groups. Only the largest QUEUE_LARGEST_MAX get a series, because
 * one for each of 100,000 topics would be expensive and of no use.
 *
 * All replicas rank topics in the same way, so their nodes report the same ones. Each partition is reported by the node
 * that leads it. */
#include "nodes/base_node/peers/peer_table.h"
#include "nodes/queue_node/doors/readiness_view.h"
#include "nodes/queue_node/machine/queue_sizes.h"

#include "utils/alloc.h"
#include "utils/slice_order.h"

#include <stdlib.h>

/* The most pairs of consumer group and partition that one scrape visits. A topic whose pairs would exceed this limit
 * gets no consumer group metrics. */
enum { SCAN_MAX = 20000 };

/* The backlog of one consumer group. `topic` is an index into the array of the notable topics. */
struct lag_row {
    uint32_t topic;
    slice_t name;
    uint64_t lag, in_flight, dead;
    struct queue_readiness readiness;
};
struct lag_rows {
    struct lag_row *rows;
    uint32_t n, topic;
    const struct node *node;
    uint32_t raft_group;
    uint64_t topic_id;
};

static int by_id(const void *a, const void *b)
{
    const struct topic_sizes *x = a, *y = b;
    return x->id < y->id ? -1 : x->id > y->id;
}

static int by_size(const void *a, const void *b)
{
    const struct topic_sizes *x = a, *y = b;
    if (x->messages != y->messages) {
        return x->messages > y->messages ? -1 : 1;
    }
    return x->unsettled != y->unsettled ? (x->unsettled > y->unsettled ? -1 : 1) : by_id(a, b);
}

static int by_name(const void *a, const void *b)
{
    const struct lag_row *x = a, *y = b;
    return x->topic != y->topic ? (x->topic < y->topic ? -1 : 1) : slice_compare(x->name, y->name);
}

static int by_lag(const void *a, const void *b)
{
    const struct lag_row *x = a, *y = b;
    if (x->readiness.ready != y->readiness.ready) {
        return x->readiness.ready > y->readiness.ready ? -1 : 1;
    }
    uint64_t m = x->in_flight + x->dead + x->readiness.delayed, n = y->in_flight + y->dead + y->readiness.delayed;
    return x->lag != y->lag ? (x->lag > y->lag ? -1 : 1) : m != n ? (m > n ? -1 : 1) : by_name(a, b);
}

/* A topic has partitions in several consensus groups, so their rankings are merged by topic ID and sorted again. */
static uint32_t rank_topics(const struct node *n,
                            uint32_t (*rank)(const struct queue_sm *, uint32_t, struct topic_sizes *),
                            struct topic_sizes out[QUEUE_LARGEST_MAX])
{
    struct topic_sizes *all = xcalloc((size_t)n->opt.groups * QUEUE_LARGEST_MAX, sizeof *all);
    uint32_t found = 0, kept = 0;
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        const struct queue_machine *q = queue_machine(&n->groups[i]);
        found += q != NULL ? rank(q->sm, QUEUE_LARGEST_MAX, all + found) : 0;
    }
    qsort(all, found, sizeof *all, by_id);
    for (uint32_t i = 0; i < found; i++) {
        if (kept > 0 && all[kept - 1].id == all[i].id) {
            all[kept - 1].messages += all[i].messages;
            all[kept - 1].unsettled += all[i].unsettled;
        } else {
            all[kept++] = all[i];
        }
    }
    qsort(all, kept, sizeof *all, by_size);
    kept = kept < QUEUE_LARGEST_MAX ? kept : QUEUE_LARGEST_MAX;
    memcpy(out, all, kept * sizeof *all);
    free(all);
    return kept;
}

/* Appends a topic to a list of `count` unless it is there, and returns the new length. */
static uint32_t add_once(struct topic_sizes *topics, uint32_t count, const struct topic_sizes *t)
{
    for (uint32_t i = 0; i < count; i++) {
        if (topics[i].id == t->id) {
            return count;
        }
    }
    topics[count] = *t;
    return count + 1;
}

uint32_t queue_notable_topics(const struct node *n, struct topic_sizes out[NOTABLE_TOPICS_MAX])
{
    struct topic_sizes largest[QUEUE_LARGEST_MAX], readiest[QUEUE_LARGEST_MAX];
    uint32_t n_largest = rank_topics(n, queue_sm_largest, largest),
             n_readiest = rank_topics(n, queue_sm_readiest, readiest);
    uint32_t count = 0;
    for (uint32_t i = 0; i < n_largest; i++) {
        count = add_once(out, count, &largest[i]);
        count = i < n_readiest && readiest[i].messages > 0 ? add_once(out, count, &readiest[i]) : count;
    }
    return count;
}

/* Sets the metrics of one topic. Returns the number of its messages in the partitions that this node leads. */
static uint64_t put_topic(struct node *n, const struct topic_sizes *t)
{
    uint64_t messages = 0, published = 0;
    bool led = false;
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        const struct queue_machine *q = queue_machine(&n->groups[i]);
        struct topic_sizes here;
        if (q != NULL && queue_sm_sizes(q->sm, t->id, &here)) {
            published += here.published;
            messages += group_is_acting_leader(n, &n->groups[i]) ? here.messages : 0;
            led = led || group_is_acting_leader(n, &n->groups[i]);
        }
    }
    if (led) {
        metrics_set_named(&n->metrics, METRIC_QUEUE_SIZE, t->name, SLICE_NONE, messages);
    }
    if (led || published > 0) {
        metrics_set_named(&n->metrics, METRIC_QUEUE_TOPIC_PUBLISHED_TOTAL, t->name, SLICE_NONE, published);
    }
    return messages;
}

static void collect_lag(void *arg, const struct group_lag *l)
{
    struct lag_rows *r = arg;
    r->rows[r->n++] = (struct lag_row){r->topic,     l->name, l->lag,
                                       l->in_flight, l->dead, readiness_now(r->node, r->raft_group, r->topic_id, l)};
}

/* Collects a row for each consumer group at each partition that this node leads, and then merges them into one row for
 * each topic and consumer group. */
static void collect_lags(const struct node *n, const struct topic_sizes *topics, uint32_t count, struct lag_rows *r)
{
    uint32_t all = 0;
    for (r->topic = 0; r->topic < count; r->topic++) {
        uint32_t positions = 0;
        for (uint32_t i = 0; i < n->opt.groups; i++) {
            positions += group_is_acting_leader(n, &n->groups[i])
                             ? queue_sm_positions(queue_machine(&n->groups[i])->sm, topics[r->topic].id)
                             : 0;
        }
        bool fits = positions <= SCAN_MAX - r->n;
        r->topic_id = topics[r->topic].id;
        for (uint32_t i = 0; i < n->opt.groups && fits; i++) {
            if (group_is_acting_leader(n, &n->groups[i])) {
                r->raft_group = i;
                queue_sm_lags(queue_machine(&n->groups[i])->sm, topics[r->topic].id, collect_lag, r);
            }
        }
    }
    qsort(r->rows, r->n, sizeof *r->rows, by_name);
    for (uint32_t i = 0; i < r->n; i++) {
        struct lag_row *last = all > 0 ? &r->rows[all - 1] : NULL;
        if (last != NULL && by_name(last, &r->rows[i]) == 0) {
            last->lag += r->rows[i].lag;
            last->in_flight += r->rows[i].in_flight;
            last->dead += r->rows[i].dead;
            readiness_add(&last->readiness, &r->rows[i].readiness);
        } else {
            r->rows[all++] = r->rows[i];
        }
    }
    r->n = all;
}

static void put_groups(struct node *n)
{
    struct topic_sizes topics[NOTABLE_TOPICS_MAX];
    struct lag_rows r = {.rows = xmalloc(SCAN_MAX * sizeof(struct lag_row)), .node = n};
    collect_lags(n, topics, queue_notable_topics(n, topics), &r);
    qsort(r.rows, r.n, sizeof *r.rows, by_lag);
    for (uint32_t i = 0; i < r.n && i < QUEUE_LARGEST_MAX; i++) {
        const struct lag_row *g = &r.rows[i];
        metrics_set_named(&n->metrics, METRIC_QUEUE_GROUP_LAG, topics[g->topic].name, g->name, g->lag);
        metrics_set_named(&n->metrics, METRIC_QUEUE_GROUP_IN_FLIGHT, topics[g->topic].name, g->name, g->in_flight);
        metrics_set_named(&n->metrics, METRIC_QUEUE_GROUP_DEAD, topics[g->topic].name, g->name, g->dead);
        metrics_set_named(&n->metrics, METRIC_QUEUE_GROUP_READY, topics[g->topic].name, g->name, g->readiness.ready);
        metrics_set_named(&n->metrics, METRIC_QUEUE_GROUP_DELAYED, topics[g->topic].name, g->name,
                          g->readiness.delayed);
        metrics_set_named(&n->metrics, METRIC_QUEUE_GROUP_OLDEST_READY, topics[g->topic].name, g->name,
                          g->readiness.oldest_ready_ms / 1000);
        metrics_set_named(&n->metrics, METRIC_QUEUE_GROUP_PAUSED, topics[g->topic].name, g->name,
                          g->readiness.is_paused);
        metrics_set_named(&n->metrics, METRIC_QUEUE_GROUP_LIMITED, topics[g->topic].name, g->name,
                          g->readiness.is_limited);
    }
    free(r.rows);
}

void queue_topic_metrics(struct node *n, uint64_t messages)
{
    struct topic_sizes topics[QUEUE_LARGEST_MAX];
    static const enum metric_id named[] = {METRIC_QUEUE_SIZE,          METRIC_QUEUE_TOPIC_PUBLISHED_TOTAL,
                                           METRIC_QUEUE_GROUP_LAG,     METRIC_QUEUE_GROUP_IN_FLIGHT,
                                           METRIC_QUEUE_GROUP_DEAD,    METRIC_QUEUE_GROUP_READY,
                                           METRIC_QUEUE_GROUP_DELAYED, METRIC_QUEUE_GROUP_OLDEST_READY,
                                           METRIC_QUEUE_GROUP_PAUSED,  METRIC_QUEUE_GROUP_LIMITED};
    for (size_t i = 0; i < sizeof named / sizeof named[0]; i++) {
        metrics_forget_named(&n->metrics, named[i]);
    }
    uint32_t count = rank_topics(n, queue_sm_largest, topics);
    for (uint32_t i = 0; i < count; i++) {
        uint64_t reported = put_topic(n, &topics[i]);
        messages -= reported < messages ? reported : messages;
    }
    metrics_set_at(&n->metrics, METRIC_QUEUE_SIZE, 0, messages);
    put_groups(n);
}
