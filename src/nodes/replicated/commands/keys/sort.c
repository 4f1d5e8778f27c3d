/* Implements SORT and SORT_RO.
 *
 * The patterns of BY and GET name keys that the command does not declare. The access check therefore requires the right
 * to read every key (replicated/access/rights.c), and key_may_read_undeclared() checks each name. */
#include "nodes/replicated/commands/command_tables.h"
#include "nodes/replicated/engine/collection.h"
#include "nodes/replicated/engine/request_memory.h"

#include "nodes/replicated/engine/string_value.h"
#include "utils/array.h"
#include "utils/database.h"
#include "utils/text/decimal.h"
#include "utils/slice_order.h"

#include <math.h>

enum {
    LOOKUP_WORK = 200,
    NUMBER_WORK = 100,
    NUMBER_BYTE_WORK = 16,
    GET_PATTERN_WORK = 16,
    COMPARED_BYTES_PER_WORK = 16,
    ITEM_BYTES = 32, /* what a sorted element counts as temporary data */
};

/* The argument of BY or GET. It is "#", "prefix*suffix" for a string, or "prefix*suffix->field" for a hash field. */
struct pattern {
    bool is_element; /* it is "#", which stands for the element itself */
    bool has_star;   /* without one, the pattern names no key */
    slice_t prefix, suffix, field;
};

struct sort_item {
    slice_t element;
    double number;
    bool has_text;            /* false if ALPHA's BY pattern named nothing */
    size_t text_at, text_len; /* the weight for ALPHA with BY, in sort.texts */
    uint32_t position;
};

struct sort {
    struct command_context *c;
    struct collection *source;
    bool descending, alpha, unsorted;
    int64_t offset, count;
    struct pattern by;
    struct pattern *gets;
    uint32_t n_gets, gets_cap;
    const slice_t *destination; /* NULL without STORE */
    struct sort_item *items;
    uint32_t n_items, items_cap;
    struct buf texts, joined;
    uint64_t copied_bytes;
    struct buf name, value; /* the key and the value that were looked up last */
};

/* --- Arguments */

static struct pattern parse_pattern(slice_t arg)
{
    const uint8_t *star = arg.len > 0 ? memchr(arg.ptr, '*', arg.len) : NULL;
    if (star == NULL) {
        return (struct pattern){.is_element = slice_eq(arg, SLICE_LIT("#"))};
    }
    struct pattern p = {.has_star = true, .prefix = slice_of(arg.ptr, (size_t)(star - arg.ptr))};
    p.suffix = slice_of(star + 1, arg.len - p.prefix.len - 1);
    const uint8_t *arrow = memmem(p.suffix.ptr, p.suffix.len, "->", 2), *end = arg.ptr + arg.len;
    if (arrow != NULL && arrow + 2 < end) {
        p.suffix.len = (size_t)(arrow - p.suffix.ptr);
        p.field = slice_of(arrow + 2, (size_t)(end - arrow - 2));
    }
    return p;
}

static bool parse_options(struct sort *s)
{
    struct command_context *c = s->c;
    bool ok = true;
    for (uint32_t i = 2; i < c->argc && ok; i++) {
        slice_t option = c->argv[i];
        uint32_t left = c->argc - i - 1;
        if (slice_ieq(option, "ASC") || slice_ieq(option, "DESC")) {
            s->descending = slice_ieq(option, "DESC");
        } else if (slice_ieq(option, "ALPHA")) {
            s->alpha = true;
        } else if (left >= 2 && slice_ieq(option, "LIMIT")) {
            ok = command_int(c, c->argv[i + 1], &s->offset) && command_int(c, c->argv[i + 2], &s->count);
            i += 2;
        } else if (left >= 1 && slice_ieq(option, "STORE") && c->cmd->flags & CMD_WRITE) {
            s->destination = &c->argv[++i];
        } else if (left >= 1 && slice_ieq(option, "BY")) {
            s->by = parse_pattern(c->argv[++i]);
            s->unsorted |= !s->by.has_star;
        } else if (left >= 1 && slice_ieq(option, "GET")) {
            *array_push(s->gets, s->n_gets, s->gets_cap) = parse_pattern(c->argv[++i]);
        } else {
            ok = command_syntax_error(c);
        }
    }
    return ok;
}

/* --- Patterns */

enum lookup { LOOKUP_FAILED, LOOKUP_MISSING, LOOKUP_FOUND };

static enum lookup found(struct sort *s, slice_t value)
{
    buf_clear(&s->value);
    if (!collection_charge(s->source, value.len / 4)) {
        return LOOKUP_FAILED;
    }
    buf_append_slice(&s->value, value);
    return LOOKUP_FOUND;
}

