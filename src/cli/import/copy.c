/* Copies keys from the source to the target, so that readers of the target see the old value or the whole new one.
 *
 * A short string is one SET, and a small collection is one transaction. Any other value is built under a
 * staging key, which is renamed when every write has succeeded. If the outcome of a write is unknown, the key starts
 * over under a new staging name. No command is ever repeated on the same value, so no list item is added twice.
 *
 * With --follow, the commands that make a value visible go through the batch instead of a transaction of their own,
 * because an abandoned one that arrived late would undo the commands of the replication stream. */
#include "cli/import/import.h"

#include "cli/cli.h"
#include "cli/import/follow/write_batch.h"
#include "cli/import/follow/held_ttls.h"
#include "communication/resp.h"
#include "communication/resp_values.h"
#include "utils/array.h"
#include "utils/hash.h"

#include <inttypes.h>

enum {
    PIPELINE_BYTES = 512 * 1024,
    COMMAND_ELEMENTS = 500,
    COMMAND_BYTES = 256 * 1024,
    TRANSACTION_ELEMENTS = 2000,
    TRANSACTION_BYTES = 512 * 1024,
    /* A staging key that an interrupted import leaves behind expires after this time. */
    STAGING_TTL_MS = 60 * 60 * 1000,
    /* The commands for a stream's consumer groups wait in memory until its entries are written. */
    GROUP_COMMANDS_BYTES = 1024 * 1024 * 1024,
    ATTEMPTS_MIN = 5,
};

/* The result of an attempt at copying a key, as far as it is known. */
enum copy_status {
    COPY_OK,
    COPY_GONE,
    COPY_NAME_TAKEN,
    COPY_ALONE, /* it is a long string, which needs the connection for itself */
    COPY_INTERRUPTED,
    COPY_CHANGED,
    COPY_FAILED,
};

struct id_list {
    struct rdb_stream_id *ids;
    uint32_t n, cap;
};

/* One attempt at copying one key. */
struct copy {
    struct import *im;
    struct import_key *key;
    enum copy_status status;
    bool alone;
    /* True once the commands that make the new value visible are being queued, and once the target has answered one. */
    bool publishing, complete;
    /* The staging key's name, which is empty if there is none. */
    char staging[96];
    bool staging_exists;
    bool is_stream;
    /* True while a part of a long string's SET has been sent. */
    bool mid_command;
    struct expiry expiry;

    /* XCLAIM can make an entry pending only while it exists. For a pending entry that has been deleted, the copy
     * therefore adds a placeholder, claims it, and deletes it again. */
    struct buf group_commands;
    struct id_list pending, placeholders;
    uint32_t next_pending;
    bool has_entries;
    struct rdb_stream_id first_entry;
};

static void give_up(struct copy *c, enum copy_status status, const char *reason)
{
    if (c->status == COPY_OK) {
        c->status = status;
        snprintf(c->key->reason, sizeof c->key->reason, "%s", reason);
    }
}

/* --- Sending */

/* Returns the reply if it is an error, or the first error among the results of EXEC, or an empty slice. */
static slice_t find_error(slice_t reply)
{
    struct reader in = reader_of(reply);
    struct resp_value v;
    for (const uint8_t *start = in.p; resp_next(&in, &v); start = in.p) {
        if (v.type == RT_ERROR) {
            return slice_of(start, (size_t)(in.p - start));
        }
    }
    return SLICE_NONE;
}

static void check_write(void *owner, slice_t reply)
{
    struct copy *c = owner;
    char reason[IMPORT_REASON_BYTES];
    slice_t error = find_error(reply), word = resp_error_word(error);
    if (error.len == 0) {
        return;
    }
    import_describe_error(&c->im->target, error, reason);
    if (slice_ieq(word, "OOM") || slice_ieq(word, "FULL") || strstr(reason, "discarded because of: OOM ") != NULL) {
        memcpy(c->im->target_full, reason, sizeof reason);
    }
    bool lost_staging = c->im->batch == NULL && slice_eq(error, SLICE_LIT("-ERR no such key\r\n"));
    give_up(c, lost_staging ? COPY_CHANGED : resp_worth_retrying(error) ? COPY_INTERRUPTED : COPY_FAILED, reason);
}

