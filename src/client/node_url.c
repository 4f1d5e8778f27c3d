/* Reads lists of addresses and URLs (node_url.h). */
#include "client/node_url.h"

#include "utils/database.h"

#include <stdio.h>
#include <stdlib.h>

static void erase(char *text)
{
    if (text != NULL) {
        explicit_bzero(text, strlen(text));
        free(text);
    }
}

/* Percent-decodes a part of a login into *out. Returns false if it has a NUL, or differs from an earlier value. */
static bool decode(slice_t part, char **out)
{
    if (part.len == 0) {
        return true;
    }
    struct buf decoded = {0};
    percent_decode(part, false, &decoded); /* A % without two hexadecimal digits stands for itself. */
    buf_put_u8(&decoded, 0);
    char *text = (char *)decoded.ptr;
    bool valid = strlen(text) + 1 == decoded.len && (*out == NULL || strcmp(*out, text) == 0);
    erase(*out);
    *out = text;
    return valid;
}

bool url_login_add(struct url_login *login, const struct url *url)
{
    return decode(url->user, &login->user) && decode(url->password, &login->password);
}

bool url_to_endpoint(const struct url *url, uint16_t default_port, struct endpoint *out)
{
    *out = (struct endpoint){.port = url->port != 0 ? url->port : default_port};
    snprintf(out->host, sizeof out->host, "%.*s", (int)url->host.len, (const char *)url->host.ptr);
    return url->scheme != URL_UNIX && url->host.len < sizeof out->host && out->port != 0;
}

/* Returns the database that applies to all nodes of a list such as "redis://n1,n2/3", or SLICE_NONE. */
static slice_t shared_database(const char *text)
{
    const char *comma = strrchr(text, ',');
    struct url first, last;
    bool is_shared = comma != NULL && url_split(slice_of(text, strcspn(text, ",")), &first) &&
                     url_split(slice_str(comma + 1), &last) && first.scheme != URL_NO_SCHEME &&
                     last.scheme == URL_NO_SCHEME;
    return is_shared ? last.database : SLICE_NONE;
}

static bool parse_node(slice_t text, uint16_t default_port, slice_t shared, struct url_login *login,
                       struct endpoint *out)
{
    struct url url;
    if (!url_split(text, &url) || !url_to_endpoint(&url, default_port, out)) {
        return false;
    }
    bool has_scheme = url.scheme != URL_NO_SCHEME;
    if (url.user.ptr != NULL && (!has_scheme || login == NULL || !url_login_add(login, &url))) {
        return false;
    }
    slice_t digits = url.database.ptr != NULL ? url.database : shared;
    uint32_t database = 0;
    bool valid = digits.len == 0 || database_number(digits, &database);
    out->database = (uint8_t)database;
    return valid && (has_scheme || shared.ptr != NULL || url.database.ptr == NULL);
}

static void explain(const char *text, slice_t node, char *why, size_t why_size)
{
    if (strchr(text, '@') != NULL || strstr(text, "://:") != NULL) {
        snprintf(why, why_size,
                 "the addresses must have the form redis://[user]:password@host[:port],...[/database], with one "
                 "percent-encoded login");
    } else {
        snprintf(why, why_size, "'%.*s' is not an address: it takes host[:port],host[:port],...",
                 (int)(node.len < 100 ? node.len : 100), (const char *)node.ptr);
    }
}

uint32_t node_url_parse(const char *text, uint16_t default_port, struct endpoint *out, struct url_login *login,
                        char *why, size_t why_size)
{
    slice_t shared = shared_database(text);
    uint32_t n = 0;
    for (const char *at = text;; at++) {
        slice_t node = slice_of(at, strcspn(at, ","));
        if (n == ENDPOINTS_MAX || !parse_node(node, default_port, shared, login, &out[n++])) {
            explain(text, node, why, why_size);
            return 0;
        }
        at += node.len;
        if (*at == '\0') {
            return n;
        }
    }
}

uint32_t endpoints_parse(const char *text, uint16_t default_port, struct endpoint *out, char *why, size_t why_size)
{
    return node_url_parse(text, default_port, out, NULL, why, why_size);
}

void url_login_fini(struct url_login *login)
{
    erase(login->user);
    erase(login->password);
    *login = (struct url_login){0};
}