/* Copies what a pattern names for an element to s->value. A key of the wrong type counts as missing. */
static enum lookup look_up(struct sort *s, const struct pattern *p, slice_t element)
{
    struct command_context *c = s->c;
    uint8_t database[DATABASE_PREFIX_MAX];
    size_t database_len = database_prefix(c->db, database);
    size_t len = database_len + p->prefix.len + element.len + p->suffix.len;
    if (p->is_element) {
        return found(s, element);
    }
    if (!p->has_star || len > stored_key_limit(command_limits(c), slice_of(database, database_len))) {
        return LOOKUP_MISSING;
    }
    buf_clear(&s->name);
    buf_reserve(&s->name, len + 1);
    buf_append(&s->name, database, database_len);
    buf_append_slice(&s->name, p->prefix);
    buf_append_slice(&s->name, element);
    buf_append_slice(&s->name, p->suffix);
    enum key_type type = p->field.len > 0 ? KEY_HASH : KEY_STRING;
    struct key key;
    if (!collection_charge(s->source, LOOKUP_WORK + len) || !key_may_read_undeclared(c, buf_slice(&s->name), type) ||
        !key_open_read(c, buf_slice(&s->name), KEY_ANY, &key)) {
        return LOOKUP_FAILED;
    }
    if (key.type != type) {
        return LOOKUP_MISSING;
    }
    if (type == KEY_STRING) {
        slice_t value;
        return string_join(c, &key, &s->joined, &value) ? found(s, value) : LOOKUP_FAILED;
    }
    struct collection hash;
    struct element field;
    collection_from_key(c, &key, &hash);
    if (collection_find(&hash, p->field, &field)) {
        return found(s, field.value);
    }
    return collection_failed(&hash) ? LOOKUP_FAILED : LOOKUP_MISSING;
}

/* --- Sorting */

/* A pattern can name the same long value any number of times, so this charge must bound the memory of the copies. */
static bool charge_copy(struct sort *s, size_t bytes)
{
    s->copied_bytes += bytes;
    return collection_charge(s->source, bytes * (s->copied_bytes > LIMIT_UNIT_BYTES ? HELD_BYTE_WORK : 1)) &&
           command_may_borrow(s->c, s->copied_bytes);
}

/* Parses s->value as strtod does. Trailing text, NaN and numbers beyond the range of a double are errors. */
static bool parse_number(struct sort *s, double *number)
{
    uint64_t work = (NUMBER_WORK + s->value.len * NUMBER_BYTE_WORK) / command_limits(s->c)->number_work_divisor;
    if (!collection_charge(s->source, work)) {
        return false;
    }
    buf_put_u8(&s->value, 0);
    const char *text = (const char *)s->value.ptr;
    bool whole = text[decimal_parse(text, number)] == '\0';
    bool has_digits = strcspn(text, "123456789") < strcspn(text, "eEpP");
    return (whole && !isnan(*number) && (isnormal(*number) || !has_digits)) ||
           command_error(s->c, "ERR", "One or more scores can't be converted into double");
}

/* Sets what the item is compared by. Returns false if the command has failed. */
static bool load_weight(struct sort *s, struct sort_item *item)
{
    if (s->alpha && !s->by.has_star) {
        return true;
    }
    enum lookup result = s->by.has_star ? look_up(s, &s->by, item->element) : found(s, item->element);
    if (result != LOOKUP_FOUND) {
        return result == LOOKUP_MISSING;
    }
    if (!s->alpha) {
        return parse_number(s, &item->number);
    }
    if (!charge_copy(s, s->value.len)) {
        return false;
    }
    item->has_text = true;
    item->text_at = s->texts.len;
    item->text_len = s->value.len;
    buf_append_slice(&s->texts, buf_slice(&s->value));
    return true;
}

/* The order is total, so that the result does not depend on the C library's sorting algorithm. */
static int compare_items(const void *left, const void *right, void *arg)
{
    const struct sort_item *a = left, *b = right;
    const struct sort *s = arg;
    int order;
    if (!s->alpha || !s->by.has_star) {
        order = a->number != b->number ? (a->number > b->number ? 1 : -1) : slice_compare(a->element, b->element);
    } else if (a->has_text && b->has_text) {
        order = slice_compare(slice_of(s->texts.ptr + a->text_at, a->text_len),
                              slice_of(s->texts.ptr + b->text_at, b->text_len));
    } else {
        order = a->has_text - b->has_text;
    }
    if (order == 0) {
        return (a->position > b->position) - (a->position < b->position);
    }
    return (order > 0) != s->descending ? 1 : -1;
}

/* Loads all elements into s->items and sorts them. Returns false if the command has failed. */
static bool sort_items(struct sort *s)
{
    struct collection *col = s->source;
    struct collection_cursor cursor;
    uint64_t count = collection_count(col), bytes = 0, rounds = count > 1 ? 64 - (uint64_t)__builtin_clzll(count) : 0;
    if (!collection_charge(s->source, count * rounds * command_limits(s->c)->comparison_work) ||
        !command_may_borrow(s->c, count * ITEM_BYTES)) {
        return false;
    }
    buf_reserve(&s->texts, 1);
    collection_seek(col, 0, false, &cursor);
    for (struct element element; collection_next(&cursor, &element);) {
        struct sort_item item = {.element = element.member, .position = s->n_items};
        if (!load_weight(s, &item)) {
            return false;
        }
        bytes += element.member.len + item.text_len;
        *array_push(s->items, s->n_items, s->items_cap) = item;
    }
    if (collection_failed(col) || !collection_charge(s->source, bytes * rounds / COMPARED_BYTES_PER_WORK)) {
        return false;
    }
    if (s->n_items > 1) {
        qsort_r(s->items, s->n_items, sizeof *s->items, compare_items, s);
    }
    return true;
}

