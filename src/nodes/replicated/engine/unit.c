/* Encodes and decodes batches, units, steps and results (unit.h).
 *
 * Numbers are little-endian, and `bytes` is a u32 length followed by that many bytes. A unit consists of steps,
 * which are the records from "command" to "WATCH". `unit.h` defines the flags.
 *
 * - batch: u8 12, u64 origin, u64 sequence number, u64 `low`, u64 Unix time, u8 flags, any attached pops
 *   (wait_request.c), then each unit as `bytes`.
 * - part of an upload: the head of a batch, u64 number of the upload, u64 offset, `bytes` part.
 * - uploaded batch: the same, with the upload's length as the offset and an empty part.
 * - unit: u8 flags, `bytes` declared keys, `bytes` script information (`scripting.h`), then its steps.
 * - command: u8 1, u8 database (plus 128 for a worker), u8 index of a large argument, u32 count, then each argument
 *   as `bytes`.
 * - lock or queue operation: u8 2, u8 service, u8 is a query, `bytes` operation.
 * - blocking pop (`STEP_HANDOVER`): u8 4, `bytes` operation (wait_request.c).
 * - order guard: u8 5, u64 sequence number of the earlier batch.
 * - failed command: u8 6, `bytes` error.
 * - WATCH: u8 3, u64 log index, u8 state at that index, `bytes` key.
 * - reply: u64 log index, `bytes` results, then for each write through a copy: u8 owned, u64 term, u64 message
 *   number; after reads, the calls of their scripts.
 * - result: u8 status, `bytes` body.
 * - redirection: u8 kind, u32 group, `bytes` names, `bytes` absent KEYS, u8 status, then the script's own result.
 *
 * Three optional parts can follow a command's result, in this order. If the client's node has cached the written
 * key, a u8 outcome and two u64 versions let it update its copy. For CLIENT TRACKING, the keys that were read follow
 * as `bytes`. If bit 7 of the status is set, messages for that node's log follow as `bytes` (`unit_notes.h`). */
#include "nodes/replicated/engine/unit.h"

#include "nodes/replicated/cluster_features.h"
#include "utils/alloc.h"
#include "utils/database.h"
#include "utils/limits.h"

#include <stdlib.h>

void batch_put_head(struct buf *out, const struct batch *b)
{
    request_id_put(out, b->req);
    buf_put_u64(out, b->low);
    buf_put_u64(out, b->wall_ms);
    buf_put_u8(out, b->flags);
}

/* Removes a length-prefixed field from the front of `rest`. Returns false if it is incomplete. Every replica decodes
 * every unit, and this takes half the instructions of a struct reader, which must remember its failure. */
static inline bool take_field(slice_t *rest, slice_t *field)
{
    size_t bytes = sizeof(uint32_t) + (rest->len >= sizeof(uint32_t) ? (size_t)le32_get(rest->ptr) : 0);
    if (bytes > rest->len) {
        return false;
    }
    *field = slice_of(rest->ptr + sizeof(uint32_t), bytes - sizeof(uint32_t));
    *rest = slice_of(rest->ptr + bytes, rest->len - bytes);
    return true;
}

static inline bool decode_unit(slice_t bytes, struct unit *u)
{
    if (bytes.len == 0) {
        return false;
    }
    slice_t rest = slice_of(bytes.ptr + 1, bytes.len - 1);
    u->flags = bytes.ptr[0];
    bool valid = take_field(&rest, &u->keys) && take_field(&rest, &u->script_info);
    u->steps = rest;
    return valid;
}

static bool keys_are_valid(const struct unit *u, const struct version_limits *limits)
{
    uint32_t n = 0;
    for (slice_t rest = u->keys, key; rest.len > 0; n++) {
        if (!take_field(&rest, &key) || !KEY_FITS(limits, key)) {
            return false;
        }
    }
    return !(u->flags & UNIT_LINE) || n == 1;
}