static void check_visible_write(void *owner, slice_t reply)
{
    struct copy *c = owner;
    check_write(c, reply);
    c->complete = true;
}

/* Checks the reply of SET NX, or of an EXEC whose last command deletes a staging key that RENAMENX has refused. */
static void check_new_key(void *owner, slice_t reply)
{
    struct resp_value v = {0};
    for (struct reader in = reader_of(reply); reader_left(&in) > 0 && resp_next(&in, &v);) {
    }
    slice_t error = resp_error_word(find_error(reply)); /* XLEN fails if the existing key is no stream. */
    if ((error.len == 0 || slice_ieq(error, "WRONGTYPE")) && (v.type == RT_NULL || (v.type == RT_INT && v.num == 1))) {
        give_up(owner, COPY_NAME_TAKEN, "a client has just created it");
    }
    check_visible_write(owner, reply);
}

/* Checks the reply of a PEXPIRE or PTTL on a staging key, which must exist and have a TTL. */
static void check_staging(void *owner, slice_t reply)
{
    check_write(owner, reply);
    if (resp_first_value(reply).type == RT_INT && resp_first_value(reply).num <= 0) {
        give_up(owner, COPY_CHANGED, "its staging key was deleted or evicted from the target");
    }
}

static bool flush(struct import *im)
{
    uint64_t began_ms = now_ms();
    bool answered = import_send(&im->target, 0);
    if (answered && now_ms() - began_ms > im->slowest_write_ms) {
        im->slowest_write_ms = now_ms() - began_ms;
    }
    return (im->held == NULL || held_ttls_commit(im->held)) && answered;
}

/* This must not be called inside a transaction, whose commands have to go over one connection. */
static void flush_if_full(struct import *im)
{
    if (im->target.commands.len >= PIPELINE_BYTES || (im->batch != NULL && write_batch_is_full(im->batch, 1))) {
        flush(im);
    }
}

static void put(struct copy *c, const slice_t *argv, uint32_t argc)
{
    struct import *im = c->im;
    import_handler handler = !c->publishing ? check_write : im->keeps_existing ? check_new_key : check_visible_write;
    if (c->publishing && im->batch != NULL) {
        lane_add_handled(write_batch_lane(im->batch, im->target.client.login.database, c->key->name), handler, c, argv,
                         argc);
    } else {
        import_queue(&im->target, handler, c, argv, argc);
    }
}

/* Begins or ends the transaction that makes the new value visible. `command` is MULTI or EXEC. */
static void put_boundary(struct copy *c, slice_t command)
{
    c->publishing = true;
    if (c->im->batch == NULL) {
        put(c, ARGS(command));
    }
}

/* Returns the TTL to write for the key or for one of its fields. One that was read from the target is already held. */
static uint64_t ttl_ms(struct copy *c, struct expiry expiry, bool of_field)
{
    struct import *im = c->im;
    if (im->held == NULL || c->key->origin != NULL) {
        return import_remaining_ms(expiry.latest_ms);
    }
    uint32_t database = im->target.client.login.database;
    return (of_field ? held_ttls_set_field : held_ttls_set)(im->held, database, c->key->name, expiry.latest_ms);
}

/* --- Staging keys */

/* The name has the slot of the key, so that RENAME also works in a sharded cluster. */
static slice_t staging_key(struct copy *c)
{
    if (c->staging[0] == '\0') {
        snprintf(c->staging, sizeof c->staging, STAGING_PREFIX "{%" PRIu32 "}%" PRIx64,
                 import_slot_tag(c->im, hash_slot(c->key->name)), hash_u64(c->im->seed + c->im->staging_keys++));
    }
    return slice_str(c->staging);
}

