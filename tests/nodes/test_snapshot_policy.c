/* Tests the policy that decides when a group takes a snapshot, using an arithmetic model of the disk. It covers states
 * from 1 MB to 100 GB, even and uneven loads, and disks that fill up. */
#include "nodes/base_node/snapshots/snapshot_policy.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#define MB UINT64_C(1000000)
#define GB (1000 * MB)
enum { GROUPS = 6 };

struct play {
    struct snapshot_disk disk;
    uint64_t at; /* The total bytes written to the log. */
    /* The log position of each group's first write since its snapshot, or UINT64_MAX if there is none. */
    uint64_t from[GROUPS];
    uint64_t live[GROUPS];   /* The size that a snapshot would have now. */
    uint64_t newest[GROUPS]; /* The size of the newest snapshot. */
    uint64_t disk_bytes;     /* The size of the disk, or 0 for unlimited. */
    uint64_t snapshots, snapshot_bytes, log_most;
};

static void play_begin(struct play *p, uint64_t disk_bytes)
{
    memset(p, 0, sizeof *p);
    p->disk = (struct snapshot_disk){.log_min = 64 * MB, .free_bytes = UINT64_MAX};
    p->disk_bytes = disk_bytes;
    p->at = 1;
    for (int g = 0; g < GROUPS; g++) {
        p->from[g] = UINT64_MAX;
    }
}

static void measure(struct play *p)
{
    uint64_t oldest = p->at;
    p->disk.state = p->disk.grown = 0;
    for (int g = 0; g < GROUPS; g++) {
        oldest = p->from[g] < oldest ? p->from[g] : oldest;
        p->disk.state += p->newest[g];
        p->disk.grown += p->newest[g] > 0 ? p->live[g] - p->newest[g] : 0;
    }
    p->disk.log = p->at - oldest;
    p->log_most = p->disk.log > p->log_most ? p->disk.log : p->log_most;
    if (p->disk_bytes > 0) {
        assert_true(p->disk.log + p->disk.state <= p->disk_bytes);
        p->disk.free_bytes = p->disk_bytes - p->disk.log - p->disk.state;
    }
}

static void write_to(struct play *p, int g, uint64_t bytes, uint64_t grows)
{
    p->from[g] = p->from[g] < p->at ? p->from[g] : p->at;
    p->at += bytes;
    p->live[g] += grows;
    measure(p);
    for (int i = 0; i < GROUPS; i++) {
        struct snapshot_group use = {.log = p->from[i] == UINT64_MAX ? 0 : p->at - p->from[i],
                                     .state = p->newest[i],
                                     .dead = p->newest[i] > p->live[i] ? p->newest[i] - p->live[i] : 0};
        if (snapshot_is_due(&p->disk, &use)) {
            assert_true(p->live[i] <= p->disk.free_bytes); /* The new snapshot must fit beside the old one. */
            p->snapshots++;
            p->snapshot_bytes += p->newest[i] = p->live[i];
            p->from[i] = UINT64_MAX;
            measure(p);
        }
    }
}

/* Grows the total state to `state` bytes and then overwrites it five times. Writes go to the groups in `share`, in
 * rotation. */
static void play_load(struct play *p, uint64_t state, const int *share, int shares)
{
    uint64_t step = state / 2000;
    for (uint64_t done = 0, i = 0; done < 6 * state; done += step, i++) {
        write_to(p, share[i % (uint64_t)shares], step, done < state ? step : 0);
    }
}

static const int even[] = {0, 1, 2, 3, 4, 5}, uneven[] = {0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0}, one[] = {3};

/* Snapshots should add about half a byte to each byte of log. */
static void test_snapshots_write_little_at_any_size(void **state)
{
    (void)state;
    const struct {
        const int *share;
        int n;
    } loads[] = {{even, 6}, {uneven, 16}, {one, 1}};
    for (uint64_t size = MB; size <= 100 * GB; size *= 10) {
        for (size_t l = 0; l < 3; l++) {
            struct play p;
            play_begin(&p, 0);
            play_load(&p, size, loads[l].share, loads[l].n);
            assert_true(p.snapshot_bytes <= p.at * 6 / 10);
            assert_true(p.log_most <= (size > 32 * MB ? 2 * size : 64 * MB) + size / 1000);
            assert_true(size < 64 * MB || p.snapshots > 0);
        }
    }
}

static void test_the_log_may_be_twice_as_large_as_new_snapshots(void **state)
{
    (void)state;
    struct snapshot_disk d = {.log_min = 64 * MB, .state = GB, .grown = 2 * GB, .free_bytes = UINT64_MAX};
    assert_false(snapshot_is_due(&d, &(struct snapshot_group){.log = 6 * GB - 1, .state = GB}));
    assert_true(snapshot_is_due(&d, &(struct snapshot_group){.log = 6 * GB, .state = GB}));
}

