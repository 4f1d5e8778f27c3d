/* Reads the keys of an RDB file in pages (snapshot.h). The checksum is at the end of the file, so a first pass checks
 * all of it before anything is written. */
#include "cli/import/snapshot.h"

#include "cli/cli.h"
#include "cli/import/follow/held_ttls.h"
#include "cli/import/stored_value.h"
#include "rdb/reader.h"
#include "utils/array.h"
#include "utils/hash.h"
#include "utils/settings/units.h"

#include <errno.h>
#include <inttypes.h>
#include <unistd.h>

enum { READ_BYTES = 256 * 1024, PAGE_KEYS = 2000, PAGE_BYTES = 8 * 1024 * 1024 };

static const char NOTHING_IMPORTED[] =
    "Nothing of it was imported; save the file again, or copy from the running server";
static const char HAS_CHANGED[] = "It has changed during the import; import it again";

/* One pass over a file. */
struct pass {
    struct snapshot *snapshot;
    const struct input_file *file;
    struct rdb_reader *reader;
    off_t offset;
    uint8_t bytes[READ_BYTES];
};

struct page {
    struct buf names[PAGE_KEYS];
    struct stored_value values[PAGE_KEYS];
    struct import_key keys[PAGE_KEYS], *list[PAGE_KEYS];
    uint32_t n;
    size_t bytes;
};

static slice_t read_more(void *arg)
{
    struct pass *p = arg;
    struct import *im = p->snapshot->im;
    ssize_t n = pread(p->file->fd, p->bytes, sizeof p->bytes, p->offset);
    if (n < 0) {
        import_stop(&im->report, CLI_FAILED, "cannot read %s: %s", p->file->name, strerror(errno));
        return SLICE_NONE;
    }
    if (im->held != NULL) {
        held_ttls_commit(im->held);
    }
    p->offset += n;
    im->report.bytes += (uint64_t)n;
    import_show_progress(&im->report);
    return slice_of(p->bytes, (size_t)n);
}

static struct pass *begin_pass(struct snapshot *s, const struct input_file *file)
{
    struct pass *p = xcalloc(1, sizeof *p);
    p->snapshot = s;
    p->file = file;
    p->reader = rdb_read_file(read_more, p, INT32_MAX);
    return p;
}

static const struct rdb_item *next_item(struct pass *p)
{
    return p->file->lacks_snapshot || import_stopped(&p->snapshot->im->report) ? NULL : rdb_next(p->reader);
}

static off_t consumed_bytes(const struct pass *p)
{
    return p->offset - (off_t)rdb_reader_rest(p->reader).len;
}

/* In a pipe, `redis-cli --rdb -` cannot remove the mark with which the server ends the transfer. That is not data. */
static bool has_more_data(const struct pass *p)
{
    enum { MARK_BYTES = 40 };
    char rest[MARK_BYTES + 2] = {0};
    ssize_t n = pread(p->file->fd, rest, MARK_BYTES + 1, consumed_bytes(p));
    return n != 0 && (n != MARK_BYTES || strspn(rest, "0123456789abcdef") != MARK_BYTES);
}

/* Frees the pass. If the reader has failed, it stops the import with a message that ends in `advice`. */
static void end_pass(struct pass *p, const char *advice)
{
    struct snapshot *s = p->snapshot;
    enum rdb_status status = rdb_reader_status(p->reader);
    if (status != RDB_DONE && status != RDB_READING) {
        import_stop(&s->im->report, CLI_FAILED, "%s: %s. %s", p->file->name, rdb_reader_error(p->reader), advice);
    } else if (status == RDB_DONE && !p->file->is_append_only && has_more_data(p)) {
        import_stop(&s->im->report, CLI_FAILED, "%s: more data follows the snapshot, as in an append-only file. %s",
                    p->file->name, advice);
    }
    rdb_reader_free(p->reader);
    free(p);
}

