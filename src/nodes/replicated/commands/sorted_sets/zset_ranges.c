/* Implements the commands that count, read, store or remove a range of a sorted set. Each kind of range is first
 * converted into a span of ranks. */
#include "nodes/replicated/commands/command_tables.h"
#include "nodes/replicated/commands/sorted_sets/zset_scores.h"

#include "utils/array.h"

#include "utils/slice_order.h"

/* --- Ranges */

enum range_kind { BY_RANK, BY_SCORE, BY_LEX };

/* One end of a range. Only the fields for the range's kind are used. */
struct limit {
    int64_t rank;
    double score;
    slice_t member;
    int infinite; /* -1 for "-" and 1 for "+" in a lexicographical range */
    bool exclusive;
};

struct range {
    enum range_kind kind;
    struct limit min, max;
};

static bool parse_limit(struct command_context *c, enum range_kind kind, slice_t arg, struct limit *limit)
{
    uint8_t first = arg.len > 0 ? arg.ptr[0] : '\0';
    slice_t rest = arg.len > 0 ? slice_of(arg.ptr + 1, arg.len - 1) : arg;
    *limit = (struct limit){.member = rest, .exclusive = first == '('};
    if (kind == BY_RANK) {
        return command_int(c, arg, &limit->rank);
    }
    if (kind == BY_SCORE) {
        return score_parse_limit(c, limit->exclusive ? rest : arg, &limit->score);
    }
    if (rest.len == 0 || rest.ptr[0] == '\0') {
        limit->infinite = (first == '+') - (first == '-');
    }
    return first == '(' || first == '[' || limit->infinite != 0 ||
           command_error(c, "ERR", "min or max not valid string range item");
}

static bool parse_range(struct command_context *c, enum range_kind kind, slice_t min, slice_t max, struct range *range)
{
    range->kind = kind;
    return parse_limit(c, kind, min, &range->min) && parse_limit(c, kind, max, &range->max);
}

/* Counts the members below a limit, and with `or_equal` also one that equals it. The search ignores the scores, so that
 * it works whenever the members are in lexicographical order. */
static uint64_t count_members_below(struct collection *zset, const struct limit *limit, bool or_equal)
{
    uint64_t low = 0, high = collection_count(zset);
    struct element element;
    if (limit->infinite != 0) {
        return limit->infinite < 0 ? low : high;
    }
    while (low < high && collection_at(zset, (low + high) / 2, &element)) {
        int order = slice_compare(element.member, limit->member);
        if (order < 0 || (order == 0 && or_equal)) {
            low = (low + high) / 2 + 1;
        } else {
            high = (low + high) / 2;
        }
    }
    return low;
}

/* Returns the rank at which a range begins, or the rank after its end if `is_max` is set. */
static uint64_t rank_of_limit(struct collection *zset, const struct range *range, bool is_max)
{
    const struct limit *limit = is_max ? &range->max : &range->min;
    bool or_equal = is_max != limit->exclusive;
    if (range->kind == BY_SCORE) {
        return collection_rank(zset, score_encode(limit->score) + or_equal, SLICE_NONE);
    }
    if (range->kind == BY_LEX) {
        return count_members_below(zset, limit, or_equal);
    }
    int64_t size = (int64_t)collection_count(zset), rank = limit->rank < 0 ? limit->rank + size : limit->rank;
    return (uint64_t)(rank < 0 ? 0 : rank >= size ? size : rank + is_max);
}

static struct zset_span span_of_range(struct collection *zset, const struct range *range)
{
    uint64_t first = rank_of_limit(zset, range, false), end = rank_of_limit(zset, range, true);
    return first < end ? (struct zset_span){first, end - first} : (struct zset_span){0};
}

/* --- Counting and removing */

static void count_range(struct command_context *c, enum range_kind kind)
{
    struct range range;
    struct collection zset;
    if (parse_range(c, kind, c->argv[2], c->argv[3], &range) && collection_open_read(c, c->argv[1], KEY_ZSET, &zset)) {
        resp_int(c->reply, (int64_t)span_of_range(&zset, &range).count);
    }
}

static void zcount_command(struct command_context *c)
{
    count_range(c, BY_SCORE);
}

static void zlexcount_command(struct command_context *c)
{
    count_range(c, BY_LEX);
}

static void remove_range(struct command_context *c, enum range_kind kind, const char *event)
{
    struct range range;
    struct collection zset;
    if (parse_range(c, kind, c->argv[2], c->argv[3], &range) && collection_open_write(c, c->argv[1], KEY_ZSET, &zset)) {
        struct zset_span span = span_of_range(&zset, &range);
        resp_int(c->reply, (int64_t)span.count);
        if (span.count > 0) {
            collection_remove_range(&zset, span.first, span.count);
        }
        collection_modified(&zset, event);
    }
}

