/* Tests the RDB reader with the files that real servers wrote (make_files.py). It runs in their directory.
 * It also reads back DUMP payloads of the writer. */
#include "rdb/reader.h"
#include "rdb/writer.h"
#include "utils/buf.h"

#include <inttypes.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <cmocka.h>

enum { FILE_BYTES_MAX = 64 * 1024, PIECE_BYTES = 7, SHOWN_BYTES_MAX = 24 };

#define TEXT(slice) (int)(slice).len, (const char *)(slice).ptr
#define ID " %" PRIu64 "-%" PRIu64
#define PARTS(id) (id).ms, (id).seq

static void append_file(struct buf *out, const char *name, const char *extension)
{
    char path[64];
    snprintf(path, sizeof path, "%s.%s", name, extension);
    FILE *f = fopen(path, "rbe");
    assert_non_null(f);
    out->len += fread(buf_reserve(out, FILE_BYTES_MAX), 1, FILE_BYTES_MAX, f);
    fclose(f);
}

static slice_t next_piece(void *arg)
{
    return reader_take(arg, reader_left(arg) < PIECE_BYTES ? reader_left(arg) : PIECE_BYTES);
}

static void show_string(struct buf *out, slice_t s)
{
    if (s.len <= SHOWN_BYTES_MAX) {
        buf_printf(out, "<%.*s>", TEXT(s));
    } else {
        buf_printf(out, "<%.8s(%zu)>", (const char *)s.ptr + s.len - 8, s.len);
    }
}

static void show_element(struct buf *out, enum rdb_type type, const struct rdb_element *e, int index)
{
    if (type == RDB_STRING || type == RDB_LIST) {
        buf_printf(out, "item %d ", index);
    }
    show_string(out, e->name);
    if (type == RDB_ZSET) {
        buf_printf(out, " %.17g", e->score);
    } else if (type == RDB_HASH) {
        buf_put_u8(out, ' ');
        show_string(out, e->value);
        buf_printf(out, " %" PRIu64, e->expires_ms);
    }
}

/* Appends an item in the form of make_files.py. `index` is its position in its value. */
static void show_item(struct buf *out, const struct rdb_item *it, int index)
{
    static const char *const TYPES[] = {"string", "list", "set", "zset", "hash", "stream"};
    if (it->kind != RDB_UNSUPPORTED || it->unsupported.has_key) {
        buf_printf(out, "%" PRIu64 " %.*s ", it->key.database, TEXT(it->key.name));
    }
    switch (it->kind) {
    case RDB_ELEMENT:
        show_element(out, it->key.type, &it->element, index);
        break;
    case RDB_STREAM_ENTRY:
        buf_printf(out, "entry %d" ID, index, PARTS(it->entry.id));
        for (uint32_t i = 0; i < it->entry.n_strings; i++) {
            buf_printf(out, " %.*s", TEXT(it->entry.strings[i]));
        }
        break;
    case RDB_STREAM_INFO:
        buf_printf(out, "info %" PRIu64 ID ID " %" PRIu64, it->info.length, PARTS(it->info.last_id),
                   PARTS(it->info.max_deleted_id), it->info.entries_added);
        break;
    case RDB_STREAM_GROUP:
        buf_printf(out, "group %.*s" ID " %" PRId64, TEXT(it->group.name), PARTS(it->group.last_id),
                   it->group.entries_read);
        break;
    case RDB_STREAM_CONSUMER:
        buf_printf(out, "consumer %.*s %.*s %" PRId64 " %" PRId64, TEXT(it->group.name), TEXT(it->consumer.name),
                   it->consumer.seen_ms, it->consumer.active_ms);
        break;
    case RDB_STREAM_PENDING:
        buf_printf(out, "pending %.*s %.*s" ID " %" PRId64 " %" PRIu64, TEXT(it->group.name), TEXT(it->consumer.name),
                   PARTS(it->pending.id), it->pending.delivered_ms, it->pending.deliveries);
        break;
    case RDB_UNSUPPORTED:
        buf_printf(out, "lacks %s", it->unsupported.what);
        break;
    default:
        buf_printf(out, "%s %" PRIu64, TYPES[it->key.type], it->key.expires_ms);
    }
}

