/* Implements the union, intersection and difference of sorted sets. An input may also be a set, whose members then have
 * the score 1. */
#include "nodes/replicated/commands/command_tables.h"
#include "nodes/replicated/commands/sorted_sets/zset_scores.h"

#include "nodes/replicated/commands/common/collection_operands.h"
#include "nodes/replicated/engine/execution.h"
#include "utils/alloc.h"
#include "utils/array.h"
#include "utils/hash.h"

#include <math.h>
#include <stdlib.h>

/* The charges for each input, and for each of its members that goes into the result. */
enum { INPUT_WORK = 4000, GATHER_WORK = 100 };

/* What a gathered member counts as temporary data. */
enum { GATHERED_BYTES = 64 };

enum operation { UNION, INTERSECTION, DIFFERENCE };
enum output { REPLY_MEMBERS, REPLY_COUNT, STORE_MEMBERS };
enum aggregate { AGGREGATE_SUM, AGGREGATE_MIN, AGGREGATE_MAX };

struct combination {
    struct command_context *c;
    enum operation operation;
    enum output output;
    enum aggregate aggregate;
    bool with_scores;
    uint64_t limit; /* ZINTERCARD's LIMIT; 0 means none */
    uint32_t n;
    struct operand *inputs;
};

/* --- Arguments */

static bool open_input(struct command_context *c, uint32_t argument, struct operand *input)
{
    struct key key;
    if (!key_open_read(c, c->argv[argument], KEY_ANY, &key)) {
        return false;
    }
    return operand_open(c, argument, key.type == KEY_SET ? KEY_SET : KEY_ZSET, input);
}

static bool parse_aggregate(struct command_context *c, slice_t arg, enum aggregate *aggregate)
{
    *aggregate = slice_ieq(arg, "MIN") ? AGGREGATE_MIN : slice_ieq(arg, "MAX") ? AGGREGATE_MAX : AGGREGATE_SUM;
    return *aggregate != AGGREGATE_SUM || slice_ieq(arg, "SUM") || command_syntax_error(c);
}

static bool parse_options(struct command_context *c, uint32_t first, struct combination *k)
{
    bool computes_scores = k->operation != DIFFERENCE && k->output != REPLY_COUNT, ok = true;
    for (uint32_t i = first; i < c->argc && ok; i++) {
        slice_t arg = c->argv[i];
        uint32_t left = c->argc - i - 1;
        if (computes_scores && left >= k->n && slice_ieq(arg, "WEIGHTS")) {
            for (uint32_t j = 0; j < k->n && ok; j++) {
                ok = score_parse(c, c->argv[++i], "weight value is not a float", &k->inputs[j].weight);
            }
        } else if (computes_scores && left > 0 && slice_ieq(arg, "AGGREGATE")) {
            ok = parse_aggregate(c, c->argv[++i], &k->aggregate);
        } else if (k->output == REPLY_MEMBERS && slice_ieq(arg, "WITHSCORES")) {
            k->with_scores = true;
        } else if (k->output == REPLY_COUNT && left > 0 && slice_ieq(arg, "LIMIT")) {
            ok = command_at_least(c, c->argv[++i], 0, "LIMIT can't be negative", &k->limit);
        } else {
            ok = command_syntax_error(c);
        }
    }
    return ok;
}

/* Orders inputs by size, and equal ones as they were given. Scores are added in this order, which decides how their sum
 * is rounded. */
static int compare_inputs(const void *a, const void *b)
{
    const struct operand *x = a, *y = b;
    return x->count != y->count ? (x->count > y->count) - (x->count < y->count)
                                : (x->argument > y->argument) - (x->argument < y->argument);
}

/* --- Scores */

static double weighted_score(const struct operand *input, const struct element *element)
{
    /* Without `volatile`, some compilers fuse this with a later addition, which rounds differently. */
    volatile double product = input->weight * (input->type == KEY_SET ? 1 : score_decode(element->score));
    return product;
}

/* Redis counts inf * 0 and inf - inf as 0. */
static double zero_if_nan(double score)
{
    return isnan(score) ? 0 : score;
}

static double aggregate_scores(enum aggregate aggregate, double total, double score)
{
    if (aggregate == AGGREGATE_SUM) {
        return zero_if_nan(total + score);
    }
    return (aggregate == AGGREGATE_MIN ? score < total : score > total) ? score : total;
}

/* --- Operations */

/* A result that is being computed. Its members are gathered first, and then stored at once. Cluster version 8 puts
 * them one by one instead, because what it charges for that decides where a command is stopped. */
struct outcome {
    struct collection members;
    bool is_gathered;
    struct element *gathered; /* The members point into the inputs. */
    uint32_t n, cap;
    uint32_t *slots; /* a hash table of indexes into `gathered`, plus one; only a union has it */
    uint32_t n_slots;
};

