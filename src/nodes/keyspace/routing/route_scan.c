/* Serves SCAN, KEYS, RANDOMKEY and DBSIZE outside transactions and scripts. They ask the leaders of the database's
 * groups one after the other, a page at a time, so that they work on a database of any size. With write-back, they miss
 * a new key until its owner has flushed it. */
#include "nodes/doors/connections/overload.h"
#include "nodes/cache_node/doors/cache_door.h"
#include "nodes/keyspace/routing/route_command.h"
#include "nodes/replicated/commands/keys/scan.h"

struct walk {
    struct gather g;
    struct listing listing;
    struct buf pattern; /* the bytes of listing.pattern */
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
    request_submit(n, r);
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
    bool more = listing_take_page(l, r);
    if (l->keys.len > client_memory_reply_limit(n, LIMIT_UNIT_BYTES)) {
        gather_fail(g, SLICE_LIT("-LIMIT the reply would be too large: use SCAN\r\n"));
    } else if (more && gather_is_wanted(n, g)) {
        request_page(n, (struct walk *)g);
    }
}

static void walk_end(struct node *n, struct gather *g, struct buf *reply)
{
    listing_put_reply(&((struct walk *)g)->listing, n->opt.groups, reply);
}

static void walk_fini(struct gather *g)
{
    buf_fini(&((struct walk *)g)->pattern);
    buf_fini(&((struct walk *)g)->listing.keys);
}

static const struct gather_kind WALK = {
    .size = sizeof(struct walk), .take = walk_take, .end = walk_end, .fini = walk_fini};

void handle_list(struct call *c)
{
    struct listing l;
    struct cluster_shape shape = node_shape(c->n);
    const char *error = listing_init(&l, &shape, c->conn->db, c->argv, c->argc);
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
