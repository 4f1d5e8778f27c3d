/* Implements the commands that address the items of a list by index or by value. list_pops.c has those that work at the
 * ends of a list. */
#include "nodes/replicated/commands/command_tables.h"
#include "nodes/replicated/engine/collection.h"
#include "nodes/replicated/engine/request_memory.h"

#include "nodes/replicated/reply_helpers.h"
#include "utils/array.h"

/* --- By index. A negative index counts from the end, which is -1. */

/* Converts an index to a position. Returns false if it lies outside the list. */
static bool resolve_index(const struct collection *list, int64_t index, uint64_t *position)
{
    *position = (uint64_t)index + (index < 0 ? collection_count(list) : 0);
    return *position < collection_count(list);
}

/* Converts two indexes, both included, to the position of the first item. Returns the number of items. */
static uint64_t resolve_range(const struct collection *list, int64_t start, int64_t stop, uint64_t *first)
{
    int64_t length = (int64_t)collection_count(list);
    start = start >= 0 ? start : start + length > 0 ? start + length : 0;
    stop = stop < 0 ? stop + length : stop < length ? stop : length - 1;
    *first = start <= stop ? (uint64_t)start : 0;
    return start <= stop ? (uint64_t)(stop - start + 1) : 0;
}

static void llen_command(struct command_context *c)
{
    struct collection list;
    if (collection_open_read(c, c->argv[1], KEY_LIST, &list)) {
        resp_u64(c->reply, collection_count(&list));
    }
}

static void lindex_command(struct command_context *c)
{
    struct collection list;
    struct element item;
    int64_t index = 0;
    uint64_t position;
    if (!collection_open_read(c, c->argv[1], KEY_LIST, &list) ||
        (collection_count(&list) > 0 && !command_int(c, c->argv[2], &index))) {
        return;
    }
    if (!resolve_index(&list, index, &position)) {
        resp_null(c->reply);
    } else if (collection_at(&list, position, &item)) {
        resp_bulk(c->reply, item.member);
    }
}

static void lset_command(struct command_context *c)
{
    struct collection list;
    int64_t index;
    uint64_t position;
    if (!collection_open_write(c, c->argv[1], KEY_LIST, &list) ||
        (collection_count(&list) == 0 && !command_error(c, "ERR", "no such key")) ||
        !command_int(c, c->argv[2], &index)) {
        return;
    }
    if (!resolve_index(&list, index, &position)) {
        command_error(c, "ERR", "index out of range");
        return;
    }
    collection_insert(&list, position + 1, c->argv[3]);
    collection_remove_range(&list, position, 1);
    if (collection_modified(&list, "lset")) {
        resp_simple(c->reply, "OK");
    }
}

static void lrange_command(struct command_context *c)
{
    struct collection list;
    struct collection_cursor cursor;
    int64_t start, stop;
    if (!command_int(c, c->argv[2], &start) || !command_int(c, c->argv[3], &stop) ||
        !collection_open_read(c, c->argv[1], KEY_LIST, &list)) {
        return;
    }
    uint64_t first, count = resolve_range(&list, start, stop, &first);
    resp_array(c->reply, (uint32_t)count);
    collection_seek(&list, first, false, &cursor);
    for (struct element item; count > 0 && collection_next(&cursor, &item); count--) {
        resp_bulk(c->reply, item.member);
    }
}

static void ltrim_command(struct command_context *c)
{
    struct collection list;
    int64_t start, stop;
    if (!command_int(c, c->argv[2], &start) || !command_int(c, c->argv[3], &stop) ||
        !collection_open_write(c, c->argv[1], KEY_LIST, &list)) {
        return;
    }
    uint64_t first, count = resolve_range(&list, start, stop, &first);
    collection_keep_range(&list, first, count);
    if (collection_modified(&list, "ltrim")) {
        resp_simple(c->reply, "OK");
    }
}

/* --- By value */

/* A search for the items that equal a value, from either end of a list. */
struct search {
    struct collection_cursor cursor;
    slice_t value;
    bool reverse;
    uint64_t length;
    uint64_t seen, most; /* the number of items that have been compared, and its limit */
};

static void search_begin(struct search *s, struct collection *list, slice_t value, bool reverse)
{
    s->value = value;
    s->reverse = reverse;
    s->length = s->most = collection_count(list);
    s->seen = 0;
    collection_seek(list, reverse ? s->length - 1 : 0, reverse, &s->cursor);
}

/* Finds the position of the next match. Returns false if there is none, or if the command has run into a limit. */
static bool search_next(struct search *s, uint64_t *position)
{
    for (bool equal; s->seen < s->most && collection_next_equals(&s->cursor, s->value, &equal);) {
        s->seen++;
        if (equal) {
            *position = s->reverse ? s->length - s->seen : s->seen - 1;
            return true;
        }
    }
    return false;
}

static void linsert_command(struct command_context *c)
{
    struct collection list;
    struct search search;
    uint64_t position;
    bool after = slice_ieq(c->argv[2], "AFTER");
    if ((!after && !slice_ieq(c->argv[2], "BEFORE") && !command_syntax_error(c)) ||
        !collection_open_write(c, c->argv[1], KEY_LIST, &list)) {
        return;
    }
    search_begin(&search, &list, c->argv[3], false);
    if (!search_next(&search, &position)) {
        resp_int(c->reply, search.length == 0 ? 0 : -1);
        return;
    }
    collection_insert(&list, position + after, c->argv[4]);
    if (collection_modified(&list, "linsert")) {
        resp_u64(c->reply, search.length + 1);
    }
}

