/* Tables and listings from replies, without knowing the command: keys become titles.
 *
 * Not here: what to ask. Rows inside a table's cells become a table of their own below it; other inner values are shown as lists such as
 * "a, b" and "name=value". Recursion is bounded by the depth that resp_reply_size accepts. */
#include "cli/cli_output.h"

#include "communication/resp.h"
#include "utils/array.h"
#include "utils/assert.h"
#include "utils/text/text.h"

#include <inttypes.h>
#include <locale.h>
#include <stdarg.h>
#include <stdlib.h>
#include <wchar.h>

const char *const OUTPUT_ID_KEYS[] = {"lock_id", "token", "session", "session_id", "fencing_token", "newest", "cursor", NULL};

enum way { ALL_ON_ONE_LINE, IN_A_CELL, AS_LINES };

/* Appends text as a terminal may have it: what it would obey or hide, and what is no UTF-8, as \xNN. */
static void put_text(struct buf *out, slice_t text, enum way way)
{
    for (size_t i = 0, n; i < text.len; i += n) {
        uint32_t code = 0;
        n = utf8_at(text, i, &code);
        bool shown = n > 0 && (code == '\n' ? way == AS_LINES : code == '\\' ? way != ALL_ON_ONE_LINE : !text_is_hidden(code));
        n = n > 0 ? n : 1;
        if (shown) {
            buf_append(out, text.ptr + i, n);
            continue;
        }
        for (size_t k = 0; k < n; k++) {
            buf_printf(out, "\\x%02x", text.ptr[i + k]);
        }
    }
}

static void write_text(FILE *f, slice_t text, enum way way)
{
    struct buf b = {0};
    put_text(&b, text, way);
    fwrite(b.ptr != NULL ? b.ptr : (uint8_t *)"", 1, b.len, f);
    buf_fini(&b);
}

void output_text(FILE *f, slice_t text)
{
    write_text(f, text, ALL_ON_ONE_LINE);
}

void output_lines(FILE *f, slice_t text)
{
    write_text(f, text, AS_LINES);
}

uint32_t output_width(slice_t text)
{
    static locale_t utf8; /* whatever the user's locale is: what we print is UTF-8 */
    if (utf8 == (locale_t)0) {
        utf8 = newlocale(LC_CTYPE_MASK, "C.UTF-8", (locale_t)0);
    }
    locale_t before = utf8 != (locale_t)0 ? uselocale(utf8) : (locale_t)0;
    uint32_t width = 0;
    for (size_t i = 0, n; i < text.len; i += n) {
        uint32_t code = 0;
        n = utf8_at(text, i, &code);
        n = n > 0 ? n : 1;
        int w = before != (locale_t)0 ? wcwidth((wchar_t)code) : 1;
        width += w >= 0 ? (uint32_t)w : 1;
    }
    if (before != (locale_t)0) {
        uselocale(before);
    }
    return width;
}

void output_json(FILE *f, slice_t reply)
{
    struct buf b;
    buf_init(&b);
    resp_to_json(&b, reply, OUTPUT_ID_KEYS);
    fwrite(b.ptr, 1, b.len, f);
    fputc('\n', f);
    buf_fini(&b);
}

void table_init(struct table *t, uint32_t columns)
{
    syn_assert(columns > 0 && columns <= TABLE_COLUMNS_MAX);
    *t = (struct table){.columns = columns};
    buf_init(&t->bytes);
}

void table_fini(struct table *t)
{
    buf_fini(&t->bytes);
    free(t->ends);
}

void table_cell(struct table *t, const char *fmt, ...)
{
    char text[512];
    va_list args;
    va_start(args, fmt);
    vsnprintf(text, sizeof text, fmt, args);
    va_end(args);
    table_cell_text(t, slice_str(text));
}

void table_cell_text(struct table *t, slice_t text)
{
    put_text(&t->bytes, text, IN_A_CELL);
    *array_push(t->ends, t->cells, t->cap) = (uint32_t)t->bytes.len;
}

static slice_t cell_at(const struct table *t, uint32_t i)
{
    uint32_t from = i == 0 ? 0 : t->ends[i - 1];
    return slice_of(t->bytes.ptr + from, t->ends[i] - from);
}

