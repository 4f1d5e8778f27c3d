/* Finds values that are valid, but may not mean what their author intended. */
#include "utils/config_internal.h"

#include "utils/log.h"
#include "utils/settings/units.h"

#include <ctype.h>
#include <stdio.h>

/* A cache of more entries than this needs many gigabytes, so such a number is probably a size in bytes. */
enum { PLAUSIBLE_ENTRIES_MAX = 16 * 1000 * 1000 };

/* Returns true if `open` occurs in `text`, and `close` somewhere after it. */
static bool has_pair(slice_t text, const char *open, char close)
{
    const uint8_t *at = text.len > 0 ? memmem(text.ptr, text.len, open, strlen(open)) : NULL;
    return at != NULL && memchr(at, close, (size_t)(text.ptr + text.len - at)) != NULL;
}

/* Returns true if `text` begins with $NAME in capital letters, and ends there or continues as a path. */
static bool begins_with_variable(slice_t text)
{
    size_t end = 1;
    if (text.len < 3 || text.ptr[0] != '$' || !isupper(text.ptr[1])) {
        return false;
    }
    while (end < text.len && (isupper(text.ptr[end]) || isdigit(text.ptr[end]) || text.ptr[end] == '_')) {
        end++;
    }
    return end == text.len || text.ptr[end] == '/';
}

bool config_has_placeholder(slice_t value)
{
    return has_pair(value, "${", '}') || has_pair(value, "$(", ')') || has_pair(value, "{{", '}') ||
           begins_with_variable(config_unquoted(value));
}

bool config_may_hold_secret(slice_t text)
{
    return has_pair(text, "://", '@') || has_pair(text, "PASS", '=') || has_pair(text, "SECRET", '=');
}

/* Returns true if a duration without a unit was probably meant as seconds. That is assumed for settings whose default
 * is at least a second, if the number is smaller and is no round count of milliseconds, such as 30 or 3600, or if it is
 * round only in seconds, such as 86400. */
static bool looks_like_seconds(const struct setting_info *info, uint64_t number)
{
    uint64_t usual = 0;
    return units_ms(slice_str(info->fallback), &usual) && usual >= 1000 && number > 0 &&
           ((number < usual && (number < 1000 || number % 500 != 0)) || units_is_round_in_seconds(number));
}

void config_refuse_repeat(struct loading *l, const char *name, const char *where)
{
    buf_printf(l->error, "%s (%s) is given more than once, with different values: give only one", name, where);
}

/* A generated password can contain any characters, so a secret in its own file is suspect only by how it begins. */
static bool is_unexpanded(slice_t value, bool is_in_own_file)
{
    slice_t text = config_unquoted(value);
    return config_has_placeholder(value) && (!is_in_own_file || text.ptr[0] == '$' || text.ptr[0] == '{');
}

bool config_refuse_ambiguous(struct loading *l, enum setting s, slice_t value, const char *where)
{
    const struct setting_info *info = &setting_table[s];
    uint64_t parsed = 0;
    bool bare = units_number(value, &parsed);
    unsigned long long number = parsed;
    char advice[UNITS_ADVICE_BYTES] = "";
    if (info->type == SETTING_TYPE_MS && bare && looks_like_seconds(info, parsed)) {
        snprintf(advice, sizeof advice, "write %llus for seconds, or %llums for milliseconds", number, number);
    } else if (info->type == SETTING_TYPE_MS) {
        units_has_capital_m(value, advice);
    } else if (info->type == SETTING_TYPE_CAPACITY && bare && parsed > PLAUSIBLE_ENTRIES_MAX) {
        snprintf(advice, sizeof advice, "write %llub for bytes, or at most %d for entries", number,
                 PLAUSIBLE_ENTRIES_MAX);
    } else if (is_unexpanded(value, l->is_indirect)) {
        snprintf(advice, sizeof advice, "variables in a value are not expanded, so write the value itself");
    }
    if (advice[0] != '\0') {
        buf_printf(l->error, "%s=", info->name);
        log_escape_text(l->error, info->type == SETTING_TYPE_SECRET ? SLICE_LIT("***") : value);
        buf_printf(l->error, " (%s) is ambiguous: %s", where, advice);
        if (info->type == SETTING_TYPE_SECRET && !is_unexpanded(value, true)) {
            buf_printf(l->error, ". If this is the secret itself, put it into a file, and name that in %s_FILE",
                       info->name);
        }
    }
    return advice[0] != '\0';
}
