/* Implements url.h. */
#include "utils/text/url.h"

#include "utils/settings/units.h"
#include "utils/text/text.h"

bool percent_decode(slice_t text, bool plus_is_space, struct buf *out)
{
    bool valid = true;
    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.ptr[i];
        if (c == '%' && text.len - i > 2 && hex_digit(text.ptr[i + 1]) >= 0 && hex_digit(text.ptr[i + 2]) >= 0) {
            c = (uint8_t)(hex_digit(text.ptr[i + 1]) * 16 + hex_digit(text.ptr[i + 2]));
            i += 2;
        } else if (c == '%') {
            valid = false;
        } else if (c == '+' && plus_is_space) {
            c = ' ';
        }
        buf_put_u8(out, c);
    }
    return valid;
}

/* Ends *text before `separator`, and returns what followed it. If that is NULL, it returns SLICE_NONE. */
static slice_t cut_at(slice_t *text, const uint8_t *separator)
{
    if (separator == NULL) {
        return SLICE_NONE;
    }
    slice_t rest = slice_of(separator + 1, (size_t)(text->ptr + text->len - separator - 1));
    text->len -= rest.len + 1;
    return rest;
}

/* Removes the scheme from *text. */
static enum url_scheme take_scheme(slice_t *text)
{
    static const char *const SCHEMES[] = {[URL_REDIS] = "redis://", [URL_REDISS] = "rediss://", [URL_UNIX] = "unix://"};
    for (enum url_scheme scheme = URL_REDIS; scheme <= URL_UNIX; scheme++) {
        size_t len = strlen(SCHEMES[scheme]);
        if (text->len >= len && slice_ieq(slice_of(text->ptr, len), SCHEMES[scheme])) {
            *text = slice_of(text->ptr + len, text->len - len);
            return scheme;
        }
    }
    return URL_NO_SCHEME;
}

/* Parses "host[:port]". */
static bool split_address(slice_t text, struct url *out)
{
    /* The last colon begins the port, unless it is part of an IPv6 address such as [::1] or fe80::1. */
    const uint8_t *colon = memrchr(text.ptr, ':', text.len);
    bool in_address = colon != NULL && (text.ptr[text.len - 1] == ']' ||
                                        (colon > text.ptr && colon - 1 == memmem(text.ptr, text.len, "::", 2)));
    slice_t port = cut_at(&text, in_address ? NULL : colon);
    out->has_brackets = text.len >= 2 && text.ptr[0] == '[' && text.ptr[text.len - 1] == ']';
    out->host = out->has_brackets ? slice_of(text.ptr + 1, text.len - 2) : text;
    for (size_t i = 0; i < out->host.len; i++) {
        if (strchr("[]?#", out->host.ptr[i]) != NULL) {
            return false;
        }
    }
    /* RFC 3986 lets a URL have an empty port. */
    if (port.ptr == NULL || (port.len == 0 && out->scheme != URL_NO_SCHEME)) {
        return true;
    }
    uint64_t number = 0;
    bool valid = units_number(port, &number) && number > 0 && number <= UINT16_MAX;
    out->port = (uint16_t)number;
    return valid;
}

bool url_split(slice_t text, struct url *out)
{
    *out = (struct url){.scheme = take_scheme(&text)};
    const uint8_t *at = text.len > 0 ? memrchr(text.ptr, '@', text.len) : NULL;
    if (at != NULL) {
        out->user = text;
        text = cut_at(&out->user, at);
        out->password = cut_at(&out->user, memchr(out->user.ptr, ':', out->user.len));
    }
    if (text.len == 0 || out->scheme == URL_UNIX) {
        out->host = text;
        return text.len > 0;
    }
    out->database = cut_at(&text, memchr(text.ptr, '/', text.len));
    return split_address(text, out) && out->host.len > 0;
}
