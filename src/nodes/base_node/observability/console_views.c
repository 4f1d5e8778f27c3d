/* Collects the parts of console views from all nodes and merges them. Sending the result to the watching clients is the
 * job of doors/http/http_events.c.
 *
 * A node with a watching client sends PEER_WATCH to all peers once a second, and receives their parts in PEER_VIEW
 * messages. A peer keeps sending trace events until WATCH_MS after the last request, so no unsubscribe message is
 * needed. Peers whose program does not support views are not queried. */
#include "nodes/base_node/observability/console_views.h"

#include "communication/json_merge.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/peers/peer_table.h"
#include "nodes/node_state.h"
#include "utils/alloc.h"
#include "utils/limits.h"

#include <stdlib.h>

enum { ROUND_MS = 1000, WAIT_MS = 500, FRESH_MS = 400, WATCH_MS = 3500, ROWS_JOINED = 400, ROWS_MIN = 10 };

const struct view *view_at(uint32_t i)
{
    services_each (s) {
        for (size_t k = 0; k < sizeof(*s)->views / sizeof(*s)->views[0]; k++) {
            if ((*s)->views[k] != NULL && i-- == 0) {
                return (*s)->views[k];
            }
        }
    }
    for (const struct view *const *v = CLUSTER_VIEWS; *v != NULL; v++) {
        if (i-- == 0) {
            return *v;
        }
    }
    return NULL;
}

uint32_t views_rows(const struct node *n)
{
    uint32_t rows = ROWS_JOINED / (n->opt.n_members > 0 ? n->opt.n_members : 1);
    return rows > VIEW_ROWS ? VIEW_ROWS : rows > ROWS_MIN ? rows : ROWS_MIN;
}

bool views_reports_group(const struct node *n, const struct node_group *g)
{
    if (consensus_is_bft(n->opt.protocol)) {
        return g->hosted && members_linked(n) >= members_quorum(n);
    }
    return group_is_primary(g) && g->ready;
}

static bool is_asked(const struct node_peer *p)
{
    return p->member.id != 0 && peer_linked(p);
}

/* Returns the number of a view in view_at. */
static uint32_t index_of(const struct view *v)
{
    uint32_t i = 0;
    while (view_at(i) != v) {
        i++;
    }
    return i;
}

slice_t views_part_of(struct node *n, const struct view *v, node_id_t member)
{
    const struct node_peer *p = member == n->opt.self ? NULL : node_peer_of(n, member);
    if (member != n->opt.self && (p == NULL || !peer_linked(p))) {
        return SLICE_NONE;
    }
    uint32_t i = index_of(v);
    const struct view_part *part = p == NULL ? &n->views.own[i] : &n->views.parts[(p - n->peers) * VIEWS_MAX + i];
    return part->at_ms != 0 && n->now_ms - part->at_ms <= WATCH_MS ? buf_slice(&part->text) : SLICE_NONE;
}

/* Adds the member "reported" to the JSON object in `part`. It lists the groups that the part covers, with their terms.
 */
static void add_reported(struct node *n, struct buf *part)
{
    uint32_t count = 0;
    part->len--;
    buf_append_str(part, ",\"reported\":[");
    for (uint32_t i = 0; i < n->opt.groups; i++) {
        if (views_reports_group(n, &n->groups[i])) {
            buf_printf(part, "%s{\"group\":%u,\"term\":%llu}", count++ > 0 ? "," : "", i,
                       (unsigned long long)n->groups[i].term);
        }
    }
    buf_append_str(part, "]}");
}

struct term_check {
    const struct node *n;
    bool is_outdated;
};

static void check_term(void *arg, slice_t reported)
{
    struct term_check *check = arg;
    uint64_t group = json_number_of(reported, "group"), term = json_number_of(reported, "term");
    check->is_outdated |= group < check->n->opt.groups && term < check->n->groups[group].term;
}

