/* Implements GET /events, which streams the console's data as server-sent events (HTML standard, section 9.2). A client
 * of this stream is called a watcher. GET /connections and /topics/counts are watchers that are sent a single view as a
 * plain response.
 *
 * The data consists of views, which are JSON documents about the cluster's state, and of traced protocol events. Both
 * are built once for all watchers (console_views.h and protocol_trace.h in base_node/observability). This file sends
 * each watcher what it has not seen.
 *
 * Invariant: a watcher is sent nothing more until its previous output has drained. A slow reader therefore holds only
 * one batch of memory, and the events that it misses are reported as "lost".
 *
 * The end of the response is marked by closing the connection, which works in both HTTP/1.0 and HTTP/1.1. */
#include "nodes/base_node/observability/console_views.h"
#include "communication/json_merge.h"
#include "nodes/doors/auth/access_check.h"
#include "nodes/doors/views/connections_view.h"
#include "nodes/doors/service_api.h"
#include "nodes/doors/doors.h"
#include "nodes/doors/http/http_cors.h"
#include "nodes/doors/http_door.h"

#include "utils/alloc.h"
#include "utils/limits.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { KEEPALIVE_MS = 10 * 1000, EVENTS_BYTES = 128 * 1024 };

struct watcher {
    struct list link; /* in doors.watchers */
    struct conn *conn;
    uint64_t slot;            /* the request's reply slot, which is filled when the stream ends */
    uint32_t views;           /* bit mask of the watched views, as for views_watch() */
    uint64_t seen[VIEWS_MAX]; /* the version of each view that was sent last */
    uint64_t next;            /* number of the next protocol event to send */
    uint64_t lost;            /* the value of trace.total_lost at the last report */
    uint64_t wrote_ms;        /* when output was last sent */
    bool begun;               /* the response headers have been sent */
    bool once;                /* the response is its only view as JSON, instead of a stream */
};

static void update_watched_views(struct node *n)
{
    uint32_t views = 0;
    list_each (it, &n->doors->watchers) {
        views |= CONTAINER_OF(it, struct watcher, link)->views;
    }
    views_watch(n, views);
}

void watcher_end(struct node *n, struct conn *c)
{
    struct watcher *w = c->watcher;
    if (w == NULL) {
        return;
    }
    uint64_t slot = w->slot;
    list_remove(&w->link);
    n->doors->n_watchers--;
    free(w);
    c->watcher = NULL;
    update_watched_views(n);
    conn_answer(n, c, slot, SLICE_NONE);
}

/* The views as one user may see them. Building them can take milliseconds, so each round over the watchers does it for
 * only one user, and shares the result among the watchers of that user. */
struct user_view {
    const struct access_account *account; /* NULL until one is built */
    struct buf json[VIEWS_MAX];
};

static bool has_name(const void *databases, slice_t stored)
{
    return *(const uint32_t *)databases >> database_of(stored) & 1;
}

static bool has_number(const void *databases, slice_t text)
{
    uint32_t number;
    return database_number(text, &number) && *(const uint32_t *)databases >> number & 1;
}

/* Appends a view with only those rows that belong to a set of databases. */
static void put_confined(const struct view *v, slice_t merged, uint32_t databases, struct buf *out)
{
    struct json_merge all = {0};
    if (!json_merge_add(&all, merged)) {
        return;
    }
    for (size_t i = 0; i < sizeof v->by_database / sizeof *v->by_database && v->by_database[i].list != NULL; i++) {
        const char *member = v->by_database[i].member;
        json_merge_filter(&all, v->by_database[i].list, member, strcmp(member, "db") == 0 ? has_number : has_name,
                          &databases);
    }
    json_merge_finish(&all, out);
}

/* Returns view number `i` for a watcher, or an empty slice if it has to wait for a later round. `round` may be NULL. */
static slice_t view_for(struct node *n, struct watcher *w, uint32_t i, struct user_view *round)
{
    const struct view *v = view_at(i);
    slice_t merged = buf_slice(&n->views.shown[i]);
    bool is_confined = v->by_database[0].list != NULL && access_is_confined(w->conn);
    if ((v->put_for == NULL && !is_confined) || merged.len == 0) {
        return merged;
    }
    if (round == NULL || (round->account != NULL && round->account != w->conn->account)) {
        return SLICE_NONE;
    }
    round->account = w->conn->account;
    if (round->json[i].len == 0 && is_confined) {
        put_confined(v, merged, access_databases(n, w->conn, v->command), &round->json[i]);
    } else if (round->json[i].len == 0) {
        v->put_for(n, w->conn, merged, n->views.version[i], &round->json[i]);
    }
    return buf_slice(&round->json[i]);
}

