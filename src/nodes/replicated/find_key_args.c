/* Finds the keys, topics and resources among a command's arguments, as its struct name_spec describes them.
 *
 * Access rights and database prefixes (databases.c) depend on the result, so no name may be missed and no value may be
 * mistaken for a name. A specification with a keyword, as in "FENCE resource", must therefore list all options that
 * take values. */

#include "nodes/replicated/command_row.h"
#include "utils/settings/units.h"

#include <string.h>
#include <strings.h>

/* Stores in *range the names that s->first, s->last and s->step describe. Always returns false, which means that this
 * specification has no further range. */
static bool find_in_range(const struct name_spec *s, uint32_t argc, struct name_range *range)
{
    uint32_t last = s->last == 0 ? s->first : s->last < 0 ? argc - (uint32_t)-s->last : (uint32_t)s->last;
    range->at = s->first;
    range->step = s->step != 0 ? s->step : 1;
    range->n = s->first < argc && last >= s->first && last < argc ? (last - s->first) / range->step + 1 : 0;
    return false;
}

/* Stores in *range the names that follow a count. Always returns false, which means that this specification has no
 * further range. */
static bool find_after_count(const struct name_spec *s, const slice_t *argv, uint32_t argc, struct name_range *range)
{
    uint64_t n;
    slice_t suffix;
    range->at = s->first + 1u;
    range->step = s->step != 0 ? s->step : 1;
    bool fits = s->first < argc && units_digits(argv[s->first], &n, &suffix) && suffix.len == 0 && n < argc &&
                range->at + n * range->step <= argc;
    range->n = fits ? (uint32_t)n : 0;
    return false;
}

/* Returns how many values follow the option `arg`. The list `options` repeats each option once per value, as in "EX
 * FENCE FENCE". The caller skips those values, even if one looks like the keyword. */
static uint32_t count_option_values(const char *options, slice_t arg)
{
    uint32_t n = 0;
    while (options != NULL && *options != '\0') {
        size_t len = strcspn(options, " ");
        n += arg.len == len && strncasecmp((const char *)arg.ptr, options, len) == 0;
        options += len + strspn(options + len, " ");
    }
    return n;
}

/* Returns the index after the count in argv[at] and the arguments that it counts. Returns argc if the count is invalid
 * or too large. */
static uint32_t skip_counted(const slice_t *argv, uint32_t argc, uint32_t at)
{
    uint64_t n;
    slice_t unit;
    return at < argc && units_digits(argv[at], &n, &unit) && unit.len == 0 && n < argc - at ? at + 1 + (uint32_t)n
                                                                                            : argc;
}

/* Finds the names after the next occurrence of the keyword. Returns true if the keyword may occur again. */
static bool find_after_keyword(const struct name_spec *s, const slice_t *argv, uint32_t argc, struct name_range *range)
{
    uint32_t i = range->next > 0 ? range->next : s->has_count ? skip_counted(argv, argc, s->first) : s->first;
    range->until = range->next > 0 ? range->until : i;
    while (i < argc) {
        if (s->per_message && i == range->until) {
            range->until = skip_counted(argv, argc, i + 1);
            i += 2;
            continue;
        }
        if (count_option_values(s->keyword, argv[i]) > 0) {
            break;
        }
        i += 1 + count_option_values(s->options, argv[i]);
    }
    range->at = i + 1;
    range->n = range->at >= argc ? 0 : s->first_half ? (argc - range->at) / 2 : 1;
    range->next = range->n > 0 ? range->at + count_option_values(s->options, argv[i]) : 0;
    return !s->first_half && range->n > 0;
}

bool command_next_names(const struct command *cmd, const slice_t *argv, uint32_t argc, struct name_range *range)
{
    enum { SPECS = sizeof cmd->names / sizeof cmd->names[0] };
    range->n = 0;
    while (range->n == 0 && range->spec < SPECS && cmd->names[range->spec].kind != 0) {
        const struct name_spec *s = &cmd->names[range->spec];
        if (s->first >= argc) {
            range->spec++;
            continue;
        }
        range->kind = s->kind;
        range->no_db_prefix = s->no_db_prefix;
        range->step = 1;
        bool again = s->keyword != NULL ? find_after_keyword(s, argv, argc, range)
                     : s->has_count     ? find_after_count(s, argv, argc, range)
                                        : find_in_range(s, argc, range);
        range->spec += !again;
        range->next = again ? range->next : 0;
    }
    return range->n > 0;
}
