/* Tests the detection of deadlocks across groups. With three groups in random states, every deadlock must be found, and
 * nothing else may be reported.
 *
 * The oracle uses no graph. It lets every owner that is not waiting release all its locks, until nothing changes. Any
 * owner that still waits then is deadlocked. */
#include "lock_world.h"

#include "communication/resp.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/lock_manager/deadlock_graph.h"
#include "utils/prng.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <cmocka.h>

enum { GROUPS = 3, OWNERS = 4, THREADS = 2, LINES_MAX = 400, ROUNDS = 1500, KEY = 99 };

struct script {
    struct {
        uint8_t group;
        char text[48];
    } lines[LINES_MAX];
    int n;
};

static void worlds_init(struct world *w)
{
    for (uint32_t i = 0; i < GROUPS; i++) {
        world_init(&w[i], i, CLUSTER_VERSION_NEWEST);
        w[i].seq = 1 + i * 1000000; /* This keeps request IDs unique across groups. */
    }
}

static void worlds_fini(struct world *w)
{
    for (int i = 0; i < GROUPS; i++) {
        world_fini(&w[i]);
    }
}

static void run(struct world *w, struct script *s, int group, const char *line)
{
    if (s != NULL) {
        assert_true(s->n < LINES_MAX);
        s->lines[s->n].group = (uint8_t)group;
        snprintf(s->lines[s->n++].text, sizeof s->lines[0].text, "%s", line);
    }
    world_do(&w[group], line);
}

static bool client_waits(const struct world *w, const char *name)
{
    for (int i = 0; i < WORLD_CLIENTS; i++) {
        if (strcmp(w->clients[i].name, name) == 0) {
            return w->clients[i].waiting;
        }
    }
    return false;
}

static void client_name(char *out, int owner, int thread)
{
    snprintf(out, 8, thread == 0 ? "%c" : "%c%d", 'a' + owner, thread);
}

static bool owner_waits(const struct world *w, int owner)
{
    bool waits = false;
    for (int i = 0; i < GROUPS * THREADS; i++) {
        char name[8];
        client_name(name, owner, i % THREADS);
        waits = waits || client_waits(&w[i / THREADS], name);
    }
    return waits;
}

static bool release_all(struct world *w, int owner)
{
    bool any = false;
    char name[8], line[48], resource[4];
    client_name(name, owner, 0);
    for (int i = 0; i < GROUPS * 3; i++) {
        snprintf(resource, sizeof resource, "r%d", i % 3);
        while (world_lock_id(&w[i / 3], resource, name) != 0) {
            snprintf(line, sizeof line, "%s release %s", name, resource);
            run(w, NULL, i / 3, line);
            any = true;
        }
    }
    return any;
}

static slice_t bulk(slice_t reply)
{
    struct reader r = reader_of(reply);
    struct resp_value v;
    assert_true(resp_next(&r, &v) && v.type == RT_BULK);
    return v.str;
}

static uint32_t cycle_of(struct world *w, struct wait_step **steps)
{
    struct deadlock_graph *g = deadlock_graph_new();
    for (uint32_t i = 0; i < GROUPS; i++) {
        struct lock_query q = {.kind = LOCK_Q_WAITS, .token = KEY};
        uint64_t next;
        assert_true(deadlock_graph_add(g, i, bulk(world_query(&w[i], &q)), &next) && next == 0);
    }
    uint32_t n = deadlock_graph_find_cycle(g, steps);
    deadlock_graph_free(g);
    return n;
}

static uint64_t deadlocks(const struct world *w)
{
    uint64_t n = 0;
    for (int i = 0; i < GROUPS; i++) {
        struct lock_sm_stats st;
        lock_sm_stats(w[i].sm, &st);
        n += st.deadlocks;
    }
    return n;
}

/* The oracle: replays the script, releases all that can be released, and returns true if a deadlock results. Some
 * cycles form only when a waiter is granted its lock, so the search is also checked against the final state. */
static bool stuck(const struct script *s)
{
    struct world w[GROUPS];
    worlds_init(w);
    for (int i = 0; i < s->n; i++) {
        run(w, NULL, s->lines[i].group, s->lines[i].text);
    }
    uint64_t refused = deadlocks(w);
    for (bool any = true; any;) {
        any = false;
        for (int o = 0; o < OWNERS; o++) {
            any = (!owner_waits(w, o) && release_all(w, o)) || any;
        }
    }
    bool waits = false;
    for (int o = 0; o < OWNERS; o++) {
        waits = waits || owner_waits(w, o);
    }
    struct wait_step *steps;
    assert_true((cycle_of(w, &steps) > 0) == waits);
    free(steps);
    refused = deadlocks(w) - refused; /* These deadlocks formed inside one group during the releases. */
    worlds_fini(w);
    return waits || refused > 0;
}

/* Checks that each wait in the cycle still exists, and that it waits for the owner of the next step. */
static void check_steps(struct world *w, const struct wait_step *steps, uint32_t n)
{
    struct buf scratch = {0}, last = {0};
    for (uint32_t i = 0; i <= n; i++) {
        struct lock_query q;
        deadlock_query_for_step(&steps[i % n], KEY, &q, &scratch);
        struct reader r = reader_of(bulk(world_query(&w[steps[i % n].group], &q)));
        slice_t owner = reader_bytes(&r), resource = reader_bytes(&r), other = reader_bytes(&r);
        assert_true(reader_done(&r) && resource.len == 2);
        assert_true(i == 0 || slice_eq(owner, buf_slice(&last)));
        buf_clear(&last);
        buf_append_slice(&last, other);
    }
    buf_fini(&scratch);
    buf_fini(&last);
}

