/* SCAN, KEYS, RANDOMKEY and DBSIZE: what the groups have of a database, strings and then streams (other_types.h), asked of one leader after the other. Databases 1 to 15 have one group each. With write-back a key that only its owner has is not
 * among them until it is flushed. */
#include "nodes/cache_node/doors/cache_door.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/doors/gather.h"
#include "nodes/keyspace/host/node_execution.h"
#include "nodes/legacy/handlers/cache_ops_door.h"
#include "nodes/legacy/handlers/other_types.h"
#include "nodes/queue_node/group_queue.h"

#include "utils/database.h"
#include "utils/glob.h"
#include "utils/limits.h"

#include <stdio.h>

enum { SCAN_PAGE = 5000, SCAN_COUNT = 10, RANDOM_OTHERS = 100, OF_SHIFT = 40 /* in a cursor: whose keys come next. Their own cursors are below it */ };

enum { OF_STRINGS, OF_STREAMS, OF_UNKNOWN_TYPE };
enum keys_kind { KEYS_ALL, KEYS_SCAN, KEYS_COUNT, KEYS_RANDOM };

/* One command's way through the groups. */
struct keys_walk {
    struct gather g;
    enum keys_kind kind;
    uint8_t db;
    uint32_t of;                /* whose keys it is at: OF_STRINGS or OF_STREAMS */
    uint32_t left;              /* so many of those are still to come, this one too */
    uint32_t first, end;        /* groups that have those of the database; end: the one behind the last */
    uint32_t group, asked;
    uint64_t cursor;
    uint32_t count;
    bool no_type;               /* SCAN ... TYPE of what there is none */
    bool by_match;              /* the empty pattern matches the empty key */
    struct buf match;
    uint64_t found;
    uint32_t pick;              /* RANDOMKEY: which of those that lie together */
    struct buf out;
    struct parked_call *call;   /* A copy of the command, or NULL once it has been passed to the engine. */
};

static void walk_fini(struct gather *g)
{
    struct keys_walk *w = (struct keys_walk *)g;
    buf_fini(&w->match);
    buf_fini(&w->out);
    if (w->call != NULL) {
        parked_call_free(w->call);
    }
}

static void walk_end(struct node *n, struct gather *g, struct buf *out)
{
    const struct keys_walk *w = (const struct keys_walk *)g;
    if (w->kind == KEYS_COUNT) {
        resp_int(out, (int64_t)w->found);
    } else if (w->kind == KEYS_RANDOM) {
        w->found > 0 ? buf_append_slice(out, buf_slice(&w->out)) : resp_null(out);
    } else {
        if (w->kind == KEYS_SCAN) {
            uint64_t cursor = w->left > 0 ? (w->cursor | (uint64_t)w->of << OF_SHIFT) * n->opt.groups + w->group : 0;
            resp_array(out, 2);
            resp_bulk_u64(out, cursor);
        }
        resp_array(out, (uint32_t)w->found);
        buf_append_slice(out, buf_slice(&w->out));
    }
}

static bool take_keys(struct keys_walk *w, struct reader *r)
{
    w->cursor = reader_u64(r);
    uint32_t n = reader_u32(r);
    for (uint32_t i = 0; i < n && r->ok; i++) {
        slice_t key = reader_bytes(r);
        if (w->of == OF_STREAMS) {
            reader_u64(r); /* its topic */
        }
        if (w->kind == KEYS_RANDOM && i != w->pick % n) {
            continue;
        }
        if (!w->no_type && (!w->by_match || glob_match(buf_slice(&w->match), w->db != 0 ? database_name(key) : key))) {
            resp_bulk(&w->out, key);
            w->found++;
        }
    }
    return r->ok;
}

/* Strings, too. */
static uint32_t services_with_keys(const struct node *n)
{
    return 1 + has_streams_beside_strings(n);
}

/* of: below services_with_keys. */
static void walk_enter(struct node *n, struct keys_walk *w, uint32_t of)
{
    struct group_span span = database_groups(n, of == OF_STREAMS ? SERVICE_QUEUE : SERVICE_CACHE, w->db);
    w->of = of;
    w->first = w->group = span.first;
    w->end = span.first + span.count;
    w->cursor = w->asked = 0;
    if (w->kind == KEYS_RANDOM) { /* the first from a random place on; of other keys one of the first in a random group */
        w->group = (uint32_t)prng_range(&n->prng, w->first, w->end - 1);
        w->cursor = of == OF_STREAMS ? 0 : prng_u64(&n->prng) & UINT32_MAX;
    }
}

