/* Implements the commands that push, pop and move items at the ends of a list (list_pops.h). */
#include "nodes/replicated/commands/lists/list_pops.h"

#include "nodes/replicated/reply_helpers.h"
#include "nodes/replicated/commands/command_tables.h"
#include "utils/database.h"

bool list_parse_end(struct command_context *c, slice_t arg, enum list_end *end)
{
    *end = slice_ieq(arg, "LEFT") ? LIST_LEFT : LIST_RIGHT;
    return *end == LIST_LEFT || slice_ieq(arg, "RIGHT") || command_syntax_error(c);
}

/* --- Pushing */

/* Pushes items, one after the other, onto a list that is open for writing, and stores the change. */
static bool list_push(struct collection *list, enum list_end end, const slice_t *items, uint32_t n)
{
    for (uint32_t i = 0; i < n; i++) {
        collection_insert(list, end == LIST_LEFT ? 0 : collection_count(list), items[i]);
    }
    return collection_modified(list, end == LIST_LEFT ? "lpush" : "rpush");
}

static void push(struct command_context *c, enum list_end end, bool creates)
{
    struct collection list;
    if (collection_open_write(c, c->argv[1], KEY_LIST, &list)) {
        uint64_t before = collection_count(&list);
        uint32_t n = creates || before > 0 ? c->argc - 2 : 0;
        if (list_push(&list, end, c->argv + 2, n)) {
            resp_u64(c->reply, before + n);
        }
    }
}

static void lpush_command(struct command_context *c)
{
    push(c, LIST_LEFT, true);
}

static void rpush_command(struct command_context *c)
{
    push(c, LIST_RIGHT, true);
}

static void lpushx_command(struct command_context *c)
{
    push(c, LIST_LEFT, false);
}

static void rpushx_command(struct command_context *c)
{
    push(c, LIST_RIGHT, false);
}

/* --- Popping */

static bool remove_items(struct collection *list, enum list_end end, uint64_t count)
{
    if (count > 0) {
        collection_remove_range(list, end == LIST_LEFT ? 0 : collection_count(list) - count, count);
    }
    return collection_modified(list, end == LIST_LEFT ? "lpop" : "rpop");
}

bool list_pop(struct command_context *c, struct collection *list, enum list_end end, uint64_t count)
{
    struct collection_cursor cursor;
    struct element item;
    collection_seek(list, end == LIST_LEFT ? 0 : collection_count(list) - 1, end == LIST_RIGHT, &cursor);
    for (uint64_t i = 0; i < count && collection_next(&cursor, &item); i++) {
        resp_bulk(c->reply, item.member);
    }
    return remove_items(list, end, count);
}

/* Pops up to `count` items, and replies with an array of them. */
static bool pop_array(struct command_context *c, struct collection *list, enum list_end end, uint64_t count)
{
    count = count < collection_count(list) ? count : collection_count(list);
    resp_array(c->reply, (uint32_t)count);
    return list_pop(c, list, end, count);
}

void pop_reply_key(const struct collection *source)
{
    resp_bulk(source->c->reply, source->c->db != 0 ? database_name(source->key.name) : source->key.name);
}

bool list_pop_with_key(struct command_context *c, struct collection *list, enum list_end end, uint64_t count)
{
    resp_array(c->reply, 2);
    pop_reply_key(list);
    return pop_array(c, list, end, count);
}

static void pop(struct command_context *c, enum list_end end)
{
    struct collection list;
    uint64_t count = 1;
    bool has_count = c->argc == 3;
    if ((c->argc > 3 && !command_arity_error(c)) ||
        (has_count && !command_at_least(c, c->argv[2], 0, MUST_BE_POSITIVE_TEXT, &count)) ||
        !collection_open_pop(c, c->argv[1], KEY_LIST, &list)) {
        return;
    }
    if (collection_count(&list) == 0) {
        has_count ? put_null_array(c->reply, c->proto) : resp_null(c->reply);
    } else if (has_count) {
        pop_array(c, &list, end, count);
    } else {
        list_pop(c, &list, end, 1);
    }
}

static void lpop_command(struct command_context *c)
{
    pop(c, LIST_LEFT);
}

static void rpop_command(struct command_context *c)
{
    pop(c, LIST_RIGHT);
}

bool multi_pop_parse(struct command_context *c, uint32_t at, const char *first, const char *last, struct multi_pop *pop)
{
    uint64_t n_keys;
    if (!command_at_least(c, c->argv[at], 1, "numkeys should be greater than 0", &n_keys)) {
        return false;
    }
    if (n_keys >= c->argc - at - 1) {
        return command_syntax_error(c);
    }
    uint32_t end_at = at + 1 + (uint32_t)n_keys, options = c->argc - end_at - 1;
    *pop = (struct multi_pop){.keys = c->argv + at + 1,
                              .n_keys = (uint32_t)n_keys,
                              .from_last = slice_ieq(c->argv[end_at], last),
                              .count = 1};
    if (!pop->from_last && !slice_ieq(c->argv[end_at], first)) {
        return command_syntax_error(c);
    }
    bool has_count = options >= 2 && slice_ieq(c->argv[end_at + 1], "COUNT");
    if (has_count && !command_at_least(c, c->argv[end_at + 2], 1, "count should be greater than 0", &pop->count)) {
        return false;
    }
    return options == (has_count ? 2 : 0) || command_syntax_error(c);
}