/* Returns true if a part of a joined view covers a group in an earlier term than this node knows. Its figures may be
 * stale, and would be added to those of the group's new leader. */
static bool is_outdated(const struct node *n, const struct view *v, slice_t part)
{
    struct term_check check = {.n = n};
    if (v->kind == VIEW_JOINED) {
        json_each(part, "reported", (const char *const[]){NULL}, check_term, &check);
    }
    return check.is_outdated;
}

static void put_unseen(struct json_merge *all, uint32_t unseen)
{
    struct buf b = {0};
    buf_printf(&b, "{\"unseen\":%u}", unseen);
    json_merge_add(all, buf_slice(&b));
    buf_fini(&b);
}

void views_put_unreported(struct node *n, struct json_merge *all, uint8_t service)
{
    struct group_span span = node_groups_of(n, service);
    uint32_t unseen = 0;
    for (uint32_t i = span.first; i < span.first + span.count; i++) {
        unseen += !json_merge_has(all, "reported", "group", i);
    }
    put_unseen(all, unseen);
}

/* Returns the subset of `views` for which peers are queried. Under PBFT a peer's report on replicated state cannot be
 * trusted, so peers only contribute to views about themselves. */
static uint32_t views_from_peers(const struct node *n, uint32_t views)
{
    const struct view *v;
    for (uint32_t i = 0; consensus_is_bft(n->opt.protocol) && (v = view_at(i)) != NULL; i++) {
        views &= v->kind == VIEW_EACH ? UINT32_MAX : ~(1u << i);
    }
    return views;
}

static void refresh_own_part(struct node *n, uint32_t i)
{
    struct view_part *part = &n->views.own[i];
    const struct view *v = view_at(i);
    if (part->at_ms == 0 || n->now_ms - part->at_ms >= FRESH_MS || is_outdated(n, v, buf_slice(&part->text))) {
        buf_clear(&part->text);
        v->put(n, &part->text);
        if (v->kind == VIEW_JOINED) {
            add_reported(n, &part->text);
        }
        if (part->text.len > LIMIT_HTTP_BODY_BYTES) { /* PEER_VIEW cannot carry it, so it counts as not reported. */
            buf_fini(&part->text);
        }
        part->at_ms = n->now_ms + (n->now_ms == 0);
    }
}

/* --- On the node with the watching client */

static void join(struct node *n, uint32_t i)
{
    struct views *w = &n->views;
    const struct view *v = view_at(i);
    struct json_merge j = {0};
    struct buf more = {0}, all = {0};
    uint32_t missing = 0;
    if (v->put_local != NULL) {
        v->put_local(n, &more);
        json_merge_add(&j, buf_slice(&more));
    }
    for (uint32_t at = 0; at < n->opt.n_members; at++) { /* Member order keeps the rows stable between updates. */
        const struct node_member *m = &n->opt.members[at];
        slice_t part = views_part_of(n, v, m->id);
        if (part.len == 0 || is_outdated(n, v, part)) {
            missing++;
            continue;
        }
        bool merged =
            v->kind == VIEW_EACH ? json_merge_add_item(&j, "nodes", "node", m->name, part) : json_merge_add(&j, part);
        if (!merged) {
            missing++;
            metrics_refused(&n->metrics, REFUSED_PEER);
        }
    }
    if (v->kind == VIEW_EACH) {
        put_unseen(&j, missing);
    }
    if (v->after_join != NULL) {
        v->after_join(n, &j);
    }
    json_merge_remove(&j, "reported");
    json_merge_finish(&j, &all);
    if (!slice_eq(buf_slice(&all), buf_slice(&w->shown[i]))) {
        buf_swap(&all, &w->shown[i]);
        w->version[i]++;
    }
    buf_fini(&all);
    buf_fini(&more);
}

