/* Defers the read of a big value until the client's output buffer has room for the reply
 * (nodes/doors/connections/conn_output.c decides when), and keeps a connection's commands on one key in order when one
 * of them leaves its cached copy.
 *
 * The commands that wait for a copy run in order. One that is deferred, or redirected to the leader, sees the key at a
 * later moment. The connection's commands that wait behind it must therefore take the same path, or they could see an
 * older value. Commands that have not begun yet are held back by conn_has_room() and by the client's queue. */
#include "nodes/keyspace/routing/deferred_reads.h"

#include "nodes/cache_node/doors/cache_door.h"
#include "nodes/keyspace/routing/client_queue.h"
#include "nodes/keyspace/routing/line_command.h"
#include "utils/alloc.h"

#include <stdlib.h>

struct deferred_read {
    struct deferred_reply reply; /* the handle that the connection keeps */
    uint64_t cookie;
    uint32_t group, key_len, op_len;
    uint8_t text[]; /* the key, then the operation */
};

/* Runs the deferred read and frees it. If the key is no longer cached, it is fetched again. */
static void read_now(struct node *n, struct deferred_reply *take_d)
{
    struct deferred_read *r = CONTAINER_OF(take_d, struct deferred_read, reply);
    cache_ask_again(n, r->cookie, r->group, slice_of(r->text, r->key_len), slice_of(r->text + r->key_len, r->op_len));
    free(r);
}

static void discard_read(struct node *n, struct deferred_reply *take_d)
{
    struct deferred_read *r = CONTAINER_OF(take_d, struct deferred_read, reply);
    cache_ask_forget(n, r->cookie);
    free(r);
}

static bool filter_is_empty(const struct key_filter *f, const struct conn *c)
{
    return f->end <= c->first_slot;
}

static bool filter_has(const struct key_filter *f, const struct conn *c, uint32_t hash)
{
    return !filter_is_empty(f, c) && f->bits >> hash % 64 & 1;
}

static void filter_add(struct key_filter *f, const struct conn *c, uint64_t slot, uint32_t hash)
{
    f->bits = (filter_is_empty(f, c) ? 0 : f->bits) | UINT64_C(1) << hash % 64;
    f->end = slot >= f->end ? slot + 1 : f->end;
}

static bool must_defer(const struct node *n, struct conn *c, const struct cache_ask *a, uint32_t hash, size_t bytes)
{
    if (a->write || a->deferred) {
        return false;
    }
    bool follows_deferred = filter_has(&cache_conn(c)->deferred, c, hash) && a->slot > c->first_slot;
    bool lacks_room =
        a->large && bytes >= n->doors->large_min && !conn_can_reply_now(n, c, a->slot, a->join != NULL, bytes);
    return (follows_deferred || lacks_room) && !conn_writes_after(c, a->slot, hash);
}

bool doors_cache_can_reply(struct node *n, uint64_t cookie, uint32_t group, slice_t key, slice_t op, size_t bytes)
{
    struct cache_ask *a = cache_ask_find(cache_doors(n), cookie);
    struct conn *c = a != NULL ? conn_find(n, a->conn) : NULL;
    if (c == NULL || a->right != NULL || a->since != 0) {
        return true;
    }
    struct cache_conn *state = cache_conn(c);
    if (bytes < n->doors->large_min && filter_is_empty(&state->deferred, c) && filter_is_empty(&state->redirected, c)) {
        return true;
    }
    uint32_t hash = cacher_place(cache_here(n)->cacher, group, key).hash;
    if (!must_defer(n, c, a, hash, bytes)) {
        bool follows_redirected = filter_has(&state->redirected, c, hash) && client_queue_is_busy(c);
        return !follows_redirected || !line_command_redirect(n, cookie, op);
    }
    filter_add(&state->deferred, c, a->slot, hash);
    bound_reached(n->opt.bounds, BOUND_LARGE_BYTES, bytes);
    struct deferred_read *r = xmalloc(sizeof *r + key.len + op.len);
    *r = (struct deferred_read){.reply = {.make = read_now, .discard = discard_read},
                                .cookie = cookie,
                                .group = group,
                                .key_len = (uint32_t)key.len,
                                .op_len = (uint32_t)op.len};
    memcpy(r->text, key.ptr, key.len);
    memcpy(r->text + key.len, op.ptr, op.len);
    a->deferred = true;
    /* The deferred read stops counting as work in progress, so that a client that does not read its replies cannot
     * throttle others. */
    cache_ask_set_work(n, a, 0);
    conn_defer(n, c, a->slot, a->join != NULL, &r->reply);
    return false;
}

void cache_ask_redirected(struct node *n, const struct cache_ask *a)
{
    struct conn *c = conn_find(n, a->conn);
    if (c != NULL) {
        filter_add(&cache_conn(c)->redirected, c, a->slot, a->key_hash);
    }
}

/* A part cannot follow an earlier read of its key: it is deferred only until the next turn, and it may go straight to
 * the leader. */
bool cache_may_read_parts(struct call *c, const slice_t *keys, uint32_t n)
{
    if (c->transaction != NULL || cache_conn(c->conn)->lines_end <= c->conn->first_slot) {
        return true;
    }
    bool may_overtake = false;
    for (uint32_t i = 0; i < n && !may_overtake; i++) {
        may_overtake = cacher_has_waiters(cache_here(c->n)->cacher, cache_place(c->n, keys[i]), keys[i]);
    }
    return !may_overtake || call_alone(c);
}
