/* Implements the commands on single members of a sorted set. Ranges are in zset_ranges.c. */
#include "nodes/replicated/reply_helpers.h"
#include "nodes/replicated/commands/command_tables.h"
#include "nodes/replicated/commands/common/collection_sampling.h"
#include "nodes/replicated/commands/common/collection_scan.h"
#include "nodes/replicated/commands/sorted_sets/zset_scores.h"
#include "utils/alloc.h"

#include <math.h>
#include <stdlib.h>

/* --- ZADD */

struct zadd {
    bool nx, xx, gt, lt, ch, incr;
    uint32_t first, pairs; /* the index of the first score, and the number of scores */
    int64_t added, updated;
};

static bool parse_zadd_options(struct command_context *c, struct zadd *z)
{
    for (z->first = 2; z->first < c->argc; z->first++) {
        slice_t arg = c->argv[z->first];
        bool *flag = slice_ieq(arg, "NX")     ? &z->nx
                     : slice_ieq(arg, "XX")   ? &z->xx
                     : slice_ieq(arg, "GT")   ? &z->gt
                     : slice_ieq(arg, "LT")   ? &z->lt
                     : slice_ieq(arg, "CH")   ? &z->ch
                     : slice_ieq(arg, "INCR") ? &z->incr
                                              : NULL;
        if (flag == NULL) {
            break;
        }
        *flag = true;
    }
    z->pairs = (c->argc - z->first) / 2;
    if (z->pairs == 0 || (c->argc - z->first) % 2 != 0) {
        return command_syntax_error(c);
    }
    if (z->nx && z->xx) {
        return command_error(c, "ERR", "XX and NX options at the same time are not compatible");
    }
    if (z->nx + z->gt + z->lt > 1) {
        return command_error(c, "ERR", "GT, LT, and/or NX options at the same time are not compatible");
    }
    return !z->incr || z->pairs == 1 || command_error(c, "ERR", "INCR option supports a single increment-element pair");
}

/* Gives a member its new score, and returns true unless the options forbid that. With INCR the old score is first added
 * to *score. If that makes it NaN, nothing is changed. */
static bool add_member(struct collection *zset, struct zadd *z, slice_t member, double *score)
{
    struct element element;
    bool exists = collection_find(zset, member, &element);
    if (exists ? z->nx : z->xx) {
        return false;
    }
    if (exists) {
        double old = score_decode(element.score);
        *score = z->incr ? *score + old : *score;
        if (isnan(*score) || (z->gt && *score <= old) || (z->lt && *score >= old)) {
            return false;
        }
        if (*score == old) {
            return true;
        }
    }
    collection_put(zset, &(struct element){.member = member, .score = score_encode(*score)});
    z->added += !exists;
    z->updated += exists;
    return true;
}

static void add_members(struct command_context *c, struct zadd *z, double *scores)
{
    struct collection zset;
    bool allowed = false;
    for (uint32_t i = 0; i < z->pairs; i++) {
        if (!score_parse(c, c->argv[z->first + 2 * i], "value is not a valid float", &scores[i])) {
            return;
        }
    }
    if (!collection_open_write(c, c->argv[1], KEY_ZSET, &zset)) {
        return;
    }
    for (uint32_t i = 0; i < z->pairs; i++) {
        allowed = add_member(&zset, z, c->argv[z->first + 2 * i + 1], &scores[i]);
    }
    if (!z->incr) {
        resp_int(c->reply, z->added + (z->ch ? z->updated : 0));
    } else if (isnan(scores[0])) {
        command_error(c, "ERR", "resulting score is not a number (NaN)");
    } else if (allowed) {
        score_reply(c, scores[0]);
    } else {
        resp_null(c->reply);
    }
    collection_modified(&zset, z->incr ? "zincr" : "zadd");
}

static void add(struct command_context *c, struct zadd z)
{
    if (parse_zadd_options(c, &z)) {
        double *scores = xmalloc(z.pairs * sizeof *scores);
        add_members(c, &z, scores);
        free(scores);
    }
}

static void zadd_command(struct command_context *c)
{
    add(c, (struct zadd){0});
}

static void zincrby_command(struct command_context *c)
{
    add(c, (struct zadd){.incr = true});
}

static void zrem_command(struct command_context *c)
{
    struct collection zset;
    int64_t removed = 0;
    if (collection_open_write(c, c->argv[1], KEY_ZSET, &zset)) {
        for (uint32_t i = 2; i < c->argc; i++) {
            removed += collection_remove(&zset, c->argv[i]);
        }
        resp_int(c->reply, removed);
        collection_modified(&zset, "zrem");
    }
}

/* --- Reading */

static void zcard_command(struct command_context *c)
{
    struct collection zset;
    if (collection_open_read(c, c->argv[1], KEY_ZSET, &zset)) {
        resp_int(c->reply, (int64_t)collection_count(&zset));
    }
}

static void reply_score_of(struct command_context *c, struct collection *zset, slice_t member)
{
    struct element element;
    if (collection_find(zset, member, &element)) {
        score_reply(c, score_decode(element.score));
    } else {
        resp_null(c->reply);
    }
}

static void zscore_command(struct command_context *c)
{
    struct collection zset;
    if (collection_open_read(c, c->argv[1], KEY_ZSET, &zset)) {
        reply_score_of(c, &zset, c->argv[2]);
    }
}

