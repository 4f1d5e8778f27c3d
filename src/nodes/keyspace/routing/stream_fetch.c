/* Replaces the placeholders in a reply with entries, which it fetches page by page from the group's leader. */
#include "nodes/keyspace/routing/stream_fetch.h"

#include "communication/resp.h"
#include "nodes/doors/connections/overload.h"
#include "nodes/doors/gather.h"
#include "nodes/replicated/reply_helpers.h"
#include "nodes/replicated/engine/stream_entry_format.h"
#include "nodes/keyspace/routing/client_queue_internal.h"
#include "nodes/queue_node/group_queue.h"
#include "nodes/queue_node/machine/reply_rows.h"

enum {
    PAGE_ENTRIES = 1000,
    PAGE_PENDING_ROWS = 10000,
};

struct stream_fetch {
    struct gather g;
    struct incomplete_unit of;
    struct buf source, keys_read; /* copied from the unit's result */
    struct reader rest;           /* the part of `source` that has not been processed */
    const struct version_limits *limits;
    uint32_t reply_limit;
    struct buf out;
    bool failed; /* `out` holds an error, or is empty if the command must be repeated */

    /* The placeholder that is being replaced. `query` selects the entries that are still missing. */
    struct queue_query query;
    bool active, single;
    size_t start; /* where its entries begin in `out` */
    uint32_t n;
};

static void fail(struct stream_fetch *f, const char *word, const char *text)
{
    buf_clear(&f->out);
    resp_error(&f->out, word, "%s", text);
    f->failed = true;
}

static void on_refused(struct node *n, struct gather *g, uint32_t number, slice_t error)
{
    struct stream_fetch *f = (struct stream_fetch *)g;
    (void)n, (void)number;
    fail(f, "UNCERTAIN", "the command was executed, but its entries could not be read: check XPENDING");
    if (f->of.reads_only) {
        buf_clear(&f->out);
        buf_append_slice(&f->out, error);
    }
}

static void count_entry(struct stream_fetch *f)
{
    f->n++;
    f->query.count--;
}

static void take_range(struct stream_fetch *f, struct reader *page, uint32_t rows)
{
    struct queue_query *q = &f->query;
    struct queue_message m = {0};
    for (uint32_t i = 0; i < rows && q->count > 0 && reply_get_message(page, &m); i++) {
        put_stream_entry(&f->out, &m);
        count_entry(f);
    }
    if (rows == 0 || !page->ok || !(q->reverse ? stream_id_before(&m.id) : stream_id_next(&m.id))) {
        q->count = 0;
    }
    *(q->reverse ? &q->last : &q->first) = m.id;
    if (f->n > 1 && f->out.len > f->reply_limit) {
        buf_clear(&f->out);
        resp_error(&f->out, "LIMIT", RANGE_TOO_LARGE, f->reply_limit >> 20);
        f->failed = true;
    }
}

/* The leader marks an entry as gone both if it is deleted and if the page is full. A stream that has been deleted
 * returns no rows at all. */
static void take_listed(struct stream_fetch *f, struct reader *page, uint32_t rows)
{
    struct queue_query *q = &f->query;
    const uint8_t *begin = page->p - sizeof(uint8_t) - sizeof(uint32_t);
    struct reader ids = reader_of(q->name), offsets = reader_of(q->ids);
    for (uint32_t i = 0; q->count > 0 && (rows == 0 || (i < rows && page->p - begin < FILL_BYTES_MAX)); i++) {
        struct queue_message m;
        struct stream_id id = stream_id_read(&ids);
        reader_u64(&offsets);
        if (rows > 0 && reply_get_message(page, &m) && m.flags != MESSAGE_GONE) {
            put_stream_entry(&f->out, &m);
        } else {
            put_deleted_entry(&f->out, f->of.proto, id);
        }
        count_entry(f);
    }
    q->name = reader_take(&ids, reader_left(&ids));
    q->ids = reader_take(&offsets, reader_left(&offsets));
    q->count = f->out.len > f->limits->fetched_list_bytes ? 0 : q->count;
}

static void take_pending(struct stream_fetch *f, struct reader *page, uint32_t rows)
{
    struct queue_query *q = &f->query;
    for (uint32_t i = 0; i < rows && q->count > 0; i++) {
        struct pending_info p = {0};
        pending_row_get(page, &p);
        q->first.ms = p.offset + 1;
        if (!page->ok || stream_id_less(q->last, p.id)) {
            q->count = 0;
        } else if (p.idle_ms >= q->first.seq) {
            put_pending_entry(&f->out, &p);
            count_entry(f);
        }
    }
    q->count = rows < PAGE_PENDING_ROWS ? 0 : q->count;
}