bool pop_open_source(struct command_context *c, const slice_t *keys, uint32_t n_keys, enum key_type type,
                     struct collection *source)
{
    for (uint32_t i = 0; i < n_keys && collection_open_pop(c, keys[i], type, source); i++) {
        if (collection_count(source) > 0) {
            return true;
        }
    }
    return false;
}

static void lmpop_command(struct command_context *c)
{
    struct multi_pop pop = {0};
    struct collection list;
    if (!multi_pop_parse(c, 1, "LEFT", "RIGHT", &pop)) {
        return;
    }
    if (pop_open_source(c, pop.keys, pop.n_keys, KEY_LIST, &list)) {
        list_pop_with_key(c, &list, pop.from_last ? LIST_RIGHT : LIST_LEFT, pop.count);
    } else if (c->reply->len == c->reply_start) {
        put_null_array(c->reply, c->proto);
    }
}

/* --- Moving */

/* The item is pushed before it is removed, so that a push that fails loses nothing, and a list that is rotated never
 * becomes empty and keeps its expiry. */
bool list_move(struct command_context *c, struct collection *source, enum list_end from, slice_t destination,
               enum list_end to)
{
    struct collection other;
    struct element item;
    bool rotates = slice_eq(source->key.name, destination);
    if ((!rotates && !collection_open_write(c, destination, KEY_LIST, &other)) ||
        !collection_at(source, from == LIST_LEFT ? 0 : collection_count(source) - 1, &item)) {
        return false;
    }
    resp_bulk(c->reply, item.member);
    return list_push(rotates ? source : &other, to, &item.member, 1) &&
           (!rotates || collection_open_write(c, destination, KEY_LIST, source)) && remove_items(source, from, 1);
}

static void move(struct command_context *c, enum list_end from, enum list_end to)
{
    struct collection source;
    if (!collection_open_pop(c, c->argv[1], KEY_LIST, &source)) {
        return;
    }
    if (collection_count(&source) == 0) {
        resp_null(c->reply);
    } else {
        list_move(c, &source, from, c->argv[2], to);
    }
}

static void lmove_command(struct command_context *c)
{
    enum list_end from, to;
    if (list_parse_end(c, c->argv[3], &from) && list_parse_end(c, c->argv[4], &to)) {
        move(c, from, to);
    }
}

static void rpoplpush_command(struct command_context *c)
{
    move(c, LIST_RIGHT, LIST_LEFT);
}

#define PUSH (KEY_WRITE | CMD_FAST | CMD_MANY_ARGS)
#define POP (KEY_WRITE | CMD_FAST | CMD_BIG_REPLY)
#define ELEMENTS "key element [element ...]"

static const struct command ROWS[] = {
    {"LPUSH", -3, PUSH, engine_handle, "list", "Prepends elements to a list and returns its length.", ELEMENTS, "0.6.0",
     FEATURE_ENGINE, ONE_KEY, lpush_command, TRAIT_GROWS},
    {"RPUSH", -3, PUSH, engine_handle, "list", "Appends elements to a list and returns its length.", ELEMENTS, "0.6.0",
     FEATURE_ENGINE, ONE_KEY, rpush_command, TRAIT_GROWS},
    {"LPUSHX", -3, PUSH, engine_handle, "list", "Prepends elements to a list only if it exists.", ELEMENTS, "0.6.0",
     FEATURE_ENGINE, ONE_KEY, lpushx_command, TRAIT_GROWS | TRAIT_CONDITIONAL},
    {"RPUSHX", -3, PUSH, engine_handle, "list", "Appends elements to a list only if it exists.", ELEMENTS, "0.6.0",
     FEATURE_ENGINE, ONE_KEY, rpushx_command, TRAIT_GROWS | TRAIT_CONDITIONAL},
    {"LPOP", -2, POP, engine_handle, "list", "Removes and returns the first elements of a list.", "key [count]",
     "0.6.0", FEATURE_ENGINE, ONE_KEY, lpop_command, TRAIT_FREES},
    {"RPOP", -2, POP, engine_handle, "list", "Removes and returns the last elements of a list.", "key [count]", "0.6.0",
     FEATURE_ENGINE, ONE_KEY, rpop_command, TRAIT_FREES},
    {"LMPOP", -4, KEY_WRITE | CMD_BIG_REPLY, engine_handle, "list",
     "Pops elements from the first of several lists that is not empty.",
     "numkeys key [key ...] <LEFT | RIGHT> [COUNT count]", "0.6.0", FEATURE_ENGINE, COUNTED_KEYS(1), lmpop_command,
     TRAIT_FREES},
    {"LMOVE", 5, KEY_WRITE | CMD_BIG_REPLY, engine_handle, "list",
     "Moves an element from one list to another and returns it.", "source destination <LEFT | RIGHT> <LEFT | RIGHT>",
     "0.6.0", FEATURE_ENGINE, TWO_KEYS, lmove_command, TRAIT_GROWS | TRAIT_CONDITIONAL},
    {"RPOPLPUSH", 3, KEY_WRITE | CMD_BIG_REPLY, engine_handle, "list", "The same as LMOVE with RIGHT LEFT.",
     "source destination", "0.6.0", FEATURE_ENGINE, TWO_KEYS, rpoplpush_command, TRAIT_GROWS | TRAIT_CONDITIONAL},
};
const struct command_table list_pops_rows = COMMAND_TABLE(ROWS);