static void zmscore_command(struct command_context *c)
{
    struct collection zset;
    if (collection_open_read(c, c->argv[1], KEY_ZSET, &zset)) {
        resp_array(c->reply, c->argc - 2);
        for (uint32_t i = 2; i < c->argc && !collection_failed(&zset); i++) {
            reply_score_of(c, &zset, c->argv[i]);
        }
    }
}

static void reply_rank(struct command_context *c, bool reverse)
{
    struct collection zset;
    struct element element;
    bool with_score = c->argc == 4;
    if ((c->argc > 4 && !command_arity_error(c)) ||
        (with_score && !slice_ieq(c->argv[3], "WITHSCORE") && !command_syntax_error(c)) ||
        !collection_open_read(c, c->argv[1], KEY_ZSET, &zset)) {
        return;
    }
    if (!collection_find(&zset, c->argv[2], &element)) {
        with_score ? put_null_array(c->reply, c->proto) : resp_null(c->reply);
        return;
    }
    uint64_t rank = collection_rank(&zset, element.score, element.member);
    if (with_score) {
        resp_array(c->reply, 2);
    }
    resp_int(c->reply, (int64_t)(reverse ? collection_count(&zset) - 1 - rank : rank));
    if (with_score) {
        score_reply(c, score_decode(element.score));
    }
}

static void zrank_command(struct command_context *c)
{
    reply_rank(c, false);
}

static void zrevrank_command(struct command_context *c)
{
    reply_rank(c, true);
}

static void put_score_as_double(struct buf *reply, const struct element *element)
{
    score_put_double(reply, score_decode(element->score));
}

static void zrandmember_command(struct command_context *c)
{
    collection_random_command(c, KEY_ZSET, "WITHSCORES", put_score_as_double);
}

static void put_score_as_bulk(struct buf *reply, const struct element *element)
{
    score_put_bulk(reply, score_decode(element->score));
}

static void zscan_command(struct command_context *c)
{
    collection_scan_command(c, KEY_ZSET, put_score_as_bulk);
}

static const struct command ROWS[] = {
    {"ZADD", -4, KEY_WRITE | CMD_FAST | CMD_MANY_ARGS, engine_handle, "sorted-set",
     "Adds members to a sorted set, or changes their scores.",
     "key [NX | XX] [GT | LT] [CH] [INCR] score member [score member ...]", "0.6.0", FEATURE_ENGINE, ONE_KEY,
     zadd_command, TRAIT_GROWS | TRAIT_CONDITIONAL},
    {"ZINCRBY", 4, KEY_WRITE | CMD_FAST, engine_handle, "sorted-set", "Increments the score of a member.",
     "key increment member", "0.6.0", FEATURE_ENGINE, ONE_KEY, zincrby_command, TRAIT_GROWS},
    {"ZREM", -3, KEY_WRITE | CMD_FAST | CMD_MANY_ARGS, engine_handle, "sorted-set",
     "Removes members from a sorted set.", "key member [member ...]", "0.6.0", FEATURE_ENGINE, ONE_KEY, zrem_command,
     TRAIT_FREES},
    {"ZCARD", 2, KEY_READ | CMD_FAST, engine_handle, "sorted-set", "Returns the number of members of a sorted set.",
     "key", "0.6.0", FEATURE_ENGINE, ONE_KEY, zcard_command},
    {"ZSCORE", 3, KEY_READ | CMD_FAST, engine_handle, "sorted-set", "Returns the score of a member.", "key member",
     "0.6.0", FEATURE_ENGINE, ONE_KEY, zscore_command},
    {"ZMSCORE", -3, KEY_READ | CMD_FAST | CMD_MANY_ARGS, engine_handle, "sorted-set",
     "Returns the scores of several members.", "key member [member ...]", "0.6.0", FEATURE_ENGINE, ONE_KEY,
     zmscore_command},
    {"ZRANK", -3, KEY_READ | CMD_FAST, engine_handle, "sorted-set",
     "Returns the rank of a member, counted from the lowest score.", "key member [WITHSCORE]", "0.6.0", FEATURE_ENGINE,
     ONE_KEY, zrank_command},
    {"ZREVRANK", -3, KEY_READ | CMD_FAST, engine_handle, "sorted-set",
     "Returns the rank of a member, counted from the highest score.", "key member [WITHSCORE]", "0.6.0", FEATURE_ENGINE,
     ONE_KEY, zrevrank_command},
    {"ZRANDMEMBER", -2, KEY_READ | CMD_BIG_REPLY, engine_handle, "sorted-set",
     "Returns random members of a sorted set. A negative count allows repetitions.", "key [count [WITHSCORES]]",
     "0.6.0", FEATURE_ENGINE, ONE_KEY, zrandmember_command},
    {"ZSCAN", -3, KEY_READ | CMD_BIG_REPLY, engine_handle, "sorted-set",
     "Lists the members of a sorted set and their scores page by page.", "key cursor [MATCH pattern] [COUNT count]",
     "0.6.0", FEATURE_ENGINE, ONE_KEY, zscan_command},
};
const struct command_table zsets_rows = COMMAND_TABLE(ROWS);
