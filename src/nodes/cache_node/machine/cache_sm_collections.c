/* Keeps the large collections of a group's store: their handles, their size and digest, the expiry of hash fields, and
 * their part of a snapshot (cache_sm_collections.h).
 *
 * A snapshot writes the collections in the order of their IDs. One that changes or is deleted before it has been
 * written first gets a frozen copy of its tree, which costs constant time. */
#include "nodes/cache_node/machine/cache_sm_collections.h"

#include "nodes/cache_node/machine/cache_sm_expiry.h"
#include "nodes/cache_node/machine/cache_sm_internal.h"
#include "utils/alloc.h"
#include "utils/array.h"
#include "utils/compare.h"
#include "utils/hash.h"
#include "utils/heap.h"

enum {
    COLLECTION_COST = 320,    /* the bytes that a large collection is counted with, besides its elements */
    RECORD_BYTES = 16 * 1024, /* A record of elements ends when it has reached this size. */
    DUE_FIELDS_MAX = 2048,    /* One entry removes at most this many expired fields. */
    DUE_BYTES_MAX = 4 << 20,  /* One entry removes fields of about this many bytes at most. */
    FREE_AT_ONCE_BYTES = 64 * 1024,
    NOT_DUE = -1,
};

/* What a snapshot needs of a collection. */
struct collection_image {
    struct btree elements;
    uint64_t secret, fields_expired_at;
    enum collection_kind kind;
};

struct stored_collection {
    struct map_node by_id;
    struct list link;
    uint64_t id;
    struct indexed *data;            /* NULL if the collection has been deleted and only its image remains */
    struct collection_image *frozen; /* the state at the start of the running snapshot, or NULL */
    struct buf key;
    bool has_key;
    uint8_t database;           /* that of its key */
    uint64_t digest, bytes;     /* its part of the table's sums */
    uint64_t fields_expired_at; /* the index of the last entry that removed expired fields, for WATCH */
    uint64_t expiring_fields;   /* how many fields had an expiry time when it was last counted */
    uint32_t due_place;         /* its index in the heap, or NOT_DUE */
};

struct due_collection {
    uint64_t at_ms;
    struct stored_collection *collection;
};

struct collection_table {
    struct map by_id;
    struct list all; /* in the order of their IDs */
    struct due_collection *due;
    uint32_t n_due, cap_due;
    uint32_t due_by_database[DATABASES];
    uint64_t digest, bytes, without_key, bytes_by_database[DATABASES];
};

struct released_collections {
    struct released_collections *next;
    struct collection_table *table;
    struct indexed *data;
    struct btree tree;
};

static bool due_before(const void *a, const void *b)
{
    const struct due_collection *x = a, *y = b;
    return x->at_ms != y->at_ms ? x->at_ms < y->at_ms : x->collection->id < y->collection->id;
}

static void due_moved(void *item, uint32_t index)
{
    ((struct due_collection *)item)->collection->due_place = index;
}

static const struct heap_type DUE_HEAP = {sizeof(struct due_collection), due_before, due_moved};

/* --- Freeing */

/* Frees collections that the store still counts. Another thread does that after the entry, because it can take long.
 * An entry that keeps creating and replacing collections could pile up any amount until then, so it frees at once what
 * is not much larger than its own additions. */
static void release(struct cache_sm *m, struct released_collections what)
{
    struct cache_collections *all = &m->collections;
    uint64_t bytes = what.data != NULL    ? COLLECTION_COST + what.data->bytes
                     : what.table != NULL ? what.table->bytes
                                          : 0;
    uint64_t added = minus_or_zero(all->table->bytes + all->released_bytes, all->bytes_before_entry);
    struct released_collections *r = memcpy(xmalloc(sizeof what), &what, sizeof what);
    if (bytes > 0 && bytes <= 2 * added) {
        cache_collections_free(r);
        return;
    }
    r->next = all->released;
    all->released = r;
    all->released_bytes += bytes;
}

static void collection_free(struct stored_collection *s)
{
    if (s->frozen != NULL) {
        btree_free(&s->frozen->elements);
    }
    indexed_free(s->data);
    buf_fini(&s->key);
    free(s->frozen);
    free(s);
}

