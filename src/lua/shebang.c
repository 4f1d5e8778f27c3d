/* Parses a script's "#!lua" line as Redis 7.0 does. Its flags declare how the script behaves, for example that it does
 * not write. */
#include "lua/shebang.h"

#include "communication/resp.h"
#include "lua/interpreter.h"

static const char *const FLAGS[] = {"no-writes", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys"};
enum { FLAGS_COUNT = sizeof FLAGS / sizeof FLAGS[0], SHOWN_BYTES = 128 };

/* Returns the text before the first occurrence of either delimiter, and advances *rest past that delimiter. */
static slice_t split_at(slice_t *rest, char one, char other)
{
    size_t n = 0;
    while (n < rest->len && rest->ptr[n] != (uint8_t)one && rest->ptr[n] != (uint8_t)other) {
        n++;
    }
    slice_t part = slice_of(rest->ptr, n);
    n += n < rest->len;
    *rest = slice_of(rest->ptr + n, rest->len - n);
    return part;
}

static bool refuse(struct buf *error, const char *message, slice_t what)
{
    int shown = what.len < SHOWN_BYTES ? (int)what.len : SHOWN_BYTES;
    resp_error(error, "ERR", "%s%.*s", message, shown, shown > 0 ? (const char *)what.ptr : "");
    return false;
}

/* Parses a comma-separated list of flags. An empty list is valid, but an empty flag next to a comma is an error. */
static bool read_flags(slice_t list, unsigned *flags, struct buf *error)
{
    for (bool more = list.len > 0; more;) {
        size_t old_len = list.len;
        slice_t flag = split_at(&list, ',', ',');
        more = flag.len < old_len;
        uint32_t i = 0;
        while (i < FLAGS_COUNT && !slice_eq(flag, slice_str(FLAGS[i]))) {
            i++;
        }
        if (i == FLAGS_COUNT) {
            return refuse(error, "Unexpected flag in script shebang: ", flag);
        }
        *flags |= 1u << i;
    }
    return true;
}

static bool has_shebang(slice_t text)
{
    return text.len >= 2 && memcmp(text.ptr, "#!", 2) == 0;
}

static bool parse_line(slice_t *text, unsigned *flags, struct buf *error)
{
    if (!has_shebang(*text)) {
        return true;
    }
    const uint8_t *end = memchr(text->ptr, '\n', text->len);
    if (end == NULL) {
        return refuse(error, "Invalid script shebang", SLICE_NONE);
    }
    slice_t line = slice_of(text->ptr, (size_t)(end - text->ptr));
    *text = slice_of(end, text->len - line.len); /* keeps the newline, so that line numbers stay correct */
    line.len -= line.ptr[line.len - 1] == '\r';
    slice_t word = split_at(&line, ' ', '\t');
    if (!slice_eq(word, SLICE_LIT("#!lua"))) {
        return refuse(error, "Unexpected engine in script shebang: ", word);
    }
    while (line.len > 0) {
        word = split_at(&line, ' ', '\t');
        if (word.len >= 6 && memcmp(word.ptr, "flags=", 6) == 0) {
            if (!read_flags(slice_of(word.ptr + 6, word.len - 6), flags, error)) {
                return false;
            }
        } else if (word.len > 0) {
            return refuse(error, "Unknown lua shebang option: ", word);
        }
    }
    return true;
}

bool shebang_parse(slice_t *text, bool *no_writes, struct buf *error)
{
    unsigned flags = 0;
    bool ok = parse_line(text, &flags, error);
    *no_writes = flags & SHEBANG_NO_WRITES;
    return ok;
}

unsigned shebang_flags(slice_t text)
{
    if (!has_shebang(text)) {
        return 0;
    }
    unsigned flags = SHEBANG_PRESENT;
    struct buf error = {0};
    bool ok = parse_line(&text, &flags, &error);
    buf_fini(&error);
    return ok ? flags : 0;
}

bool scripts_is_read_only(slice_t text)
{
    return shebang_flags(text) & SHEBANG_NO_WRITES;
}
