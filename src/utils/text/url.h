/* Percent-decodes text, and splits the URLs and addresses of Redis servers into their parts. */
#ifndef SYN_UTILS_TEXT_URL_H
#define SYN_UTILS_TEXT_URL_H

#include "utils/buf.h"

/* Appends `text` with its %XX escapes decoded, and with spaces for plus signs if `plus_is_space`. Returns false if a %
 * lacks its two hexadecimal digits. Such a % is appended unchanged, so the result is complete in either case. */
bool percent_decode(slice_t text, bool plus_is_space, struct buf *out);

enum url_scheme { URL_NO_SCHEME, URL_REDIS, URL_REDISS, URL_UNIX };

/* The parts of a URL. They borrow its text and are not decoded. A part whose separator is missing has a NULL `ptr`. */
struct url {
    enum url_scheme scheme;
    slice_t user, password;
    slice_t host; /* An IPv6 address has no brackets here. With URL_UNIX, this is the path. */
    bool has_brackets;
    uint16_t port; /* This is 0 if the URL has none. */
    slice_t database;
};

/* Splits "[redis[s]://][user[:password]@]host[:port][/database]" or "unix://[user[:password]@]path". The scheme may be
 * in either case, and the login ends at the last @. A caller that accepts a query must remove it first.
 *
 * Returns false if the host is missing or malformed, or if the port is not from 1 to 65535. The other parts are
 * set even then. */
bool url_split(slice_t text, struct url *out);

#endif
