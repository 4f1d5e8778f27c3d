/* Reads keys of any type from the source or the target, a page at a time. Each key has a small state machine, and
 * the commands of many keys share a pipeline. Where short strings prevail, they are read first, in one round trip. */
#ifndef SYN_CLI_IMPORT_KEY_READER_H
#define SYN_CLI_IMPORT_KEY_READER_H

#include "cli/import/server.h"
#include "rdb/rdb.h"
#include "utils/limits.h"

enum value_type { VALUE_NONE, VALUE_STRING, VALUE_LIST, VALUE_SET, VALUE_HASH, VALUE_ZSET, VALUE_STREAM, VALUE_TYPES };

/* A longer string is read in pieces of this size. */
enum { STRING_PIECE_BYTES = LIMIT_VALUE_BYTES };

/* When a key or a hash field expires, on the clock of now_ms(). It is an interval, because the server computed the TTL
 * at some time between the request and the reply. Both ends are 0 if there is no TTL. */
struct expiry {
    uint64_t earliest_ms, latest_ms;
};

/* A part of a value. A stream consists of each group with its consumers and pending entries, and then the entries. */
struct record {
    enum { RECORD_ELEMENT, RECORD_GROUP, RECORD_CONSUMER, RECORD_PENDING, RECORD_ENTRY } kind;
    /* A piece of a string, a list item, a member, a hash field, or the name of a consumer. */
    slice_t name;
    /* The value of a hash field, a score as text, or the fields of a stream entry as a RESP array. */
    slice_t value;
    slice_t group;
    /* The ID of an entry, or the last ID that a group has delivered. */
    struct rdb_stream_id id;
    uint64_t deliveries, idle_ms;
    int64_t entries_read; /* of a group; -1 if it is not known */
    struct expiry expiry;
};

struct stream_header {
    struct rdb_stream_id last_id, max_deleted_id;
    uint64_t entries_added;
    bool has_counters; /* Redis before 7.0 has only last_id */
};

enum read_status {
    READ_RUNNING,
    READ_DONE,    /* the type is VALUE_NONE if the key does not exist, even if there were records */
    READ_CHANGED, /* the key changed in a way that makes the records useless */
    READ_FAILED,
};

/* The caller sets `key`, and perhaps `skip_value` for all readers, in a zeroed struct. */
struct key_reader {
    slice_t key;
    bool skip_value; /* read only the type and the TTL */

    enum read_status status;
    char reason[IMPORT_REASON_BYTES]; /* why the status is READ_CHANGED or READ_FAILED */
    enum value_type type;
    uint64_t length;             /* in bytes or elements, when reading began */
    struct stream_header stream; /* known before the first entry */
    struct expiry expiry;        /* known when the status is READ_DONE */
    struct record *records;
    uint32_t n_records, cap_records;

    /* The remaining fields are private. */
    struct import_server *server;
    uint8_t step;
    struct buf page, groups; /* the replies that the records point into */
    struct reader next_group;
    slice_t group;
    uint64_t group_pending, pending_read;
    bool has_stand_in; /* the group has a consumer for the pending entries without an owner */
    uint64_t cursor, elements_read, element_bytes;
    uint32_t page_elements, ttls_read, ttls_requested;
    struct rdb_stream_id next_id;
    bool reported;
};

/* Receives the next records of readers[index], which are valid during the call. The last call for a reader is the one
 * in which its status is not READ_RUNNING, and includes the last page. The function may end a reader early by setting
 * its status to READ_FAILED, and is then not called for it again. */
typedef void (*record_consumer)(void *arg, uint32_t index, struct key_reader *reader);

/* Runs n readers to their end, or until the import stops. `consume` may be NULL. */
void import_read_keys(struct import_server *s, struct key_reader *readers, uint32_t n, record_consumer consume,
                      void *arg);

/* Returns the name that the TYPE command has for a type. */
const char *value_type_name(enum value_type type);
/* Converts a reply of PTTL or HPTTL that has just arrived from a server. */
struct expiry expiry_from_ttl(const struct import_server *s, int64_t ttl_ms);

slice_t entry_id_text(char text[IMPORT_WORD_BYTES], struct rdb_stream_id id);
#define ENTRY_ID(id) entry_id_text((char[IMPORT_WORD_BYTES]){0}, id)

#endif
