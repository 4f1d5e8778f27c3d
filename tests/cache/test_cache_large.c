/* Tests large values, which are stored in parts, using real commands. Parts may arrive in any order, and a value
 * appears completely or not at all. Keys can share a value, readers and snapshots keep it alive, and unreferenced
 * values are freed. Every entry is applied to two replicas with different hash keys, which must agree. */
#include "../utils/test.h"

#include "nodes/cache_node/machine/cache_large.h"
#include "nodes/cache_node/machine/cache_sm.h"
#include "nodes/cache_node/machine/cache_sm_store.h"
#include "nodes/legacy/replay/cache_entries.h"
#include "nodes/legacy/replay/ops/cache_op_internal.h"
#include "utils/limits.h"

#include <stdio.h>

enum { REPLICAS = 2, ORIGIN = 8, PART = 400 * 1000, PARTS = 3, BYTES = PART * PARTS, IDLE_MS = 60 * 1000 };

static struct {
    struct cache_sm *memory[REPLICAS];
    struct cache_out out;
    uint64_t index, now_ms;
    struct buf entry;
} w;

static struct cache_sm *memory_new(uint64_t own_key, uint64_t bound)
{
    return cache_sm_new(&(struct cache_sm_options){
        .hash_key = 1, .own_key = own_key, .memory_bytes = bound, .dedup_ms = 1000, .dedup_count = 100});
}

static void begin_with(uint64_t bound)
{
    cache_out_init(&w.out);
    w.index = w.now_ms = 1;
    for (uint64_t i = 0; i < REPLICAS; i++) {
        w.memory[i] = memory_new(i + 7, bound);
    }
}

static int begin(void **state)
{
    (void)state;
    begin_with(0);
    return 0;
}

static int end(void **state)
{
    (void)state;
    for (int i = 0; i < REPLICAS; i++) {
        cache_sm_check(w.memory[i]);
        cache_sm_free(w.memory[i]);
    }
    cache_out_fini(&w.out);
    buf_fini(&w.entry);
    return 0;
}

static void put_head(enum cache_entry_kind kind)
{
    buf_clear(&w.entry);
    cache_put_head(&w.entry, kind, (struct request_id){ORIGIN, w.index + 1}, w.index);
}

static slice_t apply(void)
{
    slice_t reply = SLICE_NONE;
    w.index++;
    for (int i = 0; i < REPLICAS; i++) {
        cache_out_clear(&w.out);
        cache_sm_apply(w.memory[i], w.index, w.now_ms, buf_slice(&w.entry), &w.out);
        cache_large_free(cache_sm_take_released_larges(w.memory[i]));
        if (w.out.n_results > 0) {
            struct reader r =
                reader_of(slice_of(w.out.replies.ptr + w.out.results[0].reply_off, w.out.results[0].reply_len));
            reader_u32(&r);
            reply = reader_bytes(&r);
        }
    }
    assert_int_equal(cache_sm_digest(w.memory[0]), cache_sm_digest(w.memory[1]));
    return reply;
}

static void assert_text(slice_t reply, const char *text)
{
    if (reply.len < strlen(text) || memcmp(reply.ptr, text, strlen(text)) != 0) {
        fail_msg("expected '%s', got '%.*s'", text, (int)reply.len, (const char *)reply.ptr);
    }
}

/* Returns the test pattern's byte at offset `at` of the large value `number`. */
static uint8_t byte_at(uint64_t number, uint64_t at)
{
    return (uint8_t)(number * 31 + at / 1000 + at);
}

static slice_t send_part(uint64_t number, uint64_t at, size_t len)
{
    uint8_t *bytes = malloc(len + 1);
    assert_non_null(bytes);
    for (size_t i = 0; i < len; i++) {
        bytes[i] = byte_at(number, at + i);
    }
    put_head(CACHE_ENTRY_PART);
    cache_put_part(&w.entry, number, at, slice_of(bytes, len));
    free(bytes);
    return apply();
}

static void send_all(uint64_t number)
{
    for (uint64_t i = 0; i < PARTS; i++) {
        assert_text(send_part(number, i * PART, PART), "+OK");
    }
}

