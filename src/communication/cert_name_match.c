/* Matches the names in a TLS certificate against a node's name and host (see cert_name_match.h). */
#include "communication/cert_name_match.h"

static uint8_t lower(uint8_t c)
{
    return c >= 'A' && c <= 'Z' ? (uint8_t)(c + 32) : c;
}

static bool equal_ignoring_case(slice_t a, slice_t b)
{
    bool same = a.len == b.len && a.len > 0;
    for (size_t i = 0; i < a.len && same; i++) {
        same = lower(a.ptr[i]) == lower(b.ptr[i]);
    }
    return same;
}

static bool matches_host(slice_t name, slice_t host)
{
    const uint8_t *dot = host.len > 0 ? memchr(host.ptr, '.', host.len) : NULL;
    if (name.len > 2 && name.ptr[0] == '*' && name.ptr[1] == '.' && dot != NULL && dot > host.ptr) {
        return equal_ignoring_case(slice_of(name.ptr + 1, name.len - 1),
                                   slice_of(dot, (size_t)(host.ptr + host.len - dot)));
    }
    return equal_ignoring_case(name, host);
}

bool cert_names_match_node(slice_t names, slice_t node, slice_t host)
{
    while (names.len > 0) {
        const uint8_t *space = memchr(names.ptr, ' ', names.len);
        slice_t name = slice_of(names.ptr, space != NULL ? (size_t)(space - names.ptr) : names.len);
        if (equal_ignoring_case(name, node) || matches_host(name, host)) {
            return true;
        }
        size_t used = name.len + (space != NULL);
        names = slice_of(names.ptr + used, names.len - used);
    }
    return false;
}
