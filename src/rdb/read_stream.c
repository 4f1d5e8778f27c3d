/* Reads streams. Each later encoding adds fields to the one before it.
 *
 * The entries are in nodes, each of which is an ID and a listpack. The listpack begins with the numbers of live and of
 * deleted entries, a counted list of fields, and a 0. Each entry then has its flags, the two differences from the
 * node's ID, either values for the node's fields or a counted list of pairs, and the number of all these values. */
#include "rdb/reader_state.h"
#include "utils/array.h"

static bool read_group(struct rdb_reader *r);
static bool read_consumer(struct rdb_reader *r);

static struct rdb_stream_id decode_raw_id(const uint8_t *bytes)
{
    return (struct rdb_stream_id){__builtin_bswap64(le64_get(bytes)), __builtin_bswap64(le64_get(bytes + 8))};
}

static struct rdb_stream_id take_raw_id(struct rdb_reader *r)
{
    uint8_t bytes[STREAM_ID_BYTES];
    rdb_take_bytes(r, bytes, sizeof bytes);
    return decode_raw_id(bytes);
}

static struct rdb_stream_id take_id(struct rdb_reader *r)
{
    uint64_t ms = rdb_take_length(r);
    return (struct rdb_stream_id){ms, rdb_take_length(r)};
}

/* Passes over the IDs that Redis 8.6 remembers in order to drop repeated XADD IDMP commands. */
static bool read_producers(struct rdb_reader *r)
{
    rdb_skip_lengths(r, 2); /* how long and how many IDs are kept */
    bool has_ids = false;
    for (uint64_t producers = rdb_take_length(r); producers > 0 && rdb_ok(r); producers--) {
        rdb_take_string(r, &r->value);
        for (uint64_t ids = rdb_take_length(r); ids > 0 && rdb_ok(r); ids--) {
            rdb_take_string(r, &r->value);
            take_id(r);
            has_ids = true;
        }
    }
    rdb_skip_lengths(r, 2); /* statistics */
    return has_ids ? rdb_yield_unsupported(r, "the idempotency records of XADD IDMP", rdb_end_key) : rdb_end_key(r);
}

static int compare_pending(const void *id, const void *pending)
{
    return rdb_stream_id_compare(*(const struct rdb_stream_id *)id, ((const struct group_pending *)pending)->entry.id);
}

static bool read_owned_entry(struct rdb_reader *r)
{
    if (r->stream.owned_left-- == 0) {
        return rdb_continue(r, read_consumer);
    }
    struct rdb_stream_id id = take_raw_id(r);
    struct group_pending *pending =
        r->n_pending > 0 ? bsearch(&id, r->pending, r->n_pending, sizeof *pending, compare_pending) : NULL;
    if (pending == NULL || pending->has_owner) {
        return rdb_corrupt(r, "a consumer's entry is not pending in its group, or has two owners");
    }
    pending->has_owner = true;
    r->stream.n_owned++;
    r->item.pending = pending->entry;
    return rdb_yield(r, RDB_STREAM_PENDING, read_owned_entry);
}

static bool read_consumer(struct rdb_reader *r)
{
    struct stream_progress *s = &r->stream;
    struct rdb_stream_consumer *consumer = &r->item.consumer;
    if (s->consumers_left > 0) {
        s->consumers_left--;
        consumer->name = rdb_take_string(r, &r->value);
        consumer->seen_ms = (int64_t)rdb_take_fixed(r, 8);
        consumer->active_ms =
            r->encoding >= ENCODING_STREAM_ACTIVE_TIME ? (int64_t)rdb_take_fixed(r, 8) : consumer->seen_ms;
        s->owned_left = rdb_take_length(r);
        return rdb_yield(r, RDB_STREAM_CONSUMER, read_owned_entry);
    }
    s->owned_left = s->has_released ? rdb_take_length(r) : 0;
    s->has_released = false;
    if (s->owned_left > 0) {
        *consumer = (struct rdb_stream_consumer){.name = SLICE_LIT(RDB_NO_OWNER), .active_ms = -1};
        return rdb_yield(r, RDB_STREAM_CONSUMER, read_owned_entry);
    }
    return s->n_owned == r->n_pending ? rdb_continue(r, read_group) : rdb_corrupt(r, "a pending entry has no consumer");
}

