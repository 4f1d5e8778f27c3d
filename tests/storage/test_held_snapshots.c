/* Tests that a held snapshot stays readable with its backlog files after newer ones have replaced it, and tests the
 * decoder with which a follower reads it. */
#include "backlog_fixture.h"

#include "storage/snapshot_stream.h"

enum { GROUP = 1, TERM = 3, HELD = 10, FILE_BYTES = 2048 };

static const struct backlog_list FIRST = {1, {{7, FILE_BYTES}}}, SECOND = {1, {{8, FILE_BYTES}}};

struct world {
    struct files_mem *disk;
    struct store *store;
    struct buf stream; /* The snapshot HELD as it was first read. */
};

static enum store_status read_stream(struct store *s, uint64_t index, struct buf *out)
{
    bool last;
    buf_clear(out);
    return store_snapshot_read_raw(s, GROUP, index, 0, 1 << 24, out, &last);
}

static int setup(void **state)
{
    static struct world w;
    w = (struct world){.disk = files_mem_new()};
    w.store = backlog_peer(w.disk, GROUP, HELD, TERM, &FIRST, 0);
    assert_int_equal(read_stream(w.store, HELD, &w.stream), STORE_OK);
    *state = &w;
    return 0;
}

static int teardown(void **state)
{
    struct world *w = *state;
    store_abandon(w->store);
    files_mem_free(w->disk);
    buf_fini(&w->stream);
    return 0;
}

static void hold_and_replace(struct world *w)
{
    assert_int_equal(store_snapshot_hold(w->store, GROUP, (const uint64_t[]){5, HELD}, 2), STORE_OK);
    assert_int_equal(backlog_put(w->store, GROUP, 8, 0, FILE_BYTES), STORE_OK);
    assert_int_equal(backlog_snapshot(w->store, GROUP, 20, TERM, &SECOND), STORE_OK);
    assert_int_equal(backlog_snapshot(w->store, GROUP, 30, TERM, &SECOND), STORE_OK);
    assert_int_equal(store_backlog_keep(w->store, GROUP, NULL, 0), STORE_OK);
}

static void test_a_held_snapshot_stays_until_it_is_released(void **state)
{
    struct world *w = *state;
    struct buf again = {0};
    hold_and_replace(w);
    assert_int_equal(read_stream(w->store, HELD, &again), STORE_OK);
    assert_true(slice_eq(buf_slice(&again), buf_slice(&w->stream)));
    assert_int_equal(read_stream(w->store, 20, &again), STORE_CORRUPT);

    uint64_t before = disk_used(w->disk);
    assert_int_equal(store_snapshot_hold(w->store, GROUP, NULL, 0), STORE_OK);
    assert_int_equal(store_backlog_keep(w->store, GROUP, NULL, 0), STORE_OK);
    assert_int_equal(read_stream(w->store, HELD, &again), STORE_CORRUPT);
    assert_int_equal(before - disk_used(w->disk), w->stream.len);
    assert_true(snapshot_is(w->store, GROUP, 30));
    buf_fini(&again);
}

static void test_a_start_keeps_only_the_newest_snapshot(void **state)
{
    struct world *w = *state;
    struct store_recovery r;
    hold_and_replace(w);
    store_abandon(w->store);
    w->store = fixture_open(w->disk, &r);
    assert_int_equal(r.groups[GROUP].snapshot_index, 30);
    assert_int_equal(backlog_count(w->disk, GROUP), 1);
    store_recovered_free(&r);
}

static void test_retiring_a_replica_removes_its_held_snapshots(void **state)
{
    struct world *w = *state;
    struct store_recovery r;
    hold_and_replace(w);
    assert_int_equal(store_drop(w->store, GROUP), STORE_OK);
    store_abandon(w->store);
    w->store = fixture_open(w->disk, &r);
    assert_int_equal(r.groups[GROUP].snapshot_index, 0);
    store_recovered_free(&r);
}

/* Returns true if the stream, read in pieces of `step` bytes, decodes to the snapshot's content. */
static bool decodes(slice_t stream, size_t step)
{
    struct snapshot_decoder d = {.group = GROUP, .index = HELD, .term = TERM};
    struct buf content = {0}, expected = {0};
    for (uint64_t at; d.error == NULL && (at = snapshot_decoder_stream_offset(&d)) < stream.len;) {
        slice_t piece = slice_of(stream.ptr + at, stream.len - at < step ? stream.len - at : step);
        snapshot_decode(&d, &piece, &content);
    }
    bool ended = d.ended;
    snapshot_bytes(&expected, GROUP, HELD);
    assert_true(!ended || slice_eq(buf_slice(&content), buf_slice(&expected)));
    snapshot_decoder_fini(&d);
    buf_fini(&content);
    buf_fini(&expected);
    return ended;
}

static void test_the_decoder_skips_backlog_files_and_notices_all_other_damage(void **state)
{
    struct world *w = *state;
    enum { HEADER_BYTES = 60 };
    for (size_t step = 1; step < 100; step++) {
        assert_true(decodes(buf_slice(&w->stream), step));
    }
    for (size_t i = 0; i < w->stream.len; i++) {
        assert_false(decodes(slice_of(w->stream.ptr, i), SIZE_MAX));
        w->stream.ptr[i] ^= 0x10;
        assert_int_equal(decodes(buf_slice(&w->stream), SIZE_MAX), i >= HEADER_BYTES && i < HEADER_BYTES + FILE_BYTES);
        w->stream.ptr[i] ^= 0x10;
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_a_held_snapshot_stays_until_it_is_released, setup, teardown),
        cmocka_unit_test_setup_teardown(test_a_start_keeps_only_the_newest_snapshot, setup, teardown),
        cmocka_unit_test_setup_teardown(test_retiring_a_replica_removes_its_held_snapshots, setup, teardown),
        cmocka_unit_test_setup_teardown(test_the_decoder_skips_backlog_files_and_notices_all_other_damage, setup,
                                        teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
