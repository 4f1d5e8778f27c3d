/* Tests the rewriting of chunks and the reading of single blocks, with chunks of the real size. */
#include "queue_log_fixture.h"

#include "nodes/queue_node/log/queue_log_bft.h"
#include "nodes/queue_node/log/queue_log_compaction.h"
#include "utils/hash.h"

enum { MESSAGES = 8000, SMALL = 1000, LARGE = 100 * 1000, MIB = 1 << 20, ROUNDS = 6 };

static struct fake_backlog other;
static struct queue_log_options options;
static bool is_finished[MESSAGES], is_upgraded, has_large_ones;
static uint64_t read_bytes;

static uint64_t count_needed(void *arg, uint64_t topic, uint32_t partition, uint64_t from, uint64_t to, uint64_t *work)
{
    (void)arg, (void)topic, (void)partition;
    uint64_t count = 0;
    for (uint64_t offset = from; offset <= to; offset++) {
        count += !is_finished[offset];
    }
    *work += count;
    return count;
}

static bool needed(struct fake_backlog *b, uint64_t topic, uint32_t partition, uint64_t from, uint64_t to)
{
    return count_needed(b, topic, partition, from, to, &(uint64_t){0}) > 0;
}

static bool compacts(void *arg)
{
    (void)arg;
    return is_upgraded;
}

static bool read_now(void *arg, uint64_t file, uint64_t offset, uint32_t bytes, struct buf *out)
{
    buf_append(out, fake_file(arg, file)->bytes.ptr + offset, bytes);
    return true;
}

static int start(void **state)
{
    (void)state;
    options = (struct queue_log_options){.file_base = 1,
                                         .young_bytes = MIB,
                                         .cache_bytes = MIB / 2,
                                         .file_bytes = MIB,
                                         .slack_bytes = MIB / 16,
                                         .read_now = read_now,
                                         .compacts = compacts,
                                         .count_needed = count_needed};
    memset(is_finished, 0, sizeof is_finished);
    is_upgraded = true;
    has_large_ones = false;
    fake_init(&disk, &options);
    disk.needed = needed;
    return 0;
}

static slice_t body_of(uint64_t offset)
{
    static uint8_t body[LARGE];
    le64_put(body, offset);
    return slice_of(body, !has_large_ones ? SMALL : offset % 100 == 0 ? LARGE : sizeof offset);
}

static void publish(struct fake_backlog *b)
{
    for (uint64_t offset = 0; offset < MESSAGES; offset++) {
        queue_log_append(b->q, &(struct queue_appended){TOPIC, 0, offset, {offset + 1, 2}, 0, body_of(offset)});
        fake_write_all(b);
    }
}

static void run_disk(struct fake_backlog *b)
{
    do {
        queue_log_compact(b->q);
        queue_log_check(b->q);
        read_bytes += b->n_reads > 0 ? b->reads[0].bytes : 0;
    } while (fake_read(b, true, false) || fake_write(b, true));
}

static void compact(void)
{
    for (int i = 0; i < ROUNDS; i++) {
        queue_log_set_conditions(disk.q,
                                 &(struct compaction_conditions){.has_changed = i == 0, .spare_bytes = UINT64_MAX});
        queue_log_tidy(disk.q);
        run_disk(&disk);
    }
}

/* Takes a snapshot, and restarts from it. Returns the real size of its files. */
static uint64_t restart(void)
{
    struct buf table = {0}, files = {0};
    uint64_t bytes = 0;
    queue_log_snapshot(disk.q, &table, &files);
    fake_write_all(&disk);
    for (size_t i = 0; i < files.len; i += 16) {
        bytes += fake_file(&disk, le64_get(files.ptr + i))->bytes.len;
    }
    options.file_base += 1000;
    fake_restart(&disk, &options);
    assert_true(queue_log_restore(disk.q, buf_slice(&table)));
    buf_fini(&table);
    buf_fini(&files);
    return bytes;
}

static enum queue_log_got deliver(uint64_t offset)
{
    struct queue_message m;
    enum queue_log_got got;
    while ((got = queue_log_get(disk.q, TOPIC, 0, offset, &m)) == QUEUE_LOG_LOADING) {
        read_bytes += disk.reads[0].bytes;
        assert_true(fake_read(&disk, true, false));
    }
    assert_true(got != QUEUE_LOG_OK || (m.id.ms == offset + 1 && m.id.seq == 2 && slice_eq(m.body, body_of(offset))));
    return got;
}

/* Reads all needed messages, and returns their bytes. */
static uint64_t retained_bytes(void)
{
    uint64_t bytes = 0;
    for (uint64_t offset = 0; offset < MESSAGES; offset++) {
        if (!is_finished[offset]) {
            assert_int_equal(deliver(offset), QUEUE_LOG_OK);
            bytes += RECORD - BODY + body_of(offset).len;
        }
    }
    return bytes;
}

static void assert_compacts(void)
{
    compact();
    uint64_t bytes = restart();
    assert_true(bytes <= 3 * retained_bytes() + options.slack_bytes);
}

static void keep_one_in(uint64_t n)
{
    for (uint64_t offset = 0; offset < MESSAGES; offset++) {
        is_finished[offset] |= offset % n != 0;
    }
}

static void existing_data_shrinks_after_the_upgrade(void **state)
{
    (void)state;
    is_upgraded = false;
    publish(&disk);
    keep_one_in(2);
    compact();
    assert_true(restart() > (uint64_t)MESSAGES * SMALL);
    is_upgraded = true;
    for (uint64_t n = 4; n < MESSAGES; n *= 4) {
        keep_one_in(n);
        assert_compacts();
    }
    compact();
    uint64_t operations = disk.all_reads + disk.all_writes;
    compact();
    assert_int_equal(disk.all_reads + disk.all_writes, operations);
}

