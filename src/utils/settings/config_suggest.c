/* Suggests a correct value at the end of the error about an invalid setting. A suggestion must itself be valid, and
 * must be another spelling of what was given: a default or a limit could mean the opposite of what the author wanted.
 * No value is ever suggested for a secret. */
#include "utils/config_internal.h"

#include "utils/log.h"
#include "utils/settings/units.h"
#include "utils/text/text.h"

#include <stdio.h>

void config_suggest_value(const struct config *c, enum setting s, slice_t value, struct buf *error)
{
    const struct setting_value *v = &c->values[s];
    buf_append_str(error, "; write ");
    if (v->source == FROM_FLAG) {
        config_append_flag(setting_table[s].name, error);
        buf_append_str(error, " ");
    } else {
        buf_printf(error, "%s%s=", v->prefixed ? "SYNAXIS_" : "", setting_table[s].name);
    }
    log_escape_text(error, value);
}

void config_suggest_number(const struct config *c, enum setting s, uint64_t value, struct buf *error)
{
    char text[24];
    snprintf(text, sizeof text, "%llu", (unsigned long long)value);
    config_suggest_value(c, s, slice_str(text), error);
}

/* Returns true if `given` is `choice` with two neighbouring letters exchanged. */
static bool is_transposed(slice_t given, slice_t choice)
{
    uint8_t word[64];
    for (size_t i = 1; given.len == choice.len && given.len <= sizeof word && i < given.len; i++) {
        memcpy(word, given.ptr, given.len);
        word[i - 1] = given.ptr[i];
        word[i] = given.ptr[i - 1];
        if (strncasecmp((const char *)word, (const char *)choice.ptr, choice.len) == 0) {
            return true;
        }
    }
    return false;
}

/* Returns the choice that differs from `given` by one typing error. The result is empty unless there is exactly one. */
static slice_t mistyped_choice(const struct setting_info *info, slice_t given)
{
    slice_t found = SLICE_NONE, choice;
    uint32_t count = 0;
    for (uint64_t i = 0; given.len >= 3 && given.len < 64 && (choice = setting_choice(info, i)).len > 0; i++) {
        /* In a choice of two letters, such as "on" or "no", any difference makes another word. */
        if (choice.len >= 3 && (text_distance(given, choice) <= 1 || is_transposed(given, choice))) {
            found = choice;
            count++;
        }
    }
    return count == 1 ? found : SLICE_NONE;
}

/* Suggests `given` with a decimal point in place of a decimal comma. Three digits after a comma could also be
 * thousands, so those get no suggestion. */
static void suggest_decimal_point(slice_t given, struct buf *out)
{
    uint64_t number;
    slice_t rest, unit;
    if (units_digits(given, &number, &rest) && rest.len > 1 && rest.ptr[0] == ',' &&
        units_digits(slice_of(rest.ptr + 1, rest.len - 1), &number, &unit) && rest.len - 1 - unit.len < 3) {
        buf_append_slice(out, given);
        out->ptr[given.len - rest.len] = '.';
    }
}

/* Explains a bare number that is too small, because its author probably had a larger unit in mind. */
static void explain_unit(const struct setting_info *info, slice_t given, struct buf *error)
{
    uint64_t number;
    if (units_number(given, &number) && number > 0 && number < info->min) {
        buf_printf(error, "; a number without a unit counts %s",
                   info->type == SETTING_TYPE_MS ? "milliseconds" : "bytes");
    }
}

/* Suggests `given` without the characters that a node name may not contain. */
static void suggest_name(slice_t given, struct buf *out)
{
    for (size_t i = 0; i < given.len && out->len < 63; i++) {
        uint8_t b = given.ptr[i];
        if (config_name_ok(slice_of(&b, 1)) || (out->len > 0 && (b == '-' || b == '_'))) {
            buf_put_u8(out, b);
        }
    }
}

void config_suggest(const struct config *c, enum setting s, slice_t given, struct buf *error)
{
    const struct setting_info *info = &setting_table[s];
    struct buf value = {0};
    if (info->type != SETTING_TYPE_SECRET && config_has_placeholder(given)) {
        buf_append_str(error, "; variables in a value are not expanded");
    } else if (info->type == SETTING_TYPE_CHOICE) {
        buf_append_slice(&value, mistyped_choice(info, given));
    } else if (info->type == SETTING_TYPE_MS || info->type == SETTING_TYPE_BYTES ||
               info->type == SETTING_TYPE_CAPACITY) {
        suggest_decimal_point(given, &value);
        explain_unit(info, given, error);
    } else if (info->type == SETTING_TYPE_NAME) {
        suggest_name(given, &value);
    } else if (info->type == SETTING_TYPE_SECRET && s != SETTING_REDIS_URL) {
        buf_append_str(error, "; openssl rand -hex 32 generates one");
    }
    if (value.len > 0 && setting_parse(info, buf_slice(&value), &(struct setting_value){0})) {
        config_suggest_value(c, s, buf_slice(&value), error);
    }
    buf_fini(&value);
}