/* Sets or renews the staging key's TTL. If another import has deleted the key, later writes have created a part of it
 * again, without a TTL. So this must follow the very first write, and the last. */
static void keep_staging(struct copy *c)
{
    if (c->staging_exists) {
        import_queue(&c->im->target, check_staging, c, ARGS(WORD("PTTL"), staging_key(c)));
    }
    import_queue(&c->im->target, check_staging, c, ARGS(WORD("PEXPIRE"), staging_key(c), NUMBER(STAGING_TTL_MS)));
    c->staging_exists = true;
}

static void keep_new_staging(struct copy *c)
{
    if (!c->staging_exists && !c->publishing) {
        keep_staging(c);
    }
}

/* Where the target stores streams apart from other keys, XLEN tells the transaction that a name means a stream. */
static void mark_if_stream(struct copy *c, slice_t name)
{
    if (c->is_stream) {
        put(c, ARGS(WORD("XLEN"), name));
    }
}

/* These must be the last commands of their transaction. */
static void rename_staging(struct copy *c)
{
    put(c, ARGS(slice_str(c->im->keeps_existing ? "RENAMENX" : "RENAME"), staging_key(c), c->key->name));
    mark_if_stream(c, c->key->name);
    if (c->im->keeps_existing) {
        put(c, ARGS(WORD("DEL"), staging_key(c)));
    }
}

static void commit_staging(struct copy *c)
{
    put_boundary(c, WORD("MULTI"));
    mark_if_stream(c, staging_key(c));
    if (c->expiry.latest_ms != 0) {
        put(c, ARGS(WORD("PEXPIRE"), staging_key(c), NUMBER(ttl_ms(c, c->expiry, false))));
    } else {
        put(c, ARGS(WORD("PERSIST"), staging_key(c)));
    }
    rename_staging(c);
    put_boundary(c, WORD("EXEC"));
}

/* --- Strings */

static void write_string(struct copy *c, const struct key_reader *r)
{
    slice_t value = r->records[0].name;
    c->key->is_hyperloglog = value.len >= 16 && memcmp(value.ptr, "HYLL", 4) == 0;
    c->publishing = true;
    char ttl[IMPORT_WORD_BYTES];
    slice_t argv[6] = {WORD("SET"), c->key->name, value, WORD("NX")};
    uint32_t argc = c->im->keeps_existing ? 4 : 3;
    if (r->expiry.latest_ms != 0) {
        argv[argc++] = WORD("PX");
        argv[argc++] = import_number(ttl, ttl_ms(c, r->expiry, false));
    }
    put(c, argv, argc);
}

/* Sends the next piece of a long string. APPEND cannot build the longest strings, so all pieces form one SET. It
 * goes to a staging key, because the command's arguments are counted before the TTL is known. */
static void write_string_piece(struct copy *c, const struct key_reader *r)
{
    struct import_server *target = &c->im->target;
    if (!c->mid_command) {
        resp_array(&target->commands, 5);
        resp_bulk_str(&target->commands, "SET");
        resp_bulk(&target->commands, staging_key(c));
        buf_printf(&target->commands, "$%" PRIu64 "\r\n", r->length);
    }
    buf_append_slice(&target->commands, r->records[0].name);
    c->mid_command = r->status == READ_RUNNING;
    if (!c->mid_command) {
        buf_append_str(&target->commands, "\r\n");
        resp_bulk_str(&target->commands, "PX");
        resp_bulk_u64(&target->commands, STAGING_TTL_MS);
        import_expect(target, check_write, c);
        c->staging_exists = true;
    }
    /* After a failure no further piece may follow, because a new connection would read it as commands. */
    if (!flush(c->im)) {
        give_up(c, COPY_INTERRUPTED, "the connection to the target was lost");
    }
}

/* --- Lists, sets, hashes and sorted sets */

