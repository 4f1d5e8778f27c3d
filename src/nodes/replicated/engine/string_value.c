/* Reads, stores and edits strings, whether they are held whole or in parts (string_value.h). */
#include "nodes/replicated/engine/string_value.h"

#include "nodes/replicated/engine/execution.h"

#include <string.h>

enum { EDIT_WORK = 300 };

static const struct cache_sm *store_of(const struct command_context *c)
{
    return c->run->env.keys;
}

static uint64_t whole_bytes_max(const struct execution *x)
{
    return bound_of(x->env.cluster.bounds, BOUND_STRING_BYTES);
}

/* --- Reading */

uint64_t string_length(const struct key *key)
{
    struct cache_large_ref ref;
    return key->large && cache_get_large_ref(key->value, &ref) ? ref.bytes : key->value.len;
}

bool string_open_bytes(struct command_context *c, const struct key *key)
{
    if (!key->large) {
        return true;
    }
    if (command_limits(c)->runs_to_end) {
        return command_needs_store(c);
    }
    return command_error(c, "LIMIT",
                         "the value has %llu bytes, and beyond %d it can be read and replaced, but not changed or "
                         "searched in place: do that in the client",
                         (unsigned long long)string_length(key), LIMIT_VALUE_BYTES);
}

slice_t string_piece(const struct command_context *c, const struct key *key, uint64_t from, uint64_t end)
{
    slice_t piece = key->large ? cache_large_bytes(cache_sm_find_large(store_of(c), key->value), from)
                               : slice_of(key->value.ptr + from, key->value.len - from);
    piece.len = piece.len < end - from ? piece.len : end - from;
    return piece;
}

void string_read(const struct command_context *c, const struct key *key, uint64_t from, uint64_t len, uint8_t *out)
{
    uint64_t length = string_length(key), done = 0;
    while (done < len && from + done < length) {
        slice_t piece = string_piece(c, key, from + done, from + len);
        memcpy(out + done, piece.ptr, piece.len);
        done += piece.len;
    }
    memset(out + done, 0, len - done);
}

bool string_join(struct command_context *c, const struct key *key, struct buf *scratch, slice_t *bytes)
{
    uint64_t len = string_length(key);
    *bytes = key->value;
    if (!key->large) {
        return true;
    }
    if (!string_open_bytes(c, key) || !command_charge(c, len / COPY_BYTES_PER_WORK)) {
        return false;
    }
    buf_clear(scratch);
    string_read(c, key, 0, len, buf_reserve(scratch, len));
    *bytes = slice_of(scratch->ptr, len);
    return true;
}

bool string_compare(struct command_context *c, const struct key *key, slice_t bytes, bool *equal)
{
    *equal =
        key->type == KEY_STRING && string_length(key) == bytes.len && (!key->large || command_limits(c)->runs_to_end);
    if (*equal && !string_open_bytes(c, key)) {
        return false;
    }
    for (uint64_t at = 0; *equal && at < bytes.len;) {
        slice_t piece = string_piece(c, key, at, bytes.len);
        *equal = memcmp(piece.ptr, bytes.ptr + at, piece.len) == 0;
        at += piece.len;
    }
    return true;
}

/* If possible, the reply is a placeholder, which the client's node replaces while it streams the bytes. */
static bool reply_large(struct command_context *c, const struct key *key, uint64_t from, uint64_t bytes)
{
    struct cache_large_range range = {.from = from, .bytes = bytes};
    bool can_join = command_limits(c)->runs_to_end, is_whole_reply = c->reply->len == c->reply_start;
    cache_get_large_ref(key->value, &range.of);
    if (!c->nested && (!can_join || (is_whole_reply && cache_large_is_streamed(&range.of)))) {
        if (c->run->line == NULL) {
            report_large_read(c->run, key);
        }
        cache_put_large_range(c->reply, &range);
        return true;
    }
    if (!can_join) {
        return command_error(c, "LIMIT",
                             "the value has more than %d bytes: read it by a command of its own, outside of "
                             "transactions and scripts",
                             LIMIT_VALUE_BYTES);
    }
    if (!command_needs_store(c) || !command_reply_fits(c, bytes) || !command_charge(c, bytes / COPY_BYTES_PER_WORK)) {
        return false;
    }
    buf_printf(c->reply, "$%llu\r\n", (unsigned long long)bytes);
    string_read(c, key, from, bytes, buf_reserve(c->reply, bytes + strlen("\r\n")));
    c->reply->len += bytes;
    buf_append_str(c->reply, "\r\n");
    return true;
}