/* Marks the value of a SET as the reference to a large value. */
static bool make_large(struct buf *op)
{
    struct op o;
    if (!op_get(buf_slice(op), &o) || o.kind != OP_SET) {
        return false;
    }
    struct buf encoded = {0};
    o.flags |= OP_LARGE;
    op_put(&encoded, &o);
    buf_swap(op, &encoded);
    buf_fini(&encoded);
    return cache_op_valid(buf_slice(op));
}

/* Applies a command and returns its reply. An argument "*" stands for the large value `number`. For a command without a
 * large value, `number` is 0. */
static slice_t run(uint64_t number, const char *command)
{
    slice_t argv[8];
    uint32_t n = 0;
    struct buf op = {0}, error = {0}, reference = {0};
    enum cache_access access;
    cache_put_large_ref(&reference, &(struct cache_large_ref){ORIGIN, number, BYTES});
    for (const char *at = command; *at != '\0'; at += strcspn(at, " "), at += *at == ' ') {
        slice_t arg = slice_of(at, strcspn(at, " "));
        argv[n++] = slice_eq(arg, SLICE_LIT("*")) ? buf_slice(&reference) : arg;
    }
    assert_true(cache_op_encode(argv, n, &op, &access, &error));
    assert_true(number == 0 || make_large(&op));
    put_head(CACHE_ENTRY_BATCH);
    buf_put_u64(&w.entry, 1700000000);
    buf_put_u32(&w.entry, 1);
    cache_put_op(&w.entry, argv[1], buf_slice(&op));
    buf_fini(&op);
    buf_fini(&error);
    buf_fini(&reference);
    return apply();
}

/* Checks that the reply refers to the given range of the large value `number`, and that m has the right bytes there. */
static void assert_reads(struct cache_sm *m, slice_t reply, uint64_t number, uint64_t from, uint64_t bytes)
{
    struct cache_large_range x;
    assert_true(cache_get_large_range(reply, &x));
    assert_true(x.of.number == number && x.of.bytes == BYTES && x.from == from && x.bytes == bytes);
    struct cache_large *l = cache_sm_hold_large(m, &x.of);
    assert_non_null(l);
    for (uint64_t at = from; at < from + bytes;) {
        slice_t some = cache_large_bytes(l, at);
        for (size_t i = 0; i < some.len && at < from + bytes; i++, at++) {
            assert_int_equal(some.ptr[i], byte_at(number, at));
        }
    }
    assert_false(cache_large_release(l));
}

static uint64_t memory_bytes(void)
{
    struct cache_sm_stats s;
    cache_sm_stats(w.memory[0], &s);
    return s.bytes;
}

static void due(uint64_t after_ms)
{
    w.now_ms += after_ms;
    buf_clear(&w.entry);
    cache_put_head(&w.entry, CACHE_ENTRY_DUE, (struct request_id){0}, 0);
    buf_put_u64(&w.entry, w.now_ms);
    apply();
}

static void test_a_value_appears_atomically(void **state)
{
    (void)state;
    assert_text(run(0, "SET k old"), "+OK");
    assert_text(send_part(1, 2 * PART, PART), "+OK");
    assert_text(send_part(1, 0, PART), "+OK");
    assert_text(run(1, "SET k *"), "-BUSY");
    assert_text(run(0, "GET k"), "$3\r\nold");
    assert_int_equal(cache_sm_next_due_ms(w.memory[0]), UINT64_MAX); /* The failed SET discarded the parts. */
    assert_text(send_part(1, 2 * PART, PART), "+OK");
    assert_text(send_part(1, 0, PART), "+OK");
    assert_text(send_part(1, 0, PART), "+OK"); /* A duplicate part is harmless. */
    assert_text(send_part(1, PART, PART), "+OK");
    assert_text(run(1, "SET k *"), "+OK");
    assert_reads(w.memory[1], run(0, "GET k"), 1, 0, BYTES);
    assert_text(run(1, "SET other *"), "+OK"); /* A retried request still finds the value. */
    assert_text(run(2, "SET k *"), "-BUSY");
    assert_text(send_part(3, 0, PART), "+OK");
    assert_text(send_part(3, PART, PART), "+OK");
    /* The parts overlap: their total length is right, but they do not cover the value. */
    assert_text(send_part(3, PART + 1, PART), "+OK");
    assert_text(run(3, "SET k *"), "-BUSY");
    assert_reads(w.memory[0], run(0, "GET k"), 1, 0, BYTES);
}

