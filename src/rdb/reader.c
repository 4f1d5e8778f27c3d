/* Reads what surrounds the values of an RDB file or a DUMP payload: the version, opcodes, keys and the checksum. */
#include "rdb/reader_state.h"
#include "utils/alloc.h"
#include "utils/mutant.h"

static bool read_record(struct rdb_reader *r);

static bool check_version(struct rdb_reader *r)
{
    return (r->version >= 1 && r->version <= VERSION_REDIS_NEWEST) || r->version == VERSION_VALKEY_9 ||
           rdb_fail(r, RDB_UNKNOWN_FORMAT, "RDB version %u is not supported: Synaxis reads 1 to %d, and Valkey's %d",
                    r->version, VERSION_REDIS_NEWEST, VERSION_VALKEY_9);
}

static bool read_header(struct rdb_reader *r)
{
    char header[RDB_HEADER_BYTES];
    rdb_take_bytes(r, header, sizeof header);
    bool is_valkey = memcmp(header, "VALKEY", strlen("VALKEY")) == 0;
    bool valid = is_valkey || memcmp(header, "REDIS", strlen("REDIS")) == 0;
    for (size_t i = strlen(is_valkey ? "VALKEY" : "REDIS"); i < sizeof header && valid; i++) {
        valid = header[i] >= '0' && header[i] <= '9';
        r->version = r->version * 10 + (uint32_t)(header[i] - '0');
    }
    if (!valid) {
        return rdb_fail(r, RDB_UNKNOWN_FORMAT, "this is not an RDB file: it lacks the header of Redis or Valkey");
    }
    return check_version(r) && rdb_continue(r, read_record);
}

static void check_checksum(struct rdb_reader *r, uint64_t stored, uint64_t computed)
{
    if (stored != computed && !(r->source == NULL && MUTANT("RDB_CHECKSUM"))) {
        rdb_fail(r, RDB_BAD_CHECKSUM, "the data is corrupt: its checksum is wrong");
    }
}

static bool read_end(struct rdb_reader *r)
{
    if (r->source == NULL && r->input.len > 0) {
        rdb_corrupt(r, "there are bytes after the value");
    } else if (r->source != NULL && r->version >= VERSION_FIRST_CHECKSUM) {
        uint64_t computed = r->checksum;
        uint64_t stored = rdb_take_fixed(r, CHECKSUM_BYTES);
        /* A server with "rdbchecksum no" stores 0. */
        check_checksum(r, stored, stored == 0 ? 0 : computed);
    }
    if (rdb_ok(r)) {
        r->status = RDB_DONE;
    }
    return false;
}

bool rdb_yield_unsupported(struct rdb_reader *r, const char *what, rdb_step next)
{
    r->item.unsupported.what = what;
    r->item.unsupported.has_key = r->in_key;
    return rdb_yield(r, RDB_UNSUPPORTED, next);
}

static bool leave_key(struct rdb_reader *r)
{
    r->in_key = r->has_metadata = false;
    r->next_expires_ms = MUTANT("RDB_KEY_TTL") ? r->next_expires_ms : 0;
    return rdb_continue(r, r->source != NULL ? read_record : read_end);
}

bool rdb_end_key(struct rdb_reader *r)
{
    if (r->has_metadata) {
        r->has_metadata = false;
        return rdb_yield_unsupported(r, "a module's metadata about the key", rdb_end_key);
    }
    return rdb_yield(r, RDB_KEY_END, leave_key);
}

static bool read_key(struct rdb_reader *r)
{
    bool is_redis = r->version < VERSION_VALKEY_9;
    if (r->encoding == OPCODE_KEY_METADATA && is_redis) {
        rdb_skip_key_metadata(r);
        r->has_metadata = true;
        r->encoding = (uint8_t)rdb_take_fixed(r, 1);
    }
    /* Encodings are numbered upwards from 0 and opcodes downwards from 255. No key follows an unknown opcode. */
    if (r->encoding > INT8_MAX) {
        return rdb_fail(r, RDB_UNKNOWN_FORMAT, "RDB opcode %u is not supported", r->encoding);
    }
    r->item.key.name = r->source != NULL ? rdb_take_string(r, &r->key) : SLICE_LIT("");
    r->item.key.expires_ms = r->next_expires_ms;
    r->in_key = true;
    if (r->encoding == ENCODING_MODULE) {
        return rdb_yield_unsupported(r, rdb_skip_module(r, "a value of the module type"), leave_key);
    }
    if (r->encoding == ENCODING_ARRAY && is_redis) {
        return rdb_yield_unsupported(r, rdb_skip_array(r), leave_key);
    }
    if (!rdb_value_type(r, &r->item.key.type)) {
        return rdb_fail(r, RDB_UNKNOWN_FORMAT, "RDB type %u is not supported", r->encoding);
    }
    return rdb_yield(r, RDB_KEY, r->item.key.type == RDB_STREAM ? rdb_begin_stream : rdb_begin_value);
}

