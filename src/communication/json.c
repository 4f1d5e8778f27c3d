/* JSON; see json.h. jansson parses; depth is bounded before it does, since it recurses. */
#include "communication/json.h"

#include "communication/http_path.h"
#include "utils/assert.h"
#include "utils/limits.h"
#include "utils/mutant.h"
#include "utils/settings/units.h"
#include "utils/text/text.h"

#include <jansson.h>
#include <limits.h>
#include <math.h>
#include <openssl/evp.h>
#include <stdarg.h>
#include <stdio.h>

enum { NAME_SHOWN_BYTES = 64 };

static bool fail(struct json_in *in, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
static bool fail(struct json_in *in, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    vsnprintf(in->why, sizeof in->why, fmt, ap);
    va_end(ap);
    return false;
}

/* Brackets outside of strings, counted. */
static bool depth_ok(slice_t s)
{
    size_t depth = 0;
    bool in_string = false;
    for (size_t i = 0; i < s.len; i++) {
        uint8_t c = s.ptr[i];
        if (in_string) {
            i += c == '\\';
            in_string = c != '"';
        } else if (c == '"') {
            in_string = true;
        } else if (c == '[' || c == '{') {
            if (++depth > LIMIT_JSON_DEPTH && !MUTANT("I31")) {
                return false;
            }
        } else if ((c == ']' || c == '}') && depth > 0) {
            depth--;
        }
    }
    return true;
}

static const char *type_of(const json_t *v)
{
    static const char *const types[] = {[JSON_OBJECT] = "an object", [JSON_ARRAY] = "a list", [JSON_STRING] = "a string", [JSON_INTEGER] = "a number",
                                        [JSON_REAL] = "a fraction", [JSON_TRUE] = "true",      [JSON_FALSE] = "false",     [JSON_NULL] = "null"};
    return types[json_typeof(v)];
}

static bool load(struct json_in *in, slice_t text)
{
    json_error_t e;
    if (!depth_ok(text)) {
        return fail(in, "the JSON nests deeper than %d", LIMIT_JSON_DEPTH);
    }
    in->root = json_loadb((const char *)text.ptr, text.len, JSON_REJECT_DUPLICATES | JSON_DECODE_ANY, &e);
    if (in->root == NULL) {
        return fail(in, "the body is not JSON: line %d, column %d: %.120s", e.line, e.column, e.text);
    }
    return json_is_object(in->root) || fail(in, "the body must be a JSON object, not %s", type_of(in->root));
}

bool json_begin(struct json_in *in, slice_t text)
{
    *in = (struct json_in){0};
    if (text.len == 0) {
        return fail(in, "the body must be a JSON object and is empty");
    }
    if (text.len > LIMIT_HTTP_BODY_BYTES) {
        return fail(in, "the JSON is larger than %d bytes", LIMIT_HTTP_BODY_BYTES);
    }
    if (text.ptr[0] >= 0x80) {
        return fail(in, "the body is not JSON: it begins with a byte-order mark, or is no text; send UTF-8 without one");
    }
    return load(in, text);
}

void json_end(struct json_in *in)
{
    json_decref(in->root);
    in->root = NULL;
}

bool json_has(const struct json_in *in, const char *name)
{
    return json_object_get(in->root, name) != NULL;
}

bool json_only(struct json_in *in, const char *const *names)
{
    const char *key;
    json_t *value;
    json_object_foreach(in->root, key, value) {
        const char *const *n = names;
        while (*n != NULL && strcmp(*n, key) != 0) {
            n++;
        }
        if (*n == NULL) {
            int at = snprintf(in->why, sizeof in->why, "unknown field '%.*s'; this path takes", NAME_SHOWN_BYTES, key);
            for (n = names; *n != NULL && at > 0 && (size_t)at < sizeof in->why; n++) {
                at += snprintf(in->why + at, sizeof in->why - (size_t)at, "%s %s", n == names ? "" : ",", *n);
            }
            return false;
        }
    }
    return true;
}

bool json_mistyped(struct json_in *in, const char *name, const json_t *v, const char *wanted)
{
    return fail(in, "%s must be %s, not %s", name, wanted, type_of(v));
}

bool json_text(struct json_in *in, const char *name, bool need, size_t bytes_max, slice_t *out)
{
    json_t *v = json_object_get(in->root, name);
    if (v == NULL || json_is_null(v)) {
        return !need || fail(in, "%s is missing: a string of 1 to %zu bytes", name, bytes_max);
    }
    if (!json_is_string(v)) {
        return json_mistyped(in, name, v, "a string");
    }
    if (json_string_length(v) == 0 || json_string_length(v) > bytes_max) {
        return fail(in, "%s must be a string of 1 to %zu bytes", name, bytes_max);
    }
    *out = slice_of(json_string_value(v), json_string_length(v));
    return true;
}

static json_t *field(const struct json_in *in, const char *name)
{
    json_t *v = name != NULL ? json_object_get(in->root, name) : NULL;
    return json_is_null(v) ? NULL : v;
}

bool json_is_given(const struct json_in *in, const char *name)
{
    return field(in, name) != NULL;
}

static bool take_ms(struct json_in *in, const char *name, const json_t *v, uint64_t min_ms, uint64_t max_ms, uint64_t *out_ms)
{
    json_int_t ms = json_integer_value(v);
    if (!json_is_integer(v)) {
        return json_mistyped(in, name, v, "a whole number of milliseconds");
    }
    if (ms < 0 || (uint64_t)ms < min_ms || (uint64_t)ms > max_ms) {
        return fail(in, "%s must be milliseconds between %llu and %llu", name, (unsigned long long)min_ms, (unsigned long long)max_ms);
    }
    *out_ms = (uint64_t)ms;
    return true;
}

static bool take_seconds(struct json_in *in, const char *name, const json_t *v, uint64_t min_ms, uint64_t max_ms, uint64_t *out_ms)
{
    double ms = json_number_value(v) * 1000.0;
    if (!json_is_number(v)) {
        return json_mistyped(in, name, v, "a number of seconds");
    }
    if (!(ms >= (double)min_ms) || ms > (double)max_ms) {
        return fail(in, "%s must be seconds between %g and %.10g", name, (double)min_ms / 1000.0, (double)max_ms / 1000.0);
    }
    *out_ms = (uint64_t)llround(ms);
    return true;
}

bool json_duration_named(struct json_in *in, const char *seconds, const char *ms, uint64_t min_ms, uint64_t max_ms, uint64_t *out_ms)
{
    json_t *s = field(in, seconds), *m = field(in, ms);
    if (s != NULL && m != NULL) {
        return fail(in, "%s and %s exclude each other", seconds, ms);
    }
    return m != NULL ? take_ms(in, ms, m, min_ms, max_ms, out_ms) : s == NULL || take_seconds(in, seconds, s, min_ms, max_ms, out_ms);
}

bool json_id(struct json_in *in, const char *name, bool need, uint64_t *out)
{
    json_t *v = json_object_get(in->root, name);
    if (v == NULL || json_is_null(v)) {
        return !need || fail(in, "%s is missing: a 64-bit number as a string of digits", name);
    }
    if (json_is_integer(v) && json_integer_value(v) >= 0) {
        *out = (uint64_t)json_integer_value(v);
        return true;
    }
    if (!json_is_string(v) && !json_is_integer(v)) {
        return json_mistyped(in, name, v, "a number as a string of digits");
    }
    uint64_t n;
    if (!json_is_string(v) || !units_number(slice_of(json_string_value(v), json_string_length(v)), &n)) {
        return fail(in, "%s must be a 64-bit number as a string of digits", name);
    }
    *out = n;
    return true;
}

void json_put_base64(struct buf *out, slice_t s)
{
    syn_assert(s.len <= INT_MAX / 4 * 3);
    uint8_t *text = buf_reserve(out, (s.len + 2) / 3 * 4 + 1); /* OpenSSL adds a NUL. */
    out->len += (size_t)EVP_EncodeBlock(text, s.ptr, (int)s.len);
}

void json_put_string(struct buf *out, slice_t s)
{
    if (!utf8_valid(s)) {
        buf_append_str(out, "{\"encoding\":\"base64\",\"data\":\"");
        json_put_base64(out, s);
        buf_append_str(out, "\"}");
        return;
    }
    buf_reserve(out, s.len + s.len / 4); /* Growing step by step would copy a large text several times. */
    buf_put_u8(out, '"');
    text_put_json(out, s);
    buf_put_u8(out, '"');
}

void json_put_str(struct buf *out, const char *s)
{
    json_put_string(out, slice_str(s));
}

void json_key(struct buf *out, const char *name)
{
    uint8_t last = out->len > 0 ? out->ptr[out->len - 1] : 0;
    if (last != '{' && last != 0) {
        buf_put_u8(out, ',');
    }
    buf_put_u8(out, '"');
    buf_append_str(out, name);
    buf_append_str(out, "\":");
}
