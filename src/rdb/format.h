/* The numbers that the RDB format assigns. This header is private to the codec. */
#ifndef SYN_RDB_FORMAT_H
#define SYN_RDB_FORMAT_H

/* Valkey's versions begin at VERSION_VALKEY_9. From there on, it assigns new encodings and opcodes by itself. */
enum {
    VERSION_FIRST_CHECKSUM = 5,
    VERSION_REDIS_2_6 = 6,
    VERSION_REDIS_5_0 = 9,
    VERSION_REDIS_7_0 = 10,
    VERSION_REDIS_7_4 = 12,
    VERSION_REDIS_NEWEST = 15,
    VERSION_VALKEY_9 = 80,
};

/* The byte before a key, which says how its value is encoded. */
enum {
    ENCODING_STRING = 0,
    ENCODING_LIST = 1,
    ENCODING_SET = 2,
    ENCODING_ZSET_TEXT = 3,
    ENCODING_HASH = 4,
    ENCODING_ZSET_BINARY = 5,
    ENCODING_MODULE = 7,
    ENCODING_LIST_ZIPLIST = 10,
    ENCODING_SET_INTSET = 11,
    ENCODING_ZSET_ZIPLIST = 12,
    ENCODING_HASH_ZIPLIST = 13,
    ENCODING_LIST_ZIPLISTS = 14,
    ENCODING_STREAM = 15,
    ENCODING_HASH_LISTPACK = 16,
    ENCODING_ZSET_LISTPACK = 17,
    ENCODING_LIST_LISTPACKS = 18,
    ENCODING_STREAM_COUNTERS = 19,
    ENCODING_SET_LISTPACK = 20,
    ENCODING_STREAM_ACTIVE_TIME = 21,
    ENCODING_VALKEY_HASH_TTL = 22,
    ENCODING_HASH_TTL = 24,
    ENCODING_HASH_TTL_LISTPACK = 25,
    ENCODING_STREAM_PRODUCERS = 26,
    ENCODING_STREAM_RELEASED = 27,
    ENCODING_ARRAY = 28,
};

/* The bytes that may take the place of an encoding. */
enum {
    OPCODE_KEY_METADATA = 243,
    OPCODE_SLOT_SIZES = 244,
    OPCODE_FUNCTION = 245,
    OPCODE_MODULE_DATA = 247,
    OPCODE_IDLE_TIME = 248,
    OPCODE_FREQUENCY = 249,
    OPCODE_AUX = 250,
    OPCODE_TABLE_SIZES = 251,
    OPCODE_EXPIRY_MS = 252,
    OPCODE_EXPIRY_SECONDS = 253,
    OPCODE_DATABASE = 254,
    OPCODE_END = 255,
};

/* The first byte of a length, or of a string that has a special form. A smaller byte is the length itself. */
enum {
    LENGTH_14_BITS = 0x40,
    LENGTH_32_BITS = 0x80,
    LENGTH_64_BITS = 0x81,
    STRING_INT8 = 0xc0,
    STRING_INT16 = 0xc1,
    STRING_INT32 = 0xc2,
    STRING_LZF = 0xc3,
};

/* The values of the length byte of a textual score that stand for a score. */
enum { SCORE_NAN = 253, SCORE_INFINITY = 254, SCORE_MINUS_INFINITY = 255 };

/* The flags of a stream entry. */
enum { ENTRY_DELETED = 1, ENTRY_SHARES_FIELDS = 2 };

enum { STREAM_ID_BYTES = 16, CHECKSUM_BYTES = 8, PAYLOAD_TRAILER_BYTES = 2 + CHECKSUM_BYTES };

#endif
