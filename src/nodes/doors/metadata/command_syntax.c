/* Derives the argument tree of COMMAND DOCS from a syntax line (command_syntax.h), so that a command's arguments are
 * described in one place. The lines are constants of the program, never a client's input. */
#include "nodes/doors/metadata/command_syntax.h"

#include "communication/resp.h"
#include "communication/resp_fields.h"

#include <string.h>

#define REPEATS " ..."

/* The types of arguments, by name. Any other value is a string. */
static const struct {
    const char *type, *names;
} TYPES[] = {
    {"key", "key key1 key2 newkey destkey source sourcekey destination"},
    {"integer",
     "num* count limit length rank bit bits offset cursor index* db seconds milliseconds decrement protover client-id"},
    {"double", "score longitude latitude radius width height"},
    {"unix-time", "unix-*"},
    {"pattern", "pattern"},
};

struct argument {
    slice_t text;  /* the part of the syntax that the other fields do not describe */
    slice_t token; /* the keyword before the value, or empty */
    bool optional, multiple, multiple_token;
};

struct key_numbers {
    uint32_t specs, seen;
};

static slice_t without_first(slice_t s, size_t bytes)
{
    return slice_of(s.ptr + bytes, s.len - bytes);
}

static slice_t inside_brackets(slice_t word)
{
    return slice_of(word.ptr + 1, word.len - 2);
}

/* Removes and returns the text before the first separator that is outside brackets. */
static slice_t split(slice_t *rest, slice_t separator)
{
    slice_t text = *rest;
    int depth = 0;
    for (size_t i = 0; i + separator.len <= text.len; i++) {
        depth += (text.ptr[i] == '[' || text.ptr[i] == '<') - (text.ptr[i] == ']' || text.ptr[i] == '>');
        if (depth == 0 && memcmp(text.ptr + i, separator.ptr, separator.len) == 0) {
            *rest = without_first(text, i + separator.len);
            return slice_of(text.ptr, i);
        }
    }
    *rest = without_first(text, text.len);
    return text;
}

slice_t syntax_next_word(slice_t *rest)
{
    return split(rest, SLICE_LIT(" "));
}

static slice_t next_choice(slice_t *rest)
{
    return split(rest, SLICE_LIT(" | "));
}

bool word_is_listed(const char *list, slice_t word)
{
    for (size_t len; (len = strcspn(list, " ")) > 0; list += len + (list[len] == ' ')) {
        bool is_prefix = list[len - 1] == '*';
        if ((is_prefix ? word.len >= len - 1 : word.len == len) && memcmp(list, word.ptr, len - is_prefix) == 0) {
            return true;
        }
    }
    return false;
}

static bool is_choice(slice_t text)
{
    next_choice(&text);
    return text.len > 0;
}

static bool begins_with_value(slice_t text)
{
    return text.len > 0 && (text.ptr[0] == '<' || (text.ptr[0] >= 'a' && text.ptr[0] <= 'z'));
}

static bool is_keyword(slice_t word)
{
    return word.ptr[0] != '[' && !begins_with_value(word);
}

/* Removes a final "...", and returns true if there was one. */
static bool strip_repeats(slice_t *text)
{
    bool repeats =
        text->len > strlen(REPEATS) && slice_eq(without_first(*text, text->len - strlen(REPEATS)), SLICE_LIT(REPEATS));
    text->len -= repeats ? strlen(REPEATS) : 0;
    return repeats;
}

/* If *rest begins with "X [X ...]", this removes that and returns X. Otherwise the result is empty. */
static slice_t take_repetition(slice_t *rest)
{
    slice_t after = *rest;
    syntax_next_word(&after);
    while (after.len > 0) {
        slice_t before = slice_of(rest->ptr, rest->len - after.len - 1), word = syntax_next_word(&after);
        slice_t repeated = word.ptr[0] == '[' ? inside_brackets(word) : SLICE_NONE;
        if (strip_repeats(&repeated) && slice_eq(repeated, before)) {
            *rest = after;
            return before;
        }
    }
    return SLICE_NONE;
}

static struct argument next_argument(slice_t *rest)
{
    slice_t repeated = take_repetition(rest);
    if (repeated.len > 0) {
        return (struct argument){.text = repeated, .multiple = true};
    }
    slice_t word = syntax_next_word(rest);
    if (!is_keyword(word) || !begins_with_value(*rest)) {
        return (struct argument){.text = word};
    }
    struct argument value = next_argument(rest);
    value.token = word;
    return value;
}

/* Moves the outermost brackets, repetition or keyword from the text to the other fields. Returns false if it has none.
 */
static bool unwrap(struct argument *a)
{
    a->multiple |= strip_repeats(&a->text);
    slice_t after_word = a->text, word = syntax_next_word(&after_word);
    slice_t after_repeated = a->text, repeated = take_repetition(&after_repeated);
    if (is_choice(a->text)) {
        return false;
    }
    if (after_word.len == 0 && (word.ptr[0] == '[' || word.ptr[0] == '<')) {
        a->optional |= word.ptr[0] == '[';
        a->text = inside_brackets(word);
    } else if (repeated.len > 0 && after_repeated.len == 0) {
        a->multiple = true;
        a->text = repeated;
    } else if (a->token.len == 0 && is_keyword(word) && begins_with_value(after_word)) {
        a->token = word;
        a->multiple_token = a->multiple;
        a->text = after_word;
    } else {
        return false;
    }
    return true;
}

