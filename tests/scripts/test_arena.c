/* Tests the memory arena of a Lua state: blocks do not overlap, free blocks are merged, and a saved image can be
 * restored. Two arenas that get the same requests must return the same offsets. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "lua/arena.h"
#include "utils/prng.h"

enum { BYTES = 1 << 20, BLOCKS = 300 };

struct held {
    uint8_t *at[2];
    size_t size;
    uint8_t mark;
};

static struct arena_owner owner[2];
static struct held held[BLOCKS];

static uint32_t offset_of(int which, const void *p)
{
    return (uint32_t)((const uint8_t *)p - (const uint8_t *)owner[which].arena);
}

static void check_marks(const struct held *h)
{
    for (int i = 0; i < 2; i++) {
        for (size_t n = 0; h->at[i] != NULL && n < h->size; n++) {
            assert_int_equal(h->at[i][n], h->mark);
        }
    }
}

static void resize(struct held *h, size_t size, uint8_t mark)
{
    check_marks(h);
    int done = 0;
    for (int i = 0; i < 2; i++) {
        uint8_t *moved = arena_realloc(owner[i].arena, h->at[i], size);
        if (moved == NULL) { /* The arena is full. */
            assert_true(size > h->size);
            continue;
        }
        done++;
        size_t kept = size < h->size ? size : h->size;
        for (size_t n = 0; h->at[i] != NULL && n < kept; n++) {
            assert_int_equal(moved[n], h->mark);
        }
        assert_int_equal((uintptr_t)moved % 16, 0);
        memset(moved, mark, size);
        h->at[i] = moved;
    }
    assert_int_not_equal(done, 1);
    if (done == 2) {
        h->size = size;
        h->mark = mark;
    }
    assert_true(h->at[0] == NULL || offset_of(0, h->at[0]) == offset_of(1, h->at[1]));
}

static void release(struct held *h)
{
    check_marks(h);
    for (int i = 0; i < 2; i++) {
        arena_free(owner[i].arena, h->at[i]);
    }
    *h = (struct held){0};
}

static void play(struct prng *g, int steps)
{
    for (int i = 0; i < steps; i++) {
        struct held *h = &held[prng_below(g, BLOCKS)];
        size_t size = 1 + prng_below(g, prng_below(g, 4) == 0 ? 30000 : 200);
        if (prng_below(g, 3) == 0) {
            release(h);
        } else {
            resize(h, size, (uint8_t)(1 + i % 255));
        }
        if (i % 64 == 0) {
            arena_check(owner[0].arena);
        }
    }
}

static void test_blocks(void **state)
{
    (void)state;
    struct prng g;
    prng_init(&g, 3);
    for (int i = 0; i < 2; i++) {
        arena_init(&owner[i], BYTES, NULL);
        assert_int_equal((uint32_t)(uintptr_t)owner[i].arena, 0);
    }
    play(&g, 20000);
    for (int i = 0; i < BLOCKS; i++) {
        release(&held[i]);
    }
    assert_int_equal(arena_used(owner[0].arena), 0);
    assert_null(arena_alloc(owner[0].arena, BYTES));
    void *all = arena_alloc(owner[0].arena, BYTES - 4096);
    assert_non_null(all);
    arena_free(owner[0].arena, all);
}

static void test_saved_image(void **state)
{
    (void)state;
    struct prng g;
    prng_init(&g, 4);
    play(&g, 500);
    struct held saved[BLOCKS];
    memcpy(saved, held, sizeof held);
    for (int i = 0; i < 2; i++) {
        arena_save_image(&owner[i]);
    }
    for (int round = 0; round < 20; round++) {
        play(&g, 300);
        for (int i = 0; i < 2; i++) {
            arena_restore(&owner[i]);
        }
        memcpy(held, saved, sizeof held);
        for (int i = 0; i < BLOCKS; i++) {
            check_marks(&held[i]);
        }
        arena_check(owner[0].arena);
    }
    for (int i = 0; i < 2; i++) {
        arena_fini(&owner[i]);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_blocks), cmocka_unit_test(test_saved_image)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
