/* CLIENT TRACKING BCAST: connections that hear of every write to keys with their prefixes, made at any node, before it is acknowledged.
 *
 * While there is such a connection this node listens (docs/internals/cache.md, "Listening"): what homes tell comes in through doors_cache_told. Nothing is kept about keys.
 * A connection is answered OK, and is `bcast_ready`, when all homes tell; until then it is told nothing. */
#include "nodes/cache_node/doors/cache_door.h"
#include "nodes/cache_node/doors/gateway_tracking.h"
#include "nodes/doors/auth/access_check.h"
#include "utils/alloc.h"
#include "utils/array.h"

#include <stdlib.h>

/* A CLIENT TRACKING that waits for the homes. */
struct bcast_wait {
    struct parked_call call;
    uint64_t until_ms;
    uint64_t commands;          /* that the connection had sent; it may have read since then what it is not told of */
};
static const struct parked_kind BCAST_WAIT = {.size = sizeof(struct bcast_wait)};

/* One prefix of a connection. */
struct bcast_prefix {
    struct name_entry entry;
    struct conn *conn;
    slice_t bytes;
};

static void set_listening(struct node *n, bool on)
{
    n->opt.is_gateway ? change_feed_listen(n, on) : cacher_listen(cache_here(n)->cacher, on);
}

static bool hears_all_writes(const struct node *n)
{
    return n->opt.is_gateway ? change_feed_hears(n) : cacher_hears(cache_here(n)->cacher);
}

static void unindex_prefixes(struct node *n, struct conn *c)
{
    struct cache_conn *k = cache_conn(c);
    conn_holds_long(n, c, -(int64_t)(k->n_indexed * sizeof *k->indexed));
    for (; k->n_indexed > 0; k->n_indexed--) {
        name_index_remove(&cache_doors(n)->bcast_by_prefix, &k->indexed[k->n_indexed - 1].entry);
    }
    free(k->indexed);
    k->indexed = NULL;
}

/* The entries point into cache_conn.prefixes, so this must follow every change of it. */
static void index_prefixes(struct node *n, struct conn *c)
{
    struct cache_conn *k = cache_conn(c);
    unindex_prefixes(n, c);
    k->indexed = xcalloc(k->n_prefixes, sizeof *k->indexed);
    for (struct reader r = reader_of(buf_slice(&k->prefixes)); k->n_indexed < k->n_prefixes; k->n_indexed++) {
        struct bcast_prefix *p = &k->indexed[k->n_indexed];
        *p = (struct bcast_prefix){.conn = c, .bytes = reader_bytes(&r)};
        name_index_add(&cache_doors(n)->bcast_by_prefix, &p->entry, name_index_prefix(p->bytes), n->hash_key);
    }
    conn_holds_long(n, c, (int64_t)(k->n_indexed * sizeof *k->indexed));
}

/* Notifies the clients that know the key as `name`. A client's prefixes do not overlap, so at most one of them matches. */
static void notify_by_name(struct node *n, slice_t key, slice_t name, conn_id_t writer, bool at_once)
{
    name_index_each_prefix(e, &cache_doors(n)->bcast_by_prefix, name) {
        const struct bcast_prefix *p = CONTAINER_OF(e, struct bcast_prefix, entry);
        struct conn *c = p->conn;
        if (name_strip_db_prefix(c, key).len == name.len && name.len >= p->bytes.len && slice_eq(slice_of(name.ptr, p->bytes.len), p->bytes) &&
            cache_conn(c)->bcast_ready && !(cache_conn(c)->track_noloop && writer == c->id) && access_may_push(n, c, "GET", &key)) {
            at_once ? track_push(n, c, &key) : (void)track_notify(n, c, key);
        }
    }
}

void bcast_key_written(struct node *n, slice_t key, conn_id_t writer, bool at_once)
{
    if (list_empty(&cache_doors(n)->bcast)) {
        return;
    }
    notify_by_name(n, key, key, writer, at_once);
    if (database_name(key).len != key.len) {
        notify_by_name(n, key, database_name(key), writer, at_once);
    }
}

