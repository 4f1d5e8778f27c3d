/* Implements GEOSEARCH, GEOSEARCHSTORE and their predecessors, the GEORADIUS family. A search reads only the ranges of
 * scores that cover its area. Sums of products belong in sphere.c or geohash.c, where the compiler cannot fuse them. */
#include "nodes/replicated/cluster_features.h"
#include "nodes/replicated/commands/command_tables.h"
#include "nodes/replicated/commands/geo/geo.h"
#include "nodes/replicated/commands/sorted_sets/zset_scores.h"
#include "utils/array.h"

#include <stdlib.h>

enum { COVER_WORK = 200, CANDIDATE_WORK = 50 };

enum search_form { FORM_RADIUS, FORM_RADIUS_BY_MEMBER, FORM_SEARCH, FORM_SEARCH_STORE };

struct match {
    slice_t member;
    uint64_t score;
    double distance_m;
    uint64_t serial; /* the number of earlier matches */
};

struct search {
    struct command_context *c;
    enum search_form form;
    struct collection *source;
    struct geo_area area;
    double unit_m;
    bool from_member, from_point, by_radius;
    bool with_distance, with_hash, with_point, any, stores_distance;
    enum { DESCENDING = -1, UNSORTED, ASCENDING } order;
    uint64_t count;             /* 0 without COUNT */
    const slice_t *destination; /* NULL if the matches are returned */
    struct match *matches;
    uint32_t n_matches, matches_cap;
    uint64_t found;
    bool trimmed; /* The first `count` matches are sorted, and a worse one than those is not needed. */
};

/* --- Arguments. The parsers return false with an error in the reply. */

static bool parse_member(struct search *s, slice_t member)
{
    s->from_member = true;
    return s->source->key.type == KEY_ABSENT || geo_find(s->source, member, &s->area.centre) ||
           command_error(s->c, "ERR", "could not decode requested zset member");
}

static bool parse_point(struct search *s, const slice_t *args)
{
    s->from_point = true;
    return geo_parse_point(s->c, args, &s->area.centre);
}

static bool parse_radius(struct search *s, const slice_t *args)
{
    double radius;
    if (!score_parse(s->c, args[0], "need numeric radius", &radius) ||
        (radius < 0 && !command_error(s->c, "ERR", "radius cannot be negative")) ||
        !geo_parse_unit(s->c, args[1], &s->unit_m)) {
        return false;
    }
    s->by_radius = true;
    s->area.half_width_m = s->area.half_height_m = radius * s->unit_m;
    return true;
}

static bool parse_box(struct search *s, const slice_t *args)
{
    double width, height;
    if (!score_parse(s->c, args[0], "need numeric width", &width) ||
        !score_parse(s->c, args[1], "need numeric height", &height) ||
        ((width < 0 || height < 0) && !command_error(s->c, "ERR", "height or width cannot be negative")) ||
        !geo_parse_unit(s->c, args[2], &s->unit_m)) {
        return false;
    }
    s->area.is_box = true;
    s->area.half_width_m = width * s->unit_m / 2;
    s->area.half_height_m = height * s->unit_m / 2;
    return true;
}

/* Returns true if argv[*i] is this option and has its values, and then moves *i past them. */
static bool take_option(const struct command_context *c, uint32_t *i, const char *name, uint32_t values)
{
    bool matches = *i + values < c->argc && slice_ieq(c->argv[*i], name);
    *i += matches ? 1 + values : 0;
    return matches;
}

/* Parses an option that only GEOSEARCH and GEOSEARCHSTORE have. */
static bool parse_search_option(struct search *s, uint32_t *i)
{
    const slice_t *values = s->c->argv + *i + 1;
    if (!s->from_point && take_option(s->c, i, "FROMMEMBER", 1)) {
        return parse_member(s, values[0]);
    }
    if (!s->from_member && take_option(s->c, i, "FROMLONLAT", 2)) {
        return parse_point(s, values);
    }
    if (!s->area.is_box && take_option(s->c, i, "BYRADIUS", 2)) {
        return parse_radius(s, values);
    }
    if (!s->by_radius && take_option(s->c, i, "BYBOX", 3)) {
        return parse_box(s, values);
    }
    s->stores_distance = s->form == FORM_SEARCH_STORE && take_option(s->c, i, "STOREDIST", 0);
    return s->stores_distance || command_syntax_error(s->c);
}

