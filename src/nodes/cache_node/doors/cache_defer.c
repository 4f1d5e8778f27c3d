/* Defers the read of a big value until the client's output buffer has room for the reply (nodes/doors/conn_output.c
 * decides when).
 *
 * A deferred read returns the value that the key has when it runs again. The connection's later reads of that key are
 * therefore deferred too, whatever their size, or they could return an older value. */
#include "nodes/cache_node/doors/cache_door.h"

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

bool doors_cache_can_reply(struct node *n, uint64_t cookie, uint32_t group, slice_t key, slice_t op, size_t bytes)
{
    struct cache_ask *a = cache_ask_find(cache_doors(n), cookie);
    struct conn *c = a != NULL ? conn_find(n, a->conn) : NULL;
    if (c == NULL || a->right != NULL || a->since != 0 || a->deferred) {
        return true;
    }
    struct cache_conn *state = cache_conn(c);
    bool is_large = a->large && bytes >= n->doors->large_min, has_deferred = state->deferred_end > c->first_slot;
    if (!is_large && !has_deferred) {
        return true;
    }
    uint32_t hash = cacher_place(cache_here(n)->cacher, group, key).hash;
    uint64_t key_bit = UINT64_C(1) << hash % 64, deferred_keys = has_deferred ? state->deferred_keys : 0;
    bool follows_deferred = deferred_keys & key_bit && a->slot > c->first_slot;
    bool lacks_room = is_large && !conn_can_reply_now(n, c, a->slot, a->join != NULL, bytes);
    if ((!follows_deferred && !lacks_room) || conn_writes_after(c, a->slot, hash)) {
        return true;
    }
    state->deferred_keys = deferred_keys | key_bit;
    state->deferred_end = a->slot >= state->deferred_end ? a->slot + 1 : state->deferred_end;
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
