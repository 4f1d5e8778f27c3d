/* Finds the keys, topics and resources among a command's arguments, as its struct name_spec describes them.
 *
 * Access rights and database prefixes (databases.c) depend on the result, so no name may be missed and no value may be
 * mistaken for a name. A specification with a keyword, as in "FENCE resource", must therefore list all options that
 * take values. */
#include "nodes/doors/door.h"

#include "utils/units.h"

#include <strings.h>

/* Finds the names that first, last and step describe. Returns false, because there is only one such range. */
static bool plain(const struct name_spec *s, uint32_t argc, struct name_range *run)
{
    uint32_t last = s->last == 0 ? s->first : s->last < 0 ? argc - (uint32_t)-s->last : (uint32_t)s->last;
    run->at = s->first;
    run->step = s->step != 0 ? s->step : 1;
    run->n = s->first < argc && last >= s->first && last < argc ? (last - s->first) / run->step + 1 : 0;
    return false;
}

/* Finds the names that follow a count. Returns false, because there is only one such range. */
static bool counted(const struct name_spec *s, const slice_t *argv, uint32_t argc, struct name_range *run)
{
    uint64_t n;
    slice_t behind;
    run->at = s->first + 1u;
    bool fits = s->first < argc && units_digits(argv[s->first], &n, &behind) && behind.len == 0 && n < argc &&
                run->at + n <= argc;
    run->n = fits ? (uint32_t)n : 0;
    return false;
}

/* Returns how many values follow an option, which is how often `options` lists it. The caller skips those values, even
 * if one looks like the keyword. */
static uint32_t values_of(const char *options, slice_t word)
{
    uint32_t n = 0;
    while (options != NULL && *options != '\0') {
        size_t len = strcspn(options, " ");
        n += word.len == len && strncasecmp((const char *)word.ptr, options, len) == 0;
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
static bool find_after_keyword(const struct name_spec *s, const slice_t *argv, uint32_t argc, struct name_range *run)
{
    uint32_t i = run->next > 0 ? run->next : s->has_count ? skip_counted(argv, argc, s->first) : s->first;
    run->until = run->next > 0 ? run->until : i;
    while (i < argc) {
        if (s->per_message && i == run->until) {
            run->until = skip_counted(argv, argc, i + 1);
            i += 2;
            continue;
        }
        if (slice_ieq(argv[i], s->keyword)) {
            break;
        }
        i += 1 + values_of(s->options, argv[i]);
    }
    run->at = i + 1;
    run->n = run->at >= argc ? 0 : s->first_half ? (argc - run->at) / 2 : 1;
    run->next = run->n > 0 ? run->at + values_of(s->options, argv[i]) : 0;
    return !s->first_half && run->n > 0;
}

bool command_next_names(const struct command *cmd, const slice_t *argv, uint32_t argc, struct name_range *run)
{
    enum { SPECS = sizeof cmd->names / sizeof cmd->names[0] };
    run->n = 0;
    while (run->n == 0 && run->spec < SPECS && cmd->names[run->spec].kind != 0) {
        const struct name_spec *s = &cmd->names[run->spec];
        run->kind = s->kind;
        run->no_db_prefix = s->no_db_prefix;
        run->step = 1;
        bool again = s->keyword != NULL ? find_after_keyword(s, argv, argc, run)
                     : s->has_count     ? counted(s, argv, argc, run)
                                        : plain(s, argc, run);
        run->spec += !again;
        run->next = again ? run->next : 0;
    }
    return run->n > 0;
}