void table_print(const struct cli *c, const struct table *t)
{
    uint32_t widths[TABLE_COLUMNS_MAX] = {0};
    for (uint32_t i = 0; i < t->cells; i++) {
        uint32_t width = output_width(cell_at(t, i));
        if (width > widths[i % t->columns]) {
            widths[i % t->columns] = width;
        }
    }
    for (uint32_t i = 0; i < t->cells; i++) {
        slice_t cell = cell_at(t, i);
        bool last = i % t->columns == t->columns - 1, bold = c->color && i < t->columns;
        fprintf(c->out, "%s%.*s%s", bold ? "\033[1m" : "", (int)cell.len, (const char *)cell.ptr, bold ? "\033[0m" : "");
        fprintf(c->out, "%*s", last ? 0 : (int)(widths[i % t->columns] - output_width(cell) + 2), "");
        if (last) {
            fputc('\n', c->out);
        }
    }
}

static void title(struct table *t, slice_t key)
{
    char text[64];
    size_t n = key.len < sizeof text - 1 ? key.len : sizeof text - 1;
    for (size_t i = 0; i < n; i++) {
        uint8_t ch = key.ptr[i];
        text[i] = (char)(ch >= 'a' && ch <= 'z' ? ch - 32 : ch);
    }
    table_cell_text(t, slice_of(text, n));
}

static void value_text(struct reader *r, struct buf *out);

/* Appends the elements of the array or map `v`, which begin at r. An inner array or map is put in parentheses. */
static void elements_text(struct reader r, const struct resp_value *v, struct buf *out)
{
    for (uint32_t i = 0; i < v->count && reader_left(&r) > 0; i++) {
        buf_append_str(out, i > 0 ? ", " : "");
        if (v->type == RT_MAP) {
            value_text(&r, out);
            buf_put_u8(out, '=');
        }
        struct reader peek = r;
        struct resp_value inner;
        bool nested = resp_next(&peek, &inner) && (inner.type == RT_ARRAY || inner.type == RT_MAP || inner.type == RT_SET) && inner.count > 0;
        buf_append_str(out, nested ? "(" : "");
        value_text(&r, out);
        buf_append_str(out, nested ? ")" : "");
    }
}

/* Moves r over one value and appends it as text for a cell: scalars as they are, the rest as a list, "-" for nothing. */
static void value_text(struct reader *r, struct buf *out)
{
    struct reader head = *r;
    struct resp_value v;
    if (!resp_next(&head, &v) || !resp_skip(r)) {
        return;
    }
    switch (v.type) {
    case RT_SIMPLE:
    case RT_ERROR:
    case RT_BULK:
    case RT_VERBATIM:
    case RT_BIG:
        buf_append_slice(out, v.str);
        break;
    case RT_INT:
        buf_printf(out, "%" PRId64, v.num);
        break;
    case RT_BOOL:
        buf_append_str(out, v.num ? "yes" : "no");
        break;
    case RT_DOUBLE:
        buf_printf(out, "%g", v.real);
        break;
    case RT_NULL:
        buf_append_str(out, "-");
        break;
    default:
        if (v.count == 0) {
            buf_append_str(out, "-");
            break;
        }
        elements_text(head, &v, out);
        break;
    }
}

void output_inline(FILE *f, slice_t value)
{
    struct reader r = reader_of(value);
    struct buf text = {0};
    value_text(&r, &text);
    write_text(f, buf_slice(&text), IN_A_CELL);
    buf_fini(&text);
}

/* True when the value at r is an array of maps, at least one. */
static bool is_rows(struct reader r)
{
    struct resp_value v;
    return resp_next(&r, &v) && v.type == RT_ARRAY && v.count > 0 && resp_next(&r, &v) && v.type == RT_MAP && v.count > 0 &&
           v.count < TABLE_COLUMNS_MAX;
}

