/* CLIENT TRACKING without BCAST: keys that a connection has read, and the push (RESP3) that tells it when its copy is old.
 *
 * A key is tracked while this node has a readable line of it: whatever takes the line, a write here or elsewhere, an eviction, the end of a lease, pushes
 * once and forgets. Pushes are sent before all else that a turn has for clients and nodes (track_flush), so also before the acknowledgement of the snoop: the
 * write that caused them is acknowledged to nobody before. A gateway uses gateway_tracking.h instead. */
#include "nodes/cache_node/doors/cache_door.h"
#include "nodes/cache_node/doors/gateway_tracking.h"
#include "communication/resp_fields.h"
#include "nodes/doors/doors.h"
#include "nodes/doors/subscriptions/subscriptions.h"

#include "utils/alloc.h"
#include "utils/database.h"
#include "utils/hash.h"
#include "utils/mutant.h"

#include <stdlib.h>

struct tracked_key {
    struct map_node by_key;
    struct list all;
    struct list readers;        /* struct tracker.of_key */
    uint32_t group;
    uint32_t len;
    uint8_t key[];
};

struct tracker {
    struct list of_key, of_conn;
    struct tracked_key *key;
    struct conn *conn;
    uint64_t read_at;           /* On a gateway, the oldest entry as of which the client has read the key. */
    bool is_dropped;            /* A null has covered the read. Such trackers come first in their connection's list. */
};

static bool key_eq(const struct map_node *m, const void *key)
{
    const struct tracked_key *t = CONTAINER_OF(m, struct tracked_key, by_key);
    return slice_eq(slice_of(t->key, t->len), *(const slice_t *)key);
}

static struct tracked_key *key_find(struct node *n, slice_t key)
{
    struct map_node *m = map_find(&cache_doors(n)->tracked, hash_bytes(n->hash_key, key), &key, key_eq);
    return m != NULL ? CONTAINER_OF(m, struct tracked_key, by_key) : NULL;
}

static void key_free(struct node *n, struct tracked_key *t)
{
    n->opt.is_gateway ? change_feed_count_key(n, t->group, slice_of(t->key, t->len), -1) : cacher_release_lease(cache_here(n)->cacher, t->group);
    cache_doors(n)->tracked_key_bytes -= sizeof *t + t->len;
    map_remove(&cache_doors(n)->tracked, &t->by_key);
    list_remove(&t->all);
    free(t);
}

static void tracker_free(struct node *n, struct tracker *r)
{
    cache_doors(n)->n_trackers--;
    list_remove(&r->of_key);
    list_remove(&r->of_conn);
    free(r);
}

static void redirect_broken(struct node *n, struct conn *c)
{
    struct buf b = {0};
    cache_conn(c)->track_broken = true;
    resp_push(&b, 2);
    resp_field_u64(&b, "tracking-redir-broken", cache_conn(c)->track_redirect);
    conn_push(n, c, buf_slice(&b));
    buf_fini(&b);
}

/* As a push, or to a connection of RESP2 that waits for it as a message of a channel. */
static struct conn *send_keys(struct node *n, struct conn *c, const slice_t *keys, uint32_t count)
{
    struct conn *to = cache_conn(c)->track_redirect != 0 ? conn_find(n, cache_conn(c)->track_redirect) : c;
    struct buf b = {0};
    if (to == NULL || to->closing) {
        redirect_broken(n, c);
        return NULL;
    }
    if (to->proto < 3 && !(to != c && subscriptions_include(n, to, SLICE_LIT(TRACK_CHANNEL)))) {
        return NULL;
    }
    if (to->proto < 3) {
        resp_array(&b, 3);
        resp_field_str(&b, "message", TRACK_CHANNEL);
    } else {
        resp_push(&b, 2);
        resp_bulk_str(&b, "invalidate");
    }
    if (count > 0) {
        resp_array(&b, count);
        for (uint32_t i = 0; i < count; i++) {
            resp_bulk(&b, name_strip_db_prefix(c, keys[i]));
        }
    } else {
        resp_null(&b);
    }
    conn_notify(n, to, buf_slice(&b));
    buf_fini(&b);
    if (n->opt.is_gateway && cache_conn(c)->tracking && !cache_conn(c)->track_bcast) {
        track_note_sent(n, c, count > 0 ? keys : NULL); /* Only BCAST names several keys at once. */
    }
    return to;
}

struct conn *track_send(struct node *n, struct conn *c, const slice_t *key)
{
    return send_keys(n, c, key, key != NULL);
}

void track_push(struct node *n, struct conn *c, const slice_t *key)
{
    track_push_keys(n, c, key, key != NULL);
}

