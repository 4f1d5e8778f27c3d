/* Distances and areas on the earth, which is taken to be a sphere of the radius that Redis uses. All results are the
 * same on every machine. */
#ifndef SYN_NODES_REPLICATED_COMMANDS_GEO_SPHERE_H
#define SYN_NODES_REPLICATED_COMMANDS_GEO_SPHERE_H

#include <stdbool.h>

/* A position in degrees. The longitude is from -180 to 180, and the latitude from -90 to 90. */
struct geo_point {
    double longitude, latitude;
};

/* A circle or a box. The sizes are not negative, and may be infinite. For a circle, both are the radius. */
struct geo_area {
    struct geo_point centre;
    bool is_box;
    double half_width_m, half_height_m;
};

/* Returns the great-circle distance in metres. */
double sphere_distance(struct geo_point a, struct geo_point b);

/* Returns true if the area contains the point, and then sets *distance_m to the point's distance from the centre. */
bool sphere_contains(const struct geo_area *area, struct geo_point point, double *distance_m);

/* Returns upper bounds for how many degrees the points of an area lie from its centre in each coordinate. */
struct geo_point sphere_reach(const struct geo_area *area);

#endif