static void put_views(struct node *n, struct watcher *w, struct user_view *round, struct buf *b)
{
    const struct view *v;
    for (uint32_t i = 0; (v = view_at(i)) != NULL; i++) {
        bool is_due = (w->views & 1u << i) != 0 && w->seen[i] != n->views.version[i];
        slice_t json = is_due ? view_for(n, w, i, round) : SLICE_NONE;
        if (json.len > 0) {
            w->seen[i] = n->views.version[i];
            buf_printf(b, "event: %s\ndata: ", v->name);
            buf_append_slice(b, json);
            buf_append_str(b, "\n\n");
        }
    }
}

static void put_events(const struct node *n, struct watcher *w, struct buf *b)
{
    const struct trace *t = &n->trace;
    uint64_t skipped = w->next < t->first ? t->first - w->next : 0;
    uint64_t lost = t->total_lost - w->lost + skipped;
    w->next += skipped;
    w->lost = t->total_lost;
    if (w->next == t->next && lost == 0) {
        return;
    }
    size_t began = b->len;
    buf_append_str(b, "event: " VIEW_PROTOCOL "\ndata: {\"events\":[");
    for (uint32_t count = 0; w->next < t->next && b->len - began < EVENTS_BYTES; w->next++) {
        buf_append_str(b, count++ > 0 ? "," : "");
        buf_append_slice(b, trace_event(t, w->next));
    }
    buf_printf(b, "],\"lost\":%llu}\n\n", (unsigned long long)lost);
}

static void put_head(struct node *n, const struct door_slot *s, struct buf *b)
{
    http_response_begin(b, 200, "text/event-stream", n->wall_ms);
    buf_append_str(b, s->http_cors ? HTTP_CORS_HEADER : "");
    buf_append_str(b, "Cache-Control: no-store\r\nConnection: close\r\n\r\n");
}

/* Sends the watcher its view as a whole response and ends it, unless the nodes' parts are still awaited. */
static void respond_once(struct node *n, struct watcher *w, struct user_view *round)
{
    slice_t json =
        (n->views.pending & w->views) == 0 ? view_for(n, w, (uint32_t)__builtin_ctz(w->views), round) : SLICE_NONE;
    if (json.len == 0) {
        return;
    }
    struct buf b = {0};
    struct door_slot *slot = conn_slot(w->conn, w->slot);
    slot->http_close = true;
    struct http_answer a = {.status = 200, .type = HTTP_JSON, .extra = "Cache-Control: no-store\r\n"};
    buf_append_slice(&a.body, json);
    http_write(n, slot, &a, &b);
    buf_fini(&a.body);
    conn_bytes(n, w->conn, buf_slice(&b));
    buf_fini(&b);
    watcher_end(n, w->conn);
}

/* Sends a watcher what is new, unless earlier responses or its own previous output are still pending. */
static void watcher_send(struct node *n, struct watcher *w, struct user_view *round)
{
    struct conn *c = w->conn;
    if (w->slot != c->first_slot || c->unsent_bytes + c->out.len > 0) {
        return;
    }
    if (w->once) {
        respond_once(n, w, round);
        return;
    }
    struct buf b = {0};
    if (!w->begun) {
        w->begun = true;
        put_head(n, conn_slot(c, w->slot), &b);
        buf_append_str(&b, "retry: 2000\n\n");
    }
    put_views(n, w, round, &b);
    if ((w->views & VIEW_PROTOCOL_BIT) != 0) {
        put_events(n, w, &b);
    }
    if (b.len == 0 && n->now_ms - w->wrote_ms >= KEEPALIVE_MS) {
        buf_append_str(&b, ":\n\n"); /* A comment line keeps proxies from closing an idle stream. */
    }
    if (b.len > 0) {
        w->wrote_ms = n->now_ms;
        conn_bytes(n, c, buf_slice(&b));
    }
    buf_fini(&b);
}

