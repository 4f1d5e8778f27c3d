/* Writes and reads single fields of RESP maps whose keys are fixed names. */
#ifndef SYN_COMMUNICATION_RESP_FIELDS_H
#define SYN_COMMUNICATION_RESP_FIELDS_H

#include "communication/resp.h"

/* These append a field's name and its value. They are always inlined, so that resp_bulk_str sees a constant name. */
__attribute__((always_inline)) static inline void resp_field_u64(struct buf *out, const char *name, uint64_t value)
{
    resp_bulk_str(out, name);
    resp_u64(out, value);
}

__attribute__((always_inline)) static inline void resp_field_bulk(struct buf *out, const char *name, slice_t value)
{
    resp_bulk_str(out, name);
    resp_bulk(out, value);
}

__attribute__((always_inline)) static inline void resp_field_str(struct buf *out, const char *name, const char *value)
{
    resp_field_bulk(out, name, slice_str(value));
}

/* Returns the value of a field of `map` if it is a bulk or simple string, and otherwise SLICE_NONE. */
static inline slice_t resp_field_text(slice_t map, const char *name)
{
    struct resp_value v = {0};
    return resp_map_get(map, name, &v) && (v.type == RT_BULK || v.type == RT_SIMPLE) ? v.str : SLICE_NONE;
}

#endif
