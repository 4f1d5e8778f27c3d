/* Implements the GEO commands on single members. A geospatial index is a sorted set whose scores encode positions
 * (geohash.h). Searches are in geo_search.c. */
#include "nodes/replicated/commands/geo/geo.h"

#include "nodes/replicated/cluster_features.h"
#include "nodes/replicated/reply_helpers.h"
#include "nodes/replicated/commands/command_tables.h"
#include "nodes/replicated/commands/sorted_sets/zset_scores.h"
#include "utils/alloc.h"
#include "utils/text/decimal.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>

enum { POINT_REPLY_WORK = 600, DISTANCE_REPLY_WORK = 100 };

/* --- Arguments and replies */

bool geo_parse_point(struct command_context *c, const slice_t *args, struct geo_point *point)
{
    static const char invalid[] = "value is not a valid float";
    if (!score_parse(c, args[0], invalid, &point->longitude) || !score_parse(c, args[1], invalid, &point->latitude)) {
        return false;
    }
    if (geohash_is_valid(*point)) {
        return true;
    }
    char longitude[DECIMAL_TEXT_BYTES], latitude[DECIMAL_TEXT_BYTES];
    longitude[decimal_print(longitude, point->longitude, 'f', 6, false)] = '\0';
    latitude[decimal_print(latitude, point->latitude, 'f', 6, false)] = '\0';
    return command_error(c, "ERR", "invalid longitude,latitude pair %s,%s", longitude, latitude);
}

bool geo_parse_unit(struct command_context *c, slice_t arg, double *unit_m)
{
    *unit_m = slice_ieq(arg, "M")    ? 1
              : slice_ieq(arg, "KM") ? 1000
              : slice_ieq(arg, "FT") ? 0.3048
              : slice_ieq(arg, "MI") ? 1609.34
                                     : 0;
    return *unit_m > 0 || command_error(c, "ERR", "unsupported unit provided. please use M, KM, FT, MI");
}

bool geo_find(struct collection *zset, slice_t member, struct geo_point *point)
{
    struct element element;
    if (!collection_find(zset, member, &element)) {
        return false;
    }
    *point = geohash_decode(score_decode(element.score));
    return true;
}

/* Redis 7.4 prints 17 decimals, without trailing zeros. */
static void reply_coordinate(struct command_context *c, double degrees)
{
    char text[DECIMAL_TEXT_BYTES];
    size_t len = decimal_print(text, degrees, 'f', 17, false);
    while (text[len - 1] == '0') {
        len--;
    }
    len -= text[len - 1] == '.';
    if (c->proto == 3) {
        buf_printf(c->reply, ",%.*s\r\n", (int)len, text);
    } else {
        resp_bulk(c->reply, slice_of(text, len));
    }
}

void geo_reply_point(struct collection *zset, struct geo_point point)
{
    collection_charge(zset, POINT_REPLY_WORK);
    resp_array(zset->c->reply, 2);
    reply_coordinate(zset->c, point.longitude);
    reply_coordinate(zset->c, point.latitude);
}

void geo_reply_distance(struct collection *zset, double distance)
{
    enum { SCALE = 10000 };
    char text[DECIMAL_SHORT_BYTES];
    long long scaled = llrint(distance * SCALE);
    collection_charge(zset, DISTANCE_REPLY_WORK);
    snprintf(text, sizeof text, "%lld.%04lld", scaled / SCALE, scaled % SCALE);
    resp_bulk_str(zset->c->reply, text);
}

/* --- GEOADD */

struct geoadd {
    bool nx, xx, ch;
    const slice_t *triples; /* the longitude, latitude and name of each member */
    size_t n;
};

static bool parse_geoadd(struct command_context *c, struct geoadd *add)
{
    uint32_t i = 2;
    for (; i < c->argc; i++) {
        slice_t arg = c->argv[i];
        bool *flag = slice_ieq(arg, "NX")   ? &add->nx
                     : slice_ieq(arg, "XX") ? &add->xx
                     : slice_ieq(arg, "CH") ? &add->ch
                                            : NULL;
        if (flag == NULL) {
            break;
        }
        *flag = true;
    }
    add->triples = c->argv + i;
    add->n = (c->argc - i) / 3;
    return (add->n > 0 && (c->argc - i) % 3 == 0 && !(add->nx && add->xx)) || command_syntax_error(c);
}

