/* Reads strings, lists, sets, sorted sets and hashes in all their encodings. */
#include "rdb/reader_state.h"
#include "utils/text/decimal.h"

#include <math.h>

/* The kinds of nodes in ENCODING_LIST_LISTPACKS. */
enum { NODE_SINGLE_ITEM = 1, NODE_LISTPACK = 2 };

/* The servers that write an encoding. */
enum { REDIS = 1, VALKEY = 2, BOTH = REDIS | VALKEY };

static const struct encoding {
    uint8_t servers;
    enum rdb_type type;
    enum packing packing;
    bool has_count; /* without a count, there is one element or one node */
} ENCODINGS[] = {
    [ENCODING_STRING] = {BOTH, RDB_STRING, PACKING_NONE, false},
    [ENCODING_LIST] = {BOTH, RDB_LIST, PACKING_NONE, true},
    [ENCODING_LIST_ZIPLIST] = {BOTH, RDB_LIST, PACKING_ZIPLIST, false},
    [ENCODING_LIST_ZIPLISTS] = {BOTH, RDB_LIST, PACKING_ZIPLIST, true},
    [ENCODING_LIST_LISTPACKS] = {BOTH, RDB_LIST, PACKING_LISTPACK, true},
    [ENCODING_SET] = {BOTH, RDB_SET, PACKING_NONE, true},
    [ENCODING_SET_INTSET] = {BOTH, RDB_SET, PACKING_INTSET, false},
    [ENCODING_SET_LISTPACK] = {BOTH, RDB_SET, PACKING_LISTPACK, false},
    [ENCODING_ZSET_TEXT] = {BOTH, RDB_ZSET, PACKING_NONE, true},
    [ENCODING_ZSET_BINARY] = {BOTH, RDB_ZSET, PACKING_NONE, true},
    [ENCODING_ZSET_ZIPLIST] = {BOTH, RDB_ZSET, PACKING_ZIPLIST, false},
    [ENCODING_ZSET_LISTPACK] = {BOTH, RDB_ZSET, PACKING_LISTPACK, false},
    [ENCODING_HASH] = {BOTH, RDB_HASH, PACKING_NONE, true},
    [ENCODING_HASH_ZIPLIST] = {BOTH, RDB_HASH, PACKING_ZIPLIST, false},
    [ENCODING_HASH_LISTPACK] = {BOTH, RDB_HASH, PACKING_LISTPACK, false},
    [ENCODING_HASH_TTL] = {REDIS, RDB_HASH, PACKING_NONE, true},
    [ENCODING_HASH_TTL_LISTPACK] = {REDIS, RDB_HASH, PACKING_LISTPACK, false},
    [ENCODING_VALKEY_HASH_TTL] = {VALKEY, RDB_HASH, PACKING_NONE, true},
    [ENCODING_STREAM] = {BOTH, RDB_STREAM, PACKING_LISTPACK, true},
    [ENCODING_STREAM_COUNTERS] = {BOTH, RDB_STREAM, PACKING_LISTPACK, true},
    [ENCODING_STREAM_ACTIVE_TIME] = {BOTH, RDB_STREAM, PACKING_LISTPACK, true},
    [ENCODING_STREAM_PRODUCERS] = {REDIS, RDB_STREAM, PACKING_LISTPACK, true},
    [ENCODING_STREAM_RELEASED] = {REDIS, RDB_STREAM, PACKING_LISTPACK, true},
};

bool rdb_value_type(const struct rdb_reader *r, enum rdb_type *type)
{
    if (r->encoding >= sizeof ENCODINGS / sizeof *ENCODINGS) {
        return false;
    }
    *type = ENCODINGS[r->encoding].type;
    return (ENCODINGS[r->encoding].servers & (r->version >= VERSION_VALKEY_9 ? VALKEY : REDIS)) != 0;
}

bool rdb_payload_is_stream(slice_t payload)
{
    return payload.len > 0 && payload.ptr[0] < sizeof ENCODINGS / sizeof *ENCODINGS &&
           ENCODINGS[payload.ptr[0]].type == RDB_STREAM;
}

/* Returns NaN if the text is not a number. */
static double parse_score(slice_t text)
{
    char terminated[SCORE_NAN];
    double score;
    if (text.len == 0 || text.len >= sizeof terminated) {
        return (double)NAN;
    }
    memcpy(terminated, text.ptr, text.len);
    terminated[text.len] = '\0';
    return decimal_parse(terminated, &score) == text.len ? score : (double)NAN;
}