static void test_an_idle_group_does_not_hold_the_log(void **state)
{
    (void)state;
    struct play p;
    play_begin(&p, 0);
    for (int g = 1; g < GROUPS; g++) {
        write_to(&p, g, 100, 100);
    }
    for (int i = 0; i < 100000; i++) {
        write_to(&p, 0, MB, 0);
    }
    assert_true(p.log_most <= 65 * MB);
    assert_true(p.snapshots < 2000 + GROUPS);
    assert_int_equal(p.newest[3], 100);
}

/* On a nearly full disk the log is kept short, at the cost of more snapshots, so that the next snapshot always fits.
 * write_to asserts that it does. */
static void test_the_log_leaves_room_for_snapshots(void **state)
{
    (void)state;
    for (uint64_t size = 100 * MB; size <= 100 * GB; size *= 10) {
        struct play p;
        play_begin(&p, size * 8 / 5);
        play_load(&p, size, even, 6);
        assert_true(p.snapshot_bytes <= 8 * p.at);
        assert_true(p.log_most < size / 2);
    }
}

static void test_deleted_data_triggers_a_snapshot(void **state)
{
    (void)state;
    struct snapshot_disk d = {.log_min = 64 * MB, .state = 8 * GB, .log = 100 * MB, .free_bytes = 100 * GB};
    assert_true(snapshot_is_due(&d, &(struct snapshot_group){.log = 100, .state = GB, .dead = GB}));
    assert_true(snapshot_is_due(&d, &(struct snapshot_group){.state = GB, .dead = GB / 2}));
    /* This snapshot would write more than it frees. */
    assert_false(snapshot_is_due(&d, &(struct snapshot_group){.state = GB, .dead = GB / 3}));
    assert_false(snapshot_is_due(&d, &(struct snapshot_group){.log = 5 * MB, .state = 100, .dead = MB}));
    assert_false(snapshot_is_due(&d, &(struct snapshot_group){0}));
}

static void test_low_disk_space_makes_small_gains_worthwhile(void **state)
{
    (void)state;
    struct snapshot_disk d = {.log_min = 64 * MB, .state = GB, .log = 48 * MB, .free_bytes = 10 * MB, .low = true};
    assert_true(snapshot_is_due(&d, &(struct snapshot_group){.log = 100000, .state = 1000}));
    assert_true(snapshot_is_due(&d, &(struct snapshot_group){.dead = 100000}));
    assert_true(snapshot_is_due(&d, &(struct snapshot_group){.state = GB, .dead = 20 * MB}));
    assert_true(snapshot_is_due(&d, &(struct snapshot_group){.log = 9 * MB, .state = 10 * GB}));
    /* Writing a gigabyte to free a hundred kilobytes is not worthwhile. */
    assert_false(snapshot_is_due(&d, &(struct snapshot_group){.log = 100000, .state = GB}));
    assert_false(snapshot_is_due(&d, &(struct snapshot_group){.log = 1000}));
}

static void test_a_held_log_is_bounded_by_the_data_and_the_disk(void **state)
{
    (void)state;
    struct snapshot_disk d = {
        .log_min = 64 * MB, .state = GB, .grown = GB, .files = 5 * GB, .log = 29 * GB, .free_bytes = UINT64_MAX};
    assert_true(snapshot_log_may_grow(&d));
    d.log = 30 * GB;
    assert_false(snapshot_log_may_grow(&d));
    d.log = 2 * GB;
    assert_false(snapshot_must_wait_for_readers(&d));
    d.free_bytes = 4 * GB;
    assert_false(snapshot_log_may_grow(&d) || snapshot_must_wait_for_readers(&d));
    d.free_bytes = 5 * GB;
    assert_true(snapshot_log_may_grow(&d) && snapshot_must_wait_for_readers(&d));
    d.low = true;
    assert_false(snapshot_log_may_grow(&d));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_snapshots_write_little_at_any_size),
        cmocka_unit_test(test_the_log_may_be_twice_as_large_as_new_snapshots),
        cmocka_unit_test(test_an_idle_group_does_not_hold_the_log),
        cmocka_unit_test(test_the_log_leaves_room_for_snapshots),
        cmocka_unit_test(test_deleted_data_triggers_a_snapshot),
        cmocka_unit_test(test_low_disk_space_makes_small_gains_worthwhile),
        cmocka_unit_test(test_a_held_log_is_bounded_by_the_data_and_the_disk),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
