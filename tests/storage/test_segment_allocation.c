/* Tests when the store fills segments with zeros and when it only allocates them, by counting the bytes it writes. */
#include "fixture.h"

#include "storage/embedded/block.h"

#include <errno.h>

/* With segments of this size, a block is large if it has more than 16 KiB. */
enum { SEGMENT_BYTES = 4 * 1024 * 1024, LARGE_BLOCK = 20 * 1024, SMALL_BLOCK = 16 * 1024 };

struct counted_store {
    struct files_mem *disk;
    struct store *store;
    uint64_t term; /* Each block raises the term of group 0. */
};

static struct files real_files;
static uint64_t written_bytes, writes, last_write_end;

static ssize_t counting_pwrite(void *ctx, int fd, const void *p, size_t n, uint64_t off)
{
    written_bytes += n;
    writes++;
    last_write_end = off + n;
    return real_files.pwrite(ctx, fd, p, n, off);
}

/* Opens the store, which must have all blocks so far and no torn tail. */
static void open_store(struct counted_store *c)
{
    struct store_options options = fixture_options();
    struct store_recovery recovered;
    struct buf error = {0};
    struct files files = real_files = files_mem_table(c->disk);
    files.pwrite = counting_pwrite;
    options.segment_bytes = SEGMENT_BYTES;
    assert_int_equal(fixture_open_files(&files, &options, &c->store, &recovered, &error), STORE_OK);
    assert_int_equal(recovered.groups[0].term, c->term);
    assert_int_equal(recovered.torn_bytes, 0);
    store_recovered_free(&recovered);
}

static struct counted_store new_store(void)
{
    struct counted_store c = {.disk = files_mem_new()};
    open_store(&c);
    return c;
}

static void check_after_power_failure(struct counted_store *c)
{
    struct prng prng;
    prng_init(&prng, 1);
    store_abandon(c->store);
    files_mem_crash(c->disk, &prng);
    open_store(c);
    store_close(c->store);
    files_mem_free(c->disk);
}

/* Appends a block of exactly `block_bytes` on disk. It holds only hard states, so trimming needs no snapshot. */
static void append_block(struct counted_store *c, uint64_t block_bytes)
{
    struct buf records = {0};
    c->term++;
    do {
        log_put_hard_state(&records, 0, c->term, 1, 0);
    } while (block_span(records.len) < block_bytes);
    append_sync(c->store, &records);
    buf_fini(&records);
}

/* Appends four segments' worth of blocks and recycles old segments. Returns the written bytes per 100 of blocks. */
static uint64_t written_percent(struct counted_store *c, uint64_t block_bytes)
{
    const uint64_t no_snapshots[GROUPS] = {0};
    uint64_t before = written_bytes, blocks = 4 * SEGMENT_BYTES / block_bytes;
    for (uint64_t i = 0; i < blocks; i++) {
        append_block(c, block_bytes);
        assert_int_equal(store_trim(c->store, no_snapshots), STORE_OK);
        assert_int_equal(store_prepare(c->store, NULL), STORE_OK);
    }
    return (written_bytes - before) * 100 / (blocks * block_bytes);
}

static void test_large_blocks_are_written_once(void **state)
{
    (void)state;
    struct counted_store c = new_store();
    written_percent(&c, LARGE_BLOCK);
    assert_int_equal(written_percent(&c, LARGE_BLOCK), 100);
    check_after_power_failure(&c);
}

static void test_writes_to_an_allocated_segment_end_with_a_whole_page(void **state)
{
    (void)state;
    struct counted_store c = new_store();
    written_percent(&c, LARGE_BLOCK);
    for (int i = 0; i < 8; i++) {
        append_block(&c, LARGE_BLOCK + BLOCK_ALIGN);
        assert_int_equal(last_write_end % FILES_ALIGN, 0);
    }
    check_after_power_failure(&c);
}

static void test_small_blocks_overwrite_zeros(void **state)
{
    (void)state;
    struct counted_store c = new_store();
    written_percent(&c, SMALL_BLOCK);
    assert_in_range(written_percent(&c, SMALL_BLOCK), 195, 205);
    assert_int_equal(files_mem_ops(c.disk, FILES_MEM_ALLOCATE), 0);
    check_after_power_failure(&c);
}

static void test_small_blocks_bring_zeros_to_an_allocated_segment(void **state)
{
    (void)state;
    struct counted_store c = new_store();
    written_percent(&c, LARGE_BLOCK);
    uint64_t bytes_before = written_bytes, writes_before = writes;
    for (int i = 0; i < 100; i++) {
        append_block(&c, BLOCK_ALIGN);
    }
    assert_int_equal(writes - writes_before, 100);
    assert_in_range(written_bytes - bytes_before - 100 * BLOCK_ALIGN, 512 * 1024, 520 * 1024);
    check_after_power_failure(&c);
}

static void test_zeros_are_written_if_allocation_is_unsupported(void **state)
{
    (void)state;
    struct counted_store c = new_store();
    written_percent(&c, LARGE_BLOCK);
    files_mem_fail(c.disk, FILES_MEM_ALLOCATE, 1, EOPNOTSUPP);
    assert_in_range(written_percent(&c, LARGE_BLOCK), 124, 126);
    check_after_power_failure(&c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_large_blocks_are_written_once),
        cmocka_unit_test(test_writes_to_an_allocated_segment_end_with_a_whole_page),
        cmocka_unit_test(test_small_blocks_overwrite_zeros),
        cmocka_unit_test(test_small_blocks_bring_zeros_to_an_allocated_segment),
        cmocka_unit_test(test_zeros_are_written_if_allocation_is_unsupported),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
