/* Parses REDIS_URL; redis_url.h describes the syntax. */
#include "io/redis_store/redis_url.h"

#include "utils/config.h"
#include "utils/settings/units.h"
#include "utils/text/url.h"

#define PREFIX "synaxis"
#define FORM "redis:// or rediss://[user:password@]host[:port][/database]"

/* Decodes the %XX escapes of `s` into the C string `out`. Returns false if the result does not fit, or if an escape is
 * malformed or is %00. */
static bool decode(slice_t s, char *out, size_t cap)
{
    struct buf text = {0};
    bool valid = percent_decode(s, false, &text) && text.len < cap;
    buf_put_u8(&text, 0);
    valid = valid && strlen((const char *)text.ptr) + 1 == text.len;
    memcpy(out, text.ptr, valid ? text.len : 0);
    config_wipe(&text);
    return valid;
}

/* Returns the part of *s before the first `separator`, or all of it, and leaves the rest in *s. */
static slice_t take_until(slice_t *s, char separator)
{
    const uint8_t *at = memchr(s->ptr, separator, s->len);
    slice_t head = slice_of(s->ptr, at != NULL ? (size_t)(at - s->ptr) : s->len);
    size_t used = head.len + (at != NULL);
    *s = slice_of(s->ptr + used, s->len - used);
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
        slice_t value = take_until(&query, '&'), name = take_until(&value, '=');
        uint64_t n = 0;
        char *file = tls_file_field(out, name);
        if (file != NULL) {
            if (!out->tls || value.len == 0 || !decode(value, file, sizeof out->ca)) {
                return "ca, cert and key require rediss://, and a path of 1 to 255 bytes";
            }
        } else if (slice_ieq(name, "prefix")) {
            if (value.len == 0 || !decode(value, out->prefix, sizeof out->prefix) ||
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
    struct url url;
    bool has_address = url_split(take_until(&s, '?'), &url);
    if (url.scheme == URL_NO_SCHEME) {
        return "it must begin with redis://, rediss:// or unix://";
    }
    out->tls = url.scheme == URL_REDISS;
    const char *why = parse_query(s, out);
    uint64_t database = out->database;
    if (!decode(url.user, out->user, sizeof out->user) || !decode(url.password, out->password, sizeof out->password)) {
        return "user or password is too long, or has a % that is not written as %25";
    }
    if (url.database.len > 0 && !parse_number(url.database, 1000000, &database)) {
        return "the database after the address must be a number";
    }
    if (!has_address || !decode(url.host, out->host, sizeof out->host)) {
        return "it needs a host name or address, and a port from 1 to 65535 when one is given";
    }
    out->port = url.port != 0 || url.scheme == URL_UNIX ? url.port : 6379;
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