bool string_reply_range(struct command_context *c, const struct key *key, uint64_t from, uint64_t bytes)
{
    if (key->large) {
        return reply_large(c, key, from, bytes);
    }
    resp_bulk(c->reply, slice_of(key->value.ptr + from, bytes));
    return true;
}

enum { BULK_FRAMING_BYTES = sizeof "$4294967295\r\n\r\n" };

bool string_reply(struct command_context *c, const struct key *key)
{
    if (key->type != KEY_STRING) {
        resp_null(c->reply);
        return true;
    }
    /* A transaction goes on after its replies have reached their limit, so GETDEL must not delete a value unseen. */
    if (c->nested && !c->in_script && c->run->env.version >= FEATURE_COMMAND_WORK_LIMIT &&
        !command_reply_fits(c, string_length(key) + BULK_FRAMING_BYTES)) {
        return false;
    }
    return command_charge(c, key->value.len / COPY_BYTES_PER_WORK) && string_reply_range(c, key, 0, string_length(key));
}

/* --- Storing in parts */

/* Checks the memory for giving the key a value of `len` bytes, and charges `work`. */
static bool pay_for_parts(struct command_context *c, const struct key *key, uint64_t len, uint64_t work)
{
    if (!command_needs_store(c)) {
        return false;
    }
    uint64_t growth = string_growth(c, key->name, len);
    return c->prepaid || (command_has_room(c, key->name, growth) && command_charge(c, work));
}

uint64_t string_growth(const struct command_context *c, slice_t name, uint64_t len)
{
    struct cache_item old, item = {.exists = true, .value.len = len};
    struct store_position position;
    cache_sm_read(store_of(c), name, c->now_ms, &old, &position);
    if (!old.large) {
        return cache_sm_growth(store_of(c), name, &item, &position);
    }
    const struct cache_large *l = cache_sm_find_large(store_of(c), old.value);
    uint64_t freed = cache_large_is_shared(l) ? 0 : cache_large_ref_of(l).bytes;
    return len > freed ? len - freed : 0;
}

/* Makes a new large value, which has been paid for, the value of the key. */
static void store_parts(struct command_context *c, struct key *key, const struct cache_large *l)
{
    struct cache_large_ref ref = cache_large_ref_of(l);
    struct cache_item item;
    struct buf value = {0};
    bool was_prepaid = c->prepaid;
    bound_reached(c->run->env.cluster.bounds, BOUND_STRING_BYTES, ref.bytes);
    cache_put_large_ref(&value, &ref);
    key->type = KEY_STRING;
    key->value = buf_slice(&value);
    key->large = c->prepaid = c->run->current.created_larges = true;
    bool stored = key_modified(c, key);
    syn_assert(stored);
    c->prepaid = was_prepaid;
    buf_fini(&value);
    cache_sm_has_room(writer_of(c->run)->keys, database_of(key->name), 1,
                      0); /* The replaced value gives way if memory is short. */
    cache_sm_read(store_of(c), key->name, c->now_ms, &item, &key->position);
    key->value = item.value;
}

bool string_store_split(struct command_context *c, struct key *key)
{
    if (!pay_for_parts(c, key, key->value.len, key->value.len / COPY_BYTES_PER_WORK)) {
        return false;
    }
    struct cache_large *l = cache_sm_create_large(writer_of(c->run)->keys, c->run->env.group, false);
    cache_sm_extend_large(writer_of(c->run)->keys, l, key->value.ptr, key->value.len);
    store_parts(c, key, l);
    return true;
}

/* --- Editing */

bool string_edits_in_place(const struct command_context *c, const struct key *key, uint64_t len)
{
    return (key->large || key->detached != NULL || len > whole_bytes_max(c->run)) && command_limits(c)->runs_to_end;
}

static void edit_detached(const struct command_context *c, struct key *key, uint64_t offset, slice_t bytes)
{
    key->value = cache_sm_edit(writer_of(c->run)->keys, &key->position, offset, bytes);
    report_string_edited(c->run, key);
    key->detached = key->value.ptr;
}