/* Parses STORE or STOREDIST of the GEORADIUS family. */
static bool parse_destination(struct search *s, uint32_t *i)
{
    s->destination = s->c->argv + *i + 1;
    s->stores_distance = take_option(s->c, i, "STOREDIST", 1);
    return ((s->stores_distance || take_option(s->c, i, "STORE", 1)) && s->c->cmd->flags & CMD_WRITE) ||
           command_syntax_error(s->c);
}

static bool parse_option(struct search *s, uint32_t *i)
{
    struct command_context *c = s->c;
    if (take_option(c, i, "WITHDIST", 0)) {
        s->with_distance = true;
    } else if (take_option(c, i, "WITHHASH", 0)) {
        s->with_hash = true;
    } else if (take_option(c, i, "WITHCOORD", 0)) {
        s->with_point = true;
    } else if (take_option(c, i, "ANY", 0)) {
        s->any = true;
    } else if (take_option(c, i, "ASC", 0)) {
        s->order = ASCENDING;
    } else if (take_option(c, i, "DESC", 0)) {
        s->order = DESCENDING;
    } else if (take_option(c, i, "COUNT", 1)) {
        slice_t count = c->argv[*i - 1];
        return command_int(c, count, &(int64_t){0}) && command_at_least(c, count, 1, "COUNT must be > 0", &s->count);
    } else {
        return s->form >= FORM_SEARCH ? parse_search_option(s, i) : parse_destination(s, i);
    }
    return true;
}

static bool check_options(const struct search *s)
{
    struct command_context *c = s->c;
    if (s->destination != NULL && (s->with_distance || s->with_hash || s->with_point)) {
        return command_error(c, "ERR", "%s is not compatible with WITHDIST, WITHHASH and WITHCOORD options",
                             s->form == FORM_SEARCH_STORE ? "GEOSEARCHSTORE" : "STORE option in GEORADIUS");
    }
    const char *missing = !s->from_member && !s->from_point  ? "FROMMEMBER or FROMLONLAT"
                          : !s->by_radius && !s->area.is_box ? "BYRADIUS and BYBOX"
                                                             : NULL;
    if (s->form >= FORM_SEARCH && missing != NULL) {
        return command_error(c, "ERR", "exactly one of %s can be specified for %.*s", missing, shown_length(c->argv[0]),
                             (const char *)c->argv[0].ptr);
    }
    return !s->any || s->count > 0 || command_error(c, "ERR", "the ANY argument requires COUNT argument");
}

static bool parse_arguments(struct search *s)
{
    static const uint32_t FIRST_OPTION[] = {
        [FORM_RADIUS] = 6, [FORM_RADIUS_BY_MEMBER] = 5, [FORM_SEARCH] = 2, [FORM_SEARCH_STORE] = 3};
    const slice_t *argv = s->c->argv;
    bool ok = true;
    if (s->form == FORM_RADIUS) {
        ok = parse_point(s, argv + 2) && parse_radius(s, argv + 4);
    } else if (s->form == FORM_RADIUS_BY_MEMBER && s->source->key.type != KEY_ABSENT) {
        ok = parse_member(s, argv[2]) && parse_radius(s, argv + 3);
    } else if (s->form == FORM_SEARCH_STORE) {
        s->destination = argv + 1;
    }
    for (uint32_t i = FIRST_OPTION[s->form]; ok && i < s->c->argc;) {
        ok = parse_option(s, &i);
    }
    if (s->count > 0 && !s->any && s->order == UNSORTED) {
        s->order = ASCENDING;
    }
    return ok && check_options(s);
}

/* --- Searching */