static const char *value_type(slice_t name, const struct key_numbers *keys)
{
    for (size_t i = keys->specs > 0 ? 0 : 1; i < sizeof TYPES / sizeof TYPES[0]; i++) {
        if (word_is_listed(TYPES[i].names, name)) {
            return TYPES[i].type;
        }
    }
    return "string";
}

/* Appends a field whose value is the words of the text in lower case, joined by hyphens. */
static void put_name(struct buf *out, const char *field, slice_t text)
{
    struct buf name = {0};
    bool in_gap = false;
    for (const uint8_t *ch = text.ptr; ch < text.ptr + text.len; ch++) {
        bool separates = strchr(" []<>|.", *ch) != NULL;
        if (!separates) {
            buf_append_str(&name, in_gap && name.len > 0 ? "-" : "");
            buf_put_u8(&name, *ch >= 'A' && *ch <= 'Z' ? *ch | 0x20 : *ch);
        }
        in_gap = separates;
    }
    resp_bulk_str(out, field);
    resp_bulk(out, buf_slice(&name));
    buf_fini(&name);
}

static void put_flags(struct buf *out, const struct argument *a)
{
    resp_bulk_str(out, "flags");
    resp_set(out, (uint32_t)(a->optional + a->multiple + a->multiple_token));
    if (a->optional) {
        resp_simple(out, "optional");
    }
    if (a->multiple) {
        resp_simple(out, "multiple");
    }
    if (a->multiple_token) {
        resp_simple(out, "multiple_token");
    }
}

/* Keys have their specifications in the order of the syntax. A destination after the first key has the last one. */
static uint32_t next_key_spec(struct key_numbers *keys, slice_t name)
{
    uint32_t index = keys->seen++;
    return index >= keys->specs || (index > 0 && slice_eq(name, SLICE_LIT("destination"))) ? keys->specs - 1 : index;
}

static void put_list(struct buf *out, slice_t text, struct key_numbers *keys);

static void put_argument(struct buf *out, struct argument a, struct key_numbers *keys)
{
    while (unwrap(&a)) {
    }
    bool has_parts = memchr(a.text.ptr, ' ', a.text.len) != NULL, is_token = !has_parts && is_keyword(a.text);
    const char *type = is_choice(a.text) ? "oneof"
                       : has_parts       ? "block"
                       : is_token        ? "pure-token"
                                         : value_type(a.text, keys);
    bool is_key = strcmp(type, "key") == 0, has_flags = a.optional || a.multiple;
    a.token = is_token ? a.text : a.token;
    resp_map(out, (uint32_t)(3 + is_key + (a.token.len > 0) + has_flags));
    put_name(out, "name", has_parts && a.token.len > 0 ? a.token : a.text);
    resp_field_str(out, "type", type);
    if (!has_parts) {
        put_name(out, "display_text", a.text);
    }
    if (is_key) {
        resp_bulk_str(out, "key_spec_index");
        resp_int(out, next_key_spec(keys, a.text));
    }
    if (a.token.len > 0) {
        resp_field_bulk(out, "token", a.token);
    }
    if (has_flags) {
        put_flags(out, &a);
    }
    if (has_parts) {
        resp_bulk_str(out, "arguments");
        put_list(out, a.text, keys);
    }
}

/* Appends the alternatives of a choice, or the arguments of a sequence. */
static void put_list(struct buf *out, slice_t text, struct key_numbers *keys)
{
    struct buf items = {0};
    uint32_t count = 0;
    for (bool choice = is_choice(text); text.len > 0; count++) {
        if (choice) {
            put_argument(&items, (struct argument){.text = next_choice(&text)}, keys);
        } else {
            put_argument(&items, next_argument(&text), keys);
        }
    }
    resp_array(out, count);
    buf_append_slice(out, buf_slice(&items));
    buf_fini(&items);
}

void syntax_put_arguments(struct buf *out, const char *syntax, uint32_t key_specs)
{
    struct key_numbers keys = {.specs = key_specs};
    if (is_choice(slice_str(syntax))) {
        resp_array(out, 1);
        put_argument(out, (struct argument){.text = slice_str(syntax)}, &keys);
    } else {
        put_list(out, slice_str(syntax), &keys);
    }
}

/* Counts the required words. The first alternative of a choice must be its shortest. */
static int count_required(slice_t text)
{
    int count = 0;
    for (slice_t rest = next_choice(&text), word; (word = syntax_next_word(&rest)).len > 0;) {
        count += word.ptr[0] == '<' ? count_required(inside_brackets(word)) : word.ptr[0] != '[';
    }
    return count;
}

int syntax_subcommand_arity(const char *syntax)
{
    int least = 2 + count_required(slice_str(syntax));
    return strchr(syntax, '[') != NULL ? -least : least;
}
