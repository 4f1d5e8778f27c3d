/* Tests large collections in a group's store: snapshots under changes, freeing, and the expiry of hash fields. */
#include "../utils/test.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/cache_node/machine/cache_sm_collections.h"
#include "nodes/cache_node/machine/cache_sm_store.h"
#include "utils/prng.h"

#include <stdio.h>

enum { KEYS = 12 };

struct world {
    struct cache_sm *store;
    uint64_t index, now_ms;
    struct prng prng;
};

static struct cache_sm *store_new(void)
{
    struct cache_sm *store = cache_sm_new(&(struct cache_sm_options){.dedup_ms = 1000, .dedup_count = 100});
    cache_sm_set_version(store, FEATURE_DATABASE_TABLES);
    return store;
}

static slice_t name_of(uint64_t number, char name[32])
{
    return slice_of(name, (size_t)snprintf(name, 32, "%sname-%llu", number < KEYS && number % 3 == 1 ? "{db#1}" : "",
                                           (unsigned long long)number));
}

static void open_key(struct world *w, uint32_t key, struct container *box, struct cache_item *item)
{
    char name[32];
    cache_sm_read(w->store, name_of(key, name), w->now_ms, item, &(struct store_position){0});
    cache_sm_open_collection(w->store, key % COLLECTION_KINDS, item->value, box);
    cache_sm_will_change_collection(w->store, item->value);
}

/* Adds elements to a key, or deletes it if `count` is 0. A hash's fields get `expire_ms`. */
static void change_in_entry(struct world *w, uint32_t key, uint32_t count, uint64_t expire_ms)
{
    struct container box;
    struct cache_item item;
    uint8_t handle[COLLECTION_HANDLE_BYTES];
    char name[32];
    open_key(w, key, &box, &item);
    for (uint32_t i = 0; i < count; i++) {
        struct element e = {.member = name_of(prng_u64(&w->prng), name)};
        e.score = box.kind == KIND_ZSET ? 1 + i : box.kind == KIND_HASH ? expire_ms : 0;
        if (box.kind == KIND_LIST) {
            container_insert(&box, 0, e.member);
        } else {
            container_put(&box, &e);
        }
    }
    if (box.owns_indexed) {
        cache_sm_add_collection(w->store, box.indexed, handle);
        item.value = slice_of(handle, sizeof handle);
    } else if (box.indexed == NULL) {
        item.value = container_packed(&box);
    }
    item.exists = count > 0;
    item.type = (uint8_t)(CACHE_TYPE_LIST + box.kind);
    cache_sm_write(w->store, name_of(key, name), &item, NULL, STORE_UNBOUNDED);
}

static void change_key(struct world *w, uint32_t key, uint32_t count, uint64_t expire_ms)
{
    cache_sm_begin(w->store, ++w->index, w->now_ms);
    change_in_entry(w, key, count, expire_ms);
    cache_sm_end(w->store);
}

static void run_due_entry(struct world *w)
{
    struct buf entry = {0};
    struct cache_out out = {0};
    cache_put_head(&entry, CACHE_ENTRY_DUE, (struct request_id){0}, 0);
    buf_put_u64(&entry, w->now_ms);
    cache_sm_apply(w->store, ++w->index, w->now_ms, buf_slice(&entry), &out);
    cache_out_fini(&out);
    buf_fini(&entry);
}

static void change_something(struct world *w)
{
    uint64_t choice = prng_below(&w->prng, 200);
    w->now_ms++;
    if (choice == 0) {
        cache_sm_begin(w->store, ++w->index, w->now_ms);
        cache_sm_clear(w->store);
    } else if (choice < 5) {
        cache_sm_begin(w->store, ++w->index, w->now_ms);
        cache_sm_clear_database(w->store, choice % 2);
    } else if (choice < 20) {
        run_due_entry(w);
    } else {
        uint32_t count = choice < 40 ? 0 : choice < 80 ? 500 : 3;
        change_key(w, (uint32_t)prng_below(&w->prng, KEYS), count, choice % 2 * (w->now_ms + 30));
    }
    cache_collections_free(cache_sm_take_released_collections(w->store));
}

static void write_snapshot(struct cache_sm *store, struct buf *out)
{
    cache_sm_snapshot_begin(store);
    while (!cache_sm_snapshot_step(store, 1 << 20, out)) {
    }
}

/* Replicas under PBFT compare the bytes, although their trees have different shapes and change at different times. */
static void test_snapshot_shows_its_start_whatever_changes(void **state)
{
    struct world w = {.store = store_new()};
    (void)state;
    prng_init(&w.prng, 1);
    for (int round = 0; round < 30; round++) {
        struct buf quiet = {0}, busy = {0}, again = {0};
        for (int i = 0; i < 30; i++) {
            change_something(&w);
        }
        cache_sm_snapshot_begin(w.store);
        change_something(&w);
        cache_sm_snapshot_abort(w.store);
        uint64_t digest = cache_sm_digest(w.store);
        write_snapshot(w.store, &quiet);
        cache_sm_snapshot_begin(w.store);
        do {
            change_something(&w);
        } while (!cache_sm_snapshot_step(w.store, 8192, &busy));
        cache_sm_check(w.store);
        assert_true(slice_eq(buf_slice(&quiet), buf_slice(&busy)));

        struct cache_sm *restored = store_new();
        assert_true(cache_sm_restore_piece(restored, buf_slice(&busy)) && cache_sm_restore_end(restored));
        cache_sm_check(restored);
        assert_int_equal(cache_sm_digest(restored), digest);
        write_snapshot(restored, &again);
        assert_true(slice_eq(buf_slice(&quiet), buf_slice(&again)));
        cache_sm_free(restored);
        buf_fini(&quiet);
        buf_fini(&busy);
        buf_fini(&again);
    }
    cache_sm_free(w.store);
}

