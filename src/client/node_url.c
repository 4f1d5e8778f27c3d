/* Separates the login from the addresses of a URL (node_url.h). */
#include "client/node_url.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>

void percent_decode(struct buf *out, const char *from, const char *end)
{
    for (const char *p = from; p < end; p++) {
        if (*p == '%' && end - p > 2 && isxdigit((unsigned char)p[1]) && isxdigit((unsigned char)p[2])) {
            buf_put_u8(out, (uint8_t)strtoul((const char[]){p[1], p[2], '\0'}, NULL, 16));
            p += 2;
        } else {
            buf_put_u8(out, (uint8_t)*p);
        }
    }
    buf_put_u8(out, 0);
}

static void erase(char *text)
{
    if (text != NULL) {
        explicit_bzero(text, strlen(text));
        free(text);
    }
}

/* Percent-decodes a part of a login into *out. Returns false if it has a NUL, or differs from an earlier value. */
static bool decode(const char *from, const char *end, char **out)
{
    if (from >= end) {
        return true;
    }
    struct buf decoded = {0};
    percent_decode(&decoded, from, end);
    char *text = (char *)decoded.ptr;
    bool valid = strlen(text) + 1 == decoded.len && (*out == NULL || strcmp(*out, text) == 0);
    erase(*out);
    *out = text;
    return valid;
}

static size_t scheme_len(const char *text)
{
    bool has_scheme = strstr(text, "redis://") == text || strstr(text, "rediss://") == text;
    return has_scheme ? strcspn(text, "/") + 2 : 0;
}

/* Appends the addresses without their logins. In "redis://n1,n2/3", each gets the scheme and the database. */
static bool split(const char *text, struct buf *addresses, struct url_login *login)
{
    const char *last = strrchr(text, ',');
    const char *database = last != NULL && scheme_len(text) > 0 && scheme_len(last + 1) == 0 ? strchr(last, '/') : NULL;
    for (const char *end = text; *end != '\0'; text = end + 1) {
        end = strchrnul(text, ',');
        const char *host = text + scheme_len(text), *at = memrchr(host, '@', (size_t)(end - host));
        if (at != NULL) {
            const char *colon = memchr(host, ':', (size_t)(at - host));
            colon = colon != NULL ? colon : at;
            if (host == text || !decode(host, colon, &login->user) || !decode(colon + 1, at, &login->password)) {
                return false;
            }
            host = at + 1;
        }
        buf_append_slice(addresses, database != NULL ? SLICE_LIT("redis://") : slice_of(text, scheme_len(text)));
        buf_printf(addresses, "%.*s%s%.1s", (int)(end - host), host,
                   database != NULL && memchr(host, '/', (size_t)(end - host)) == NULL ? database : "", end);
    }
    return true;
}

uint32_t node_url_parse(const char *text, uint16_t default_port, struct endpoint *out, struct url_login *login,
                        char *why, size_t why_size)
{
    struct buf addresses = {0};
    bool valid = split(text, &addresses, login);
    buf_append(&addresses, "", 1);
    uint32_t n = valid ? endpoints_parse((const char *)addresses.ptr, default_port, out, why, why_size) : 0;
    buf_fini(&addresses);
    if (n == 0 && (strchr(text, '@') != NULL || strstr(text, "://:") != NULL)) {
        snprintf(why, why_size,
                 "the addresses must have the form redis://[user]:password@host[:port],...[/database], with one "
                 "percent-encoded login");
    }
    return n;
}

void url_login_fini(struct url_login *login)
{
    erase(login->user);
    erase(login->password);
    *login = (struct url_login){0};
}