void track_push_keys(struct node *n, struct conn *c, const slice_t *keys, uint32_t count)
{
    struct conn *to = send_keys(n, c, keys, count);
    if (count == 0) {
        track_count_push(n, c, NULL);
    }
    for (uint32_t i = 0; i < count; i++) {
        track_count_push(n, c, &keys[i]);
    }
    if (to != NULL && !to->closing && !MUTANT("C9")) {
        list_remove(&to->dirty);
        list_push_front(&n->doors->dirty, &to->dirty);
        cache_doors(n)->told = true;
    }
}

void track_flush(struct node *n)
{
    track_release_replies(n);
    change_feed_turn(n);
    track_release_held(n, false);
    if (cache_doors(n)->told) {
        cache_doors(n)->told = false;
        doors_flush(n);
    }
}

static void forget_keys(struct node *n, struct cache_conn *k)
{
    while (!list_empty(&k->tracked)) {
        struct tracker *r = CONTAINER_OF(k->tracked.next, struct tracker, of_conn);
        struct tracked_key *t = r->key;
        tracker_free(n, r);
        if (list_empty(&t->readers)) {
            key_free(n, t);
        }
    }
}

static void key_gone(struct node *n, struct tracked_key *t)
{
    while (!list_empty(&t->readers)) {
        struct tracker *r = CONTAINER_OF(t->readers.next, struct tracker, of_key);
        struct conn *c = r->conn;
        tracker_free(n, r);
        if (!(cache_conn(c)->track_noloop && cache_doors(n)->writer == c->id) && track_notify(n, c, slice_of(t->key, t->len))) {
            forget_keys(n, cache_conn(c));
        }
    }
    key_free(n, t);
}

void doors_cache_gone(struct node *n, slice_t key)
{
    struct tracked_key *t = cache_doors(n)->tracked.count > 0 && !n->opt.is_gateway ? key_find(n, key) : NULL;
    if (t != NULL) {
        key_gone(n, t);
    }
    right_gone(n, key);
}

void doors_cache_lost(struct node *n, uint32_t group)
{
    if (n->opt.is_gateway) { /* Its tracking does not depend on copies. */
        right_lost(n, group);
        return;
    }
    cache_here(n)->cause = 0; /* The message that has ended the lease is not the only write that may have been missed. */
    track_release_held(n, true);
    right_lost(n, group);
    list_each_safe(it, &cache_doors(n)->tracked_all) {
        struct tracked_key *t = CONTAINER_OF(it, struct tracked_key, all);
        if (t->group == group) {
            key_gone(n, t);
        }
    }
}

/* What CLIENT CACHING said of the command that is executed now; 0: nothing. */
uint8_t track_caching(const struct cache_conn *k)
{
    return k->caching_at == k->conn->non_client_commands ? k->caching : 0;
}

bool track_wants(const struct conn *c)
{
    const struct cache_conn *k = cache_conn(c);
    return k->tracking && !k->track_bcast && (k->track_optin ? track_caching(k) == 1 : k->track_optout ? track_caching(k) != 2 : true);
}

/* Returns the connection's tracker of a key, which is created if there is none. */
static struct tracker *tracker_of(struct node *n, struct conn *c, uint32_t group, slice_t key)
{
    struct cache_doors *d = cache_doors(n);
    struct tracked_key *t = key_find(n, key);
    if (t == NULL) {
        if (d->tracked.count >= LIMIT_TRACKED_KEYS) {
            key_gone(n, CONTAINER_OF(d->tracked_all.next, struct tracked_key, all));
        }
        t = xcalloc(1, sizeof *t + key.len);
        t->group = group;
        t->len = (uint32_t)key.len;
        memcpy(t->key, key.ptr, key.len);
        list_init(&t->readers);
        map_insert(&d->tracked, &t->by_key, hash_bytes(n->hash_key, key));
        list_push_back(&d->tracked_all, &t->all);
        d->tracked_key_bytes += sizeof *t + key.len;
        n->opt.is_gateway ? change_feed_count_key(n, group, key, 1) : cacher_hold_lease(cache_here(n)->cacher, group);
    }
    list_each(it, &t->readers) {
        if (CONTAINER_OF(it, struct tracker, of_key)->conn == c) {
            return CONTAINER_OF(it, struct tracker, of_key);
        }
    }
    struct tracker *r = xmalloc(sizeof *r);
    *r = (struct tracker){.key = t, .conn = c, .read_at = UINT64_MAX};
    d->n_trackers++;
    list_push_back(&t->readers, &r->of_key);
    list_push_back(&cache_conn(c)->tracked, &r->of_conn);
    return r;
}