bool snapshot_find_commands(struct snapshot *s, struct input_file *file)
{
    struct pass *p = begin_pass(s, file);
    bool is_base = false;
    for (const struct rdb_item *item;
         (item = next_item(p)) != NULL && (item->kind == RDB_AUX || file->is_append_only);) {
        if (item->kind == RDB_AUX && slice_eq(item->aux.value, WORD("1"))) {
            is_base |= slice_ieq(item->aux.name, "aof-base");
            file->is_append_only |= is_base || slice_ieq(item->aux.name, "aof-preamble");
        }
    }
    file->commands_from = consumed_bytes(p);
    is_base =
        is_base && rdb_reader_status(p->reader) == RDB_DONE && file->commands_from == lseek(file->fd, 0, SEEK_END);
    end_pass(p, NOTHING_IMPORTED);
    return is_base;
}

/* --- The first pass */

static uint64_t hash_key(const struct snapshot *s, uint32_t database, slice_t name)
{
    return hash_bytes(hash_u64(s->im->seed + database), name);
}

/* Registers a key. `unsupported` describes its value if Synaxis cannot hold that, and is NULL otherwise. Returns true
 * if the key is left out because it has expired. */
static bool check_key(struct snapshot *s, const struct rdb_key *key, const char *unsupported)
{
    struct import *im = s->im;
    char reason[IMPORT_REASON_BYTES];
    uint64_t to = import_target_database(im, key->database);
    bool expired = unsupported == NULL && import_has_expired(im, import_deadline(im, key->expires_ms));
    if (to < DATABASES) {
        s->keys[to]++;
        s->live_keys[to] += !expired;
    }
    if (!import_selects(im, key->database, key->name)) {
        return false;
    }
    im->report.database = (uint32_t)key->database;
    im->report.done++;
    if (!import_accepts_name(to, key->name, reason)) {
        import_report_key(&im->report, OUTCOME_FAILED, key->name, reason);
        return false;
    }
    if (unsupported != NULL) {
        snprintf(reason, sizeof reason, "it is %s, which Synaxis cannot hold", unsupported);
        import_report_key(&im->report, OUTCOME_FAILED, key->name, reason);
    }
    if (!expired && !im->report.replays) {
        *array_push(s->hashes, s->n_hashes, s->cap_hashes) = hash_key(s, (uint32_t)to, key->name);
    }
    return expired;
}

static void check_file(struct snapshot *s, const struct input_file *file)
{
    struct import_report *report = &s->im->report;
    struct pass *p = begin_pass(s, file);
    uint64_t expired = 0;
    bool in_key = false;
    import_pass_begin(report, "checking the snapshot", 0);
    for (const struct rdb_item *item; (item = next_item(p)) != NULL;) {
        in_key = item->kind == RDB_KEY || (in_key && item->kind != RDB_KEY_END);
        if (item->kind == RDB_KEY) {
            expired += check_key(s, &item->key, NULL);
        } else if (item->kind == RDB_AUX && slice_ieq(item->aux.name, "repl-stream-db")) {
            units_digits(item->aux.value, &s->stream_database, &(slice_t){0});
        } else if (item->kind != RDB_UNSUPPORTED) {
            continue;
        } else if (!item->unsupported.has_key) {
            import_report_left_out(report, NULL, "%s has %s, which is not copied", p->file->name,
                                   item->unsupported.what);
        } else if (!in_key) {
            check_key(s, &item->key, item->unsupported.what);
        } else if (import_selects(s->im, item->key.database, item->key.name)) {
            import_report_left_out(report, &item->key.name, "db%" PRIu64 " \"%.*s\" is copied without %s",
                                   item->key.database, SHOWN(item->key.name), item->unsupported.what);
        }
    }
    report->activity = NULL;
    end_pass(p, NOTHING_IMPORTED);
    if (expired > 0 && !import_stopped(report)) {
        import_say(report, "%" PRIu64 " keys of %s have expired, and are left out", expired, file->name);
    }
}

