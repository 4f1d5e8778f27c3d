/* Replies and queries of the lock service, as RESP3. Queries change nothing and are answered by the leader after a read round. */
#include "nodes/lock_manager/machine/lock_internal.h"
#include "nodes/lock_manager/machine/lock_contention.h"

#include "communication/resp_fields.h"
#include "nodes/lock_manager/machine/deadlock_query.h"
#include "utils/array.h"
#include "utils/database.h"
#include "utils/glob.h"
#include "utils/number.h"

#include <stdlib.h>

/* The most bytes that a grant has besides the names of its resource and owner. */
enum { GRANT_FIXED_BYTES = 256 };

static inline uint8_t *put_text(uint8_t *p, slice_t text)
{
    memcpy(p, text.ptr, text.len);
    return p + text.len;
}

static inline uint8_t *put_decimal(uint8_t *p, uint64_t value)
{
    *p = (uint8_t)('0' + value);
    return p + (value < 10 ? 1 : number_digits(p, value));
}

/* Writes a bulk string without its leading '$' and its final CRLF. */
static inline uint8_t *put_counted(uint8_t *p, slice_t text)
{
    return put_text(put_text(put_decimal(p, text.len), SLICE_LIT("\r\n")), text);
}

/* Appends the RESP3 map of a grant. Every replica does this for every grant, so the constant parts are copied whole. */
static void put_grant(struct buf *b, const struct holder *h, uint64_t waited_ms)
{
    uint8_t digits[NUMBER_DIGITS_MAX];
    slice_t id = slice_of(digits, number_digits(digits, h->lock_id));
    uint8_t *p = buf_reserve(b, (size_t)GRANT_FIXED_BYTES + h->resource->name_len + h->owner->name_len);
    p = put_counted(put_text(p, SLICE_LIT("%7\r\n$7\r\nlock_id\r\n$")), id);
    p = put_counted(put_text(p, SLICE_LIT("\r\n$8\r\nresource\r\n$")), resource_name(h->resource));
    p = h->mode == LOCK_SHARED ? put_text(p, SLICE_LIT("\r\n$4\r\nmode\r\n$6\r\nSHARED"))
                               : put_text(p, SLICE_LIT("\r\n$4\r\nmode\r\n$9\r\nEXCLUSIVE"));
    p = put_counted(put_text(p, SLICE_LIT("\r\n$5\r\nowner\r\n$")), owner_name(h->owner));
    p = put_text(p, SLICE_LIT("\r\n$5\r\ntoken\r\n:"));
    p = h->token == h->lock_id ? put_text(p, id) : put_decimal(p, h->token);
    p = put_text(p, SLICE_LIT("\r\n$6\r\nttl_ms\r\n:"));
    p = put_decimal(p, h->ttl_ms ? h->ttl_ms : h->session ? h->session->ttl_ms : 0);
    p = put_decimal(put_text(p, SLICE_LIT("\r\n$9\r\nwaited_ms\r\n:")), waited_ms);
    b->len = (size_t)(put_text(p, SLICE_LIT("\r\n")) - b->ptr);
}

void reply_grants(struct lock_sm *sm, struct request_id req, struct idem_key idem, struct holder *const *granted, uint32_t n, uint64_t waited_ms)
{
    struct buf *b = reply_begin(sm);
    if (n > 1) {
        resp_array(b, n);
    }
    for (uint32_t i = 0; i < n; i++) {
        put_grant(b, granted[i], waited_ms);
    }
    reply_end(sm, req, idem, LOCK_DONE);
}

/* A restart of the TTLs moves a deadline only when that falls due, so d->at_ms may be too early. */
static uint64_t ttl_left(const struct lock_sm *sm, const struct due *d, uint64_t now)
{
    uint64_t grace = sm->cluster_version >= FEATURE_LOCK_INSPECTION ? leader_grace(sm, d) : 0;
    uint64_t end = grace > d->at_ms ? grace : d->at_ms;
    return d->mark.heap_pos != 0 && end > now ? end - now : 0;
}

uint64_t holder_ttl_left(const struct lock_sm *sm, const struct holder *h, uint64_t now)
{
    return ttl_left(sm, h->session && !h->ttl_ms ? &h->session->due : &h->due, now);
}

