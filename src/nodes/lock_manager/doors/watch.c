/* LOCK.WATCH: RESP3 pushes about a resource, from the node that applies the group's entries.
 *
 * A push is ["lock", resource, event, token, owner]; events are granted, released, expired, forced, contended, converted. */
#include "nodes/lock_manager/doors/lock_door.h"

#include "communication/resp_fields.h"
#include "nodes/doors/auth/access_check.h"
#include "utils/alloc.h"
#include "utils/hash.h"

static bool watch_eq(const struct map_node *m, const void *key)
{
    const struct watch *w = CONTAINER_OF(m, struct watch, by_name);
    return slice_eq(slice_of(w->name, w->name_len), *(const slice_t *)key);
}

static struct watch *watch_first(struct lock_doors *d, uint64_t key, slice_t name)
{
    struct map_node *m = map_find(&d->watches, hash_bytes(key, name), &name, watch_eq);
    return m != NULL ? CONTAINER_OF(m, struct watch, by_name) : NULL;
}

/* Returns what a watch counts towards CLIENT_MEMORY, including its share of the map. */
static int64_t watch_bytes(const struct watch *w)
{
    return (int64_t)(sizeof *w + 2 * sizeof(void *) + w->name_len);
}

/* Returns the connection's watch among those of one name, or NULL. `first` may be NULL. */
static struct watch *watch_of(struct watch *first, const struct conn *c)
{
    struct watch *w = first;
    while (w != NULL && w->conn != c->id) {
        w = w->same.next != &first->same ? CONTAINER_OF(w->same.next, struct watch, same) : NULL;
    }
    return w;
}

/* The first watch of a name is in the map; others of that name hang off its `same` list. */
void watch_add(struct node *n, struct conn *c, slice_t name)
{
    struct lock_doors *d = lock_doors(n);
    struct watch *first = watch_first(d, n->hash_key, name);
    if (watch_of(first, c) != NULL) {
        return;
    }
    struct watch *w = xcalloc(1, sizeof *w + name.len);
    w->conn = c->id;
    w->name_len = name.len;
    memcpy(w->name, name.ptr, name.len);
    list_init(&w->same);
    list_push_back(&lock_conn(c)->watches, &w->of_conn);
    conn_holds_long(n, c, watch_bytes(w));
    if (first != NULL) {
        list_push_back(&first->same, &w->same);
    } else {
        map_insert(&d->watches, &w->by_name, hash_bytes(n->hash_key, name));
        w->in_map = true;
    }
    d->n_watches++;
    doors_wake(n, d->check_ms > n->now_ms ? d->check_ms : n->now_ms);
}

static void watch_free(struct node *n, struct conn *c, struct watch *w)
{
    struct lock_doors *d = lock_doors(n);
    conn_holds_long(n, c, -watch_bytes(w));
    if (w->in_map) {
        uint64_t hash = w->by_name.hash;
        map_remove(&d->watches, &w->by_name);
        if (!list_empty(&w->same)) {
            struct watch *heir = CONTAINER_OF(w->same.next, struct watch, same);
            heir->in_map = true;
            map_insert(&d->watches, &heir->by_name, hash);
        }
    }
    list_remove(&w->same);
    list_remove(&w->of_conn);
    d->n_watches--;
    free(w);
}

bool watch_remove(struct node *n, struct conn *c, slice_t name)
{
    struct watch *w = watch_of(watch_first(lock_doors(n), n->hash_key, name), c);
    if (w == NULL) {
        return false;
    }
    watch_free(n, c, w);
    return true;
}

void watch_drop_all(struct node *n, struct conn *c)
{
    list_each_safe(it, &lock_conn(c)->watches) {
        watch_free(n, c, CONTAINER_OF(it, struct watch, of_conn));
    }
}

bool doors_want_events(const struct node *n)
{
    return lock_doors(n)->n_watches > 0 || lock_doors(n)->observations.by_name.count > 0;
}