static void take_group_pending(struct rdb_reader *r)
{
    uint64_t count = rdb_take_length(r);
    if (count > INT32_MAX) {
        rdb_corrupt(r, "a group has an impossible number of pending entries");
    }
    for (r->n_pending = 0; r->n_pending < count && rdb_ok(r);) {
        struct rdb_stream_pending entry = {.id = take_raw_id(r)};
        entry.delivered_ms = (int64_t)rdb_take_fixed(r, 8);
        entry.deliveries = rdb_take_length(r);
        if (r->n_pending > 0 && compare_pending(&entry.id, &r->pending[r->n_pending - 1]) <= 0) {
            rdb_corrupt(r, "a group's pending entries are out of order");
        }
        *array_push(r->pending, r->n_pending, r->cap_pending) = (struct group_pending){.entry = entry};
    }
}

static bool read_group(struct rdb_reader *r)
{
    struct stream_progress *s = &r->stream;
    if (s->groups_left-- == 0) {
        return r->encoding >= ENCODING_STREAM_PRODUCERS ? read_producers(r) : rdb_end_key(r);
    }
    struct rdb_stream_group *group = &r->item.group;
    group->name = rdb_take_string(r, &r->name);
    group->last_id = take_id(r);
    group->lacks_entries_read = r->encoding < ENCODING_STREAM_COUNTERS;
    group->entries_read = group->lacks_entries_read ? -1 : (int64_t)rdb_take_length(r);
    if (group->entries_read < -1) {
        return rdb_corrupt(r, "a group has read a negative number of entries");
    }
    take_group_pending(r);
    s->n_owned = 0;
    s->consumers_left = rdb_take_length(r);
    s->has_released = r->encoding >= ENCODING_STREAM_RELEASED;
    return rdb_yield(r, RDB_STREAM_GROUP, read_consumer);
}

static bool read_info(struct rdb_reader *r)
{
    struct rdb_stream_info info = {.length = rdb_take_length(r)};
    info.last_id = take_id(r);
    info.entries_added = info.length;
    if (r->encoding >= ENCODING_STREAM_COUNTERS) {
        take_id(r); /* the ID of the first entry */
        info.max_deleted_id = take_id(r);
        info.entries_added = rdb_take_length(r);
    }
    if (info.length != r->stream.length || info.entries_added < info.length || info.entries_added > INT64_MAX) {
        return rdb_corrupt(r, "a stream's counters do not match its entries");
    }
    if (rdb_stream_id_compare(info.last_id, r->stream.last_id) < 0) {
        return rdb_corrupt(r, "a stream has an entry after its last ID");
    }
    r->item.info = info;
    r->stream.groups_left = rdb_take_length(r);
    return rdb_yield(r, RDB_STREAM_INFO, read_group);
}

/* Reads a number of things, each of which takes at least one of the remaining values. */
static bool next_count(struct packed_cursor *cursor, int64_t *count)
{
    return packed_next_integer(cursor, count) && (uint64_t)*count <= cursor->left;
}

static bool take_node(struct rdb_reader *r)
{
    struct stream_progress *s = &r->stream;
    slice_t id = rdb_take_string(r, &r->name);
    if (id.len != STREAM_ID_BYTES || !rdb_take_packed(r, PACKING_LISTPACK) || !next_count(&r->packed, &s->live_left) ||
        !next_count(&r->packed, &s->deleted_left) || !next_count(&r->packed, &s->n_node_fields)) {
        return false;
    }
    s->node_id = decode_raw_id(id.ptr);
    s->node_fields = r->packed;
    for (int64_t i = 0; i < s->n_node_fields; i++) {
        packed_next(&r->packed, &r->packed_name);
    }
    int64_t end;
    return packed_next_integer(&r->packed, &end) && end == 0;
}

