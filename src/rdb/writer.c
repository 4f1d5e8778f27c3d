/* Writes strings, lists, sets, sorted sets and hashes, and what surrounds the values of a file or payload. */
#include "rdb/writer_state.h"
#include "utils/text/decimal.h"
#include "utils/mutant.h"

#include <math.h>

void rdb_put_length(struct buf *out, uint64_t length)
{
    if (length < LENGTH_14_BITS) {
        buf_put_u8(out, (uint8_t)length);
    } else if (length < 1 << 14) {
        buf_put_u8(out, (uint8_t)(LENGTH_14_BITS | length >> 8));
        buf_put_u8(out, (uint8_t)length);
    } else if (length <= UINT32_MAX) {
        buf_put_u8(out, LENGTH_32_BITS);
        buf_put_u32(out, __builtin_bswap32((uint32_t)length));
    } else {
        buf_put_u8(out, LENGTH_64_BITS);
        buf_put_u64(out, __builtin_bswap64(length));
    }
}

void rdb_put_string(struct buf *out, slice_t string)
{
    rdb_put_length(out, string.len);
    buf_append_slice(out, string);
}

/* Reads back a string of less than 4 GiB that rdb_put_string() has written. */
static slice_t take_own_string(struct reader *in)
{
    size_t length = reader_u8(in);
    if (length == LENGTH_32_BITS) {
        length = __builtin_bswap32(reader_u32(in));
    } else if (length >= LENGTH_14_BITS) {
        length = (length - LENGTH_14_BITS) << 8 | reader_u8(in);
    }
    return reader_take(in, length);
}

/* Rewrites the fields of a hash in the encoding that has an expiry time before each field. */
static void allow_field_ttls(struct rdb_value *v)
{
    struct buf plain = {0};
    buf_swap(&plain, &v->body);
    struct reader in = reader_of(buf_slice(&plain));
    for (uint64_t i = 0; i < v->count; i++) {
        rdb_put_length(&v->body, 0);
        rdb_put_string(&v->body, take_own_string(&in));
        rdb_put_string(&v->body, take_own_string(&in));
    }
    buf_fini(&plain);
    v->encoding = ENCODING_HASH_TTL;
    v->version = VERSION_REDIS_7_4;
    buf_put_u64(&v->head, 1); /* With this base time, the stored distances equal the expiry times. */
}

static void put_score(struct buf *out, double score)
{
    if (isinf(score)) {
        buf_put_u8(out, score > 0 ? SCORE_INFINITY : SCORE_MINUS_INFINITY);
        return;
    }
    char text[DECIMAL_SHORT_BYTES];
    size_t length = decimal_print_short(text, score);
    buf_put_u8(out, (uint8_t)length);
    buf_append(out, text, length);
}

void rdb_add_element(struct rdb_value *v, const struct rdb_element *element)
{
    if (v->type == RDB_STRING) {
        buf_append_slice(&v->body, element->name);
        v->count += element->name.len;
        return;
    }
    if (element->expires_ms != 0 && v->encoding != ENCODING_HASH_TTL && !MUTANT("RDB_FIELD_TTL")) {
        allow_field_ttls(v);
    }
    if (v->encoding == ENCODING_HASH_TTL) {
        rdb_put_length(&v->body, element->expires_ms);
    }
    rdb_put_string(&v->body, element->name);
    if (v->type == RDB_HASH) {
        rdb_put_string(&v->body, element->value);
    } else if (v->type == RDB_ZSET) {
        put_score(&v->body, element->score);
    }
    v->count++;
}

void rdb_value_end(struct rdb_value *v)
{
    static const uint8_t OLDEST_ENCODINGS[] = {[RDB_STRING] = ENCODING_STRING,
                                               [RDB_LIST] = ENCODING_LIST,
                                               [RDB_SET] = ENCODING_SET,
                                               [RDB_ZSET] = ENCODING_ZSET_TEXT,
                                               [RDB_HASH] = ENCODING_HASH};
    if (v->type == RDB_STREAM) {
        rdb_end_stream(v);
    } else if (v->encoding != ENCODING_HASH_TTL) {
        v->encoding = OLDEST_ENCODINGS[v->type];
        v->version = VERSION_REDIS_2_6;
    }
    rdb_put_length(&v->head, v->count);
}

void rdb_value_fini(struct rdb_value *v)
{
    buf_fini(&v->head);
    buf_fini(&v->body);
    rdb_free_stream(v->stream);
    *v = (struct rdb_value){0};
}

size_t rdb_payload_bytes(const struct rdb_value *v)
{
    return sizeof v->encoding + v->head.len + v->body.len + PAYLOAD_TRAILER_BYTES;
}

void rdb_put_payload(struct buf *out, const struct rdb_value *v)
{
    size_t start = out->len;
    buf_put_u8(out, v->encoding);
    buf_append_slice(out, buf_slice(&v->head));
    buf_append_slice(out, buf_slice(&v->body));
    buf_put_u16(out, (uint16_t)v->version);
    buf_put_u64(out, rdb_checksum(0, slice_of(out->ptr + start, out->len - start)));
}

void rdb_put_header(struct buf *out, uint32_t version)
{
    buf_printf(out, "REDIS%04u", version > VERSION_REDIS_2_6 ? version : VERSION_REDIS_2_6);
}

void rdb_put_database(struct buf *out, uint64_t database)
{
    buf_put_u8(out, OPCODE_DATABASE);
    rdb_put_length(out, database);
}

void rdb_put_key(struct buf *out, slice_t name, uint64_t expires_ms, const struct rdb_value *v)
{
    if (expires_ms != 0) {
        buf_put_u8(out, OPCODE_EXPIRY_MS);
        buf_put_u64(out, expires_ms);
    }
    buf_put_u8(out, v->encoding);
    rdb_put_string(out, name);
    buf_append_slice(out, buf_slice(&v->head));
}

void rdb_put_end(struct buf *out, uint64_t checksum)
{
    uint8_t end = OPCODE_END;
    buf_put_u8(out, end);
    buf_put_u64(out, rdb_checksum(checksum, slice_of(&end, sizeof end)));
}

const char *rdb_oldest_redis(uint32_t version)
{
    return version >= VERSION_REDIS_7_4   ? "7.4"
           : version >= VERSION_REDIS_7_0 ? "7.0"
           : version >= VERSION_REDIS_5_0 ? "5.0"
                                          : "2.6";
}
