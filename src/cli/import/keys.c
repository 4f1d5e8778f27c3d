/* What all kinds of import know about the source's keys: which are selected, where they go, and when they expire. */
#include "cli/import/import.h"

#include "cli/cli.h"
#include "cli/import/stored_value.h"
#include "cli/terminal/match_option.h"
#include "communication/resp.h"
#include "communication/resp_values.h"
#include "utils/alloc.h"
#include "utils/array.h"
#include "utils/hash.h"
#include "utils/hash_ring.h"

#include <inttypes.h>

enum { SCAN_COUNT = 2500 };

/* --- Names */

const struct cli_list STAGING_KEYS = {{STAGING_PREFIX "*"}, 1};

void database_map_init(struct database_map *map)
{
    for (uint32_t i = 0; i < MAPPED_DATABASES; i++) {
        map->numbers[i] = i;
    }
}

bool database_map_swap(struct database_map *map, uint64_t a, uint64_t b)
{
    if (a >= MAPPED_DATABASES || b >= MAPPED_DATABASES) {
        return false;
    }
    uint32_t number = map->numbers[a];
    map->numbers[a] = map->numbers[b];
    map->numbers[b] = number;
    return true;
}

uint64_t import_target_database(const struct import *im, uint64_t from)
{
    from = from < MAPPED_DATABASES ? im->final_databases.numbers[from] : from;
    if (im->source_database == ALL_DATABASES) {
        return from;
    }
    return from == (uint64_t)im->source_database ? (uint64_t)im->target_database : NOT_IMPORTED;
}

uint32_t import_source_database(const struct import *im, uint32_t to)
{
    return im->source_database == ALL_DATABASES ? to : (uint32_t)im->source_database;
}

bool import_writes_to(const struct import *im, uint32_t to)
{
    return im->target_database == ALL_DATABASES || im->target_database == to;
}

bool import_selects(const struct import *im, uint64_t from, slice_t name)
{
    return import_target_database(im, from) != NOT_IMPORTED && match_selects(&im->report.cli->opt.match, name);
}

bool import_select_source(struct import *im, uint32_t database)
{
    if (import_stopped(&im->report) || import_target_database(im, database) == NOT_IMPORTED) {
        return false;
    }
    import_select(&im->source, database);
    im->report.database = database;
    return true;
}

static void append_reply(void *owner, slice_t reply)
{
    buf_append_slice(owner, reply);
}

uint32_t import_empty_databases(const struct import *im, struct import_server *s, const slice_t *argv, uint32_t argc,
                                const char *empty_replies)
{
    struct buf replies[DATABASES] = {0}, returned = {0};
    uint32_t empty = 0;
    if (im->source_database != ALL_DATABASES) {
        return 0;
    }
    for (uint32_t i = 0; i < DATABASES; i++) {
        import_queue(s, append_reply, &replies[i], ARGS(WORD("SELECT"), NUMBER(i)));
        import_queue(s, append_reply, &replies[i], argv, argc);
    }
    import_queue(s, append_reply, &returned, ARGS(WORD("SELECT"), NUMBER(s->client.login.database)));
    import_send(s, 0);
    if (!slice_eq(buf_slice(&returned), WORD("+OK\r\n"))) {
        resp_client_close(&s->client); /* The next connection is in the database of import_select() again. */
    }
    buf_fini(&returned);
    for (uint32_t i = 0; i < DATABASES; i++) {
        empty |= (uint32_t)slice_eq(buf_slice(&replies[i]), slice_str(empty_replies)) << i;
        buf_fini(&replies[i]);
    }
    return empty;
}

uint32_t import_keyless_databases(const struct import *im, struct import_server *s)
{
    bool is_file = s == &im->source && im->file != NULL;
    return is_file ? 0 : import_empty_databases(im, s, ARGS(WORD("DBSIZE")), "+OK\r\n:0\r\n");
}

bool import_is_staging_key(slice_t name)
{
    return name.len >= strlen(STAGING_PREFIX) && memcmp(name.ptr, STAGING_PREFIX, strlen(STAGING_PREFIX)) == 0;
}

bool import_accepts_name(uint64_t to, slice_t name, char reason[IMPORT_REASON_BYTES])
{
    if (to >= DATABASES) {
        snprintf(reason, IMPORT_REASON_BYTES,
                 "Synaxis has databases 0 to %d; import this one by itself, with --source-db and --db", DATABASES - 1);
    } else if (import_is_staging_key(name)) {
        snprintf(reason, IMPORT_REASON_BYTES, "its name is reserved for the unfinished copies of an import");
    } else if (to == 0 && database_of(name) != 0) {
        snprintf(reason, IMPORT_REASON_BYTES, "in Synaxis, this name refers to a key of database %" PRIu32,
                 database_of(name));
    } else if (name.len > LIMIT_NAME_BYTES) {
        snprintf(reason, IMPORT_REASON_BYTES, "its name has %zu bytes, and Synaxis allows %zu", name.len,
                 (size_t)LIMIT_NAME_BYTES);
    } else {
        return true;
    }
    return false;
}

