/* Converts between positions and scores, and chooses the cells that a search reads (geohash.h). This file is compiled
 * without fused multiply-add. */
#include "nodes/replicated/commands/geo/geohash.h"

#include "utils/assert.h"

#include <math.h>
#include <stddef.h>

/* The grid of level n has 2^n rows and columns. */
enum { FINEST_LEVEL = 26 };

/* The limits of the Web Mercator map, and half of its width. */
static const double LONGITUDE_MAX = 180, LATITUDE_MAX = 85.05112878, HALF_EQUATOR_M = 20037726.37;

/* --- Scores */

/* RUN_MASKS[i] has alternating runs of 2^i ones and zeros. */
static const uint64_t RUN_MASKS[] = {0x5555555555555555, 0x3333333333333333, 0x0f0f0f0f0f0f0f0f,
                                     0x00ff00ff00ff00ff, 0x0000ffff0000ffff, 0x00000000ffffffff};
enum { SPREAD_STEPS = 5 };

/* Moves bit i to bit 2i. */
static uint64_t spread_bits(uint64_t bits)
{
    for (int i = SPREAD_STEPS - 1; i >= 0; i--) {
        bits = (bits | bits << (1 << i)) & RUN_MASKS[i];
    }
    return bits;
}

/* Moves bit 2i to bit i, and drops the odd bits. */
static uint32_t gather_bits(uint64_t bits)
{
    bits &= RUN_MASKS[0];
    for (int i = 0; i < SPREAD_STEPS; i++) {
        bits = (bits | bits >> (1 << i)) & RUN_MASKS[i + 1];
    }
    return (uint32_t)bits;
}

static uint64_t interleave(uint32_t column, uint32_t row)
{
    return spread_bits(column) << 1 | spread_bits(row);
}

/* Converts a coordinate on an axis from -max to max into a number of cells. */
static double to_cells(double degrees, double max, int level)
{
    return (degrees + max) / (2 * max) * (1 << level);
}

static double cell_centre(uint32_t index, double max)
{
    const double cells = 1 << FINEST_LEVEL;
    double low = index / cells * (2 * max) - max, high = (index + 1) / cells * (2 * max) - max;
    double centre = (low + high) / 2;
    return centre < max ? centre : max;
}

static uint64_t bits_of(struct geo_point point, double latitude_max)
{
    return interleave((uint32_t)to_cells(point.longitude, LONGITUDE_MAX, FINEST_LEVEL),
                      (uint32_t)to_cells(point.latitude, latitude_max, FINEST_LEVEL));
}

bool geohash_is_valid(struct geo_point point)
{
    return fabs(point.longitude) <= LONGITUDE_MAX && fabs(point.latitude) <= LATITUDE_MAX;
}

double geohash_encode(struct geo_point point)
{
    return (double)bits_of(point, LATITUDE_MAX);
}

struct geo_point geohash_decode(double score)
{
    /* Processors differ in how they convert a number that is out of range. */
    uint64_t bits = fabs(score) < 0x1p63 ? (uint64_t)(int64_t)score : 0;
    return (struct geo_point){cell_centre(gather_bits(bits >> 1), LONGITUDE_MAX),
                              cell_centre(gather_bits(bits), LATITUDE_MAX)};
}

/* A standard geohash spans all latitudes. A score has too few bits for the last digit, which Redis sets to 0. */
void geohash_text(struct geo_point point, char text[GEOHASH_TEXT_BYTES])
{
    static const char DIGITS[] = "0123456789bcdefghjkmnpqrstuvwxyz";
    uint64_t bits = bits_of(point, 90) >> 2 << 5;
    for (int i = GEOHASH_TEXT_BYTES - 1; i >= 0; i--, bits >>= 5) {
        text[i] = DIGITS[bits % 32];
    }
}

/* --- Searching. A search reads the cell of its centre, and those of the eight neighbours that its area reaches. The
 * size and the order of the cells follow Redis, so that unsorted results normally come in the same order. */

