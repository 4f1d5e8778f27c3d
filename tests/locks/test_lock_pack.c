/* Tests packed locks (lock_pack.c), the compact form of uncontended locks: which locks are packed, and that packing
 * changes no visible behaviour. */
#include "lock_world.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/lock_manager/machine/lock_internal.h"
#include "utils/prng.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <cmocka.h>

enum { LINES = 6000, RUNS = 5, NAMES = 8, MANY = 10000 };

static void begin(struct world *w, uint32_t loose)
{
    world_init(w, 0, CLUSTER_VERSION_NEWEST);
    w->opt.loose_count = loose;
    world_reincarnate(w, 1000, 11);
}

static void uncontended_locks_are_packed(void **state)
{
    static const struct {
        const char *line;
        uint64_t packed;
    } steps[] = {{"a acquire r X ttl 5000", 1},
                 {"a renew r ttl 6000", 1},
                 {"b acquire r X wait", 0},
                 {"b cancel", 1},
                 /* The lock is now held twice. */
                 {"a acquire r X", 0},
                 {"a release r", 1},
                 {"a convert r S", 1},
                 {"b acquire r S", 0},
                 /* The resource's token is newer than that of its remaining holder. */
                 {"b release r", 0},
                 {"c acquire p X key secret", 1},
                 {"c acquire m X meta m", 1},
                 {"c acquire n X maxhold 900", 1},
                 {"session s ttl 9000", 1},
                 {"c acquire o X session s", 1},
                 {"time 7000", 1},
                 {"time 30000", 0}};
    struct world w;
    (void)state;
    begin(&w, 0);
    for (size_t i = 0; i < sizeof steps / sizeof steps[0]; i++) {
        world_do(&w, steps[i].line);
        if (w.sm->n_packed != steps[i].packed) {
            fail_msg("after '%s' %u are packed", steps[i].line, (unsigned)w.sm->n_packed);
        }
    }
    world_fini(&w);
}

/* A holder releases its lock while a snapshot is in progress. The snapshot must list both holders in grant order. */
static void a_snapshot_keeps_a_holder_that_releases_meanwhile(void **state)
{
    struct world w;
    struct buf snapshot = {0};
    (void)state;
    begin(&w, 0);
    world_do(&w, "a acquire r S");
    world_do(&w, "b acquire r S");
    uint64_t hash = lock_sm_state_hash(w.sm);
    lock_sm_snapshot_begin(w.sm);
    world_do(&w, "a release r");
    while (!lock_sm_snapshot_step(w.sm, 100, &snapshot)) {
    }
    struct lock_sm *copy = lock_sm_new(&w.opt);
    lock_sm_set_version(copy, CLUSTER_VERSION_NEWEST, 0);
    assert_true(lock_sm_restore_piece(copy, buf_slice(&snapshot)) && lock_sm_restore_end(copy) &&
                lock_sm_state_hash(copy) == hash);
    lock_sm_free(copy);
    buf_fini(&snapshot);
    world_fini(&w);
}

static void random_line(struct prng *g, char *line, size_t size)
{
    static const char *const forms[] = {"%c acquire r%u X ttl 300",
                                        "%c acquire r%u S ttl 900",
                                        "%c acquire r%u X",
                                        "%c acquire r%u X wait 200",
                                        "%c acquire r%u S wait",
                                        "%c release r%u",
                                        "%c release r%u",
                                        "%c renew r%u ttl 700",
                                        "%c convert r%u S",
                                        "%c convert r%u X wait 90",
                                        "%c force r%u because",
                                        "%c cancel",
                                        "%c retry"};
    char owner = (char)('a' + prng_below(g, 6));
    unsigned name = (unsigned)prng_below(g, NAMES);
    if (prng_below(g, 8) == 0) {
        snprintf(line, size, "time %u", (unsigned)prng_below(g, 200));
    } else {
#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wformat-nonliteral"
        snprintf(line, size, forms[prng_below(g, sizeof forms / sizeof forms[0])], owner, name);
#pragma GCC diagnostic pop
    }
}

static void packing_changes_no_behaviour(void **state)
{
    (void)state;
    uint64_t packed = 0;
    for (uint64_t seed = 1; seed <= RUNS; seed++) {
        struct world w[2];
        struct prng g;
        char line[64], name[8];
        prng_init(&g, seed);
        begin(&w[0], (uint32_t)seed - 1);
        begin(&w[1], LINES);
        for (int i = 0; i < LINES; i++) {
            random_line(&g, line, sizeof line);
            const char *first = world_do(&w[0], line);
            assert_string_equal(first, world_do(&w[1], line));
            snprintf(name, sizeof name, "r%u", (unsigned)prng_below(&g, NAMES));
            struct lock_query q = {.kind = prng_below(&g, 2) ? LOCK_Q_INFO : LOCK_Q_LIST, .resource = slice_str(name)};
            assert_true(slice_eq(world_query(&w[0], &q), world_query(&w[1], &q)));
            assert_true(lock_sm_digest(w[0].sm) == lock_sm_digest(w[1].sm) &&
                        lock_sm_state_hash(w[0].sm) == lock_sm_state_hash(w[1].sm));
            packed += w[0].sm->n_packed;
            assert_true(w[1].sm->n_packed == 0);
        }
        world_fini(&w[0]);
        world_fini(&w[1]);
    }
    assert_true(packed > LINES);
}

static void packed_locks_use_little_memory(void **state)
{
    struct world w;
    struct lock_sm_stats s;
    char line[64];
    (void)state;
    begin(&w, 100);
    for (int i = 0; i < MANY; i++) {
        snprintf(line, sizeof line, "a acquire lock%d X", i);
        world_do(&w, line);
    }
    lock_sm_stats(w.sm, &s);
    assert_true(s.resources == MANY && s.held_exclusive == MANY && w.sm->n_loose == 100);
    /* The estimate adds the allocator's rounding, the hash table and the deadline heap to the records. */
    assert_true(w.sm->packed_bytes < (MANY - 100) * 100 && s.bytes < MANY * 150);
    world_fini(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(uncontended_locks_are_packed),
        cmocka_unit_test(a_snapshot_keeps_a_holder_that_releases_meanwhile),
        cmocka_unit_test(packing_changes_no_behaviour),
        cmocka_unit_test(packed_locks_use_little_memory),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
