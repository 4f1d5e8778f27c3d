/* Parses REDIS_URL; redis_url.h describes the syntax. */
#include "io/redis_store/redis_url.h"

#include "utils/settings/units.h"
#include "utils/text/text.h"

#define PREFIX "synaxis"
#define FORM "redis:// or rediss://[user:password@]host[:port][/database]"

/* Decodes the %XX escapes of `s` into the C string `out`. Returns false if the result does not fit, or if an escape is
 * malformed or is %00. */
static bool percent_decode(slice_t s, char *out, size_t cap)
{
    size_t n = 0;
    for (size_t i = 0; i < s.len; i++, n++) {
        int high = s.ptr[i] == '%' && i + 2 < s.len ? hex_digit(s.ptr[i + 1]) : -1,
            low = high >= 0 ? hex_digit(s.ptr[i + 2]) : -1;
        if (n + 1 >= cap || (s.ptr[i] == '%' && low < 0) || (low >= 0 && high + low == 0)) {
            return false;
        }
        out[n] = (char)(low >= 0 ? high << 4 | low : s.ptr[i]);
        i += low >= 0 ? 2 : 0;
    }
    out[n] = '\0';
    return true;
}

/* Splits *s at the first occurrence of the separator `at`, or at the last one if `last` is set. Returns the part before
 * it, and leaves the part after it in *s.
 *
 * If there is no separator and `whole` is set, it returns all of *s and leaves *s empty. If `whole` is not set, it
 * returns an empty slice and leaves *s unchanged. */
static slice_t split_at(slice_t *s, char at, bool last, bool whole)
{
    size_t i = s->len;
    for (size_t k = 0; k < s->len && (last || i == s->len); k++) {
        i = s->ptr[k] == (uint8_t)at ? k : i;
    }
    if (i == s->len) {
        slice_t all = *s;
        *s = whole ? slice_of(s->ptr + s->len, 0) : *s;
        return whole ? all : SLICE_NONE;
    }
    slice_t head = slice_of(s->ptr, i);
    *s = slice_of(s->ptr + i + 1, s->len - i - 1);
    return head;
}

static bool parse_number(slice_t s, uint64_t max, uint64_t *out)
{
    return units_number(s, out) && *out <= max;
}

/* Returns the field of `u` for the query parameter ca, cert or key, or NULL for any other name. */
static char *tls_file_field(struct redis_url *u, slice_t name)
{
    return slice_ieq(name, "ca") ? u->ca : slice_ieq(name, "cert") ? u->cert : slice_ieq(name, "key") ? u->key : NULL;
}

static const char *parse_query(slice_t query, struct redis_url *out)
{
    while (query.len > 0) {
        slice_t value = split_at(&query, '&', false, true), name = split_at(&value, '=', false, true);
        uint64_t n = 0;
        char *file = tls_file_field(out, name);
        if (file != NULL) {
            if (!out->tls || value.len == 0 || !percent_decode(value, file, sizeof out->ca)) {
                return "ca, cert and key require rediss://, and a path of 1 to 255 bytes";
            }
        } else if (slice_ieq(name, "prefix")) {
            if (value.len == 0 || !percent_decode(value, out->prefix, sizeof out->prefix) ||
                strpbrk(out->prefix, "{}*?[]\\ ") != NULL) {
                return "prefix must have 1 to 63 characters, without spaces, brackets or wildcards";
            }
        } else if (slice_ieq(name, "db") && parse_number(value, 1000000, &n)) {
            out->database = (uint32_t)n;
        } else {
            return "the parameters after ? must be prefix=TEXT or db=NUMBER, or with rediss:// also ca=, cert= or "
                   "key=FILE";
        }
    }
    return NULL;
}

/* Returns NULL on success, and otherwise what is wrong with the URL. */
static const char *parse(slice_t s, struct redis_url *out)
{
    slice_t scheme = s.len > 6 && memcmp(s.ptr, "unix:", 5) == 0 ? SLICE_LIT("unix") : split_at(&s, ':', false, false);
    bool is_path = slice_ieq(scheme, "unix");
    s = is_path ? slice_of(s.ptr + 5, s.len - 5) : s;
    out->tls = slice_ieq(scheme, "rediss");
    if ((!is_path && !out->tls && !slice_ieq(scheme, "redis")) || s.len < 3 || memcmp(s.ptr, "//", 2) != 0) {
        return "it must begin with redis://, rediss:// or unix://";
    }
    s = slice_of(s.ptr + 2, s.len - 2);
    slice_t authority = split_at(&s, '?', false, true);
    const char *why = parse_query(s, out);
    slice_t secret = split_at(&authority, '@', true, false), user = split_at(&secret, ':', false, true);
    uint64_t port = 6379, database = out->database;
    if (!percent_decode(user, out->user, sizeof out->user) ||
        !percent_decode(secret, out->password, sizeof out->password)) {
        return "user or password is too long, or has a % that is not written as %25";
    }
    slice_t host = is_path ? authority : split_at(&authority, '/', false, true);
    if (!is_path && authority.len > 0 && !parse_number(authority, 1000000, &database)) {
        return "the database after the address must be a number";
    }
    if (!is_path && host.len > 0 && host.ptr[0] == '[') { /* an IPv6 address */
        slice_t inner = slice_of(host.ptr + 1, host.len - 1);
        host = split_at(&inner, ']', false, true);
        authority = inner.len > 0 ? slice_of(inner.ptr + 1, inner.len - 1) : SLICE_NONE;
    } else if (!is_path) {
        authority = host;
        host = split_at(&authority, ':', true, true);
    }
    if (host.len == 0 || !percent_decode(host, out->host, sizeof out->host) ||
        (!is_path && authority.len > 0 && (!parse_number(authority, 65535, &port) || port == 0))) {
        return "it needs a host name or address, and a port from 1 to 65535 when one is given";
    }
    out->port = is_path ? 0 : (uint16_t)port;
    out->database = (uint32_t)database;
    return why;
}

bool redis_url_parse(const char *text, struct redis_url *out, struct buf *error)
{
    *out = (struct redis_url){.prefix = PREFIX};
    const char *why = parse(slice_str(text), out);
    if (why != NULL) {
        buf_printf(error, "REDIS_URL must have the form %s: %s", FORM, why);
    }
    return why == NULL;
}