/* Removes an item's line from the expected ones, which begin with an empty line. */
static void cross_off(struct buf *expected, const struct rdb_item *item, int index)
{
    struct buf line = {0};
    buf_put_u8(&line, '\n');
    show_item(&line, item, index);
    buf_put_u8(&line, '\n');
    uint8_t *found = memmem(expected->ptr, expected->len, line.ptr, line.len);
    if (found == NULL) {
        fail_msg("unexpected item: %.*s", TEXT(line));
    } else {
        expected->len -= line.len - 1;
        memmove(found, found + line.len - 1, expected->len - (size_t)(found - expected->ptr));
    }
    buf_fini(&line);
}

static void reads_what_the_server_held(void **state)
{
    struct buf file = {0}, expected = {0};
    append_file(&file, *state, "rdb");
    buf_append_str(&file, "after");
    buf_put_u8(&expected, '\n');
    append_file(&expected, *state, "txt");
    struct reader in = reader_of(buf_slice(&file));
    struct rdb_reader *r = rdb_read_file(next_piece, &in, FILE_BYTES_MAX);
    int index = 0;
    bool has_bits = false;
    for (const struct rdb_item *item; (item = rdb_next(r)) != NULL;) {
        if (item->kind == RDB_AUX) {
            has_bits |= slice_ieq(item->aux.name, "redis-bits") && slice_ieq(item->aux.value, "64");
        } else if (item->kind == RDB_KEY) {
            index = 0;
        } else {
            cross_off(&expected, item, index++);
        }
    }
    buf_put_u8(&expected, 0);
    assert_string_equal(rdb_reader_error(r), "");
    assert_string_equal((const char *)expected.ptr, "\n");
    assert_true(has_bits);
    assert_int_equal(rdb_reader_rest(r).len + reader_left(&in), strlen("after"));
    rdb_reader_free(r);
    buf_fini(&file);
    buf_fini(&expected);
}

/* Reads a file to its end, and checks that the error contains `text`. */
static enum rdb_status status_of(slice_t file, const char *text)
{
    struct reader in = reader_of(file);
    struct rdb_reader *r = rdb_read_file(next_piece, &in, FILE_BYTES_MAX);
    while (rdb_next(r) != NULL) {
    }
    enum rdb_status status = rdb_reader_status(r);
    assert_non_null(strstr(rdb_reader_error(r), text));
    rdb_reader_free(r);
    return status;
}

static void notices_every_truncation_and_damaged_byte(void **state)
{
    struct buf file = {0};
    append_file(&file, *state, "rdb");
    for (size_t i = 0; i < file.len; i++) {
        assert_int_equal(status_of(slice_of(file.ptr, i), "truncated"), RDB_TRUNCATED);
        file.ptr[i] ^= 0x40;
        assert_int_not_equal(status_of(buf_slice(&file), "at byte"), RDB_DONE);
        file.ptr[i] ^= 0x40;
    }
    buf_fini(&file);
}

static void names_what_it_cannot_read(void **state)
{
    (void)state;
    assert_int_equal(status_of(SLICE_LIT("*1\r\n$4\r\nPING"), "not an RDB file"), RDB_UNKNOWN_FORMAT);
    assert_int_equal(status_of(SLICE_LIT("REDIS0042"), "RDB version 42"), RDB_UNKNOWN_FORMAT);
    assert_int_equal(status_of(SLICE_LIT("REDIS0012\xf0"), "RDB opcode 240"), RDB_UNKNOWN_FORMAT);
    assert_int_equal(status_of(SLICE_LIT("REDIS0012\xfe\2\x30\2k\n"),
                               "RDB type 48 is not supported (at byte 15, in key \"k\\x0a\" of database 2)"),
                     RDB_UNKNOWN_FORMAT);
    assert_int_equal(status_of(SLICE_LIT("REDIS0012\0\1k\x80\0\1\0\1"), "limit of 65536"), RDB_TOO_LARGE);
    assert_int_equal(status_of(SLICE_LIT("REDIS0012\xff\1\0\0\0\0\0\0\0"), "checksum"), RDB_BAD_CHECKSUM);
    assert_int_equal(status_of(SLICE_LIT("REDIS0012\xff\0\0\0\0\0\0\0\0"), ""), RDB_DONE);
}

