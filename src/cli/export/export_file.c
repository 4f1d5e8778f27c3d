/* Exports the keys of a cluster to an RDB file.
 *
 * The first pass writes each key, and remembers a fingerprint of it. The second pass begins when all databases have
 * been written, and reads every key again. If nothing differs, the file has the state between the two passes. */
#include "cli/export/export.h"

#include "cli/cli.h"
#include "cli/export/rdb_file.h"
#include "communication/resp.h"
#include "utils/array.h"
#include "utils/hash.h"
#include "utils/list.h"
#include "utils/map.h"

#include <inttypes.h>
#include <math.h>

/* A key that changes while it is being read is read up to this many times. */
enum { ATTEMPTS = 20 };

/* Hash fields with a TTL have a digest of their own, which is compared only until the first of them expires. */
struct fingerprint {
    uint64_t digest, timed_digest;
    struct expiry expiry, first_field_expiry;
};

/* A key in the file. It is identified by two hashes of its database and name. */
struct written_key {
    struct map_node by_name;
    struct written_key *next; /* in the file */
    uint64_t second_hash;
    struct fingerprint fingerprint;
    bool seen_again;
};

/* One attempt at reading a key. */
struct reading {
    struct fingerprint fingerprint;
    uint64_t position;
    struct file_value value;
    /* The hashes of the members. A scan can repeat one if its key is replaced, and Redis would refuse that file. */
    uint64_t *members;
    uint32_t n_members, cap_members;
    bool is_torn;
};

struct file_export {
    struct import *im;
    struct rdb_file file;
    struct map written;
    struct written_key *first, **end;
    /* The second pass usually meets the keys in the order of the first, so it tries this one before the map. */
    struct written_key *expected;
    bool verifying;
    /* The keys of the current page, and an attempt for each. */
    struct import_key **keys;
    struct reading *readings;
    /* A reader that has ended with one record. It stands for each string whose value came with its name. */
    struct key_reader string;
};

/* --- The keys that have been written */

static uint64_t name_hash(const struct file_export *e, slice_t name, uint64_t which)
{
    return hash_bytes(hash_u64(e->im->seed + which * DATABASES + e->im->report.database), name);
}

static bool has_second_hash(const struct map_node *node, const void *hash)
{
    return CONTAINER_OF(node, struct written_key, by_name)->second_hash == *(const uint64_t *)hash;
}

static struct written_key *find_written(struct file_export *e, uint64_t hash, uint64_t second_hash)
{
    if (e->expected != NULL && e->expected->by_name.hash == hash && e->expected->second_hash == second_hash) {
        return e->expected;
    }
    struct map_node *node = map_find(&e->written, hash, &second_hash, has_second_hash);
    return node != NULL ? CONTAINER_OF(node, struct written_key, by_name) : NULL;
}

static void add_to_fingerprint(const struct import *im, struct reading *k, enum value_type type,
                               const struct record *record)
{
    struct fingerprint *f = &k->fingerprint;
    uint64_t expires_ms = record->expiry.latest_ms;
    *(expires_ms != 0 ? &f->timed_digest : &f->digest) +=
        import_hash_record(im->seed + type, type, record, k->position++);
    if (expires_ms != 0 && (f->first_field_expiry.latest_ms == 0 || expires_ms < f->first_field_expiry.latest_ms)) {
        f->first_field_expiry = record->expiry;
    }
}

/* --- Writing */

static uint64_t unix_expiry(const struct import *im, struct expiry expiry)
{
    return expiry.latest_ms != 0 ? expiry.latest_ms + (uint64_t)im->source_epoch_ms : 0;
}

static bool encode_element(const struct import *im, struct reading *k, const struct record *record)
{
    struct rdb_value *v = &k->value.rdb;
    struct rdb_element element = {record->name, record->value, .expires_ms = unix_expiry(im, record->expiry)};
    if (v->type == RDB_ZSET) {
        element.score = import_parse_score(record->value);
    }
    if (v->type != RDB_STRING && v->type != RDB_LIST) {
        *array_push(k->members, k->n_members, k->cap_members) = hash_bytes(im->seed, record->name);
    }
    if (!isnan(element.score)) {
        rdb_add_element(v, &element);
    }
    return !isnan(element.score);
}

static bool encode_entry(struct rdb_value *v, const struct record *record)
{
    struct reader in = reader_of(record->value);
    struct resp_value fields, string;
    if (!resp_next(&in, &fields) || fields.type != RT_ARRAY || fields.count == 0 || fields.count % 2 != 0) {
        return false;
    }
    slice_t *strings = xcalloc(fields.count, sizeof *strings);
    for (uint32_t i = 0; i < fields.count && resp_next(&in, &string); i++) {
        strings[i] = string.str;
    }
    rdb_add_entry(v, &(struct rdb_stream_entry){record->id, strings, fields.count});
    free(strings);
    return true;
}