static void put_holder(const struct lock_sm *sm, struct buf *b, const struct holder *h, uint64_t now)
{
    resp_map(b, 9);
    resp_field_bulk(b, "owner", owner_name(h->owner));
    resp_bulk_str(b, "lock_id");
    resp_bulk_u64(b, h->lock_id);
    resp_field_u64(b, "token", h->token);
    resp_field_str(b, "mode", mode_name(h->mode));
    resp_field_u64(b, "count", h->count);
    resp_bulk_str(b, "session");
    resp_bulk_u64(b, h->session ? h->session->id : 0);
    resp_field_u64(b, "held_ms", now > h->granted_ms ? now - h->granted_ms : 0);
    resp_field_u64(b, "ttl_ms", holder_ttl_left(sm, h, now));
    resp_field_bulk(b, "meta", h->meta ? slice_of(h->meta->bytes, h->meta->len) : SLICE_LIT(""));
}

static void put_waiter(struct buf *b, const struct waiter *w, uint64_t now)
{
    resp_map(b, 5);
    resp_field_bulk(b, "owner", owner_name(w->owner));
    resp_field_str(b, "mode", mode_name(w->mode));
    resp_bulk_str(b, "converts");
    resp_bool(b, w->converts != NULL);
    resp_field_u64(b, "waited_ms", now > w->began_ms ? now - w->began_ms : 0);
    resp_bulk_str(b, "wait_left_ms");
    resp_int(b, w->until_ms == UINT64_MAX ? -1 : w->until_ms > now ? (int64_t)(w->until_ms - now) : 0);
}

static void query_info(const struct lock_sm *sm, uint64_t now, slice_t name, struct buf *b)
{
    struct lock_view v;
    const struct resource *r = resource_peek_by_name(sm, name, &v);
    const char *state = r == NULL || r->n_holders == 0 ? "FREE" : mode_name(r->mode);
    resp_map(b, 6);
    resp_field_bulk(b, "resource", name);
    resp_field_str(b, "state", state);
    resp_field_u64(b, "token", r ? r->token : 0);
    resp_field_u64(b, "queue_length", r ? r->n_places : 0);
    resp_bulk_str(b, "holders");
    resp_array(b, r ? r->n_holders : 0);
    if (r != NULL) {
        list_each(it, (struct list *)&r->holders) {
            put_holder(sm, b, CONTAINER_OF(it, struct holder, in_resource), now);
        }
    }
    resp_bulk_str(b, "waiters");
    resp_array(b, r ? r->n_places : 0);
    if (r != NULL) {
        list_each(it, (struct list *)&r->places) {
            put_waiter(b, CONTAINER_OF(it, struct place, in_resource)->waiter, now);
        }
    }
}

/* While the token's lock is held, or while nothing newer was granted; of a forgotten resource the safe answer is no. */
bool lock_sm_is_current(const struct lock_sm *sm, slice_t resource, uint64_t token, uint64_t *newest)
{
    struct lock_view v;
    const struct resource *r = resource_peek_by_name(sm, resource, &v);
    const struct holder *h = r != NULL ? holder_find((struct lock_sm *)sm, r, token) : NULL;
    *newest = r != NULL ? r->token : token > sm->floor ? 0 : sm->floor;
    return (h != NULL && h->token == token) || (r != NULL && token == *newest && token != 0);
}

static void query_check(const struct lock_sm *sm, slice_t name, uint64_t token, struct buf *b)
{
    uint64_t newest;
    if (lock_sm_is_current(sm, name, token, &newest)) {
        resp_int(b, 1);
        return;
    }
    resp_array(b, 2);
    resp_int(b, 0);
    resp_u64(b, newest);
}

/* A lock ends with its own TTL or MAXHOLD, or with its session, whichever comes first. */
static uint64_t holder_time_left(const struct lock_sm *sm, const struct holder *h, uint64_t now)
{
    uint64_t own = h->due.mark.heap_pos != 0 ? ttl_left(sm, &h->due, now) : UINT64_MAX;
    const struct session *s = h->session;
    uint64_t session = s != NULL && s->due.mark.heap_pos != 0 ? ttl_left(sm, &s->due, now) : UINT64_MAX;
    uint64_t left = own < session ? own : session;
    return left != UINT64_MAX ? left : 1; /* Only group 0 knows when a session expires. */
}