/* Fills the rest of a row, from column `first` on, with the map at r. A cell that holds rows shows how many. */
static void add_row(struct table *t, uint32_t first, struct reader *r, bool titles)
{
    struct buf text;
    struct resp_value map, key;
    buf_init(&text);
    bool ok = resp_next(r, &map) && map.type == RT_MAP;
    for (uint32_t i = 0; i < t->columns - first; i++) {
        buf_clear(&text);
        if (ok && i < map.count && resp_next(r, &key)) {
            struct reader peek = *r;
            struct resp_value rows;
            if (is_rows(peek) && resp_next(&peek, &rows) && resp_skip(r)) {
                buf_printf(&text, "%u", rows.count);
            } else {
                value_text(r, &text);
            }
        }
        if (titles) {
            title(t, ok && i < map.count ? key.str : SLICE_NONE);
        } else {
            table_cell_text(t, buf_slice(&text));
        }
    }
    for (uint32_t i = t->columns - first; ok && i < map.count; i++) {
        resp_skip(r);
        resp_skip(r);
    }
    buf_fini(&text);
}

/* Prints, as one table, the rows that the `rows` maps at r hold in their field number `column`, if there are any. Each line begins with the
 * first field of its outer row. */
static void print_inner_rows(const struct cli *c, struct reader r, uint32_t rows, uint32_t column)
{
    struct table t = {.columns = 0};
    for (uint32_t i = 0; i < rows; i++) {
        struct reader field = r;
        struct resp_value map, first_key, key, inner;
        if (!resp_skip(&r) || !resp_next(&field, &map) || map.type != RT_MAP || map.count <= column || !resp_next(&field, &first_key)) {
            continue;
        }
        struct buf label = {0};
        value_text(&field, &label);
        for (uint32_t k = 2; k < 2 * column; k++) {
            resp_skip(&field);
        }
        bool found = resp_next(&field, &key) && is_rows(field) && resp_next(&field, &inner);
        if (found && t.columns == 0) {
            struct reader titles = field, peek = field;
            resp_next(&peek, &map);
            output_text(c->out, key.str);
            fputs(":\n", c->out);
            table_init(&t, map.count + 1);
            title(&t, first_key.str);
            add_row(&t, 1, &titles, true);
        }
        for (uint32_t k = 0; found && k < inner.count; k++) {
            table_cell_text(&t, buf_slice(&label));
            add_row(&t, 1, &field, false);
        }
        buf_fini(&label);
    }
    if (t.columns > 0) {
        table_print(c, &t);
        table_fini(&t);
    }
}

/* Moves r over an array of maps and prints it; the first map's keys are the titles. */
static void print_rows(const struct cli *c, struct reader *r)
{
    struct table t;
    struct resp_value v;
    resp_next(r, &v);
    uint32_t rows = v.count;
    struct reader first = *r, peek = *r, all = *r;
    resp_next(&peek, &v);
    table_init(&t, v.count);
    add_row(&t, 0, &first, true);
    for (uint32_t i = 0; i < rows; i++) {
        add_row(&t, 0, r, false);
    }
    table_print(c, &t);
    table_fini(&t);
    for (uint32_t column = 1; column < v.count; column++) {
        print_inner_rows(c, all, rows, column);
    }
}

static void print_line(const struct cli *c, slice_t key, struct reader *r)
{
    struct buf text;
    buf_init(&text);
    value_text(r, &text);
    output_text(c->out, key);
    fprintf(c->out, "%*s", key.len < 14 ? (int)(15 - key.len) : 1, "");
    output_text(c->out, buf_slice(&text));
    fputc('\n', c->out);
    buf_fini(&text);
}

static void print_map(const struct cli *c, struct reader *r, uint32_t pairs)
{
    struct resp_value key;
    for (uint32_t i = 0; i < pairs && resp_next(r, &key); i++) {
        if (is_rows(*r)) {
            output_text(c->out, key.str);
            fputs(":\n", c->out);
            print_rows(c, r);
        } else {
            print_line(c, key.str, r);
        }
    }
}

static void print_text(const struct cli *c, struct reader *r)
{
    struct buf text;
    buf_init(&text);
    value_text(r, &text);
    output_lines(c->out, buf_slice(&text));
    if (text.len == 0 || text.ptr[text.len - 1] != '\n') {
        fputc('\n', c->out);
    }
    buf_fini(&text);
}

void output_reply(const struct cli *c, slice_t reply)
{
    struct reader r = reader_of(reply), head = r;
    struct resp_value v;
    if (is_rows(r)) {
        print_rows(c, &r);
    } else if (resp_next(&head, &v) && v.type == RT_MAP) {
        print_map(c, &head, v.count);
    } else if (v.type != RT_ARRAY || v.count > 0) {
        print_text(c, &r);
    }
}
