/* Tests that a consensus protocol's notes are recovered at start-up, even after the segment that held them was
 * trimmed. */
#include "fixture.h"

enum { GROUP = 1 };

static void expect_notes(struct files_mem *disk, const char *notes)
{
    struct store_recovery r;
    struct buf error = {0};
    assert_int_equal(reopen(disk, &r, &error), STORE_OK);
    assert_true(slice_eq(buf_slice(&r.groups[GROUP].notes), slice_str(notes)));
    assert_int_equal(r.groups[0].notes.len, 0);
    store_recovered_free(&r);
}

static void note(struct store *s, bool replace, const char *notes)
{
    struct buf b = {0};
    log_put_notes(&b, GROUP, replace, slice_str(notes));
    append_sync(s, &b);
    buf_fini(&b);
}

/* Appends until the log has two more segments, and then trims the older ones. */
static void roll_and_trim(struct store *s, struct model *m)
{
    const uint64_t limits[GROUPS] = {UINT64_MAX, UINT64_MAX, UINT64_MAX};
    append_until(s, m, segments_of(s) + 2);
    assert_int_equal(store_trim(s, limits), STORE_OK);
    assert_true(segments_of(s) < 3);
}

static void test_notes_outlive_their_segment(void **state)
{
    (void)state;
    struct model m = {0};
    struct files_mem *disk = files_mem_new();
    struct store *s = fixture_open(disk, NULL);
    note(s, false, "one");
    note(s, false, " two");
    expect_notes(disk, "one two");
    roll_and_trim(s, &m);
    expect_notes(disk, "one two");
    note(s, true, "three");
    note(s, false, " four");
    roll_and_trim(s, &m);
    store_abandon(s);
    s = fixture_open(disk, NULL);
    roll_and_trim(s, &m);
    expect_notes(disk, "three four");
    struct buf b = {0};
    log_put_hard_state(&b, GROUP, 1, 0, STORE_ENDED);
    append_sync(s, &b);
    buf_fini(&b);
    expect_notes(disk, "");
    store_close(s);
    expect_notes(disk, "");
    files_mem_free(disk);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_notes_outlive_their_segment)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
