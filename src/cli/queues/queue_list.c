/* Implements `synaxis queue list`. QUEUE.LIST names the topics, and a pipelined QUEUE.INFO for each gives its depth and
 * lag. Figures that the cluster does not give are shown as unknown, never as 0. */
#include "cli/cli.h"
#include "cli/cli_ask.h"
#include "cli/cli_output.h"
#include "cli/commands.h"
#include "communication/resp_fields.h"
#include "communication/resp_values.h"
#include "utils/array.h"

#include <inttypes.h>
#include <stdlib.h>

enum { BATCH_TOPICS = 64 };

/* DEPTH counts the stored messages, and GROUPS the consumer groups. LAG counts the messages that the slowest group has
 * not received yet. IN_FLIGHT and DEAD are sums over all groups. READY, DELAYED and OLDEST_READY are the largest of any
 * group, and PAUSED counts groups. */
enum figure { DEPTH, GROUPS, LAG, IN_FLIGHT, DEAD, READY, DELAYED, OLDEST_READY, PAUSED, FIGURE_COUNT };
static const char *const FIGURE_NAMES[FIGURE_COUNT] = {
    "depth", "groups", "lag", "in_flight", "dead", "ready", "delayed", "oldest_ready_ms", "paused"};

struct topic {
    slice_t row; /* its map in the reply to QUEUE.LIST */
    enum { TOPIC_UNKNOWN, TOPIC_KNOWN, TOPIC_DELETED } state;
    int64_t figures[FIGURE_COUNT];
    bool has_readiness; /* It has a consumer group, and the cluster reports the figures from READY on. */
};

struct listing {
    struct topic *topics;
    uint32_t n, batch_start;
    bool unavailable; /* A group has not answered, so further questions would only wait. */
    struct buf why;   /* the first reason for an unknown figure */
};

/* A consumer group of one topic, and the number of stored messages that it has already received. */
struct group {
    slice_t name;
    int64_t received;
    int64_t ready, delayed; /* These are relative to a consumer group without positions. */
    bool is_paused;
};

struct groups {
    struct group *items;
    uint32_t n, cap;
};

static struct group *find_or_add_group(struct groups *groups, slice_t name)
{
    for (uint32_t i = 0; i < groups->n; i++) {
        if (slice_eq(groups->items[i].name, name)) {
            return &groups->items[i];
        }
    }
    struct group *group = array_push(groups->items, groups->n, groups->cap);
    *group = (struct group){.name = name};
    return group;
}

static void raise_figure(struct topic *t, enum figure figure, int64_t value)
{
    t->figures[figure] = value > t->figures[figure] ? value : t->figures[figure];
}

/* Sums up a reply to QUEUE.INFO. As in QUEUE.LAG, a group that has no position in a partition lags by all of its
 * messages. */
static void sum_up(struct topic *t, slice_t info)
{
    struct groups groups = {0};
    struct reader partitions = reader_of(resp_map_bytes(info, "partition_list"));
    int64_t all_delayed = 0;
    for (uint32_t i = resp_take_array(&partitions); i > 0; i--) {
        slice_t partition = resp_take_value(&partitions);
        int64_t messages = resp_map_int(partition, "messages"), delayed = resp_map_int(partition, "delayed");
        all_delayed += delayed;
        struct reader positions = reader_of(resp_map_bytes(partition, "groups"));
        for (uint32_t k = resp_take_array(&positions); k > 0; k--) {
            slice_t position = resp_take_value(&positions);
            struct group *group = find_or_add_group(&groups, resp_field_text(position, "group"));
            group->received += messages - resp_map_int(position, "lag");
            t->figures[IN_FLIGHT] += resp_map_int(position, "in_flight");
            t->figures[DEAD] += resp_map_int(position, "dead");
            struct resp_value paused = {0};
            t->has_readiness = resp_map_get(position, "paused", &paused);
            group->is_paused |= paused.num != 0;
            group->ready += resp_map_int(position, "ready") - (messages - delayed);
            group->delayed += resp_map_int(position, "delayed") - delayed;
            raise_figure(t, OLDEST_READY, resp_map_int(position, "oldest_ready_ms"));
        }
    }
    t->figures[DEPTH] = resp_map_int(info, "messages");
    t->figures[GROUPS] = groups.n;
    for (uint32_t i = 0; i < groups.n; i++) {
        raise_figure(t, LAG, t->figures[DEPTH] - groups.items[i].received);
        raise_figure(t, READY, t->figures[DEPTH] - all_delayed + groups.items[i].ready);
        raise_figure(t, DELAYED, all_delayed + groups.items[i].delayed);
        t->figures[PAUSED] += groups.items[i].is_paused;
    }
    free(groups.items);
}

static void note_reason(struct listing *l, slice_t why)
{
    buf_append_slice(&l->why, l->why.len == 0 ? why : SLICE_NONE);
}