static void query_verify(const struct lock_sm *sm, uint64_t now, const struct lock_query *q, struct buf *b)
{
    struct lock_view v;
    const struct resource *r = resource_peek_by_name(sm, q->resource, &v);
    const struct holder *h = r != NULL ? holder_find((struct lock_sm *)sm, r, q->token) : NULL;
    bool held = h != NULL && h->token == q->token && h->mode >= q->mode && slice_eq(owner_name(h->owner), q->owner);
    if (held && q->meta.len > 0) {
        held = h->meta != NULL && slice_eq(slice_of(h->meta->bytes, h->meta->len), q->meta);
    }
    resp_u64(b, held ? holder_time_left(sm, h, now) : 0);
}

bool lock_sm_fenced(const struct lock_sm *sm, slice_t resource, uint64_t token, uint64_t *newest)
{
    struct lock_view v;
    const struct resource *r = resource_peek_by_name(sm, resource, &v);
    const struct holder *h = r != NULL ? holder_find((struct lock_sm *)sm, r, token) : NULL;
    if (r == NULL || token >= r->token || (h != NULL && h->token == token)) {
        return false;
    }
    *newest = r->token;
    return true;
}

bool lock_sm_has_waiters(const struct lock_sm *sm, slice_t resource)
{
    struct lock_view v;
    const struct resource *r = resource_peek_by_name(sm, resource, &v);
    return r != NULL && r->n_places > 0;
}

/* Returns true if a holder or waiter matches the pattern, or that is empty. *shown is the matching holder, or else the
 * first one or NULL. */
static bool has_owner(const struct resource *r, slice_t pattern, const struct holder **shown)
{
    *shown = list_empty(&r->holders) ? NULL : CONTAINER_OF(r->holders.next, struct holder, in_resource);
    bool found = pattern.len == 0;
    for (const struct list *it = r->holders.next; it != &r->holders && !found; it = it->next) {
        const struct holder *h = CONTAINER_OF(it, struct holder, in_resource);
        found = glob_match(pattern, owner_name(h->owner));
        *shown = found ? h : *shown;
    }
    for (const struct list *it = r->places.next; it != &r->places && !found; it = it->next) {
        found = glob_match(pattern, owner_name(CONTAINER_OF(it, struct place, in_resource)->waiter->owner));
    }
    return found;
}

static void put_lock_row(struct buf *b, const struct resource *r, const struct holder *h)
{
    resp_map(b, 6);
    resp_field_bulk(b, "resource", resource_name(r));
    resp_field_str(b, "state", h ? mode_name(r->mode) : "FREE");
    resp_field_u64(b, "holders", r->n_holders);
    resp_field_u64(b, "waiters", r->n_places);
    resp_field_u64(b, "token", r->token);
    resp_field_bulk(b, "owner", h ? owner_name(h->owner) : SLICE_LIT(""));
}

/* By serial: the list is in the order of creation, the cursor is the last serial looked at. Few rows match a narrow pattern: the
 * reply may be short, even empty, while the cursor leads on. */
enum { LIST_LOOKS_MAX = 20000 };

static void query_list(const struct lock_sm *sm, const struct lock_query *q, struct buf *b)
{
    struct buf rows = {0};
    uint32_t n = 0, looked = 0, max = q->count && q->count < LIMIT_LIST_REPLY ? q->count : LIMIT_LIST_REPLY;
    uint64_t last = 0, next = 0;
    struct lock_view v;
    list_each(it, (struct list *)&sm->resources_all) {
        const struct snap_item *x = CONTAINER_OF(it, struct snap_item, link);
        if (x->order <= q->cursor) {
            continue;
        }
        if (n == max || looked++ == LIST_LOOKS_MAX) {
            next = last;
            break;
        }
        last = x->order;
        const struct resource *r = q->match.len == 0 || glob_match(q->match, item_name(x)) ? resource_peek(x, &v) : NULL;
        const struct holder *shown;
        if (r != NULL && has_owner(r, q->owner, &shown)) {
            put_lock_row(&rows, r, shown);
            n++;
        }
    }
    resp_array(b, 2);
    resp_bulk_u64(b, next);
    resp_array(b, n);
    buf_append_slice(b, buf_slice(&rows));
    buf_fini(&rows);
}

/* Quoted; what would end the quotes or the line is escaped. */
static void put_dot_name(struct buf *b, slice_t name)
{
    buf_put_u8(b, '"');
    for (size_t i = 0; i < name.len; i++) {
        if (name.ptr[i] == '"' || name.ptr[i] == '\\') {
            buf_put_u8(b, '\\');
        }
        buf_put_u8(b, name.ptr[i] < ' ' ? '.' : name.ptr[i]);
    }
    buf_put_u8(b, '"');
}

