/* Supplies the web console with the largest topics, and with a live trace of message events.
 *
 * A topic has partitions in several consensus groups, and each node reports only the groups that it leads. The node
 * that serves the console adds up the reports (base_node/observability/console_views.h). */
#include "nodes/base_node/observability/console_views.h"
#include "nodes/queue_node/doors/readiness_view.h"
#include "nodes/queue_node/machine/queue_key_streams.h"
#include "nodes/queue_node/machine/queue_sizes.h"

#include "communication/json.h"
#include "communication/json_merge.h"
#include "utils/alloc.h"
#include "utils/slice_order.h"

#include <stdlib.h>

enum {
    /* The most partitions and positions that one report visits, over all topics. A position is the progress of one
     * consumer group in one partition. */
    SCAN_MAX = 5000,
    HELD_STEPS_MAX = 100000, /* the budget of one report for queue_sm_count_held() */
    PARTITIONS_SHOWN = 64,
    MEMBERS_SHOWN = 20
};

struct partition_lag {
    slice_t group;
    uint32_t partition;
    uint64_t lag, in_flight, dead;
    struct queue_readiness readiness;
};

struct topics_writer {
    struct node *n;
    struct buf *b;
    uint32_t scan_budget; /* how much of SCAN_MAX is left */
    uint64_t held_budget;
    const struct queue_sm *sm;
    uint64_t topic;
    uint32_t group; /* the consensus group whose partitions are being visited */
    /* The number of elements written to the current JSON array. */
    uint32_t count;
    struct partition_lag *rows;
    uint32_t n_rows;
};

static void put_name(struct buf *b, const char *key, slice_t name)
{
    buf_append_str(b, key);
    json_put_string(b, name);
}

static void put_partition(void *arg, uint32_t number)
{
    struct topics_writer *s = arg;
    if (s->count < PARTITIONS_SHOWN) {
        buf_printf(s->b, "%s{\"partition\":%u,\"group\":%u,\"depth\":%llu}", s->count++ > 0 ? "," : "", number,
                   s->group, (unsigned long long)queue_sm_depth(s->sm, s->topic, number));
    }
}

static void collect_lag(void *arg, const struct group_lag *l)
{
    struct topics_writer *s = arg;
    s->rows[s->n_rows++] = (struct partition_lag){
        l->name, l->partition, l->lag, l->in_flight, l->dead, readiness_now(s->n, s->group, s->topic, l)};
}

static int by_group(const void *a, const void *b)
{
    const struct partition_lag *x = a, *y = b;
    int order = slice_compare(x->group, y->group);
    return order != 0 ? order : (x->partition > y->partition) - (x->partition < y->partition);
}

static void put_member(void *arg, const struct topic_member_info *m)
{
    struct topics_writer *s = arg;
    if (s->count < MEMBERS_SHOWN) {
        buf_append_str(s->b, s->count++ > 0 ? "," : "");
        json_put_string(s->b, m->consumer);
    }
}

/* Writes the members of a consumer group. Only the node that leads the topic directory reports them; the other nodes
 * write an empty list. */
static void put_members(struct topics_writer *s, slice_t group)
{
    const struct node_group *g = &s->n->groups[topics_group(s->n)];
    s->count = 0;
    buf_append_str(s->b, ",\"members\":[");
    if (views_reports_group(s->n, g) && s->scan_budget > 0) {
        topics_members(queue_machine(g)->topics, s->topic, group, put_member, s);
    }
    buf_put_u8(s->b, ']');
}

/* Writes the consumer group of rows[0]. `rows` has `left` elements, sorted by consumer group. Returns how many of them
 * belong to the group that was written. */
static uint32_t put_group(struct topics_writer *s, const struct partition_lag *rows, uint32_t left)
{
    uint32_t n = 0;
    struct partition_lag sum = {0};
    for (; n < left && slice_eq(rows[n].group, rows[0].group); n++) {
        sum.lag += rows[n].lag;
        sum.in_flight += rows[n].in_flight;
        sum.dead += rows[n].dead;
        readiness_add(&sum.readiness, &rows[n].readiness);
    }
    put_name(s->b, "{\"group\":", rows[0].group);
    buf_printf(s->b, ",\"lag\":%llu,\"in_flight\":%llu,\"dead\":%llu", (unsigned long long)sum.lag,
               (unsigned long long)sum.in_flight, (unsigned long long)sum.dead);
    /* The age is in a list, because the numbers of several nodes would be added up. */
    buf_printf(s->b, ",\"ready\":%llu,\"delayed\":%llu,\"paused\":%d,\"oldest_ready_seconds\":[%llu]",
               (unsigned long long)sum.readiness.ready, (unsigned long long)sum.readiness.delayed,
               sum.readiness.is_paused, (unsigned long long)sum.readiness.oldest_ready_ms / 1000);
    put_members(s, rows[0].group);
    buf_append_str(s->b, ",\"partitions\":[");
    for (uint32_t i = 0; i < n && i < PARTITIONS_SHOWN; i++) {
        buf_printf(s->b, "%s{\"partition\":%u,\"lag\":%llu,\"in_flight\":%llu,\"dead\":%llu,\"ready\":%llu}",
                   i > 0 ? "," : "", rows[i].partition, (unsigned long long)rows[i].lag,
                   (unsigned long long)rows[i].in_flight, (unsigned long long)rows[i].dead,
                   (unsigned long long)rows[i].readiness.ready);
    }
    buf_append_str(s->b, "]}");
    return n;
}