/* Moves a user's watchers to the end of the list, so that users take turns. */
static void move_to_back(struct node *n, const struct access_account *account)
{
    struct list *it = n->doors->watchers.next;
    for (uint32_t left = n->doors->n_watchers; left > 0; left--) {
        struct watcher *w = CONTAINER_OF(it, struct watcher, link);
        it = it->next;
        if (w->conn->account == account) {
            list_remove(&w->link);
            list_push_back(&n->doors->watchers, &w->link);
        }
    }
}

void doors_update_watchers(struct node *n)
{
    struct user_view round = {0};
    list_each_safe (it, &n->doors->watchers) {
        struct watcher *w = CONTAINER_OF(it, struct watcher, link);
        if (n->stopping) {
            watcher_end(n, w->conn);
        } else if (w->begun && busy_waited_ms(n, w->wrote_ms) >= LIMIT_WATCHER_STALL_MS) {
            struct conn *c = w->conn;
            metrics_refused(&n->metrics, REFUSED_OUTPUT);
            watcher_end(n, c);
            conn_end(n, c);
        } else {
            watcher_send(n, w, &round);
        }
    }
    if (round.account != NULL) {
        move_to_back(n, round.account);
    }
    for (uint32_t i = 0; i < VIEWS_MAX; i++) {
        buf_fini(&round.json[i]);
    }
}

static void put_known_names(struct buf *b)
{
    const struct view *v;
    for (uint32_t i = 0; (v = view_at(i)) != NULL; i++) {
        buf_printf(b, "%s, ", v->name);
    }
    buf_append_str(b, VIEW_PROTOCOL);
}

/* Returns the mask bit of the view with this name, or 0 if there is no such view. */
static uint32_t bit_of(slice_t name)
{
    const struct view *v;
    for (uint32_t i = 0; (v = view_at(i)) != NULL; i++) {
        if (slice_eq(name, slice_str(v->name))) {
            return 1u << i;
        }
    }
    return slice_eq(name, SLICE_LIT(VIEW_PROTOCOL)) ? VIEW_PROTOCOL_BIT : 0;
}

/* Parses the parameter ?views=a,b into a bit mask, which is UINT32_MAX if the parameter is absent. If a name is
 * unknown, refuses the request and returns 0. */
static uint32_t wanted_views(struct http_call *h)
{
    slice_t names, name;
    uint32_t views = 0;
    if (!http_query(h->req, "views", &names)) {
        return UINT32_MAX;
    }
    do {
        views_next_name(&names, &name);
        uint32_t bit = bit_of(name);
        if (bit == 0) {
            struct buf known = {0};
            put_known_names(&known);
            http_refuse(h, 400, "ERR", NULL, "views must be a comma-separated list of these names: %.*s",
                        (int)known.len, (const char *)known.ptr);
            buf_fini(&known);
            return 0;
        }
        views |= bit;
    } while (names.len > 0);
    return views;
}

static uint32_t all_views(void)
{
    uint32_t count = 0;
    while (view_at(count) != NULL) {
        count++;
    }
    return ((1u << count) - 1) | VIEW_PROTOCOL_BIT;
}

/* Returns true if the client may run the view's command, which may be followed by a space and a subcommand. One
 * database is enough if the view is filtered for each user. */
static bool may_see(const struct node *n, const struct conn *c, const struct view *v)
{
    char name[COMMAND_NAME_MAX + 1];
    size_t len = strcspn(v->command, " ");
    snprintf(name, sizeof name, "%.*s", (int)len, v->command);
    slice_t subcommand = v->command[len] != '\0' ? slice_str(v->command + len + 1) : SLICE_NONE;
    uint32_t allowed = 0;
    for (uint32_t database = 0; database < DATABASES; database++) {
        allowed += access_may_in(n, c, database, name, subcommand.len > 0 ? &subcommand : NULL);
    }
    return allowed >= (v->put_for != NULL || v->by_database[0].list != NULL ? 1 : DATABASES);
}

/* Returns the subset of `views` that the client may see. Protocol events can mention any key, topic or lock, so they
 * require the right to read all of them. */
