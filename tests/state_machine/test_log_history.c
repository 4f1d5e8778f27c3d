/* Tests the log history of a PBFT group on several replicas. All of them, including those restored from a snapshot,
 * must describe the same state by the same runs of entries, and agree on the same snapshots. */
#include "../utils/test.h"

#include "consensus/pbft/pbft_crypto.h"
#include "nodes/state_machine/log_history.h"
#include "utils/prng.h"

#include <stdlib.h>

enum { SEEDS = 300, ENTRIES = 1500, COPIES = 4, RUN_BYTES = 2000, LOG_LEAST = 5000 };

struct group {
    struct prng g;
    struct pbft_crypto crypto;
    /* copies[0] applies every entry. The others are occasionally restored from a snapshot. */
    struct history copies[COPIES];
    struct history_options o;
    uint64_t index, snapshots, restored;
    struct buf saved; /* The history as saved with the newest snapshot. */
    uint64_t snapshot_index;
};

static bool equal_snapshot(const struct history_snapshot *a, const struct history_snapshot *b)
{
    return a->index == b->index && a->bytes == b->bytes && memcmp(&a->root, &b->root, sizeof a->root) == 0;
}

/* Checks that all replicas describe the current state by the same runs. A replica that was restored from a snapshot has
 * no description until that snapshot is agreed. */
static void compare(const struct group *x)
{
    uint32_t n, m;
    struct history_run *all = history_runs(&x->copies[0], &n);
    assert_non_null(all);
    assert_true(n == 0 || (all[0].first == x->copies[0].agreed.index + 1 && all[n - 1].last == x->index));
    for (uint32_t i = 1; i < COPIES; i++) {
        struct history_run *runs = history_runs(&x->copies[i], &m);
        assert_int_equal(x->copies[i].pending_index, x->copies[0].pending_index);
        if (runs != NULL) {
            assert_true(equal_snapshot(&x->copies[i].agreed, &x->copies[0].agreed));
            assert_true(m == n && memcmp(runs, all, n * sizeof *runs) == 0);
        } else {
            assert_true(x->copies[i].pending_index != 0 && x->copies[i].agreed.index == 0);
        }
        free(runs);
    }
    free(all);
}

static void mark(struct group *x)
{
    bool due = history_mark(&x->copies[0]);
    for (uint32_t i = 1; i < COPIES; i++) {
        assert_int_equal(history_mark(&x->copies[i]), due);
    }
    compare(x);
    for (uint32_t i = 0; due && i < COPIES; i++) {
        struct buf b = {0};
        history_save(&x->copies[i], &b);
        assert_true(i == 0 || slice_eq(buf_slice(&b), buf_slice(&x->saved)));
        buf_swap(&b, &x->saved);
        buf_fini(&b);
        x->snapshot_index = x->index;
    }
}

/* Applies a random member's vote on the newest snapshot. Some members report a wrong digest or size. */
static void vote(struct group *x)
{
    node_id_t by = 1 + (node_id_t)prng_below(&x->g, x->o.members);
    struct history_snapshot s = {.index = x->snapshot_index, .bytes = 100 * x->snapshot_index};
    memset(&s.root, (int)x->snapshot_index & 0xff, sizeof s.root);
    s.root.b[1] = by % 4 == 3;
    s.bytes += prng_below(&x->g, 20) == 0;
    for (uint32_t i = 0; i < COPIES && x->index % 5 == 0; i++) {
        history_request_snapshot(&x->copies[i], by);
    }
    bool agreed = history_vote_snapshot(&x->copies[0], by, &s);
    uint32_t all = history_report_version(&x->copies[0], by, 4 + (uint32_t)(x->index / 700));
    x->snapshots += agreed;
    for (uint32_t i = 1; i < COPIES; i++) {
        assert_int_equal(history_vote_snapshot(&x->copies[i], by, &s), agreed);
        assert_int_equal(history_report_version(&x->copies[i], by, 4 + (uint32_t)(x->index / 700)), all);
    }
    assert_true(!agreed || x->copies[0].agreed.root.b[1] == 0);
}

static void entry(struct group *x)
{
    static const uint8_t bytes[3 * RUN_BYTES];
    size_t len = prng_chance(&x->g, 20000) ? sizeof bytes : prng_below(&x->g, 120);
    struct entry e = {
        .index = ++x->index, .term = 1 + x->index / 100, .type = ENTRY_REQUEST, .payload = slice_of(bytes, len)};
    for (uint32_t i = 0; i < COPIES; i++) {
        history_entry(&x->copies[i], &e);
    }
}

/* Restores a random replica from the newest snapshot, which must be at the current index. A truncated copy must be
 * rejected. */
