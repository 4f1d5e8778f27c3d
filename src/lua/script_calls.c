/* Implements script_calls.h. */
#include "lua/script_calls.h"

enum { ALIASES_MAX = 4 };

static bool is_word(uint8_t byte)
{
    return byte == '_' || (byte >= '0' && byte <= '9') || ((byte | 0x20) >= 'a' && (byte | 0x20) <= 'z');
}

static bool is(slice_t token, const char *text)
{
    return slice_eq(token, slice_str(text));
}

static uint8_t byte_at(slice_t text, size_t at)
{
    return at < text.len ? text.ptr[at] : 0;
}

/* Returns the length of a long bracket such as [[ or ]==] at this position, or 0. */
static size_t long_bracket(slice_t text, size_t at, uint8_t bracket)
{
    if (byte_at(text, at) != bracket) {
        return 0;
    }
    size_t end = at + 1;
    while (byte_at(text, end) == '=') {
        end++;
    }
    return byte_at(text, end) == bracket ? end + 1 - at : 0;
}

/* Returns the length of the first token or comment. If that is not terminated, the result exceeds the text's length. */
static size_t token_length(slice_t text, bool is_comment)
{
    uint8_t first = text.ptr[0];
    size_t opening = long_bracket(text, is_comment ? 2 : 0, '['), end = 1;
    if (opening > 0) {
        while (end < text.len && long_bracket(text, end, ']') != opening) {
            end++;
        }
        return end + opening;
    }
    if (first == '"' || first == '\'') {
        while (end < text.len && text.ptr[end] != first) {
            end += text.ptr[end] == '\\' ? 2 : 1;
        }
        return end + 1;
    }
    for (; end < text.len; end++) {
        uint8_t byte = text.ptr[end];
        if (is_comment ? byte == '\n' || byte == '\r' : !is_word(first) || !is_word(byte)) {
            break;
        }
    }
    return end;
}

/* Removes the next token from the text and returns it. At the end of the text, the token is empty. */
static slice_t next_token(slice_t *text)
{
    while (text->len > 0) {
        bool is_comment = text->ptr[0] == '-' && byte_at(*text, 1) == '-';
        size_t len = token_length(*text, is_comment);
        slice_t token = slice_of(text->ptr, len < text->len ? len : text->len);
        *text = slice_of(text->ptr + token.len, text->len - token.len);
        if (!is_comment && token.ptr[0] > ' ') {
            return token;
        }
    }
    return SLICE_NONE;
}

/* Returns true if the text begins with `separator` and a whole argument that is a string without escapes. */
static bool read_quoted_name(slice_t text, const char *separator, slice_t *name)
{
    slice_t before = next_token(&text), string = next_token(&text), after = next_token(&text);
    if (!is(before, separator) || !(is(after, ",") || is(after, ")")) || string.len < 2) {
        return false;
    }
    *name = slice_of(string.ptr + 1, string.len - 2);
    return (string.ptr[0] == '"' || string.ptr[0] == '\'') && memchr(name->ptr, '\\', name->len) == NULL;
}

static bool is_call_field(slice_t token)
{
    return is(token, "call") || is(token, "pcall");
}

/* If the text after "local" is a whole declaration "NAME = redis.call", removes it and returns true. */
static bool take_alias(slice_t *text, slice_t *name)
{
    slice_t rest = *text;
    *name = next_token(&rest);
    if (!is(next_token(&rest), "=") || !is(next_token(&rest), "redis") || !is(next_token(&rest), ".") ||
        !is_call_field(next_token(&rest))) {
        return false;
    }
    slice_t ahead = rest, after = next_token(&ahead);
    if (!is(after, ";") && !is_word(byte_at(after, 0))) {
        return false;
    }
    *text = rest;
    return true;
}

bool script_list_calls(slice_t text, void (*found)(void *arg, slice_t name, bool may_repeat), void *arg)
{
    slice_t aliases[ALIASES_MAX], name, previous = SLICE_NONE, before_previous = SLICE_NONE;
    size_t n_aliases = 0;
    bool is_complete = true, may_repeat = false, pcall_is_standard = true;
    while (text.len > 0) {
        slice_t token = next_token(&text);
        bool calls = false;
        for (size_t i = 0; i < n_aliases; i++) {
            calls |= slice_eq(token, aliases[i]);
        }
        is_complete &= !is(token, "_G") && !is(token, "load") && !is(token, "loadstring");
        may_repeat |= is(token, "function") || is(token, "for") || is(token, "while") || is(token, "repeat");
        if (is(previous, "pcall")) { /* The script may have its own variable, function or field with this name. */
            pcall_is_standard &= is(token, "(") && !is(before_previous, "function") && !is(before_previous, ".") &&
                                 !is(before_previous, ":");
        }
        if (is(token, "redis")) {
            slice_t dot = next_token(&text), field = next_token(&text);
            is_complete &= is(dot, ".") && is_word(byte_at(field, 0));
            calls = is_call_field(field);
        } else if (is(token, "local") && n_aliases < ALIASES_MAX && take_alias(&text, &name)) {
            aliases[n_aliases++] = name;
        }
        bool in_pcall = pcall_is_standard && is(before_previous, "pcall");
        if (calls && read_quoted_name(text, in_pcall ? "," : "(", &name)) {
            found(arg, name, may_repeat);
        } else if (calls) {
            is_complete = false;
        }
        before_previous = previous;
        previous = token;
    }
    return is_complete;
}