static void zremrangebyrank_command(struct command_context *c)
{
    remove_range(c, BY_RANK, "zremrangebyrank");
}

static void zremrangebyscore_command(struct command_context *c)
{
    remove_range(c, BY_SCORE, "zremrangebyscore");
}

static void zremrangebylex_command(struct command_context *c)
{
    remove_range(c, BY_LEX, "zremrangebylex");
}

/* --- Reading and storing */

/* What ZRANGE or a related command asks for. */
struct query {
    enum range_kind kind;
    bool reverse;
    bool has_modes; /* the command takes BYSCORE, BYLEX and REV */
    bool stores;    /* the first argument is a destination */
    bool with_scores;
    int64_t offset, limit;
};

static bool parse_query_options(struct command_context *c, uint32_t first, struct query *q)
{
    q->limit = -1;
    for (uint32_t i = first; i < c->argc; i++) {
        slice_t arg = c->argv[i];
        if (!q->stores && slice_ieq(arg, "WITHSCORES")) {
            q->with_scores = true;
        } else if (slice_ieq(arg, "LIMIT") && i + 2 < c->argc) {
            if (!command_int(c, c->argv[i + 1], &q->offset) || !command_int(c, c->argv[i + 2], &q->limit)) {
                return false;
            }
            i += 2;
        } else if (q->has_modes && !q->reverse && slice_ieq(arg, "REV")) {
            q->reverse = true;
        } else if (q->has_modes && q->kind == BY_RANK && slice_ieq(arg, "BYSCORE")) {
            q->kind = BY_SCORE;
        } else if (q->has_modes && q->kind == BY_RANK && slice_ieq(arg, "BYLEX")) {
            q->kind = BY_LEX;
        } else {
            return command_syntax_error(c);
        }
    }
    if (q->limit != -1 && q->kind == BY_RANK) {
        return command_error(c, "ERR",
                             "syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX");
    }
    return !q->with_scores || q->kind != BY_LEX ||
           command_error(c, "ERR", "syntax error, WITHSCORES not supported in combination with BYLEX");
}

/* Applies the query's direction to ranks, or its LIMIT to other ranges. */
static struct zset_span span_of_query(struct collection *zset, const struct query *q, const struct range *range)
{
    struct zset_span span = span_of_range(zset, range);
    if (q->kind == BY_RANK) {
        span.first = q->reverse ? collection_count(zset) - span.first - span.count : span.first;
        return span;
    }
    if (q->offset < 0 || (uint64_t)q->offset >= span.count) {
        return (struct zset_span){0};
    }
    uint64_t left = span.count - (uint64_t)q->offset;
    uint64_t count = q->limit >= 0 && (uint64_t)q->limit < left ? (uint64_t)q->limit : left;
    return (struct zset_span){span.first + (q->reverse ? left - count : (uint64_t)q->offset), count};
}

static void store_span(struct command_context *c, struct collection *source, struct zset_span span)
{
    struct collection result;
    struct collection_cursor cursor;
    struct element element, *gathered = NULL;
    uint32_t n = 0, cap = 0;
    collection_open_temporary(c, KEY_ZSET, &result);
    collection_seek(source, span.first, false, &cursor);
    for (uint64_t i = 0; i < span.count && collection_next(&cursor, &element); i++) {
        if (command_limits(c)->runs_to_end) {
            *array_push(gathered, n, cap) = element;
        } else {
            collection_put(&result, &element); /* Cluster version 8 charges for each member separately. */
        }
    }
    collection_fill(&result, gathered, n);
    free(gathered);
    resp_int(c->reply, (int64_t)span.count);
    collection_store(&result, c->argv[1], "zrangestore");
}

static void run_query(struct command_context *c, struct query q)
{
    struct range range;
    struct collection zset;
    uint32_t key = q.stores ? 2 : 1;
    if (!parse_query_options(c, key + 3, &q)) {
        return;
    }
    bool max_first = q.reverse && q.kind != BY_RANK;
    if (!parse_range(c, q.kind, c->argv[key + 1 + max_first], c->argv[key + 2 - max_first], &range) ||
        !collection_open_read(c, c->argv[key], KEY_ZSET, &zset)) {
        return;
    }
    struct zset_span span = span_of_query(&zset, &q, &range);
    if (q.stores) {
        store_span(c, &zset, span);
    } else {
        zset_reply_span(c, &zset, span, q.reverse, zset_layout_of(c, q.with_scores));
    }
}

static void zrange_command(struct command_context *c)
{
    run_query(c, (struct query){.kind = BY_RANK, .has_modes = true});
}