const char *lock_event_name(enum lock_event_kind kind)
{
    switch (kind) {
    case LOCK_EV_GRANTED: return "granted";
    case LOCK_EV_RELEASED: return "released";
    case LOCK_EV_EXPIRED: return "expired";
    case LOCK_EV_FORCED: return "forced";
    case LOCK_EV_CONTENDED: return "contended";
    case LOCK_EV_CONVERTED: return "converted";
    case LOCK_EV_WAITS: return "waits";
    case LOCK_EV_DEADLOCK: return "deadlock";
    }
    SYN_UNREACHABLE();
}

/* One push of one event. */
static void put_push(struct buf *push, slice_t name, const char *event, uint64_t token, slice_t owner)
{
    buf_clear(push);
    resp_push(push, 5);
    resp_field_bulk(push, "lock", name);
    resp_bulk_str(push, event);
    resp_u64(push, token);
    resp_bulk(push, owner);
}

/* The right to it may have been taken since. */
static void watch_tell(struct node *n, struct watch *w, enum lock_event_kind kind, uint64_t token, slice_t owner)
{
    struct conn *c = conn_find(n, w->conn);
    const slice_t stored = slice_of(w->name, w->name_len);
    w->missed = w->missed || c == NULL || c->proto != 3 || !access_may_push(n, c, "LOCK.WATCH", &stored);
    if (!w->missed) {
        struct buf push = {0};
        put_push(&push, name_strip_db_prefix(c, stored), lock_event_name(kind), token, owner);
        conn_push(n, c, buf_slice(&push));
        buf_fini(&push);
    }
}

/* `event` holds the kind, the resource and the owner, as doors_lock_events encodes them. */
static void tell_watchers(struct node *n, uint64_t token, slice_t event)
{
    struct reader r = reader_of(event);
    enum lock_event_kind kind = (enum lock_event_kind)reader_u8(&r);
    struct watch *first = watch_first(lock_doors(n), n->hash_key, reader_bytes(&r));
    slice_t owner = reader_bytes(&r);
    if (first == NULL) {
        return;
    }
    watch_tell(n, first, kind, token, owner);
    list_each(it, &first->same) {
        watch_tell(n, CONTAINER_OF(it, struct watch, same), kind, token, owner);
    }
}

void doors_lock_events(struct node *n, struct node_group *g, const struct lock_out *out)
{
    struct buf event = {0};
    for (uint32_t i = 0; i < out->n_events; i++) {
        const struct lock_event *e = &out->events[i];
        slice_t name = slice_of(out->names.ptr + e->resource_off, e->resource_len);
        if (e->kind < LOCK_EV_WAITS) {
            observe_on_event(n, name);
        }
        if (e->kind >= LOCK_EV_WAITS || watch_first(lock_doors(n), n->hash_key, name) == NULL) {
            continue;
        }
        buf_clear(&event);
        buf_put_u8(&event, (uint8_t)e->kind);
        buf_put_bytes(&event, name);
        buf_put_bytes(&event, slice_of(out->names.ptr + e->owner_off, e->owner_len));
        if (settled_covers(g, g->settled.barrier)) {
            tell_watchers(n, e->token, buf_slice(&event));
        } else {
            settled_hold(g, g->settled.barrier, tell_watchers, e->token, buf_slice(&event));
        }
    }
    buf_fini(&event);
}

void watch_report_gap(struct node *n, struct conn *c, struct watch *w)
{
    struct buf push = {0};
    put_push(&push, name_strip_db_prefix(c, slice_of(w->name, w->name_len)), "moved", 0, SLICE_NONE);
    conn_push(n, c, buf_slice(&push));
    w->missed = false;
    buf_fini(&push);
}

void doors_group_ended(struct node *n, struct node_group *g)
{
    if (n->doors == NULL) {
        return;
    }
    list_each(it, &n->doors->all) {
        struct conn *c = CONTAINER_OF(it, struct conn, all);
        list_each_safe(of_conn, &lock_conn(c)->watches) {
            struct watch *w = CONTAINER_OF(of_conn, struct watch, of_conn);
            if (lock_home(n, slice_of(w->name, w->name_len)) == g->id) {
                watch_report_gap(n, c, w);
                watch_free(n, c, w);
            }
        }
    }
}
