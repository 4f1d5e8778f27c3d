/* Computes distances with the haversine formula (sphere.h).
 *
 * The C library's trigonometric functions differ between versions and processors, which would make replicas diverge.
 * Those of scripts (lua/deterministic_math.c) accept any argument and work with 100 bits, which is too slow for a
 * search that needs five calls for each candidate. The ones here accept only small angles, and may be wrong in the last
 * bit or two. They use only +, -, *, / and sqrt, and this file is compiled without fused multiply-add. */
#include "nodes/replicated/commands/geo/sphere.h"

#include <math.h>

static const double EARTH_RADIUS_M = 6372797.560856, RADIANS_PER_DEGREE = M_PI / 180;

/* The difference between pi / 2 and the nearest double, M_PI_2. */
static const double HALF_PI_REST = 0x1.1a62633145c07p-54;

/* --- Trigonometry */

/* Returns 1/first! - square/(first + 2)! + square^2/(first + 4)! - ..., for the square of an angle up to pi / 4. */
static double taylor_tail(double square, int first)
{
    enum { TERMS = 8 };
    static const double INVERSE_FACTORIALS[] = {
        [3] = 1.0 / 6,
        1.0 / 24,
        1.0 / 120,
        1.0 / 720,
        1.0 / 5040,
        1.0 / 40320,
        1.0 / 362880,
        1.0 / 3628800,
        1.0 / 39916800,
        1.0 / 479001600,
        1.0 / 6227020800,
        1.0 / 87178291200,
        1.0 / 1307674368000,
        1.0 / 20922789888000,
        1.0 / 355687428096000,
        1.0 / 6402373705728000,
    };
    double sum = 0;
    for (int n = first + 2 * (TERMS - 1); n >= first; n -= 2) {
        sum = INVERSE_FACTORIALS[n] - square * sum;
    }
    return sum;
}

/* These two take the angle x + rest, where |x| is at most pi / 4 and `rest` is about the size of a rounding error. */
static double small_sine(double x, double rest)
{
    double square = x * x;
    return x + (rest * (1 - square / 2) - x * square * taylor_tail(square, 3));
}

static double small_cosine(double x, double rest)
{
    double square = x * x, head = 1 - square / 2, head_error = (1 - head) - square / 2;
    return head + (head_error + (square * square * taylor_tail(square, 4) - x * rest));
}

/* Requires 0 <= x <= pi. */
static double sine(double x)
{
    if (x <= M_PI_4) {
        return small_sine(x, 0);
    }
    return x <= 3 * M_PI_4 ? small_cosine(M_PI_2 - x, HALF_PI_REST) : small_sine(M_PI - x, 2 * HALF_PI_REST);
}

/* Requires 0 <= x <= pi / 2. */
static double cosine(double x)
{
    return x <= M_PI_4 ? small_cosine(x, 0) : small_sine(M_PI_2 - x, HALF_PI_REST);
}

/* Returns asin(x) - x for 0 <= x <= 1/2, by its Taylor series. */
static double arcsine_tail(double x)
{
    double term = x, sum = 0;
    for (int n = 1; term > x * 0x1p-60; n += 2) {
        term *= x * x * (n * n) / ((n + 1) * (n + 2));
        sum += term;
    }
    return sum;
}

/* Requires x >= 0. Anything above 1 counts as 1. */
static double arcsine(double x)
{
    if (x <= 0.5) {
        return x + arcsine_tail(x);
    }
    double y = x < 1 ? sqrt((1 - x) / 2) : 0;
    return (M_PI_2 - 2 * y) + (HALF_PI_REST - 2 * arcsine_tail(y));
}

/* --- Distances */

/* Returns the difference between two coordinates in radians. */
static double angle_between(double a_degrees, double b_degrees)
{
    return fabs(a_degrees * RADIANS_PER_DEGREE - b_degrees * RADIANS_PER_DEGREE);
}

double sphere_distance(struct geo_point a, struct geo_point b)
{
    double north = angle_between(a.latitude, b.latitude), east = angle_between(a.longitude, b.longitude);
    if (east == 0) {
        return EARTH_RADIUS_M * north;
    }
    double north_sine = sine(north / 2), east_sine = sine(east / 2);
    double narrowing = cosine(angle_between(a.latitude, 0)) * cosine(angle_between(b.latitude, 0));
    return 2 * EARTH_RADIUS_M * arcsine(sqrt(north_sine * north_sine + narrowing * east_sine * east_sine));
}

/* The width of a box is measured at the latitude of the point. */
bool sphere_contains(const struct geo_area *area, struct geo_point point, double *distance_m)
{
    struct geo_point on_meridian = {area->centre.longitude, point.latitude};
    if (sphere_distance(area->centre, on_meridian) > area->half_height_m ||
        (area->is_box && sphere_distance(on_meridian, point) > area->half_width_m)) {
        return false;
    }
    *distance_m = sphere_distance(area->centre, point);
    return area->is_box || *distance_m <= area->half_width_m;
}

/* The meridians are closest together at the latitude of the area that is nearest to a pole. */
struct geo_point sphere_reach(const struct geo_area *area)
{
    double north = area->half_height_m / EARTH_RADIUS_M, east = area->half_width_m / EARTH_RADIUS_M;
    double highest = angle_between(area->centre.latitude, 0) + north;
    if (highest >= M_PI_2 || east >= M_PI) {
        east = M_PI;
    } else if (area->is_box) {
        east = 2 * arcsine(sine(east / 2) / cosine(highest));
    } else {
        east /= cosine(highest);
    }
    /* The margin covers rounding errors, for points exactly on the border of the area. */
    const double margin = 1e-9;
    return (struct geo_point){east / RADIANS_PER_DEGREE + margin, north / RADIANS_PER_DEGREE + margin};
}