static void test_commands(void **state)
{
    static const struct {
        const char *command, *reply;
    } rows[] = {{"STRLEN k", ":1200000"},
                {"EXISTS k", ":1"},
                {"TYPE k", "+string"},
                {"TTL k", ":100"},
                {"PERSIST k", ":1"},
                {"SET k x NX", "_"},
                {"SET k x IFEQ x", "_"},
                {"DELEX k IFEQ x", ":0"},
                {"INCR k", "-ERR value is not an integer or out of range"},
                {"INCRBYFLOAT k 1", "-ERR value is not a valid float"},
                {"APPEND k x", "-LIMIT"},
                {"SETRANGE k 1 x", "-LIMIT"},
                {"GETBIT k 1", "-LIMIT"},
                {"SETBIT k 1 1", "-LIMIT"},
                {"BITCOUNT k", "-LIMIT"},
                {"GETRANGE k 5 1", "$0"}};
    (void)state;
    send_all(1);
    assert_text(run(1, "SETEX k 100 *"), "+OK");
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        assert_text(run(0, rows[i].command), rows[i].reply);
    }
    assert_reads(w.memory[0], run(0, "GETRANGE k 399998 400003"), 1, 399998, 6);
    assert_reads(w.memory[0], run(0, "GETRANGE k -5 -1"), 1, BYTES - 5, 5);
    assert_reads(w.memory[0], run(0, "GETEX k PX 50"), 1, 0, BYTES);
    assert_reads(w.memory[0], run(0, "SET k x XX GET"), 1, 0, BYTES);
    assert_text(run(0, "GET k"), "$1\r\nx");
    send_all(2);
    assert_text(run(2, "GETSET k *"), "$1\r\nx");
    assert_reads(w.memory[0], run(0, "GETDEL k"), 2, 0, BYTES);
    assert_text(run(0, "EXISTS k"), ":0");
}

static void test_a_refused_command_leaves_nothing(void **state)
{
    (void)state;
    assert_text(run(0, "SET k old"), "+OK");
    uint64_t before = memory_bytes();
    send_all(1);
    assert_true(memory_bytes() > before + BYTES);
    assert_text(run(1, "SET k * NX"), "_");
    assert_int_equal(memory_bytes(), before);
    send_all(2);
    assert_text(send_part(2, 0, 0), "+OK"); /* An empty part cancels the upload when its client has disconnected. */
    assert_int_equal(memory_bytes(), before);
    send_all(3); /* This upload is abandoned, as if its node had crashed. */
    due(IDLE_MS - 1);
    assert_true(memory_bytes() > before + BYTES);
    due(1);
    assert_int_equal(memory_bytes(), before);
}

static slice_t two_keys(enum cache_multi kind, const char *from, const char *to)
{
    put_head(CACHE_ENTRY_ATOMIC);
    buf_put_u8(&w.entry, (uint8_t)kind);
    buf_put_u64(&w.entry, 1700000000);
    buf_put_u32(&w.entry, 2);
    cache_put_op(&w.entry, slice_str(from), SLICE_NONE);
    cache_put_op(&w.entry, slice_str(to), SLICE_NONE);
    return apply();
}

static void test_keys_share_a_value(void **state)
{
    (void)state;
    send_all(1);
    assert_text(run(1, "SET a *"), "+OK");
    uint64_t one = memory_bytes();
    assert_text(two_keys(CACHE_MULTI_COPY, "a", "b"), ":1");
    assert_text(two_keys(CACHE_MULTI_RENAME, "a", "c"), "+OK");
    assert_true(memory_bytes() < one + 1000);
    assert_text(run(0, "DEL c"), ":1");
    due(IDLE_MS);
    assert_reads(w.memory[0], run(0, "GET b"), 1, 0, BYTES);
    put_head(CACHE_ENTRY_CLEAR);
    apply();
    assert_true(memory_bytes() > BYTES); /* A client whose reply refers to the value may still read it. */
    due(IDLE_MS);
    assert_int_equal(memory_bytes(), 0);
}

