/* Reads settings from the file given with --config. It has lines of the form NAME=value, and accepts the syntax that
 * shells, systemd and Docker use for environment files.
 *
 * A secret never gets another value than earlier releases gave it, because nodes and clients share it and are upgraded
 * one at a time. A line that can be read in two ways is refused. */
#include "utils/config_internal.h"

#include "utils/glob.h"
#include "utils/log.h"
#include "utils/settings/redis_conf.h"
#include "utils/text/text.h"

#include <stdio.h>

static bool is_blank(uint8_t b)
{
    return b == ' ' || b == '\t';
}

static bool is_quote(uint8_t b)
{
    return b == '"' || b == '\'';
}

slice_t config_unquoted(slice_t s)
{
    bool quoted = s.len >= 2 && is_quote(s.ptr[0]) && s.ptr[s.len - 1] == s.ptr[0];
    return quoted ? slice_of(s.ptr + 1, s.len - 2) : s;
}

/* Returns `rest`, the text after the =, without its comment. A comment begins with a # that follows a blank and is
 * outside quotes. */
static slice_t before_comment(slice_t rest)
{
    slice_t value = config_trim(rest);
    if (value.len > 1 && is_quote(value.ptr[0])) {
        const uint8_t *end = memchr(value.ptr + 1, value.ptr[0], value.len - 1);
        slice_t after =
            end != NULL ? config_trim(slice_of(end + 1, (size_t)(value.ptr + value.len - end - 1))) : SLICE_NONE;
        if (end != NULL && (after.len == 0 || (after.ptr[0] == '#' && after.ptr > end + 1))) {
            return slice_of(value.ptr, (size_t)(end + 1 - value.ptr));
        }
    }
    for (size_t i = 1; i < rest.len; i++) {
        if (rest.ptr[i] == '#' && is_blank(rest.ptr[i - 1])) {
            return config_trim(slice_of(rest.ptr, i));
        }
    }
    return value;
}

/* Sets *value to the text in `rest`, which follows the =, without quotes and without a trailing # comment. Returns
 * false with an error if the # may belong to the value: in a secret, and in a path that exists with the # in its name.
 */
static bool value_of(struct loading *l, enum setting s, bool is_path, slice_t rest, const char *where, slice_t *value)
{
    slice_t whole = config_trim(rest), before = before_comment(rest);
    *value = config_unquoted(before);
    if (before.len == whole.len ||
        !(is_path ? config_has_path(l, config_unquoted(whole)) : setting_table[s].type == SETTING_TYPE_SECRET)) {
        return true;
    }
    buf_printf(l->error,
               "%s (%s) is ambiguous: move a comment to its own line, or quote the value if the # is part of it",
               setting_table[s].name, where);
    return false;
}

/* Removes "export " and "SYNAXIS_" from the start of a line. Returns true if the line had the SYNAXIS_ prefix. */
static bool strip_prefix(slice_t *line)
{
    static const size_t export = sizeof "export" - 1, prefix = sizeof "SYNAXIS_" - 1;
    if (line->len > export && memcmp(line->ptr, "export", export) == 0 && is_blank(line->ptr[export])) {
        *line = config_trim(slice_of(line->ptr + export, line->len - export));
    }
    bool found = line->len > prefix && config_same_name(slice_of(line->ptr, prefix), "SYNAXIS_");
    *line = found ? slice_of(line->ptr + prefix, line->len - prefix) : *line;
    return found;
}

/* If the line looks like "RESP_PORT: 7379" or "RESP_PORT 7379", appends the correct form to the error. Secrets are
 * never echoed. */
static void suggest_line(struct loading *l, slice_t line)
{
    size_t n = 0;
    enum setting s;
    while (n < line.len && !is_blank(line.ptr[n]) && line.ptr[n] != ':') {
        n++;
    }
    slice_t value = config_trim(slice_of(line.ptr + n, line.len - n));
    value = value.len > 0 && value.ptr[0] == ':' ? config_trim(slice_of(value.ptr + 1, value.len - 1)) : value;
    if (setting_find(slice_of(line.ptr, n), &s) && setting_table[s].type != SETTING_TYPE_SECRET && value.len > 0 &&
        !config_may_hold_secret(value)) {
        buf_printf(l->error, "; write %s=", setting_table[s].name);
        log_escape_text(l->error, value);
    }
}

static bool load_line(struct loading *l, slice_t line, unsigned number)
{
    char where[32];
    snprintf(where, sizeof where, "file, line %u", number);
    if (line.len == 0 || line.ptr[0] == '#') {
        l->in_init_block |= glob_match(SLICE_LIT("# BEGIN synaxis init*"), line);
        l->in_init_block &= !slice_eq(line, SLICE_LIT("# END synaxis init"));
        return true;
    }
    bool prefixed = strip_prefix(&line);
    slice_t rest = line, name, value;
    enum setting s;
    config_next(&rest, '=', &name);
    if (rest.ptr == NULL) {
        buf_printf(l->error, "line %u of the configuration file is not NAME=value", number);
        suggest_line(l, line);
        return false;
    }
    if (setting_find(name, &s)) {
        return value_of(l, s, setting_table[s].type == SETTING_TYPE_PATH, rest, where, &value) &&
               config_set(l, s, value, FROM_FILE, where);
    }
    if (setting_find_file(name, &s)) {
        return value_of(l, s, true, rest, where, &value) &&
               (value.len == 0 || config_set_from_file(l, s, value, FROM_FILE, where));
    }
    if (config_is_removed(name)) {
        return config_check_removed(l, name, config_unquoted(before_comment(rest)), FROM_FILE, where);
    }
    return prefixed ? config_ignore_variable(l, line, where) : config_refuse_name(l, name, "", where);
}

/* Converts lone carriage returns (classic Mac OS) to newlines. Returns false with an error if the text has a NUL byte,
 * which means that the file is binary, or UTF-16 without a byte-order mark. */
static bool normalize_lines(struct loading *l, struct buf *text)
{
    unsigned number = 1;
    for (size_t i = 0; i < text->len; i++) {
        if (text->ptr[i] == '\r' && (i + 1 == text->len || text->ptr[i + 1] != '\n')) {
            text->ptr[i] = '\n';
        }
        number += text->ptr[i] == '\n';
        if (text->ptr[i] == 0) {
            buf_printf(l->error, "line %u of the configuration file has a zero byte in it: save the file as UTF-8",
                       number);
            return false;
        }
    }
    return true;
}

void config_load_file(struct loading *l)
{
    struct buf contents = {0}, text = {0};
    struct text_input input = {0};
    bool ok = l->file == NULL || config_read_file(l, slice_str(l->file), "--config", &contents);
    text_read(&input, buf_slice(&contents), true, &text);
    ok = ok && normalize_lines(l, &text);
    unsigned redis_line = ok ? redis_conf_find_line(buf_slice(&text)) : 0;
    if (redis_line != 0) {
        buf_printf(l->error,
                   "the configuration file looks like a redis.conf (line %u), but Synaxis reads lines of "
                   "NAME=value: " REDIS_CONF_ADVICE,
                   redis_line);
        ok = false;
    }
    slice_t rest = buf_slice(&text), line;
    if (!ok) {
        config_end_fault(l->error);
    }
    for (unsigned n = 1; ok && config_next(&rest, '\n', &line); n++) {
        if (!load_line(l, line, n)) {
            config_end_fault(l->error);
        }
    }
    config_wipe(&contents);
    config_wipe(&text);
}
