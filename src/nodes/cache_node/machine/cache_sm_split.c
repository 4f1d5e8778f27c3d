/* Moves keys between stores (cache_sm_split.h). Each key is freed as soon as it has been copied, so that a split takes
 * one pass and little extra memory, however many children there are. */
#include "nodes/cache_node/machine/cache_sm_split.h"

#include "nodes/cache_node/machine/cache_large_internal.h"

#include <stdlib.h>

static bool load_inherited(void *arg, uint8_t kind, slice_t body)
{
    struct cache_sm *to = arg;
    struct reader r = reader_of(body);
    return kind == REC_FLOORS ? sm_floors_restore(to, &r)
                              : dedup_restore(&to->dedup, kind - REC_ORIGIN, body, to->now_ms);
}

bool cache_sm_inherit(struct cache_sm *to, struct cache_sm *from)
{
    to->index = from->index;
    to->now_ms = from->now_ms;
    to->bound = from->bound;
    to->script_account = from->script_account;
    graves_clear(&to->graves, from->index);
    if (from->order != from->opt.hash_key) {
        sm_set_order(to, from->order);
    }
    snap_begin(&from->snap_writer);
    sm_floors_save(from);
    for (unsigned table = 0; table < DEDUP_TABLES;) {
        table += dedup_write(&from->dedup, table, SIZE_MAX);
    }
    bool ok = record_reader_feed(&to->restore.in, buf_slice(&from->snap_writer.out), load_inherited, to);
    snap_abort(&from->snap_writer);
    return ok;
}

struct key_move {
    struct cache_sm *from;
    key_destination_fn destination;
    void *arg;
    struct buf reference;
};

/* Copies a large value unless `to` has it from another key, and returns its new reference. Readers find a value through
 * the group in its number, so that changes. */
static slice_t move_large(struct key_move *move, struct cache_sm *to, slice_t value)
{
    struct cache_large *large = cache_sm_editable_large(move->from, value);
    struct cache_large_ref ref = large->id;
    ref.number = (ref.number << 16 >> 16) | (uint64_t)to->opt.group << 48;
    if (sm_large_find(to, &ref) == NULL) {
        struct cache_large *copy = sm_large_new(to, &ref, REFERENCED);
        for (const struct stored_part *p = large->parts; p < large->parts + large->n; p++) {
            memcpy(sm_large_add(to, copy, p->at, p->part->len), p->part->bytes, p->part->len);
        }
    }
    for (large->keys--; large->keys == 0 && large->n > 0;) {
        free(large->parts[--large->n].part);
    }
    buf_clear(&move->reference);
    cache_put_large_ref(&move->reference, &ref);
    return buf_slice(&move->reference);
}

static void move_key(void *arg, struct cell *take_c)
{
    struct key_move *move = arg;
    struct cache_sm *to = move->destination(move->arg, cell_key(take_c));
    struct cache_item item = cell_item(take_c);
    uint8_t handle[COLLECTION_HANDLE_BYTES];
    if (to == NULL) {
        cell_free(take_c);
        return;
    }
    if (item.large) {
        item.value = move_large(move, to, item.value);
    } else if (sm_collection_bytes(move->from, take_c) > 0) {
        struct container box;
        cache_sm_open_collection(move->from, item.type - CACHE_TYPE_LIST, item.value, &box);
        cache_sm_add_collection(to, indexed_copy(box.indexed), handle); /* The copy shares the elements. */
        item.value = slice_of(handle, sizeof handle);
    }
    struct cell *copy = sm_put_restored(to, cell_key(take_c), &item, take_c->version, take_c->detached);
    if (take_c->key_bits & CELL_FILLED) {
        sm_mark_filled(to, copy);
    }
    cell_free(take_c);
}

void cache_sm_move_keys(struct cache_sm *from, key_destination_fn destination, void *arg)
{
    struct key_move move = {.from = from, .destination = destination, .arg = arg};
    for (uint32_t i = 0; i < DATABASES; i++) {
        table_drain(from->tables.of[i], move_key, &move);
    }
    buf_fini(&move.reference);
}