/* Merges each pending view whose parts have all arrived, or whose wait for them has timed out. */
static void join_complete(struct node *n)
{
    struct views *w = &n->views;
    for (uint32_t i = 0; view_at(i) != NULL; i++) {
        const struct view *needs = view_at(i)->needs;
        bool complete = (w->pending & 1u << i) != 0 && (needs == NULL || (w->pending & 1u << index_of(needs)) == 0);
        for (uint32_t at = 0; complete && at < n->n_peers; at++) {
            bool expected = is_asked(&n->peers[at]) && (views_from_peers(n, w->pending) & 1u << i) != 0;
            complete = !expected || w->parts[at * VIEWS_MAX + i].at_ms >= w->requested_ms ||
                       n->now_ms - w->requested_ms >= WAIT_MS;
        }
        if (complete) {
            w->pending &= ~(1u << i);
            join(n, i);
        }
    }
}

static void put_names(struct buf *names, uint32_t views)
{
    const struct view *v;
    for (uint32_t i = 0; (v = view_at(i)) != NULL; i++) {
        if (views & 1u << i) {
            buf_append_str(names, names->len > 0 ? "," : "");
            buf_append_str(names, v->name);
        }
    }
    if (views & VIEW_PROTOCOL_BIT) {
        buf_append_str(names, names->len > 0 ? "," VIEW_PROTOCOL : VIEW_PROTOCOL);
    }
}

static void request_parts(struct node *n)
{
    struct views *w = &n->views;
    struct buf names = {0};
    put_names(&names, views_from_peers(n, w->watched));
    w->requested_ms = n->now_ms + (n->now_ms == 0);
    w->next_ms = n->now_ms + ROUND_MS;
    w->pending = w->watched & ~VIEW_PROTOCOL_BIT;
    for (uint32_t i = 0; i < n->n_peers && names.len > 0; i++) {
        if (is_asked(&n->peers[i])) {
            struct peer_msg m = {.kind = PEER_WATCH, .u.watch.views = buf_slice(&names)};
            links_send(n, &n->peers[i], &m);
        }
    }
    buf_fini(&names);
    for (uint32_t i = 0; view_at(i) != NULL; i++) {
        if (w->pending & 1u << i) {
            refresh_own_part(n, i);
        }
    }
    join_complete(n);
}

static void forget_parts(struct node *n)
{
    struct views *w = &n->views;
    for (uint32_t i = 0; w->parts != NULL && i < NODE_PEERS_MAX * VIEWS_MAX; i++) {
        buf_fini(&w->parts[i].text);
    }
    for (uint32_t i = 0; i < VIEWS_MAX; i++) {
        buf_fini(&w->shown[i]);
    }
    free(w->parts);
    w->parts = NULL;
    w->pending = 0;
}

static void update_watchers(struct node *n)
{
    struct views *w = &n->views;
    bool remote = false;
    for (uint32_t i = 0; w->peer_watched != NULL && i < n->n_peers; i++) {
        w->peer_watched[i] = n->now_ms < w->until_ms[i] && peer_linked(&n->peers[i]) ? w->peer_watched[i] : 0;
        remote = remote || (w->peer_watched[i] & VIEW_PROTOCOL_BIT) != 0;
    }
    trace_set_watchers(n, (w->watched & VIEW_PROTOCOL_BIT) != 0, remote);
}

void views_watch(struct node *n, uint32_t views)
{
    struct views *w = &n->views;
    const struct view *v;
    for (uint32_t i = 0; (v = view_at(i)) != NULL; i++) {
        views |= (views & 1u << i) != 0 && v->needs != NULL ? 1u << index_of(v->needs) : 0;
    }
    uint32_t more = views & ~w->watched;
    w->watched = views;
    update_watchers(n);
    if (views == 0) {
        forget_parts(n);
        return;
    }
    if (w->parts == NULL) {
        w->parts = xcalloc((size_t)NODE_PEERS_MAX * VIEWS_MAX, sizeof *w->parts);
    }
    if (more != 0) {
        request_parts(n);
    }
}

