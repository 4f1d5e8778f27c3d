/* Buffers protocol trace events and exchanges them with peers. A peer's events are parsed and encoded again, so that
 * whatever the peer sends, a client receives valid JSON with the sender's true name. */
#include "nodes/base_node/observability/protocol_trace.h"

#include "communication/json_merge.h"
#include "communication/json.h"
#include "nodes/base_node/observability/console_views.h"
#include "nodes/node_state.h"
#include "nodes/service_calls.h"
#include "utils/alloc.h"

#include <stdlib.h>

static void ring_drop_oldest(struct trace *t)
{
    struct buf *b = &t->ring[t->first++ % TRACE_RING];
    t->ring_bytes -= b->len;
    buf_fini(b); /* Otherwise a peer's long events would leave their capacity in every slot. */
}

/* Adds an event to the ring, prefixed with its number and node name. `members` is the event's JSON object without its
 * opening brace. */
static void ring_put(struct node *n, const char *node, slice_t members)
{
    struct trace *t = &n->trace;
    if (t->next - t->first == TRACE_RING) {
        ring_drop_oldest(t);
    }
    struct buf *b = &t->ring[t->next % TRACE_RING];
    buf_clear(b);
    buf_printf(b, "{\"seq\":%llu,\"node\":", (unsigned long long)t->next++);
    json_put_str(b, node);
    buf_put_u8(b, ',');
    buf_append_slice(b, members);
    t->ring_bytes += b->len;
    while (t->ring_bytes > TRACE_RING_BYTES) {
        ring_drop_oldest(t);
    }
}

/* Returns true if this node reports events about `g`. Raft replicas all apply the same entries, so only the leader
 * reports them. */
static bool reports_group(const struct node *n, const struct node_group *g)
{
    return g == NULL || consensus_is_bft(n->opt.protocol) || group_is_primary(g);
}

struct buf *trace_begin(struct node *n, const char *kind, const struct node_group *g)
{
    struct trace *t = &n->trace;
    syn_assert(t->on);
    t->local_only = g != NULL && consensus_is_bft(n->opt.protocol);
    if (!reports_group(n, g) || (t->local_only && !t->local_watchers)) {
        return NULL;
    }
    if (t->batch_events == TRACE_BATCH || t->batch.len > TRACE_BATCH_BYTES) {
        t->batch_lost++;
        t->total_lost += t->local_watchers;
        return NULL;
    }
    t->batch_events++;
    buf_clear(&t->event);
    buf_printf(&t->event, "\"at_ms\":%llu,\"kind\":\"%s\"", (unsigned long long)n->wall_ms, kind);
    return &t->event;
}

void trace_end(struct node *n)
{
    struct trace *t = &n->trace;
    buf_put_u8(&t->event, '}');
    if (t->local_watchers) {
        ring_put(n, node_name_of(n, n->opt.self), buf_slice(&t->event));
    }
    if (t->remote_watchers && !t->local_only) {
        buf_append_str(&t->batch, t->batch.len > 0 ? ",{" : "{");
        buf_append_slice(&t->batch, buf_slice(&t->event));
    }
}

struct event_source {
    struct node *n;
    const char *node;
};

static void on_event(void *arg, slice_t object)
{
    const struct event_source *h = arg;
    ring_put(h->n, h->node, slice_of(object.ptr + 1, object.len - 1));
}

void trace_receive(struct node *n, const char *node, slice_t batch)
{
    static const char *const own_fields[] = {"seq", "node", NULL};
    struct event_source h = {n, node};
    if (!n->trace.local_watchers) {
        return;
    }
    if (!json_each(batch, "events", own_fields, on_event, &h)) {
        metrics_refused(&n->metrics, REFUSED_PEER);
        return;
    }
    n->trace.total_lost += json_number_of(batch, "lost");
}

void trace_duty(struct node *n)
{
    struct trace *t = &n->trace;
    if (t->remote_watchers && (t->batch.len > 0 || t->batch_lost > 0)) {
        struct buf part = {0};
        buf_append_str(&part, "{\"events\":[");
        buf_append_slice(&part, buf_slice(&t->batch));
        buf_printf(&part, "],\"lost\":%llu}", (unsigned long long)t->batch_lost);
        views_send_events(n, buf_slice(&part));
        buf_fini(&part);
    }
    buf_clear(&t->batch);
    t->batch_events = 0;
    t->batch_lost = 0;
}

static void ring_free(struct trace *t)
{
    for (uint32_t i = 0; t->ring != NULL && i < TRACE_RING; i++) {
        buf_fini(&t->ring[i]);
    }
    free(t->ring);
    t->ring = NULL;
    t->first = t->next;
    t->ring_bytes = 0;
}

void trace_set_watchers(struct node *n, bool local, bool remote)
{
    struct trace *t = &n->trace;
    if (local && t->ring == NULL) {
        t->next = t->first = t->next > 0 ? t->next : 1;
        t->ring = xcalloc(TRACE_RING, sizeof *t->ring);
    } else if (!local) {
        ring_free(t);
    }
    t->local_watchers = local;
    t->remote_watchers = remote;
    if (t->on != (local || remote)) {
        t->on = local || remote;
        cache_set_tracing(n, t->on);
    }
    if (!t->on) {
        buf_fini(&t->batch);
        buf_fini(&t->event);
    }
}

void trace_fini(struct node *n)
{
    ring_free(&n->trace);
    buf_fini(&n->trace.batch);
    buf_fini(&n->trace.event);
}
