/* Parses the integers, stream IDs and range bounds in the arguments of stream commands, by the same rules as Redis. */
#include "nodes/legacy/handlers/streams/streams.h"

bool arg_stream_int(struct call *c, slice_t s, const char *error, int64_t *out)
{
    bool minus = s.len > 0 && s.ptr[0] == '-';
    slice_t digits = slice_of(s.ptr + minus, s.len - minus);
    uint64_t v = 0;
    bool strict = digits.len > 0 && (digits.ptr[0] != '0' || (digits.len == 1 && !minus));
    if (!strict || !stream_number(digits, &v) || v > INT64_MAX) {
        call_error(c, "ERR", "%s", error != NULL ? error : "value is not an integer or out of range");
        return false;
    }
    *out = minus ? -(int64_t)v : (int64_t)v;
    return true;
}

bool arg_stream_id(struct call *c, slice_t s, uint64_t no_seq, struct stream_id *id)
{
    if (!get_stream_id(s, no_seq, id)) {
        call_error(c, "ERR", INVALID_ID);
        return false;
    }
    return true;
}

bool arg_stream_bound(struct call *c, slice_t s, bool start, struct stream_id *id)
{
    bool open = s.len > 1 && s.ptr[0] == '(';
    if (slice_eq(s, SLICE_LIT("-"))) {
        *id = (struct stream_id){0, 0};
        return true;
    }
    if (slice_eq(s, SLICE_LIT("+"))) {
        *id = (struct stream_id){UINT64_MAX, UINT64_MAX};
        return true;
    }
    if (!arg_stream_id(c, open ? slice_of(s.ptr + 1, s.len - 1) : s, start ? 0 : UINT64_MAX, id)) {
        return false;
    }
    if (open && !(start ? stream_id_next(id) : stream_id_before(id))) {
        call_error(c, "ERR", start ? "invalid start ID for the interval" : "invalid end ID for the interval");
        return false;
    }
    return true;
}
