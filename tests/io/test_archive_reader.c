/* Tests that an archive's reader returns each entry once, however its files arrive, and never passes a defect. */
#include "communication/compressed_record.h"
#include "consensus/consensus.h"
#include "io/offline/archive_reader.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include <cmocka.h>

/* Segment n has the entries 4n + 1 to 4n + 4 of one group, with a mark after every second one. Its second run is
 * compressed. */
enum { SEGMENTS = 3, CLUSTER = 7 };

struct fixture {
    char dir[64], path[200];
    struct buf bytes;
    struct archive_reader *reader;
    uint64_t applied;
};

static void encode(struct fixture *f, uint64_t segment, uint64_t chain, uint64_t cluster)
{
    struct archive_mark mark = {.cluster_id = cluster, .groups = 1, .index = {4 * segment}};
    struct buf entries = {0}, run = {0};
    buf_clear(&f->bytes);
    archive_put_head(&f->bytes, &(struct archive_head){.segment = segment, .chain = chain, .is_compressed = true});
    archive_put_mark(&f->bytes, &mark);
    for (int step = 0; step < 2; step++) {
        uint64_t first = mark.index[0] + 1;
        entry_encode(&entries, ++mark.index[0], ENTRY_NORMAL, slice_of((char[100]){0}, 100));
        entry_encode(&entries, ++mark.index[0], ENTRY_NORMAL, SLICE_LIT("the term equals the index"));
        archive_put_run(&run, &(struct archive_run){.count = 2, .first = first, .entries = buf_slice(&entries)});
        if (step == 1) {
            compressed_record_pack(&run);
            assert_int_equal(run.ptr[0], COMPRESSED_RECORD);
        }
        buf_append_slice(&f->bytes, buf_slice(&run));
        buf_fini(&run);
        archive_put_mark(&f->bytes, &mark);
        buf_fini(&entries);
    }
    archive_put_end(&f->bytes);
}

static const char *path_of(struct fixture *f, enum archive_kind kind, uint64_t segment)
{
    char name[ARCHIVE_NAME_BYTES];
    archive_name(&(struct archive_file){.kind = kind, .segment = segment}, name);
    snprintf(f->path, sizeof f->path, "%s/%s", f->dir, name);
    return f->path;
}

static void store(struct fixture *f, enum archive_kind kind, uint64_t segment, size_t len)
{
    FILE *file = fopen(path_of(f, kind, segment), "w");
    assert_int_equal(fwrite(f->bytes.ptr, 1, len, file), len);
    fclose(file);
}

static void ship(struct fixture *f, uint64_t segment, uint64_t chain, uint64_t cluster)
{
    encode(f, segment, chain, cluster);
    store(f, ARCHIVE_SEGMENT, segment, f->bytes.len);
}

static enum archive_status replay(struct fixture *f)
{
    struct archive_step step;
    struct archive_run run;
    struct entry e;
    enum archive_status status;
    while ((status = archive_next_mark(f->reader, &step)) == ARCHIVE_OK) {
        while (archive_next_run(f->reader, &run) == ARCHIVE_OK) {
            assert_int_equal(run.first, f->applied + 1);
            for (struct reader r = reader_of(run.entries); entry_decode(&r, &e);) {
                assert_int_equal(e.term, ++f->applied);
            }
        }
        assert_true(step.restorable ? f->applied == step.mark->index[0] : f->applied > step.mark->index[0]);
    }
    return status;
}

/* The base ends in the middle of a run. */
static void start_over(struct fixture *f)
{
    archive_close(f->reader);
    f->applied = 5;
    f->reader = archive_open(f->dir, 1, &f->applied, 1);
}

static int set_up(void **state)
{
    static struct fixture f;
    f = (struct fixture){.dir = "archive-reader-XXXXXX"};
    *state = &f;
    start_over(&f);
    return mkdtemp(f.dir) == NULL;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;
    for (uint64_t segment = 1; segment <= SEGMENTS; segment++) {
        unlink(path_of(f, ARCHIVE_SEGMENT, segment));
        unlink(path_of(f, ARCHIVE_OPEN_SEGMENT, segment));
    }
    archive_close(f->reader);
    buf_fini(&f->bytes);
    return rmdir(f->dir);
}

static void test_files_arrive_in_parts_and_out_of_order(void **state)
{
    struct fixture *f = *state;
    encode(f, 1, 1, CLUSTER);
    for (size_t len = 0; len < f->bytes.len - 20; len++) {
        store(f, ARCHIVE_OPEN_SEGMENT, 1, len);
        assert_int_equal(replay(f), ARCHIVE_END);
    }
    assert_int_equal(f->applied, 6);
    for (size_t len = 0; len < f->bytes.len; len++) {
        store(f, ARCHIVE_SEGMENT, 1, len);
        assert_int_equal(replay(f), ARCHIVE_INCOMPLETE);
    }
    ship(f, 1, 1, CLUSTER);
    assert_int_equal(replay(f), ARCHIVE_END);
    ship(f, 3, 1, CLUSTER);
    assert_int_equal(replay(f), ARCHIVE_INCOMPLETE);
    assert_non_null(strstr(archive_problem(f->reader), "02.segment is missing"));
    ship(f, 2, 1, CLUSTER);
    assert_int_equal(replay(f), ARCHIVE_END);
    assert_int_equal(f->applied, 16);
}

static void test_every_damaged_byte_is_found_and_can_be_repaired(void **state)
{
    struct fixture *f = *state;
    ship(f, 1, 1, CLUSTER);
    for (size_t at = 0; at < f->bytes.len; at++) {
        start_over(f);
        f->bytes.ptr[at] ^= 1;
        store(f, ARCHIVE_SEGMENT, 1, f->bytes.len);
        assert_in_range(replay(f), ARCHIVE_INCOMPLETE, ARCHIVE_DAMAGED);
        unlink(f->path);
        ship(f, 1, 1, CLUSTER);
        assert_int_equal(replay(f), ARCHIVE_END);
        assert_int_equal(f->applied, 8);
    }
}

static void test_gaps_and_other_clusters_are_not_passed(void **state)
{
    struct fixture *f = *state;
    ship(f, 1, 1, CLUSTER);
    ship(f, 2, 2, CLUSTER);
    assert_int_equal(replay(f), ARCHIVE_GAP);
    ship(f, 2, 1, CLUSTER + 1);
    assert_int_equal(replay(f), ARCHIVE_DAMAGED);
    assert_int_equal(f->applied, 8);
    archive_close(f->reader);
    f->reader = archive_open(f->dir, 1, &(uint64_t){3}, 1);
    assert_int_equal(replay(f), ARCHIVE_GAP);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_files_arrive_in_parts_and_out_of_order, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_every_damaged_byte_is_found_and_can_be_repaired, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_gaps_and_other_clusters_are_not_passed, set_up, tear_down),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
