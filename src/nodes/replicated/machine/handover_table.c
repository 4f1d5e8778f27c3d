/* Implements the replicated table of handovers (handover_table.h). */
#include "nodes/replicated/machine/handover_table.h"

#include "utils/alloc.h"
#include "utils/database.h"
#include "utils/version_limits.h"

#include <stdlib.h>

enum {
    HANDOVERS_MAX = 65536,
    /* No reply of cluster version 8 has this size, so its leases are never extended. */
    DELIVERY_BYTES_PER_SECOND = 4 * 1024 * 1024,
};

static size_t handover_bytes(const struct handover *h)
{
    return h->key.len + h->other_key.len + h->reply.len + h->elements.len;
}

static void save_handover(const struct snap_item *item, struct buf *out)
{
    const struct handover *h = CONTAINER_OF(item, struct handover, item);
    request_id_put(out, h->id);
    buf_put_u64(out, h->index);
    buf_put_u64(out, h->due_ms);
    buf_put_u8(out, h->flags);
    buf_put_u64(out, h->expire_ms);
    buf_put_bytes(out, h->key);
    buf_put_bytes(out, h->other_key);
    buf_put_bytes(out, h->reply);
    buf_put_bytes(out, h->elements);
}

void handover_table_init(struct handover_table *t, struct snap_writer *writer, uint8_t rank)
{
    *t = (struct handover_table){.writer = writer, .snap_table = {rank, HANDOVER_RECORD_KIND, save_handover}};
    map_init(&t->by_id);
    list_init(&t->all);
}

void handover_table_fini(struct handover_table *t)
{
    handover_table_flush(t, DATABASES);
    map_fini(&t->by_id);
}

static bool has_id(const struct map_node *node, const void *key)
{
    const struct request_id *id = key, *other = &CONTAINER_OF(node, struct handover, by_id)->id;
    return id->origin == other->origin && id->seq == other->seq;
}

struct handover *handover_table_find(const struct handover_table *t, struct request_id id)
{
    struct map_node *node = map_find((struct map *)&t->by_id, request_id_hash(id), &id, has_id);
    return node != NULL ? CONTAINER_OF(node, struct handover, by_id) : NULL;
}

bool handover_table_is_full(const struct handover_table *t, uint64_t max_bytes)
{
    return t->by_id.count >= HANDOVERS_MAX || t->bytes >= max_bytes;
}

uint64_t handover_lease_ms(size_t reply_bytes)
{
    return HANDOVER_LEASE_MS + reply_bytes / DELIVERY_BYTES_PER_SECOND * 1000;
}

void handover_table_add(struct handover_table *t, const struct handover *h)
{
    struct handover *copy = xmalloc(sizeof *copy + handover_bytes(h));
    *copy = *h;
    slice_t *parts[] = {&copy->key, &copy->other_key, &copy->reply, &copy->elements};
    uint8_t *at = copy->bytes;
    for (size_t i = 0; i < sizeof parts / sizeof parts[0]; i++) {
        if (parts[i]->len > 0) {
            memcpy(at, parts[i]->ptr, parts[i]->len);
        }
        parts[i]->ptr = at;
        at += parts[i]->len;
    }
    t->bytes += handover_bytes(h);
    map_insert(&t->by_id, &copy->by_id, request_id_hash(h->id));
    snap_add(t->writer, &t->all, &copy->item);
}

void handover_table_renew(struct handover_table *t, struct handover *h, uint64_t due_ms)
{
    snap_remove(t->writer, &t->snap_table, &h->item);
    h->due_ms = due_ms;
    snap_add(t->writer, &t->all, &h->item);
}

void handover_table_remove(struct handover_table *t, struct handover *take_h)
{
    snap_remove(t->writer, &t->snap_table, &take_h->item);
    map_remove(&t->by_id, &take_h->by_id);
    t->bytes -= handover_bytes(take_h);
    free(take_h);
}

bool handover_table_flush(struct handover_table *t, uint32_t database)
{
    size_t before = t->by_id.count;
    list_each_safe (it, &t->all) {
        struct handover *h = CONTAINER_OF(it, struct handover, item.link);
        if (database == DATABASES || database_of(h->key) == database) {
            handover_table_remove(t, h);
        }
    }
    return t->by_id.count < before;
}

bool handover_table_write(struct handover_table *t, size_t max)
{
    return snap_write(t->writer, &t->snap_table, &t->all, max);
}

bool handover_table_restore(struct handover_table *t, slice_t body)
{
    struct reader r = reader_of(body);
    struct handover h = {0};
    h.id = request_id_read(&r);
    h.index = reader_u64(&r);
    h.due_ms = reader_u64(&r);
    h.flags = reader_u8(&r);
    h.expire_ms = reader_u64(&r);
    h.key = reader_bytes(&r);
    h.other_key = reader_bytes(&r);
    h.reply = reader_bytes(&r);
    h.elements = reader_bytes(&r);
    struct reader elements = reader_of(h.elements);
    do {
        reader_u64(&elements);
        reader_bytes(&elements);
    } while (elements.ok && reader_left(&elements) > 0);
    if (!reader_done(&r) || !elements.ok || handover_table_find(t, h.id) != NULL) {
        return false;
    }
    handover_table_add(t, &h);
    return true;
}

uint64_t handover_table_hash(const struct handover_table *t)
{
    uint64_t hash = 0;
    struct buf record = {0};
    list_each (it, (struct list *)&t->all) {
        buf_clear(&record);
        save_handover(CONTAINER_OF(it, struct snap_item, link), &record);
        hash = hash_bytes(hash, buf_slice(&record));
    }
    buf_fini(&record);
    return hash;
}
