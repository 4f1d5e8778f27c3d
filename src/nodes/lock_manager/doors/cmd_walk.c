/* Commands that show all groups: one read request after the other, their answers made one.
 *
 * The cursor of LOCK.LIST is the group's own cursor times the number of groups plus the group, so that a listing in pages goes on
 * where it ended. */
#include "nodes/doors/gather.h"
#include "nodes/lock_manager/doors/lock_door.h"

#include "utils/database.h"

struct walk {
    struct gather g;
    struct lock_query q;
    struct buf match, owner;
    uint8_t db;          /* whose locks are shown */
    uint32_t group, last;
    uint32_t want, rows;
    struct buf out; /* rows, edges or Graphviz lines so far */
};

static void walk_fini(struct gather *g)
{
    struct walk *w = (struct walk *)g;
    buf_fini(&w->match);
    buf_fini(&w->owner);
    buf_fini(&w->out);
}

static void walk_ask(struct node *n, struct walk *w)
{
    struct request *r = gather_ask(n, &w->g, w->group, 0);
    w->q.count = w->q.kind == LOCK_Q_LIST ? w->want - w->rows : w->db + 1u;
    w->q.match = buf_slice(&w->match);
    w->q.owner = buf_slice(&w->owner);
    buf_put_u8(&r->payload, SERVICE_LOCKS);
    lock_query_encode(&r->payload, &w->q);
    request_submit(n, r);
}

/* Maps, each about a resource, of which those stay that are of this database. False: not what a group answers. */
static bool take_resources(struct walk *w, struct reader *r, uint32_t n)
{
    for (uint32_t i = 0; i < n; i++) {
        const uint8_t *at = r->p;
        struct resp_value name;
        if (!resp_skip(r) || !resp_map_get(slice_of(at, (size_t)(r->p - at)), "resource", &name)) {
            return false;
        }
        if (database_of(name.str) == w->db) {
            buf_append(&w->out, at, (size_t)(r->p - at));
            w->rows++;
        }
    }
    return true;
}

/* [cursor, rows] of one group. */
static bool take_rows(struct walk *w, struct reader *r)
{
    struct resp_value head, cursor, rows;
    if (!resp_next(r, &head) || head.type != RT_ARRAY || !resp_next(r, &cursor) || !resp_next(r, &rows) || rows.type != RT_ARRAY) {
        return false;
    }
    return digits_u64(cursor.str, &w->q.cursor) && take_resources(w, r, rows.count);
}

static bool take_edges(struct walk *w, struct reader *r)
{
    struct resp_value head;
    return resp_next(r, &head) && head.type == RT_ARRAY && take_resources(w, r, head.count);
}

/* A line's label is its resource; quotes in the names of owners have a stroke before them. */
static void take_line(struct walk *w, slice_t line)
{
    static const char label[] = " [label=\"";
    const uint8_t *at = memmem(line.ptr, line.len, label, sizeof label - 1);
    size_t before = at != NULL ? (size_t)(at - line.ptr) + sizeof label - 1 : 0;
    slice_t resource = slice_of(line.ptr + before, line.len - before);
    if (at != NULL && database_of(resource) == w->db) {
        buf_append(&w->out, line.ptr, before);
        buf_append_slice(&w->out, w->db != 0 ? database_name(resource) : resource);
    }
}

/* The lines between "digraph waits {" and "}". */
static bool take_dot(struct walk *w, struct reader *r)
{
    struct resp_value text;
    if (!resp_next(r, &text) || text.type != RT_VERBATIM || text.str.len < 2) {
        return false;
    }
    const uint8_t *end = text.str.ptr + text.str.len;
    for (const uint8_t *at = text.str.ptr, *nl; at < end && (nl = memchr(at, '\n', (size_t)(end - at))) != NULL; at = nl + 1) {
        take_line(w, slice_of(at, (size_t)(nl + 1 - at)));
    }
    return true;
}

static void walk_end(struct node *n, struct gather *g, struct buf *b)
{
    const struct walk *w = (const struct walk *)g;
    if (w->q.kind == LOCK_Q_DOT) {
        struct buf text = {0};
        buf_append_str(&text, "digraph waits {\n");
        buf_append_slice(&text, buf_slice(&w->out));
        buf_append_str(&text, "}\n");
        resp_verbatim(b, "txt", buf_slice(&text));
        buf_fini(&text);
        return;
    }
    if (w->q.kind == LOCK_Q_LIST) {
        uint64_t groups = n->opt.groups;
        uint64_t next = w->q.cursor != 0 ? w->q.cursor * groups + w->group : w->group < w->last ? w->group + 1 : 0;
        resp_array(b, 2);
        resp_bulk_u64(b, next);
    }
    resp_array(b, w->rows);
    buf_append_slice(b, buf_slice(&w->out));
}

static bool walk_goes_on(const struct walk *w)
{
    return w->group < w->last && (w->q.kind != LOCK_Q_LIST || (w->q.cursor == 0 && w->rows < w->want));
}

static void walk_take(struct node *n, struct gather *g, uint32_t number, slice_t result)
{
    (void)number;
    struct walk *w = (struct walk *)g;
    struct reader r = reader_of(result);
    if (result.len > 0 && result.ptr[0] == '-') {
        gather_fail(g, result);
    } else if (!(w->q.kind == LOCK_Q_LIST ? take_rows(w, &r) : w->q.kind == LOCK_Q_DOT ? take_dot(w, &r) : take_edges(w, &r))) {
        struct buf error = {0};
        resp_error(&error, "ERR", "the answer of group %u cannot be read: do the nodes run different versions? CLUSTER.NODES shows them", w->group);
        gather_fail(g, buf_slice(&error));
        buf_fini(&error);
    } else if (walk_goes_on(w) && gather_is_wanted(n, g)) {
        w->group++;
        walk_ask(n, w);
    }
}

static const struct gather_kind WALK = {.size = sizeof(struct walk), .take = walk_take, .end = walk_end, .fini = walk_fini, .counted = true};

/* Databases other than 0 are one tag, and so one group. */
static void put_match(struct walk *w, slice_t match)
{
    uint8_t prefix[DATABASE_PREFIX_MAX];
    buf_append(&w->match, prefix, database_prefix(w->db, prefix));
    buf_append_slice(&w->match, match.len > 0 || w->db == 0 ? match : SLICE_LIT("*"));
}

static int64_t group_of_database(const struct call *c)
{
    uint8_t prefix[DATABASE_PREFIX_MAX];
    return c->conn->db != 0 ? (int64_t)lock_home(c->n, slice_of(prefix, database_prefix(c->conn->db, prefix))) : -1;
}

void call_walk(struct call *c, const struct lock_query *q, int64_t only)
{
    struct group_span of = node_groups_of(c->n, SERVICE_LOCKS);
    uint32_t groups = c->n->opt.groups, from = (uint32_t)(q->cursor % groups);
    struct walk *w = gather_new(c->n, &WALK, c);
    only = only >= 0 ? only : group_of_database(c);
    w->q = *q;
    w->q.cursor = q->cursor / groups;
    w->group = only >= 0 ? (uint32_t)only : from > of.first ? from : of.first;
    w->last = only >= 0 ? w->group : of.first + of.count - 1;
    w->want = q->count;
    w->db = c->conn->db;
    if (q->kind == LOCK_Q_LIST) {
        put_match(w, q->match);
        buf_append_slice(&w->owner, q->owner);
    }
    walk_ask(c->n, w);
    gather_go(c->n, &w->g);
}
