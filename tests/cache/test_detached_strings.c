/* Tests long strings in a group's store: edits in place, their digest, and snapshots that are written meanwhile. */
#include "../utils/test.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/cache_node/machine/cache_sm_store.h"
#include "utils/prng.h"

enum { KEYS = 6, BYTES_MAX = 20000, FIRST_BYTES = STORE_ATTACHED_BYTES_MAX + 1 };

static const uint8_t ZEROS[BYTES_MAX];

struct world {
    struct cache_sm *store;
    uint64_t index;
};

static struct world world_new(uint32_t version)
{
    struct world w = {.store = cache_sm_new(&(struct cache_sm_options){.dedup_ms = 1000, .dedup_count = 100})};
    cache_sm_set_version(w.store, version);
    return w;
}

static slice_t name_of(uint64_t key)
{
    return slice_of(&"abcdef"[key], 1);
}

static struct cache_item get(struct world *w, uint64_t key, struct store_position *position)
{
    struct cache_item item;
    cache_sm_read(w->store, name_of(key), 0, &item, position);
    return item;
}

static bool is_detached(struct world *w, uint64_t key)
{
    struct store_position position;
    get(w, key, &position);
    return cache_sm_is_detached(&position);
}

static void write_item(struct world *w, uint64_t key, struct cache_item item, unsigned flags)
{
    cache_sm_begin(w->store, ++w->index, 0);
    cache_sm_write(w->store, name_of(key), &item, NULL, flags | STORE_UNBOUNDED);
}

static void set(struct world *w, uint64_t key, slice_t value)
{
    write_item(w, key, (struct cache_item){.exists = true, .value = value}, 0);
}

static slice_t edit(struct world *w, uint64_t key, uint64_t offset, slice_t bytes)
{
    struct store_position position;
    write_item(w, key, get(w, key, &position), STORE_SHARED);
    get(w, key, &position);
    cache_sm_note_edit(&position, w->index);
    return cache_sm_edit(w->store, &position, offset, bytes);
}

/* Writes random bytes to a random key, within its string or up to 600 bytes beyond it. */
static uint64_t edit_something(struct world *w, struct prng *prng, struct buf *models)
{
    uint8_t bytes[600] = {0};
    uint64_t key = prng_below(prng, KEYS), len = prng_below(prng, 4) == 0 ? prng_below(prng, sizeof bytes) : 1;
    struct buf *model = &models[key];
    uint64_t offset = prng_below(prng, model->len + sizeof bytes) / 16 * 16;
    for (uint64_t i = 0; i < len; i++) {
        bytes[i] = (uint8_t)prng_u64(prng);
    }
    buf_append(model, ZEROS, offset + len > model->len ? offset + len - model->len : 0);
    memcpy(model->ptr + offset, bytes, len);
    assert_true(slice_eq(edit(w, key, offset, slice_of(bytes, len)), buf_slice(model)));
    return key;
}

static void set_all(struct world *w, struct buf *models)
{
    for (uint64_t key = 0; key < KEYS; key++) {
        buf_append(&models[key], ZEROS, FIRST_BYTES - models[key].len);
        set(w, key, buf_slice(&models[key]));
    }
}

static void free_models(struct buf *models)
{
    for (uint64_t key = 0; key < KEYS; key++) {
        buf_fini(&models[key]);
    }
}

static void write_snapshot(struct world *w, struct buf *out)
{
    cache_sm_snapshot_begin(w->store);
    while (!cache_sm_snapshot_step(w->store, 1 << 20, out)) {
    }
}

static struct world restore(const struct world *from, const struct buf *snapshot)
{
    struct world w = world_new(CLUSTER_VERSION_NEWEST);
    assert_true(cache_sm_restore_piece(w.store, buf_slice(snapshot)) && cache_sm_restore_end(w.store));
    cache_sm_check(w.store);
    w.index = from->index;
    return w;
}