void cache_collections_free(void *released)
{
    for (struct released_collections *r = released, *next; r != NULL; r = next) {
        if (r->table != NULL) {
            list_each_safe (it, &r->table->all) {
                collection_free(CONTAINER_OF(it, struct stored_collection, link));
            }
            map_fini(&r->table->by_id);
            free(r->table->due);
            free(r->table);
        }
        indexed_free(r->data);
        btree_free(&r->tree);
        next = r->next;
        free(r);
    }
}

struct released_collections *cache_sm_take_released_collections(struct cache_sm *m)
{
    struct released_collections *released = m->collections.released;
    m->collections.released = NULL;
    m->collections.released_bytes = 0;
    return released;
}

/* --- The table */

void sm_collections_init(struct cache_sm *m)
{
    struct collection_table *t = m->collections.table = xcalloc(1, sizeof *t);
    map_init(&t->by_id);
    list_init(&t->all);
}

void sm_collections_clear(struct cache_sm *m)
{
    if (m->collections.table != m->collections.snapshot.table) {
        release(m, (struct released_collections){.table = m->collections.table});
    }
    sm_collections_init(m);
}

void sm_collections_fini(struct cache_sm *m)
{
    release(m, (struct released_collections){.table = m->collections.table});
    cache_collections_free(cache_sm_take_released_collections(m));
}

uint64_t sm_collections_bytes(const struct cache_sm *m)
{
    return m->collections.table->bytes;
}

uint64_t sm_database_collections_bytes(const struct cache_sm *m, uint32_t database)
{
    return m->collections.table->bytes_by_database[database];
}

uint64_t sm_collections_digest(const struct cache_sm *m)
{
    return m->collections.table->digest;
}

static bool has_id(const struct map_node *node, const void *id)
{
    return CONTAINER_OF(node, struct stored_collection, by_id)->id == *(const uint64_t *)id;
}

static struct stored_collection *find(struct collection_table *t, uint64_t id)
{
    struct map_node *node = map_find(&t->by_id, hash_u64(id), &id, has_id);
    return node != NULL ? CONTAINER_OF(node, struct stored_collection, by_id) : NULL;
}

bool collection_is_handle(slice_t value)
{
    return value.len == COLLECTION_HANDLE_BYTES && value.ptr[0] == 0;
}

/* Returns the large collection to which a key's value refers, or NULL if the value is packed. */
static struct stored_collection *of_value(const struct cache_sm *m, slice_t value)
{
    return collection_is_handle(value) ? find(m->collections.table, le64_get(value.ptr + 1)) : NULL;
}

static struct stored_collection *add(struct collection_table *t, uint64_t id, struct indexed *take)
{
    struct stored_collection *s = xmalloc(sizeof *s);
    *s = (struct stored_collection){.id = id, .data = take, .due_place = (uint32_t)NOT_DUE};
    map_insert(&t->by_id, &s->by_id, hash_u64(id));
    list_push_back(&t->all, &s->link);
    t->without_key++;
    return s;
}

/* Brings the table's sums and its heap up to date after a collection has been changed or deleted. */
static void recount(struct collection_table *t, struct stored_collection *s)
{
    const struct indexed *x = s->data;
    uint64_t digest = x != NULL ? hash_u64(x->digest ^ hash_u64(s->id) ^ s->fields_expired_at) : 0;
    uint64_t bytes = x != NULL ? COLLECTION_COST + x->bytes : 0;
    t->digest += digest - s->digest;
    t->bytes += bytes - s->bytes;
    t->bytes_by_database[s->database] += bytes - s->bytes;
    s->digest = digest;
    s->bytes = bytes;
    s->expiring_fields = x != NULL ? x->by_score.count : 0;
    if (s->due_place != (uint32_t)NOT_DUE) {
        heap_remove(&DUE_HEAP, t->due, &t->n_due, s->due_place);
        t->due_by_database[s->database]--;
        s->due_place = (uint32_t)NOT_DUE;
    }
    if (x != NULL && x->kind == KIND_HASH && x->by_score.count > 0) {
        struct btree_cursor cursor;
        btree_cursor_init(&cursor, &x->by_score);
        uint64_t at_ms = btree_cursor_read(&cursor, 0, &(struct element){0});
        *array_push(t->due, t->n_due, t->cap_due) = (struct due_collection){at_ms, s};
        heap_fix(&DUE_HEAP, t->due, t->n_due, t->n_due - 1);
        t->due_by_database[s->database]++;
    }
}

