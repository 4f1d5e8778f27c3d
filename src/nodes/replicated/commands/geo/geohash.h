/* Maps positions to the scores of a sorted set, as Redis does. A score interleaves 26 bits of each coordinate, so every
 * cell of a grid with 2^n rows and columns is one range of scores. All results are the same on every machine. */
#ifndef SYN_NODES_REPLICATED_COMMANDS_GEO_GEOHASH_H
#define SYN_NODES_REPLICATED_COMMANDS_GEO_GEOHASH_H

#include "nodes/replicated/commands/geo/sphere.h"

#include <stdint.h>

enum { GEOHASH_TEXT_BYTES = 11, GEOHASH_RANGES_MAX = 16 };

/* Disjoint ranges of scores. Each includes `min` and excludes `end`. */
struct geohash_cover {
    struct geohash_range {
        double min, end;
    } ranges[GEOHASH_RANGES_MAX];
    uint32_t n;
};

/* Returns true if the point is on the map, which leaves out the polar regions. The other functions require that. */
bool geohash_is_valid(struct geo_point point);

/* Returns the score of a point. */
double geohash_encode(struct geo_point point);

/* Returns the centre of a score's cell. Every score gives a valid point, because ZADD can store any score. */
struct geo_point geohash_decode(double score);

/* Writes the standard base-32 geohash of a point, without a NUL. */
void geohash_text(struct geo_point point, char text[GEOHASH_TEXT_BYTES]);

/* Finds ranges that contain the scores of all points in an area. */
void geohash_cover(const struct geo_area *area, struct geohash_cover *cover);

#endif
