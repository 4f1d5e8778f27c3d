/* Implements the replicated table of uploads (upload_table.h). */
#include "nodes/replicated/machine/upload_table.h"

#include "utils/alloc.h"
#include "utils/mutant.h"

#include <stdlib.h>

enum { ABANDONED_MS = 60 * 1000 };

void upload_part_put(struct buf *out, const struct upload_part *part)
{
    buf_put_u64(out, part->number);
    buf_put_u64(out, part->offset);
    buf_put_bytes(out, part->bytes);
}

bool upload_part_decode(slice_t body, struct upload_part *part)
{
    struct reader r = reader_of(body);
    part->number = reader_u64(&r);
    part->offset = reader_u64(&r);
    part->bytes = reader_bytes(&r);
    return reader_done(&r) && part->offset <= UPLOAD_BYTES_MAX;
}

static struct upload *upload_of(const struct list *link)
{
    return CONTAINER_OF(link, struct upload, item.link);
}

static void save_upload(const struct snap_item *item, struct buf *out)
{
    const struct upload *u = upload_of(&item->link);
    buf_put_u64(out, u->owner);
    request_id_put(out, u->id);
    buf_put_u64(out, u->due_ms);
    buf_put_bytes(out, buf_slice(&u->bytes));
}

void upload_table_init(struct upload_table *t, struct snap_writer *writer, uint8_t rank)
{
    *t = (struct upload_table){.writer = writer, .snap_table = {rank, UPLOAD_RECORD_KIND, save_upload}};
    list_init(&t->all);
}

void upload_table_fini(struct upload_table *t)
{
    upload_table_expire(t, UINT64_MAX);
}

struct upload *upload_table_find(const struct upload_table *t, struct request_id id)
{
    list_each (it, &t->all) {
        if (upload_of(it)->id.origin == id.origin && upload_of(it)->id.seq == id.seq) {
            return upload_of(it);
        }
    }
    return NULL;
}

void upload_table_remove(struct upload_table *t, struct upload *take_u)
{
    snap_remove(t->writer, &t->snap_table, &take_u->item);
    t->bytes -= take_u->bytes.len;
    buf_fini(&take_u->bytes);
    free(take_u);
}

/* Replaces the owner's upload with an empty one. Returns NULL for a late copy of an earlier upload's first part. */
static struct upload *begin_upload(struct upload_table *t, uint64_t owner, struct request_id id)
{
    list_each_safe (it, &t->all) {
        struct upload *old = upload_of(it);
        if (old->id.origin == id.origin && old->id.seq >= id.seq) {
            return NULL;
        }
        if (old->owner == owner) {
            upload_table_remove(t, old);
        }
    }
    struct upload *u = xmalloc(sizeof *u);
    *u = (struct upload){.owner = owner, .id = id};
    snap_add(t->writer, &t->all, &u->item);
    return u;
}

static void append(struct upload_table *t, struct upload *u, slice_t bytes, uint64_t due_ms)
{
    snap_touch(t->writer, &t->snap_table, &u->item);
    buf_append_slice(&u->bytes, bytes);
    t->bytes += bytes.len;
    u->due_ms = due_ms;
}

uint64_t upload_table_add(struct upload_table *t, uint64_t owner, uint64_t origin, const struct upload_part *part,
                          uint64_t now_ms)
{
    struct request_id id = {origin, part->number};
    struct upload *u = upload_table_find(t, id);
    if (part->bytes.len == 0) {
        if (u != NULL) {
            upload_table_remove(t, u);
        }
        return 0;
    }
    u = u == NULL && part->offset == 0 ? begin_upload(t, owner, id) : u;
    if (u != NULL && (part->offset == u->bytes.len || (MUTANT("UPLOAD_GAP") && part->offset > u->bytes.len))) {
        append(t, u, part->bytes, now_ms + ABANDONED_MS);
    }
    return u != NULL ? u->bytes.len : 0;
}

void upload_table_expire(struct upload_table *t, uint64_t now_ms)
{
    list_each_safe (it, &t->all) {
        if (upload_of(it)->due_ms <= now_ms) {
            upload_table_remove(t, upload_of(it));
        }
    }
}

bool upload_table_write(struct upload_table *t, size_t max)
{
    return snap_write(t->writer, &t->snap_table, &t->all, max);
}

bool upload_table_restore(struct upload_table *t, slice_t body)
{
    struct reader r = reader_of(body);
    uint64_t owner = reader_u64(&r);
    struct request_id id = request_id_read(&r);
    uint64_t due_ms = reader_u64(&r);
    slice_t bytes = reader_bytes(&r);
    struct upload *u = reader_done(&r) ? begin_upload(t, owner, id) : NULL;
    if (u != NULL) {
        append(t, u, bytes, due_ms);
    }
    return u != NULL;
}

uint64_t upload_table_hash(const struct upload_table *t)
{
    uint64_t hash = 0;
    list_each (it, &t->all) {
        const struct upload *u = upload_of(it);
        hash = hash_bytes(hash_u64(hash ^ u->owner) ^ request_id_hash(u->id) ^ u->due_ms, buf_slice(&u->bytes));
    }
    return hash;
}
