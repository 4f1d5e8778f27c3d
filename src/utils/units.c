/* Parses durations and sizes with a unit (units.h). Callers check the range of the result. */
#include "utils/units.h"

struct unit {
    const char *name;
    uint64_t factor;
};
static const struct unit time_units[] = {{"", 1},        {"ms", 1},      {"s", 1000},     {"sec", 1000}, {"m", 60000},
                                         {"min", 60000}, {"h", 3600000}, {"d", 86400000}, {NULL, 0}};
static const struct unit byte_units[] = {{"", 1},          {"b", 1},        {"k", 1 << 10},   {"kb", 1 << 10},
                                         {"kib", 1 << 10}, {"m", 1 << 20},  {"mb", 1 << 20},  {"mib", 1 << 20},
                                         {"g", 1 << 30},   {"gb", 1 << 30}, {"gib", 1 << 30}, {NULL, 0}};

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

/* Parses the digits and the optional unit after a decimal point, and stores the whole duration in milliseconds in
 * *out. */
static bool parse_fraction(uint64_t whole, slice_t s, uint64_t *out)
{
    enum { DIGITS_MAX = 9 };
    slice_t unit;
    uint64_t part, ms, scale = 1;
    if (!units_digits(s, &part, &unit) || s.len - unit.len > DIGITS_MAX) {
        return false;
    }
    for (size_t i = unit.len; i < s.len; i++) {
        scale *= 10;
    }
    uint64_t factor = unit_factor(time_units, unit.len > 0 ? unit : SLICE_LIT("s"));
    if (factor == 0 || part * factor % scale != 0 || __builtin_mul_overflow(whole, factor, &ms) ||
        __builtin_add_overflow(ms, part * factor / scale, &ms)) {
        return false;
    }
    *out = ms;
    return true;
}

bool units_ms(slice_t s, uint64_t *ms)
{
    slice_t rest = s;
    uint64_t whole = 0;
    bool digits = units_digits(s, &whole, &rest);
    if (rest.len > 0 && rest.ptr[0] == '.' && (digits || rest.len == s.len)) {
        return parse_fraction(whole, slice_of(rest.ptr + 1, rest.len - 1), ms);
    }
    return parse(s, time_units, ms);
}

bool units_bytes(slice_t s, uint64_t *bytes)
{
    return parse(s, byte_units, bytes);
}