static void write_elements(struct copy *c, slice_t key, const struct key_reader *r)
{
    static const char *const COMMANDS[VALUE_TYPES] = {
        [VALUE_LIST] = "RPUSH", [VALUE_SET] = "SADD", [VALUE_HASH] = "HSET", [VALUE_ZSET] = "ZADD"};
    slice_t argv[2 + 2 * COMMAND_ELEMENTS];
    argv[0] = slice_str(COMMANDS[r->type]);
    argv[1] = key;
    for (uint32_t i = 0; i < r->n_records;) {
        uint32_t argc = 2;
        size_t bytes = 0;
        for (uint32_t n = 0; i < r->n_records && n < COMMAND_ELEMENTS; i++, n++) {
            const struct record *e = &r->records[i];
            bytes += e->name.len + e->value.len;
            if (n > 0 && bytes > COMMAND_BYTES) {
                break;
            }
            argv[argc++] = r->type == VALUE_ZSET ? e->value : e->name;
            if (r->type == VALUE_ZSET || r->type == VALUE_HASH) {
                argv[argc++] = r->type == VALUE_ZSET ? e->name : e->value;
            }
        }
        put(c, argv, argc);
        keep_new_staging(c);
    }
    for (uint32_t i = 0; i < r->n_records; i++) {
        const struct record *e = &r->records[i];
        if (e->expiry.latest_ms != 0) {
            put(c, ARGS(WORD("HPEXPIRE"), key, NUMBER(ttl_ms(c, e->expiry, true)), WORD("FIELDS"), WORD("1"), e->name));
        }
    }
}

static bool fits_transaction(const struct key_reader *r)
{
    size_t bytes = 0;
    for (uint32_t i = 0; i < r->n_records; i++) {
        const struct record *e = &r->records[i];
        bytes += e->name.len + e->value.len + (e->expiry.latest_ms != 0 ? r->key.len + e->name.len : 0);
    }
    return r->n_records <= TRANSACTION_ELEMENTS && bytes <= TRANSACTION_BYTES;
}

static void write_collection(struct copy *c, const struct key_reader *r)
{
    if (r->status == READ_DONE && !c->staging_exists && fits_transaction(r)) {
        put_boundary(c, WORD("MULTI"));
        slice_t name = c->im->keeps_existing ? staging_key(c) : c->key->name;
        put(c, ARGS(WORD("DEL"), name));
        write_elements(c, name, r);
        if (r->expiry.latest_ms != 0) {
            put(c, ARGS(WORD("PEXPIRE"), name, NUMBER(ttl_ms(c, r->expiry, false))));
        }
        if (c->im->keeps_existing) {
            rename_staging(c);
        }
        put_boundary(c, WORD("EXEC"));
        return;
    }
    write_elements(c, staging_key(c), r);
    keep_staging(c);
}

/* --- Streams */

static void defer(struct copy *c, const slice_t *argv, uint32_t argc)
{
    struct buf command = {0};
    resp_command(&command, argv, argc);
    buf_put_bytes(&c->group_commands, buf_slice(&command));
    buf_fini(&command);
    if (c->group_commands.len > GROUP_COMMANDS_BYTES) {
        give_up(c, COPY_FAILED, "its consumer groups have too many pending entries");
    }
}

static void defer_group_record(struct copy *c, const struct record *e)
{
    slice_t key = staging_key(c);
    if (e->kind == RECORD_GROUP && e->entries_read >= 0 && !c->im->target_lacks_counters) {
        defer(c, ARGS(WORD("XGROUP"), WORD("CREATE"), key, e->group, ENTRY_ID(e->id), WORD("ENTRIESREAD"),
                      NUMBER((uint64_t)e->entries_read)));
    } else if (e->kind == RECORD_GROUP) {
        defer(c, ARGS(WORD("XGROUP"), WORD("CREATE"), key, e->group, ENTRY_ID(e->id)));
    } else if (e->kind == RECORD_CONSUMER) {
        defer(c, ARGS(WORD("XGROUP"), WORD("CREATECONSUMER"), key, e->group, e->name));
    } else {
        *array_push(c->pending.ids, c->pending.n, c->pending.cap) = e->id;
        defer(c, ARGS(WORD("XCLAIM"), key, e->group, e->name, WORD("0"), ENTRY_ID(e->id), WORD("IDLE"),
                      NUMBER(e->idle_ms), WORD("RETRYCOUNT"), NUMBER(e->deliveries), WORD("FORCE"), WORD("JUSTID")));
    }
}