static void test_a_reader_keeps_a_value_alive(void **state)
{
    (void)state;
    send_all(1);
    assert_text(run(1, "SET a *"), "+OK");
    struct cache_large_ref s = {ORIGIN, 1, BYTES};
    struct cache_large *l = cache_sm_hold_large(w.memory[0], &s);
    assert_text(run(0, "DEL a"), ":1");
    due(IDLE_MS);
    assert_true(cache_large_is_gone(l));
    assert_null(cache_sm_hold_large(w.memory[0], &s));
    assert_int_equal(cache_large_bytes(l, BYTES - 1).ptr[0], byte_at(1, BYTES - 1));
    assert_true(cache_large_release(l));
    cache_large_free(l);
}

/* The memory limit has room for two values. A third fits only after one of them has lost its last key. */
static void test_memory_limit(void **state)
{
    end(state);
    begin_with(BYTES * 2 + BYTES / 2);
    send_all(1);
    assert_text(run(1, "SET a *"), "+OK");
    send_all(2);
    assert_text(run(2, "SET b *"), "+OK");
    assert_text(send_part(3, 0, PART), "+OK");
    assert_text(send_part(3, PART, PART), "-OOM");
    assert_text(run(0, "DEL a"), ":1");
    assert_text(send_part(3, PART, PART), "+OK");
    assert_text(send_part(3, 2 * PART, PART), "+OK");
    assert_text(run(3, "SET a *"), "+OK");
    assert_reads(w.memory[0], run(0, "GET a"), 3, 0, BYTES);
    assert_text(run(0, "SET small x"), "+OK");
}

static void test_a_transaction_cannot_return_a_large_value(void **state)
{
    struct buf get = {0}, error = {0};
    enum cache_access access;
    (void)state;
    send_all(1);
    assert_text(run(1, "SET a *"), "+OK");
    assert_true(cache_op_encode((const slice_t[]){SLICE_LIT("GET"), SLICE_LIT("a")}, 2, &get, &access, &error));
    put_head(CACHE_ENTRY_ATOMIC);
    buf_put_u8(&w.entry, CACHE_MULTI_TXN);
    buf_put_u64(&w.entry, 1700000000);
    buf_put_u32(&w.entry, 1);
    cache_put_op(&w.entry, SLICE_LIT("a"), buf_slice(&get));
    slice_t reply = apply();
    assert_text(slice_of(reply.ptr + 4, reply.len - 4), "-LIMIT");
    assert_reads(w.memory[0], run(0, "GET a"), 1, 0, BYTES);
    buf_fini(&get);
    buf_fini(&error);
}

static void take_snapshot(struct cache_sm *m, struct buf *out)
{
    cache_sm_snapshot_begin(m);
    while (!cache_sm_snapshot_step(m, 100 * 1000, out)) {
    }
}

/* The snapshot contains a value with keys, a partly uploaded value and a value without keys. All three change while it
 * is being written. */
static void test_snapshot(void **state)
{
    struct buf whole = {0}, sliced = {0};
    (void)state;
    send_all(1);
    assert_text(run(1, "SET a *"), "+OK");
    assert_text(run(1, "SET b *"), "+OK");
    send_all(2);
    assert_text(run(2, "SET c *"), "+OK");
    assert_text(run(0, "SET c small"), "+OK");
    assert_text(send_part(3, 0, PART), "+OK");
    assert_text(send_part(3, 2 * PART, PART), "+OK");
    take_snapshot(w.memory[1], &whole);
    cache_sm_snapshot_begin(w.memory[0]);
    bool done = cache_sm_snapshot_step(w.memory[0], 100 * 1000, &sliced);
    assert_false(done);
    assert_text(send_part(3, PART, PART), "+OK");
    assert_text(run(0, "DEL a"), ":1");
    assert_text(run(0, "SET b x"), "+OK");
    due(IDLE_MS);
    while (!cache_sm_snapshot_step(w.memory[0], 100 * 1000, &sliced)) {
    }
    assert_true(slice_eq(buf_slice(&whole), buf_slice(&sliced)));
    struct cache_sm *m = memory_new(99, 0);
    assert_true(cache_sm_restore_piece(m, buf_slice(&whole)) && cache_sm_restore_end(m));
    cache_sm_check(m);
    struct cache_item item;
    uint64_t version;
    cache_sm_get(m, SLICE_LIT("b"), 1, &item, &version);
    struct cache_large_ref s;
    assert_true(item.exists && item.large && cache_get_large_ref(item.value, &s) && s.number == 1);
    struct cache_large *l = cache_sm_hold_large(m, &s);
    assert_int_equal(cache_large_bytes(l, PART + 5).ptr[0], byte_at(1, PART + 5));
    assert_false(cache_large_release(l));
    struct buf again = {0};
    take_snapshot(m, &again);
    assert_true(slice_eq(buf_slice(&whole), buf_slice(&again)));
    cache_sm_free(m);
    struct cache_sm *damaged = memory_new(98, 0);
    /* This corrupts the data of a part. Restoring accepts it, because detecting that is left to the file's
     * checksums. */
    whole.ptr[whole.len / 2] ^= 0xff;
    assert_true(cache_sm_restore_piece(damaged, buf_slice(&whole)));
    cache_sm_free(damaged);
    buf_fini(&whole);
    buf_fini(&sliced);
    buf_fini(&again);
}

