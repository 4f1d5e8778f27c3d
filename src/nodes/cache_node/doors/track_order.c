/* Repeats an invalidation of CLIENT TRACKING that has overtaken the reply it concerns.
 *
 * An invalidation leaves before its write is acknowledged, so it cannot wait for a reply that is held behind a slow or
 * blocked command. The client would then cache the old value after it has seen the invalidation. This file remembers
 * the keys of the replies that have not been sent. If one is invalidated meanwhile, the invalidation is sent again in
 * the turn in which that reply leaves.
 *
 * Memory depends on the unanswered reads only, not on the number of writes. It counts towards CLIENT_MEMORY. */
#include "nodes/cache_node/doors/cache_door.h"

#include "nodes/cache_node/doors/gateway_tracking.h"
#include "utils/array.h"
#include "utils/hash.h"
#include "utils/heap.h"

#include <stdlib.h>

/* Once a connection's records take this much memory, a further reply gets one record that stands for all keys. */
enum { RECORD_BYTES_MAX = 1024 * 1024 };

/* Identifies a key of one connection, or all keys of one of its replies. */
struct key_id {
    conn_id_t conn;
    uint64_t all_of; /* For all keys, one more than the reply's slot. Otherwise 0. */
    slice_t name;
};

/* A key that unsent replies of one connection have read. */
struct unsent_key {
    struct map_node by_id; /* in cache_doors.unsent_keys */
    struct key_id id;
    uint32_t reads;       /* the number of unsent_read records that point here */
    uint64_t newest_slot; /* the slot of the read that was recorded last */
    uint64_t pushes;      /* the number of invalidations that named this key */
    uint64_t repeated_at; /* conn.first_slot when its invalidation was last repeated */
    uint8_t name[];
};

struct unsent_read {
    uint64_t slot;
    struct unsent_key *key;
    uint64_t pushes; /* pushes_for() at the time of the read */
};

/* The state of a connection that has unsent tracked replies. */
struct unsent_reads {
    struct list link; /* in cache_doors.unsent_reads */
    struct conn *conn;
    struct unsent_read *heap; /* The lowest slot comes first. */
    uint32_t len, cap;
    uint64_t bytes;
    /* The number of all invalidations sent to the client, and of those that named no key. */
    uint64_t pushes, null_pushes;
};

static bool read_before(const void *a, const void *b)
{
    return ((const struct unsent_read *)a)->slot < ((const struct unsent_read *)b)->slot;
}

static const struct heap_type BY_SLOT = {.item_bytes = sizeof(struct unsent_read), .before = read_before};

static uint64_t id_hash(const struct node *n, const struct key_id *id)
{
    return hash_bytes(n->hash_key, id->name) ^ hash_u64(hash_u64(id->conn) + id->all_of);
}

static bool id_eq(const struct map_node *m, const void *other)
{
    const struct key_id *a = &CONTAINER_OF(m, struct unsent_key, by_id)->id, *b = other;
    return a->conn == b->conn && a->all_of == b->all_of && slice_eq(a->name, b->name);
}

static struct unsent_key *key_find(struct node *n, const struct key_id *id)
{
    struct map_node *m = map_find(&cache_doors(n)->unsent_keys, id_hash(n, id), id, id_eq);
    return m != NULL ? CONTAINER_OF(m, struct unsent_key, by_id) : NULL;
}

static struct unsent_key *key_new(struct node *n, const struct key_id *id)
{
    struct unsent_key *key = xmalloc(sizeof *key + id->name.len);
    *key = (struct unsent_key){.id = {id->conn, id->all_of, slice_of(key->name, id->name.len)}};
    if (id->name.len > 0) {
        memcpy(key->name, id->name.ptr, id->name.len);
    }
    map_insert(&cache_doors(n)->unsent_keys, &key->by_id, id_hash(n, id));
    return key;
}

/* Returns a number that grows with each invalidation that covers the key. */
static uint64_t pushes_for(const struct unsent_reads *u, const struct unsent_key *key)
{
    return key->id.all_of != 0 ? u->pushes : key->pushes + u->null_pushes;
}

/* Adds a read of this key to the memory accounting if `sign` is 1, and removes it if `sign` is -1. */
static void account(struct node *n, struct unsent_reads *u, const struct unsent_key *key, int64_t sign)
{
    int64_t bytes = sign * (int64_t)(sizeof(struct unsent_read) + sizeof *key + key->id.name.len);
    u->bytes += (uint64_t)bytes;
    conn_holds_long(n, u->conn, bytes);
}

