/* Adds, parses and removes the prefix that assigns a stored name to a database (database.h). */
#include "utils/database.h"

#include <string.h>

size_t database_prefix(uint32_t database, uint8_t out[DATABASE_PREFIX_MAX])
{
    size_t n = 4;
    if (database == 0) {
        return 0;
    }
    memcpy(out, "{db#", n);
    if (database >= 10) {
        out[n++] = '1';
    }
    out[n++] = (uint8_t)('0' + database % 10);
    out[n++] = '}';
    return n;
}

/* Returns the length of the name's database prefix and stores its number in *database. Returns 0 if there is no
 * prefix. */
static size_t prefix_of(slice_t stored, uint32_t *database)
{
    if (stored.len < 6 || stored.ptr[0] != '{' || memcmp(stored.ptr, "{db#", 4) != 0) {
        return 0;
    }
    size_t end = stored.ptr[5] == '}' ? 5 : 6;
    return end < stored.len && stored.ptr[end] == '}' && database_number(slice_of(stored.ptr + 4, end - 4), database) &&
                   *database != 0
               ? end + 1
               : 0;
}

uint32_t database_of(slice_t stored)
{
    uint32_t database;
    return prefix_of(stored, &database) > 0 ? database : 0;
}

slice_t database_name(slice_t stored)
{
    uint32_t database;
    size_t n = prefix_of(stored, &database);
    return slice_of(stored.ptr + n, stored.len - n);
}

bool database_number(slice_t text, uint32_t *out)
{
    *out = 0;
    for (size_t i = 0; i < text.len; i++) {
        if (text.ptr[i] < '0' || text.ptr[i] > '9' || i == 2) {
            return false;
        }
        *out = *out * 10 + (uint32_t)(text.ptr[i] - '0');
    }
    return text.len > 0 && *out < DATABASES && (text.len == 1 || text.ptr[0] != '0');
}

static slice_t put_part(struct buf *out, slice_t text, size_t n)
{
    buf_append(out, text.ptr, n);
    return slice_of(text.ptr + n, text.len - n);
}

void database_put_text(struct buf *out, uint32_t database, slice_t text)
{
    uint32_t found;
    const uint8_t *at;
    while (database != 0 && (at = memmem(text.ptr, text.len, "{db#", 4)) != NULL) {
        text = put_part(out, text, (size_t)(at - text.ptr));
        size_t n = prefix_of(text, &found);
        if (n == 0) {
            text = put_part(out, text, 1);
            continue;
        }
        if (found != database) {
            buf_printf(out, "database %u's ", found);
        }
        text = slice_of(text.ptr + n, text.len - n);
        /* Only one prefix is removed. If the name that the client chose itself begins with {db#N}, that part is copied
         * unchanged. */
        text = put_part(out, text, prefix_of(text, &found));
    }
    buf_append_slice(out, text);
}
