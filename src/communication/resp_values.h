/* Reads values from RESP replies, for callers that treat a missing or malformed value as an empty one. */
#ifndef SYN_COMMUNICATION_RESP_VALUES_H
#define SYN_COMMUNICATION_RESP_VALUES_H

#include "communication/resp.h"

/* Returns the scalar or the header with which a reply begins. Its type is RT_NONE if there is none. */
static inline struct resp_value resp_first_value(slice_t reply)
{
    struct reader r = reader_of(reply);
    struct resp_value v;
    return resp_next(&r, &v) ? v : (struct resp_value){.type = RT_NONE};
}

/* Consumes one value with its elements, and returns its bytes, or SLICE_NONE. */
static inline slice_t resp_take_value(struct reader *r)
{
    const uint8_t *from = r->p;
    return resp_skip(r) ? slice_of(from, (size_t)(r->p - from)) : SLICE_NONE;
}

/* Consumes the header of an array, and returns its length. Returns 0 for any other value. */
static inline uint32_t resp_take_array(struct reader *r)
{
    struct resp_value v;
    return resp_next(r, &v) && v.type == RT_ARRAY ? v.count : 0;
}

/* Returns a field of a map if it is an integer, and otherwise 0. */
static inline int64_t resp_map_int(slice_t map, const char *name)
{
    struct resp_value v;
    return resp_map_get(map, name, &v) && v.type == RT_INT ? v.num : 0;
}

/* Returns the bytes of a field's whole value, or SLICE_NONE. */
static inline slice_t resp_map_bytes(slice_t map, const char *name)
{
    slice_t value;
    return resp_map_value(map, name, &value) ? value : SLICE_NONE;
}

#endif
