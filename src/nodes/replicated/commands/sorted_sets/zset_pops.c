/* Implements ZPOPMIN, ZPOPMAX and ZMPOP. */
#include "nodes/replicated/commands/sorted_sets/zset_pops.h"

#include "nodes/replicated/reply_helpers.h"
#include "nodes/replicated/commands/command_tables.h"
#include "nodes/replicated/commands/lists/list_pops.h"
#include "nodes/replicated/commands/sorted_sets/zset_scores.h"

bool zset_pop(struct collection *zset, bool max, uint64_t count, enum zset_pop_reply shape)
{
    struct command_context *c = zset->c;
    uint64_t size = collection_count(zset);
    struct zset_span span = {.count = count < size ? count : size};
    struct element element;
    span.first = max ? size - span.count : 0;
    if (shape == ZSET_POP_KEY_FLAT || shape == ZSET_POP_KEY_PAIRS) {
        resp_array(c->reply, shape == ZSET_POP_KEY_FLAT ? 3 : 2);
        pop_reply_key(zset);
    }
    if (shape != ZSET_POP_KEY_FLAT) {
        zset_reply_span(c, zset, span, max, shape == ZSET_POP_FLAT ? ZSET_FLAT : ZSET_PAIRS);
    } else if (collection_at(zset, span.first, &element)) {
        resp_bulk(c->reply, element.member);
        score_reply(c, score_decode(element.score));
    }
    if (span.count > 0) {
        collection_remove_range(zset, span.first, span.count);
    }
    return collection_modified(zset, max ? "zpopmax" : "zpopmin");
}

static void pop_from_one_key(struct command_context *c, bool max)
{
    struct collection zset;
    uint64_t count = 1;
    if (c->argc > 3) {
        command_syntax_error(c);
    } else if ((c->argc == 2 || command_at_least(c, c->argv[2], 0, MUST_BE_POSITIVE_TEXT, &count)) &&
               collection_open_pop(c, c->argv[1], KEY_ZSET, &zset)) {
        zset_pop(&zset, max, count, c->argc == 3 && c->proto == 3 ? ZSET_POP_PAIRS : ZSET_POP_FLAT);
    }
}

static void zpopmin_command(struct command_context *c)
{
    pop_from_one_key(c, false);
}

static void zpopmax_command(struct command_context *c)
{
    pop_from_one_key(c, true);
}

static void zmpop_command(struct command_context *c)
{
    struct multi_pop pop;
    struct collection zset;
    if (!multi_pop_parse(c, 1, "MIN", "MAX", &pop)) {
        return;
    }
    if (pop_open_source(c, pop.keys, pop.n_keys, KEY_ZSET, &zset)) {
        zset_pop(&zset, pop.from_last, pop.count, ZSET_POP_KEY_PAIRS);
    } else if (c->reply->len == c->reply_start) {
        put_null_array(c->reply, c->proto);
    }
}

static const struct command ROWS[] = {
    {"ZPOPMIN", -2, KEY_WRITE | CMD_FAST, engine_handle, "sorted-set",
     "Removes and returns the members with the lowest scores.", "key [count]", "0.6.0", FEATURE_ENGINE, ONE_KEY,
     zpopmin_command, TRAIT_FREES},
    {"ZPOPMAX", -2, KEY_WRITE | CMD_FAST, engine_handle, "sorted-set",
     "Removes and returns the members with the highest scores.", "key [count]", "0.6.0", FEATURE_ENGINE, ONE_KEY,
     zpopmax_command, TRAIT_FREES},
    {"ZMPOP", -4, KEY_WRITE | CMD_MANY_ARGS, engine_handle, "sorted-set",
     "Removes and returns the lowest or highest members of the first sorted set that exists.",
     "numkeys key [key ...] <MIN | MAX> [COUNT count]", "0.6.0", FEATURE_ENGINE, COUNTED_KEYS(1), zmpop_command,
     TRAIT_FREES},
};
const struct command_table zset_pops_rows = COMMAND_TABLE(ROWS);