static void a_few_large_finished_messages_are_noticed(void **state)
{
    (void)state;
    has_large_ones = true;
    publish(&disk);
    restart();
    for (uint64_t offset = 0; offset < MESSAGES; offset += 100) {
        is_finished[offset] = true;
    }
    assert_compacts();
}

static void the_obsolete_end_of_a_restored_file_is_freed(void **state)
{
    (void)state;
    publish(&disk);
    restart();
    memset(is_finished + 255, true, MESSAGES - 255);
    queue_log_trim(disk.q, TOPIC, 0, MESSAGES);
    assert_true(restart() > MIB / 2);
    compact();
    assert_true(restart() < MIB / 2);
}

static void a_failed_write_loses_nothing(void **state)
{
    (void)state;
    publish(&disk);
    restart();
    keep_one_in(10);
    for (int i = 0; i < ROUNDS; i++) {
        queue_log_tidy(disk.q);
        while (fake_write(&disk, false) || fake_read(&disk, true, false)) {
            queue_log_compact(disk.q);
        }
    }
    assert_true(disk.failed_writes > 0);
    assert_compacts();
}

static void random_deliveries_read_little(void **state)
{
    (void)state;
    publish(&disk);
    restart();
    read_bytes = 0;
    for (uint64_t i = 1; i <= MESSAGES; i++) {
        uint64_t offset = i * 3037 % MESSAGES;
        assert_int_equal(deliver(offset), QUEUE_LOG_OK);
        is_finished[offset] = true;
        if (i % 200 == 0) {
            compact();
            assert_true(read_bytes <= i * 16 * SMALL);
        }
    }
}

static void a_sequential_reader_gets_whole_chunks(void **state)
{
    (void)state;
    publish(&disk);
    restart();
    retained_bytes();
    assert_true(disk.all_reads < MESSAGES / 100);
}

static void a_damaged_index_or_block_is_not_served(void **state)
{
    (void)state;
    publish(&disk);
    for (size_t at = HEAD; at < 2 * (size_t)SMALL; at += 7) {
        restart();
        disk.files[0].bytes.ptr[at] ^= 1;
        assert_int_equal(deliver(0), QUEUE_LOG_DAMAGED);
        disk.files[0].bytes.ptr[at] ^= 1;
    }
}

static void apply_on_both(struct buf *rewrites)
{
    assert_true(queue_log_apply_rewrites(disk.q, buf_slice(rewrites)));
    assert_true(queue_log_apply_rewrites(other.q, buf_slice(rewrites)));
    buf_fini(rewrites);
}

/* The other replica never sweeps, and has its chunks in memory. */
static void pbft_replicas_agree_and_get_below_the_chunk_limit(void **state)
{
    (void)state;
    struct buf rewrites = {0}, tables[2] = {0}, unused = {0};
    options.digest = fake_digest;
    fake_restart(&disk, &options);
    options.young_bytes = UINT32_MAX;
    fake_init(&other, &options);
    other.needed = needed;
    publish(&disk);
    publish(&other);
    keep_one_in(300);
    assert_true(queue_log_full(disk.q, 16) && queue_log_full(other.q, 16));
    compact();
    for (uint64_t i = 0; i < 8; i++) { /* A faulty replica proposes arbitrary ranges. */
        buf_put_u64(&rewrites, TOPIC);
        buf_put_u32(&rewrites, 0);
        buf_put_u64(&rewrites, i > 0 ? hash_u64(i) % MESSAGES : UINT64_MAX);
        buf_put_u32(&rewrites, 700);
    }
    do {
        apply_on_both(&rewrites);
        compact();
    } while (queue_log_take_rewrites(disk.q, &rewrites));
    assert_false(queue_log_full(disk.q, 16) || queue_log_full(other.q, 16));
    queue_log_bft_snapshot(disk.q, &tables[0], &unused, &unused);
    queue_log_bft_snapshot(other.q, &tables[1], &unused, &unused);
    assert_true(slice_eq(buf_slice(&tables[0]), buf_slice(&tables[1])));
    retained_bytes();
    buf_fini(&rewrites);
    buf_fini(&tables[0]);
    buf_fini(&tables[1]);
    buf_fini(&unused);
    fake_fini(&other);
}

/* A pass misses the chunks that are still being written, which must not count as finished. */
static void low_space_does_not_copy_a_growing_backlog(void **state)
{
    (void)state;
    for (uint64_t offset = 0; offset < MESSAGES; offset++) {
        queue_log_append(disk.q, &(struct queue_appended){TOPIC, 0, offset, {offset + 1, 2}, 0, body_of(offset)});
        if (offset % 700 == 0) {
            fake_write(&disk, true);
            queue_log_set_conditions(disk.q, &(struct compaction_conditions){.is_space_low = true, .spare_bytes = MIB});
            queue_log_tidy(disk.q);
            assert_false(queue_log_is_emptying(disk.q));
            fake_write_all(&disk);
        }
    }
}

#define CASE(name) cmocka_unit_test_setup_teardown(name, start, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        CASE(existing_data_shrinks_after_the_upgrade),
        CASE(a_few_large_finished_messages_are_noticed),
        CASE(the_obsolete_end_of_a_restored_file_is_freed),
        CASE(low_space_does_not_copy_a_growing_backlog),
        CASE(a_failed_write_loses_nothing),
        CASE(random_deliveries_read_little),
        CASE(a_sequential_reader_gets_whole_chunks),
        CASE(a_damaged_index_or_block_is_not_served),
        CASE(pbft_replicas_agree_and_get_below_the_chunk_limit),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