static struct collection_image *freeze(struct stored_collection *s)
{
    if (s->frozen == NULL) {
        s->frozen = xmalloc(sizeof *s->frozen);
        *s->frozen = (struct collection_image){btree_copy(&s->data->elements), s->data->secret, s->fields_expired_at,
                                               s->data->kind};
    }
    return s->frozen;
}

/* Must be called before a collection is changed or deleted. */
static void keep_for_snapshot(struct cache_sm *m, struct stored_collection *s)
{
    const struct collections_snapshot *snapshot = &m->collections.snapshot;
    if (snapshot->table == m->collections.table && snapshot->next != NULL && s->id >= snapshot->next->id &&
        s->id <= snapshot->last_id) {
        freeze(s);
    }
}

uint64_t cache_sm_collection_bytes(const struct cache_sm *m, slice_t value)
{
    const struct stored_collection *s = of_value(m, value);
    return s != NULL ? s->bytes : 0;
}

void cache_sm_open_collection(const struct cache_sm *m, enum collection_kind kind, slice_t value, struct container *box)
{
    const struct stored_collection *s = of_value(m, value);
    container_init(box, kind, m->order);
    if (s != NULL) {
        box->indexed = s->data;
    } else if (value.len > 0) {
        container_borrow(box, value);
    }
}

void cache_sm_will_change_collection(struct cache_sm *m, slice_t value)
{
    struct stored_collection *s = of_value(m, value);
    if (s != NULL) {
        keep_for_snapshot(m, s);
    }
}

void cache_sm_add_collection(struct cache_sm *m, struct indexed *take, uint8_t handle[COLLECTION_HANDLE_BYTES])
{
    handle[0] = 0;
    le64_put(handle + 1, add(m->collections.table, ++m->collections.last_id, take)->id);
}

uint64_t cache_sm_downtime(const struct cache_sm *m)
{
    return m->downtime_ms;
}

void sm_collection_stored(struct cache_sm *m, const struct cell *c)
{
    struct stored_collection *s = of_value(m, cell_item(c).value);
    if (s == NULL) {
        return;
    }
    struct collection_table *t = m->collections.table;
    uint8_t database = (uint8_t)database_of(cell_key(c));
    if (database != s->database) {
        t->due_by_database[s->database] -= s->due_place != (uint32_t)NOT_DUE;
        t->due_by_database[database] += s->due_place != (uint32_t)NOT_DUE;
        t->bytes_by_database[s->database] -= s->bytes;
        t->bytes_by_database[database] += s->bytes;
        s->database = database;
    }
    if (s->data->kind == KIND_HASH) {
        buf_clear(&s->key);
        buf_append_slice(&s->key, cell_key(c));
    }
    m->collections.table->without_key -= !s->has_key;
    s->has_key = true;
    if (s->data->kind == KIND_HASH && s->data->by_score.count > s->expiring_fields) {
        m->expiries_added += s->data->by_score.count - s->expiring_fields;
    }
    recount(m->collections.table, s);
}

void sm_collection_release(struct cache_sm *m, slice_t value)
{
    struct collection_table *t = m->collections.table;
    struct stored_collection *s = of_value(m, value);
    if (s == NULL) {
        return;
    }
    keep_for_snapshot(m, s);
    if (s->data->bytes <= FREE_AT_ONCE_BYTES && !m->collections.defers_freeing) {
        indexed_free(s->data);
    } else {
        release(m, (struct released_collections){.data = s->data});
    }
    s->data = NULL;
    recount(t, s);
    map_remove(&t->by_id, &s->by_id);
    if (s->frozen == NULL) {
        list_remove(&s->link);
        collection_free(s);
    }
}

/* --- The expiry of hash fields */

uint64_t sm_fields_due_ms(const struct cache_sm *m)
{
    const struct collection_table *t = m->collections.table;
    return t->n_due > 0 ? t->due[0].at_ms : UINT64_MAX;
}