/* `scores` has room for all members, whose positions are checked before the first one is added. */
static void add_members(struct command_context *c, const struct geoadd *add, uint64_t *scores)
{
    struct collection zset;
    int64_t counted = 0;
    for (size_t i = 0; i < add->n; i++) {
        struct geo_point point;
        if (!geo_parse_point(c, add->triples + 3 * i, &point)) {
            return;
        }
        scores[i] = score_encode(geohash_encode(point));
    }
    if (!collection_open_write(c, c->argv[1], KEY_ZSET, &zset)) {
        return;
    }
    for (size_t i = 0; i < add->n; i++) {
        struct element old, element = {.member = add->triples[3 * i + 2], .score = scores[i]};
        bool exists = collection_find(&zset, element.member, &old);
        if (exists ? !add->nx && old.score != element.score : !add->xx) {
            collection_put(&zset, &element);
            counted += !exists || add->ch;
        }
    }
    resp_int(c->reply, counted);
    collection_modified(&zset, "zadd");
}

static void geoadd_command(struct command_context *c)
{
    struct geoadd add = {0};
    if (parse_geoadd(c, &add)) {
        uint64_t *scores = xmalloc(add.n * sizeof *scores);
        add_members(c, &add, scores);
        free(scores);
    }
}

/* --- Reading */

static void geopos_command(struct command_context *c)
{
    struct collection zset;
    struct geo_point point;
    if (!collection_open_read(c, c->argv[1], KEY_ZSET, &zset)) {
        return;
    }
    resp_array(c->reply, c->argc - 2);
    for (uint32_t i = 2; i < c->argc && !collection_failed(&zset); i++) {
        if (geo_find(&zset, c->argv[i], &point)) {
            geo_reply_point(&zset, point);
        } else {
            put_null_array(c->reply, c->proto);
        }
    }
}

static void geohash_command(struct command_context *c)
{
    struct collection zset;
    struct geo_point point;
    char text[GEOHASH_TEXT_BYTES];
    if (!collection_open_read(c, c->argv[1], KEY_ZSET, &zset)) {
        return;
    }
    resp_array(c->reply, c->argc - 2);
    for (uint32_t i = 2; i < c->argc && !collection_failed(&zset); i++) {
        if (geo_find(&zset, c->argv[i], &point)) {
            geohash_text(point, text);
            resp_bulk(c->reply, slice_of(text, sizeof text));
        } else {
            resp_null(c->reply);
        }
    }
}

static void geodist_command(struct command_context *c)
{
    struct collection zset;
    struct geo_point from, to;
    double unit_m = 1;
    if ((c->argc > 5 && !command_syntax_error(c)) || (c->argc == 5 && !geo_parse_unit(c, c->argv[4], &unit_m)) ||
        !collection_open_read(c, c->argv[1], KEY_ZSET, &zset)) {
        return;
    }
    if (geo_find(&zset, c->argv[2], &from) && geo_find(&zset, c->argv[3], &to)) {
        geo_reply_distance(&zset, sphere_distance(from, to) / unit_m);
    } else {
        resp_null(c->reply);
    }
}

static const struct command ROWS[] = {
    {"GEOADD", -5, KEY_WRITE | CMD_MANY_ARGS, engine_handle, "geo", "Adds members with positions to a sorted set.",
     "key [NX | XX] [CH] longitude latitude member [longitude latitude member ...]", "0.7.0", FEATURE_REDIS_7_4,
     ONE_KEY, geoadd_command, TRAIT_GROWS},
    {"GEOPOS", -2, KEY_READ | CMD_MANY_ARGS, engine_handle, "geo", "Returns the longitude and latitude of members.",
     "key [member [member ...]]", "0.7.0", FEATURE_REDIS_7_4, ONE_KEY, geopos_command},
    {"GEOHASH", -2, KEY_READ | CMD_MANY_ARGS, engine_handle, "geo", "Returns the positions of members as geohashes.",
     "key [member [member ...]]", "0.7.0", FEATURE_REDIS_7_4, ONE_KEY, geohash_command},
    {"GEODIST", -4, KEY_READ, engine_handle, "geo", "Returns the distance between two members.",
     "key member1 member2 [M | KM | FT | MI]", "0.7.0", FEATURE_REDIS_7_4, ONE_KEY, geodist_command},
};
const struct command_table geo_rows = COMMAND_TABLE(ROWS);