/* Returns false if the record does not fit the earlier ones, or is malformed. */
static bool encode_record(const struct import *im, struct reading *k, const struct record *record)
{
    struct rdb_value *v = &k->value.rdb;
    int64_t used_ms = (int64_t)(im->source.sent_ms + (uint64_t)im->source_epoch_ms - record->idle_ms);
    switch (record->kind) {
    case RECORD_GROUP:
        rdb_add_group(v, &(struct rdb_stream_group){record->group, record->id, .entries_read = record->entries_read});
        return true;
    case RECORD_CONSUMER:
        rdb_add_consumer(v, &(struct rdb_stream_consumer){.name = record->name, .seen_ms = used_ms});
        return true;
    case RECORD_PENDING:
        return rdb_add_pending(v, record->name, &(struct rdb_stream_pending){record->id, used_ms, record->deliveries});
    case RECORD_ENTRY:
        return encode_entry(v, record);
    default:
        return encode_element(im, k, record);
    }
}

static bool repeats_a_member(struct reading *k)
{
    bool repeats = false;
    if (k->n_members > 1) {
        qsort(k->members, k->n_members, sizeof *k->members, import_compare_hashes);
    }
    for (uint32_t i = 1; i < k->n_members && !repeats; i++) {
        repeats = k->members[i - 1] == k->members[i];
    }
    return repeats;
}

static void write_key(struct file_export *e, struct reading *k, const struct key_reader *r)
{
    struct import *im = e->im;
    uint64_t hash = name_hash(e, r->key, 0), second_hash = name_hash(e, r->key, 1);
    if (find_written(e, hash, second_hash) != NULL) {
        return; /* SCAN may return a name twice. */
    }
    if (r->type == VALUE_STREAM) {
        rdb_set_stream_info(&k->value.rdb, &(struct rdb_stream_info){.last_id = r->stream.last_id,
                                                                     .max_deleted_id = r->stream.max_deleted_id,
                                                                     .entries_added = r->stream.entries_added});
    }
    rdb_file_put(&e->file, im->report.database, r->key, unix_expiry(im, r->expiry), &k->value);
    struct written_key *written = xmalloc(sizeof *written);
    *written = (struct written_key){.second_hash = second_hash, .fingerprint = k->fingerprint};
    map_insert(&e->written, &written->by_name, hash);
    *e->end = written;
    e->end = &written->next;
    import_report_key(&im->report, OUTCOME_COPIED, r->key, "");
}

/* --- Verifying */

static bool is_unchanged(const struct import *im, const struct fingerprint *then, const struct fingerprint *now)
{
    return then->digest == now->digest && import_expiries_agree(im, then->expiry, now->expiry) &&
           (then->timed_digest == now->timed_digest || import_expires_soon(im, then->first_field_expiry));
}

static void verify_key(struct file_export *e, const struct reading *k, slice_t name)
{
    struct written_key *written = find_written(e, name_hash(e, name, 0), name_hash(e, name, 1));
    if (written == NULL) {
        import_report_key(&e->im->report, OUTCOME_DIFFERS, name, "it was created during the export");
    } else if (!written->seen_again) {
        written->seen_again = true;
        e->expected = written->next;
        bool same = is_unchanged(e->im, &written->fingerprint, &k->fingerprint);
        import_report_key(&e->im->report, same ? OUTCOME_VERIFIED : OUTCOME_DIFFERS, name,
                          "it was changed during the export");
    }
}

/* Frees the written keys. Returns how many of them have disappeared without expiring. */
static uint64_t take_deleted_keys(struct file_export *e)
{
    uint64_t deleted = 0;
    for (struct written_key *key = e->first, *next; key != NULL; key = next) {
        next = key->next;
        const struct fingerprint *f = &key->fingerprint;
        deleted += !key->seen_again && !import_expires_soon(e->im, f->expiry) &&
                   !(f->digest == 0 && import_expires_soon(e->im, f->first_field_expiry));
        free(key);
    }
    map_fini(&e->written);
    return deleted;
}

/* --- The passes */

static void reading_fini(struct reading *k)
{
    file_value_fini(&k->value);
    free(k->members);
    k->members = NULL;
}

/* Handles a reader that has ended. Returns false if the key must be read again. */
static bool finish_reading(struct file_export *e, struct reading *k, const struct key_reader *r)
{
    if (r->status == READ_FAILED) {
        import_report_key(&e->im->report, OUTCOME_FAILED, r->key, r->reason);
    } else if (r->status == READ_CHANGED || k->is_torn || repeats_a_member(k)) {
        return false;
    } else if (r->type != VALUE_NONE) {
        k->fingerprint.expiry = r->expiry;
        if (r->type == VALUE_STREAM) {
            k->fingerprint.digest += hash_bytes(r->stream.entries_added, ENTRY_ID(r->stream.last_id));
        }
        if (e->verifying) {
            verify_key(e, k, r->key);
        } else {
            write_key(e, k, r);
        }
    }
    return true;
}