static void restore(struct group *x)
{
    uint32_t i = 1 + (uint32_t)prng_below(&x->g, COPIES - 1);
    assert_false(history_load(&x->copies[i], x->snapshot_index, slice_of(x->saved.ptr, x->saved.len - 1)));
    assert_true(history_load(&x->copies[i], x->snapshot_index, buf_slice(&x->saved)));
    x->restored++;
}

static void run(uint64_t seed, uint64_t *snapshots, uint64_t *restored)
{
    struct pbft_keys keys = {.n = 0};
    struct group x = {.crypto = pbft_sodium(&keys)};
    prng_init(&x.g, seed);
    x.o = (struct history_options){
        .crypto = &x.crypto, .members = seed % 3 == 0 ? 7 : 4, .log_bytes_min = LOG_LEAST, .run_bytes = RUN_BYTES};
    for (uint32_t i = 0; i < COPIES; i++) {
        history_init(&x.copies[i], &x.o);
    }
    for (uint32_t i = 0; i < ENTRIES; i++) {
        entry(&x);
        if (prng_chance(&x.g, 100000)) {
            mark(&x);
            if (x.snapshot_index == x.index && prng_chance(&x.g, 500000)) {
                restore(&x);
            }
        } else if (x.snapshot_index != 0 && prng_chance(&x.g, 100000)) {
            vote(&x);
        }
    }
    for (uint32_t i = 0; i < COPIES; i++) {
        history_fini(&x.copies[i]);
    }
    buf_fini(&x.saved);
    *snapshots += x.snapshots;
    *restored += x.restored;
}

static void replicas_have_one_history(void **state)
{
    (void)state;
    uint64_t snapshots = 0, restored = 0;
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        run(seed, &snapshots, &restored);
    }
    assert_true(snapshots > SEEDS && restored > SEEDS);
}

/* A group's cluster version is the lowest version that its members support, and is unknown until all have reported. */
static void the_version_waits_for_all_members(void **state)
{
    (void)state;
    struct history h;
    history_init(&h, &(struct history_options){.members = 4});
    assert_int_equal(history_report_version(&h, 3, 5), 0);
    assert_int_equal(history_report_version(&h, 1, 5), 0);
    assert_int_equal(history_report_version(&h, 2, 4), 0);
    assert_int_equal(history_report_version(&h, 4, 6), 4);
    assert_int_equal(history_report_version(&h, 2, 6), 5);
    assert_int_equal(history_member(&h, 2)->version, 6);
    assert_null(history_member(&h, 5));
    history_fini(&h);
}

/* One member's request for an early snapshot is not enough, because it may be lying about a full disk. */
static void a_snapshot_comes_early_when_enough_want_it(void **state)
{
    (void)state;
    struct pbft_keys keys = {.n = 0};
    struct pbft_crypto crypto = pbft_sodium(&keys);
    struct history h;
    history_init(&h, &(struct history_options){
                         .crypto = &crypto, .members = 4, .log_bytes_min = LOG_LEAST, .run_bytes = RUN_BYTES});
    history_entry(&h, &(struct entry){.index = 1, .term = 1, .type = ENTRY_NOOP});
    assert_false(history_mark(&h));
    history_request_snapshot(&h, 2);
    history_request_snapshot(&h, 2);
    assert_false(history_mark(&h));
    history_request_snapshot(&h, 3);
    assert_true(history_mark(&h));
    history_request_snapshot(&h, 3);
    history_request_snapshot(&h, 4);
    assert_false(history_mark(&h)); /* A snapshot is already in progress. */
    history_fini(&h);
}

static void a_hold_postpones_a_snapshot_unless_it_is_requested(void **state)
{
    (void)state;
    struct pbft_keys keys = {.n = 0};
    struct pbft_crypto crypto = pbft_sodium(&keys);
    for (int requested = 0; requested < 2; requested++) {
        struct history h;
        history_init(
            &h, &(struct history_options){.crypto = &crypto, .members = 4, .log_bytes_min = 1, .run_bytes = RUN_BYTES});
        history_entry(&h, &(struct entry){.index = 1, .term = 1, .type = ENTRY_NOOP});
        history_hold(&h, 100);
        history_expire_hold(&h, 99);
        assert_false(history_mark(&h));
        if (requested) {
            history_request_snapshot(&h, 2);
            history_request_snapshot(&h, 3);
        } else {
            history_expire_hold(&h, 100);
        }
        assert_true(history_mark(&h));
        assert_int_equal(h.held_until_ms, 0); /* A replica that loads the snapshot knows of no hold either. */
        history_fini(&h);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(replicas_have_one_history),
        cmocka_unit_test(the_version_waits_for_all_members),
        cmocka_unit_test(a_snapshot_comes_early_when_enough_want_it),
        cmocka_unit_test(a_hold_postpones_a_snapshot_unless_it_is_requested),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