/* The first TTL makes the writer re-encode the fields before it. */
static const uint64_t FIELD_EXPIRIES_MS[] = {0, 1900000000000, 0, 1800000000000};
enum { FIELDS = sizeof FIELD_EXPIRIES_MS / sizeof FIELD_EXPIRIES_MS[0] };

static struct buf dump_hash(void)
{
    struct rdb_value hash = {.type = RDB_HASH};
    struct buf payload = {0};
    for (size_t i = 0; i < FIELDS; i++) {
        struct rdb_element field = {
            .name = slice_of(&"abcd"[i], 1), .value = SLICE_LIT("value"), .expires_ms = FIELD_EXPIRIES_MS[i]};
        rdb_add_element(&hash, &field);
    }
    rdb_value_end(&hash);
    rdb_put_payload(&payload, &hash);
    rdb_value_fini(&hash);
    return payload;
}

static void a_dumped_hash_keeps_the_ttls_of_its_fields(void **state)
{
    (void)state;
    struct buf payload = dump_hash();
    struct rdb_reader *r = rdb_read_payload(buf_slice(&payload), FILE_BYTES_MAX);
    assert_int_equal(rdb_next(r)->kind, RDB_KEY);
    for (size_t i = 0; i < FIELDS; i++) {
        const struct rdb_element *field = &rdb_next(r)->element;
        assert_true(slice_eq(field->name, slice_of(&"abcd"[i], 1)) && slice_eq(field->value, SLICE_LIT("value")));
        assert_int_equal(field->expires_ms, FIELD_EXPIRIES_MS[i]);
    }
    assert_int_equal(rdb_next(r)->kind, RDB_KEY_END);
    assert_null(rdb_next(r));
    assert_int_equal(rdb_reader_status(r), RDB_DONE);
    rdb_reader_free(r);
    buf_fini(&payload);
}

static void a_damaged_payload_yields_nothing(void **state)
{
    (void)state;
    struct buf payload = dump_hash();
    for (size_t i = 0; i < payload.len; i++) {
        payload.ptr[i] ^= 0x40;
        struct rdb_reader *r = rdb_read_payload(buf_slice(&payload), FILE_BYTES_MAX);
        assert_null(rdb_next(r));
        assert_int_equal(rdb_reader_status(r), RDB_BAD_CHECKSUM);
        rdb_reader_free(r);
        payload.ptr[i] ^= 0x40;
    }
    buf_fini(&payload);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_prestate(reads_what_the_server_held, (char[]){"redis-6.2"}),
        cmocka_unit_test_prestate(reads_what_the_server_held, (char[]){"redis-7.0"}),
        cmocka_unit_test_prestate(reads_what_the_server_held, (char[]){"redis-7.2"}),
        cmocka_unit_test_prestate(reads_what_the_server_held, (char[]){"redis-7.4"}),
        cmocka_unit_test_prestate(reads_what_the_server_held, (char[]){"redis-8.8"}),
        cmocka_unit_test_prestate(reads_what_the_server_held, (char[]){"valkey-9.1"}),
        cmocka_unit_test_prestate(notices_every_truncation_and_damaged_byte, (char[]){"redis-6.2"}),
        cmocka_unit_test_prestate(notices_every_truncation_and_damaged_byte, (char[]){"redis-8.8"}),
        cmocka_unit_test(names_what_it_cannot_read),
        cmocka_unit_test(a_dumped_hash_keeps_the_ttls_of_its_fields),
        cmocka_unit_test(a_damaged_payload_yields_nothing),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
