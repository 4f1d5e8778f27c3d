/* Appends single members to a JSON object, each with a comma before it if one is needed. */
#ifndef SYN_COMMUNICATION_JSON_FIELDS_H
#define SYN_COMMUNICATION_JSON_FIELDS_H

#include "communication/json.h"
#include "utils/number.h"

static inline void json_field_string(struct buf *out, const char *name, slice_t value)
{
    json_key(out, name);
    json_put_string(out, value);
}

static inline void json_field_str(struct buf *out, const char *name, const char *value)
{
    json_field_string(out, name, slice_str(value));
}

static inline void json_field_u64(struct buf *out, const char *name, uint64_t value)
{
    json_key(out, name);
    number_append(out, value);
}

#endif