/* Invalidates the oldest keys until the table, which has a tracker for each reader of each key, fits into `bytes_max`. */
static void trim_tracked(struct node *n, uint64_t bytes_max)
{
    struct cache_doors *d = cache_doors(n);
    while (d->tracked_key_bytes + d->n_trackers * sizeof(struct tracker) > bytes_max) {
        key_gone(n, CONTAINER_OF(d->tracked_all.next, struct tracked_key, all));
    }
}

void track_read(struct node *n, struct conn *c, slice_t key)
{
    uint32_t group = cache_group(n, key);
    uint64_t version;
    enum mesi_state s = cacher_state(cache_here(n)->cacher, group, key, &version);
    if (n->opt.is_gateway) {
        track_at_gateway(n, c, key, cache_doors(n)->result_index);
    } else if (s != MESI_S && s != MESI_E && s != MESI_M && s != MESI_MS && s != MESI_MF) {
        track_push(n, c, &key); /* it was good once, and is not kept */
    } else {
        trim_tracked(n, n->opt.client_memory_bytes != 0 ? n->opt.client_memory_bytes / 2 : UINT64_MAX);
        tracker_of(n, c, group, key);
    }
}

void track_at_gateway(struct node *n, struct conn *c, slice_t key, uint64_t index)
{
    if (index == 0) {
        track_delay(n, c, &key);
        return;
    }
    struct tracker *r = tracker_of(n, c, cache_group(n, key), key);
    cache_conn(c)->tracked_databases |= 1u << database_of(key);
    if (index < r->read_at || r->is_dropped) {
        list_remove(&r->of_conn);
        list_push_back(&cache_conn(c)->tracked, &r->of_conn);
        r->is_dropped = false;
        r->read_at = index;
        change_feed_rewind(n, r->key->group, database_of(key), index);
    }
    trim_tracked(n, LIMIT_GATEWAY_TRACKING_BYTES);
}

void track_key_changed(struct node *n, const struct key_change *change, const conn_id_t *writer)
{
    struct tracked_key *t = key_find(n, change->key);
    if (t == NULL) {
        return;
    }
    list_each_safe(it, &t->readers) {
        struct tracker *r = CONTAINER_OF(it, struct tracker, of_key);
        /* A key stays tracked after a write that NOLOOP hides, because the client may have read it again since. */
        bool is_hidden = writer != NULL ? cache_conn(r->conn)->track_noloop && r->conn->id == *writer : track_hides_cause(r->conn, change->cause);
        if (r->read_at < change->index && !is_hidden) {
            (writer != NULL ? track_push : track_delay)(n, r->conn, &change->key);
            tracker_free(n, r);
        }
    }
    if (list_empty(&t->readers)) {
        key_free(n, t);
    }
}

/* Returns the tracker before `it` in the connection's list, or NULL if there is none or a null has covered it. */
static struct tracker *undropped_before(struct conn *c, struct list *it)
{
    struct tracker *r = it->prev != &cache_conn(c)->tracked ? CONTAINER_OF(it->prev, struct tracker, of_conn) : NULL;
    return r != NULL && !r->is_dropped ? r : NULL;
}

/* The keys stay tracked, because a driver may keep a value in spite of the null (track_delay.c). */
static void drop_all(struct node *n, struct conn *c)
{
    track_delay(n, c, NULL);
    for (struct tracker *r = undropped_before(c, &cache_conn(c)->tracked); r != NULL; r = undropped_before(c, &r->of_conn)) {
        r->is_dropped = true;
    }
}

void track_drop_older(struct node *n, uint32_t group, uint32_t databases, uint64_t index)
{
    list_each(conns, &n->doors->all) {
        struct conn *c = CONTAINER_OF(conns, struct conn, all);
        for (struct tracker *r = undropped_before(c, &cache_conn(c)->tracked); r != NULL; r = undropped_before(c, &r->of_conn)) {
            if (r->key->group == group && r->read_at < index && databases >> database_of(slice_of(r->key->key, r->key->len)) & 1) {
                drop_all(n, c);
                break;
            }
        }
    }
}

void track_hit(struct call *c, slice_t key)
{
    bool wants = track_wants(c->conn);
    if (wants || cache_conn(c->conn)->track_bcast) {
        track_unsent_read(c->n, c->conn, c->slot, &key);
    }
    if (wants) {
        track_read(c->n, c->conn, key);
    }
}

void track_forget(struct node *n, struct conn *c)
{
    struct cache_conn *k = cache_conn(c);
    cache_doors(n)->n_tracking -= k->tracking;
    k->tracking = c->holds_replies = false;
    k->tracked_databases = 0;
    k->write_cause = 0;
    track_forget_held(n, c);
    track_forget_delayed(n, c);
    track_forget_unsent(n, c);
    forget_keys(n, k);
}