static void put_edge(struct buf *b, bool dot, const struct waiter *w, const struct resource *r, const struct owner *to, uint64_t now)
{
    if (dot) {
        buf_append_str(b, "  ");
        put_dot_name(b, owner_name(w->owner));
        buf_append_str(b, " -> ");
        put_dot_name(b, owner_name(to));
        buf_append_str(b, " [label=");
        put_dot_name(b, resource_name(r));
        buf_append_str(b, "];\n");
        return;
    }
    resp_map(b, 5);
    resp_field_bulk(b, "waiter", owner_name(w->owner));
    resp_field_bulk(b, "resource", resource_name(r));
    resp_field_bulk(b, "holder", owner_name(to));
    resp_field_str(b, "mode", mode_name(w->mode));
    resp_field_u64(b, "waited_ms", now > w->began_ms ? now - w->began_ms : 0);
}

static uint32_t put_edges(const struct resource *r, uint64_t now, bool dot, uint32_t max, struct buf *b)
{
    uint32_t n = 0;
    for (const struct list *it = r->places.next; it != &r->places && n < max; it = it->next) {
        const struct waiter *w = CONTAINER_OF(it, struct place, in_resource)->waiter;
        for (const struct list *hit = r->holders.next; hit != &r->holders && n < max; hit = hit->next) {
            const struct holder *h = CONTAINER_OF(hit, struct holder, in_resource);
            if (holder_delays(h, w)) {
                put_edge(b, dot, w, r, h->owner, now);
                n++;
            }
        }
        if (it->prev != &r->places && n < max) {
            const struct waiter *ahead = CONTAINER_OF(it->prev, struct place, in_resource)->waiter;
            if (ahead->owner != w->owner) {
                put_edge(b, dot, w, r, ahead->owner, now);
                n++;
            }
        }
    }
    return n;
}

static int compare_serials(const void *a, const void *b)
{
    uint64_t x = (*(const struct resource *const *)a)->all.order, y = (*(const struct resource *const *)b)->all.order;
    return (x > y) - (x < y);
}

/* Starts from the waiters, so that locks for which nobody waits cost nothing. */
static void query_waitgraph(const struct lock_sm *sm, uint64_t now, bool dot, uint32_t only, struct buf *b)
{
    struct buf edges = {0};
    const struct resource **awaited = NULL;
    uint32_t n = 0, n_awaited = 0, cap = 0;
    list_each(it, (struct list *)&sm->waiters_all) {
        const struct waiter *w = CONTAINER_OF(it, struct waiter, all);
        for (const struct place *p = w->places; p < w->places + w->n; p++) {
            if (p->resource->places.next == &p->in_resource && (only == 0 || database_of(resource_name(p->resource)) == only - 1)) {
                *array_push(awaited, n_awaited, cap) = p->resource;
            }
        }
    }
    if (n_awaited > 1) {
        qsort((void *)awaited, n_awaited, sizeof *awaited, compare_serials);
    }
    uint32_t max = LIMIT_WAITGRAPH_EDGES + (sm->cluster_version >= FEATURE_WHOLE_LISTINGS);
    for (uint32_t i = 0; i < n_awaited && n < max; i++) {
        n += put_edges(awaited[i], now, dot, max - n, &edges);
    }
    free((void *)awaited);
    if (n > LIMIT_WAITGRAPH_EDGES) {
        resp_error(b, "LIMIT", "the graph has more than %d edges in Raft group %u: LOCK.LIST counts the waiters of each lock, and LOCK.INFO shows them",
                   LIMIT_WAITGRAPH_EDGES, sm->opt.group);
    } else if (dot) {
        struct buf text = {0};
        buf_append_str(&text, "digraph waits {\n");
        buf_append_slice(&text, buf_slice(&edges));
        buf_append_str(&text, "}\n");
        resp_verbatim(b, "txt", buf_slice(&text));
        buf_fini(&text);
    } else {
        resp_array(b, n);
        buf_append_slice(b, buf_slice(&edges));
    }
    buf_fini(&edges);
}