static void add_records(const struct file_export *e, struct reading *k, const struct key_reader *r)
{
    static const enum rdb_type TYPES[VALUE_TYPES] = {
        [VALUE_STRING] = RDB_STRING, [VALUE_LIST] = RDB_LIST, [VALUE_SET] = RDB_SET,
        [VALUE_HASH] = RDB_HASH,     [VALUE_ZSET] = RDB_ZSET, [VALUE_STREAM] = RDB_STREAM};
    k->value.rdb.type = TYPES[r->type];
    for (uint32_t i = 0; i < r->n_records && r->type != VALUE_NONE; i++) {
        add_to_fingerprint(e->im, k, r->type, &r->records[i]);
        k->is_torn |= !e->verifying && !encode_record(e->im, k, &r->records[i]);
    }
}

static void take_string(void *arg, slice_t name, slice_t value, struct expiry expiry)
{
    struct file_export *e = arg;
    struct reading k = {0};
    e->string.key = name;
    e->string.expiry = expiry;
    e->string.records[0].name = value;
    add_records(e, &k, &e->string);
    finish_reading(e, &k, &e->string);
    reading_fini(&k);
}

static void take_records(void *arg, uint32_t index, struct key_reader *r)
{
    struct file_export *e = arg;
    struct reading *k = &e->readings[index];
    add_records(e, k, r);
    if (r->status == READ_RUNNING) {
        rdb_file_spill(&e->file, &k->value);
    } else {
        e->keys[index]->state = finish_reading(e, k, r) ? STATE_COPIED : STATE_UNKNOWN;
        reading_fini(k);
    }
}

static void handle_page(void *arg, struct import_key **keys, uint32_t n)
{
    struct file_export *e = arg;
    for (int attempt = 0; attempt < ATTEMPTS && n > 0; attempt++) {
        struct key_reader *readers = xcalloc(n, sizeof *readers);
        e->keys = keys;
        e->readings = xcalloc(n, sizeof *e->readings);
        import_read_source(e->im, keys, readers, n, take_records, e);
        uint32_t left = 0;
        for (uint32_t i = 0; i < n; i++) {
            reading_fini(&e->readings[i]);
            if (keys[i]->state == STATE_UNKNOWN && !import_stopped(&e->im->report)) {
                keys[left++] = keys[i];
            }
        }
        n = left;
        free(e->readings);
        free(readers);
    }
    for (uint32_t i = 0; i < n; i++) {
        import_report_key(&e->im->report, e->verifying ? OUTCOME_DIFFERS : OUTCOME_FAILED, keys[i]->name,
                          "it keeps changing while it is being read");
    }
}

static void run_pass(struct file_export *e, const char *activity)
{
    struct import *im = e->im;
    uint32_t empty = import_keyless_databases(im, &im->source);
    for (uint32_t database = 0; database < DATABASES; database++) {
        if (!(empty >> database & 1) && import_select_source(im, database)) {
            import_pass_begin(&im->report, activity, 0);
            import_scan_strings(&im->source, &im->report.cli->opt.match, take_string, handle_page, e);
            import_pass_end(&im->report);
        }
    }
    if (im->report.counts[OUTCOME_FAILED] > 0) {
        import_stop(&im->report, CLI_FAILED, "no file was written, because it would lack some keys");
    }
}

void export_file(struct import *im, const char *path)
{
    struct record value = {0};
    struct file_export e = {.im = im,
                            .string = {.status = READ_DONE, .type = VALUE_STRING, .records = &value, .n_records = 1}};
    struct import_report *report = &im->report;
    e.end = &e.first;
    map_init(&e.written);
    rdb_file_open(&e.file, report, path);
    run_pass(&e, "writing");
    e.verifying = true;
    run_pass(&e, "verifying");
    uint64_t deleted = take_deleted_keys(&e);
    rdb_file_close(&e.file);
    if (!import_stopped(report) && deleted > 0) {
        report->counts[OUTCOME_DIFFERS] += deleted;
        import_say(report, "%" PRIu64 " of the file's keys were deleted during the export", deleted);
    }
    if (!import_stopped(report) && !report->cli->opt.quiet) {
        import_say(report, "wrote %s, %" PRIu64 " bytes%s, for Redis %s or later", e.file.output.name,
                   (uint64_t)e.file.size, e.file.is_compressed ? " before compression" : "",
                   rdb_oldest_redis(e.file.version));
    }
}