static bool begin_detached_edit(struct command_context *c, struct key *key, uint64_t len, uint64_t written)
{
    struct cache_item item;
    uint64_t growth = len - key->value.len;
    if ((growth > 0 && !command_has_room(c, key->name, growth)) ||
        !command_charge(c, EDIT_WORK + (written + growth) / COPY_BYTES_PER_WORK) || !key_modified(c, key)) {
        return false;
    }
    cache_sm_read(store_of(c), key->name, c->now_ms, &item, &key->position);
    if (growth > 0) {
        edit_detached(c, key, len, SLICE_NONE);
    }
    return true;
}

static bool begin_large_edit(struct command_context *c, struct key *key, uint64_t len, uint64_t written)
{
    struct cache_sm *store = writer_of(c->run)->keys;
    struct cache_large *old = key->large ? cache_sm_editable_large(store, key->value) : NULL;
    bool moves = old != NULL && cache_large_ref_of(old).number & CACHE_LARGE_EDITABLE && !cache_large_is_shared(old);
    uint64_t old_len = string_length(key), copied = written + len - (moves ? old_len : 0);
    if (!pay_for_parts(c, key, len, EDIT_WORK + copied / COPY_BYTES_PER_WORK)) {
        return false;
    }
    struct cache_large *l = cache_sm_create_large(store, c->run->env.group, true);
    if (moves) {
        cache_sm_move_large(store, l, old);
    }
    for (uint64_t at = 0; !moves && at < old_len;) {
        slice_t piece = string_piece(c, key, at, old_len);
        cache_sm_extend_large(store, l, piece.ptr, piece.len);
        at += piece.len;
    }
    cache_sm_extend_large(store, l, NULL, len - old_len);
    store_parts(c, key, l);
    return true;
}

/* Needing the store also makes the client's node drop its cached copy, which it could only update by copying it. */
bool string_begin_edit(struct command_context *c, struct key *key, uint64_t len, uint64_t written)
{
    bool stays_whole = key->detached != NULL && len <= whole_bytes_max(c->run);
    return command_needs_store(c) && !command_lacks_entry(c) &&
           (stays_whole ? begin_detached_edit : begin_large_edit)(c, key, len, written);
}

void string_overwrite(struct command_context *c, struct key *key, uint64_t offset, slice_t bytes)
{
    if (key->large) {
        cache_large_write(cache_sm_editable_large(writer_of(c->run)->keys, key->value), offset, bytes);
    } else {
        edit_detached(c, key, offset, bytes);
    }
}

bool string_may_edit(struct command_context *c, const struct key *key, uint64_t end)
{
    return string_open_bytes(c, key) && command_string_fits(c, end) &&
           (!key->large || string_length(key) <= command_value_limit(c) ||
            command_error(c, "LIMIT",
                          "the value has %llu bytes, and beyond %llu it cannot be changed in place: "
                          "nothing was done, replace it with SET",
                          (unsigned long long)string_length(key), (unsigned long long)command_value_limit(c)));
}

bool string_write_at(struct command_context *c, struct key *key, uint64_t offset, slice_t bytes)
{
    if (!string_may_edit(c, key, offset + bytes.len)) {
        return false;
    }
    size_t old_len = string_length(key), len = offset + bytes.len > old_len ? offset + bytes.len : old_len;
    if (string_edits_in_place(c, key, len)) {
        bool begun = string_begin_edit(c, key, len, bytes.len);
        if (begun) {
            string_overwrite(c, key, offset, bytes);
        }
        return begun;
    }
    if (!command_can_afford(c, len / COPY_BYTES_PER_WORK)) {
        return false;
    }
    struct buf value = {0};
    buf_reserve(&value, len + 1);
    buf_append_slice(&value, key->value);
    memset(value.ptr + old_len, 0, len - old_len);
    if (bytes.len > 0) {
        memcpy(value.ptr + offset, bytes.ptr, bytes.len);
    }
    key->type = KEY_STRING;
    key->value = slice_of(value.ptr, len);
    bool stored = key_modified(c, key);
    buf_fini(&value);
    return stored;
}

bool string_bit_offset_fits(const struct command_context *c, uint64_t offset)
{
    return offset / 8 < command_limits(c)->string_bytes;
}
