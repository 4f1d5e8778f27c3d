/* Supplies the web console with the locks of the groups that this node leads, and with a live trace of lock events. */
#include "nodes/base_node/observability/console_views.h"
#include "nodes/lock_manager/group_locks.h"

#include "communication/json.h"
#include "communication/json_merge.h"

static void put_locks(struct node *n, struct buf *b)
{
    struct lock_summary s = {.max_bytes = VIEW_BYTES, .rows = views_rows(n)};
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        const struct node_group *g = &n->groups[i];
        if (views_reports_group(n, g)) {
            lock_sm_summarize(lock_machine(g), group_log_now(n, g), &s);
        }
    }
    buf_printf(b, "{\"held\":%llu,\"waiting\":%llu,\"resources\":[", (unsigned long long)s.held,
               (unsigned long long)s.waiting);
    buf_append_slice(b, buf_slice(&s.resources));
    buf_printf(b, "],\"more\":%llu,\"graph\":[", (unsigned long long)s.more);
    buf_append_slice(b, buf_slice(&s.graph));
    buf_append_str(b, "]}");
    buf_fini(&s.resources);
    buf_fini(&s.graph);
}

/* Finishes the view after the parts from all nodes have been merged. */
static void after_join(struct node *n, struct json_merge *all)
{
    json_merge_sort(all, "resources", VIEW_ROWS);
    views_put_unreported(n, all, SERVICE_LOCKS);
}

const struct view LOCK_VIEW = {.name = "locks",
                               .command = "LOCK.LIST",
                               .kind = VIEW_JOINED,
                               .put = put_locks,
                               .after_join = after_join,
                               .by_database = {{"resources", "resource"}, {"graph", "resource"}}};

/* Returns the part of *text before the first `separator`, and advances *text past the separator. If there is none,
 * returns all of *text and leaves it empty. */
static slice_t part_before(slice_t *text, slice_t separator)
{
    const uint8_t *at = memmem(text->ptr, text->len, separator.ptr, separator.len);
    size_t len = at != NULL ? (size_t)(at - text->ptr) : text->len, used = at != NULL ? len + separator.len : text->len;
    slice_t part = slice_of(text->ptr, len);
    *text = slice_of(text->ptr + used, text->len - used);
    return part;
}

/* Converts the description of a deadlock, such as "a waits x held by b, b waits y behind a", into JSON edges like those
 * of the view's graph. It parses text because that is the form in which groups exchange cycles. A name that contains
 * one of the separators is split in the wrong place, but the output is still valid JSON. */
static void put_cycle(struct buf *b, slice_t cycle)
{
    buf_append_str(b, ",\"cycle\":[");
    for (uint32_t count = 0; cycle.len > 0; count++) {
        slice_t edge = part_before(&cycle, SLICE_LIT(", ")), owner = part_before(&edge, SLICE_LIT(" waits ")),
                left = edge;
        slice_t resource = part_before(&edge, SLICE_LIT(" held by "));
        if (resource.len == left.len) {
            edge = left;
            resource = part_before(&edge, SLICE_LIT(" behind "));
        }
        buf_append_str(b, count > 0 ? ",{\"owner\":" : "{\"owner\":");
        json_put_string(b, owner);
        buf_append_str(b, ",\"resource\":");
        json_put_string(b, resource);
        buf_append_str(b, ",\"held_by\":");
        json_put_string(b, edge);
        buf_put_u8(b, '}');
    }
    buf_put_u8(b, ']');
}

void locks_trace(struct node *n, const struct node_group *g, const struct lock_out *out)
{
    for (uint32_t i = 0; i < out->n_events; i++) {
        const struct lock_event *e = &out->events[i];
        /* LOCK_EV_CONTENDED is skipped, because LOCK_EV_WAITS already reports each waiter. */
        struct buf *b = e->kind != LOCK_EV_CONTENDED ? trace_begin(n, "lock", g) : NULL;
        if (b == NULL) {
            continue;
        }
        buf_printf(b, ",\"what\":\"%s\",\"resource\":",
                   e->kind == LOCK_EV_GRANTED && e->waited ? "handed_over" : lock_event_name(e->kind));
        json_put_string(b, slice_of(out->names.ptr + e->resource_off, e->resource_len));
        buf_append_str(b, ",\"owner\":");
        json_put_string(b, slice_of(out->names.ptr + e->owner_off, e->owner_len));
        buf_printf(b, ",\"token\":\"%llu\"", (unsigned long long)e->token);
        if (e->kind == LOCK_EV_DEADLOCK) {
            put_cycle(b, slice_of(out->names.ptr + e->cycle_off, e->cycle_len));
        }
        trace_end(n);
    }
}