static void test_only_long_strings_of_a_new_cluster_version_are_detached(void **state)
{
    (void)state;
    struct world w = world_new(FEATURE_DETACHED_STRINGS - 1);
    struct buf snapshot = {0};
    set(&w, 0, slice_of(ZEROS, BYTES_MAX));
    cache_sm_set_version(w.store, FEATURE_DETACHED_STRINGS);
    set(&w, 1, slice_of(ZEROS, STORE_ATTACHED_BYTES_MAX));
    write_item(&w, 2, (struct cache_item){.exists = true, .value = slice_of(ZEROS, FIRST_BYTES)}, STORE_FILLED);
    write_snapshot(&w, &snapshot);
    struct world restored = restore(&w, &snapshot);
    for (uint64_t key = 0; key < 3; key++) {
        assert_int_equal(is_detached(&w, key), key == 2);
        assert_int_equal(is_detached(&restored, key), key == 2);
    }
    set(&w, 0, slice_of(ZEROS, BYTES_MAX));
    set(&w, 2, slice_of(ZEROS, STORE_ATTACHED_BYTES_MAX));
    assert_true(is_detached(&w, 0) && !is_detached(&w, 2));
    cache_sm_check(w.store);
    cache_sm_free(w.store);
    cache_sm_free(restored.store);
    buf_fini(&snapshot);
}

static void test_an_edit_gives_the_digest_and_memory_of_a_whole_write(void **state)
{
    (void)state;
    struct world edited = world_new(CLUSTER_VERSION_NEWEST), written = world_new(CLUSTER_VERSION_NEWEST);
    struct buf models[KEYS] = {0};
    struct prng prng;
    prng_init(&prng, 1);
    set_all(&edited, models);
    set_all(&written, models);
    for (int i = 0; i < 2000; i++) {
        uint64_t key = edit_something(&edited, &prng, models);
        set(&written, key, buf_slice(&models[key]));
        assert_int_equal(cache_sm_digest(edited.store), cache_sm_digest(written.store));
        assert_int_equal(cache_sm_usage(edited.store).bytes, cache_sm_usage(written.store).bytes);
    }
    cache_sm_check(edited.store);
    edit(&edited, 0, 10, SLICE_LIT("a"));
    edit(&written, 0, 10, SLICE_LIT("b"));
    assert_int_not_equal(cache_sm_digest(edited.store), cache_sm_digest(written.store));
    cache_sm_free(edited.store);
    cache_sm_free(written.store);
    free_models(models);
}

static void test_edits_expiry_and_renaming_do_not_copy_the_string(void **state)
{
    (void)state;
    struct world w = world_new(CLUSTER_VERSION_NEWEST);
    struct store_position position;
    set(&w, 0, slice_of(ZEROS, BYTES_MAX));
    set(&w, 1, slice_of(ZEROS, BYTES_MAX));
    const uint8_t *bytes = edit(&w, 0, BYTES_MAX, SLICE_LIT("x")).ptr;
    for (uint64_t i = 1; i < 1000; i++) {
        assert_ptr_equal(edit(&w, 0, BYTES_MAX + i, SLICE_LIT("x")).ptr, bytes);
    }
    struct cache_item item = get(&w, 0, &position);
    item.expire_ms = 1000;
    write_item(&w, 0, item, STORE_SHARED);
    write_item(&w, 1, item, STORE_SHARED);
    write_item(&w, 0, (struct cache_item){0}, 0);
    assert_ptr_equal(edit(&w, 1, 0, SLICE_LIT("y")).ptr, bytes);
    assert_int_equal(get(&w, 1, &position).expire_ms, 1000);
    cache_sm_check(w.store);
    cache_sm_free(w.store);
}

static void test_a_snapshot_shows_its_start_while_strings_are_edited(void **state)
{
    (void)state;
    struct world w = world_new(CLUSTER_VERSION_NEWEST);
    struct buf models[KEYS] = {0};
    struct prng prng;
    prng_init(&prng, 2);
    set_all(&w, models);
    for (int round = 0; round < 20; round++) {
        struct buf quiet = {0}, busy = {0};
        uint64_t digest = cache_sm_digest(w.store);
        write_snapshot(&w, &quiet);
        cache_sm_snapshot_begin(w.store);
        do {
            edit_something(&w, &prng, models);
        } while (!cache_sm_snapshot_step(w.store, 512, &busy));
        assert_true(slice_eq(buf_slice(&quiet), buf_slice(&busy)));
        struct world restored = restore(&w, &busy);
        assert_int_equal(cache_sm_digest(restored.store), digest);
        cache_sm_free(restored.store);
        buf_fini(&quiet);
        buf_fini(&busy);
    }
    cache_sm_free(w.store);
    free_models(models);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_only_long_strings_of_a_new_cluster_version_are_detached),
        cmocka_unit_test(test_an_edit_gives_the_digest_and_memory_of_a_whole_write),
        cmocka_unit_test(test_edits_expiry_and_renaming_do_not_copy_the_string),
        cmocka_unit_test(test_a_snapshot_shows_its_start_while_strings_are_edited),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
