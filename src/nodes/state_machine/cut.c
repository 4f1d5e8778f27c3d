/* Consistent snapshots of tables that go on changing (cut.h). */
#include "nodes/state_machine/cut.h"

#include "nodes/state_machine/records.h"
#include "utils/array.h"
#include "utils/assert.h"

#include <stdlib.h>

enum { LOOKS_PER_WRITE = 4096 };

struct cut_copy {
    struct cut_place place;
    size_t len;
    uint8_t record[];
};

bool cut_before(const struct cut_place *a, const struct cut_place *b)
{
    for (int i = 0; i < 2; i++) {
        if (a->at[i] != b->at[i]) {
            return a->at[i] < b->at[i];
        }
    }
    return a->at[2] < b->at[2];
}

void cut_begin(struct cut *c, uint64_t left_out)
{
    syn_assert(!c->active && c->n_copies == 0 && c->out.len == 0);
    c->active = true;
    c->number++;
    c->left_out = left_out;
    c->next = NULL;
}

void cut_abort(struct cut *c)
{
    for (size_t i = 0; i < c->n_copies; i++) {
        free(c->copies[i]);
    }
    free(c->copies);
    c->copies = NULL;
    c->n_copies = c->cap_copies = 0;
    c->copied = 0;
    buf_fini(&c->out);
    buf_fini(&c->scratch);
    c->out_at = 0;
    c->active = false;
}

struct buf *cut_scratch(struct cut *c)
{
    buf_clear(&c->scratch);
    return &c->scratch;
}

void cut_keep(struct cut *c, struct cut_place place)
{
    array_reserve(c->copies, c->cap_copies, c->n_copies + 1);
    struct cut_copy *x = xmalloc(sizeof *x + c->scratch.len);
    syn_assert(c->scratch.len > 0);
    x->place = place;
    x->len = c->scratch.len;
    c->copied += x->len;
    memcpy(x->record, c->scratch.ptr, x->len);
    size_t at = c->n_copies++;
    for (; at > 0 && cut_before(&place, &c->copies[(at - 1) / 2]->place); at = (at - 1) / 2) {
        c->copies[at] = c->copies[(at - 1) / 2];
    }
    c->copies[at] = x;
}

static struct cut_copy *take_first(struct cut *c)
{
    struct cut_copy *first = c->copies[0], *last = c->copies[--c->n_copies];
    size_t at = 0;
    for (size_t child = 1; child < c->n_copies; child = 2 * at + 1) {
        child += child + 1 < c->n_copies && cut_before(&c->copies[child + 1]->place, &c->copies[child]->place);
        if (!cut_before(&c->copies[child]->place, &last->place)) {
            break;
        }
        c->copies[at] = c->copies[child];
        at = child;
    }
    c->copies[at] = last;
    return first;
}

bool cut_reach(struct cut *c, struct cut_place place, size_t max)
{
    while (c->n_copies > 0 && cut_before(&c->copies[0]->place, &place)) {
        if (cut_waits(c, max)) {
            return false;
        }
        struct cut_copy *x = take_first(c);
        buf_append(&c->out, x->record, x->len);
        c->copied -= x->len;
        free(x);
    }
    return true;
}

void cut_add(struct cut *c, struct list *table, struct cut_item *x)
{
    x->order = ++c->orders;
    x->saved = c->number;
    list_push_back(table, &x->link);
}

static void save(const struct cut_table *t, struct cut_item *x, struct buf *out)
{
    size_t body = record_begin(out, t->kind);
    t->save(x, out);
    record_end(out, body);
}

void cut_copy_at(struct cut *c, const struct cut_table *t, struct cut_item *x, struct cut_place place)
{
    x->saved = MUTANT("SNAPSHOT_COPY") ? x->saved : c->number;
    if ((c->left_out >> t->place & 1) == 0 && !MUTANT("SNAPSHOT_COPY")) {
        save(t, x, cut_scratch(c));
        cut_keep(c, place);
    }
}

void cut_leave(struct cut *c, const struct cut_table *t, struct cut_item *x)
{
    cut_touch(c, t, x);
    if (c->next == &x->link) {
        c->next = x->link.next;
    }
    list_remove(&x->link);
}

bool cut_write_at(struct cut *c, const struct cut_table *t, struct cut_item *x, struct cut_place place, size_t max)
{
    if (x->saved != c->number) {
        if (!cut_reach(c, place, max)) {
            return false;
        }
        x->saved = c->number;
        save(t, x, &c->out);
    }
    return true;
}

bool cut_write(struct cut *c, const struct cut_table *t, const struct list *table, size_t max)
{
    syn_assert(c->active);
    if (c->left_out >> t->place & 1) {
        return true;
    }
    c->next = c->next != NULL ? c->next : table->next;
    for (int i = 0; c->next != table; i++) {
        struct cut_item *x = CONTAINER_OF(c->next, struct cut_item, link);
        if (i == LOOKS_PER_WRITE || cut_waits(c, max) || !cut_write_at(c, t, x, cut_place_of(t, x), max)) {
            return false;
        }
        c->next = c->next->next;
    }
    if (!cut_reach(c, (struct cut_place){{(uint64_t)(t->place + 1) << 56, 0, 0}}, max)) {
        return false;
    }
    c->next = NULL;
    return true;
}

void cut_end(struct cut *c)
{
    syn_assert(c->active && c->n_copies == 0);
    c->active = false;
}

bool cut_take(struct cut *c, size_t max, struct buf *out)
{
    size_t left = c->out.len - c->out_at, n = left < max ? left : max;
    buf_append(out, c->out.ptr + c->out_at, n);
    c->out_at += n;
    if (n < left) {
        if (c->out_at >= left - n) { /* else `out` would hold all that was ever written */
            buf_consume(&c->out, c->out_at);
            c->out_at = 0;
        }
        return false;
    }
    buf_clear(&c->out);
    c->out_at = 0;
    if (!c->active) {
        cut_abort(c); /* frees what it held */
    }
    return !c->active;
}
