/* Implements latency.h and the LATENCY command. */
#include "nodes/doors/stats/latency.h"

#include "nodes/doors/stats/command_stats.h"
#include "nodes/doors/metadata/command_metadata.h"
#include "nodes/doors/stats/slowlog.h"
#include "utils/alloc.h"

#include <stdlib.h>

#define EVENT_NAME "command"

enum { SAMPLES_MAX = 160, GRAPH_ROWS = 4 };

/* Holds the longest duration of each second that had an event, the oldest first. There is at least one sample. */
struct latency_events {
    struct latency_sample {
        uint64_t wall_s, duration_ms;
    } samples[SAMPLES_MAX];
    uint32_t count;
    uint64_t worst_ms; /* since the last reset */
};

void latency_record(struct node *n, uint64_t duration_ms)
{
    if (n->doors->latency_events == NULL) {
        n->doors->latency_events = xcalloc(1, sizeof(struct latency_events));
    }
    struct latency_events *e = n->doors->latency_events;
    if (e->count == 0 || e->samples[e->count - 1].wall_s != n->wall_ms / 1000) {
        if (e->count == SAMPLES_MAX) {
            memmove(e->samples, e->samples + 1, --e->count * sizeof e->samples[0]);
        }
        e->samples[e->count++] = (struct latency_sample){.wall_s = n->wall_ms / 1000};
    }
    struct latency_sample *latest = &e->samples[e->count - 1];
    latest->duration_ms = duration_ms > latest->duration_ms ? duration_ms : latest->duration_ms;
    e->worst_ms = duration_ms > e->worst_ms ? duration_ms : e->worst_ms;
}

/* Returns the events, or NULL if there are none or the arguments name only other kinds. */
static struct latency_events *named_events(const struct call *c)
{
    bool named = c->argc == 2;
    for (uint32_t i = 2; i < c->argc; i++) {
        named |= slice_ieq(c->argv[i], EVENT_NAME);
    }
    return named ? c->n->doors->latency_events : NULL;
}

static void put_sample(struct buf *out, const struct latency_sample *s)
{
    resp_u64(out, s->wall_s);
    resp_u64(out, s->duration_ms);
}

static void put_latest(struct buf *out, const struct latency_events *e)
{
    resp_array(out, e != NULL);
    if (e != NULL) {
        resp_array(out, 4);
        resp_bulk_str(out, EVENT_NAME);
        put_sample(out, &e->samples[e->count - 1]);
        resp_u64(out, e->worst_ms);
    }
}

static void put_history(struct buf *out, const struct latency_events *e)
{
    uint32_t count = e != NULL ? e->count : 0;
    resp_array(out, count);
    for (uint32_t i = 0; i < count; i++) {
        resp_array(out, 2);
        put_sample(out, &e->samples[i]);
    }
}

/* Replies with a summary line and a bar for each sample. */
static void put_graph(struct buf *out, const struct latency_events *e)
{
    if (e == NULL) {
        resp_array(out, 0);
        return;
    }
    unsigned long long low = UINT64_MAX, high = 0;
    for (const struct latency_sample *s = e->samples; s < e->samples + e->count; s++) {
        low = s->duration_ms < low ? s->duration_ms : low;
        high = s->duration_ms > high ? s->duration_ms : high;
    }
    struct buf text = {0};
    buf_printf(&text, EVENT_NAME " - high %llu ms, low %llu ms (all time high %llu ms)\n", high, low,
               (unsigned long long)e->worst_ms);
    for (uint32_t row = GRAPH_ROWS; row-- > 0;) {
        for (uint32_t i = 0; i < e->count; i++) {
            buf_put_u8(&text, e->samples[i].duration_ms * GRAPH_ROWS > high * row ? '#' : ' ');
        }
        buf_put_u8(&text, '\n');
    }
    resp_verbatim(out, "txt", buf_slice(&text));
    buf_fini(&text);
}

static void put_advice(struct call *c, const struct latency_events *e)
{
    if (e == NULL && slowlog_options(c->n).monitor_ms == 0) {
        resp_array(c->reply, 0);
        return;
    }
    struct buf text = {0};
    if (e != NULL) {
        buf_printf(&text,
                   "The slowest reply took %llu ms. SLOWLOG GET shows the commands, and GET /metrics the latency of "
                   "disks and links.\n",
                   (unsigned long long)e->worst_ms);
    } else {
        buf_append_str(&text, "No reply of this node has reached latency-monitor-threshold.\n");
    }
    resp_verbatim(c->reply, "txt", buf_slice(&text));
    buf_fini(&text);
}

static void handle_latency(struct call *c)
{
    slowlog_collect(c->n, 0);
    struct latency_events *e = named_events(c);
    if (call_is_subcommand(c, "LATEST", 0, 0)) {
        put_latest(c->reply, e);
    } else if (call_is_subcommand(c, "HISTORY", 1, 1)) {
        put_history(c->reply, e);
    } else if (call_is_subcommand(c, "GRAPH", 1, 1)) {
        put_graph(c->reply, e);
    } else if (call_is_subcommand(c, "DOCTOR", 0, 0)) {
        put_advice(c, e);
    } else if (call_is_subcommand(c, "HISTOGRAM", 0, UINT32_MAX)) {
        command_stats_histograms(c->n->doors, c->argv + 2, c->argc - 2, c->reply);
    } else if (call_is_subcommand(c, "RESET", 0, UINT32_MAX)) {
        resp_int(c->reply, e != NULL);
        if (e != NULL) {
            free(e);
            c->n->doors->latency_events = NULL;
        }
    } else {
        call_help_or_refuse(c);
    }
}

static const struct command ROWS[] = {
    {"LATENCY", -2, CMD_ADMIN, handle_latency, "server",
     "Shows when replies of this node took at least latency-monitor-threshold milliseconds (the event \"command\"), "
     "and a histogram for each command.",
     "<LATEST | DOCTOR | HISTORY event | GRAPH event | HISTOGRAM [command ...] | RESET [event ...] | HELP>", "0.1.0",
     FEATURE_ENGINE, NO_NAMES},
};
const struct command_table latency_rows = COMMAND_TABLE(ROWS);