/* Where an area lies on one axis of a grid. `low` and `high` are counted in cells from the start of the centre's cell.
 */
struct span {
    int centre;
    double low, high;
};

struct grid {
    int level, size;
    struct span columns, rows;
};

static struct span span_of(double degrees, double reach, double max, int level)
{
    int centre = (int)to_cells(degrees, max, level);
    centre -= centre == 1 << level;
    return (struct span){centre, to_cells(degrees - reach, max, level) - centre,
                         to_cells(degrees + reach, max, level) - centre};
}

static struct grid grid_of(struct geo_point centre, struct geo_point reach, int level)
{
    return (struct grid){level, 1 << level, span_of(centre.longitude, reach.longitude, LONGITUDE_MAX, level),
                         span_of(centre.latitude, reach.latitude, LATITUDE_MAX, level)};
}

static bool reaches(struct span span, int offset)
{
    return span.low <= offset + 1 && span.high >= offset;
}

static bool exceeds_neighbours(struct span span)
{
    return reaches(span, -2) || reaches(span, 2);
}

static bool is_at_edge(struct span span, int size)
{
    return span.centre == 0 || span.centre == size - 1;
}

static int estimate_level(const struct geo_area *area)
{
    double width = area->half_width_m, height = area->half_height_m, latitude = fabs(area->centre.latitude);
    double radius_m = area->is_box ? sqrt(width * width + height * height) : width;
    int level = -1 - (latitude > 66) - (latitude > 80);
    for (; radius_m < HALF_EQUATOR_M && level < FINEST_LEVEL; level++) {
        radius_m *= 2;
    }
    return level > 1 ? level : 1;
}

/* At level 1, a cell and its neighbours are the whole map. */
static struct grid choose_grid(const struct geo_area *area)
{
    struct geo_point reach = sphere_reach(area);
    struct grid grid = grid_of(area->centre, reach, estimate_level(area));
    bool at_edge = is_at_edge(grid.columns, grid.size) || is_at_edge(grid.rows, grid.size);
    while (grid.level > 1 && (at_edge || exceeds_neighbours(grid.columns) || exceeds_neighbours(grid.rows))) {
        grid = grid_of(area->centre, reach, grid.level - 1);
        at_edge = false;
    }
    return grid;
}

static void add_range(struct geohash_cover *cover, int level, int column, int row)
{
    uint64_t cell = interleave((uint32_t)column, (uint32_t)row);
    int shift = 2 * (FINEST_LEVEL - level);
    struct geohash_range range = {(double)(cell << shift), (double)((cell + 1) << shift)};
    for (uint32_t i = 0; i < cover->n; i++) {
        if (cover->ranges[i].min == range.min) {
            return;
        }
    }
    syn_assert(cover->n < GEOHASH_RANGES_MAX);
    cover->ranges[cover->n++] = range;
}

/* A point exactly on the eastern or northern edge of the map is stored in an extra column or row beyond the grid. */
static void add_cell(struct geohash_cover *cover, const struct grid *grid, int column, int row)
{
    int last = grid->size - 1;
    for (int x = column; x <= column + (column == last); x++) {
        for (int y = row; y <= row + (row == last); y++) {
            add_range(cover, grid->level, x, y);
        }
    }
}

void geohash_cover(const struct geo_area *area, struct geohash_cover *cover)
{
    static const struct {
        int east, north;
    } CELLS[] = {{0, 0}, {0, 1}, {0, -1}, {1, 0}, {-1, 0}, {1, 1}, {-1, 1}, {1, -1}, {-1, -1}};
    struct grid grid = choose_grid(area);
    cover->n = 0;
    for (size_t i = 0; i < sizeof CELLS / sizeof CELLS[0]; i++) {
        int column = (grid.columns.centre + CELLS[i].east + grid.size) % grid.size;
        int row = grid.rows.centre + CELLS[i].north;
        if (row >= 0 && row < grid.size && reaches(grid.columns, CELLS[i].east) && reaches(grid.rows, CELLS[i].north)) {
            add_cell(cover, &grid, column, row);
        }
    }
}
