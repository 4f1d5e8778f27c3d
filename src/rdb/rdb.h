/* The data model of Redis' RDB format, which is used by snapshot files, by replication, and by DUMP and RESTORE.
 * reader.h turns such bytes into a sequence of items, and writer.h does the reverse. Neither performs any I/O.
 *
 * A key is the sequence RDB_KEY, the items of its value, RDB_KEY_END. The items of a value are:
 *
 *   string                       one RDB_ELEMENT
 *   list, set, sorted set, hash  one RDB_ELEMENT for each element
 *   stream                       each RDB_STREAM_ENTRY in ascending order, one RDB_STREAM_INFO, and then each
 *                                RDB_STREAM_GROUP. A group is followed by each of its RDB_STREAM_CONSUMERs, and a
 *                                consumer by each of its RDB_STREAM_PENDING entries.
 *
 * All times are in milliseconds since the Unix epoch. */
#ifndef SYN_RDB_RDB_H
#define SYN_RDB_RDB_H

#include "utils/slice.h"

/* A file begins with a name and a version, such as REDIS0009. */
enum { RDB_HEADER_BYTES = 9 };

enum rdb_type { RDB_STRING, RDB_LIST, RDB_SET, RDB_ZSET, RDB_HASH, RDB_STREAM };

enum rdb_item_kind {
    RDB_AUX, /* a property of the file, such as redis-ver or repl-stream-db */
    RDB_KEY,
    RDB_ELEMENT,
    RDB_STREAM_ENTRY,
    RDB_STREAM_INFO,
    RDB_STREAM_GROUP,
    RDB_STREAM_CONSUMER,
    RDB_STREAM_PENDING,
    RDB_KEY_END,
    /* The reader has passed over something that Synaxis cannot hold, and the caller must report it. Between keys, it
     * is a whole key (then `has_key` is set), a function library or a module's data. Between RDB_KEY and RDB_KEY_END,
     * it is a part of that key. */
    RDB_UNSUPPORTED,
};

struct rdb_stream_id {
    uint64_t ms, seq;
};

struct rdb_key {
    uint64_t database;
    slice_t name; /* empty in a DUMP payload */
    enum rdb_type type;
    uint64_t expires_ms; /* 0 if the key has no TTL; it may be in the past */
};

struct rdb_element {
    slice_t name;        /* a string's value, a list item, a member, or a hash field */
    slice_t value;       /* the value of a hash field */
    double score;        /* never NaN */
    uint64_t expires_ms; /* 0 unless this is a hash field with a TTL; it may be in the past */
};

struct rdb_stream_entry {
    struct rdb_stream_id id;
    const slice_t *strings; /* each field followed by its value */
    uint32_t n_strings;
};

/* Redis before 7.0 does not record the last two fields. They are then 0-0 and the length. XSETID may have lowered
 * last_id below max_deleted_id. */
struct rdb_stream_info {
    uint64_t length;
    struct rdb_stream_id last_id, max_deleted_id;
    uint64_t entries_added;
};

struct rdb_stream_group {
    slice_t name;
    struct rdb_stream_id last_id;
    int64_t entries_read;    /* -1 if it is not known */
    bool lacks_entries_read; /* the encoding has no such counter, so Redis would estimate it */
};

/* Pending entries without an owner, such as those of Redis 8.8's XNACK, belong to a consumer with this name. */
#define RDB_NO_OWNER "(unowned)"

struct rdb_stream_consumer {
    slice_t name;
    int64_t seen_ms;
    int64_t active_ms; /* -1 if the consumer has never received an entry */
};

/* The entry itself may have been deleted from the stream. */
struct rdb_stream_pending {
    struct rdb_stream_id id;
    int64_t delivered_ms;
    uint64_t deliveries;
};

/* Each kind of item sets the field of its name. In addition, `key` remains valid up to and including RDB_KEY_END,
 * `group` during the group's consumers and pending entries, and `consumer` during the consumer's pending entries. */
struct rdb_item {
    enum rdb_item_kind kind;
    struct {
        slice_t name, value;
    } aux;
    struct rdb_key key;
    struct rdb_element element;
    struct rdb_stream_entry entry;
    struct rdb_stream_info info;
    struct rdb_stream_group group;
    struct rdb_stream_consumer consumer;
    struct rdb_stream_pending pending;
    struct {
        const char *what; /* a noun phrase, such as "a value of the module type ReJSON-RL" */
        bool has_key;     /* key.database and key.name identify the key concerned */
    } unsupported;
};

/* Returns a negative number, zero or a positive number if `a` is less than, equal to or greater than `b`. */
static inline int rdb_stream_id_compare(struct rdb_stream_id a, struct rdb_stream_id b)
{
    return a.ms != b.ms ? (a.ms > b.ms) - (a.ms < b.ms) : (a.seq > b.seq) - (a.seq < b.seq);
}

/* Continues the checksum of a file or payload, which begins as 0. */
uint64_t rdb_checksum(uint64_t checksum, slice_t bytes);

#endif