uint32_t import_slot_tag(struct import *im, uint16_t slot)
{
    if (im->slot_tags == NULL) {
        im->slot_tags = xcalloc(RING_SLOTS, sizeof *im->slot_tags);
        for (uint32_t tag = 1, found = 0; found < RING_SLOTS; tag++) {
            uint32_t *known = &im->slot_tags[hash_slot(NUMBER(tag))];
            found += *known == 0;
            *known = tag;
        }
    }
    return im->slot_tags[slot];
}

int import_compare_hashes(const void *a, const void *b)
{
    uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;
    return (x > y) - (x < y);
}

/* --- Deleting */

void import_announce_deletion(struct import *im, uint32_t database, uint64_t keys, bool all)
{
    if (all && im->report.cli->opt.match.n == 0) {
        import_say(&im->report, "--delete will empty database %" PRIu32 " of the target, which has %" PRIu64 " keys",
                   database, keys);
    } else {
        import_say(&im->report, "--delete will remove %s%s from database %" PRIu32 " of the target",
                   im->report.cli->opt.match.n > 0 ? "all matching keys" : "all keys",
                   all ? "" : " that the source lacks", database);
    }
}

void import_check_empty_source(struct import *im, uint32_t database, uint64_t target_keys)
{
    const struct cli_options *o = &im->report.cli->opt;
    if (!o->check && !o->yes && target_keys > 0) {
        import_stop(&im->report, CLI_FAILED,
                    "the source is empty for database %" PRIu32
                    ", so --delete would only delete keys there. Check the %s, select one database, or confirm with "
                    "--yes",
                    database, im->file != NULL ? "file" : "URL");
    }
}

static void count_page(void *arg, struct import_key **keys, uint32_t n)
{
    for (uint32_t i = 0; i < n; i++) {
        *(uint64_t *)arg += !import_is_staging_key(keys[i]->name);
    }
}

uint64_t import_count_selected(const struct import *im, struct import_server *s)
{
    uint64_t keys = 0;
    import_scan(s, &im->report.cli->opt.match, count_page, &keys);
    return keys;
}

/* --- Time */

uint64_t import_deadline(const struct import *im, uint64_t unix_ms)
{
    /* The limit leaves room for the target to add its own time to the TTL. */
    const int64_t latest_ms = INT64_MAX - INT32_MAX;
    int64_t deadline_ms = (unix_ms < (uint64_t)latest_ms ? (int64_t)unix_ms : latest_ms) - im->source_epoch_ms;
    return unix_ms == 0 ? 0 : deadline_ms > 0 ? (uint64_t)deadline_ms : 1;
}

uint64_t import_age_ms(const struct import *im, int64_t unix_ms)
{
    int64_t now = im->source_epoch_ms + (int64_t)now_ms();
    return unix_ms >= 0 && unix_ms < now ? (uint64_t)(now - unix_ms) : 0;
}

uint64_t import_remaining_ms(uint64_t deadline_ms)
{
    uint64_t now = now_ms();
    return deadline_ms > now ? deadline_ms - now : 1;
}

bool import_has_expired(const struct import *im, uint64_t deadline_ms)
{
    return deadline_ms != 0 && !im->report.replays && deadline_ms <= now_ms();
}

/* --- Reading */

void import_read_source(struct import *im, struct import_key *const *keys, struct key_reader *readers, uint32_t n,
                        record_consumer consume, void *arg)
{
    for (uint32_t i = 0; i < n; i++) {
        readers[i].key = keys[i]->origin != NULL ? keys[i]->origin_name : keys[i]->name;
        if (keys[i]->stored != NULL) {
            stored_value_read(im, keys[i]->stored, &readers[i], i, consume, arg);
        }
    }
    if (n > 0 && keys[0]->stored == NULL) {
        import_read_keys(keys[0]->origin != NULL ? keys[0]->origin : &im->source, readers, n, consume, arg);
    }
}

/* One pass over the keys of a server. */
struct scan {
    struct import_server *server;
    const struct cli_list *patterns;
    import_string_handler take_string; /* NULL if the values are not requested */
    import_page_handler take_page;
    void *arg;
};

/* Advances to the elements of the next field of a map, which must be an array of `count`. Otherwise it clears in->ok.
 */
static void enter_column(struct reader *in, const char *name, uint32_t count)
{
    struct resp_value field;
    in->ok = resp_next(in, &field) && slice_eq(field.str, slice_str(name)) && resp_take_array(in) == count && in->ok;
}