static void test_damaged_element_is_refused(void **state)
{
    struct world w = {.store = store_new()};
    struct buf snapshot = {0};
    (void)state;
    prng_init(&w.prng, 2);
    change_key(&w, KIND_LIST, 500, 0);
    write_snapshot(w.store, &snapshot);
    uint8_t *member = memmem(snapshot.ptr + snapshot.len / 2, snapshot.len / 2, "name-", 5);
    *member = 'N';
    struct cache_sm *restored = store_new();
    assert_false(cache_sm_restore_piece(restored, buf_slice(&snapshot)));
    cache_sm_free(restored);
    cache_sm_free(w.store);
    buf_fini(&snapshot);
}

/* A snapshot with a changed byte is refused, or else restores a consistent store. */
static void test_damaged_snapshots_are_survived(void **state)
{
    enum { EDGE_BYTES = 300, STRIDE = 61 };
    (void)state;
    for (uint32_t i = 0; i < 2 * COLLECTION_KINDS; i++) {
        struct world w = {.store = store_new()};
        struct buf snapshot = {0};
        uint32_t refused = 0;
        prng_init(&w.prng, 5);
        change_key(&w, i / 2, i % 2 ? 500 : 3, 100);
        write_snapshot(w.store, &snapshot);
        for (size_t at = 0; at < snapshot.len; at++) {
            if (at > EDGE_BYTES && at + EDGE_BYTES < snapshot.len && at % STRIDE != 0) {
                continue;
            }
            struct cache_sm *restored = store_new();
            uint8_t bit = (uint8_t)(1 << prng_below(&w.prng, 8));
            snapshot.ptr[at] ^= bit;
            if (cache_sm_restore_piece(restored, buf_slice(&snapshot)) && cache_sm_restore_end(restored)) {
                cache_sm_check(restored);
            } else {
                refused++;
            }
            snapshot.ptr[at] ^= bit;
            cache_sm_free(restored);
        }
        assert_true(refused > 0);
        cache_sm_free(w.store);
        buf_fini(&snapshot);
    }
}

static void test_large_collection_is_counted_and_freed_later(void **state)
{
    struct world w = {.store = store_new()};
    (void)state;
    prng_init(&w.prng, 3);
    change_key(&w, KIND_SET, 10000, 0);
    assert_in_range(cache_sm_usage(w.store).bytes, 10000 * 25, 10000 * 40);
    change_key(&w, KIND_SET, 0, 0);
    assert_int_equal(cache_sm_usage(w.store).bytes, 0);
    struct released_collections *released = cache_sm_take_released_collections(w.store);
    assert_non_null(released);
    cache_collections_free(released);
    cache_sm_free(w.store);
}

static void test_an_entry_frees_at_once_only_what_it_has_added(void **state)
{
    struct world w = {.store = store_new()};
    (void)state;
    prng_init(&w.prng, 3);
    change_key(&w, KIND_LIST, 100000, 0);
    cache_sm_begin(w.store, ++w.index, w.now_ms);
    for (int round = 0; round < 5; round++) {
        change_in_entry(&w, KIND_SET, 10000, 0);
        change_in_entry(&w, KIND_SET, 0, 0);
    }
    assert_null(cache_sm_take_released_collections(w.store));
    change_in_entry(&w, KIND_SET, 10000, 0);
    change_in_entry(&w, KIND_LIST, 0, 0);
    cache_sm_end(w.store);
    struct released_collections *released = cache_sm_take_released_collections(w.store);
    assert_non_null(released);
    cache_collections_free(released);
    cache_sm_free(w.store);
}

static void test_fields_expire_in_steps_and_take_the_key_along(void **state)
{
    struct world w = {.store = store_new()};
    struct container box;
    struct cache_item item;
    char name[32];
    (void)state;
    prng_init(&w.prng, 4);
    change_key(&w, KIND_HASH, 5000, 100);
    change_key(&w, KIND_HASH, 1, 200);
    uint64_t watched_at = w.index;
    assert_int_equal(cache_sm_next_due_ms(w.store), 100);
    assert_false(cache_sm_changed_since(w.store, name_of(KIND_HASH, name), 99, watched_at, CACHE_WAS_THERE));
    int entries = 0;
    for (w.now_ms = 100; cache_sm_next_due_ms(w.store) == 100; entries++) {
        run_due_entry(&w);
    }
    assert_int_equal(entries, 3);
    assert_true(cache_sm_changed_since(w.store, name_of(KIND_HASH, name), 100, watched_at, CACHE_WAS_THERE));
    open_key(&w, KIND_HASH, &box, &item);
    assert_int_equal(container_count(&box), 1);
    w.now_ms = 200;
    open_key(&w, KIND_HASH, &box, &item);
    assert_false(item.exists);
    assert_true(cache_sm_usage(w.store).bytes > 0);
    run_due_entry(&w);
    assert_int_equal(cache_sm_usage(w.store).bytes, 0);
    assert_int_equal(cache_sm_next_due_ms(w.store), UINT64_MAX);
    cache_sm_free(w.store);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_snapshot_shows_its_start_whatever_changes),
        cmocka_unit_test(test_damaged_element_is_refused),
        cmocka_unit_test(test_damaged_snapshots_are_survived),
        cmocka_unit_test(test_large_collection_is_counted_and_freed_later),
        cmocka_unit_test(test_an_entry_frees_at_once_only_what_it_has_added),
        cmocka_unit_test(test_fields_expire_in_steps_and_take_the_key_along),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