static void refuse(struct world *w, struct script *s, const struct wait_step *v)
{
    for (int i = 0; i < WORLD_CLIENTS; i++) {
        const struct world_client *c = &w[v->group].clients[i];
        if (c->waiting && c->req.seq == v->req.seq) {
            char line[48];
            snprintf(line, sizeof line, "%s cancel", c->name);
            run(w, s, (int)v->group, line);
            return;
        }
    }
    fail_msg("the victim does not wait");
}

static void random_step(struct world *w, struct script *s, struct prng *p)
{
    int group = (int)prng_below(p, GROUPS), owner = (int)prng_below(p, OWNERS);
    char name[8], line[48];
    client_name(name, owner, (int)prng_below(p, THREADS));
    unsigned r = (unsigned)prng_below(p, 3), also = (unsigned)prng_below(p, 8);
    char mode = prng_below(p, 3) == 0 ? 'S' : 'X';
    if (client_waits(&w[group], name)) {
        return;
    }
    if (prng_below(p, 5) == 0) {
        client_name(name, owner, 0);
        char resource[4];
        snprintf(resource, sizeof resource, "r%u", r);
        if (client_waits(&w[group], name) || world_lock_id(&w[group], resource, name) == 0) {
            return;
        }
        snprintf(line, sizeof line, "%s release r%u", name, r);
    } else if (also < 3 && also != r) {
        snprintf(line, sizeof line, "%s acquire r%u+r%u %c wait owner %c", name, r, also, mode, 'a' + owner);
    } else {
        snprintf(line, sizeof line, "%s acquire r%u %c wait owner %c", name, r, mode, 'a' + owner);
    }
    run(w, s, group, line);
}

static void exactly_the_deadlocks_are_found(void **state)
{
    (void)state;
    int found = 0, late = 0;
    for (uint64_t seed = 1; seed <= ROUNDS; seed++) {
        struct world w[GROUPS];
        struct script s = {.n = 0};
        struct prng p;
        prng_init(&p, seed);
        worlds_init(w);
        for (int i = 0; i < 24; i++) {
            random_step(w, &s, &p);
            struct wait_step *steps;
            for (uint32_t n; (n = cycle_of(w, &steps)) > 0; found++) {
                assert_true(stuck(&s));
                check_steps(w, steps, n);
                refuse(w, &s, &steps[0]);
                free(steps);
            }
        }
        late += stuck(&s);
        worlds_fini(w);
    }
    assert_true(found > ROUNDS / 10 && late > 0 && late < found);
}

/* A leader's reply that is truncated or has a flipped bit is accepted or rejected, without any read past its end. */
static void malformed_replies_are_refused(void **state)
{
    (void)state;
    struct world w;
    world_init(&w, 0, CLUSTER_VERSION_NEWEST);
    world_do(&w, "a acquire r0 S");
    world_do(&w, "b acquire r0 S");
    world_do(&w, "c acquire r0 X wait");
    world_do(&w, "d acquire r0 X wait");
    struct lock_query q = {.kind = LOCK_Q_WAITS, .token = KEY};
    struct buf good = {0};
    buf_append_slice(&good, bulk(world_query(&w, &q)));
    for (size_t i = 0; i < good.len * 9; i++) {
        uint64_t next;
        struct wait_step *steps;
        uint8_t *copy = malloc(good.len);
        assert_non_null(copy);
        memcpy(copy, good.ptr, good.len);
        bool cut = i < good.len;
        if (!cut) {
            copy[i / 8 - good.len / 8 < good.len ? i / 8 - good.len / 8 : 0] ^= (uint8_t)(1 << i % 8);
        }
        struct deadlock_graph *g = deadlock_graph_new();
        bool ok = deadlock_graph_add(g, 0, slice_of(copy, cut ? i : good.len), &next);
        assert_true(!cut || !ok || i == 8); /* A reply that lists no resources is well formed. */
        assert_true(deadlock_graph_find_cycle(g, &steps) == 0);
        deadlock_graph_free(g);
        free(copy);
    }
    buf_fini(&good);
    world_fini(&w);
}

static void a_wait_for_another_session_is_followed_across_groups(void **state)
{
    (void)state;
    static const struct {
        const char *lock;
        uint32_t steps;
    } CASES[] = {{"a acquire q X session new", 2}, {"a acquire q X", 2}, {"a acquire q X session old", 0}};
    for (size_t i = 0; i < sizeof CASES / sizeof *CASES; i++) {
        struct world w[GROUPS];
        worlds_init(w);
        for (int group = 0; group < 2; group++) { /* The sessions get the same IDs in both groups. */
            world_do(&w[group], "session old ttl 1000");
            world_do(&w[group], "session new ttl 9000");
        }
        world_do(&w[0], "a acquire r S session old");
        world_do(&w[0], "b acquire r S");
        world_do(&w[0], "a acquire r X session new wait");
        world_do(&w[1], CASES[i].lock);
        assert_string_equal(world_do(&w[1], "b acquire q X wait"), "");
        struct wait_step *steps;
        assert_int_equal(cycle_of(w, &steps), CASES[i].steps);
        for (uint32_t k = 0; k < CASES[i].steps; k++) {
            struct lock_query q;
            struct buf scratch = {0};
            deadlock_query_for_step(&steps[k], KEY, &q, &scratch);
            assert_true(bulk(world_query(&w[steps[k].group], &q)).len > 0);
            buf_fini(&scratch);
        }
        free(steps);
        worlds_fini(w);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(exactly_the_deadlocks_are_found),
                                       cmocka_unit_test(a_wait_for_another_session_is_followed_across_groups),
                                       cmocka_unit_test(malformed_replies_are_refused)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
