/* Supplies the web console with the largest topics, the counts of all topics, and a live trace of message events.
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
    struct queue_sm *sm;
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

/* Adds up the rows of the consumer group of rows[0], and returns their number. `rows` has `left` elements, sorted by
 * consumer group. */
static uint32_t sum_group(const struct partition_lag *rows, uint32_t left, struct partition_lag *sum)
{
    uint32_t n = 0;
    for (; n < left && slice_eq(rows[n].group, rows[0].group); n++) {
        sum->lag += rows[n].lag;
        sum->in_flight += rows[n].in_flight;
        sum->dead += rows[n].dead;
        readiness_add(&sum->readiness, &rows[n].readiness);
    }
    return n;
}

/* Writes the consumer group of rows[0], and returns the same as sum_group(). */
static uint32_t put_group(struct topics_writer *s, const struct partition_lag *rows, uint32_t left)
{
    struct partition_lag sum = {0};
    uint32_t n = sum_group(rows, left, &sum);
    put_name(s->b, "{\"group\":", rows[0].group);
    buf_printf(s->b, ",\"lag\":%llu,\"in_flight\":%llu,\"dead\":%llu", (unsigned long long)sum.lag,
               (unsigned long long)sum.in_flight, (unsigned long long)sum.dead);
    /* The age is in a list, because the numbers of several nodes would be added up. */
    buf_printf(s->b, ",\"ready\":%llu,\"delayed\":%llu,\"paused\":%d,\"oldest_ready_seconds\":[%llu]",
               (unsigned long long)sum.readiness.ready, (unsigned long long)sum.readiness.delayed,
               sum.readiness.is_paused, (unsigned long long)sum.readiness.oldest_ready_ms / 1000);
    buf_printf(s->b, ",\"retrying\":%llu", (unsigned long long)sum.readiness.retrying);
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

/* A topic's figures in the groups that this node reports. */
struct topic_totals {
    uint64_t messages, held;
    bool is_stream, is_exact, in_budget;
};

/* Measures a topic, and if the budget allows, collects its positions by consumer group. The caller frees s->rows. */
static struct topic_totals measure_topic(struct topics_writer *s, uint64_t id)
{
    uint32_t positions = 0;
    struct topic_totals sum = {.is_exact = true};
    struct topic_config config = {0};
    s->topic = id;
    s->count = s->n_rows = 0;
    for (uint32_t i = 0; i < s->n->opt.groups; i++) {
        struct topic_sizes here;
        if (!views_reports_group(s->n, &s->n->groups[i])) {
            continue;
        }
        s->sm = queue_machine(&s->n->groups[i])->sm;
        queue_sm_measure(s->sm); /* Otherwise the stored messages would lag behind the ready ones. */
        if (queue_sm_sizes(s->sm, id, &here)) {
            sum.messages += here.messages;
            queue_sm_topic(s->sm, id, &config, NULL, NULL);
            sum.is_exact &= queue_sm_count_held(s->sm, id, &s->held_budget, &sum.held);
            positions += queue_sm_positions(s->sm, id);
        }
    }
    sum.is_stream = config.stream;
    sum.in_budget = positions < s->scan_budget;
    s->rows = xcalloc(sum.in_budget ? positions + 1 : 1, sizeof *s->rows);
    for (s->group = 0; sum.in_budget && s->group < s->n->opt.groups; s->group++) {
        if (views_reports_group(s->n, &s->n->groups[s->group])) {
            queue_sm_lags(queue_machine(&s->n->groups[s->group])->sm, id, collect_lag, s);
        }
    }
    qsort(s->rows, s->n_rows, sizeof *s->rows, by_group);
    s->scan_budget -= s->n_rows;
    return sum;
}

/* Writes one topic with the partitions that this node leads, followed by the consumer groups at those partitions. */
static void put_topic(struct topics_writer *s, const struct topic_sizes *t)
{
    struct topic_totals sum = measure_topic(s, t->id);
    struct buf *b = s->b;
    put_name(b, "{\"topic\":", t->name);
    buf_append_str(b, sum.is_stream ? ",\"stream\":true" : "");
    /* Only the console of release 0.10.0 reads ready_reports. */
    buf_printf(b, ",\"held\":%llu,\"held_reports\":%d,\"ready_reports\":1", (unsigned long long)sum.held, sum.is_exact);
    buf_printf(b, ",\"messages\":%llu,\"reports\":1,\"partitions\":[", (unsigned long long)sum.messages);
    for (uint32_t i = 0; sum.in_budget && i < s->n->opt.groups; i++) {
        if (views_reports_group(s->n, &s->n->groups[i])) {
            s->sm = queue_machine(&s->n->groups[i])->sm;
            s->group = i;
            queue_sm_partitions(s->sm, t->id, put_partition, s);
        }
    }
    s->scan_budget -= s->count < s->scan_budget ? s->count + 1 : s->scan_budget;
    buf_append_str(b, "],\"groups\":[");
    uint32_t written = 0;
    while (written < s->n_rows && b->len < VIEW_BYTES) {
        buf_append_str(b, written > 0 ? "," : "");
        written += put_group(s, s->rows + written, s->n_rows - written);
    }
    buf_append_str(b, sum.in_budget && written == s->n_rows ? "]}" : "],\"truncated\":true}");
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
    views_put_unreported(n, all, SERVICE_QUEUE);
}

const struct view QUEUE_VIEW = {.name = "queues",
                                .command = "QUEUE.LIST",
                                .kind = VIEW_JOINED,
                                .put = put_queues,
                                .after_join = after_join,
                                .by_database = {{"topics", "topic"}}};

/* --- The counts of all topics (GET /topics/counts). Rows are short arrays, which the client adds up. */

enum {
    COUNTED_MAX = 5000, /* topics, and streams, of one group */
    COUNTED_POSITIONS_MAX = 50000,
    COUNTS_BYTES = 900 * 1024 /* All parts together must fit the JSON parser's limit. */
};

static void count_members(void *arg, const struct topic_group_info *g)
{
    *(uint32_t *)arg += g->members;
}

/* Writes a topic's row. Returns false if it lacks the consumer groups. */
static bool put_counts(struct topics_writer *s, const struct topic_sizes *t)
{
    const struct node_group *directory = &s->n->groups[topics_group(s->n)];
    struct topic_totals sum = measure_topic(s, t->id);
    uint32_t members = 0;
    if (views_reports_group(s->n, directory)) {
        topics_groups(queue_machine(directory)->topics, t->id, count_members, &members);
    }
    put_name(s->b, s->b->len > 0 ? ",[" : "[", t->name);
    buf_printf(s->b, ",%s,%llu,%s,%u", sum.is_stream ? "true" : "false", (unsigned long long)sum.messages + sum.held,
               sum.is_exact ? "true" : "false", members);
    for (uint32_t at = 0; at < s->n_rows;) {
        struct partition_lag g = {0};
        put_name(s->b, ",[", s->rows[at].group);
        at += sum_group(s->rows + at, s->n_rows - at, &g);
        const unsigned long long counts[] = {
            g.readiness.ready,     g.readiness.delayed, g.in_flight, g.dead, g.readiness.oldest_ready_ms / 1000,
            g.readiness.is_paused, g.readiness.retrying};
        size_t used = sizeof counts / sizeof *counts;
        while (used > 0 && counts[used - 1] == 0) {
            used--;
        }
        for (size_t i = 0; i < used; i++) {
            buf_printf(s->b, ",%llu", counts[i]);
        }
        buf_put_u8(s->b, ']');
    }
    buf_put_u8(s->b, ']');
    free(s->rows);
    return sum.in_budget;
}

struct topic_list {
    struct topic_sizes *topics;
    uint32_t count;
};

static bool list_topic(void *arg, const struct topic_row *row)
{
    struct topic_list *list = arg;
    if (!row->config.stream) {
        list->topics[list->count++] = (struct topic_sizes){.id = row->id, .name = row->name};
    }
    return list->count < COUNTED_MAX;
}

static int by_id(const void *a, const void *b)
{
    const struct topic_sizes *x = a, *y = b;
    return (x->id > y->id) - (x->id < y->id);
}

/* Writes the streams, or the other topics, to the rows of their databases, and subtracts their bytes from *room.
 * Returns false if some are left out. The directory's leader lists all topics, because it knows their consumers. */
static bool put_all_counts(struct topics_writer *s, bool streams, struct buf rows[DATABASES], size_t *room)
{
    const struct node_group *directory = &s->n->groups[topics_group(s->n)];
    struct topic_list list = {.topics = xmalloc((s->n->opt.groups + 1) * sizeof *list.topics * COUNTED_MAX)};
    if (!streams && views_reports_group(s->n, directory)) {
        topics_list(queue_machine(directory)->topics, 0, list_topic, &list);
    }
    bool has_all = list.count < COUNTED_MAX, fits = true;
    for (uint32_t i = 0; i < s->n->opt.groups; i++) {
        if (views_reports_group(s->n, &s->n->groups[i])) {
            has_all &= queue_sm_list_sizes(queue_machine(&s->n->groups[i])->sm, streams, COUNTED_MAX, list.topics,
                                           &list.count);
        }
    }
    qsort(list.topics, list.count, sizeof *list.topics, by_id);
    for (uint32_t i = 0; i < list.count && fits; i++) {
        if (i == 0 || list.topics[i].id != list.topics[i - 1].id) {
            s->b = &rows[database_of(list.topics[i].name)];
            size_t before = s->b->len;
            fits = put_counts(s, &list.topics[i]) && s->b->len - before <= *room;
            s->b->len = fits ? s->b->len : before;
            *room -= s->b->len - before;
        }
    }
    free(list.topics);
    return has_all && fits;
}

static void put_topic_counts(struct node *n, struct buf *b)
{
    struct topics_writer s = {.n = n, .scan_budget = COUNTED_POSITIONS_MAX, .held_budget = HELD_STEPS_MAX};
    struct buf rows[DATABASES] = {0};
    size_t room = COUNTS_BYTES / (n->opt.n_members > 0 ? n->opt.n_members : 1);
    /* A stream is in one group, so leaving it out does not make another node's row partial. */
    bool has_topics = put_all_counts(&s, false, rows, &room), has_streams = put_all_counts(&s, true, rows, &room);
    buf_printf(b, "{\"partial\":%d,\"truncated\":%d,\"reports\":[", !has_topics, !has_topics || !has_streams);
    for (uint32_t db = 0, written = 0; db < DATABASES; db++) {
        if (rows[db].len > 0) {
            /* The unique first member keeps reports from being merged, which would take quadratic time. */
            buf_printf(b, "%s{\"id\":\"%llu-%u\",\"db\":%u,\"topics\":[", written++ > 0 ? "," : "",
                       (unsigned long long)n->opt.self, db, db);
            buf_append_slice(b, buf_slice(&rows[db]));
            buf_append_str(b, "]}");
        }
        buf_fini(&rows[db]);
    }
    buf_append_str(b, "]}");
}

static void after_joining_counts(struct node *n, struct json_merge *all)
{
    views_put_unreported(n, all, SERVICE_QUEUE);
}

const struct view TOPIC_COUNTS_VIEW = {.name = "topics",
                                       .command = "QUEUE.LIST",
                                       .kind = VIEW_JOINED,
                                       .put = put_topic_counts,
                                       .after_join = after_joining_counts,
                                       .by_database = {{"reports", "db"}}};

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
