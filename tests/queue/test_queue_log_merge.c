/* Tests that a follower assembles a leader's messages from its own chunks and as few fetched ones as possible, although
 * the two have divided their messages differently. */
#include "queue_log_fixture.h"

#include "nodes/queue_node/log/queue_log_merge.h"

#include <stdlib.h>

/* The leader's files, and its table as a queue_log. The fixture's `disk` is the follower's. */
static struct fake_backlog *leader;

/* Writes the leader's messages in chunks of ten, and leaves the fixture with an empty disk. */
static void lead(uint64_t from, uint64_t to)
{
    write_backlog(0, from, to);
    leader = malloc(sizeof *leader);
    assert_non_null(leader);
    *leader = disk;
    struct queue_log_options sizes = SIZES;
    sizes.file_base = 500;
    sizes.chunk_bytes = HEAD + 7 * RECORD;
    fake_init(&disk, &sizes);
}

/* Replaces the follower's queue_log by an empty one on the same files, and returns the old one. */
static struct queue_log *begin_merge(uint64_t file_base)
{
    struct queue_log *own = disk.q;
    struct queue_log_options sizes = SIZES;
    sizes.file_base = file_base;
    fake_write_all(&disk);
    disk.q = NULL;
    fake_restart(&disk, &sizes);
    queue_log_merge_own(disk.q, leader->q, own);
    return own;
}

/* Fetches at most `max` of the missing chunks, and returns how many were missing. */
static size_t fetch(size_t max)
{
    struct buf locations = {0};
    queue_log_missing(disk.q, leader->q, &locations);
    struct reader r = reader_of(buf_slice(&locations));
    size_t missing = 0;
    for (; reader_left(&r) > 0; missing++) {
        const struct fake_file *file = fake_file(leader, reader_u64(&r));
        uint32_t at = reader_u32(&r), bytes = reader_u32(&r);
        assert_true(missing >= max ||
                    queue_log_merge_fetched(disk.q, leader->q, slice_of(file->bytes.ptr + at, bytes)));
    }
    buf_fini(&locations);
    fake_write_all(&disk);
    return missing;
}

static void finish(struct queue_log *own)
{
    queue_log_free(own);
    fake_fini(leader);
    free(leader);
}

static void test_only_the_missing_chunks_are_fetched(void **state)
{
    (void)state;
    for (uint64_t has = 0; has <= 100; has++) {
        lead(20, 100);
        append_range(0, 0, has); /* The newest of these are in memory only. */
        struct queue_log *own = begin_merge(900);
        assert_int_equal(fetch(SIZE_MAX), has < 20 ? 8 : 10 - has / 10);
        assert_readable(0, 20, 100);
        assert_int_equal(get(0, 0), QUEUE_LOG_GONE);
        assert_int_equal(fetch(0), 0);
        finish(own);
        fake_fini(&disk);
        fake_init(&disk, &SIZES);
    }
}

static void test_a_second_transfer_keeps_what_the_first_has_fetched(void **state)
{
    (void)state;
    lead(0, 100);
    write_backlog(0, 0, 25);
    queue_log_free(begin_merge(900));
    assert_int_equal(fetch(3), 8);
    struct queue_log *earlier = begin_merge(1200);
    assert_int_equal(fetch(SIZE_MAX), 5);
    assert_readable(0, 0, 100);
    finish(earlier);
}

/* The follower has fetched these messages from an earlier leader, whose snapshot was newer. */
static void test_messages_beyond_the_snapshot_are_left_out(void **state)
{
    (void)state;
    lead(0, 30);
    write_backlog(0, 0, 50);
    struct queue_log *earlier = begin_merge(900);
    assert_int_equal(fetch(SIZE_MAX), 1);
    assert_int_equal(get(0, 30), QUEUE_LOG_GONE);
    append_range(0, 30, 50);
    assert_readable(0, 0, 50);
    finish(earlier);
}

static void test_a_damaged_chunk_is_refused(void **state)
{
    (void)state;
    lead(0, 10);
    struct queue_log *own = begin_merge(900);
    uint8_t *bytes = fake_file(leader, SIZES.file_base)->bytes.ptr;
    for (size_t i = 0; i < CHUNK; i++) {
        bytes[i] ^= 1;
        assert_false(queue_log_merge_fetched(disk.q, leader->q, slice_of(bytes, CHUNK)));
        bytes[i] ^= 1;
    }
    assert_int_equal(fetch(SIZE_MAX), 1);
    finish(own);
}

static void test_a_chunk_whose_beginning_is_missing_is_fetched(void **state)
{
    (void)state;
    lead(0, 100);
    write_backlog(0, 25, 100);
    struct queue_log *own = begin_merge(900);
    fetch(SIZE_MAX);
    assert_readable(0, 0, 100);
    finish(own);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_only_the_missing_chunks_are_fetched),
        TEST(test_a_second_transfer_keeps_what_the_first_has_fetched),
        TEST(test_messages_beyond_the_snapshot_are_left_out),
        TEST(test_a_damaged_chunk_is_refused),
        TEST(test_a_chunk_whose_beginning_is_missing_is_fetched),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
