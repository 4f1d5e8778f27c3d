/* Wraps the paragraphs and list items of a Markdown page. */
#include "reflow.h"

#include <ctype.h>
#include <string.h>

enum { PAGE_COLUMNS = 120 };

static bool starts_with(slice_t text, const char *prefix)
{
    return text.len >= strlen(prefix) && memcmp(text.ptr, prefix, strlen(prefix)) == 0;
}

/* Returns the width of the list marker at the start of `text`, or 0 if there is none. */
static size_t marker_width(slice_t text)
{
    size_t digits = 0;
    while (digits < text.len && isdigit(text.ptr[digits])) {
        digits++;
    }
    if (digits > 0 && starts_with(slice_of(text.ptr + digits, text.len - digits), ". ")) {
        return digits + 2;
    }
    return starts_with(text, "- ") ? 2 : 0;
}

/* Returns the length of the first word. A word includes a whole code span, and any following text that would look like
 * a list marker at the start of a line. */
static size_t word_length(slice_t text)
{
    bool in_code = false;
    size_t n = 0;
    for (; n < text.len; n++) {
        in_code ^= text.ptr[n] == '`';
        if (text.ptr[n] == ' ' && !in_code && marker_width(slice_of(text.ptr + n + 1, text.len - n - 1)) == 0) {
            break;
        }
    }
    return n;
}

/* Appends the paragraph as wrapped lines, and empties it. */
static void end_paragraph(struct buf *out, struct buf *paragraph)
{
    slice_t text = buf_slice(paragraph);
    size_t indent = marker_width(text), column = 0;
    for (size_t at = 0, n; at < text.len; at += n + 1) {
        n = word_length(slice_of(text.ptr + at, text.len - at));
        if (at > 0 && column + 1 + n > PAGE_COLUMNS) {
            buf_printf(out, "\n%*s", (int)indent, "");
            column = indent;
        } else if (at > 0) {
            buf_put_u8(out, ' ');
            column++;
        }
        buf_append(out, text.ptr + at, n);
        column += n;
    }
    if (text.len > 0) {
        buf_put_u8(out, '\n');
    }
    paragraph->len = 0;
}

static void continue_paragraph(struct buf *paragraph, slice_t line)
{
    size_t indent = 0;
    while (indent < line.len && line.ptr[indent] == ' ') {
        indent++;
    }
    if (paragraph->len > 0) {
        buf_put_u8(paragraph, ' ');
    }
    buf_append(paragraph, line.ptr + indent, line.len - indent);
}

void reflow(struct buf *out, slice_t markdown)
{
    struct buf paragraph = {0};
    bool in_code = false, after_blank = false;
    for (size_t at = 0; at < markdown.len;) {
        const uint8_t *end = memchr(markdown.ptr + at, '\n', markdown.len - at);
        slice_t line = slice_of(markdown.ptr + at, end != NULL ? (size_t)(end - markdown.ptr) - at : markdown.len - at);
        at += line.len + 1;
        if (line.len == 0 && !in_code) {
            after_blank = true;
            continue;
        }
        bool fence = starts_with(line, "```"), item = marker_width(line) > 0;
        bool verbatim =
            in_code || fence || starts_with(line, "#") || starts_with(line, "|") || starts_with(line, "<!--");
        bool continues_list = item && marker_width(buf_slice(&paragraph)) > 0;
        if (verbatim || item || after_blank) {
            end_paragraph(out, &paragraph);
        }
        if (after_blank && !continues_list) {
            buf_put_u8(out, '\n');
        }
        if (verbatim) {
            buf_append(out, line.ptr, line.len);
            buf_put_u8(out, '\n');
        } else {
            continue_paragraph(&paragraph, line);
        }
        in_code ^= fence;
        after_blank = false;
    }
    end_paragraph(out, &paragraph);
    buf_fini(&paragraph);
}