/* All groups have said what they have of one service's keys. True: there is no other. */
static bool service_is_done(struct node *n, struct keys_walk *w)
{
    if (--w->left > 0) {
        walk_enter(n, w, (w->of + 1) % services_with_keys(n));
    }
    return w->left == 0;
}

/* True: the walk is over. */
static bool take(struct node *n, struct keys_walk *w, struct reader *r)
{
    if (w->kind == KEYS_COUNT) {
        w->found += reader_u64(r);
        w->group++;
        return w->group == w->end && service_is_done(n, w);
    }
    if (!take_keys(w, r)) {
        return true;
    }
    if (w->kind == KEYS_RANDOM) { /* once round, and what is before the place where it began */
        w->group += w->cursor == 0;
        w->group = w->group == w->end ? w->first : w->group;
        w->asked += w->cursor == 0;
        return w->found > 0 || (w->asked > w->end - w->first && service_is_done(n, w));
    }
    w->group += w->cursor == 0;
    bool over = w->group == w->end && service_is_done(n, w);
    return over || w->kind == KEYS_SCAN;
}

static uint32_t page(const struct keys_walk *w)
{
    return w->kind == KEYS_SCAN ? w->count : w->kind == KEYS_ALL ? SCAN_PAGE : w->of == OF_STREAMS ? RANDOM_OTHERS : 1;
}

static void walk_ask(struct node *n, struct keys_walk *w)
{
    struct request *r = gather_ask(n, &w->g, w->group, 0);
    if (w->of == OF_STREAMS) {
        struct queue_query count = {.kind = QQ_KEY_COUNT, .partition = w->db};
        struct queue_query list = {.kind = QQ_KEYS, .first = {w->cursor, 0}, .count = page(w), .partition = w->db};
        buf_put_u8(&r->payload, SERVICE_QUEUE);
        queue_query_encode(&r->payload, w->kind == KEYS_COUNT ? &count : &list);
        request_submit(n, r);
        return;
    }
    buf_put_u8(&r->payload, SERVICE_CACHE);
    buf_put_u8(&r->payload, w->kind == KEYS_COUNT ? CACHE_QUERY_COUNT : CACHE_QUERY_SCAN);
    if (w->kind != KEYS_COUNT) {
        buf_put_u64(&r->payload, w->cursor);
        buf_put_u32(&r->payload, page(w));
    }
    if (n->cluster_version >= FEATURE_DATABASES) {
        buf_put_u8(&r->payload, w->db);
    }
    request_submit(n, r);
}

static void run_in_engine(struct call *c, struct parked_call *p)
{
    (void)p;
    c->cmd = engine_find_command(c->n, c->argv[0]);
    c->cmd->fn(c);
}

static const struct parked_kind RESTART = {.size = sizeof(struct parked_call), .run = run_in_engine};

static void walk_take(struct node *n, struct gather *g, uint32_t number, slice_t result)
{
    (void)number;
    struct keys_walk *w = (struct keys_walk *)g;
    struct reader r = reader_of(slice_of(result.ptr + 1, result.len - 1));
    /* Streams become keys during an upgrade, so this walk could miss them or count them twice. The engine starts over. */
    if (cluster_uses_engine(n) || result.ptr[0] != (w->of == OF_STREAMS ? QUEUE_DONE : CACHE_REPLY_DONE)) {
        struct parked_call *call = w->call;
        w->call = NULL;
        gather_leave(g);
        parked_call_run(n, call);
        return;
    }
    bool over = take(n, w, &r);
    if (w->out.len > LIMIT_REPLY_BYTES) {
        gather_fail(g, slice_str("-LIMIT the reply would be too large: use SCAN\r\n"));
    } else if (!over && gather_is_wanted(n, g)) {
        walk_ask(n, w);
    }
}

static const struct gather_kind KEYS_WALK = {.size = sizeof(struct keys_walk), .take = walk_take, .end = walk_end, .fini = walk_fini};

static struct keys_walk *walk_new(struct call *c, enum keys_kind kind)
{
    struct keys_walk *w = gather_new(c->n, &KEYS_WALK, c);
    w->call = parked_call_new(c, &RESTART);
    w->kind = kind;
    w->db = c->conn->db;
    w->left = services_with_keys(c->n);
    walk_enter(c->n, w, 0);
    return w;
}