bool batch_decode_head(slice_t op, struct batch *b)
{
    struct reader r = reader_of(op);
    b->req = request_id_read(&r);
    b->low = reader_u64(&r);
    b->wall_ms = reader_u64(&r);
    b->flags = reader_u8(&r);
    b->units = slice_of(r.p, reader_left(&r));
    return r.ok && b->req.origin != 0;
}

bool batch_units_are_valid(const struct batch *b, uint32_t version)
{
    const struct version_limits *limits = version_limits(version);
    uint32_t n = 0;
    for (slice_t rest = b->units, bytes; rest.len > 0; n++) {
        struct unit u;
        if (!take_field(&rest, &bytes) || !decode_unit(bytes, &u) || !keys_are_valid(&u, limits) ||
            (u.flags & UNIT_SCRIPTS && !(b->flags & BATCH_SCRIPTS))) {
            return false;
        }
    }
    return n > 0 && n <= (b->flags & BATCH_SERVICE_OPS && version < FEATURE_MIXED_BATCHES ? 1 : LIMIT_BATCH_UNITS);
}

/* These two write into space that has been reserved, and return the position after what they wrote. */
static inline uint8_t *write_bytes(uint8_t *at, slice_t bytes)
{
    if (bytes.len > 0) {
        memcpy(at, bytes.ptr, bytes.len);
    }
    return at + bytes.len;
}

static inline uint8_t *write_field(uint8_t *at, slice_t field)
{
    le32_put(at, (uint32_t)field.len);
    return write_bytes(at + sizeof(uint32_t), field);
}

size_t unit_size(const struct unit *u)
{
    return 1 + 2 * sizeof(uint32_t) + u->keys.len + u->script_info.len + u->steps.len;
}

void unit_write(uint8_t *at, const struct unit *u)
{
    *at = u->flags;
    write_bytes(write_field(write_field(at + 1, u->keys), u->script_info), u->steps);
}

void unit_put(struct buf *out, const struct unit *u)
{
    unit_write(buf_reserve(out, unit_size(u)), u);
    out->len += unit_size(u);
}

void guard_put(struct buf *out, uint64_t after)
{
    uint8_t step[1 + sizeof after] = {STEP_AFTER};
    le64_put(step + 1, after);
    struct unit guard = {.flags = UNIT_NEW_CLIENT, .steps = slice_of(step, sizeof step)};
    buf_put_u32(out, (uint32_t)unit_size(&guard));
    unit_put(out, &guard);
}

bool unit_decode(slice_t bytes, struct unit *u)
{
    return decode_unit(bytes, u);
}

bool batch_next_unit(struct reader *r, struct unit *u)
{
    return reader_left(r) > 0 && decode_unit(reader_bytes(r), u);
}

void step_put_command(struct buf *out, uint32_t db, uint32_t large_arg, const slice_t *argv, uint32_t argc)
{
    enum { ARGC_AT = 3, HEAD_BYTES = ARGC_AT + sizeof(uint32_t) };
    size_t bytes = HEAD_BYTES;
    for (uint32_t i = 0; i < argc; i++) {
        bytes += sizeof(uint32_t) + argv[i].len;
    }
    syn_assert(bytes <= UINT32_MAX);
    uint8_t *at = buf_reserve(out, bytes);
    out->len += bytes;
    at[0] = STEP_COMMAND;
    at[1] = (uint8_t)db;
    at[2] = (uint8_t)large_arg;
    le32_put(at + ARGC_AT, argc);
    at += HEAD_BYTES;
    for (uint32_t i = 0; i < argc; i++) {
        at = write_field(at, argv[i]);
    }
}

void step_put_service_op(struct buf *out, uint8_t service, bool query, slice_t op)
{
    buf_put_u8(out, STEP_SERVICE_OP);
    buf_put_u8(out, service);
    buf_put_u8(out, query);
    buf_put_bytes(out, op);
}

