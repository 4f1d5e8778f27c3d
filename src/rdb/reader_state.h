/* The state of a reader, and the functions that its files share. This header is private to the codec. */
#ifndef SYN_RDB_READER_STATE_H
#define SYN_RDB_READER_STATE_H

#include "rdb/format.h"
#include "rdb/packed.h"
#include "rdb/reader.h"

/* A state of the reader. It consumes some input, may set the next state, and returns true if it has produced an item.
 */
typedef bool (*rdb_step)(struct rdb_reader *r);

struct group_pending {
    struct rdb_stream_pending entry;
    bool has_owner;
};

struct stream_progress {
    /* The ID that the current node's IDs are relative to, and the fields that its entries may share. */
    struct rdb_stream_id node_id;
    struct packed_cursor node_fields;
    int64_t n_node_fields, live_left, deleted_left;
    struct rdb_stream_id last_id;
    uint64_t length, groups_left, consumers_left, owned_left, n_owned;
    bool has_released; /* the current group still has a list of entries without an owner */
};

struct rdb_reader {
    rdb_source source; /* NULL for a payload */
    void *source_arg;
    slice_t input;
    uint64_t offset, checksum;
    uint64_t max_string_bytes, max_total_bytes, decoded_bytes;
    uint32_t version;

    enum rdb_status status;
    rdb_step step;
    struct rdb_item item;
    bool in_key, has_metadata;
    uint64_t next_expires_ms;

    /* The value that is being read. `left` counts its remaining elements, or its nodes if it is packed. */
    uint8_t encoding;
    uint64_t left, expiry_base_ms;
    struct packed_cursor packed;
    struct stream_progress stream;
    struct group_pending *pending;
    uint32_t n_pending, cap_pending;

    /* The memory that the item and the error point to. */
    struct buf key, name, value, node, compressed, description, error;
    struct packed_value packed_name, packed_value;
    slice_t *strings;
    uint32_t cap_strings;
};

static inline bool rdb_ok(const struct rdb_reader *r)
{
    return r->status == RDB_READING;
}

/* Completes the item, and returns true. */
static inline bool rdb_yield(struct rdb_reader *r, enum rdb_item_kind kind, rdb_step next)
{
    r->item.kind = kind;
    r->step = next;
    return true;
}

/* Moves to another state without an item, and returns false. */
static inline bool rdb_continue(struct rdb_reader *r, rdb_step next)
{
    r->step = next;
    return false;
}

/* --- input.c. After a failure, the functions that take input return zeros and empty strings. */

/* These end the reader, unless it has already failed. They return false. */
bool rdb_fail(struct rdb_reader *r, enum rdb_status status, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
bool rdb_corrupt(struct rdb_reader *r, const char *reason);

/* Appends the beginning of a name in quotes, as printable ASCII. */
void rdb_quote(struct buf *out, slice_t name);

/* Counts a decoded string against the reader's limits. Returns false if the reader has failed. */
bool rdb_admit_string(struct rdb_reader *r, uint64_t bytes);

void rdb_take_bytes(struct rdb_reader *r, void *out, size_t n);
/* Takes a little-endian integer of at most 8 bytes. */
uint64_t rdb_take_fixed(struct rdb_reader *r, size_t bytes);
uint64_t rdb_take_length(struct rdb_reader *r);
void rdb_skip_lengths(struct rdb_reader *r, int n);
/* Takes a string. The result is valid until `storage` changes. */
slice_t rdb_take_string(struct rdb_reader *r, struct buf *storage);
/* Takes a packed string, and opens r->packed on it. Returns false if the reader has failed. */
bool rdb_take_packed(struct rdb_reader *r, enum packing packing);

/* Converts a stored expiry time, which may be zero or negative, to one that cannot be mistaken for "no TTL". */
static inline uint64_t rdb_expiry(uint64_t stored_ms)
{
    return (int64_t)stored_ms > 0 ? stored_ms : 1;
}

/* --- reader.c */

/* The state after a value. */
bool rdb_end_key(struct rdb_reader *r);
/* Produces an RDB_UNSUPPORTED item. */
bool rdb_yield_unsupported(struct rdb_reader *r, const char *what, rdb_step next);

/* --- read_value.c and read_stream.c */

/* Finds the type that r->encoding holds. Returns false if the reader cannot decode it. */
bool rdb_value_type(const struct rdb_reader *r, enum rdb_type *type);
/* The first states of a value. */
bool rdb_begin_value(struct rdb_reader *r);
bool rdb_begin_stream(struct rdb_reader *r);

/* --- skip.c. Each function passes over something that Synaxis cannot hold, and most return its description. */

const char *rdb_skip_module(struct rdb_reader *r, const char *prefix);
const char *rdb_skip_function(struct rdb_reader *r);
const char *rdb_skip_array(struct rdb_reader *r);
void rdb_skip_key_metadata(struct rdb_reader *r);

#endif