static void on_info(void *arg, uint32_t i, slice_t reply)
{
    struct listing *l = arg;
    struct topic *t = &l->topics[l->batch_start + i];
    struct resp_value v;
    if (resp_map_get(reply, "messages", &v)) {
        t->state = TOPIC_KNOWN;
        sum_up(t, reply);
    } else if (slice_eq(resp_error_word(reply), SLICE_LIT("NOTOPIC"))) {
        t->state = TOPIC_DELETED;
    } else {
        l->unavailable = l->unavailable || resp_worth_retrying(reply);
        note_reason(l, slice_of(reply.ptr + 1, reply.len - 3));
    }
}

static void read_figures(struct cli *c, struct resp_client *client, struct listing *l)
{
    struct buf commands = {0};
    uint64_t give_up_ms = now_ms() + c->opt.timeout_ms;
    for (l->batch_start = 0; l->batch_start < l->n && now_ms() < give_up_ms; l->batch_start += BATCH_TOPICS) {
        uint32_t n = l->n - l->batch_start < BATCH_TOPICS ? l->n - l->batch_start : BATCH_TOPICS;
        buf_clear(&commands);
        for (uint32_t i = 0; i < n; i++) {
            slice_t argv[] = {SLICE_LIT("QUEUE.INFO"), resp_field_text(l->topics[l->batch_start + i].row, "topic")};
            resp_command(&commands, argv, 2);
        }
        slice_t refusal = SLICE_NONE;
        l->unavailable = false;
        if (resp_pipeline(client, give_up_ms, buf_slice(&commands), n, on_info, l, &refusal) != CALL_OK) {
            note_reason(l, slice_str(client->why));
        } else if (refusal.len > 0) {
            note_reason(l, slice_of(refusal.ptr + 1, refusal.len - 3));
            break;
        } else if (!l->unavailable) {
            give_up_ms = now_ms() + c->opt.timeout_ms;
        }
    }
    buf_fini(&commands);
}

/* Appends a topic's row. For --json it has all fields of QUEUE.LIST, and null for a figure that is unknown. */
static void put_row(const struct cli *c, const struct topic *t, struct buf *out)
{
    struct reader r = reader_of(t->row);
    struct resp_value map;
    if (c->opt.json && resp_next(&r, &map)) {
        resp_map(out, map.count + FIGURE_COUNT);
        buf_append(out, r.p, reader_left(&r));
    } else {
        resp_map(out, 3 + FIGURE_COUNT);
        resp_field_bulk(out, "topic", resp_field_text(t->row, "topic"));
        resp_field_bulk(out, "kind", resp_field_text(t->row, "kind"));
        resp_field_u64(out, "partitions", (uint64_t)resp_map_int(t->row, "partitions"));
    }
    for (int i = 0; i < FIGURE_COUNT; i++) {
        resp_bulk_str(out, FIGURE_NAMES[i]);
        if (t->state != TOPIC_KNOWN && !c->opt.json) {
            resp_bulk_str(out, "unknown");
        } else if (t->state != TOPIC_KNOWN || (i == LAG && t->figures[GROUPS] == 0) ||
                   (i >= READY && !t->has_readiness)) {
            resp_null(out);
        } else {
            resp_int(out, t->figures[i]);
        }
    }
}

static void show(struct cli *c, const struct listing *l)
{
    uint32_t shown = 0, unknown = 0;
    for (uint32_t i = 0; i < l->n; i++) {
        shown += l->topics[i].state != TOPIC_DELETED;
        unknown += l->topics[i].state == TOPIC_UNKNOWN;
    }
    struct buf rows = {0};
    resp_array(&rows, shown);
    for (uint32_t i = 0; i < l->n; i++) {
        if (l->topics[i].state != TOPIC_DELETED) {
            put_row(c, &l->topics[i], &rows);
        }
    }
    cli_show(c, buf_slice(&rows));
    buf_fini(&rows);
    if (unknown > 0) {
        fprintf(c->err,
                "synaxis: queue list: depth and lag are unknown for %" PRIu32 " of %" PRIu32 " topics: ", unknown,
                shown);
        output_text(c->err, buf_slice(&l->why));
        fputc('\n', c->err);
    }
}

static int list_topics(struct cli *c, struct resp_client *client, slice_t reply)
{
    struct reader r = reader_of(reply);
    struct resp_value array;
    if (!resp_next(&r, &array) || array.type != RT_ARRAY) {
        return cli_refused(c, reply);
    }
    struct listing l = {.topics = xcalloc(array.count + 1, sizeof *l.topics), .n = array.count};
    for (uint32_t i = 0; i < l.n; i++) {
        l.topics[i].row = resp_take_value(&r);
    }
    read_figures(c, client, &l);
    show(c, &l);
    free(l.topics);
    buf_fini(&l.why);
    return CLI_OK;
}

int cmd_queue_list(struct cli *c)
{
    struct resp_client client;
    slice_t reply;
    int code = cli_client(c, &client);
    if (code != CLI_OK) {
        return code;
    }
    struct words w = WORDS("QUEUE.LIST");
    code = cli_ask(c, &client, &w, 0, &reply);
    if (code == CLI_OK) {
        struct buf copy = {0}; /* The next call would overwrite the reply. */
        buf_append_slice(&copy, reply);
        code = list_topics(c, &client, buf_slice(&copy));
        buf_fini(&copy);
    }
    resp_client_fini(&client);
    return code;
}