/* --- The result */

/* Appends the values for one element to the reply, or to `stored` if that is not NULL. */
static bool output_element(struct sort *s, slice_t element, struct collection *stored)
{
    for (uint32_t i = 0; i < s->n_gets; i++) {
        enum lookup result =
            collection_charge(s->source, GET_PATTERN_WORK) ? look_up(s, &s->gets[i], element) : LOOKUP_FAILED;
        slice_t value = result == LOOKUP_FOUND ? buf_slice(&s->value) : SLICE_NONE;
        if (result == LOOKUP_FAILED ||
            !(stored != NULL ? charge_copy(s, value.len) : collection_charge(s->source, value.len))) {
            return false;
        }
        if (stored != NULL) {
            collection_insert(stored, collection_count(stored), value);
        } else {
            result == LOOKUP_FOUND ? resp_bulk(s->c->reply, value) : resp_null(s->c->reply);
        }
    }
    return true;
}

/* Outputs the elements that LIMIT selects. Unsorted ones are read from the collection, and only as far as needed. */
static bool output_range(struct sort *s, struct collection *stored)
{
    struct collection *col = s->source;
    uint64_t size = collection_count(col), first = s->offset > 0 ? (uint64_t)s->offset : 0;
    uint64_t count = first < size ? size - first : 0;
    count = s->count >= 0 && (uint64_t)s->count < count ? (uint64_t)s->count : count;
    if (stored == NULL) {
        resp_array(s->c->reply, (uint32_t)(count * s->n_gets));
    }
    struct collection_cursor cursor;
    bool reverse = s->descending && col->type != KEY_SET, ok = true;
    collection_seek(col, reverse ? size - 1 - first : first, reverse, &cursor);
    for (uint64_t i = 0; i < count && ok; i++) {
        struct element element = {.member = s->unsorted ? SLICE_NONE : s->items[first + i].element};
        ok = (!s->unsorted || collection_next(&cursor, &element)) && output_element(s, element.member, stored) &&
             !collection_failed(col);
    }
    return ok;
}

static bool open_source(struct command_context *c, struct collection *col)
{
    struct key key;
    if (!key_open_read(c, c->argv[1], KEY_ANY, &key)) {
        return false;
    }
    return collection_open_read(c, c->argv[1], key.type == KEY_SET || key.type == KEY_ZSET ? key.type : KEY_LIST, col);
}

static void run_sort(struct sort *s)
{
    struct command_context *c = s->c;
    struct collection stored;
    if (!parse_options(s) || !open_source(c, s->source)) {
        return;
    }
    if (s->n_gets == 0) {
        *array_push(s->gets, s->n_gets, s->gets_cap) = (struct pattern){.is_element = true};
    }
    /* Redis does not let the arbitrary order of a set reach a stored list or a script. */
    if (s->unsorted && s->source->type == KEY_SET && (s->destination != NULL || c->in_script)) {
        s->unsorted = s->by.has_star = false;
        s->alpha = true;
    }
    if (!s->unsorted && !sort_items(s)) {
        return;
    }
    if (s->destination == NULL) {
        output_range(s, NULL);
        return;
    }
    collection_open_temporary(c, KEY_LIST, &stored);
    if (output_range(s, &stored)) {
        resp_u64(c->reply, collection_count(&stored));
        collection_store(&stored, *s->destination, "sortstore");
    } else {
        collection_discard(&stored);
    }
}

static void sort_command(struct command_context *c)
{
    struct collection source;
    struct sort s = {.c = c, .source = &source, .count = -1};
    run_sort(&s);
    free(s.gets);
    free(s.items);
    buf_fini(&s.texts);
    buf_fini(&s.joined);
    buf_fini(&s.name);
    buf_fini(&s.value);
}

#define OPTIONS "key [BY pattern] [LIMIT offset count] [GET pattern [GET pattern ...]] [ASC | DESC] [ALPHA]"

static const struct command ROWS[] = {
    {"SORT", -2, KEY_WRITE | CMD_BIG_REPLY, engine_handle, "generic",
     "Sorts the elements of a list, set or sorted set, and returns or stores them.", OPTIONS " [STORE destination]",
     "0.6.0", FEATURE_ENGINE,
     NAMES(1, 1, 1, {.kind = NAME_KEY, .first = 1},
           {.kind = NAME_KEY, .first = 2, .keyword = "STORE", .options = "BY GET LIMIT LIMIT STORE"}),
     sort_command, TRAIT_GROWS},
    {"SORT_RO", -2, KEY_READ | CMD_BIG_REPLY, engine_handle, "generic", "The same as SORT, but without STORE.", OPTIONS,
     "0.6.0", FEATURE_ENGINE, ONE_KEY, sort_command},
};
const struct command_table sort_rows = COMMAND_TABLE(ROWS);
