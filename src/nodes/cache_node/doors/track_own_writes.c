/* Decides when a tracking client is notified of a write (docs/internals/cache.md, "A client's own writes").
 *
 * Copies are invalidated before their write is answered, but as in Redis, the writer itself gets the reply first. */
#include "nodes/cache_node/doors/cache_door.h"
#include "nodes/cache_node/doors/gateway_tracking.h"

#include "utils/alloc.h"

#include <stdlib.h>

enum { HELD_BYTES_MAX = 1024 * 1024 };

struct held_invalidations {
    struct list link; /* in cache_doors.holding */
    struct conn *conn;
    uint32_t group;    /* The node keeps its lease in this group, so that it notices if it is cut off. */
    bool awaits_reply; /* Otherwise the invalidations leave at the end of this turn. */
    bool all_keys;
    struct buf keys; /* each with a length prefix */
};

void track_forget_held(struct node *n, struct conn *c)
{
    struct held_invalidations *h = cache_conn(c)->held;
    if (h != NULL) {
        cache_conn(c)->held = NULL;
        conn_holds_long(n, c, -(int64_t)h->keys.len);
        cacher_release_lease(cache_here(n)->cacher, h->group);
        list_remove(&h->link);
        buf_fini(&h->keys);
        free(h);
    }
}

static void release(struct node *n, struct conn *c)
{
    const struct held_invalidations *h = cache_conn(c)->held;
    if (h == NULL) {
        return;
    }
    if (h->all_keys) {
        track_push(n, c, NULL);
    } else if (cache_conn(c)->track_bcast) {
        bcast_push_by_prefix(n, c, buf_slice(&h->keys));
    } else {
        for (struct reader r = reader_of(buf_slice(&h->keys)); reader_left(&r) > 0;) {
            slice_t key = reader_bytes(&r);
            track_push(n, c, &key);
        }
    }
    track_forget_held(n, c);
}

void track_release_held(struct node *n, bool all)
{
    list_each_safe (it, &cache_doors(n)->holding) {
        const struct held_invalidations *h = CONTAINER_OF(it, struct held_invalidations, link);
        if (all || !h->awaits_reply) {
            release(n, h->conn);
        }
    }
}

static struct held_invalidations *hold(struct node *n, struct conn *c, slice_t key)
{
    struct held_invalidations *h = cache_conn(c)->held;
    if (h == NULL) {
        h = cache_conn(c)->held = xmalloc(sizeof *h);
        *h = (struct held_invalidations){.conn = c, .group = cache_group(n, key), .awaits_reply = true};
        list_push_back(&cache_doors(n)->holding, &h->link);
        cacher_hold_lease(cache_here(n)->cacher, h->group);
    }
    buf_put_bytes(&h->keys, key);
    conn_holds_long(n, c, (int64_t)(sizeof(uint32_t) + key.len));
    return h;
}

bool track_notify(struct node *n, struct conn *c, slice_t key)
{
    const struct cache_conn *k = cache_conn(c);
    const struct node_cache *here = cache_here(n);
    if (n->opt.is_gateway) {
        if (!track_hides_cause(c, here->cause)) {
            track_delay(n, c, &key);
        }
        return false;
    }
    uint64_t cause = here->cause != 0 && slice_eq(key, here->cause_key) ? here->cause : 0;
    bool own = k->write_cause != 0 && k->write_cause == (cause & ~(uint64_t)CAUSE_FLAGS);
    bool all_keys = cause & CAUSE_FLUSH && !k->track_bcast;
    bool awaits_reply = own && k->track_redirect == 0;
    if (own && k->track_noloop && !(cause & CAUSE_FLAGS)) {
        return false;
    }
    if (!awaits_reply && !k->track_bcast) { /* Under BCAST, one message names all keys of a prefix, as in Redis. */
        track_push(n, c, all_keys ? NULL : &key);
        return all_keys;
    }
    struct held_invalidations *h = hold(n, c, key);
    h->awaits_reply &= awaits_reply;
    h->all_keys |= all_keys;
    /* One write can name many keys to every client in a single turn, and only pushes close a client within a turn. */
    uint64_t memory_bytes = n->opt.client_memory_bytes;
    if (h->keys.len > HELD_BYTES_MAX || (memory_bytes != 0 && n->doors->owed_bytes > memory_bytes)) {
        release(n, c);
    }
    return false;
}

void track_write_sent(struct node *n, conn_id_t id, uint64_t cause)
{
    struct conn *c = conn_find(n, id);
    if (c != NULL && n->opt.is_gateway) {
        track_remember_write(n, c, cause);
    } else if (c != NULL && cache_conn(c)->tracking) {
        release(n, c);
        cache_conn(c)->write_cause = cause;
    }
}

void track_write_answered(struct node *n, conn_id_t id, uint64_t cause)
{
    struct conn *c = conn_find(n, id);
    if (c != NULL && cache_conn(c)->write_cause == cause) {
        cache_conn(c)->write_cause = 0;
        release(n, c);
    }
}