static void put_member(struct outcome *result, slice_t member, double score)
{
    struct element element = {.member = member, .score = score_encode(score)};
    if (!result->is_gathered) {
        collection_put(&result->members, &element);
    } else if (collection_charge(&result->members, GATHER_WORK) &&
               collection_may_borrow(&result->members, (uint64_t)result->n * GATHERED_BYTES)) {
        *array_push(result->gathered, result->n, result->cap) = element;
    }
}

/* Returns the slot that has a gathered member, or else the empty one where it belongs. */
static uint32_t *find_slot(const struct outcome *result, slice_t member)
{
    uint64_t at = hash_bytes(result->members.c->run->env.hash_key, member);
    for (;; at++) {
        uint32_t *slot = &result->slots[at & (result->n_slots - 1)];
        if (*slot == 0 || slice_eq(result->gathered[*slot - 1].member, member)) {
            return slot;
        }
    }
}

static void make_room_for_slot(struct outcome *result)
{
    if (result->n >= result->n_slots / 2) {
        free(result->slots);
        result->n_slots = result->n_slots > 0 ? 4 * result->n_slots : 256;
        result->slots = xcalloc(result->n_slots, sizeof *result->slots);
        for (uint32_t i = 0; i < result->n; i++) {
            *find_slot(result, result->gathered[i].member) = i + 1;
        }
    }
}

static void gather_for_union(const struct combination *k, struct outcome *result, slice_t member, double score)
{
    make_room_for_slot(result);
    uint32_t *slot = find_slot(result, member), before = result->n;
    if (*slot == 0) {
        put_member(result, member, score);
        *slot = result->n > before ? result->n : 0;
    } else if (collection_charge(&result->members, GATHER_WORK)) {
        uint64_t *total = &result->gathered[*slot - 1].score;
        *total = score_encode(aggregate_scores(k->aggregate, score_decode(*total), score));
    }
}

static void unite(const struct combination *k, struct outcome *result)
{
    struct collection_cursor cursor;
    struct element element, old;
    for (uint32_t i = 0; i < k->n; i++) {
        struct collection input;
        operand_load(k->c, &k->inputs[i], &input);
        collection_seek(&input, 0, false, &cursor);
        while (collection_next(&cursor, &element)) {
            double score = zero_if_nan(weighted_score(&k->inputs[i], &element));
            if (result->is_gathered) {
                gather_for_union(k, result, element.member, score);
                continue;
            }
            if (i > 0 && collection_find(&result->members, element.member, &old)) {
                score = aggregate_scores(k->aggregate, score_decode(old.score), score);
            }
            put_member(result, element.member, score);
        }
    }
}

/* Returns true if a member of the first input belongs to the intersection, and then updates its score. */
static bool is_in_all(const struct combination *k, slice_t member, double *score)
{
    struct element other;
    for (uint32_t i = 1; i < k->n; i++) {
        if (!operand_find(k->c, &k->inputs[i], member, &other)) {
            return false;
        }
        *score = aggregate_scores(k->aggregate, *score, weighted_score(&k->inputs[i], &other));
    }
    return true;
}

/* Computes an intersection or difference, and returns its size. If `result` is NULL, the members are only counted. */
static uint64_t filter_first_input(const struct combination *k, struct outcome *result)
{
    struct collection_cursor cursor;
    struct element element;
    uint64_t count = 0;
    struct collection first;
    struct exclusion excluded;
    exclusion_init(&excluded, k->c, k->inputs, k->operation == DIFFERENCE ? k->n : 1);
    operand_load(k->c, &k->inputs[0], &first);
    collection_seek(&first, 0, false, &cursor);
    while ((k->limit == 0 || count < k->limit) && collection_next(&cursor, &element)) {
        double score = zero_if_nan(weighted_score(&k->inputs[0], &element));
        if (k->operation == DIFFERENCE ? !exclusion_has(&excluded, element.member)
                                       : is_in_all(k, element.member, &score)) {
            count++;
            if (result != NULL) {
                put_member(result, element.member, score);
            }
        }
    }
    exclusion_fini(&excluded);
    return count;
}

static void compute(struct command_context *c, struct combination *k)
{
    static const char *const EVENTS[] = {
        [UNION] = "zunionstore", [INTERSECTION] = "zinterstore", [DIFFERENCE] = "zdiffstore"};
    struct outcome result = {.is_gathered = command_limits(c)->runs_to_end};
    if (k->operation != DIFFERENCE) {
        qsort(k->inputs, k->n, sizeof *k->inputs, compare_inputs);
    }
    if (k->output == REPLY_COUNT) {
        resp_u64(c->reply, filter_first_input(k, NULL));
        return;
    }
    collection_open_temporary(c, KEY_ZSET, &result.members);
    if (k->operation == UNION) {
        unite(k, &result);
    } else {
        filter_first_input(k, &result);
    }
    collection_fill(&result.members, result.gathered, result.n);
    free(result.gathered);
    free(result.slots);
    struct zset_span all = {0, collection_count(&result.members)};
    if (k->output == STORE_MEMBERS) {
        resp_int(c->reply, (int64_t)all.count);
        collection_store(&result.members, c->argv[1], EVENTS[k->operation]);
    } else {
        zset_reply_span(c, &result.members, all, false, zset_layout_of(c, k->with_scores));
        collection_discard(&result.members);
    }
}

