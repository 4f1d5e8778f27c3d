/* Passes over the parts of an RDB file that Synaxis cannot hold, and describes them. */
#include "rdb/reader_state.h"

/* The tags of the fields that a module has saved, and of the elements of an array. */
enum { MODULE_END, MODULE_SIGNED, MODULE_UNSIGNED, MODULE_FLOAT, MODULE_DOUBLE, MODULE_STRING };
enum { ARRAY_STRING, ARRAY_INTEGER, ARRAY_DOUBLE, ARRAY_SHORT_STRING };

enum { MODULE_NAME_LETTERS = 9, METADATA_CLASS_BYTES = 4 };

static void skip_module_fields(struct rdb_reader *r)
{
    for (uint64_t tag; (tag = rdb_take_length(r)) != MODULE_END;) {
        if (tag == MODULE_SIGNED || tag == MODULE_UNSIGNED) {
            rdb_take_length(r);
        } else if (tag == MODULE_FLOAT || tag == MODULE_DOUBLE) {
            rdb_take_fixed(r, tag == MODULE_FLOAT ? 4 : 8);
        } else if (tag == MODULE_STRING) {
            rdb_take_string(r, &r->value);
        } else {
            rdb_corrupt(r, "a module's data is malformed");
        }
    }
}

static const char *describe(struct rdb_reader *r, const char *prefix, slice_t name)
{
    buf_clear(&r->description);
    buf_printf(&r->description, "%s ", prefix);
    rdb_quote(&r->description, name);
    buf_put_u8(&r->description, 0);
    return (const char *)r->description.ptr;
}

const char *rdb_skip_module(struct rdb_reader *r, const char *prefix)
{
    /* The high bits of the ID spell the name of the type, with 6 bits for each letter. */
    static const char LETTERS[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    char name[MODULE_NAME_LETTERS];
    uint64_t id = rdb_take_length(r);
    for (size_t i = 0; i < sizeof name; i++, id <<= 6) {
        name[i] = LETTERS[id >> 58];
    }
    skip_module_fields(r);
    return describe(r, prefix, slice_of(name, sizeof name));
}

const char *rdb_skip_function(struct rdb_reader *r)
{
    /* The first line of the source has the form "#!lua name=mylib". */
    slice_t source = rdb_take_string(r, &r->value);
    size_t start = 0, end = 0;
    for (; end < source.len && source.ptr[end] != '\n'; end++) {
        start = source.ptr[end] == '=' ? end + 1 : start;
    }
    return describe(r, "the function library", slice_of(source.ptr + start, end - start));
}

const char *rdb_skip_array(struct rdb_reader *r)
{
    uint64_t left = rdb_take_length(r);
    bool has_insert_position = rdb_take_length(r) != 0;
    rdb_skip_lengths(r, has_insert_position ? 1 : 0);
    for (; left > 0 && rdb_ok(r); left--) {
        rdb_take_length(r); /* the index */
        uint64_t tag = rdb_take_length(r);
        if (tag == ARRAY_STRING || tag == ARRAY_SHORT_STRING) {
            rdb_take_string(r, &r->value);
        } else if (tag == ARRAY_INTEGER || tag == ARRAY_DOUBLE) {
            rdb_take_fixed(r, 8);
        } else {
            rdb_corrupt(r, "an array is malformed");
        }
    }
    return "a value of the type array";
}

void rdb_skip_key_metadata(struct rdb_reader *r)
{
    for (uint64_t left = rdb_take_length(r); left > 0 && rdb_ok(r); left--) {
        rdb_take_fixed(r, METADATA_CLASS_BYTES);
        skip_module_fields(r);
    }
}
