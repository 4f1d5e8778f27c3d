/* Replaces the C library functions that Lua's libraries call (tools/codegen/metered_lua.py). The replacements count the
 * bytes that they process towards the script's work limit (meter.h), allocate from the script's arena, and give the
 * same results on every machine. Strings are compared bytewise, like strcoll in the C locale. The math functions are in
 * deterministic_math.c and exact_math.c. */
#include "lua/metered_libc.h"

#include <stdarg.h>
#include <string.h>

#include "lua/script_format.h"
#include "lua/meter.h"
#include "utils/text/decimal.h"

enum {
    WORK_BYTES = 16 /* bytes copied or compared per unit of work */,
    WORK_BLOCK = 16,
    WORK_DIGIT = 12,
    WORK_OBJECT = 48 /* per allocation, including its later collection */
};

int metered_memcmp(const void *a, const void *b, size_t n)
{
    meter_charge(n / WORK_BYTES);
    return memcmp(a, b, n);
}

void *metered_memcpy(void *to, const void *from, size_t n)
{
    meter_charge(n / WORK_BYTES);
    return memcpy(to, from, n);
}

/* Returns about how many bytes strcmp() reads, without reading many more itself. */
static size_t compared_bytes(const char *a, const char *b)
{
    enum { STRIDE = 256 };
    size_t n = 0;
    while (strncmp(a + n, b + n, STRIDE) == 0 && strnlen(a + n, STRIDE) == STRIDE) {
        n += STRIDE;
    }
    return n;
}

/* Lua skips the white space around a number, even if there is no number. */
static void charge_spaces(const char *text)
{
    if (meter->has_ceiling && text[0] != '\0' && (unsigned char)text[0] <= ' ') {
        meter_charge(2 * strspn(text, " \t\n\v\f\r"));
    }
}

int metered_strcoll(const char *a, const char *b)
{
    size_t n = meter->has_ceiling ? compared_bytes(a, b) / 2 : strlen(a);
    meter_charge(WORK_BLOCK + n / 4);
    return strcmp(a, b);
}

double metered_strtod(const char *text, const char **end)
{
    double value;
    size_t length = decimal_parse(text, &value);
    *end = text + length;
    charge_spaces(*end);
    meter_charge(WORK_NUMBER_TEXT + 8 * (uint64_t)length);
    return value;
}

unsigned long metered_strtoul(const char *text, const char **end, int base)
{
    uint64_t value;
    size_t length = decimal_parse_unsigned(text, base, &value);
    *end = text + length;
    charge_spaces(*end);
    meter_charge(WORK_BLOCK + 4 * (uint64_t)length);
    return value;
}

/* Replaces sprintf, with which Lua formats numbers, addresses and the arguments of string.format. A NaN is always
 * written as "-nan", as Redis usually shows it. */
int metered_sprintf_chk(char *out, int flag __attribute__((unused)), size_t room, const char *format, ...)
{
    va_list list;
    va_start(list, format);
    int n = script_format(out, room, true, format, list);
    va_end(list);
    meter_charge(WORK_NUMBER_TEXT + (uint64_t)n * WORK_DIGIT);
    return n;
}

/* Replaces snprintf, with which cjson formats numbers. */
int metered_snprintf_chk(char *out, size_t room, int flag __attribute__((unused)), size_t object_size,
                         const char *format, ...)
{
    va_list list;
    va_start(list, format);
    int n = script_format(out, room < object_size ? room : object_size, false, format, list);
    va_end(list);
    meter_charge(WORK_NUMBER_TEXT);
    return n;
}

__attribute__((noinline)) static void *grow_and_realloc(void *block, size_t n)
{
    meter_grow_arena(n);
    void *moved = arena_realloc(meter->arena, block, n);
    if (moved == NULL) {
        meter_abort(SCRIPT_OUT_OF_MEMORY);
    }
    return moved;
}

void *metered_realloc(void *block, size_t n)
{
    meter_charge(WORK_OBJECT + n / WORK_BYTES);
    void *moved = arena_realloc(meter->arena, block, n);
    return moved != NULL ? moved : grow_and_realloc(block, n);
}

void *metered_malloc(size_t n)
{
    meter_charge(WORK_OBJECT + n / WORK_BYTES);
    void *block = arena_alloc(meter->arena, n);
    return block != NULL ? block : grow_and_realloc(NULL, n);
}

void metered_free(void *block)
{
    arena_free(meter->arena, block);
}
