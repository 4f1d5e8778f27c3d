/* The bounds of every day, and their names. */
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
