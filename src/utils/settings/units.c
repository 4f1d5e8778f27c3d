/* Parses durations and sizes with a unit (units.h). Callers check the range of the result. */
#include "utils/settings/units.h"

#include <ctype.h>
#include <stdio.h>

struct unit {
    const char *name;
    uint64_t factor;
};
static const struct unit time_units[] = {{"", 1},           {"ms", 1},           {"s", 1000},
                                         {"sec", 1000},     {"secs", 1000},      {"second", 1000},
                                         {"seconds", 1000}, {"m", 60000},        {"min", 60000},
                                         {"mins", 60000},   {"minute", 60000},   {"minutes", 60000},
                                         {"h", 3600000},    {"hour", 3600000},   {"hours", 3600000},
                                         {"d", 86400000},   {"day", 86400000},   {"days", 86400000},
                                         {"w", 604800000},  {"week", 604800000}, {"weeks", 604800000},
                                         {NULL, 0}};
#define KIB (UINT64_C(1) << 10)
#define MIB (UINT64_C(1) << 20)
#define GIB (UINT64_C(1) << 30)
#define TIB (UINT64_C(1) << 40)
static const struct unit byte_units[] = {{"", 1},      {"b", 1},    {"k", KIB},   {"kb", KIB},  {"ki", KIB},
                                         {"kib", KIB}, {"m", MIB},  {"mb", MIB},  {"mi", MIB},  {"mib", MIB},
                                         {"g", GIB},   {"gb", GIB}, {"gi", GIB},  {"gib", GIB}, {"t", TIB},
                                         {"tb", TIB},  {"ti", TIB}, {"tib", TIB}, {NULL, 0}};

bool units_digits(slice_t s, uint64_t *out, slice_t *unit)
{
    uint64_t v = 0;
    size_t i = 0;
    for (; i < s.len && s.ptr[i] >= '0' && s.ptr[i] <= '9'; i++) {
        if (__builtin_mul_overflow(v, 10, &v) || __builtin_add_overflow(v, s.ptr[i] - '0', &v)) {
            return false;
        }
    }
    *out = v;
    *unit = slice_of(s.ptr + i, s.len - i);
    return i > 0;
}

bool units_number(slice_t s, uint64_t *out)
{
    slice_t unit;
    return units_digits(s, out, &unit) && unit.len == 0;
}

/* Returns the multiplier of a unit, which may be preceded by one space, or 0 if the unit is unknown. */
static uint64_t unit_factor(const struct unit *units, slice_t name)
{
    bool spaced = name.len > 1 && name.ptr[0] == ' ';
    name = spaced ? slice_of(name.ptr + 1, name.len - 1) : name;
    while (units->name != NULL && !slice_ieq(name, units->name)) {
        units++;
    }
    return units->factor;
}

static bool parse(slice_t s, const struct unit *units, uint64_t *out)
{
    slice_t unit;
    uint64_t v;
    if (!units_digits(s, &v, &unit)) {
        return false;
    }
    uint64_t factor = unit_factor(units, unit);
    bool ok = factor > 0 && !__builtin_mul_overflow(v, factor, &v);
    *out = ok ? v : *out;
    return ok;
}

/* A number with a decimal point: whole + part / scale, followed by a unit that may be empty. */
struct decimal {
    uint64_t whole, part, scale;
    slice_t unit;
};

/* Returns false if `s` does not begin with a number that has a decimal point and up to nine digits after it. */
static bool parse_decimal(slice_t s, struct decimal *d)
{
    enum { DIGITS_MAX = 9 };
    slice_t rest = s;
    *d = (struct decimal){.scale = 1};
    bool digits = units_digits(s, &d->whole, &rest);
    if (rest.len == 0 || rest.ptr[0] != '.' || (!digits && s.ptr[0] != '.')) {
        return false;
    }
    rest = slice_of(rest.ptr + 1, rest.len - 1);
    if (!units_digits(rest, &d->part, &d->unit) || rest.len - d->unit.len > DIGITS_MAX) {
        return false;
    }
    for (size_t i = d->unit.len; i < rest.len; i++) {
        d->scale *= 10;
    }
    return true;
}

/* Stores the number times `factor` in *out, rounded down. Returns false if that overflows. */
static bool multiply(const struct decimal *d, uint64_t factor, uint64_t *out)
{
    /* The factor is divided first, so that the fraction's product fits into 64 bits. */
    uint64_t whole, fraction = factor / d->scale * d->part + factor % d->scale * d->part / d->scale;
    if (__builtin_mul_overflow(d->whole, factor, &whole) || __builtin_add_overflow(whole, fraction, &whole)) {
        return false;
    }
    *out = whole;
    return true;
}

bool units_ms(slice_t s, uint64_t *ms)
{
    struct decimal d;
    if (!parse_decimal(s, &d)) {
        return parse(s, time_units, ms);
    }
    uint64_t factor = unit_factor(time_units, d.unit.len > 0 ? d.unit : SLICE_LIT("s"));
    return factor > 0 && d.part * factor % d.scale == 0 && multiply(&d, factor, ms);
}

bool units_is_round_in_seconds(uint64_t number)
{
    return number % 60 == 0 && number % 500 != 0;
}

bool units_has_capital_m(slice_t text, char advice[static UNITS_ADVICE_BYTES])
{
    enum { SHOWN_DIGITS_MAX = 24 };
    const char *s = (const char *)text.ptr;
    for (size_t start = 0, end = 0; end < text.len; start = ++end) {
        while (end < text.len && (isdigit(text.ptr[end]) || s[end] == '.')) {
            end++;
        }
        size_t unit = end + (end < text.len && s[end] == ' ');
        if (end > start && unit < text.len && s[unit] == 'M' &&
            (unit + 1 == text.len || !isalpha(text.ptr[unit + 1]))) {
            int n = end - start < SHOWN_DIGITS_MAX ? (int)(end - start) : SHOWN_DIGITS_MAX;
            snprintf(advice, UNITS_ADVICE_BYTES, UNITS_MINUTES_ADVICE, n, s + start);
            return true;
        }
    }
    return false;
}

bool units_bytes(slice_t s, uint64_t *bytes)
{
    struct decimal d;
    if (!parse_decimal(s, &d)) {
        return parse(s, byte_units, bytes);
    }
    uint64_t factor = unit_factor(byte_units, d.unit);
    return factor > 1 && multiply(&d, factor, bytes);
}
