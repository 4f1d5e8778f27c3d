/* Implements parser.h. */
#include "nodes/replicated/parser.h"

#include "communication/resp.h"
#include "utils/database.h"

#include <stdarg.h>
#include <stdio.h>

bool parser_error(const struct parser *p, const char *word, const char *fmt, ...)
{
    char text[512];
    va_list ap;
    va_start(ap, fmt);
    vsnprintf(text, sizeof text, fmt, ap);
    va_end(ap);
    buf_clear(p->reply);
    resp_error(p->reply, word, "%s", text);
    return false;
}

bool parser_refuse_option(const struct parser *p, slice_t word)
{
    return parser_error(p, "ERR", "syntax error: unknown option '%.*s'", shown_length(word), (const char *)word.ptr);
}

bool parser_u64(const struct parser *p, slice_t s, const char *what, uint64_t min, uint64_t max, uint64_t *out)
{
    return (digits_u64(s, out) && *out >= min && *out <= max) ||
           parser_error(p, "ERR", "%s must be a whole number between %llu and %llu", what, (unsigned long long)min,
                        (unsigned long long)max);
}

bool parser_name(const struct parser *p, slice_t s, const char *what, size_t max)
{
    if (s.len > 0 && s.len <= max) {
        return true;
    }
    size_t prefix = p->hides_prefix ? s.len - database_name(s).len : 0;
    return parser_error(p, s.len == 0 || p->in_script ? "ERR" : "LIMIT",
                        "%s must have between 1 and %zu bytes, not %zu", what, max - prefix, s.len - prefix);
}

bool parser_needs_version(const struct parser *p, const char *what, uint32_t version)
{
    return p->version >= version ||
           parser_error(p, "LOADING",
                        "%s needs version %u of the cluster, which has %u: retry if it was started just now, else "
                        "upgrade every node and send CLUSTER.UPGRADE",
                        what, version, p->version);
}