static void on_page(struct node *n, struct gather *g, uint32_t number, slice_t result)
{
    struct stream_fetch *f = (struct stream_fetch *)g;
    struct reader page = reader_of(result);
    (void)n, (void)number;
    bool exists = reader_u8(&page) == QUEUE_DONE;
    uint32_t rows = exists ? reader_u32(&page) : 0;
    if (!exists && f->of.reads_only && f->query.kind == QQ_RANGE && f->query.ids.len > 0) {
        buf_clear(&f->out);
        f->failed = true;
        return;
    }
    (f->query.kind == QQ_RANGE ? take_range : f->query.kind == QQ_FETCH ? take_listed : take_pending)(f, &page, rows);
}

static void request_page(struct node *n, struct stream_fetch *f)
{
    struct queue_query q = f->query;
    q.count = q.kind == QQ_PENDING ? PAGE_PENDING_ROWS : q.count < PAGE_ENTRIES ? q.count : PAGE_ENTRIES;
    if (q.kind == QQ_FETCH) {
        q.name = SLICE_NONE;
        q.ids.len = q.count * sizeof(uint64_t);
    }
    struct request *r = gather_ask(n, &f->g, f->of.group, 0);
    buf_put_u8(&r->payload, SERVICE_QUEUE);
    queue_query_encode(&r->payload, &q);
    request_submit(n, r);
}

/* Copies the source up to its next placeholder, and makes that the active one. Returns false if there is none. */
static bool next_placeholder(struct stream_fetch *f)
{
    struct resp_value v;
    const uint8_t *at = f->rest.p;
    for (; resp_next(&f->rest, &v) && v.type != RT_VERBATIM; at = f->rest.p) {
        buf_append(&f->out, at, (size_t)(f->rest.p - at));
    }
    if (v.type != RT_VERBATIM) {
        return false;
    }
    struct reader r = reader_of(v.str);
    struct queue_query *q = &f->query;
    f->single = reader_u8(&r) != 0;
    f->start = f->out.len;
    f->n = 0;
    if (!queue_query_decode(reader_take(&r, reader_left(&r)), q) ||
        (q->kind != QQ_RANGE && q->kind != QQ_FETCH && q->kind != QQ_PENDING)) {
        fail(f, "ERR", "the reply is malformed: check that all nodes run the same release");
    }
    return true;
}

/* Runs at the start and after each page. */
static void advance(struct node *n, struct gather *g, struct buf *unused)
{
    struct stream_fetch *f = (struct stream_fetch *)g;
    (void)unused;
    /* A unit without a client is one stream of an XREAD, which counts the entries itself. */
    if (f->out.len >= n->doors->large_min && has_ask(&f->of.unit->route) &&
        !gather_hold(n, g, f->of.unit->queue->conn, f->out.len)) {
        fail(f, "LIMIT", "the reply does not fit into CLIENT_MEMORY: ask with COUNT");
    }
    while (!f->failed && (f->active || (f->active = next_placeholder(f)))) {
        if (!f->failed && f->query.count > 0) {
            request_page(n, f);
            return;
        }
        if (!f->failed && !f->single) {
            insert_aggregate_head(&f->out, f->start, false, f->n);
        } else if (!f->failed && f->n == 0) {
            resp_null(&f->out);
        }
        f->active = false;
    }
    struct unit_result result = {.body = buf_slice(&f->out), .keys_read = buf_slice(&f->keys_read)};
    gather_hold(n, g, g->holder, 0);
    client_queue_finish(n, f->of.unit, &result, f->of.index);
}

static void fetch_fini(struct gather *g)
{
    struct stream_fetch *f = (struct stream_fetch *)g;
    buf_fini(&f->source);
    buf_fini(&f->keys_read);
    buf_fini(&f->out);
}

void stream_fetch_begin(struct node *n, const struct incomplete_unit *unit, const struct unit_result *result)
{
    static const struct gather_kind FETCH = {.size = sizeof(struct stream_fetch),
                                             .take = on_page,
                                             .refused = on_refused,
                                             .end = advance,
                                             .fini = fetch_fini};
    struct stream_fetch *f = gather_new(n, &FETCH, NULL);
    f->of = *unit;
    f->limits = doors_limits(n);
    f->reply_limit = (uint32_t)client_memory_reply_limit(n, f->limits->reply_bytes);
    buf_append_slice(&f->source, result->body);
    buf_append_slice(&f->keys_read, result->keys_read);
    f->rest = reader_of(buf_slice(&f->source));
    gather_go(n, &f->g);
}
