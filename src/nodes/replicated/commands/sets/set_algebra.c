/* Implements the intersection, union and difference of sets. SMEMBERS is the intersection of one set. */
#include "nodes/replicated/commands/command_tables.h"
#include "nodes/replicated/commands/common/collection_operands.h"

#include "nodes/replicated/reply_helpers.h"
#include "utils/alloc.h"

/* The work of opening one more set. */
enum { OPERAND_WORK = 2000 };

enum set_operation { SET_INTERSECTION, SET_UNION, SET_DIFFERENCE };

/* The sets that a command combines. */
struct operands {
    struct command_context *c;
    struct operand *sets;
    uint32_t n;
};

/* Receives the members of a result, and counts them. If both pointers are NULL, it only counts. */
struct output {
    struct buf *reply;
    struct collection *set;
    uint64_t count;
    uint64_t limit; /* 0 means no limit */
};

/* Opens n sets whose names begin at argv[first]. The caller frees o->sets, even after an error. */
static bool open_operands(struct command_context *c, uint32_t first, uint32_t n, struct operands *o)
{
    *o = (struct operands){.c = c, .n = n};
    bool ok = command_charge(c, (uint64_t)(n - 1) * OPERAND_WORK);
    o->sets = ok ? xmalloc(n * sizeof *o->sets) : NULL;
    for (uint32_t i = 0; i < n && ok; i++) {
        ok = operand_open(c, first + i, KEY_SET, &o->sets[i]);
    }
    return ok;
}

static void output_member(struct output *out, const struct element *element)
{
    out->count++;
    if (out->reply != NULL) {
        resp_bulk(out->reply, element->member);
    } else if (out->set != NULL) {
        collection_put(out->set, element);
    }
}

/* Outputs the members of a set, except for those in `excluded`, which may be NULL. */
static void output_set(struct collection *set, struct exclusion *excluded, struct output *out)
{
    struct collection_cursor cursor;
    collection_seek(set, 0, false, &cursor);
    for (struct element element; collection_next(&cursor, &element);) {
        if (excluded == NULL || !exclusion_has(excluded, element.member)) {
            output_member(out, &element);
        }
    }
}

static void intersect(const struct operands *o, struct output *out)
{
    struct collection set;
    struct collection_cursor cursor;
    struct element element;
    uint32_t smallest = 0;
    for (uint32_t i = 1; i < o->n; i++) {
        smallest = o->sets[i].count < o->sets[smallest].count ? i : smallest;
    }
    operand_load(o->c, &o->sets[smallest], &set);
    collection_seek(&set, 0, false, &cursor);
    while ((out->limit == 0 || out->count < out->limit) && collection_next(&cursor, &element)) {
        bool passes = true;
        for (uint32_t i = 0; i < o->n && passes; i++) {
            passes = i == smallest || operand_find(o->c, &o->sets[i], element.member, NULL);
        }
        if (passes) {
            output_member(out, &element);
        }
    }
}

/* Outputs the result. The union outputs a member once for each operand that has it, so its output must be a set. */
static void combine(const struct operands *o, enum set_operation operation, struct output *out)
{
    struct collection set;
    struct exclusion excluded;
    switch (operation) {
    case SET_INTERSECTION:
        intersect(o, out);
        break;
    case SET_UNION:
        for (uint32_t i = 0; i < o->n; i++) {
            operand_load(o->c, &o->sets[i], &set);
            output_set(&set, NULL, out);
        }
        break;
    case SET_DIFFERENCE:
        exclusion_init(&excluded, o->c, o->sets, o->n);
        operand_load(o->c, &o->sets[0], &set);
        output_set(&set, &excluded, out);
        exclusion_fini(&excluded);
        break;
    }
}

static void reply_with_members(struct command_context *c, const struct operands *o, enum set_operation operation)
{
    struct output out = {.reply = c->reply};
    if (operation == SET_UNION) {
        struct collection result;
        collection_open_temporary(c, KEY_SET, &result);
        combine(o, SET_UNION, &(struct output){.set = &result});
        output_set(&result, NULL, &out);
        collection_discard(&result);
    } else {
        combine(o, operation, &out);
    }
    size_t members_end = c->reply->len;
    resp_set(c->reply, (uint32_t)out.count);
    move_tail_to(c->reply, members_end, c->reply_start);
}

/* Executes a command whose arguments are all operands. */
static void reply_with_result(struct command_context *c, enum set_operation operation)
{
    struct operands o;
    if (open_operands(c, 1, c->argc - 1, &o)) {
        reply_with_members(c, &o, operation);
    }
    free(o.sets);
}

