/* Tests the readers of the snapshot format of cluster version 1, which nothing writes any more. The files in
 * v1_snapshots/ hold states of the randomized tests, as commit bd4480c1 wrote them in that format. */
#include "../utils/test.h"

#include "nodes/cache_node/machine/cache_sm.h"
#include "nodes/legacy/replay/snapshots/v1.h"
#include "nodes/lock_manager/machine/lock_sm.h"
#include "nodes/queue_node/machine/queue_sm.h"
#include "nodes/queue_node/machine/topics.h"
#include "utils/hash.h"

#include <stdio.h>

enum { FILE_BYTES_MAX = 16 * 1024, DEDUP_MS = 120000, DEDUP_COUNT = 1000, TOPIC_GROUPS = 4, DAMAGE_STRIDE = 11 };

/* Each of these functions restores a machine, and returns false if the snapshot is refused. Otherwise it checks the
 * machine's invariants, and appends its snapshot in today's format. */
typedef bool convert_fn(slice_t old, struct buf *out);

static bool convert_locks(slice_t old, struct buf *out)
{
    struct lock_sm *sm = lock_sm_new(&(struct lock_sm_options){.hash_key = 1,
                                                               .dedup_ms = DEDUP_MS,
                                                               .dedup_count = DEDUP_COUNT,
                                                               .retained_count = DEDUP_COUNT,
                                                               .default_ttl_ms = 1000});
    bool ok = lock_sm_restore_piece(sm, old) && lock_sm_restore_end(sm);
    if (ok) {
        lock_sm_check(sm);
        lock_sm_snapshot_begin(sm);
        while (!lock_sm_snapshot_step(sm, FILE_BYTES_MAX, out)) {
        }
    }
    lock_sm_free(sm);
    return ok;
}

static bool convert_queue(slice_t old, struct buf *out)
{
    struct queue_sm *sm =
        queue_sm_new(&(struct queue_sm_options){.hash_key = 1, .dedup_ms = DEDUP_MS, .dedup_count = DEDUP_COUNT});
    bool ok = queue_sm_restore_piece(sm, old) && queue_sm_restore_end(sm);
    if (ok) {
        queue_sm_check(sm);
        queue_sm_snapshot_begin(sm);
        while (!queue_sm_snapshot_step(sm, FILE_BYTES_MAX, out)) {
        }
    }
    queue_sm_free(sm);
    return ok;
}

static bool convert_topics(slice_t old, struct buf *out)
{
    struct topics *t = topics_new(&(struct topics_options){
        .groups = TOPIC_GROUPS, .hash_key = 1, .dedup_ms = DEDUP_MS, .dedup_count = DEDUP_COUNT});
    bool ok = topics_restore(t, old) && topics_restore_end(t);
    if (ok) {
        topics_check(t);
        topics_snapshot_begin(t);
        while (!topics_snapshot_step(t, FILE_BYTES_MAX, out)) {
        }
    }
    topics_free(t);
    return ok;
}

static bool convert_cache(slice_t old, struct buf *out)
{
    struct cache_sm *m = cache_sm_new(
        &(struct cache_sm_options){.hash_key = 1, .own_key = 1, .dedup_ms = DEDUP_MS, .dedup_count = DEDUP_COUNT});
    bool ok = cache_sm_restore_piece(m, old) && cache_sm_restore_end(m);
    if (ok) {
        cache_sm_check(m);
        cache_sm_snapshot_begin(m);
        while (!cache_sm_snapshot_step(m, FILE_BYTES_MAX, out)) {
        }
    }
    cache_sm_free(m);
    return ok;
}

static const struct recording {
    const char *path;
    convert_fn *convert;
    uint64_t hash; /* of what that commit converts it to */
} RECORDINGS[] = {
    {"v1_snapshots/locks.bin", convert_locks, 0xed0e7ab8b1ec2b9d},
    {"v1_snapshots/queue.bin", convert_queue, 0x731f54e32b152694},
    {"v1_snapshots/topics.bin", convert_topics, 0xf75114f698313e87},
    {"v1_snapshots/cache.bin", convert_cache, 0x8b0be4421cb336ea},
};

static void test_recording(void **state)
{
    const struct recording *r = *state;
    static uint8_t old[FILE_BYTES_MAX];
    struct buf out = {0};
    FILE *file = fopen(r->path, "rb");
    assert_non_null(file);
    size_t len = fread(old, 1, sizeof old, file);
    assert_int_equal(fclose(file), 0);
    assert_true(r->convert(slice_of(old, len), &out));
    assert_int_equal(hash_bytes(0, buf_slice(&out)), r->hash);
    /* A truncated snapshot is refused. One with an inverted bit is refused, or restores a consistent machine. */
    for (size_t bit = 0; bit < len * 8; bit += DAMAGE_STRIDE) {
        buf_clear(&out);
        assert_false(r->convert(slice_of(old, bit / 8), &out));
        old[bit / 8] ^= (uint8_t)(1u << bit % 8);
        r->convert(slice_of(old, len), &out);
        old[bit / 8] ^= (uint8_t)(1u << bit % 8);
    }
    buf_fini(&out);
}

int main(void)
{
    struct CMUnitTest tests[sizeof RECORDINGS / sizeof RECORDINGS[0]];
    for (size_t i = 0; i < sizeof tests / sizeof tests[0]; i++) {
        tests[i] = (struct CMUnitTest){
            .name = RECORDINGS[i].path, .test_func = test_recording, .initial_state = (void *)&RECORDINGS[i]};
    }
    return cmocka_run_group_tests_name("v1_snapshots", tests, NULL, NULL);
}