/* Reads the fields and values of an entry into the item. Their bytes are copied to r->value. */
static bool take_entry_strings(struct rdb_reader *r, uint32_t n_strings, bool shares_fields)
{
    struct packed_cursor node_fields = r->stream.node_fields;
    /* The slices count against the limits, because they can be several times as large as the node. */
    if (n_strings > r->cap_strings && !rdb_admit_string(r, (n_strings - r->cap_strings) * sizeof(slice_t))) {
        return false;
    }
    array_reserve(r->strings, r->cap_strings, n_strings);
    buf_clear(&r->value);
    for (uint32_t i = 0; i < n_strings; i++) {
        bool is_shared = shares_fields && i % 2 == 0;
        if (!packed_next(is_shared ? &node_fields : &r->packed, &r->packed_name)) {
            return false;
        }
        r->strings[i] = packed_text(&r->packed_name);
        if (is_shared && !rdb_admit_string(r, r->strings[i].len)) {
            return false;
        }
        buf_append_slice(&r->value, r->strings[i]);
    }
    const uint8_t *next = r->value.len > 0 ? r->value.ptr : (const uint8_t *)"";
    for (uint32_t i = 0; i < n_strings; i++) {
        r->strings[i].ptr = next;
        next += r->strings[i].len;
    }
    r->item.entry.strings = r->strings;
    r->item.entry.n_strings = n_strings;
    return true;
}

static bool take_entry(struct rdb_reader *r, int64_t *flags)
{
    struct packed_cursor *in = &r->packed;
    const struct stream_progress *s = &r->stream;
    uint64_t left_before = in->left;
    int64_t ms, seq, n_values, n_fields = s->n_node_fields;
    if (!packed_next_integer(in, flags) || !packed_next_integer(in, &ms) || !packed_next_integer(in, &seq)) {
        return false;
    }
    r->item.entry.id = (struct rdb_stream_id){s->node_id.ms + (uint64_t)ms, s->node_id.seq + (uint64_t)seq};
    bool shares_fields = (*flags & ENTRY_SHARES_FIELDS) != 0;
    return (shares_fields || next_count(in, &n_fields)) && n_fields > 0 && n_fields <= INT32_MAX / 2 &&
           take_entry_strings(r, 2 * (uint32_t)n_fields, shares_fields) && packed_next_integer(in, &n_values) &&
           (uint64_t)n_values == left_before - in->left - 1;
}

static bool read_entry(struct rdb_reader *r)
{
    struct stream_progress *s = &r->stream;
    if (r->packed.left == 0) {
        if (s->live_left != 0 || s->deleted_left != 0) {
            return rdb_corrupt(r, "a stream's counters do not match its entries");
        }
        if (r->left-- == 0) {
            return read_info(r);
        }
        return take_node(r) ? rdb_continue(r, read_entry) : rdb_corrupt(r, "a stream node is malformed");
    }
    int64_t flags;
    if (!take_entry(r, &flags)) {
        return rdb_corrupt(r, "a stream entry is malformed");
    }
    if (flags & ENTRY_DELETED) {
        s->deleted_left--;
        return false;
    }
    if (rdb_stream_id_compare(r->item.entry.id, s->last_id) <= 0) {
        return rdb_corrupt(r, "a stream's entries are out of order");
    }
    s->last_id = r->item.entry.id;
    s->live_left--;
    s->length++;
    return rdb_yield(r, RDB_STREAM_ENTRY, read_entry);
}

bool rdb_begin_stream(struct rdb_reader *r)
{
    r->stream = (struct stream_progress){0};
    r->left = rdb_take_length(r);
    return rdb_continue(r, read_entry);
}