void views_duty(struct node *n)
{
    struct views *w = &n->views;
    if (!n->trace.on && w->watched == 0) {
        return;
    }
    update_watchers(n);
    trace_duty(n);
    if (w->pending != 0) {
        join_complete(n);
    }
    if (w->watched != 0 && n->now_ms >= w->next_ms) {
        request_parts(n);
    }
}

void views_on_part(struct node *n, struct node_peer *p, const struct peer_view *m)
{
    struct views *w = &n->views;
    if (slice_eq(m->view, SLICE_LIT(VIEW_PROTOCOL))) {
        trace_receive(n, p->member.name, m->part);
        return;
    }
    const struct view *v;
    for (uint32_t i = 0; w->watched != 0 && (v = view_at(i)) != NULL; i++) {
        if (slice_eq(m->view, slice_str(v->name)) && (views_from_peers(n, w->watched) & 1u << i) != 0) {
            struct view_part *part = &w->parts[(size_t)(p - n->peers) * VIEWS_MAX + i];
            buf_clear(&part->text);
            buf_append_slice(&part->text, m->part);
            part->at_ms = n->now_ms;
            join_complete(n);
        }
    }
}

/* --- On the nodes that supply parts */

static void send_part(struct node *n, struct node_peer *p, const char *view, slice_t part)
{
    struct peer_msg m = {.kind = PEER_VIEW, .u.view = {.view = slice_str(view), .part = part}};
    links_send(n, p, &m);
}

void views_send_events(struct node *n, slice_t batch)
{
    for (uint32_t i = 0; n->views.peer_watched != NULL && i < n->n_peers; i++) {
        if ((n->views.peer_watched[i] & VIEW_PROTOCOL_BIT) != 0 && peer_linked(&n->peers[i])) {
            send_part(n, &n->peers[i], VIEW_PROTOCOL, batch);
        }
    }
}

bool views_next_name(slice_t *names, slice_t *name)
{
    const uint8_t *comma = names->len > 0 ? memchr(names->ptr, ',', names->len) : NULL;
    *name = slice_of(names->ptr, comma != NULL ? (size_t)(comma - names->ptr) : names->len);
    size_t used = name->len + (comma != NULL);
    *names = slice_of(names->ptr + used, names->len - used);
    return name->len > 0;
}

void views_on_watch(struct node *n, struct node_peer *p, const struct peer_watch *m)
{
    struct views *w = &n->views;
    slice_t names = m->views, name;
    uint32_t wanted = 0, at = (uint32_t)(p - n->peers);
    if (w->peer_watched == NULL) {
        w->peer_watched = xcalloc(NODE_PEERS_MAX, sizeof *w->peer_watched);
        w->until_ms = xcalloc(NODE_PEERS_MAX, sizeof *w->until_ms);
    }
    while (views_next_name(&names, &name)) { /* Unknown names are skipped, since a newer program may have more views. */
        const struct view *v;
        wanted |= slice_eq(name, SLICE_LIT(VIEW_PROTOCOL)) ? VIEW_PROTOCOL_BIT : 0;
        for (uint32_t i = 0; (v = view_at(i)) != NULL; i++) {
            if (slice_eq(name, slice_str(v->name)) && (wanted & 1u << i) == 0) {
                wanted |= 1u << i;
                refresh_own_part(n, i);
                send_part(n, p, v->name, buf_slice(&w->own[i].text));
            }
        }
    }
    w->peer_watched[at] = wanted;
    w->until_ms[at] = n->now_ms + WATCH_MS;
    update_watchers(n);
}

void views_fini(struct node *n)
{
    forget_parts(n);
    for (uint32_t i = 0; i < VIEWS_MAX; i++) {
        buf_fini(&n->views.own[i].text);
    }
    free(n->views.peer_watched);
    free(n->views.until_ms);
    trace_fini(n);
}