static void lrem_command(struct command_context *c)
{
    struct collection list;
    struct search search;
    int64_t count;
    if (!command_int_negatable(c, c->argv[2], &count) || !collection_open_write(c, c->argv[1], KEY_LIST, &list)) {
        return;
    }
    uint64_t *positions = NULL, most = count == 0 ? UINT64_MAX : (uint64_t)llabs(count);
    uint32_t n = 0, cap = 0;
    search_begin(&search, &list, c->argv[3], count < 0);
    bool fits = true;
    for (uint64_t position; fits && n < most && search_next(&search, &position);) {
        *array_push(positions, n, cap) = position;
        fits = command_may_borrow(c, n * sizeof position);
    }
    if (fits && collection_can_change(&list, n)) {
        /* Removing the highest position first keeps the others valid. */
        for (uint32_t i = 0; i < n; i++) {
            collection_remove_range(&list, positions[search.reverse ? i : n - 1 - i], 1);
        }
        if (collection_modified(&list, "lrem")) {
            resp_u64(c->reply, n);
        }
    }
    free(positions);
}

struct lpos_options {
    int64_t rank;
    bool has_count;
    uint64_t count, max_length; /* 0 means no limit */
};

static bool parse_lpos_option(struct command_context *c, slice_t name, slice_t value, struct lpos_options *o)
{
    if (slice_ieq(name, "RANK")) {
        return command_int_negatable(c, value, &o->rank) &&
               (o->rank != 0 || command_error(c, "ERR",
                                              "RANK can't be zero: use 1 to start from the first match, 2 from the "
                                              "second ... or use negative to start from the end of the list"));
    }
    if (slice_ieq(name, "COUNT")) {
        o->has_count = true;
        return command_at_least(c, value, 0, "COUNT can't be negative", &o->count);
    }
    return slice_ieq(name, "MAXLEN") ? command_at_least(c, value, 0, "MAXLEN can't be negative", &o->max_length)
                                     : command_syntax_error(c);
}

static void lpos_command(struct command_context *c)
{
    struct lpos_options o = {.rank = 1, .count = 1};
    struct collection list;
    struct search search;
    for (uint32_t i = 3; i < c->argc; i += 2) {
        if (!(i + 1 < c->argc ? parse_lpos_option(c, c->argv[i], c->argv[i + 1], &o) : command_syntax_error(c))) {
            return;
        }
    }
    if (!collection_open_read(c, c->argv[1], KEY_LIST, &list)) {
        return;
    }
    search_begin(&search, &list, c->argv[2], o.rank < 0);
    search.most = o.max_length != 0 ? o.max_length : search.most;
    uint32_t found = 0;
    for (uint64_t position, matches = 0; (o.count == 0 || found < o.count) && search_next(&search, &position);) {
        if (++matches >= (uint64_t)llabs(o.rank)) {
            resp_u64(c->reply, position);
            found++;
        }
    }
    if (o.has_count) {
        insert_aggregate_head(c->reply, c->reply_start, false, found);
    } else if (found == 0) {
        resp_null(c->reply);
    }
}

static const struct command ROWS[] = {
    {"LLEN", 2, KEY_READ | CMD_FAST, engine_handle, "list", "Returns the length of a list.", "key", "0.6.0",
     FEATURE_ENGINE, ONE_KEY, llen_command},
    {"LINDEX", 3, KEY_READ | CMD_BIG_REPLY, engine_handle, "list", "Returns the element at an index.", "key index",
     "0.6.0", FEATURE_ENGINE, ONE_KEY, lindex_command},
    {"LRANGE", 4, KEY_READ | CMD_BIG_REPLY, engine_handle, "list", "Returns a range of elements.", "key start stop",
     "0.6.0", FEATURE_ENGINE, ONE_KEY, lrange_command},
    {"LPOS", -3, KEY_READ | CMD_BIG_REPLY, engine_handle, "list", "Returns the indexes of matching elements.",
     "key element [RANK rank] [COUNT num-matches] [MAXLEN len]", "0.6.0", FEATURE_ENGINE, ONE_KEY, lpos_command},
    {"LSET", 4, KEY_WRITE, engine_handle, "list", "Replaces the element at an index.", "key index element", "0.6.0",
     FEATURE_ENGINE, ONE_KEY, lset_command, TRAIT_GROWS},
    {"LINSERT", 5, KEY_WRITE, engine_handle, "list", "Inserts an element before or after another one.",
     "key <BEFORE | AFTER> pivot element", "0.6.0", FEATURE_ENGINE, ONE_KEY, linsert_command,
     TRAIT_GROWS | TRAIT_CONDITIONAL},
    {"LREM", 4, KEY_WRITE, engine_handle, "list",
     "Removes matching elements: all if count is 0, and from the end if it is negative.", "key count element", "0.6.0",
     FEATURE_ENGINE, ONE_KEY, lrem_command, TRAIT_FREES},
    {"LTRIM", 4, KEY_WRITE, engine_handle, "list", "Removes all elements outside a range.", "key start stop", "0.6.0",
     FEATURE_ENGINE, ONE_KEY, ltrim_command, TRAIT_FREES},
};
const struct command_table lists_rows = COMMAND_TABLE(ROWS);