/* Writes one topic with the partitions that this node leads, followed by the consumer groups at those partitions. */
static void put_topic(struct topics_writer *s, const struct topic_sizes *t)
{
    uint32_t positions = 0;
    uint64_t messages = 0, held = 0;
    bool is_exact = true;
    struct topic_config config = {0};
    s->topic = t->id;
    s->count = s->n_rows = 0;
    struct buf *b = s->b;
    for (uint32_t i = 0; i < s->n->opt.groups; i++) {
        struct topic_sizes here;
        s->sm = views_reports_group(s->n, &s->n->groups[i]) ? queue_machine(&s->n->groups[i])->sm : NULL;
        if (s->sm != NULL && queue_sm_sizes(s->sm, t->id, &here)) {
            messages += here.messages;
            queue_sm_topic(s->sm, t->id, &config, NULL, NULL);
            is_exact &= queue_sm_count_held(s->sm, t->id, &s->held_budget, &held);
            positions += queue_sm_positions(s->sm, t->id);
        }
    }
    put_name(b, "{\"topic\":", t->name);
    buf_append_str(b, config.stream ? ",\"stream\":true" : "");
    buf_printf(b, ",\"held\":%llu,\"held_reports\":%d,\"ready_reports\":1", (unsigned long long)held, is_exact);
    buf_printf(b, ",\"messages\":%llu,\"reports\":1,\"partitions\":[", (unsigned long long)messages);
    bool in_budget = positions < s->scan_budget;
    s->rows = in_budget ? xcalloc(positions + 1, sizeof *s->rows) : NULL;
    for (uint32_t i = 0; in_budget && i < s->n->opt.groups; i++) {
        if (views_reports_group(s->n, &s->n->groups[i])) {
            s->sm = queue_machine(&s->n->groups[i])->sm;
            s->group = i;
            queue_sm_partitions(s->sm, t->id, put_partition, s);
            queue_sm_lags(s->sm, t->id, collect_lag, s);
        }
    }
    uint32_t visited = s->n_rows + s->count + 1;
    s->scan_budget -= visited < s->scan_budget ? visited : s->scan_budget;
    buf_append_str(b, "],\"groups\":[");
    if (s->n_rows > 0) {
        qsort(s->rows, s->n_rows, sizeof *s->rows, by_group);
    }
    uint32_t written = 0;
    while (written < s->n_rows && b->len < VIEW_BYTES) {
        buf_append_str(b, written > 0 ? "," : "");
        written += put_group(s, s->rows + written, s->n_rows - written);
    }
    buf_append_str(b, in_budget && written == s->n_rows ? "]}" : "],\"truncated\":true}");
    free(s->rows);
    s->rows = NULL;
}

static void put_queues(struct node *n, struct buf *b)
{
    struct topic_sizes topics[NOTABLE_TOPICS_MAX];
    struct topics_stats all = {0};
    struct topics_writer s = {.n = n, .b = b, .scan_budget = SCAN_MAX, .held_budget = HELD_STEPS_MAX};
    const struct node_group *directory = &n->groups[topics_group(n)];
    uint32_t count = queue_notable_topics(n, topics), shown = 0, rows = views_rows(n);
    buf_append_str(b, "{\"topics\":[");
    for (; shown < count && shown < rows && b->len < VIEW_BYTES; shown++) {
        buf_append_str(b, shown > 0 ? "," : "");
        put_topic(&s, &topics[shown]);
    }
    if (views_reports_group(n, directory)) {
        topics_stats(queue_machine(directory)->topics, &all);
    }
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        all.topics +=
            views_reports_group(n, &n->groups[i]) ? queue_sm_stream_count(queue_machine(&n->groups[i])->sm) : 0;
    }
    /* Nodes that omit topics may omit different ones. The sums of "reports" show which topics all of them listed. */
    buf_printf(b, "],\"reports\":1,\"truncated_reports\":%d,", shown < count || count >= QUEUE_LARGEST_MAX);
    buf_printf(b, "\"more\":%llu}", (unsigned long long)(all.topics > shown ? all.topics - shown : 0));
}

/* Finishes the view after the parts from all nodes have been merged. */
static void after_join(struct node *n, struct json_merge *all)
{
    json_merge_sort(all, "topics", VIEW_ROWS);
    views_put_unreported(n, &QUEUE_VIEW, all, SERVICE_QUEUE);
}

const struct view QUEUE_VIEW = {.name = "queues",
                                .command = "QUEUE.LIST",
                                .kind = VIEW_JOINED,
                                .put = put_queues,
                                .after_join = after_join,
                                .by_database = {{"topics", "topic"}}};

void queue_trace(struct node *n, const struct node_group *g, const struct queue_out *out)
{
    static const char *const names[] = {"published", "delivered", "redelivered", "acked", "nacked", "dead"};
    for (uint32_t i = 0; i < out->n_events; i++) {
        const struct queue_event *e = &out->events[i];
        struct buf *b = n->trace.on ? trace_begin(n, "queue", g) : NULL;
        if (b != NULL) {
            buf_printf(b, ",\"what\":\"%s\"", names[e->kind]);
            put_name(b, ",\"topic\":", slice_of(out->names.ptr + e->topic_off, e->topic_len));
            if (e->group_len > 0) {
                put_name(b, ",\"group\":", slice_of(out->names.ptr + e->group_off, e->group_len));
            }
            buf_printf(b, ",\"count\":%llu", (unsigned long long)e->count);
            trace_end(n);
        }
    }
}
