/* Implements database_names.h. */
#include "nodes/replicated/database_names.h"

#include "communication/resp.h"
#include "utils/database.h"

#include <string.h>

/* Returns an upper bound on the total size of the command's names with their prefixes. */
static size_t names_bytes(const struct command *cmd, const slice_t *argv, uint32_t argc)
{
    struct name_range range = {0};
    size_t bytes = 0;
    while (command_next_names(cmd, argv, argc, &range)) {
        for (uint32_t i = 0; i < range.n; i++) {
            bytes += DATABASE_PREFIX_MAX + argv[range.at + i * range.step].len;
        }
    }
    return bytes;
}

const slice_t *database_prefix_names(const struct command *cmd, const slice_t *argv, uint32_t argc, uint32_t database,
                                     struct buf *names, struct buf *array)
{
    struct name_range range = {0};
    uint8_t prefix[DATABASE_PREFIX_MAX];
    size_t n = database_prefix(database, prefix);
    buf_clear(names);
    buf_clear(array);
    /* Reserve everything now, because the new arguments point into this buffer. */
    buf_reserve(names, names_bytes(cmd, argv, argc) + 1);
    buf_append(array, argv, argc * sizeof *argv);
    slice_t *argv_copy = (slice_t *)(void *)array->ptr;
    while (command_next_names(cmd, argv, argc, &range)) {
        for (uint32_t i = 0; i < range.n; i++) {
            slice_t *arg = &argv_copy[range.at + i * range.step];
            size_t at = names->len;
            if (!range.no_db_prefix && (arg->len > 0 || range.kind == NAME_KEY)) {
                buf_append(names, prefix, n);
                buf_append_slice(names, *arg);
                *arg = slice_of(names->ptr + at, n + arg->len);
            }
        }
    }
    return argv_copy;
}

/* --- Removing prefixes from replies */

struct prefix_stripper {
    struct reader r;
    struct buf *out;
    uint32_t database;
};

/* Copies the next scalar value or aggregate header to the output. The prefix is removed from errors and, if `name` is
 * true, from the start of a string. Returns false if the reply is malformed. */
static bool strip_next(struct prefix_stripper *s, bool name, struct resp_value *v)
{
    const uint8_t *at = s->r.p;
    if (!resp_next(&s->r, v)) {
        return false;
    }
    slice_t whole = slice_of(at, (size_t)(s->r.p - at));
    if (name && v->type == RT_BULK && database_of(v->str) == s->database) {
        resp_bulk(s->out, database_name(v->str));
    } else if (v->type == RT_ERROR) {
        database_put_text(s->out, s->database, whole);
    } else {
        buf_append_slice(s->out, whole);
    }
    return true;
}

static bool copy_value(struct prefix_stripper *s)
{
    const uint8_t *at = s->r.p;
    bool ok = resp_skip(&s->r);
    buf_append(s->out, at, (size_t)(s->r.p - at));
    return ok;
}

/* Copies the fields of a map, and removes the prefix from the field called `name`. Other values are copied unchanged,
 * because they may hold user data. */
static bool strip_fields(struct prefix_stripper *s, uint32_t fields, const char *name)
{
    struct resp_value key, value;
    bool ok = true;
    for (uint32_t i = 0; i < fields && ok; i++) {
        ok = strip_next(s, false, &key) &&
             (slice_eq(key.str, slice_str(name)) ? strip_next(s, true, &value) : copy_value(s));
    }
    return ok;
}

/* Copies a reply that lists streams with their entries, and removes the prefix from the stream names. The list is a map
 * for RESP3 clients and an array of pairs for RESP2 clients. */
static bool strip_streams(struct prefix_stripper *s)
{
    struct resp_value all, v;
    bool ok = strip_next(s, false, &all);
    for (uint32_t i = 0; i < all.count && ok; i++) {
        ok = (all.type == RT_MAP || strip_next(s, false, &v)) && strip_next(s, true, &v) && copy_value(s);
    }
    return ok;
}

static bool strip(struct prefix_stripper *s, const char *reply_names)
{
    struct resp_value v;
    bool ok = true, strings = strcmp(reply_names, REPLY_NAMES_STRINGS) == 0;
    if (strcmp(reply_names, REPLY_NAMES_STREAMS) == 0) {
        return strip_streams(s);
    }
    while (reader_left(&s->r) > 0 && ok) {
        ok = strip_next(s, strings, &v) && (v.type != RT_MAP || strip_fields(s, v.count, strings ? "id" : reply_names));
    }
    return ok;
}

slice_t database_strip_reply(uint32_t database, const char *reply_names, slice_t reply, struct buf *out)
{
    struct prefix_stripper s = {.r = reader_of(reply), .out = out, .database = database};
    bool error = reply.len > 0 && reply.ptr[0] == '-';
    if (!error && reply_names == NULL) {
        return reply;
    }
    buf_clear(out);
    return strip(&s, error ? REPLY_NAMES_STRINGS : reply_names) ? buf_slice(out) : reply;
}