static double take_score(struct rdb_reader *r)
{
    if (r->encoding == ENCODING_ZSET_BINARY) {
        uint64_t bits = rdb_take_fixed(r, sizeof bits);
        double score;
        memcpy(&score, &bits, sizeof score);
        return score;
    }
    char text[SCORE_NAN];
    uint8_t length = (uint8_t)rdb_take_fixed(r, 1);
    switch (length) {
    case SCORE_NAN:
        return (double)NAN;
    case SCORE_INFINITY:
        return HUGE_VAL;
    case SCORE_MINUS_INFINITY:
        return -HUGE_VAL;
    default:
        rdb_take_bytes(r, text, length);
        return parse_score(slice_of(text, length));
    }
}

static bool yield_element(struct rdb_reader *r, struct rdb_element element)
{
    if (isnan(element.score)) {
        return rdb_corrupt(r, "a score is not a number");
    }
    if (element.expires_ms > INT64_MAX) {
        return rdb_corrupt(r, "the expiry time of a hash field is out of range");
    }
    r->item.element = element;
    return rdb_yield(r, RDB_ELEMENT, r->step);
}

static bool read_plain_element(struct rdb_reader *r)
{
    if (r->left-- == 0) {
        return rdb_end_key(r);
    }
    struct rdb_element element = {0};
    /* Redis stores 0 for no TTL, and otherwise one more than the distance from the hash's earliest expiry time. */
    uint64_t distance = r->encoding == ENCODING_HASH_TTL ? rdb_take_length(r) : 0;
    if (distance != 0) {
        int64_t sum;
        bool overflows = __builtin_add_overflow(r->expiry_base_ms, distance - 1, &sum);
        element.expires_ms = overflows ? UINT64_MAX : rdb_expiry((uint64_t)sum);
    }
    element.name = rdb_take_string(r, &r->name);
    if (r->item.key.type == RDB_HASH) {
        element.value = rdb_take_string(r, &r->value);
    } else if (r->item.key.type == RDB_ZSET) {
        element.score = take_score(r);
    }
    if (r->encoding == ENCODING_VALKEY_HASH_TTL) {
        uint64_t stored = rdb_take_fixed(r, 8);
        element.expires_ms = stored == UINT64_MAX ? 0 : rdb_expiry(stored);
    }
    return yield_element(r, element);
}

static bool read_node(struct rdb_reader *r)
{
    if (r->left-- == 0) {
        return rdb_end_key(r);
    }
    uint64_t kind = r->encoding == ENCODING_LIST_LISTPACKS ? rdb_take_length(r) : NODE_LISTPACK;
    if (kind == NODE_SINGLE_ITEM) {
        return yield_element(r, (struct rdb_element){.name = rdb_take_string(r, &r->name)});
    }
    if (kind != NODE_LISTPACK) {
        return rdb_corrupt(r, "a list has a node of an unknown kind");
    }
    rdb_take_packed(r, ENCODINGS[r->encoding].packing);
    return false;
}

static bool read_packed_element(struct rdb_reader *r)
{
    if (!packed_next(&r->packed, &r->packed_name)) {
        return read_node(r);
    }
    enum rdb_type type = r->item.key.type;
    int64_t expires_ms = 0;
    if (((type == RDB_HASH || type == RDB_ZSET) && !packed_next(&r->packed, &r->packed_value)) ||
        (r->encoding == ENCODING_HASH_TTL_LISTPACK && !packed_next_integer(&r->packed, &expires_ms))) {
        return rdb_corrupt(r, "an element is incomplete");
    }
    struct rdb_element element = {.name = packed_text(&r->packed_name), .expires_ms = (uint64_t)expires_ms};
    if (type == RDB_HASH) {
        element.value = packed_text(&r->packed_value);
    } else if (type == RDB_ZSET) {
        element.score = parse_score(packed_text(&r->packed_value));
    }
    return yield_element(r, element);
}

bool rdb_begin_value(struct rdb_reader *r)
{
    const struct encoding *encoding = &ENCODINGS[r->encoding];
    if (r->encoding == ENCODING_HASH_TTL || r->encoding == ENCODING_HASH_TTL_LISTPACK) {
        r->expiry_base_ms = rdb_take_fixed(r, 8);
    }
    r->left = encoding->has_count ? rdb_take_length(r) : 1;
    return rdb_continue(r, encoding->packing == PACKING_NONE ? read_plain_element : read_packed_element);
}