/* Appends PART zeros to the editable value of the key "a" on all replicas, and overwrites its last old byte. */
static void edit(uint8_t byte)
{
    w.index++;
    for (int i = 0; i < REPLICAS; i++) {
        struct cache_sm *m = w.memory[i];
        struct cache_item old;
        struct buf value = {0};
        cache_sm_begin(m, w.index, w.now_ms);
        cache_sm_read(m, SLICE_LIT("a"), w.now_ms, &old, &(struct store_position){0});
        struct cache_large *l = cache_sm_create_large(m, 0, true);
        if (old.exists) {
            cache_sm_move_large(m, l, cache_sm_editable_large(m, old.value));
            cache_large_write(l, cache_large_ref_of(l).bytes - 1, slice_of(&byte, 1));
        }
        cache_sm_extend_large(m, l, NULL, PART);
        struct cache_large_ref ref = cache_large_ref_of(l);
        cache_put_large_ref(&value, &ref);
        cache_sm_write(m, SLICE_LIT("a"),
                       &(struct cache_item){.exists = true, .large = true, .value = buf_slice(&value)}, NULL, 0);
        cache_sm_publish_larges(m);
        cache_sm_end(m);
        assert_int_equal(cache_sm_idle_larges(m), 0);
        buf_fini(&value);
    }
}

static void test_an_edit_does_not_change_a_running_snapshot(void **state)
{
    struct buf expected = {0}, actual = {0};
    (void)state;
    edit(1);
    edit(2);
    take_snapshot(w.memory[1], &expected);
    cache_sm_snapshot_begin(w.memory[0]);
    assert_false(cache_sm_snapshot_step(w.memory[0], 1000, &actual));
    edit(3);
    edit(4);
    while (!cache_sm_snapshot_step(w.memory[0], PART, &actual)) {
    }
    assert_true(slice_eq(buf_slice(&expected), buf_slice(&actual)));
    /* One replica has copied the value and the other has not, which must make no difference. */
    buf_clear(&expected);
    buf_clear(&actual);
    take_snapshot(w.memory[1], &expected);
    take_snapshot(w.memory[0], &actual);
    assert_true(slice_eq(buf_slice(&expected), buf_slice(&actual)));
    buf_fini(&expected);
    buf_fini(&actual);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_a_value_appears_atomically, begin, end),
        cmocka_unit_test_setup_teardown(test_commands, begin, end),
        cmocka_unit_test_setup_teardown(test_a_refused_command_leaves_nothing, begin, end),
        cmocka_unit_test_setup_teardown(test_keys_share_a_value, begin, end),
        cmocka_unit_test_setup_teardown(test_a_reader_keeps_a_value_alive, begin, end),
        cmocka_unit_test_setup_teardown(test_memory_limit, begin, end),
        cmocka_unit_test_setup_teardown(test_a_transaction_cannot_return_a_large_value, begin, end),
        cmocka_unit_test_setup_teardown(test_an_edit_does_not_change_a_running_snapshot, begin, end),
        cmocka_unit_test_setup_teardown(test_snapshot, begin, end)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