uint32_t cache_sm_expiring_hashes(const struct cache_sm *m, uint32_t database)
{
    return m->collections.table->due_by_database[database];
}

/* Returns the large hash that a cell holds, or NULL. */
static const struct stored_collection *hash_of(const struct cache_sm *m, const struct cell *c)
{
    return c->type == CACHE_TYPE_LIST + KIND_HASH ? of_value(m, cell_item(c).value) : NULL;
}

bool sm_fields_expired_after(const struct cache_sm *m, const struct cell *c, uint64_t index, uint64_t now_ms)
{
    const struct stored_collection *s = hash_of(m, c);
    return s != NULL && (s->fields_expired_at > index || indexed_rank(s->data, now_ms + 1, SLICE_NONE) > 0);
}

bool sm_all_fields_expired(const struct cache_sm *m, const struct cell *c, uint64_t now_ms)
{
    const struct stored_collection *s = sm_fields_due_ms(m) <= now_ms ? hash_of(m, c) : NULL;
    return s != NULL && indexed_rank(s->data, now_ms + 1, SLICE_NONE) == s->data->elements.count;
}

bool sm_field_expires_between(const struct cache_sm *m, const struct cell *c, uint64_t from_ms, uint64_t to_ms)
{
    const struct stored_collection *s = sm_fields_due_ms(m) <= to_ms ? hash_of(m, c) : NULL;
    return s != NULL && indexed_rank(s->data, to_ms + 1, SLICE_NONE) > indexed_rank(s->data, from_ms + 1, SLICE_NONE);
}

uint64_t sm_collection_bytes(const struct cache_sm *m, const struct cell *c)
{
    const struct stored_collection *s = c->type >= CACHE_TYPE_LIST ? of_value(m, cell_value(c)) : NULL;
    return s != NULL ? s->bytes : 0;
}

void sm_count_expired_fields(const struct cache_sm *m, uint64_t place, struct expired_count *count)
{
    const struct collection_table *t = m->collections.table;
    if (place >= t->n_due || t->due[place].at_ms > count->until_ms || count->items > EXPIRED_ITEMS_MAX) {
        return;
    }
    const struct stored_collection *s = t->due[place].collection;
    uint64_t expired = indexed_rank(s->data, count->until_ms + 1, SLICE_NONE);
    count->items += expired;
    if (expired == s->data->elements.count) {
        count->bytes += s->bytes + cell_cost(sm_cell(m, buf_slice(&s->key)));
    } else if (count->items <= EXPIRED_ITEMS_MAX) {
        count->bytes += indexed_lowest_scores_bytes(s->data, expired);
    }
    for (uint64_t i = 0; i < HEAP_CHILDREN; i++) {
        sm_count_expired_fields(m, heap_first_child((uint32_t)place) + i, count);
    }
}

uint64_t sm_estimate_expired_fields(const struct cache_sm *m, uint64_t until_ms, uint32_t samples)
{
    const struct collection_table *t = m->collections.table;
    uint64_t stride = t->n_due / samples + 1, bytes = 0;
    for (uint64_t i = stride / 2; i < t->n_due; i += stride) {
        const struct stored_collection *s = t->due[i].collection;
        bytes += indexed_rank(s->data, until_ms + 1, SLICE_NONE) * (s->bytes / s->data->elements.count) * stride;
    }
    return bytes;
}

/* The key keeps its version, as an expired key does. */
void sm_fields_due(struct cache_sm *m, uint64_t until_ms)
{
    struct collection_table *t = m->collections.table;
    uint64_t fields = 0, bytes = 0;
    while (fields < DUE_FIELDS_MAX && bytes < DUE_BYTES_MAX && sm_fields_due_ms(m) <= until_ms) {
        struct stored_collection *s = t->due[0].collection;
        struct cell *c = sm_cell(m, buf_slice(&s->key));
        struct indexed *x = s->data;
        uint64_t expired = indexed_rank(x, until_ms + 1, SLICE_NONE), bytes_before = x->bytes;
        keep_for_snapshot(m, s);
        for (; expired > 0 && fields < DUE_FIELDS_MAX && bytes + bytes_before - x->bytes < DUE_BYTES_MAX; expired--) {
            indexed_remove_by_score(x, 0, 1);
            fields++;
            m->stats.expired_fields++;
        }
        bytes += bytes_before - x->bytes;
        s->fields_expired_at = m->index;
        recount(t, s);
        sm_touched(m, cell_key(c), c->version, x->elements.count > 0);
        if (m->opt.expired != NULL) {
            m->opt.expired(m->opt.other_arg, cell_key(c), true, x->elements.count > 0);
        }
        if (x->elements.count == 0) {
            struct cache_item item = cell_item(c);
            sm_put(m, c, cell_key(c), &(struct cache_item){.guard = item.guard, .token = item.token}, c->version);
        }
    }
}