static int compare_ids(const void *a, const void *b)
{
    return rdb_stream_id_compare(*(const struct rdb_stream_id *)a, *(const struct rdb_stream_id *)b);
}

/* Adds placeholders for the pending IDs that come before the entry `next`, or for all that remain if it is NULL. */
static void add_placeholders(struct copy *c, const struct rdb_stream_id *next)
{
    if (!c->has_entries && c->pending.n > 1) {
        qsort(c->pending.ids, c->pending.n, sizeof *c->pending.ids, compare_ids);
    }
    for (; c->next_pending < c->pending.n && c->status == COPY_OK; c->next_pending++) {
        struct rdb_stream_id id = c->pending.ids[c->next_pending];
        int order = next != NULL ? rdb_stream_id_compare(id, *next) : -1;
        if (order > 0) {
            break;
        }
        if (order < 0 &&
            (c->next_pending == 0 || rdb_stream_id_compare(id, c->pending.ids[c->next_pending - 1]) != 0)) {
            *array_push(c->placeholders.ids, c->placeholders.n, c->placeholders.cap) = id;
            put(c, ARGS(WORD("XADD"), staging_key(c), ENTRY_ID(id), WORD("deleted"), WORD("1")));
            keep_new_staging(c);
            flush_if_full(c->im);
        }
    }
}

static void write_entry(struct copy *c, const struct record *e)
{
    struct import_server *target = &c->im->target;
    struct reader fields = reader_of(e->value);
    struct resp_value head;
    add_placeholders(c, &e->id);
    c->first_entry = c->has_entries ? c->first_entry : e->id;
    c->has_entries = true;
    resp_next(&fields, &head);
    resp_array(&target->commands, 3 + head.count);
    resp_bulk_str(&target->commands, "XADD");
    resp_bulk(&target->commands, staging_key(c));
    resp_bulk(&target->commands, ENTRY_ID(e->id));
    buf_append(&target->commands, fields.p, reader_left(&fields));
    import_expect(target, check_write, c);
}

/* Placeholders before the first entry are trimmed, because XDEL would set the stream's max-deleted-entry-id. */
static void remove_placeholders(struct copy *c)
{
    if (c->placeholders.n > 0 && c->has_entries) {
        put(c, ARGS(WORD("XTRIM"), staging_key(c), WORD("MINID"), ENTRY_ID(c->first_entry)));
    } else if (c->placeholders.n > 0) {
        put(c, ARGS(WORD("XTRIM"), staging_key(c), WORD("MAXLEN"), WORD("0")));
    }
    for (uint32_t i = 0; c->has_entries && i < c->placeholders.n && c->status == COPY_OK; i++) {
        if (rdb_stream_id_compare(c->placeholders.ids[i], c->first_entry) > 0) {
            put(c, ARGS(WORD("XDEL"), staging_key(c), ENTRY_ID(c->placeholders.ids[i])));
            flush_if_full(c->im);
        }
    }
}

