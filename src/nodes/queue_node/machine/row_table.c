/* Implements row_table.h. No block is empty. */
#include "nodes/queue_node/machine/row_table.h"

#include "utils/array.h"
#include "utils/assert.h"

#include <stdlib.h>
#include <string.h>

enum { BLOCK_ROWS = 64, SPARE_ROWS_MAX = 16 };

struct row_block {
    struct snap_item item;
    const struct row_table *table;
    uint32_t n, cap;
    uint8_t *rows; /* owned */
};

/* A row's place, which may also be the end of a block. */
struct place {
    uint32_t block, row;
};

static void *row_at(const struct row_block *b, uint32_t i)
{
    return b->rows + (size_t)i * b->table->row_bytes;
}

static uint64_t key_at(const struct row_block *b, uint32_t i)
{
    return *(const uint64_t *)row_at(b, i);
}

/* Returns the place after all rows with at most this key. It is at the start of a block only if there are none. The
 * table must not be empty. */
static struct place place_after(const struct row_table *t, uint64_t key)
{
    uint32_t high = t->n_blocks, low = key_at(t->blocks[high - 1], 0) <= key ? high - 1 : 0;
    while (high - low > 1) {
        uint32_t middle = low + (high - low) / 2;
        *(key_at(t->blocks[middle], 0) <= key ? &low : &high) = middle;
    }
    const struct row_block *b = t->blocks[low];
    struct place at = {low, key_at(b, b->n - 1) <= key ? b->n : 0};
    for (high = b->n; at.row < high;) {
        uint32_t middle = at.row + (high - at.row) / 2;
        if (key_at(b, middle) <= key) {
            at.row = middle + 1;
        } else {
            high = middle;
        }
    }
    return at;
}

const void *rows_up_to(const struct row_table *t, uint64_t key)
{
    struct place at = t->count > 0 ? place_after(t, key) : (struct place){0};
    return at.row > 0 ? row_at(t->blocks[at.block], at.row - 1) : NULL;
}

const void *rows_find(const struct row_table *t, uint64_t key)
{
    const uint64_t *row = rows_up_to(t, key);
    return row != NULL && *row == key ? row : NULL;
}

const void *rows_from(const struct row_table *t, uint64_t key)
{
    if (t->count == 0) {
        return NULL;
    }
    struct place at = key > 0 ? place_after(t, key - 1) : (struct place){0};
    if (at.row < t->blocks[at.block]->n) {
        return row_at(t->blocks[at.block], at.row);
    }
    return at.block + 1 < t->n_blocks ? row_at(t->blocks[at.block + 1], 0) : NULL;
}

uint64_t rows_count(const struct row_table *t, uint64_t from, uint64_t to)
{
    if (t->count == 0 || from > to) {
        return 0;
    }
    struct place first = from > 0 ? place_after(t, from - 1) : (struct place){0}, end = place_after(t, to);
    uint64_t count = end.row;
    for (uint32_t i = first.block; i < end.block; i++) {
        count += t->blocks[i]->n;
    }
    return count - first.row;
}

/* --- Blocks */

static struct row_block *touch(const struct row_table *t, uint32_t index)
{
    if (t->store != NULL) {
        snap_touch(t->store->writer, &t->store->snap, &t->blocks[index]->item);
    }
    return t->blocks[index];
}

/* Sets the number of a block's rows, and keeps its spare memory small. */
static void resize(struct row_block *b, uint32_t n)
{
    if (n > b->cap || b->cap - n > SPARE_ROWS_MAX) {
        uint32_t spare = n != b->n + 1 ? 0 : b->n < SPARE_ROWS_MAX ? b->n : SPARE_ROWS_MAX;
        b->cap = n + spare < BLOCK_ROWS ? n + spare : BLOCK_ROWS;
        b->rows = xreallocarray(b->rows, b->cap, b->table->row_bytes);
    }
    b->n = n;
}

static struct row_block *insert_block(struct row_table *t, uint32_t index)
{
    struct row_block *b = xcalloc(1, sizeof *b);
    b->table = t;
    (void)array_push(t->blocks, t->n_blocks, t->cap_blocks);
    memmove(t->blocks + index + 1, t->blocks + index, (t->n_blocks - 1 - index) * sizeof(struct row_block *));
    if (t->store != NULL) {
        snap_add(t->store->writer, &t->store->blocks, &b->item);
    }
    return t->blocks[index] = b;
}

static void remove_block(struct row_table *t, uint32_t index)
{
    struct row_block *b = t->blocks[index];
    if (t->store != NULL) {
        snap_remove(t->store->writer, &t->store->snap, &b->item);
    }
    free(b->rows);
    free(b);
    memmove(t->blocks + index, t->blocks + index + 1, (--t->n_blocks - index) * sizeof(struct row_block *));
}

/* Appends copies of the rows of `from`, beginning with `first`. */
static void append_rows(struct row_block *to, const struct row_block *from, uint32_t first)
{
    uint32_t at = to->n;
    resize(to, at + from->n - first);
    memcpy(row_at(to, at), row_at(from, first), (size_t)(from->n - first) * to->table->row_bytes);
}