void track_unsent_read(struct node *n, struct conn *c, uint64_t slot, const slice_t *name)
{
    struct cache_conn *k = cache_conn(c);
    /* With REDIRECT, an invalidation also overtakes a reply that is in the output buffer. */
    if (slot < c->first_slot && (k->track_redirect == 0 || c->out.len == 0)) {
        return;
    }
    if (k->unsent == NULL) {
        k->unsent = xcalloc(1, sizeof *k->unsent);
        k->unsent->conn = c;
        list_push_back(&cache_doors(n)->unsent_reads, &k->unsent->link);
    }
    struct unsent_reads *u = k->unsent;
    bool all = name == NULL || u->bytes >= RECORD_BYTES_MAX;
    const struct key_id id = {c->id, all ? slot + 1 : 0, all ? SLICE_LIT("") : *name};
    struct unsent_key *key = key_find(n, &id);
    if (key != NULL && key->newest_slot == slot) {
        return;
    }
    key = key != NULL ? key : key_new(n, &id);
    key->reads++;
    key->newest_slot = slot;
    *array_push(u->heap, u->len, u->cap) = (struct unsent_read){slot, key, pushes_for(u, key)};
    heap_fix(&BY_SLOT, u->heap, u->len, u->len - 1);
    account(n, u, key, 1);
}

void track_unsent_keys(struct node *n, struct conn *c, uint64_t slot, slice_t keys)
{
    for (struct reader r = reader_of(keys); r.ok && reader_left(&r) > 0 && cache_conn(c)->tracking;) {
        slice_t key = reader_bytes(&r);
        track_unsent_read(n, c, slot, r.ok ? &key : NULL);
    }
}

static void release_written(struct node *n, struct unsent_reads *u);

void track_count_push(struct node *n, struct conn *c, const slice_t *name)
{
    if (cache_conn(c)->unsent != NULL && cache_conn(c)->track_redirect == 0) {
        release_written(n, cache_conn(c)->unsent); /* This invalidation has not overtaken those replies. */
    }
    struct unsent_reads *u = cache_conn(c)->unsent;
    if (u == NULL) {
        return;
    }
    u->pushes++;
    u->null_pushes += name == NULL;
    struct unsent_key *key = name != NULL ? key_find(n, &(struct key_id){.conn = c->id, .name = *name}) : NULL;
    if (key != NULL) {
        key->pushes++;
    }
}

static void remove_oldest(struct node *n, struct unsent_reads *u)
{
    struct unsent_key *key = u->heap[0].key;
    heap_remove(&BY_SLOT, u->heap, &u->len, 0);
    account(n, u, key, -1);
    if (--key->reads == 0) {
        map_remove(&cache_doors(n)->unsent_keys, &key->by_id);
        free(key);
    }
}

void track_forget_unsent(struct node *n, struct conn *c)
{
    struct unsent_reads *u = cache_conn(c)->unsent;
    if (u == NULL) {
        return;
    }
    while (u->len > 0) {
        remove_oldest(n, u);
    }
    list_remove(&u->link);
    free(u->heap);
    free(u);
    cache_conn(c)->unsent = NULL;
}

/* The target of REDIRECT may be flushed before the reader, so its invalidation waits for the next flush. */
static void repeat(struct node *n, struct conn *c, const slice_t *name)
{
    struct buf *later = &cache_doors(n)->redirected_repeats;
    if (cache_conn(c)->track_redirect == 0) {
        track_send(n, c, name);
        return;
    }
    buf_put_u64(later, c->id);
    buf_put_u8(later, name != NULL);
    buf_put_bytes(later, name != NULL ? *name : SLICE_NONE);
}

static void send_redirected_repeats(struct node *n)
{
    struct buf *later = &cache_doors(n)->redirected_repeats;
    for (struct reader r = reader_of(buf_slice(later)); reader_left(&r) > 0;) {
        struct conn *c = conn_find(n, reader_u64(&r));
        bool named = reader_u8(&r) != 0;
        slice_t name = reader_bytes(&r);
        if (c != NULL && cache_conn(c)->tracking) {
            track_send(n, c, named ? &name : NULL);
        }
    }
    buf_fini(later);
}

/* Removes the records of the replies that have been written, and repeats the invalidations that overtook them. */
static void release_written(struct node *n, struct unsent_reads *u)
{
    struct conn *c = u->conn;
    bool all = false;
    for (; u->len > 0 && u->heap[0].slot < c->first_slot; remove_oldest(n, u)) {
        struct unsent_key *key = u->heap[0].key;
        if (u->heap[0].pushes == pushes_for(u, key)) {
            continue;
        }
        /* A key that no invalidation has named was covered by a null. It may lie outside the prefixes of BCAST. */
        if (key->pushes == 0) {
            all = true;
        } else if (key->repeated_at != c->first_slot) {
            key->repeated_at = c->first_slot;
            repeat(n, c, &key->id.name);
        }
    }
    if (all) {
        repeat(n, c, NULL);
    }
    if (u->len == 0) {
        track_forget_unsent(n, c);
    }
}

void track_repeat_for(struct node *n, struct conn *c)
{
    if (cache_conn(c)->unsent != NULL) {
        release_written(n, cache_conn(c)->unsent);
    }
}

void track_repeat_overtaking(struct node *n)
{
    struct cache_doors *d = cache_doors(n);
    if (d->redirected_repeats.len > 0) {
        send_redirected_repeats(n);
    }
    list_each_safe (it, &d->unsent_reads) {
        release_written(n, CONTAINER_OF(it, struct unsent_reads, link));
    }
}