void step_put_watch(struct buf *out, slice_t key, uint64_t index, uint8_t was)
{
    buf_put_u8(out, STEP_WATCH);
    buf_put_u64(out, index);
    buf_put_u8(out, was);
    buf_put_bytes(out, key);
}

void step_put_handover(struct buf *out, slice_t op)
{
    buf_put_u8(out, STEP_HANDOVER);
    buf_put_bytes(out, op);
}

void step_put_failed(struct buf *out, slice_t error)
{
    buf_put_u8(out, STEP_FAILED);
    buf_put_bytes(out, error);
}

/* Reads a STEP_COMMAND after its kind. */
static inline bool read_command(struct reader *r, struct step *s)
{
    enum { HEAD_BYTES = 2 + sizeof(uint32_t) };
    const uint8_t *head = r->p;
    if (reader_left(r) < HEAD_BYTES) {
        return false;
    }
    uint32_t argc = le32_get(head + 2);
    slice_t rest = slice_of(head + HEAD_BYTES, reader_left(r) - HEAD_BYTES), argument;
    for (uint32_t i = 0; i < argc; i++) {
        if (!take_field(&rest, &argument)) {
            return false;
        }
        if (i < STEP_FEW_ARGUMENTS) {
            s->few[i] = argument;
        }
    }
    s->db = head[0] % STEP_OF_WORKER;
    s->of_worker = head[0] >= STEP_OF_WORKER;
    s->large_arg = head[1];
    s->argc = argc;
    s->bytes = slice_of(head + HEAD_BYTES, (size_t)(rest.ptr - head) - HEAD_BYTES);
    r->p = rest.ptr;
    return s->db < DATABASES && s->large_arg < argc;
}

bool step_next(struct reader *r, struct step *s)
{
    if (!r->ok || reader_left(r) == 0) {
        return false;
    }
    s->kind = reader_u8(r);
    bool valid = true;
    if (s->kind == STEP_COMMAND) {
        valid = read_command(r, s);
    } else if (s->kind == STEP_SERVICE_OP) {
        s->service = reader_u8(r);
        s->query = reader_u8(r) != 0;
        s->bytes = reader_bytes(r);
    } else if (s->kind == STEP_HANDOVER || s->kind == STEP_FAILED) {
        s->bytes = reader_bytes(r);
    } else {
        s->index = reader_u64(r);
        s->was = reader_u8(r);
        s->bytes = reader_bytes(r);
        valid = s->kind == STEP_WATCH;
    }
    r->ok = r->ok && valid;
    return r->ok;
}

bool unit_result_next(struct reader *r, uint8_t unit_flags, struct unit_result *result)
{
    uint8_t status = reader_u8(r);
    *result = (struct unit_result){.status = status & (UNIT_HAS_NOTES - 1)};
    result->body = reader_bytes(r);
    if (unit_flags & UNIT_LINE) {
        result->line = reader_u8(r);
        result->before = reader_u64(r);
        result->version = reader_u64(r);
    }
    if (unit_flags & UNIT_TRACKED) {
        result->keys_read = reader_bytes(r);
    }
    if (status & UNIT_HAS_NOTES) {
        result->notes = reader_bytes(r);
    }
    return r->ok && result->status < UNIT_UNREGISTERED && result->line <= LINE_OUTCOME_OVERWRITE;
}

void step_arguments_init(struct step_arguments *a, const struct step *s)
{
    struct reader r = reader_of(s->bytes);
    a->argv = s->argc <= STEP_FEW_ARGUMENTS ? a->few : xmalloc(s->argc * sizeof *a->argv);
    for (uint32_t i = 0; i < s->argc; i++) {
        a->argv[i] = reader_bytes(&r);
    }
}

void step_arguments_fini(struct step_arguments *a)
{
    if (a->argv != a->few) {
        free(a->argv);
    }
}
