/* The printf that Lua and cjson call in place of the C library's. */
#ifndef SYN_LUA_SCRIPT_FORMAT_H
#define SYN_LUA_SCRIPT_FORMAT_H

#include <stdarg.h>
#include <stdbool.h>
#include <stddef.h>

/* Works like vsnprintf for the conversions c, d, i, o, u, x, X, e, E, f, g, G, s and p, with flags, a width, a
 * precision of at most 99 and the length modifier l. `room` is the size of `out`. %p shows only the low 32 bits of an
 * address, which are equal on all replicas. With `negative_nan`, every NaN is written with a minus sign, whichever sign
 * the processor gave it. */
int script_format(char *out, size_t room, bool negative_nan, const char *format, va_list arguments);

#endif
