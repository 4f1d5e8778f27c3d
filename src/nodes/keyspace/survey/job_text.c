/* Finds single fields in the JSON text of stored jobs (job_text.h). */
#include "nodes/keyspace/survey/job_text.h"

#include "communication/json.h"
#include "utils/limits.h"

size_t job_text_find(slice_t text, slice_t part)
{
    const uint8_t *at = text.len > 0 ? memmem(text.ptr, text.len, part.ptr, part.len) : NULL;
    return at != NULL ? (size_t)(at - text.ptr) : SIZE_MAX;
}

size_t job_text_find_last(slice_t text, slice_t part)
{
    for (size_t end = text.len; end >= part.len; end--) {
        if (text.ptr[end - 1] == part.ptr[part.len - 1] && job_text_ends_with(slice_of(text.ptr, end), part)) {
            return end - part.len;
        }
    }
    return SIZE_MAX;
}

bool job_text_ends_with(slice_t text, slice_t end)
{
    return end.len == 0 || (text.len >= end.len && memcmp(text.ptr + text.len - end.len, end.ptr, end.len) == 0);
}

/* Returns the offset of the quote that closes the string which opens at `at`, or text.len. */
static size_t closing_quote(slice_t text, size_t at)
{
    for (at++; at < text.len && text.ptr[at] != '"'; at++) {
        at += text.ptr[at] == '\\';
    }
    return at < text.len ? at : text.len;
}

/* Appends the contents of the string that begins at `at`, or after a colon and spaces there. The string must be short
 * enough to be part of a key. */
static bool put_string(slice_t text, size_t at, struct buf *out)
{
    while (at < text.len && (text.ptr[at] == ':' || text.ptr[at] == ' ')) {
        at++;
    }
    size_t end = at < text.len && text.ptr[at] == '"' ? closing_quote(text, at) : text.len;
    if (end == text.len || end - at > LIMIT_KEY_BYTES) {
        return false;
    }
    slice_t contents = slice_of(text.ptr + at + 1, end - at - 1);
    if (memchr(contents.ptr, '\\', contents.len) == NULL) {
        buf_append_slice(out, contents);
        return true;
    }
    struct buf object = {0};
    struct json_in in;
    buf_append_str(&object, "{\"text\":\"");
    buf_append_slice(&object, contents);
    buf_append_str(&object, "\"}");
    bool valid = json_begin(&in, buf_slice(&object)) && json_bytes(&in, "text", LIMIT_KEY_BYTES, out);
    json_end(&in);
    buf_fini(&object);
    return valid;
}

bool job_text_member(slice_t object, const char *name, int64_t *work_left, struct buf *out)
{
    size_t affordable = *work_left > 0 ? (size_t)*work_left : 0, at = 0;
    slice_t text = slice_of(object.ptr, object.len < affordable ? object.len : affordable);
    int64_t depth = 0;
    bool found = false;
    for (; at < text.len && !found; at++) {
        uint8_t c = text.ptr[at];
        depth += (c == '{' || c == '[') - (c == '}' || c == ']');
        if (c == '"') {
            size_t start = at + 1;
            at = closing_quote(text, at);
            found = depth == 1 && at + 1 < text.len && text.ptr[at + 1] == ':' &&
                    slice_eq(slice_of(text.ptr + start, at - start), slice_str(name));
        }
    }
    *work_left -= (int64_t)at;
    return found && put_string(text, at, out);
}

bool job_text_after(slice_t text, slice_t label, struct buf *out)
{
    size_t at = job_text_find_last(text, label);
    return at != SIZE_MAX && put_string(text, at + label.len, out);
}

bool job_text_pop_string(slice_t *text, struct buf *out)
{
    slice_t whole = *text;
    /* The first round finds the closing quote. The opening one is the next that no backslash precedes. */
    for (uint32_t quotes = 0; quotes < 2 || (text->len > 0 && text->ptr[text->len - 1] == '\\'); quotes++) {
        size_t at = job_text_find_last(*text, SLICE_LIT("\""));
        if (at == SIZE_MAX) {
            return false;
        }
        text->len = at;
    }
    return put_string(whole, text->len, out);
}