/* The order is total, so that the result does not depend on the C library's sorting algorithm. */
static int compare_matches(const void *left, const void *right, void *search)
{
    const struct match *a = left, *b = right;
    const struct search *s = search;
    if (a->distance_m != b->distance_m) {
        return a->distance_m > b->distance_m ? s->order : -s->order;
    }
    return (a->serial > b->serial) - (a->serial < b->serial);
}

/* Sorts the matches, of which there must be at least one, and drops those beyond COUNT. */
static void sort_matches(struct search *s)
{
    uint64_t rounds = 32 - (uint64_t)__builtin_clz(s->n_matches);
    if (!collection_charge(s->source, s->n_matches * rounds * command_limits(s->c)->comparison_work)) {
        return;
    }
    qsort_r(s->matches, s->n_matches, sizeof *s->matches, compare_matches, s);
    if (s->count > 0 && s->n_matches > s->count) {
        s->n_matches = (uint32_t)s->count;
        s->trimmed = true;
    }
}

/* With COUNT, the search holds at most twice that many matches. */
static void add_match(struct search *s, struct match match)
{
    match.serial = s->found++;
    if (s->trimmed && compare_matches(&match, &s->matches[s->count - 1], s) > 0) {
        return;
    }
    *array_push(s->matches, s->n_matches, s->matches_cap) = match;
    if (s->n_matches == 2 * s->count) {
        sort_matches(s);
    }
}

static bool has_enough(const struct search *s)
{
    return s->any && s->found == s->count;
}

static void search_range(struct search *s, struct geohash_range range)
{
    struct collection_cursor cursor;
    struct element e;
    uint64_t end = score_encode(range.end);
    collection_seek(s->source, collection_rank(s->source, score_encode(range.min), SLICE_NONE), false, &cursor);
    while (!has_enough(s) && collection_next(&cursor, &e) && e.score < end &&
           collection_charge(s->source, CANDIDATE_WORK)) {
        struct match match = {.member = e.member, .score = e.score};
        if (sphere_contains(&s->area, geohash_decode(score_decode(e.score)), &match.distance_m)) {
            add_match(s, match);
        }
    }
}

static void find_matches(struct search *s)
{
    struct geohash_cover cover;
    if (s->source->key.type == KEY_ABSENT || !collection_charge(s->source, COVER_WORK)) {
        return;
    }
    geohash_cover(&s->area, &cover);
    for (uint32_t i = 0; i < cover.n && !has_enough(s); i++) {
        search_range(s, cover.ranges[i]);
    }
    if (s->order != UNSORTED && s->n_matches > 1) {
        sort_matches(s);
    }
}

/* --- The result */

static void reply_matches(const struct search *s)
{
    struct buf *reply = s->c->reply;
    uint32_t details = s->with_distance + s->with_hash + s->with_point;
    resp_array(reply, s->n_matches);
    for (uint32_t i = 0; !collection_failed(s->source) && i < s->n_matches; i++) {
        const struct match *match = &s->matches[i];
        if (details > 0) {
            resp_array(reply, 1 + details);
        }
        resp_bulk(reply, match->member);
        if (s->with_distance) {
            geo_reply_distance(s->source, match->distance_m / s->unit_m);
        }
        if (s->with_hash) {
            resp_int(reply, (int64_t)score_decode(match->score));
        }
        if (s->with_point) {
            geo_reply_point(s->source, geohash_decode(score_decode(match->score)));
        }
    }
}

static void store_matches(const struct search *s)
{
    struct collection result;
    collection_open_temporary(s->c, KEY_ZSET, &result);
    for (uint32_t i = 0; i < s->n_matches && !collection_failed(&result); i++) {
        const struct match *match = &s->matches[i];
        uint64_t score = s->stores_distance ? score_encode(match->distance_m / s->unit_m) : match->score;
        collection_put(&result, &(struct element){.member = match->member, .score = score});
    }
    resp_int(s->c->reply, s->n_matches);
    collection_store(&result, *s->destination, s->form == FORM_SEARCH_STORE ? "geosearchstore" : "georadiusstore");
}