static void finish_stream(struct copy *c, const struct stream_header *header)
{
    struct import_server *target = &c->im->target;
    slice_t key = staging_key(c);
    add_placeholders(c, NULL);
    if (!c->has_entries) {
        /* Only MKSTREAM creates a stream without using up an ID. */
        put(c, ARGS(WORD("XGROUP"), WORD("CREATE"), key, WORD("import"), WORD("0"), WORD("MKSTREAM")));
        put(c, ARGS(WORD("XGROUP"), WORD("DESTROY"), key, WORD("import")));
    }
    for (struct reader in = reader_of(buf_slice(&c->group_commands)); reader_left(&in) > 0 && c->status == COPY_OK;) {
        buf_append_slice(&target->commands, reader_bytes(&in));
        import_expect(target, check_write, c);
        flush_if_full(c->im);
    }
    buf_fini(&c->group_commands);
    remove_placeholders(c);
    if (!c->im->target_lacks_counters && header->has_counters) {
        /* MAXDELETEDID must not exceed the ID in the same command, but it may exceed the stream's last ID. */
        bool was_lowered = rdb_stream_id_compare(header->last_id, header->max_deleted_id) < 0;
        put(c, ARGS(WORD("XSETID"), key, ENTRY_ID(was_lowered ? header->max_deleted_id : header->last_id),
                    WORD("ENTRIESADDED"), NUMBER(header->entries_added), WORD("MAXDELETEDID"),
                    ENTRY_ID(header->max_deleted_id)));
    }
    put(c, ARGS(WORD("XSETID"), key, ENTRY_ID(header->last_id)));
}

static void write_stream(struct copy *c, const struct key_reader *r)
{
    c->is_stream = true;
    for (uint32_t i = 0; i < r->n_records && c->status == COPY_OK; i++) {
        if (r->records[i].kind == RECORD_ENTRY) {
            write_entry(c, &r->records[i]);
            keep_new_staging(c);
        } else {
            defer_group_record(c, &r->records[i]);
        }
    }
    if (r->status == READ_DONE && c->status == COPY_OK) {
        finish_stream(c, &r->stream);
    }
    if (c->has_entries || r->status == READ_DONE) {
        keep_staging(c);
    }
}

/* --- Attempts */

static size_t longest_element(const struct record *e)
{
    size_t longest = e->name.len;
    if (e->kind != RECORD_ENTRY) {
        return e->value.len > longest ? e->value.len : longest;
    }
    struct resp_value v;
    for (struct reader in = reader_of(e->value); resp_next(&in, &v);) {
        longest = v.str.len > longest ? v.str.len : longest;
    }
    return longest;
}

static void check_sizes(struct copy *c, const struct key_reader *r)
{
    char reason[IMPORT_REASON_BYTES];
    bool is_string = r->type == VALUE_STRING;
    uint64_t longest = is_string ? r->length : 0,
             limit = is_string || c->im->report.exports ? LIMIT_LARGE_BYTES : LIMIT_ELEMENT_BYTES;
    for (uint32_t i = 0; !is_string && i < r->n_records && longest <= limit; i++) {
        longest = longest_element(&r->records[i]);
    }
    if (longest > limit) {
        snprintf(reason, sizeof reason, "%s has %" PRIu64 " bytes, and Synaxis allows %" PRIu64,
                 is_string ? "its value" : "one of its elements", longest, limit);
        give_up(c, COPY_FAILED, reason);
    }
}

static void write_records(void *arg, uint32_t index, struct key_reader *r)
{
    struct copy *c = (struct copy *)arg + index;
    bool in_pieces = r->type == VALUE_STRING && r->length > STRING_PIECE_BYTES;
    if (r->status == READ_CHANGED || r->status == READ_FAILED) {
        give_up(c, r->status == READ_CHANGED ? COPY_CHANGED : COPY_FAILED, r->reason);
    } else if (r->type == VALUE_NONE) {
        give_up(c, COPY_GONE, "");
    }
    check_sizes(c, r);
    if (c->im->target_full[0] != '\0') {
        give_up(c, COPY_FAILED, c->im->target_full);
    }
    if (in_pieces && !c->alone) {
        give_up(c, COPY_ALONE, "");
    }
    if (c->status == COPY_OK) {
        c->expiry = r->expiry;
        (in_pieces                 ? write_string_piece
         : r->type == VALUE_STRING ? write_string
         : r->type == VALUE_STREAM ? write_stream
                                   : write_collection)(c, r);
        flush_if_full(c->im);
    }
    if (c->status != COPY_OK) {
        r->status = READ_FAILED;
    }
}

