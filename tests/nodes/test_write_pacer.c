/* Tests the write pacer (write_pacer.h). Writes of a few clients are sent at once, those of many clients are batched
 * into waves, and no write is delayed for long. */
#include "nodes/base_node/routing/write_pacer.h"

#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

/* Adds one write for each of `clients` clients, numbered from `first`. Returns the wave that the writes belong to. */
static uint64_t add(struct write_pacer *p, uint64_t first, uint32_t clients, uint64_t now_ms)
{
    uint64_t wave = 0;
    for (uint32_t i = 0; i < clients; i++) {
        wave = pacer_add(p, first + i, now_ms);
    }
    return wave;
}

static bool flushes(struct write_pacer *p, uint64_t now_ms)
{
    return pacer_try_flush(p, &BOUNDS_DEFAULT, now_ms);
}

/* Sends a first wave of fifty writes at 100 ms, and returns its number. */
static uint64_t load(struct write_pacer *p)
{
    uint64_t wave = add(p, 0, 50, 100);
    assert_true(flushes(p, 100));
    return wave;
}

static void few_writers_never_wait(void **state)
{
    (void)state;
    struct write_pacer p = {0};
    for (uint64_t turn = 0; turn < 1000; turn++) {
        for (uint64_t depth = 0; depth < 1 + turn % 100; depth++) {
            add(&p, 0, 1 + (uint32_t)(turn % 15), turn / 10);
        }
        assert_true(flushes(&p, turn / 10));
        assert_true(pacer_deadline_ms(&p) == UINT64_MAX);
    }
}

static void a_wave_is_sent_when_all_clients_have_written_again(void **state)
{
    (void)state;
    struct write_pacer p = {0};
    uint64_t wave = load(&p);
    pacer_on_done(&p, wave, 50);
    assert_int_equal(add(&p, 0, 49, 101), wave + 1);
    assert_false(flushes(&p, 101));
    add(&p, 49, 1, 101);
    assert_true(flushes(&p, 101));
}

static void newcomers_wait_for_the_wave_before(void **state)
{
    (void)state;
    struct write_pacer p = {0};
    uint64_t wave = load(&p);
    add(&p, 50, 60, 100);
    assert_false(flushes(&p, 100));
    pacer_on_done(&p, wave, 50);
    assert_true(flushes(&p, 100));
}

static void nobody_waits_long(void **state)
{
    (void)state;
    struct write_pacer p = {0};
    load(&p);
    add(&p, 0, 1, 101);
    add(&p, 0, 1, 102);
    assert_int_equal(pacer_deadline_ms(&p), 101 + PACER_WAIT_MS);
    assert_false(flushes(&p, 100 + PACER_WAIT_MS));
    assert_true(flushes(&p, 101 + PACER_WAIT_MS));
}

/* The first fifty writes never complete, as in a group without a leader. One remaining client must soon stop waiting
 * for them. */
static void a_lone_client_soon_stops_waiting(void **state)
{
    (void)state;
    struct write_pacer p = {0};
    uint64_t now_ms = 101;
    load(&p);
    for (int i = 0; i < 100; i++) {
        uint64_t wave = add(&p, 0, 1, now_ms);
        while (!flushes(&p, now_ms)) {
            now_ms++;
        }
        pacer_on_done(&p, wave, 1);
    }
    assert_in_range(now_ms, 101 + PACER_WAIT_MS, 101 + 6 * PACER_WAIT_MS);
}

static void load_is_forgotten_after_a_pause(void **state)
{
    (void)state;
    struct write_pacer p = {0};
    uint64_t wave = load(&p);
    add(&p, 0, 1, 120);
    assert_true(flushes(&p, 120));
    pacer_on_done(&p, wave, 50);
    assert_int_equal(p.last.pending_writes, 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(few_writers_never_wait),
        cmocka_unit_test(a_wave_is_sent_when_all_clients_have_written_again),
        cmocka_unit_test(newcomers_wait_for_the_wave_before),
        cmocka_unit_test(nobody_waits_long),
        cmocka_unit_test(a_lone_client_soon_stops_waiting),
        cmocka_unit_test(load_is_forgotten_after_a_pause),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