/* Skips `count` values that have no elements. */
static void skip_values(struct reader *in, uint32_t count)
{
    struct resp_value ignored;
    for (uint32_t i = 0; i < count && resp_next(in, &ignored); i++) {
    }
}

/* Passes the selected keys whose values are in the reply to take_string, and appends the others to *keys. `in` is at
 * the first of `count` names. Returns false if the reply is invalid. */
static bool take_names(const struct scan *scan, struct reader in, uint32_t count, struct import_key **keys, uint32_t *n)
{
    struct reader values = reader_of(SLICE_NONE), ttls = values;
    struct resp_value name, value, ttl;
    struct expiry now = expiry_from_ttl(scan->server, 0);
    if (scan->take_string != NULL) {
        values = in;
        skip_values(&values, count + 1); /* The head of the map follows the names. */
        enter_column(&values, "values", count);
        ttls = values;
        skip_values(&ttls, count);
        enter_column(&ttls, "ttls", count);
    }
    for (uint32_t i = 0, cap = 0; i < count; i++) {
        if (!resp_next(&in, &name) || name.type != RT_BULK) {
            return false;
        }
        bool has_value =
            resp_next(&values, &value) && resp_next(&ttls, &ttl) && value.type == RT_BULK && ttl.type == RT_INT;
        if (!match_keeps_listed(scan->patterns, name.str)) {
            continue;
        }
        if (has_value && scan->take_string != NULL) {
            struct expiry expiry = {now.earliest_ms + (uint64_t)ttl.num, now.latest_ms + (uint64_t)ttl.num};
            scan->take_string(scan->arg, name.str, value.str, ttl.num >= 0 ? expiry : (struct expiry){0});
            scan->server->report->done++;
        } else {
            *array_push(*keys, *n, cap) = (struct import_key){.name = name.str};
        }
    }
    return true;
}

/* Passes the keys of a SCAN reply to the handlers, and returns the next cursor. It is empty if the reply is invalid. */
static slice_t handle_page(const struct scan *scan, slice_t reply)
{
    struct reader in = reader_of(reply);
    struct resp_value head, cursor;
    if (!resp_next(&in, &head) || head.type != RT_ARRAY || !resp_next(&in, &cursor) || cursor.type != RT_BULK ||
        !resp_next(&in, &head) || head.type != RT_ARRAY) {
        return SLICE_NONE;
    }
    struct import_key *keys = NULL;
    uint32_t n = 0;
    bool is_valid = take_names(scan, in, head.count, &keys, &n);
    struct import_key **list = xcalloc(n, sizeof *list);
    for (uint32_t i = 0; i < n; i++) {
        list[i] = &keys[i];
    }
    scan->take_page(scan->arg, list, n);
    scan->server->report->done += n;
    free(keys);
    free((void *)list);
    return is_valid ? cursor.str : SLICE_NONE;
}

static bool request_page(const struct scan *scan, slice_t cursor, struct buf *reply)
{
    const char *pattern = match_server_pattern(scan->patterns);
    slice_t argv[7] = {WORD("SCAN"), cursor, WORD("COUNT"), NUMBER(SCAN_COUNT)};
    uint32_t argc = 4;
    if (pattern != NULL) {
        argv[argc++] = WORD("MATCH");
        argv[argc++] = slice_str(pattern);
    }
    if (scan->take_string != NULL) {
        argv[argc++] = WORD("WITHVALUES");
    }
    return import_call(scan->server, reply, argv, argc);
}

void import_scan_strings(struct import_server *s, const struct cli_list *patterns, import_string_handler take_string,
                         import_page_handler take_page, void *arg)
{
    struct scan scan = {s, patterns, take_string, take_page, arg};
    struct buf reply = {0}, cursor = {0};
    char reason[IMPORT_REASON_BYTES];
    buf_append_str(&cursor, "0");
    for (bool more = !s->lacks_database; more && request_page(&scan, buf_slice(&cursor), &reply);) {
        if (scan.take_string != NULL && import_error_has(buf_slice(&reply), "syntax error")) {
            scan.take_string = NULL; /* A node of an older release lacks the option. */
            continue;
        }
        slice_t next = handle_page(&scan, buf_slice(&reply));
        if (next.len == 0) {
            import_stop(s->report, CLI_FAILED, "SCAN failed: %s", import_describe_error(s, buf_slice(&reply), reason));
        }
        more = !slice_eq(next, WORD("0"));
        buf_clear(&cursor);
        buf_append_slice(&cursor, next);
    }
    buf_fini(&reply);
    buf_fini(&cursor);
}

void import_scan(struct import_server *s, const struct cli_list *patterns, import_page_handler handler, void *arg)
{
    import_scan_strings(s, patterns, NULL, handler, arg);
}