/* --- Writing a snapshot */

/* Returns the collection at a place in the list if it is part of the running snapshot, and otherwise NULL. */
static struct stored_collection *in_snapshot(const struct collections_snapshot *snapshot, struct list *link)
{
    struct stored_collection *s =
        link != &snapshot->table->all ? CONTAINER_OF(link, struct stored_collection, link) : NULL;
    return s != NULL && s->id <= snapshot->last_id ? s : NULL;
}

void sm_collections_snapshot_begin(struct cache_sm *m)
{
    struct collections_snapshot *snapshot = &m->collections.snapshot;
    struct buf *out = &m->snap_writer.out;
    *snapshot = (struct collections_snapshot){.table = m->collections.table, .last_id = m->collections.last_id};
    snapshot->next = in_snapshot(snapshot, snapshot->table->all.next);
    if (m->collections.last_id != 0) {
        size_t at = record_begin(out, REC_COLLECTIONS);
        buf_put_u64(out, m->collections.last_id);
        buf_put_u64(out, snapshot->table->digest);
        record_end(out, at);
    }
}

/* Lets the snapshot move on from its current collection. */
static void finish_current(struct cache_sm *m)
{
    struct collections_snapshot *snapshot = &m->collections.snapshot;
    struct stored_collection *s = snapshot->next;
    snapshot->next = in_snapshot(snapshot, s->link.next);
    snapshot->position = 0;
    if (s->frozen != NULL && s->frozen->elements.count > BTREE_LEAF_ELEMENTS) {
        release(m, (struct released_collections){.tree = s->frozen->elements});
    } else if (s->frozen != NULL) {
        btree_free(&s->frozen->elements);
    }
    free(s->frozen);
    s->frozen = NULL;
    if (s->data == NULL) {
        list_remove(&s->link);
        collection_free(s);
    }
}

void sm_collections_snapshot_end(struct cache_sm *m)
{
    struct collections_snapshot *snapshot = &m->collections.snapshot;
    if (snapshot->table != NULL && snapshot->table != m->collections.table) {
        release(m, (struct released_collections){.table = snapshot->table});
        snapshot->next = NULL;
    }
    while (snapshot->next != NULL) {
        finish_current(m);
    }
    snapshot->table = NULL;
}

static void write_head(struct buf *out, uint64_t id, const struct collection_image *image)
{
    size_t at = record_begin(out, REC_COLLECTION);
    buf_put_u64(out, id);
    buf_put_u8(out, (uint8_t)image->kind);
    buf_put_u64(out, image->secret);
    buf_put_u64(out, image->fields_expired_at);
    record_end(out, at);
}

static void write_elements(struct buf *out, const struct btree *elements, uint64_t *position)
{
    struct btree_cursor cursor;
    size_t at = record_begin(out, REC_ELEMENTS);
    btree_cursor_init(&cursor, elements);
    for (struct element e; *position < elements->count && out->len - at < RECORD_BYTES; ++*position) {
        btree_cursor_read(&cursor, *position, &e);
        uint8_t *room = buf_reserve(out, element_size(&e));
        out->len += (size_t)(element_pack(room, &e) - room);
    }
    record_end(out, at);
}