static uint32_t allowed_views(const struct node *n, const struct conn *c, uint32_t views)
{
    const struct view *v;
    for (uint32_t i = 0; (v = view_at(i)) != NULL; i++) {
        views &= may_see(n, c, v) ? UINT32_MAX : ~(1u << i);
    }
    views &= access_may_scrape(n, c) ? UINT32_MAX : ~bit_of(SLICE_LIT("metrics"));
    return views & (access_may(n, c, "INFO", NULL) && access_reads_all(c) ? UINT32_MAX : ~VIEW_PROTOCOL_BIT);
}

/* Returns the views to stream. A request without ?views gets all views that its user may see, except two large ones.
 * If none is allowed, or a view that was requested by name is forbidden, refuses the request and returns 0. */
static uint32_t views_for(struct http_call *h, uint32_t wanted)
{
    uint32_t large = bit_of(slice_str(CONNECTIONS_VIEW.name)) | bit_of(SLICE_LIT("topics"));
    uint32_t requested = wanted == UINT32_MAX ? all_views() & ~large : wanted;
    uint32_t views = allowed_views(h->n, h->conn, requested);
    if (views != 0 && (views == requested || wanted == UINT32_MAX)) {
        return views;
    }
    uint32_t first = (uint32_t)__builtin_ctz(requested & ~views);
    const char *command = first < VIEWS_MAX ? view_at(first)->command : "INFO";
    command = (1u << first) == bit_of(SLICE_LIT("metrics")) ? "INFO and QUEUE.LIST in all databases" : command;
    http_refuse(h, 403, "NOPERM", NULL, "this user may not watch %s: it needs permission to run %s%s",
                first < VIEWS_MAX ? view_at(first)->name : VIEW_PROTOCOL, command,
                first < VIEWS_MAX ? "" : " and to read all names");
    return 0;
}

/* Closes the stream if its user has lost the right to one of its views. The client then reconnects and gets the views
 * that are still allowed. Otherwise the views are sent again, because their content may depend on the user's rights. */
void watcher_users_changed(struct node *n, struct conn *c)
{
    if (allowed_views(n, c, c->watcher->views) != c->watcher->views) {
        watcher_end(n, c);
        conn_end(n, c);
    } else {
        memset(c->watcher->seen, 0, sizeof c->watcher->seen);
    }
}

static void watch(struct http_call *h, uint32_t wanted, bool once)
{
    struct node *n = h->n;
    uint32_t views = wanted != 0 ? views_for(h, wanted) : 0;
    if (views == 0) {
        return;
    }
    if (h->req->method == METHOD_HEAD && !once) {
        struct buf head = {0};
        put_head(n, conn_slot(h->conn, h->slot), &head);
        conn_close(n, h->conn);
        conn_answer(n, h->conn, h->slot, buf_slice(&head));
        buf_fini(&head);
        return;
    }
    if (n->doors->n_watchers >= LIMIT_WATCHERS || n->stopping) {
        http_refuse(h, 503, "BUSY", "Retry-After: 5\r\n",
                    n->stopping
                        ? "this node is shutting down: connect to another node"
                        : "%u clients are already watching this node: connect to another node, or poll /cluster",
                    n->doors->n_watchers);
        return;
    }
    struct watcher *w = xcalloc(1, sizeof *w);
    *w = (struct watcher){.conn = h->conn, .slot = h->slot, .views = views, .wrote_ms = n->now_ms, .once = once};
    h->conn->watcher = w;
    list_push_back(&n->doors->watchers, &w->link);
    n->doors->n_watchers++;
    conn_close(n, h->conn); /* No further request is read, and the connection closes after this response. */
    update_watched_views(n);
    w->next = n->trace.next;
    w->lost = n->trace.total_lost;
    watcher_send(n, w, NULL);
}

static void http_events(struct http_call *h)
{
    watch(h, wanted_views(h), false);
}

static void http_connections(struct http_call *h)
{
    watch(h, bit_of(slice_str(CONNECTIONS_VIEW.name)), true);
}

static void http_topic_counts(struct http_call *h)
{
    watch(h, bit_of(SLICE_LIT("topics")), true);
}

static const struct route ROUTES[] = {
    {"/connections", METHOD_GET, .fn = http_connections},
    {"/events", METHOD_GET, .fn = http_events, .parameters = "views"},
    {"/topics/counts", METHOD_GET, .fn = http_topic_counts},
};
const struct route_table http_events_routes = ROUTE_TABLE(ROUTES);
