/* Gives Lua and cjson the ASCII character classes and decimal point, whatever the locale is. They are compiled with
 * glibc's <ctype.h> macros, which index lookup tables directly, so these tables have glibc's layout, with indexes from
 * -128 to 255. */
#include "lua/metered_libc.h"

#include <ctype.h>
#include <locale.h>

#define IN_RANGE(c, first, last) ((c) >= (first) && (c) <= (last))
#define IS_UPPER(c) IN_RANGE(c, 'A', 'Z')
#define IS_LOWER(c) IN_RANGE(c, 'a', 'z')
#define IS_DIGIT(c) IN_RANGE(c, '0', '9')
#define CLASSES(c)                                                                                                     \
    ((IS_UPPER(c)   ? _ISupper | _ISalpha | _ISalnum                                                                   \
      : IS_LOWER(c) ? _ISlower | _ISalpha | _ISalnum                                                                   \
      : IS_DIGIT(c) ? _ISdigit | _ISxdigit | _ISalnum                                                                  \
                    : IN_RANGE(c, '!', '~') * _ISpunct) |                                                              \
     (IN_RANGE(c, 'A', 'F') || IN_RANGE(c, 'a', 'f')) * _ISxdigit | IN_RANGE(c, '!', '~') * _ISgraph |                 \
     IN_RANGE(c, ' ', '~') * _ISprint | ((c) == ' ' || IN_RANGE(c, '\t', '\r')) * _ISspace |                           \
     ((c) == ' ' || (c) == '\t') * _ISblank | (IN_RANGE(c, 0, 31) || (c) == 127) * _IScntrl)
#define TO_LOWER(c) (IS_UPPER(c) ? (c) + 32 : (c))
#define TO_UPPER(c) (IS_LOWER(c) ? (c) & ~32 : (c))

#define FOUR_OF(f, c) f(c), f((c) + 1), f((c) + 2), f((c) + 3)
#ifdef CPPCHECK
/* cppcheck needs a minute for all entries of the tables, so it checks every sixteenth one. */
#define SIXTEEN_OF(f, c) f(c), 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0
#else
#define SIXTEEN_OF(f, c) FOUR_OF(f, c), FOUR_OF(f, (c) + 4), FOUR_OF(f, (c) + 8), FOUR_OF(f, (c) + 12)
#endif
#define ROW_OF(f, c) SIXTEEN_OF(f, c), SIXTEEN_OF(f, (c) + 16), SIXTEEN_OF(f, (c) + 32), SIXTEEN_OF(f, (c) + 48)
#define TABLE_OF(f) ROW_OF(f, -128), ROW_OF(f, -64), ROW_OF(f, 0), ROW_OF(f, 64), ROW_OF(f, 128), ROW_OF(f, 192)

const unsigned short *const *metered_ctype_b_loc(void)
{
    static const unsigned short table[] = {TABLE_OF(CLASSES)}, *const zero = table + 128;
    return &zero;
}

const int32_t *const *metered_ctype_tolower_loc(void)
{
    static const int32_t table[] = {TABLE_OF(TO_LOWER)}, *const zero = table + 128;
    return &zero;
}

const int32_t *const *metered_ctype_toupper_loc(void)
{
    static const int32_t table[] = {TABLE_OF(TO_UPPER)}, *const zero = table + 128;
    return &zero;
}

const struct lconv *metered_localeconv(void)
{
    static char point[] = ".";
    static const struct lconv conventions = {.decimal_point = point};
    return &conventions;
}

int metered_strncasecmp(const char *a, const char *b, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        int x = (unsigned char)a[i], y = (unsigned char)b[i];
        if (TO_LOWER(x) != TO_LOWER(y) || x == 0) {
            return TO_LOWER(x) - TO_LOWER(y);
        }
    }
    return 0;
}
