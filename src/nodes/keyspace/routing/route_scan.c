/* Serves SCAN, KEYS, RANDOMKEY and DBSIZE outside transactions and scripts. They ask the leaders of the database's
 * groups one after the other, a page at a time, so that they work on a database of any size. With write-back, they miss
 * a new key until its owner has flushed it. */
#include "nodes/doors/connections/overload.h"
#include "nodes/cache_node/doors/cache_door.h"
#include "nodes/cache_node/scan_values.h"
#include "nodes/doors/auth/access_check.h"
#include "nodes/keyspace/routing/route_command.h"
#include "nodes/replicated/commands/keys/scan.h"
#include "utils/database.h"

struct walk {
    struct gather g;
    struct listing listing;
    struct buf pattern; /* the bytes of listing.pattern */
    bool with_values;
    struct buf values, ttls; /* for WITHVALUES: a RESP value for each listed key */
};

static void request_page(struct node *n, struct walk *w)
{
    const struct listing *l = &w->listing;
    struct request *r = gather_ask(n, &w->g, listing_group_at(l, l->place), 0);
    buf_put_u8(&r->payload, SERVICE_CACHE);
    buf_put_u8(&r->payload, l->kind == LIST_COUNT ? CACHE_QUERY_COUNT : CACHE_QUERY_SCAN);
    if (l->kind != LIST_COUNT) {
        buf_put_u64(&r->payload, l->page.cursor);
        buf_put_u32(&r->payload, l->page.count);
    }
    buf_put_u8(&r->payload, (uint8_t)l->page.database);
    buf_put_u8(&r->payload, l->page.types);
    if (w->with_values) {
        buf_put_u8(&r->payload, 1);
    }
    request_submit(n, r);
}

/* Keeps the values of the keys that the page adds to the listing. A key that the user may not read gets nulls. */
static void take_values(struct node *n, struct walk *w, struct reader keys)
{
    const struct listing *l = &w->listing;
    const struct conn *conn = conn_find(n, w->g.conn);
    uint32_t db = l->page.database;
    struct reader values = keys;
    for (uint32_t i = 0; i < l->page.found; i++) {
        reader_bytes(&values);
    }
    for (uint32_t i = 0; i < l->page.found; i++) {
        slice_t key = reader_bytes(&keys), name = db != 0 ? database_name(key) : key, value;
        int64_t ttl_ms, work = INT64_MAX;
        bool has_value = scan_values_next(&values, &value, &ttl_ms);
        if (!scan_matches(l->pattern, name, &work)) {
            continue;
        }
        if (has_value && conn != NULL && access_may_in(n, conn, db, "GET", &name) &&
            access_may_in(n, conn, db, "PTTL", &name)) {
            resp_bulk(&w->values, value);
            resp_int(&w->ttls, ttl_ms);
        } else {
            resp_null(&w->values);
            resp_null(&w->ttls);
        }
    }
}

static void walk_take(struct node *n, struct gather *g, uint32_t number, slice_t result)
{
    struct listing *l = &((struct walk *)g)->listing;
    struct reader r = reader_of(slice_of(result.ptr + 1, result.len - 1));
    (void)number;
    if (l->kind == LIST_COUNT) {
        l->found += reader_u64(&r);
    } else {
        l->page.cursor = reader_u64(&r);
        l->page.found = reader_u32(&r);
    }
    if (((struct walk *)g)->with_values) {
        take_values(n, (struct walk *)g, r);
    }
    bool more = listing_take_page(l, r);
    if (l->keys.len > client_memory_reply_limit(n, LIMIT_UNIT_BYTES)) {
        gather_fail(g, SLICE_LIT("-LIMIT the reply would be too large: use SCAN\r\n"));
    } else if (more && gather_is_wanted(n, g)) {
        request_page(n, (struct walk *)g);
    }
}

static void put_column(struct buf *reply, const char *name, uint64_t count, const struct buf *column)
{
    resp_bulk_str(reply, name);
    resp_array(reply, (uint32_t)count);
    buf_append_slice(reply, buf_slice(column));
}

static void walk_end(struct node *n, struct gather *g, struct buf *reply)
{
    const struct walk *w = (struct walk *)g;
    size_t start = reply->len;
    listing_put_reply(&w->listing, n->opt.groups, reply);
    if (w->with_values) {
        /* SCAN's array gets a third element. It is a map, because no database prefix is removed from one. */
        reply->ptr[start + 1] = '3';
        resp_map(reply, 2);
        put_column(reply, "values", w->listing.found, &w->values);
        put_column(reply, "ttls", w->listing.found, &w->ttls);
    }
}

static void walk_fini(struct gather *g)
{
    struct walk *w = (struct walk *)g;
    buf_fini(&w->pattern);
    buf_fini(&w->listing.keys);
    buf_fini(&w->values);
    buf_fini(&w->ttls);
}

static const struct gather_kind WALK = {
    .size = sizeof(struct walk), .take = walk_take, .end = walk_end, .fini = walk_fini};

/* Returns true for a SCAN of a RESP client that ends with WITHVALUES. All its other options have a value. */
static bool wants_values(const struct call *c)
{
    return c->argc % 2 == 1 && c->transaction == NULL && c->conn->kind == DOOR_RESP && slice_ieq(c->argv[0], "SCAN") &&
           slice_ieq(c->argv[c->argc - 1], "WITHVALUES");
}

void handle_list(struct call *c)
{
    struct listing l;
    struct cluster_shape shape = node_shape(c->n);
    bool with_values = wants_values(c);
    const char *error = listing_init(&l, &shape, c->conn->db, c->argv, c->argc - with_values);
    if (error != NULL) {
        call_error(c, "ERR", "%s", error);
    } else if (c->transaction != NULL) {
        engine_handle(c);
    } else {
        struct walk *w = gather_new(c->n, &WALK, c);
        buf_append_slice(&w->pattern, l.pattern);
        l.pattern = buf_slice(&w->pattern);
        if (l.kind == LIST_RANDOM) {
            listing_start_at_random(&l, prng_u64(&c->n->prng));
        }
        w->listing = l;
        w->with_values = with_values;
        if (!listing_is_complete(&l)) {
            request_page(c->n, w);
        }
        gather_go(c->n, &w->g);
    }
}

/* In a single group, DBSIZE and RANDOMKEY are ordinary reads, and share their batch with the rest of a pipeline. */
void handle_short_read(struct call *c)
{
    const struct node *n = c->n;
    bool uses_engine =
        n->layout.has_keys && !n->layout.streams_apart && !n->opt.cache_back && engine_groups_of(c).count == 1;
    if (call_take_turn(c, uses_engine)) {
        (uses_engine ? engine_handle : handle_list)(c);
    }
}