void rows_clear(struct row_table *t)
{
    while (t->n_blocks > 0) {
        remove_block(t, t->n_blocks - 1);
    }
    free(t->blocks);
    t->blocks = NULL;
    t->count = t->cap_blocks = 0;
}

/* --- Changes */

/* Makes room in a full block, and returns where the new row goes then. Keys mostly rise, so the last block is split at
 * the new row if that leaves it fuller. */
static struct place split(struct row_table *t, struct place at)
{
    struct row_block *left = t->blocks[at.block];
    uint32_t kept = at.block + 1 == t->n_blocks && at.row > BLOCK_ROWS / 2 ? at.row : BLOCK_ROWS / 2;
    struct row_block *right = insert_block(t, at.block + 1);
    if (kept < BLOCK_ROWS) {
        append_rows(right, left, kept);
        resize(touch(t, at.block), kept);
    }
    return at.row > kept || kept == BLOCK_ROWS ? (struct place){at.block + 1, at.row - kept} : at;
}

void rows_add(struct row_table *t, const void *row)
{
    struct place at = {0};
    if (t->count == 0) {
        insert_block(t, 0);
    } else {
        at = place_after(t, *(const uint64_t *)row);
        syn_assert(at.row == 0 || key_at(t->blocks[at.block], at.row - 1) != *(const uint64_t *)row);
        at = t->blocks[at.block]->n == BLOCK_ROWS ? split(t, at) : at;
    }
    struct row_block *b = touch(t, at.block);
    resize(b, b->n + 1);
    memmove(row_at(b, at.row + 1), row_at(b, at.row), (size_t)(b->n - 1 - at.row) * t->row_bytes);
    memcpy(row_at(b, at.row), row, t->row_bytes);
    t->count++;
}

void *rows_change(struct row_table *t, uint64_t key)
{
    struct place at = place_after(t, key);
    syn_assert(at.row > 0 && key_at(t->blocks[at.block], at.row - 1) == key);
    return row_at(touch(t, at.block), at.row - 1);
}

/* Joins a block and the next one if both are sparse. Returns true if it did. */
static bool join(struct row_table *t, uint32_t index)
{
    if (index + 1 >= t->n_blocks || t->blocks[index]->n + t->blocks[index + 1]->n > BLOCK_ROWS / 2) {
        return false;
    }
    append_rows(touch(t, index), t->blocks[index + 1], 0);
    remove_block(t, index + 1);
    return true;
}

void rows_remove(struct row_table *t, uint64_t key)
{
    struct place at = t->count > 0 ? place_after(t, key) : (struct place){0};
    if (at.row == 0 || key_at(t->blocks[at.block], at.row - 1) != key) {
        return;
    }
    struct row_block *b = touch(t, at.block);
    if (--t->count == 0) {
        rows_clear(t);
    } else if (b->n == 1) {
        remove_block(t, at.block);
    } else {
        memmove(row_at(b, at.row - 1), row_at(b, at.row), (size_t)(b->n - at.row) * t->row_bytes);
        resize(b, b->n - 1);
        if (!join(t, at.block) && at.block > 0) {
            join(t, at.block - 1);
        }
    }
}

/* --- Snapshots */

void row_block_save(const struct snap_item *item, struct buf *out)
{
    const struct row_block *b = CONTAINER_OF(item, struct row_block, item);
    buf_put_u64(out, b->table->name.topic);
    buf_put_u32(out, b->table->name.partition);
    buf_put_u8(out, b->table->name.kind);
    for (const uint64_t *word = row_at(b, 0), *end = row_at(b, b->n); word < end; word++) {
        buf_put_u64(out, *word);
    }
}

struct row_table_name row_block_read_name(struct reader *r)
{
    struct row_table_name name = {.topic = reader_u64(r)};
    name.partition = reader_u32(r);
    name.kind = reader_u8(r);
    return name;
}

bool row_block_load(struct row_table *t, struct reader *r)
{
    size_t n = reader_left(r) / t->row_bytes;
    if (!r->ok || n == 0 || n > BLOCK_ROWS || reader_left(r) % t->row_bytes != 0) {
        return false;
    }
    uint64_t first = le64_get(r->p), last = first;
    for (size_t i = 1; i < n; i++) {
        uint64_t key = le64_get(r->p + i * t->row_bytes);
        if (key <= last) {
            return false;
        }
        last = key;
    }
    struct place at = t->count > 0 ? place_after(t, last) : (struct place){0};
    if (last == UINT64_MAX || rows_count(t, first, last) > 0 || (at.row > 0 && at.row < t->blocks[at.block]->n)) {
        return false;
    }
    struct row_block *b = insert_block(t, at.block + (at.row > 0));
    resize(b, (uint32_t)n);
    for (uint64_t *word = row_at(b, 0); reader_left(r) > 0; word++) {
        *word = reader_u64(r);
    }
    t->count += n;
    return true;
}