/* Renames the staging keys of the copies that have succeeded, and deletes the others. */
static void settle_staging_keys(struct import *im, struct copy *copies, uint32_t n)
{
    for (uint32_t i = 0; i < n; i++) {
        if (copies[i].status == COPY_OK && copies[i].staging_exists) {
            commit_staging(&copies[i]);
        }
    }
    flush(im);
    for (uint32_t i = 0; i < n; i++) {
        if (copies[i].status != COPY_OK && copies[i].staging[0] != '\0') {
            import_queue(&im->target, import_ignore_reply, NULL, ARGS(WORD("DEL"), staging_key(&copies[i])));
            im->interrupted_copies++;
        }
    }
    import_send_until_answered(&im->target, 0);
}

/* Makes one attempt at each copy, of which only `im`, `key` and `alone` are set. */
static void attempt(struct import *im, struct copy *copies, uint32_t n)
{
    struct key_reader *readers = xcalloc(n, sizeof *readers);
    struct import_key **keys = xcalloc(n, sizeof *keys);
    for (uint32_t i = 0; i < n; i++) {
        keys[i] = copies[i].key;
    }
    import_read_source(im, keys, readers, n, write_records, copies);
    free((void *)keys);
    free(readers);
    if (copies[0].mid_command) {
        resp_client_close(&im->target.client);
    }
    flush(im);
    settle_staging_keys(im, copies, n);
    if (im->target_full[0] != '\0') { /* Stopping any earlier would leave the staging keys behind. */
        import_stop(&im->report, CLI_FAILED, "the target is full (%s). Make room, and %s again", im->target_full,
                    import_verb(&im->report));
    }
    for (uint32_t i = 0; i < n; i++) {
        buf_fini(&copies[i].group_commands);
        free(copies[i].pending.ids);
        free(copies[i].placeholders.ids);
    }
}

void import_copy(struct import *im, struct import_key **keys, uint32_t n)
{
    struct copy *copies = xcalloc(n, sizeof *copies);
    uint64_t began_ms = now_ms(), deadline_ms = UINT64_MAX;
    for (uint32_t i = 0; i < n; i++) {
        copies[i] = (struct copy){.im = im, .key = keys[i]};
    }
    for (uint32_t attempts = 1; n > 0 && !import_stopped(&im->report); attempts++) {
        attempt(im, copies, n);
        for (uint32_t i = 0; i < n; i++) {
            if (copies[i].status == COPY_ALONE) {
                copies[i] = (struct copy){.im = im, .key = copies[i].key, .alone = true};
                attempt(im, &copies[i], 1);
            }
        }
        /* An attempt whose reply was lost may have written the key until now, and its TTL cannot be repaired. */
        if (im->keeps_existing && attempts > 1 && now_ms() - began_ms > im->slowest_write_ms) {
            im->slowest_write_ms = now_ms() - began_ms;
        }
        deadline_ms = attempts == 1 ? now_ms() + import_patience_ms(&im->target) : deadline_ms;
        uint32_t left = 0;
        for (uint32_t i = 0; i < n; i++) {
            enum copy_status status = copies[i].status;
            struct import_key *key = copies[i].key;
            if (import_stopped(&im->report)) {
                key->state = status == COPY_OK && copies[i].complete ? STATE_COPIED : STATE_UNKNOWN;
            } else if (status == COPY_INTERRUPTED && attempts >= ATTEMPTS_MIN && now_ms() >= deadline_ms) {
                import_stop(&im->report, CLI_NO_QUORUM, "writes keep failing (%s). Try again later", key->reason);
            } else if (status == COPY_INTERRUPTED || (status == COPY_CHANGED && attempts < ATTEMPTS_MIN)) {
                copies[left++] = (struct copy){.im = im, .key = key};
            } else if (status == COPY_NAME_TAKEN) {
                key->state = STATE_DIFFERENT;
            } else {
                key->state = status == COPY_OK ? STATE_COPIED : status == COPY_GONE ? STATE_GONE : STATE_FAILED;
            }
        }
        n = left;
    }
    free(copies);
}
