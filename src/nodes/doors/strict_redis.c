/* Implements strict_redis.h. */
#include "nodes/doors/strict_redis.h"

void strict_redis_note_command(const struct call *c)
{
    /* The commands that Redis lacks have a dot in their names. A real Sentinel answers NOQUORUM too. */
    slice_t name = c->argv[0];
    conn_slot(c->conn, c->slot)->own_errors =
        (name.len > 0 && memchr(name.ptr, '.', name.len) != NULL) || slice_ieq(name, "SENTINEL");
}

slice_t strict_redis_error(const struct door_slot *s, slice_t error, struct buf *out)
{
    enum error_word word;
    if (s->own_errors || !error_find(error, &word) || word != ERROR_NOQUORUM) {
        return error;
    }
    size_t skipped = strlen("-NOQUORUM");
    buf_append_str(out, "-NOREPLICAS");
    buf_append(out, error.ptr + skipped, error.len - skipped);
    return buf_slice(out);
}
