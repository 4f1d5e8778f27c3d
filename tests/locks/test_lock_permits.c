/* Tests semaphores in the lock state machine (docs/internals/locks.md, K15). */
#include "lock_world.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "utils/hash.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <cmocka.h>

#define assert_reply_has(w, line, part) assert_non_null(strstr(world_do(w, line), part))

enum { OWNERS = 6, UNLIMITED = 4 };

/* A reference semaphore. An owner's limit is 0 while it neither holds nor waits. */
struct model {
    unsigned limit[OWNERS], queue[OWNERS], n_waiting, n_holders;
    bool holds[OWNERS];
};

static void model_dequeue(struct model *m, unsigned owner)
{
    unsigned kept = 0;
    for (unsigned i = 0; i < m->n_waiting; i++) {
        if (m->queue[i] != owner) {
            m->queue[kept++] = m->queue[i];
        }
    }
    m->n_waiting = kept;
}

/* Lets the owner acquire, release or cancel, and writes the same step for the state machine into `line`. */
static void model_step(struct model *m, unsigned owner, unsigned limit, char *line, size_t size)
{
    if (m->limit[owner] == 0) {
        snprintf(line, size, "o%u acquire r S wait permits %u", owner, limit == UNLIMITED ? 0 : limit);
        m->limit[owner] = limit == UNLIMITED ? OWNERS : limit;
        m->queue[m->n_waiting++] = owner;
    } else {
        snprintf(line, size, "o%u %s", owner, m->holds[owner] ? "release r" : "cancel");
        m->n_holders -= m->holds[owner];
        m->holds[owner] = false;
        m->limit[owner] = 0;
        model_dequeue(m, owner);
    }
    while (m->n_waiting > 0 && m->n_holders < m->limit[m->queue[0]]) {
        m->holds[m->queue[0]] = true;
        m->n_holders++;
        model_dequeue(m, m->queue[0]);
    }
}

static void random_steps_match_the_model(void **state)
{
    (void)state;
    struct world w;
    struct model m = {0};
    char text[64];
    world_init(&w, 0, FEATURE_SEMAPHORES);
    for (uint64_t step = 1; step <= 3000; step++) {
        uint64_t random = hash_u64(step);
        model_step(&m, (unsigned)(random % OWNERS), 1 + (unsigned)(random / OWNERS % UNLIMITED), text, sizeof text);
        assert_null(strstr(world_do(&w, text), " -"));
        if (step % 7 == 0) {
            world_reincarnate(&w, 50, step);
        }
        for (unsigned owner = 0; owner < OWNERS; owner++) {
            snprintf(text, sizeof text, "o%u", owner);
            assert_int_equal(world_lock_id(&w, "r", text) != 0, m.holds[owner]);
        }
    }
    world_fini(&w);
}

static void waiting_for_a_permit_is_no_deadlock(void **state)
{
    (void)state;
    struct world w;
    world_init(&w, 0, FEATURE_SEMAPHORES);
    world_do(&w, "a acquire r S permits 2");
    world_do(&w, "b acquire r S permits 2 ttl 100");
    assert_reply_has(&w, "a acquire r S permits 2", "granted r S token 1");
    assert_reply_has(&w, "c acquire p+r S permits 2", "-LOCKED r");
    world_do(&w, "c acquire q X key sesame");
    assert_string_equal(world_do(&w, "a acquire q X wait"), "");
    assert_string_equal(world_do(&w, "c acquire r S permits 2 wait key sesame idem one user ann"), "");
    world_do(&w, "d acquire r S permits 2 wait 200");
    world_reincarnate(&w, 50, 3);
    assert_reply_has(&w, "time 100", "c granted r S");
    assert_reply_has(&w, "time 100", "d -TIMEOUT");
    world_fini(&w);
}

static void invalid_and_premature_operations_are_ignored(void **state)
{
    (void)state;
    struct world w;
    world_init(&w, 0, FEATURE_SEMAPHORES - 1);
    assert_string_equal(world_do(&w, "a acquire r S permits 2"), "");
    lock_sm_set_version(w.sm, FEATURE_SEMAPHORES, w.time_ms);
    assert_string_equal(world_do(&w, "a acquire r X permits 2"), "");
    assert_int_equal(world_token(&w, "r"), 0);
    world_fini(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(random_steps_match_the_model),
        cmocka_unit_test(waiting_for_a_permit_is_no_deadlock),
        cmocka_unit_test(invalid_and_premature_operations_are_ignored),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