static void zrangestore_command(struct command_context *c)
{
    run_query(c, (struct query){.kind = BY_RANK, .has_modes = true, .stores = true});
}

static void zrevrange_command(struct command_context *c)
{
    run_query(c, (struct query){.kind = BY_RANK, .reverse = true});
}

static void zrangebyscore_command(struct command_context *c)
{
    run_query(c, (struct query){.kind = BY_SCORE});
}

static void zrevrangebyscore_command(struct command_context *c)
{
    run_query(c, (struct query){.kind = BY_SCORE, .reverse = true});
}

static void zrangebylex_command(struct command_context *c)
{
    run_query(c, (struct query){.kind = BY_LEX});
}

static void zrevrangebylex_command(struct command_context *c)
{
    run_query(c, (struct query){.kind = BY_LEX, .reverse = true});
}

#define READS_RANGE (KEY_READ | CMD_BIG_REPLY)

static const struct command ROWS[] = {
    {"ZCOUNT", 4, KEY_READ | CMD_FAST, engine_handle, "sorted-set", "Counts the members in a range of scores.",
     "key min max", "0.6.0", FEATURE_ENGINE, ONE_KEY, zcount_command},
    {"ZLEXCOUNT", 4, KEY_READ | CMD_FAST, engine_handle, "sorted-set",
     "Counts the members in a lexicographical range. All members must have the same score.", "key min max", "0.6.0",
     FEATURE_ENGINE, ONE_KEY, zlexcount_command},
    {"ZRANGE", -4, READS_RANGE, engine_handle, "sorted-set",
     "Returns the members in a range of ranks or scores, or in a lexicographical range.",
     "key start stop [BYSCORE | BYLEX] [REV] [LIMIT offset count] [WITHSCORES]", "0.6.0", FEATURE_ENGINE, ONE_KEY,
     zrange_command},
    {"ZRANGESTORE", -5, KEY_WRITE, engine_handle, "sorted-set", "Stores a range of a sorted set in a key.",
     "destination source start stop [BYSCORE | BYLEX] [REV] [LIMIT offset count]", "0.6.0", FEATURE_ENGINE, TWO_KEYS,
     zrangestore_command, TRAIT_GROWS},
    {"ZREVRANGE", -4, READS_RANGE, engine_handle, "sorted-set", "The same as ZRANGE with REV.",
     "key start stop [WITHSCORES]", "0.6.0", FEATURE_ENGINE, ONE_KEY, zrevrange_command},
    {"ZRANGEBYSCORE", -4, READS_RANGE, engine_handle, "sorted-set", "The same as ZRANGE with BYSCORE.",
     "key min max [WITHSCORES] [LIMIT offset count]", "0.6.0", FEATURE_ENGINE, ONE_KEY, zrangebyscore_command},
    {"ZREVRANGEBYSCORE", -4, READS_RANGE, engine_handle, "sorted-set", "The same as ZRANGE with BYSCORE and REV.",
     "key max min [WITHSCORES] [LIMIT offset count]", "0.6.0", FEATURE_ENGINE, ONE_KEY, zrevrangebyscore_command},
    {"ZRANGEBYLEX", -4, READS_RANGE, engine_handle, "sorted-set", "The same as ZRANGE with BYLEX.",
     "key min max [LIMIT offset count]", "0.6.0", FEATURE_ENGINE, ONE_KEY, zrangebylex_command},
    {"ZREVRANGEBYLEX", -4, READS_RANGE, engine_handle, "sorted-set", "The same as ZRANGE with BYLEX and REV.",
     "key max min [LIMIT offset count]", "0.6.0", FEATURE_ENGINE, ONE_KEY, zrevrangebylex_command},
    {"ZREMRANGEBYRANK", 4, KEY_WRITE, engine_handle, "sorted-set", "Removes the members in a range of ranks.",
     "key start stop", "0.6.0", FEATURE_ENGINE, ONE_KEY, zremrangebyrank_command, TRAIT_FREES},
    {"ZREMRANGEBYSCORE", 4, KEY_WRITE, engine_handle, "sorted-set", "Removes the members in a range of scores.",
     "key min max", "0.6.0", FEATURE_ENGINE, ONE_KEY, zremrangebyscore_command, TRAIT_FREES},
    {"ZREMRANGEBYLEX", 4, KEY_WRITE, engine_handle, "sorted-set",
     "Removes the members in a lexicographical range. All members must have the same score.", "key min max", "0.6.0",
     FEATURE_ENGINE, ONE_KEY, zremrangebylex_command, TRAIT_FREES},
};
const struct command_table zset_ranges_rows = COMMAND_TABLE(ROWS);
