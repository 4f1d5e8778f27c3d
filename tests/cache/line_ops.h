/* A few commands on strings for the tests that run a cacher without the command engine. An operation has the two bytes
 * that the cacher reads (cacher.h), its enum line_op, and the command's value. */
#ifndef SYN_TESTS_CACHE_LINE_OPS_H
#define SYN_TESTS_CACHE_LINE_OPS_H

#include "communication/resp.h"
#include "nodes/cache_node/coherence/cacher.h"

enum line_op { LINE_GET, LINE_SET, LINE_APPEND, LINE_GETDEL, LINE_PERSIST };
enum { LINE_OP_AT = 2, LINE_VALUE_AT };

/* Replaces the contents of `op`, and returns whether the command reads or writes. */
static inline enum cache_access line_op_encode(struct buf *op, enum line_op command, slice_t value)
{
    buf_clear(op);
    buf_put_u8(op, CACHER_COMMAND);
    buf_put_u8(op, command == LINE_SET ? CACHER_COMMAND_OVERWRITES : 0);
    buf_put_u8(op, (uint8_t)command);
    buf_append_slice(op, value);
    return command == LINE_GET ? CACHE_READS : CACHE_WRITES;
}

/* Implements cacher_io.run_command. */
static inline void line_op_run(void *arg, uint32_t group, slice_t op, const struct cache_item *line,
                               struct cache_clock clock, struct cache_change *change, struct buf *reply)
{
    (void)arg, (void)group;
    bool exists = line->exists && (line->expire_ms == 0 || line->expire_ms > clock.now_ms);
    slice_t value = slice_of(op.ptr + LINE_VALUE_AT, op.len - LINE_VALUE_AT);
    buf_clear(&change->value);
    *change = (struct cache_change){.kind = CACHE_KEEP, .value = change->value};
    if (line->other && op.ptr[LINE_OP_AT] != LINE_SET) {
        resp_error(reply, "WRONGTYPE", "the key is not a string");
        return;
    }
    switch ((enum line_op)op.ptr[LINE_OP_AT]) {
    case LINE_GET:
        exists ? resp_bulk(reply, line->value) : resp_null(reply);
        break;
    case LINE_SET:
        change->kind = CACHE_PUT;
        buf_append_slice(&change->value, value);
        resp_simple(reply, "OK");
        break;
    case LINE_APPEND:
        change->kind = CACHE_PUT;
        change->expire_ms = exists ? line->expire_ms : 0;
        buf_append_slice(&change->value, exists ? line->value : SLICE_NONE);
        buf_append_slice(&change->value, value);
        resp_int(reply, (int64_t)change->value.len);
        break;
    case LINE_GETDEL:
        change->kind = exists ? CACHE_DELETE : CACHE_KEEP;
        exists ? resp_bulk(reply, line->value) : resp_null(reply);
        break;
    case LINE_PERSIST:
        change->kind = exists && line->expire_ms != 0 ? CACHE_EXPIRE : CACHE_KEEP;
        resp_int(reply, change->kind == CACHE_EXPIRE);
        break;
    }
}

#endif