static void query_sessions(const struct lock_sm *sm, uint64_t now, const struct lock_query *q, struct buf *b)
{
    uint32_t n = 0, max = q->count ? q->count : LIMIT_LIST_REPLY;
    struct buf rows = {0};
    list_each(it, (struct list *)&sm->sessions_all) {
        const struct session *s = CONTAINER_OF(it, struct session, all);
        if (s->id < q->cursor) {
            continue;
        }
        if (n == max && q->cursor == 0 && sm->cluster_version >= FEATURE_WHOLE_LISTINGS) {
            resp_error(b, "LIMIT", "there are more than %u sessions: list them in pages, beginning with AFTER 0", max);
            buf_fini(&rows);
            return;
        }
        if (n++ == max) {
            n--;
            break;
        }
        resp_map(&rows, 6);
        resp_bulk_str(&rows, "session");
        resp_bulk_u64(&rows, s->id);
        resp_field_bulk(&rows, "name", slice_of(s->name, s->name_len));
        resp_field_u64(&rows, "ttl_ms", s->ttl_ms);
        resp_field_u64(&rows, "ttl_left_ms", ttl_left(sm, &s->due, now));
        resp_field_u64(&rows, "locks", s->n_holders);
        resp_field_u64(&rows, "groups", s->n_groups);
    }
    resp_array(b, n);
    buf_append_slice(b, buf_slice(&rows));
    buf_fini(&rows);
}

void lock_sm_held(const struct lock_sm *sm, void (*fn)(void *arg, const struct lock_held *h), void *arg)
{
    struct lock_view v;
    list_each(it, (struct list *)&sm->resources_all) {
        const struct resource *r = resource_peek(CONTAINER_OF(it, struct snap_item, link), &v);
        for (const struct list *at = r->holders.next; at != &r->holders; at = at->next) {
            const struct holder *h = CONTAINER_OF(at, struct holder, in_resource);
            fn(arg, &(struct lock_held){.resource = resource_name(r), .owner = owner_name(h->owner), .token = h->token, .session = h->session ? h->session->id : 0,
                                        .waiters = r->n_places, .mode = h->mode});
        }
    }
}

bool lock_sm_has_session(const struct lock_sm *sm, uint64_t id)
{
    const struct session *s = session_find((struct lock_sm *)sm, id);
    return s != NULL && !s->ended;
}

void lock_sm_sessions(const struct lock_sm *sm, void (*fn)(void *arg, const struct lock_session *s), void *arg)
{
    list_each(it, (struct list *)&sm->sessions_all) {
        const struct session *s = CONTAINER_OF(it, struct session, all);
        fn(arg, &(struct lock_session){.id = s->id, .ttl_ms = s->ttl_ms, .name = slice_of(s->name, s->name_len), .locks = s->n_holders});
    }
}

static void query_stats(const struct lock_sm *sm, struct buf *b)
{
    struct lock_sm_stats st;
    lock_sm_stats(sm, &st);
    const struct {
        const char *name;
        uint64_t value;
    } rows[] = {
        {"held_shared", st.held_shared}, {"held_exclusive", st.held_exclusive}, {"resources", st.resources},
        {"waiters", st.waiters},         {"sessions", st.sessions},             {"grants", st.grants},
        {"releases", st.releases},       {"timeouts", st.timeouts},             {"deadlocks", st.deadlocks},
        {"expirations", st.expirations}, {"forced", st.forced},                 {"stale", st.stale},
        {"bytes", st.bytes},
    };
    resp_map(b, sizeof rows / sizeof rows[0]);
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        resp_bulk_str(b, rows[i].name);
        resp_u64(b, rows[i].value);
    }
}

void lock_sm_query(const struct lock_sm *sm, uint64_t now, const struct lock_query *q, struct buf *b)
{
    switch (q->kind) {
    case LOCK_Q_INFO: query_info(sm, now, q->resource, b); break;
    case LOCK_Q_CHECK: query_check(sm, q->resource, q->token, b); break;
    case LOCK_Q_VERIFY: query_verify(sm, now, q, b); break;
    case LOCK_Q_EXCLUSIVE_HOLDER: lock_query_exclusive_holder(sm, q->resource, b); break;
    case LOCK_Q_LIST: query_list(sm, q, b); break;
    case LOCK_Q_WAITGRAPH: query_waitgraph(sm, now, false, q->count, b); break;
    case LOCK_Q_DOT: query_waitgraph(sm, now, true, q->count, b); break;
    case LOCK_Q_SESSIONS: query_sessions(sm, now, q, b); break;
    case LOCK_Q_STATS: query_stats(sm, b); break;
    case LOCK_Q_WAITS: deadlock_query_waits(sm, q, b); break;
    case LOCK_Q_WAIT_STEP: deadlock_query_step(sm, q, b); break;
    case LOCK_Q_MAX: SYN_UNREACHABLE();
    }
}
