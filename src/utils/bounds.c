/* Defines the production values and the names of the bounds (bounds.h). */
#include "utils/bounds.h"

const struct bounds BOUNDS_DEFAULT = {.max = {
#define X(name, text, value) [BOUND_##name] = value,
                                          BOUNDS(X)
#undef X
                                      }};

const char *bound_name(enum bound b)
{
    static const char *const names[BOUND_COUNT] = {
#define X(name, text, value) text,
        BOUNDS(X)
#undef X
    };
    return names[b];
}
