/* Tests that under PBFT the replicas refuse an eviction that is not due, or that the key's policy does not allow. */
#include "../utils/test.h"
#include "four_nodes.h"

#include "nodes/keyspace/eviction/eviction_internal.h"

enum { LIMIT_BYTES = 1024 * 1024, FAULTY = 3 };

static void configure(int n, struct node_options *options)
{
    (void)n;
    options->cache_memory_bytes = LIMIT_BYTES;
    options->eviction_policies.of[0] = POLICY_VOLATILE_RANDOM;
}

/* The faulty node asks for the eviction of a key until the group is empty. `age` is subtracted from its version. */
static void forge_eviction(struct four *f, const char *key, uint64_t age)
{
    static uint64_t seq = 1000000;
    struct node *n = four_node(f, FAULTY);
    struct request r = {.seq = seq};
    struct buf argument = {0};
    struct cache_item item;
    uint64_t version;
    cache_sm_get(cache_machine(&n->groups[0]), slice_str(key), 0, &item, &version);
    buf_put_u64(&argument, 0);
    buf_put_u64(&argument, version - age);
    buf_put_bytes(&argument, slice_str(key));
    internal_command_fill(n, &r, EVICTION_EVICT_KEYS, buf_slice(&argument), SLICE_NONE);
    four_forge(f, FAULTY, buf_slice(&r.payload));
    four_run(f, 500);
    seq++;
    buf_fini(&argument);
    buf_fini(&r.payload);
}

static void test_replicas_check_an_eviction(void **state)
{
    (void)state;
    struct four *f = four_start_with(configure);
    four_run(f, 2000);
    assert_string_equal(four_ask(f, 0, 0, "SET page v EX 1000"), "+OK\r\n");
    assert_string_equal(four_ask(f, 0, 0, "SET job v"), "+OK\r\n");
    four_run(f, 100);
    forge_eviction(f, "page", 0);
    assert_string_equal(four_ask(f, 0, 0, "EXISTS page job"), ":2\r\n");

    /* This leaves so little free that an eviction is allowed, although no correct node asks for one yet. */
    assert_string_equal(four_ask(f, 0, 0, "SETRANGE filler 1046499 x"), ":1046500\r\n");
    four_run(f, 100);
    forge_eviction(f, "job", 0);
    forge_eviction(f, "page", 1);
    assert_string_equal(four_ask(f, 0, 0, "EXISTS page job"), ":2\r\n");
    forge_eviction(f, "page", 0);
    assert_string_equal(four_ask(f, 0, 0, "EXISTS page"), ":0\r\n");
    four_stop(f);
}

/* Proposes every prefix of the argument, and copies of it with one byte changed, as each kind of request. */
static void forge_damaged_copies(struct four *f, struct buf *argument)
{
    static uint64_t seq = 2000000;
    for (size_t i = 0; i < 2 * argument->len; i++) {
        size_t at = i / 2;
        argument->ptr[at] ^= 0xff;
        for (int kind = 0; kind < EVICTION_REQUESTS; kind++) {
            struct request r = {.seq = seq};
            seq++;
            internal_command_fill(four_node(f, FAULTY), &r, kind, slice_of(argument->ptr, i % 2 ? at : argument->len),
                                  SLICE_NONE);
            four_forge(f, FAULTY, buf_slice(&r.payload));
            buf_fini(&r.payload);
        }
        argument->ptr[at] ^= 0xff;
        four_run(f, i % 8 == 0 ? 10 : 0);
    }
    four_run(f, 100);
    buf_clear(argument);
}

static void test_damaged_requests_are_survived(void **state)
{
    (void)state;
    struct four *f = four_start_with(configure);
    struct buf argument = {0};
    struct policy_choices unchanged;
    four_run(f, 2000);
    assert_string_equal(four_ask(f, 0, 0, "SET job v"), "+OK\r\n");
    assert_string_equal(four_ask(f, 0, 0, "SETRANGE filler 1046499 x"), ":1046500\r\n");
    buf_put_u64(&argument, 0);
    buf_put_u64(&argument, 1);
    buf_put_bytes(&argument, SLICE_LIT("job"));
    forge_damaged_copies(f, &argument);
    memset(&unchanged, POLICY_UNCHANGED, sizeof unchanged);
    buf_append(&argument, unchanged.of, sizeof unchanged.of);
    buf_append(&argument, unchanged.of, sizeof unchanged.of);
    buf_put_u32(&argument, 0);
    forge_damaged_copies(f, &argument);
    assert_string_equal(four_ask(f, 0, 0, "EXISTS job filler"), ":2\r\n");
    four_run(f, 100);
    for (int i = 1; i < FOUR; i++) {
        assert_int_equal(node_state_hash(four_node(f, i), 0), node_state_hash(four_node(f, 0), 0));
    }
    buf_fini(&argument);
    four_stop(f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_replicas_check_an_eviction),
                                       cmocka_unit_test(test_damaged_requests_are_survived)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