/* Names the files that have the key with this hash, and stops the import. */
static void refuse_duplicate(struct snapshot *s, uint64_t hash)
{
    for (uint32_t i = 0; i < s->files.n; i++) {
        struct pass *p = begin_pass(s, &s->files.list[i]);
        for (const struct rdb_item *item; (item = next_item(p)) != NULL;) {
            if (item->kind == RDB_KEY &&
                hash_key(s, (uint32_t)import_target_database(s->im, item->key.database), item->key.name) == hash) {
                import_say(&s->im->report, "%s has the key \"%.*s\"", p->file->name, SHOWN(item->key.name));
            }
        }
        end_pass(p, HAS_CHANGED);
    }
    import_stop(&s->im->report, CLI_FAILED,
                "several files have the same key, so nothing was imported. Give one file "
                "for each master, saved while no slots were moving");
}

bool snapshot_check(struct snapshot *s)
{
    const struct import_report *report = &s->im->report;
    memset(s->keys, 0, sizeof s->keys);
    for (uint32_t i = 0; i < s->files.n; i++) {
        check_file(s, &s->files.list[i]);
    }
    if (s->n_hashes > 1) {
        qsort(s->hashes, s->n_hashes, sizeof *s->hashes, import_compare_hashes);
    }
    for (uint32_t i = 1; s->files.n > 1 && i < s->n_hashes && !import_stopped(report); i++) {
        if (s->hashes[i] == s->hashes[i - 1]) {
            refuse_duplicate(s, s->hashes[i]);
        }
    }
    return !import_stopped(report);
}

void snapshot_fini(struct snapshot *s)
{
    input_files_close(&s->files);
    free(s->hashes);
}

bool snapshot_has(const struct snapshot *s, uint32_t database, slice_t name)
{
    uint64_t hash = hash_key(s, database, name);
    return s->n_hashes > 0 && bsearch(&hash, s->hashes, s->n_hashes, sizeof hash, import_compare_hashes) != NULL;
}

/* --- Pages */

static void hand_over(struct import *im, struct page *page, import_page_handler handler, void *arg)
{
    for (uint32_t i = 0; i < page->n; i++) {
        page->keys[i] = (struct import_key){.name = buf_slice(&page->names[i]), .stored = &page->values[i]};
        page->list[i] = &page->keys[i];
    }
    if (!import_stopped(&im->report)) {
        handler(arg, page->list, page->n);
        im->report.done += page->n;
    }
    for (uint32_t i = 0; i < page->n; i++) {
        buf_fini(&page->names[i]);
        stored_value_fini(&page->values[i]);
    }
    page->n = 0;
    page->bytes = 0;
}

/* Adds the key that begins with `item` to the page. */
static void load_key(struct pass *p, struct page *page, const struct rdb_item *item)
{
    struct stored_value *value = &page->values[page->n];
    struct buf *name = &page->names[page->n++];
    *value = (struct stored_value){0};
    buf_reserve(name, 1);
    buf_append_slice(name, item->key.name);
    for (; item != NULL && item->kind != RDB_KEY_END; item = next_item(p)) {
        stored_value_add(p->snapshot->im, value, item);
    }
    page->bytes += name->len + value->elements.len + value->groups.len;
}

void snapshot_scan(struct snapshot *s, uint32_t database, import_page_handler handler, void *arg)
{
    struct page *page = xcalloc(1, sizeof *page);
    char reason[IMPORT_REASON_BYTES];
    uint64_t left = s->keys[database];
    for (uint32_t i = 0; i < s->files.n; i++) {
        struct pass *p = begin_pass(s, &s->files.list[i]);
        for (const struct rdb_item *item; left > 0 && (item = next_item(p)) != NULL;) {
            if (item->kind != RDB_KEY || import_target_database(s->im, item->key.database) != database) {
                continue;
            }
            left--;
            if (page->n == PAGE_KEYS || page->bytes >= PAGE_BYTES) {
                hand_over(s->im, page, handler, arg);
            }
            if (import_selects(s->im, item->key.database, item->key.name) &&
                import_accepts_name(database, item->key.name, reason)) {
                load_key(p, page, item);
            }
        }
        end_pass(p, HAS_CHANGED);
    }
    hand_over(s->im, page, handler, arg);
    free(page);
}