static void run_search(struct command_context *c, enum search_form form)
{
    struct collection source;
    struct search s = {.c = c, .form = form, .source = &source};
    if (collection_open_read(c, c->argv[form == FORM_SEARCH_STORE ? 2 : 1], KEY_ZSET, &source) && parse_arguments(&s)) {
        find_matches(&s);
        (s.destination != NULL ? store_matches : reply_matches)(&s);
        free(s.matches);
    }
}

static void georadius_command(struct command_context *c)
{
    run_search(c, FORM_RADIUS);
}

static void georadiusbymember_command(struct command_context *c)
{
    run_search(c, FORM_RADIUS_BY_MEMBER);
}

static void geosearch_command(struct command_context *c)
{
    run_search(c, FORM_SEARCH);
}

static void geosearchstore_command(struct command_context *c)
{
    run_search(c, FORM_SEARCH_STORE);
}

#define UNIT "<M | KM | FT | MI>"
#define AREA                                                                                                           \
    "<FROMMEMBER member | FROMLONLAT longitude latitude> <BYRADIUS radius " UNIT " | BYBOX width height " UNIT ">"
#define ORDER " [ASC | DESC] [COUNT count [ANY]]"
#define DETAILS " [WITHCOORD] [WITHDIST] [WITHHASH]"
#define RADIUS "radius " UNIT ORDER DETAILS
#define STORE " [STORE destination | STOREDIST destination]"
#define KEY_AND_DESTINATION(first_option)                                                                              \
    NAMES(                                                                                                             \
        1, 1, 1, {.kind = NAME_KEY, .first = 1},                                                                       \
        {.kind = NAME_KEY, .first = (first_option), .keyword = "STORE STOREDIST", .options = "COUNT STORE STOREDIST"})

static const struct command ROWS[] = {
    {"GEOSEARCH", -7, KEY_READ | CMD_BIG_REPLY, engine_handle, "geo", "Returns the members within a circle or a box.",
     "key " AREA ORDER DETAILS, "0.7.0", FEATURE_REDIS_7_4, ONE_KEY, geosearch_command},
    {"GEOSEARCHSTORE", -8, KEY_WRITE, engine_handle, "geo", "Stores the result of GEOSEARCH in a key.",
     "destination source " AREA ORDER " [STOREDIST]", "0.7.0", FEATURE_REDIS_7_4, TWO_KEYS, geosearchstore_command,
     TRAIT_GROWS},
    {"GEORADIUS", -6, KEY_WRITE | CMD_BIG_REPLY, engine_handle, "geo",
     "Returns or stores the members within a distance of a position.", "key longitude latitude " RADIUS STORE, "0.7.0",
     FEATURE_REDIS_7_4, KEY_AND_DESTINATION(6), georadius_command, TRAIT_GROWS},
    {"GEORADIUS_RO", -6, KEY_READ | CMD_BIG_REPLY, engine_handle, "geo", "The same as GEORADIUS, but without STORE.",
     "key longitude latitude " RADIUS, "0.7.0", FEATURE_REDIS_7_4, ONE_KEY, georadius_command},
    {"GEORADIUSBYMEMBER", -5, KEY_WRITE | CMD_BIG_REPLY, engine_handle, "geo",
     "Returns or stores the members within a distance of a member.", "key member " RADIUS STORE, "0.7.0",
     FEATURE_REDIS_7_4, KEY_AND_DESTINATION(5), georadiusbymember_command, TRAIT_GROWS},
    {"GEORADIUSBYMEMBER_RO", -5, KEY_READ | CMD_BIG_REPLY, engine_handle, "geo",
     "The same as GEORADIUSBYMEMBER, but without STORE.", "key member " RADIUS, "0.7.0", FEATURE_REDIS_7_4, ONE_KEY,
     georadiusbymember_command},
};
const struct command_table geo_search_rows = COMMAND_TABLE(ROWS);