/* Executes a command whose first argument is the destination. */
static void store_result(struct command_context *c, enum set_operation operation, const char *event)
{
    struct operands o;
    struct collection result;
    if (open_operands(c, 2, c->argc - 2, &o)) {
        collection_open_temporary(c, KEY_SET, &result);
        combine(&o, operation, &(struct output){.set = &result});
        resp_u64(c->reply, collection_count(&result));
        collection_store(&result, c->argv[1], event);
    }
    free(o.sets);
}

static void sinter_command(struct command_context *c)
{
    reply_with_result(c, SET_INTERSECTION);
}

static void sunion_command(struct command_context *c)
{
    reply_with_result(c, SET_UNION);
}

static void sdiff_command(struct command_context *c)
{
    reply_with_result(c, SET_DIFFERENCE);
}

static void sinterstore_command(struct command_context *c)
{
    store_result(c, SET_INTERSECTION, "sinterstore");
}

static void sunionstore_command(struct command_context *c)
{
    store_result(c, SET_UNION, "sunionstore");
}

static void sdiffstore_command(struct command_context *c)
{
    store_result(c, SET_DIFFERENCE, "sdiffstore");
}

static void sintercard_command(struct command_context *c)
{
    struct operands o;
    struct output out = {0};
    uint64_t n;
    if (!command_at_least(c, c->argv[1], 1, "numkeys should be greater than 0", &n) ||
        (n > c->argc - 2 && !command_error(c, "ERR", "Number of keys can't be greater than number of args"))) {
        return;
    }
    for (uint32_t i = 2 + (uint32_t)n; i < c->argc; i += 2) {
        if (((i + 1 == c->argc || !slice_ieq(c->argv[i], "LIMIT")) && !command_syntax_error(c)) ||
            !command_at_least(c, c->argv[i + 1], 0, "LIMIT can't be negative", &out.limit)) {
            return;
        }
    }
    if (open_operands(c, 2, (uint32_t)n, &o)) {
        combine(&o, SET_INTERSECTION, &out);
        resp_u64(c->reply, out.count);
    }
    free(o.sets);
}

#define READS (KEY_READ | CMD_MANY_ARGS | CMD_BIG_REPLY)
#define STORES (KEY_WRITE | CMD_MANY_ARGS)

static const struct command ROWS[] = {
    {"SMEMBERS", 2, KEY_READ | CMD_BIG_REPLY, engine_handle, "set", "Returns all members of a set.", "key", "0.6.0",
     FEATURE_ENGINE, ONE_KEY, sinter_command},
    {"SINTER", -2, READS, engine_handle, "set", "Returns the intersection of sets.", "key [key ...]", "0.6.0",
     FEATURE_ENGINE, ALL_KEYS, sinter_command},
    {"SUNION", -2, READS, engine_handle, "set", "Returns the union of sets.", "key [key ...]", "0.6.0", FEATURE_ENGINE,
     ALL_KEYS, sunion_command},
    {"SDIFF", -2, READS, engine_handle, "set", "Returns the members of the first set that are in none of the others.",
     "key [key ...]", "0.6.0", FEATURE_ENGINE, ALL_KEYS, sdiff_command},
    {"SINTERCARD", -3, KEY_READ | CMD_MANY_ARGS, engine_handle, "set",
     "Counts the members of the intersection of sets.", "numkeys key [key ...] [LIMIT limit]", "0.6.0", FEATURE_ENGINE,
     COUNTED_KEYS(1), sintercard_command},
    {"SINTERSTORE", -3, STORES, engine_handle, "set", "Stores the intersection of sets and returns its size.",
     "destination key [key ...]", "0.6.0", FEATURE_ENGINE, ALL_KEYS, sinterstore_command, TRAIT_GROWS},
    {"SUNIONSTORE", -3, STORES, engine_handle, "set", "Stores the union of sets and returns its size.",
     "destination key [key ...]", "0.6.0", FEATURE_ENGINE, ALL_KEYS, sunionstore_command, TRAIT_GROWS},
    {"SDIFFSTORE", -3, STORES, engine_handle, "set", "Stores the difference of sets and returns its size.",
     "destination key [key ...]", "0.6.0", FEATURE_ENGINE, ALL_KEYS, sdiffstore_command, TRAIT_GROWS},
};
const struct command_table set_algebra_rows = COMMAND_TABLE(ROWS);
