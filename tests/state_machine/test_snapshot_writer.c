/* Tests the snapshot record reader with input that is split at any point, and the incremental snapshot writer with
 * tables that change while it runs. */
#include "../utils/test.h"

#include "nodes/state_machine/snapshot_writer.h"
#include "nodes/state_machine/snapshot_records.h"
#include "utils/prng.h"

enum { RUNS = 200, ITEMS = 60, CHANGES = 400, KIND = 7 };

static bool append_again(void *arg, uint8_t kind, slice_t body)
{
    size_t at = record_begin(arg, kind);
    buf_append_slice(arg, body);
    record_end(arg, at);
    return kind != 0;
}

static void records_survive_any_split(void **state)
{
    (void)state;
    struct buf all = {0}, again = {0};
    struct prng g;
    prng_init(&g, 1);
    for (uint8_t kind = 1; kind <= 100; kind++) {
        size_t at = record_begin(&all, kind);
        for (uint64_t i = prng_below(&g, 40); i > 0; i--) {
            buf_put_u8(&all, kind);
        }
        record_end(&all, at);
    }
    for (size_t piece = 1; piece < 90; piece++) {
        struct record_reader r = {0};
        buf_clear(&again);
        for (size_t at = 0; at < all.len; at += piece) {
            size_t left = all.len - at;
            assert_true(
                record_reader_feed(&r, slice_of(all.ptr + at, left < piece ? left : piece), append_again, &again));
        }
        assert_true(record_reader_done(&r) && slice_eq(buf_slice(&all), buf_slice(&again)));
        record_reader_fini(&r);
    }
    buf_fini(&all);
    buf_fini(&again);
}

static void a_refused_record_is_the_last(void **state)
{
    (void)state;
    const uint8_t bytes[] = {1, 1, 0, 0, 0, 5, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0};
    struct record_reader r = {0};
    struct buf out = {0};
    assert_true(record_reader_feed(&r, slice_of(bytes, 4), append_again, &out) && !record_reader_done(&r));
    assert_false(record_reader_feed(&r, slice_of(bytes + 4, 12), append_again, &out));
    assert_int_equal(out.len, 11);
    assert_false(record_reader_feed(&r, SLICE_NONE, append_again, &out) || record_reader_done(&r));
    record_reader_fini(&r);
    buf_fini(&out);
}

struct item {
    struct snap_item in;
    uint64_t value;
    bool present;
};

static void save(const struct snap_item *x, struct buf *out)
{
    buf_put_u64(out, CONTAINER_OF(x, struct item, in)->value);
}

static const struct snap_table tables[2] = {{1, KIND, save}, {2, KIND + 1, save}};

/* Randomly modifies, removes or moves the item, or adds it if it is absent. */
static void change(struct prng *g, struct snap_writer *c, struct list *lists, struct item *x, bool *in_second)
{
    unsigned from = *in_second, to = (unsigned)prng_below(g, 2);
    switch (x->present ? prng_below(g, 3) : 3) {
    case 0:
        snap_touch(c, &tables[from], &x->in);
        x->value = prng_u64(g);
        break;
    case 1:
        snap_remove(c, &tables[from], &x->in);
        x->present = false;
        break;
    case 2:
        snap_remove(c, &tables[from], &x->in);
        snap_add(c, &lists[to], &x->in);
        *in_second = to;
        break;
    default:
        x->value = prng_u64(g);
        x->present = true;
        snap_add(c, &lists[to], &x->in);
        *in_second = to;
    }
}

static void put_all(const struct list *lists, struct buf *out)
{
    for (unsigned t = 0; t < 2; t++) {
        list_each (it, (struct list *)&lists[t]) {
            size_t at = record_begin(out, tables[t].kind);
            save(CONTAINER_OF(it, struct snap_item, link), out);
            record_end(out, at);
        }
    }
}

static void run_once(uint64_t seed)
{
    struct item items[ITEMS] = {0};
    bool in_second[ITEMS] = {0};
    struct list lists[2];
    struct snap_writer c = {0};
    struct buf want = {0}, got = {0};
    struct prng g;
    prng_init(&g, seed);
    list_init(&lists[0]);
    list_init(&lists[1]);
    for (int round = 0; round < 3; round++) {
        for (int i = 0; i < CHANGES; i++) {
            uint64_t k = prng_below(&g, ITEMS);
            change(&g, &c, lists, &items[k], &in_second[k]);
        }
        buf_clear(&want);
        buf_clear(&got);
        put_all(lists, &want);
        snap_begin(&c);
        unsigned table = 0;
        for (bool done = false; !done;) {
            size_t before = got.len, max = prng_below(&g, 60);
            while (table < 2 && snap_write(&c, &tables[table], &lists[table], max)) {
                if (++table == 2) {
                    snap_end(&c);
                }
            }
            done = snap_drain(&c, max, &got);
            assert_true(got.len - before <= max);
            uint64_t k = prng_below(&g, ITEMS);
            change(&g, &c, lists, &items[k], &in_second[k]);
        }
        assert_true(slice_eq(buf_slice(&want), buf_slice(&got)));
    }
    snap_begin(&c);
    change(&g, &c, lists, &items[0], &in_second[0]);
    snap_abort(&c);
    buf_fini(&want);
    buf_fini(&got);
}

static void a_snapshot_has_the_state_at_its_start(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= RUNS; seed++) {
        run_once(seed);
    }
}

static void save_large(const struct snap_item *x, struct buf *out)
{
    static const uint8_t body[1001];
    (void)x;
    buf_append(out, body, sizeof body);
}

/* Each step produces a little more than is drained. The leftovers must not accumulate in the writer's buffer. */
static void the_writer_buffers_only_one_step(void **state)
{
    (void)state;
    static struct snap_item items[1000];
    const struct snap_table large = {1, KIND, save_large};
    struct list list;
    struct snap_writer c = {0};
    struct buf got = {0};
    list_init(&list);
    for (int i = 0; i < 1000; i++) {
        snap_add(&c, &list, &items[i]);
    }
    snap_begin(&c);
    for (bool done = false; !done;) {
        if (c.active && snap_write(&c, &large, &list, 1500)) {
            snap_end(&c);
        }
        assert_true(c.out.cap <= 8192);
        done = snap_drain(&c, 1500, &got);
    }
    assert_int_equal(got.len, 1000 * 1006);
    buf_fini(&got);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(records_survive_any_split),
        cmocka_unit_test(a_refused_record_is_the_last),
        cmocka_unit_test(a_snapshot_has_the_state_at_its_start),
        cmocka_unit_test(the_writer_buffers_only_one_step),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