static void walk_begin(struct node *n, struct keys_walk *w)
{
    walk_ask(n, w);
    gather_go(n, &w->g);
}

static void handle_dbsize(struct call *c)
{
    walk_begin(c->n, walk_new(c, KEYS_COUNT));
}

static void handle_keys(struct call *c)
{
    struct keys_walk *w = walk_new(c, KEYS_ALL);
    w->by_match = true;
    buf_append_slice(&w->match, c->argv[1]);
    walk_begin(c->n, w);
}

static void handle_randomkey(struct call *c)
{
    struct keys_walk *w = walk_new(c, KEYS_RANDOM);
    walk_enter(c->n, w, (uint32_t)prng_range(&c->n->prng, 0, w->left - 1));
    w->pick = (uint32_t)prng_u64(&c->n->prng);
    walk_begin(c->n, w);
}

static bool scan_cursor(slice_t s, uint64_t *out)
{
    *out = 0;
    for (size_t i = 0; i < s.len; i++) {
        if (s.ptr[i] < '0' || s.ptr[i] > '9' || *out > (UINT64_MAX - 9) / 10) {
            return false;
        }
        *out = *out * 10 + (uint64_t)(s.ptr[i] - '0');
    }
    return s.len > 0;
}

static void handle_scan(struct call *c)
{
    uint64_t cursor, count = SCAN_COUNT;
    slice_t match = SLICE_NONE;
    bool by_type = false, by_match = false;
    uint32_t services = services_with_keys(c->n), of = 0;
    if (!scan_cursor(c->argv[1], &cursor)) {
        call_error(c, "ERR", "invalid cursor");
        return;
    }
    for (uint32_t i = 2; i < c->argc; i += 2) {
        bool has = i + 1 < c->argc;
        if (has && slice_ieq(c->argv[i], "MATCH")) {
            match = c->argv[i + 1];
            by_match = true;
        } else if (has && slice_ieq(c->argv[i], "COUNT")) {
            bool below = c->argv[i + 1].len > 1 && c->argv[i + 1].ptr[0] == '-';
            if (!scan_cursor(slice_of(c->argv[i + 1].ptr + below, c->argv[i + 1].len - below), &count) || count > INT64_MAX) {
                call_error(c, "ERR", "value is not an integer or out of range");
                return;
            }
            if (below || count == 0) {
                call_error(c, "ERR", "syntax error");
                return;
            }
        } else if (has && slice_ieq(c->argv[i], "TYPE")) {
            slice_t type = c->argv[i + 1];
            of = slice_ieq(type, "string") ? OF_STRINGS : slice_ieq(type, "stream") ? OF_STREAMS : OF_UNKNOWN_TYPE;
            by_type = true;
        } else {
            call_error(c, "ERR", "syntax error");
            return;
        }
    }
    struct keys_walk *w = walk_new(c, KEYS_SCAN);
    uint32_t from = (uint32_t)(cursor % c->n->opt.groups);
    uint64_t at = cursor / c->n->opt.groups;
    of = by_type ? of : (uint32_t)(at >> OF_SHIFT);
    walk_enter(c->n, w, of < services ? of : 0);
    w->left = by_type ? 1 : services - w->of;
    w->group = from > w->first && from < w->end ? from : w->first;
    w->cursor = at & ((1ull << OF_SHIFT) - 1);
    w->count = count < SCAN_PAGE ? (uint32_t)count : SCAN_PAGE;
    w->no_type = by_type && of >= services;
    w->by_match = by_match;
    buf_append_slice(&w->match, match);
    walk_begin(c->n, w);
}

const struct legacy_row cmd_cache_keys_rows[] = {
    {"RANDOMKEY", 1, CMD_READ | CMD_ALONE | CMD_METRIC(CACHE_READ), handle_randomkey},
    {"KEYS", 2, CMD_READ | CMD_ALONE | CMD_METRIC(CACHE_READ), handle_keys},
    {"SCAN", -2, CMD_READ | CMD_ALONE | CMD_METRIC(CACHE_READ), handle_scan},
    {"DBSIZE", 1, CMD_READ | CMD_ALONE | CMD_METRIC(CACHE_READ), handle_dbsize},
    {0},
};
