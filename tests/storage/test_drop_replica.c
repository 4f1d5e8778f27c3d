/* Tests the removal of a replica from a store (docs/internals/disk.md, "The end of a replica"). The removal is logged,
 * the files are deleted, and then a new replica of the group may start. Power is lost before each file operation in
 * turn, and recovery must find the complete old replica, no replica, or the new one. */
#include "backlog_fixture.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { GROUP = 0, OTHER = 1, OLD_TERM = 5, NEXT_TERM = 6, OLD_ENTRIES = 60, SEEDS = 4 };

enum stage { OLD, ENDING, ENDED, BEGINNING, NEXT };

struct run {
    struct files_mem *disk;
    enum stage stage;
    struct model old, next;
    uint64_t crashes, seen[NEXT + 1];
};

static bool has_files(const struct files_mem *disk)
{
    bool found = backlog_count(disk, GROUP) > 0;
    for (size_t i = 0; files_mem_name(disk, i) != NULL; i++) {
        found = found || strncmp(files_mem_name(disk, i), "snap-00000000-", 14) == 0;
    }
    return found;
}

static enum stage found(const struct run *w, const struct files_mem *disk, const struct store_recovery *r)
{
    const struct store_group *g = &r->groups[GROUP];
    if (g->commit == STORE_ENDED) {
        assert_true(g->term == OLD_TERM && g->n_entries == 0 && g->snapshot_index == 0 && !has_files(disk));
        return ENDED;
    }
    bool old = g->term == OLD_TERM;
    assert_true(model_equals(old ? &w->old : &w->next, r));
    return old ? OLD : NEXT;
}

static void lose_power(void *arg, enum files_mem_op op, const char *path)
{
    struct run *w = arg;
    (void)path;
    if (op == FILES_MEM_PREAD || op == FILES_MEM_LIST || op == FILES_MEM_OPEN) {
        return;
    }
    for (uint32_t seed = 0; seed < SEEDS; seed++) {
        struct prng g;
        struct store_recovery r;
        struct buf error = {0};
        prng_init(&g, w->crashes * 100 + seed);
        struct files_mem *disk = files_mem_clone(w->disk);
        files_mem_crash(disk, &g);
        enum store_status st = reopen(disk, &r, &error);
        if (st != STORE_OK) {
            fail_msg("stage %d, crash %lu: %.*s", w->stage, w->crashes, (int)error.len, (const char *)error.ptr);
        }
        enum stage is = found(w, disk, &r);
        bool expected = w->stage == ENDING      ? is == OLD || is == ENDED
                        : w->stage == BEGINNING ? is == ENDED || is == NEXT
                                                : is == w->stage;
        assert_true(expected);
        w->seen[is]++;
        store_recovered_free(&r);
        buf_fini(&error);
        files_mem_free(disk);
    }
    w->crashes++;
}

static void fill(struct store *s, struct model *m, uint32_t group, uint64_t term, uint32_t entries)
{
    struct buf b = {0};
    for (uint32_t i = 0; i < entries; i += 10) {
        model_hard_state(m, &b, group, term, 1, i);
        model_entries(m, &b, group, i + 1, 10, term);
        append_sync(s, &b);
    }
    buf_fini(&b);
}

static void log_removal(struct store *s)
{
    struct buf b = {0};
    log_put_hard_state(&b, GROUP, OLD_TERM, 0, STORE_ENDED);
    append_sync(s, &b);
    buf_fini(&b);
}

static void test_power_is_lost_while_a_replica_is_replaced(void **state)
{
    (void)state;
    struct run *w = calloc(1, sizeof *w);
    w->disk = files_mem_new();
    struct store *s = fixture_open(w->disk, NULL);
    fill(s, &w->old, GROUP, OLD_TERM, OLD_ENTRIES);
    assert_int_equal(backlog_put(s, GROUP, 1, 0, 1024), STORE_OK);
    assert_int_equal(backlog_snapshot(s, GROUP, 40, OLD_TERM, &(struct backlog_list){1, {{1, 1000}}}), STORE_OK);
    files_mem_on_op(w->disk, lose_power, w);
    w->stage = ENDING;
    log_removal(s);
    w->stage = ENDED;
    assert_int_equal(store_drop(s, GROUP), STORE_OK);
    assert_false(has_files(w->disk));
    w->stage = BEGINNING;
    struct buf b = {0};
    model_hard_state(&w->next, &b, GROUP, NEXT_TERM, UINT32_MAX, 0);
    model_entries(&w->next, &b, GROUP, 1, 20, NEXT_TERM);
    append_sync(s, &b);
    w->stage = NEXT;
    /* This index is below that of the old replica's snapshot. */
    assert_int_equal(snapshot_make(s, GROUP, 15, NEXT_TERM), STORE_OK);
    files_mem_on_op(w->disk, NULL, NULL);
    assert_true(w->seen[OLD] > 0 && w->seen[ENDED] > 0 && w->seen[NEXT] > 0);
    buf_fini(&b);
    store_abandon(s);
    files_mem_free(w->disk);
    free(w);
}

static uint64_t trimmed_to(struct store *s)
{
    uint64_t limits[GROUPS] = {UINT64_MAX, UINT64_MAX, UINT64_MAX};
    assert_int_equal(store_trim(s, limits), STORE_OK);
    return segments_of(s);
}

/* Checks that a removed replica's entries no longer prevent the log from being trimmed. */
static void check_log_is_trimmed(bool started_again)
{
    struct model m = {0};
    struct files_mem *disk = files_mem_new();
    struct store *s = fixture_open(disk, NULL);
    fill(s, &m, GROUP, OLD_TERM, 20);
    append_until(s, &m, 5);
    assert_int_equal(trimmed_to(s), 5);
    log_removal(s);
    assert_int_equal(trimmed_to(s), 5); /* The log is kept until the replica's files are deleted. */
    if (started_again) {
        store_abandon(s);
        s = fixture_open(disk, NULL);
    } else {
        assert_int_equal(store_drop(s, GROUP), STORE_OK);
    }
    assert_int_equal(trimmed_to(s), 1);
    store_close(s);
    s = fixture_open(disk, NULL); /* The remaining segment's preamble must be enough to reopen the store. */
    store_close(s);
    files_mem_free(disk);
}

static void test_the_log_is_trimmed_after_a_removal(void **state)
{
    (void)state;
    check_log_is_trimmed(false);
}

static void test_the_log_is_trimmed_after_a_restart(void **state)
{
    (void)state;
    check_log_is_trimmed(true);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_power_is_lost_while_a_replica_is_replaced),
        cmocka_unit_test(test_the_log_is_trimmed_after_a_removal),
        cmocka_unit_test(test_the_log_is_trimmed_after_a_restart),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