void bcast_push_by_prefix(struct node *n, struct conn *c, slice_t keys)
{
    slice_t *matching = NULL;
    uint32_t cap = 0;
    for (struct reader prefixes = reader_of(buf_slice(&cache_conn(c)->prefixes)); reader_left(&prefixes) > 0;) {
        slice_t prefix = reader_bytes(&prefixes);
        uint32_t count = 0;
        for (struct reader r = reader_of(keys); reader_left(&r) > 0;) {
            slice_t key = reader_bytes(&r), name = name_strip_db_prefix(c, key);
            if (name.len >= prefix.len && slice_eq(slice_of(name.ptr, prefix.len), prefix)) {
                *array_push(matching, count, cap) = key;
            }
        }
        if (count > 0) {
            track_push_keys(n, c, matching, count);
        }
    }
    free(matching);
}

static void waits_ready(struct node *n)
{
    static const char ok[] = "+OK\r\n";
    list_each_safe(it, &cache_doors(n)->bcast_waits) {
        struct bcast_wait *w = CONTAINER_OF(it, struct bcast_wait, call.link);
        struct conn *c = conn_find(n, w->call.conn);
        bool unsure = c != NULL && cache_conn(c)->track_bcast && c->commands != w->commands;
        if (c != NULL) {
            cache_conn(c)->bcast_ready = cache_conn(c)->track_bcast;
        }
        parked_call_reply(n, &w->call, slice_of(ok, sizeof ok - 1));
        if (unsure) {
            track_push(n, c, NULL);
        }
    }
}

void doors_cache_told(struct node *n, slice_t key, bool all, uint64_t cookie)
{
    struct cache_doors *d = cache_doors(n);
    conn_id_t writer = !list_empty(&d->bcast) && cookie != 0 ? cache_asker(d, cookie) : 0;
    if (!all) {
        bcast_key_written(n, key, writer, false);
        return;
    }
    list_each(it, &d->bcast) {
        struct conn *c = CONTAINER_OF(it, struct cache_conn, of_bcast)->conn;
        if (cache_conn(c)->bcast_ready && !(cache_conn(c)->track_noloop && writer == c->id)) {
            (n->opt.is_gateway ? track_delay : track_push)(n, c, NULL);
        }
    }
    if (!list_empty(&d->bcast_waits) && hears_all_writes(n)) {
        waits_ready(n);
    }
}

void bcast_begin(struct call *c)
{
    struct cache_conn *k = cache_conn(c->conn);
    struct node *n = c->n;
    struct cache_doors *d = cache_doors(n);
    index_prefixes(n, c->conn);
    if (!k->track_bcast) {
        k->track_bcast = true;
        if (list_empty(&d->bcast)) {
            set_listening(n, true);
        }
        list_push_back(&d->bcast, &k->of_bcast);
    }
    if (hears_all_writes(n)) {
        k->bcast_ready = true;
        resp_simple(c->reply, "OK");
        return;
    }
    struct bcast_wait *w = call_park(c, &BCAST_WAIT, &d->bcast_waits);
    w->until_ms = n->now_ms + n->opt.request_timeout_ms;
    w->commands = c->conn->commands;
    doors_wake(n, w->until_ms);
}

void bcast_end(struct node *n, struct conn *c)
{
    struct cache_conn *k = cache_conn(c);
    struct cache_doors *d = cache_doors(n);
    if (k->track_bcast) {
        k->track_bcast = k->bcast_ready = false;
        list_remove(&k->of_bcast);
        unindex_prefixes(n, c);
        if (list_empty(&d->bcast)) {
            set_listening(n, false);
        }
    }
    conn_holds_long(n, c, -(int64_t)k->prefixes.len);
    buf_fini(&k->prefixes);
    k->n_prefixes = 0;
}

static void refuse(struct node *n, struct bcast_wait *w, slice_t error)
{
    struct conn *c = conn_find(n, w->call.conn);
    if (c != NULL && !cache_conn(c)->bcast_ready) {
        tracking_off(n, c);
    }
    parked_call_reply(n, &w->call, error);
}

/* Some home cannot be reached: as if it had not been asked for. */
void bcast_timers(struct node *n)
{
    list_each_safe(it, &cache_doors(n)->bcast_waits) {
        struct bcast_wait *w = CONTAINER_OF(it, struct bcast_wait, call.link);
        uint64_t until_ms = busy_extended_ms(n, w->until_ms, n->opt.request_timeout_ms);
        if (n->now_ms < until_ms) {
            doors_wake(n, until_ms);
            continue;
        }
        struct buf b = {0};
        route_no_leader(n, &b);
        refuse(n, w, buf_slice(&b));
        buf_fini(&b);
    }
}
