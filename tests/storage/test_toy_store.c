/* Tests that nodes work with another store. Simulated clusters run on the toy store (toy_store.h), with crashes and
 * lost messages, and all checkers must pass. This file replaces the simulator's own storage (sim/fakes/sim_storage.c).
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "fakes/sim_storage.h"
#include "sim.h"
#include "toy_store.h"

#include <stdlib.h>

struct sim_storage {
    struct toy *toy;
};

static unsigned crashes;

struct sim_storage *sim_storage_new(void)
{
    struct sim_storage *m = calloc(1, sizeof *m);
    assert_non_null(m);
    m->toy = calloc(1, sizeof *m->toy);
    assert_non_null(m->toy);
    return m;
}

void sim_storage_free(struct sim_storage *m)
{
    toy_fini(m->toy);
    free(m->toy);
    free(m);
}

struct store_location sim_storage_location(const struct sim_storage *m)
{
    return (struct store_location){&toy_table, &m->toy};
}
uint64_t sim_storage_bytes(const struct sim_storage *m)
{
    return m->toy->log.len;
}
bool sim_storage_is_empty(const struct sim_storage *m)
{
    return m->toy->starts == 0;
}

/* A crash only needs to be counted, because unsynced records were lost when the store was closed. */
void sim_storage_crash(struct sim_storage *m, struct prng *g)
{
    (void)g;
    crashes += m->toy->starts > 0;
}

void sim_storage_kill(struct sim_storage *m)
{
    crashes += m->toy->starts > 0;
}

/* The toy store does not simulate disk faults, so the following functions do nothing. */
void sim_storage_fail(struct sim_storage *m, enum sim_storage_fault what, uint64_t nth)
{
    (void)m, (void)what, (void)nth;
}
void sim_storage_limit(struct sim_storage *m, uint64_t bytes)
{
    (void)m, (void)bytes;
}

void sim_storage_set_size(struct sim_storage *m, uint64_t bytes)
{
    sim_storage_limit(m, bytes);
}
void sim_storage_heal(struct sim_storage *m)
{
    (void)m;
}

void sim_storage_decode(struct sim_storage *m, struct reader *r)
{
    (void)m, (void)r;
    fail_msg("the recorded images hold the files of the disk store");
}

bool sim_storage_flip_bit(struct sim_storage *m, struct prng *g)
{
    (void)m, (void)g;
    return false;
}

bool sim_storage_damage_file(struct sim_storage *m, struct prng *g)
{
    (void)m, (void)g;
    return false;
}

struct sim_storage *sim_storage_copy(const struct sim_storage *m)
{
    (void)m;
    fail_msg("no operator copies a disk here");
    return NULL;
}

static void test_clusters_live_over_a_second_store(void **state)
{
    (void)state;
    uint64_t grants = 0, snapshots = 0, installs = 0;
    for (uint64_t seed = 1; seed <= 12; seed++) {
        struct sim_options o = {.seed = seed, .work = SIM_WORK_LOCKS, .nodes = 3, .lite = true, .acts_given = true};
        struct sim_result r = {0};
        sim_run(&o, &r);
        if (r.failed) {
            fail_msg("seed %lu: %s", seed, r.reason);
        }
        grants += r.grants;
        snapshots += r.snapshots;
        installs += r.installs;
        buf_fini(&r.trace);
    }
    print_message("%lu locks granted, %u processes died, %lu snapshots written, %lu installed\n", grants, crashes,
                  snapshots, installs);
    assert_true(grants > 100 && crashes > 10 && snapshots > 10 && installs > 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_clusters_live_over_a_second_store)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
