/* Writes a consistent snapshot of tables that keep changing, by copying records before they change
 * (snapshot_writer.h). */
#include "nodes/state_machine/snapshot_writer.h"

#include "nodes/state_machine/snapshot_records.h"
#include "utils/array.h"
#include "utils/assert.h"
#include "utils/heap.h"

#include <stdlib.h>

enum { VISITS_PER_WRITE = 4096 };

/* The copy of a record, made before its object changed. It waits until the writer reaches its place in the snapshot. */
struct snap_copy {
    struct snap_position position;
    size_t len;
    uint8_t record[];
};

bool snap_position_before(const struct snap_position *a, const struct snap_position *b)
{
    for (int i = 0; i < 2; i++) {
        if (a->at[i] != b->at[i]) {
            return a->at[i] < b->at[i];
        }
    }
    return a->at[2] < b->at[2];
}

void snap_begin(struct snap_writer *writer)
{
    syn_assert(!writer->active && writer->n_copies == 0 && writer->out.len == 0);
    writer->active = true;
    writer->generation++;
    writer->next = NULL;
}

void snap_abort(struct snap_writer *writer)
{
    for (size_t i = 0; i < writer->n_copies; i++) {
        free(writer->copies[i]);
    }
    free(writer->copies);
    writer->copies = NULL;
    writer->n_copies = writer->cap_copies = 0;
    writer->copied_bytes = 0;
    buf_fini(&writer->out);
    buf_fini(&writer->scratch);
    writer->out_at = 0;
    writer->active = false;
}

struct buf *snap_scratch(struct snap_writer *writer)
{
    buf_clear(&writer->scratch);
    return &writer->scratch;
}

static bool copy_before(const void *a, const void *b)
{
    return snap_position_before(&(*(struct snap_copy *const *)a)->position, &(*(struct snap_copy *const *)b)->position);
}

static const struct heap_type COPY_HEAP = {sizeof(struct snap_copy *), copy_before, NULL};

void snap_defer_scratch(struct snap_writer *writer, struct snap_position position)
{
    struct snap_copy *x = xmalloc(sizeof *x + writer->scratch.len);
    syn_assert(writer->scratch.len > 0);
    x->position = position;
    x->len = writer->scratch.len;
    writer->copied_bytes += x->len;
    memcpy(x->record, writer->scratch.ptr, x->len);
    *array_push(writer->copies, writer->n_copies, writer->cap_copies) = x;
    heap_fix(&COPY_HEAP, writer->copies, writer->n_copies, writer->n_copies - 1);
}

bool snap_advance_to(struct snap_writer *writer, struct snap_position position, size_t max)
{
    while (writer->n_copies > 0 && snap_position_before(&writer->copies[0]->position, &position)) {
        if (snap_output_full(writer, max)) {
            return false;
        }
        struct snap_copy *x = writer->copies[0];
        heap_remove(&COPY_HEAP, writer->copies, &writer->n_copies, 0);
        buf_append(&writer->out, x->record, x->len);
        writer->copied_bytes -= x->len;
        free(x);
    }
    return true;
}

void snap_add(struct snap_writer *writer, struct list *table, struct snap_item *x)
{
    x->order = ++writer->last_order;
    x->generation = writer->generation;
    list_push_back(table, &x->link);
}

static void save(const struct snap_table *t, struct snap_item *x, struct buf *out)
{
    size_t body = record_begin(out, t->kind);
    t->save(x, out);
    record_end(out, body);
}

void snap_copy_at(struct snap_writer *writer, const struct snap_table *t, struct snap_item *x,
                  struct snap_position position)
{
    x->generation = MUTANT("SNAPSHOT_COPY") ? x->generation : writer->generation;
    if (!MUTANT("SNAPSHOT_COPY")) {
        save(t, x, snap_scratch(writer));
        snap_defer_scratch(writer, position);
    }
}

void snap_remove(struct snap_writer *writer, const struct snap_table *t, struct snap_item *x)
{
    snap_touch(writer, t, x);
    if (writer->next == &x->link) {
        writer->next = x->link.next;
    }
    list_remove(&x->link);
}

bool snap_write_at(struct snap_writer *writer, const struct snap_table *t, struct snap_item *x,
                   struct snap_position position, size_t max)
{
    if (x->generation != writer->generation) {
        if (!snap_advance_to(writer, position, max)) {
            return false;
        }
        x->generation = writer->generation;
        save(t, x, &writer->out);
    }
    return true;
}

bool snap_write(struct snap_writer *writer, const struct snap_table *t, const struct list *table, size_t max)
{
    syn_assert(writer->active);
    writer->next = writer->next != NULL ? writer->next : table->next;
    for (int i = 0; writer->next != table; i++) {
        struct snap_item *x = CONTAINER_OF(writer->next, struct snap_item, link);
        if (i == VISITS_PER_WRITE || snap_output_full(writer, max) ||
            !snap_write_at(writer, t, x, snap_position_of(t, x), max)) {
            return false;
        }
        writer->next = writer->next->next;
    }
    if (!snap_advance_to(writer, (struct snap_position){{(uint64_t)(t->rank + 1) << 56, 0, 0}}, max)) {
        return false;
    }
    writer->next = NULL;
    return true;
}

void snap_end(struct snap_writer *writer)
{
    syn_assert(writer->active && writer->n_copies == 0);
    writer->active = false;
}

bool snap_drain(struct snap_writer *writer, size_t max, struct buf *out)
{
    size_t left = writer->out.len - writer->out_at, n = left < max ? left : max;
    buf_append(out, writer->out.ptr + writer->out_at, n);
    writer->out_at += n;
    if (n < left) {
        /* Drained bytes are dropped once they are half of the buffer. Otherwise it would grow to the size of the
         * snapshot. */
        if (writer->out_at >= left - n) {
            buf_consume(&writer->out, writer->out_at);
            writer->out_at = 0;
        }
        return false;
    }
    buf_clear(&writer->out);
    writer->out_at = 0;
    if (!writer->active) {
        snap_abort(writer); /* The snapshot is complete, so this only frees the buffers. */
    }
    return !writer->active;
}
