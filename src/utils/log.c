/* Log lines; see log.h. Responsible for what a line looks like and for keeping bytes from clients and peers from forging
 * one (a name may hold newlines or terminal escapes, I12). Not responsible for where lines go, nor
 * for reading the clock. */
#include "utils/log.h"

#include "utils/limits.h"
#include "utils/text/text.h"
#include "utils/text/utc_time.h"

#include <stdio.h>
#include <string.h>

static const char *const level_names[] = {"debug", "info", "warn", "error"};

const struct log_event_info log_event_table[LOG_EVENT_COUNT] = {
#define X(name, text, meaning) {text, meaning},
    LOG_EVENTS(X)
#undef X
};

const char *log_level_name(enum log_level level)
{
    return level_names[level];
}

void log_time(struct buf *out, uint64_t wall_ms)
{
    struct tm t = utc_time(wall_ms);
    buf_printf(out, "%d-%02d-%02dT%02d:%02d:%02d.%03uZ", t.tm_year + 1900, t.tm_mon + 1, t.tm_mday, t.tm_hour, t.tm_min,
               t.tm_sec, (unsigned)(wall_ms % 1000));
}

void log_escape_text(struct buf *out, slice_t s)
{
    for (size_t i = 0; i < s.len;) {
        uint32_t code = 0;
        size_t n = utf8_at(s, i, &code);
        if (n > 0 && code == '\\') {
            buf_append_str(out, "\\\\");
        } else if (n > 0 && !text_is_hidden(code)) {
            buf_append(out, s.ptr + i, n);
        } else {
            n = n > 0 ? n : 1;
            for (size_t k = 0; k < n; k++) {
                buf_printf(out, "\\x%02x", s.ptr[i + k]);
            }
        }
        i += n;
    }
}

void log_escape_json(struct buf *out, slice_t s)
{
    for (size_t i = 0; i < s.len; i++) {
        size_t n = utf8_text_length(slice_of(s.ptr + i, s.len - i));
        text_put_json(out, slice_of(s.ptr + i, n));
        i += n;
        if (i < s.len) {
            buf_append_str(out, s.ptr[i] == 0 ? "\\u0000" : "\\ufffd");
        }
    }
}

static void put_about(struct buf *out, const struct log_about *about, const char *peer)
{
    buf_printf(out, ",\"event\":\"%s\"", log_event_table[about->event].name);
    if (about->group > 0) {
        buf_printf(out, ",\"group\":%u", about->group - 1);
    }
    if (about->peer > 0) {
        buf_append_str(out, ",\"peer\":\"");
        log_escape_json(out, slice_str(peer));
        buf_put_u8(out, '"');
    }
}

void log_line_about(struct buf *out, enum log_format format, uint64_t wall_ms, enum log_level level, const char *node, const struct log_about *about, const char *peer, slice_t text)
{
    bool cut = text.len > LIMIT_LOG_LINE_BYTES;
    text.len = cut ? LIMIT_LOG_LINE_BYTES : text.len;
    if (format == LOG_FORMAT_TEXT) {
        log_time(out, wall_ms);
        buf_printf(out, " %-5s %s%s", log_level_name(level), node, node[0] != '\0' ? " " : "");
        log_escape_text(out, text);
        buf_append_str(out, cut ? "...\n" : "\n");
        return;
    }
    buf_append_str(out, "{\"ts\":\"");
    log_time(out, wall_ms);
    buf_printf(out, "\",\"level\":\"%s\",\"node\":\"", log_level_name(level));
    log_escape_json(out, slice_str(node));
    buf_put_u8(out, '"');
    if (about != NULL) {
        put_about(out, about, peer);
    }
    buf_append_str(out, ",\"msg\":\"");
    log_escape_json(out, text);
    buf_append_str(out, cut ? "...\"}\n" : "\"}\n");
}

void logger_init(struct logger *l, enum log_level level, enum log_format format, const char *node, struct log_sink sink)
{
    *l = (struct logger){.level = level, .format = format, .sink = sink};
    snprintf(l->node, sizeof l->node, "%s", node);
    buf_init(&l->line);
}

void logger_fini(struct logger *l)
{
    buf_fini(&l->line);
}

void logger_write_about(struct logger *l, uint64_t wall_ms, enum log_level level, const struct log_about *about, const char *peer, slice_t text)
{
    if (level < l->level) {
        return;
    }
    buf_clear(&l->line);
    log_line_about(&l->line, l->format, wall_ms, level, l->node, about, peer, text);
    l->sink.write(l->sink.arg, level, buf_slice(&l->line));
}

bool log_limit_pass(struct log_limit *l, uint64_t now_ms, uint64_t *held_back)
{
    if (now_ms / 1000 != l->window_ms / 1000) {
        l->window_ms = now_ms;
        l->lines = 0;
    }
    if (l->lines >= LIMIT_LOG_LINES_PER_SECOND) {
        l->held_back++;
        return false;
    }
    l->lines++;
    *held_back = l->held_back;
    l->held_back = 0;
    return true;
}