static bool read_record(struct rdb_reader *r)
{
    r->encoding = (uint8_t)rdb_take_fixed(r, 1);
    switch (r->encoding) {
    case OPCODE_AUX:
        r->item.aux.name = rdb_take_string(r, &r->name);
        r->item.aux.value = rdb_take_string(r, &r->value);
        return rdb_yield(r, RDB_AUX, read_record);
    case OPCODE_DATABASE:
        r->item.key.database = rdb_take_length(r);
        return false;
    case OPCODE_EXPIRY_MS:
        r->next_expires_ms = rdb_expiry(rdb_take_fixed(r, 8));
        return false;
    case OPCODE_EXPIRY_SECONDS:
        r->next_expires_ms = rdb_expiry(rdb_take_fixed(r, 4) * 1000);
        return false;
    /* The next four are hints for allocation and eviction, and hold no data. */
    case OPCODE_SLOT_SIZES:
        rdb_skip_lengths(r, 3);
        return false;
    case OPCODE_TABLE_SIZES:
        rdb_skip_lengths(r, 2);
        return false;
    case OPCODE_IDLE_TIME:
        rdb_skip_lengths(r, 1);
        return false;
    case OPCODE_FREQUENCY:
        rdb_take_fixed(r, 1);
        return false;
    case OPCODE_FUNCTION:
        return rdb_yield_unsupported(r, rdb_skip_function(r), read_record);
    case OPCODE_MODULE_DATA:
        return rdb_yield_unsupported(r, rdb_skip_module(r, "the global data of the module type"), read_record);
    case OPCODE_END:
        return read_end(r);
    default:
        return read_key(r);
    }
}

struct rdb_reader *rdb_read_file(rdb_source source, void *arg, uint64_t max_string_bytes)
{
    struct rdb_reader *r = xcalloc(1, sizeof *r);
    r->source = source;
    r->source_arg = arg;
    r->max_string_bytes = max_string_bytes;
    r->max_total_bytes = UINT64_MAX;
    r->step = read_header;
    return r;
}

struct rdb_reader *rdb_read_payload(slice_t payload, uint64_t max_total_bytes)
{
    struct rdb_reader *r = xcalloc(1, sizeof *r);
    r->max_string_bytes = r->max_total_bytes = max_total_bytes;
    r->step = read_key;
    if (payload.len > PAYLOAD_TRAILER_BYTES) {
        slice_t covered = slice_of(payload.ptr, payload.len - CHECKSUM_BYTES);
        r->input = slice_of(payload.ptr, payload.len - PAYLOAD_TRAILER_BYTES);
        r->version = le16_get(payload.ptr + r->input.len);
        check_checksum(r, le64_get(covered.ptr + covered.len), rdb_checksum(0, covered));
        check_version(r);
    }
    r->encoding = (uint8_t)rdb_take_fixed(r, 1);
    return r;
}

void rdb_reader_free(struct rdb_reader *r)
{
    if (r == NULL) {
        return;
    }
    buf_fini(&r->key);
    buf_fini(&r->name);
    buf_fini(&r->value);
    buf_fini(&r->node);
    buf_fini(&r->compressed);
    buf_fini(&r->description);
    buf_fini(&r->error);
    free(r->strings);
    free(r->pending);
    free(r);
}

const struct rdb_item *rdb_next(struct rdb_reader *r)
{
    while (rdb_ok(r)) {
        if (r->step(r) && rdb_ok(r)) {
            return &r->item;
        }
    }
    return NULL;
}

enum rdb_status rdb_reader_status(const struct rdb_reader *r)
{
    return r->status;
}

const char *rdb_reader_error(const struct rdb_reader *r)
{
    return r->error.len > 0 ? (const char *)r->error.ptr : "";
}

uint64_t rdb_reader_decoded_bytes(const struct rdb_reader *r)
{
    return r->decoded_bytes;
}

slice_t rdb_reader_rest(const struct rdb_reader *r)
{
    return r->input;
}
