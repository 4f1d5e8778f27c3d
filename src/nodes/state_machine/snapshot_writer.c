/* Writes a consistent snapshot of tables that keep changing, by copying records before they change
 * (snapshot_writer.h). */
#include "nodes/state_machine/snapshot_writer.h"

#include "nodes/state_machine/snapshot_records.h"
#include "utils/array.h"
#include "utils/assert.h"

#include <stdlib.h>

enum { VISITS_PER_WRITE = 4096 };

/* An encoded record that waits until the writer reaches its position. */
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

void snap_begin(struct snap_writer *c, uint64_t skipped_tables)
{
    syn_assert(!c->active && c->n_copies == 0 && c->out.len == 0);
    c->active = true;
    c->generation++;
    c->skipped_tables = skipped_tables;
    c->next = NULL;
}

void snap_abort(struct snap_writer *c)
{
    for (size_t i = 0; i < c->n_copies; i++) {
        free(c->copies[i]);
    }
    free(c->copies);
    c->copies = NULL;
    c->n_copies = c->cap_copies = 0;
    c->copied_bytes = 0;
    buf_fini(&c->out);
    buf_fini(&c->scratch);
    c->out_at = 0;
    c->active = false;
}

struct buf *snap_scratch(struct snap_writer *c)
{
    buf_clear(&c->scratch);
    return &c->scratch;
}

void snap_defer_scratch(struct snap_writer *c, struct snap_position position)
{
    array_reserve(c->copies, c->cap_copies, c->n_copies + 1);
    struct snap_copy *x = xmalloc(sizeof *x + c->scratch.len);
    syn_assert(c->scratch.len > 0);
    x->position = position;
    x->len = c->scratch.len;
    c->copied_bytes += x->len;
    memcpy(x->record, c->scratch.ptr, x->len);
    size_t at = c->n_copies++;
    for (; at > 0 && snap_position_before(&position, &c->copies[(at - 1) / 2]->position); at = (at - 1) / 2) {
        c->copies[at] = c->copies[(at - 1) / 2];
    }
    c->copies[at] = x;
}

/* Removes the copy with the lowest position from the heap, and returns it. The caller frees it. */
static struct snap_copy *pop_first(struct snap_writer *c)
{
    struct snap_copy *first = c->copies[0], *last = c->copies[--c->n_copies];
    size_t at = 0;
    for (size_t child = 1; child < c->n_copies; child = 2 * at + 1) {
        child += child + 1 < c->n_copies &&
                 snap_position_before(&c->copies[child + 1]->position, &c->copies[child]->position);
        if (!snap_position_before(&c->copies[child]->position, &last->position)) {
            break;
        }
        c->copies[at] = c->copies[child];
        at = child;
    }
    c->copies[at] = last;
    return first;
}

bool snap_advance_to(struct snap_writer *c, struct snap_position position, size_t max)
{
    while (c->n_copies > 0 && snap_position_before(&c->copies[0]->position, &position)) {
        if (snap_output_full(c, max)) {
            return false;
        }
        struct snap_copy *x = pop_first(c);
        buf_append(&c->out, x->record, x->len);
        c->copied_bytes -= x->len;
        free(x);
    }
    return true;
}

void snap_add(struct snap_writer *c, struct list *table, struct snap_item *x)
{
    x->order = ++c->last_order;
    x->generation = c->generation;
    list_push_back(table, &x->link);
}

static void save(const struct snap_table *t, struct snap_item *x, struct buf *out)
{
    size_t body = record_begin(out, t->kind);
    t->save(x, out);
    record_end(out, body);
}

void snap_copy_at(struct snap_writer *c, const struct snap_table *t, struct snap_item *x, struct snap_position position)
{
    x->generation = MUTANT("SNAPSHOT_COPY") ? x->generation : c->generation;
    if ((c->skipped_tables >> t->rank & 1) == 0 && !MUTANT("SNAPSHOT_COPY")) {
        save(t, x, snap_scratch(c));
        snap_defer_scratch(c, position);
    }
}

void snap_remove(struct snap_writer *c, const struct snap_table *t, struct snap_item *x)
{
    snap_touch(c, t, x);
    if (c->next == &x->link) {
        c->next = x->link.next;
    }
    list_remove(&x->link);
}

bool snap_write_at(struct snap_writer *c, const struct snap_table *t, struct snap_item *x,
                   struct snap_position position, size_t max)
{
    if (x->generation != c->generation) {
        if (!snap_advance_to(c, position, max)) {
            return false;
        }
        x->generation = c->generation;
        save(t, x, &c->out);
    }
    return true;
}

bool snap_write(struct snap_writer *c, const struct snap_table *t, const struct list *table, size_t max)
{
    syn_assert(c->active);
    if (c->skipped_tables >> t->rank & 1) {
        return true;
    }
    c->next = c->next != NULL ? c->next : table->next;
    for (int i = 0; c->next != table; i++) {
        struct snap_item *x = CONTAINER_OF(c->next, struct snap_item, link);
        if (i == VISITS_PER_WRITE || snap_output_full(c, max) || !snap_write_at(c, t, x, snap_position_of(t, x), max)) {
            return false;
        }
        c->next = c->next->next;
    }
    if (!snap_advance_to(c, (struct snap_position){{(uint64_t)(t->rank + 1) << 56, 0, 0}}, max)) {
        return false;
    }
    c->next = NULL;
    return true;
}

void snap_end(struct snap_writer *c)
{
    syn_assert(c->active && c->n_copies == 0);
    c->active = false;
}

bool snap_drain(struct snap_writer *c, size_t max, struct buf *out)
{
    size_t left = c->out.len - c->out_at, n = left < max ? left : max;
    buf_append(out, c->out.ptr + c->out_at, n);
    c->out_at += n;
    if (n < left) {
        /* Drained bytes are dropped once they are half of the buffer. Otherwise it would grow to the size of the
         * snapshot. */
        if (c->out_at >= left - n) {
            buf_consume(&c->out, c->out_at);
            c->out_at = 0;
        }
        return false;
    }
    buf_clear(&c->out);
    c->out_at = 0;
    if (!c->active) {
        snap_abort(c); /* The snapshot is complete, so this only frees the buffers. */
    }
    return !c->active;
}