bool sm_collections_write(struct cache_sm *m, size_t max)
{
    struct collections_snapshot *snapshot = &m->collections.snapshot;
    while (snapshot->next != NULL && !snap_output_full(&m->snap_writer, max)) {
        struct stored_collection *s = snapshot->next;
        struct collection_image image =
            s->frozen != NULL
                ? *s->frozen
                : (struct collection_image){s->data->elements, s->data->secret, s->fields_expired_at, s->data->kind};
        if (snapshot->position == 0) {
            write_head(&m->snap_writer.out, s->id, &image);
        }
        write_elements(&m->snap_writer.out, &image.elements, &snapshot->position);
        if (snapshot->position == image.elements.count) {
            finish_current(m);
        }
    }
    return snapshot->next == NULL;
}

/* --- Restoring a snapshot. A key may come before its collection, which is then created empty. */

static struct stored_collection *find_or_add(struct cache_sm *m, uint64_t id, enum collection_kind kind)
{
    struct stored_collection *s = find(m->collections.table, id);
    if (s == NULL && id > 0 && id <= m->collections.last_id) {
        s = add(m->collections.table, id, indexed_new(kind, 0));
        m->collections.restore.incomplete++;
    }
    return s != NULL && s->data->kind == kind ? s : NULL;
}

bool sm_collection_value_restore(struct cache_sm *m, uint8_t type, slice_t value)
{
    enum collection_kind kind = type - CACHE_TYPE_LIST;
    if (!collection_is_handle(value)) {
        return packed_is_valid(kind, value);
    }
    const struct stored_collection *s = find_or_add(m, le64_get(value.ptr + 1), kind);
    return s != NULL && !s->has_key;
}

static bool load_head(struct cache_sm *m, struct reader *r)
{
    struct collections_restore *restore = &m->collections.restore;
    uint64_t id = reader_u64(r);
    uint8_t kind = reader_u8(r);
    bool in_order = restore->current == NULL || id > restore->current->id;
    struct stored_collection *s = r->ok && in_order && kind < COLLECTION_KINDS ? find_or_add(m, id, kind) : NULL;
    if (s == NULL) {
        return false;
    }
    s->data->secret = reader_u64(r);
    s->fields_expired_at = reader_u64(r);
    list_remove(&s->link);
    list_push_back(&m->collections.table->all, &s->link);
    restore->current = s;
    return reader_done(r);
}

static bool load_elements(struct cache_sm *m, struct reader *r)
{
    struct stored_collection *s = m->collections.restore.current;
    if (s == NULL || reader_left(r) == 0) {
        return false;
    }
    struct indexed *x = s->data;
    m->collections.restore.incomplete -= x->elements.count == 0;
    for (struct element e; reader_left(r) > 0;) {
        if (!element_read(r, &e) || !element_suits(x->kind, &e) || (x->kind != KIND_LIST && !indexed_put(x, &e))) {
            return false;
        }
        if (x->kind == KIND_LIST) {
            indexed_insert(x, x->elements.count, e.member);
        }
    }
    recount(m->collections.table, s);
    return true;
}

bool sm_collections_restore(struct cache_sm *m, uint8_t kind, struct reader *r)
{
    if (kind != REC_COLLECTIONS) {
        return kind == REC_COLLECTION ? load_head(m, r) : load_elements(m, r);
    }
    bool is_first = m->collections.last_id == 0;
    m->collections.last_id = reader_u64(r);
    m->collections.restore.expected_digest = reader_u64(r);
    return is_first && reader_done(r);
}

bool sm_collections_restored(const struct cache_sm *m)
{
    const struct cache_collections *all = &m->collections;
    return all->restore.incomplete == 0 && all->table->without_key == 0 &&
           all->table->digest == all->restore.expected_digest;
}

void sm_collections_check(const struct cache_sm *m)
{
    const struct collection_table *t = m->collections.table;
    uint64_t bytes = 0, last_id = 0;
    list_each (it, &t->all) {
        const struct stored_collection *s = CONTAINER_OF(it, struct stored_collection, link);
        syn_assert(s->id > last_id &&
                   (s->data != NULL ? s->has_key && s->data->elements.count > 0 : s->frozen != NULL));
        last_id = s->id;
        if (s->data != NULL) {
            indexed_check(s->data);
            bytes += COLLECTION_COST + s->data->bytes;
        }
    }
    syn_assert(bytes == t->bytes && t->without_key == 0);
}