static bool parse_numkeys(struct command_context *c, uint32_t at, uint32_t *n)
{
    int64_t numkeys;
    if (!command_int(c, c->argv[at], &numkeys)) {
        return false;
    }
    if (numkeys < 1) {
        char name[COMMAND_NAME_MAX + 1];
        command_lower_name(c->cmd, name);
        return command_error(c, "ERR", "at least 1 input key is needed for '%s' command", name);
    }
    *n = (uint32_t)numkeys;
    return numkeys < c->argc - at || command_syntax_error(c);
}

static void combine(struct command_context *c, enum operation operation, enum output output)
{
    struct combination k = {.c = c, .operation = operation, .output = output};
    uint32_t first_key = output == STORE_MEMBERS ? 3 : 2;
    if (!parse_numkeys(c, first_key - 1, &k.n) || !command_charge(c, (uint64_t)k.n * INPUT_WORK)) {
        return;
    }
    bool ok = true;
    k.inputs = xmalloc(k.n * sizeof *k.inputs);
    for (uint32_t i = 0; i < k.n && ok; i++) {
        ok = open_input(c, first_key + i, &k.inputs[i]);
    }
    if (ok && parse_options(c, first_key + k.n, &k)) {
        compute(c, &k);
    }
    free(k.inputs);
}

static void zunion_command(struct command_context *c)
{
    combine(c, UNION, REPLY_MEMBERS);
}

static void zunionstore_command(struct command_context *c)
{
    combine(c, UNION, STORE_MEMBERS);
}

static void zinter_command(struct command_context *c)
{
    combine(c, INTERSECTION, REPLY_MEMBERS);
}

static void zinterstore_command(struct command_context *c)
{
    combine(c, INTERSECTION, STORE_MEMBERS);
}

static void zintercard_command(struct command_context *c)
{
    combine(c, INTERSECTION, REPLY_COUNT);
}

static void zdiff_command(struct command_context *c)
{
    combine(c, DIFFERENCE, REPLY_MEMBERS);
}

static void zdiffstore_command(struct command_context *c)
{
    combine(c, DIFFERENCE, STORE_MEMBERS);
}

#define READS (KEY_READ | CMD_MANY_ARGS | CMD_BIG_REPLY)
#define STORES (KEY_WRITE | CMD_MANY_ARGS)
#define DESTINATION_AND_INPUT_KEYS                                                                                     \
    NAMES(1, 1, 1, {.kind = NAME_KEY, .first = 1}, {.kind = NAME_KEY, .first = 2, .has_count = true})
#define WEIGHTED_KEYS "numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE <SUM | MIN | MAX>]"

static const struct command ROWS[] = {
    {"ZUNION", -3, READS, engine_handle, "sorted-set", "Returns the union of sorted sets.",
     WEIGHTED_KEYS " [WITHSCORES]", "0.6.0", FEATURE_ENGINE, COUNTED_KEYS(1), zunion_command},
    {"ZUNIONSTORE", -4, STORES, engine_handle, "sorted-set", "Stores the union of sorted sets in a key.",
     "destination " WEIGHTED_KEYS, "0.6.0", FEATURE_ENGINE, DESTINATION_AND_INPUT_KEYS, zunionstore_command,
     TRAIT_GROWS},
    {"ZINTER", -3, READS, engine_handle, "sorted-set", "Returns the intersection of sorted sets.",
     WEIGHTED_KEYS " [WITHSCORES]", "0.6.0", FEATURE_ENGINE, COUNTED_KEYS(1), zinter_command},
    {"ZINTERSTORE", -4, STORES, engine_handle, "sorted-set", "Stores the intersection of sorted sets in a key.",
     "destination " WEIGHTED_KEYS, "0.6.0", FEATURE_ENGINE, DESTINATION_AND_INPUT_KEYS, zinterstore_command,
     TRAIT_GROWS},
    {"ZINTERCARD", -3, KEY_READ | CMD_MANY_ARGS, engine_handle, "sorted-set",
     "Counts the members of the intersection of sorted sets.", "numkeys key [key ...] [LIMIT limit]", "0.6.0",
     FEATURE_ENGINE, COUNTED_KEYS(1), zintercard_command},
    {"ZDIFF", -3, READS, engine_handle, "sorted-set",
     "Returns the members of the first sorted set that are in none of the others.",
     "numkeys key [key ...] [WITHSCORES]", "0.6.0", FEATURE_ENGINE, COUNTED_KEYS(1), zdiff_command},
    {"ZDIFFSTORE", -4, STORES, engine_handle, "sorted-set", "Stores the result of ZDIFF in a key.",
     "destination numkeys key [key ...]", "0.6.0", FEATURE_ENGINE, DESTINATION_AND_INPUT_KEYS, zdiffstore_command,
     TRAIT_GROWS},
};
const struct command_table zset_combine_rows = COMMAND_TABLE(ROWS);
