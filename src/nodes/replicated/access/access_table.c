/* Stores the users in an array that is sorted by name (access_table.h). That is enough, because users are few and
 * rarely change. */
#include "nodes/replicated/access/access_table.h"

#include "utils/array.h"
#include "utils/limits.h"
#include "utils/slice_order.h"

#include <stdlib.h>

/* Returns the index of the user's row, or the index at which it would be inserted. Sets *found accordingly. */
static uint32_t find_index(const struct access_table *t, slice_t name, bool *found)
{
    uint32_t from = 0, to = t->n;
    while (from < to) {
        uint32_t at = (from + to) / 2;
        if (slice_compare(buf_slice(&t->rows[at].name), name) < 0) {
            from = at + 1;
        } else {
            to = at;
        }
    }
    *found = from < t->n && slice_eq(buf_slice(&t->rows[from].name), name);
    return from;
}

static void row_fini(struct access_row *row)
{
    buf_fini(&row->name);
    buf_fini(&row->line);
}

void access_table_fini(struct access_table *t)
{
    for (uint32_t i = 0; i < t->n; i++) {
        row_fini(&t->rows[i]);
    }
    free(t->rows);
    *t = (struct access_table){0};
}

const struct access_row *access_table_find(const struct access_table *t, slice_t name)
{
    bool found;
    uint32_t at = find_index(t, name, &found);
    return found ? &t->rows[at] : NULL;
}

static void remove_row(struct access_table *t, uint32_t at)
{
    t->bytes -= t->rows[at].name.len + access_row_rules(&t->rows[at]).len;
    row_fini(&t->rows[at]);
    memmove(&t->rows[at], &t->rows[at + 1], (t->n - at - 1) * sizeof *t->rows);
    t->n--;
}

static void insert_row(struct access_table *t, uint32_t at, slice_t name)
{
    array_reserve(t->rows, t->cap, t->n + 1);
    memmove(&t->rows[at + 1], &t->rows[at], (t->n - at) * sizeof *t->rows);
    t->rows[at] = (struct access_row){0};
    buf_append_slice(&t->rows[at].name, name);
    t->bytes += name.len;
    t->n++;
}

void access_table_put(struct access_table *t, slice_t name, slice_t line)
{
    bool found;
    uint32_t at = find_index(t, name, &found);
    if (line.len == 0) {
        if (found) {
            remove_row(t, at);
        }
        return;
    }
    if (!found) {
        insert_row(t, at, name);
    }
    struct buf *to = &t->rows[at].line;
    t->bytes -= access_row_rules(&t->rows[at]).len;
    buf_clear(to);
    buf_append_slice(to, line);
    t->bytes += access_row_rules(&t->rows[at]).len;
}

void access_table_encode(const struct access_table *t, struct buf *out)
{
    buf_put_u64(out, t->version);
    buf_put_u32(out, t->n);
    for (uint32_t i = 0; i < t->n; i++) {
        buf_put_bytes(out, buf_slice(&t->rows[i].name));
        buf_put_bytes(out, buf_slice(&t->rows[i].line));
    }
}

bool access_table_decode(struct access_table *t, struct reader *r)
{
    t->version = reader_u64(r);
    uint32_t n = reader_u32(r);
    slice_t last = SLICE_NONE;
    for (uint32_t i = 0; i < n && r->ok; i++) {
        slice_t name = reader_bytes(r), line = reader_bytes(r);
        if (!r->ok || name.len == 0 || line.len == 0 || (i > 0 && slice_compare(last, name) >= 0) ||
            t->bytes > LIMIT_USERS_BYTES) {
            return false;
        }
        access_table_put(t, name, line);
        last = name;
    }
    return r->ok;
}

static const char MARK_PREFIX[] = "created=";
enum { MARK_BYTES_MAX = 32 };

void access_table_put_mark(const struct access_table *t, struct buf *out)
{
    buf_printf(out, "%s%llu ", MARK_PREFIX, (unsigned long long)t->version);
}

slice_t access_row_mark(const struct access_row *row)
{
    const struct buf *line = &row->line;
    bool is_marked = line->len >= sizeof MARK_PREFIX && memcmp(line->ptr, MARK_PREFIX, sizeof MARK_PREFIX - 1) == 0;
    const uint8_t *space =
        is_marked ? memchr(line->ptr, ' ', line->len < MARK_BYTES_MAX ? line->len : MARK_BYTES_MAX) : NULL;
    return slice_of(line->ptr, space != NULL ? (size_t)(space + 1 - line->ptr) : 0);
}

slice_t access_row_rules(const struct access_row *row)
{
    size_t mark_bytes = access_row_mark(row).len;
    return slice_of(row->line.ptr + mark_bytes, row->line.len - mark_bytes);
}
