/* Checks that the defaults of the memory limits fit together (docs/sizing.md, "Memory"). */
#include "test.h"

#include "utils/config.h"

enum { MEMBER_OWN_MIB = 128, GATEWAY_OWN_MIB = 32 };

/* The memory limits in MiB. */
struct limits {
    uint64_t keys, queues, locks, copies, clients, script;
};

/* Returns the limits of a process with `mib` of memory and one variable in its environment. */
static struct limits limits_for(uint64_t mib, const char *variable, bool is_gateway)
{
    char text[128], secret[] = "GATEWAY_SECRET=the-secret-of-the-gateways";
    snprintf(text, sizeof text, "%s", variable);
    char *env[] = {text, secret, NULL};
    struct config c;
    struct buf error = {0};
    struct config_input in = {.env = env, .memory_bytes = mib << 20, .is_gateway = is_gateway, .host_name = "app"};
    if (!config_load(&c, &in, &error)) {
        fail_msg("%.*s", (int)error.len, (const char *)error.ptr);
    }
    struct limits l = {config_number(&c, SETTING_CACHE_MEMORY) >> 20,  config_number(&c, SETTING_QUEUE_MEMORY) >> 20,
                       config_number(&c, SETTING_LOCK_MEMORY) >> 20,   config_number(&c, SETTING_CACHE_SIZE) >> 20,
                       config_number(&c, SETTING_CLIENT_MEMORY) >> 20, config_number(&c, SETTING_SCRIPT_MEMORY) >> 20};
    config_fini(&c);
    buf_fini(&error);
    return l;
}

/* Returns what clients hold, with twice as much for the replies of one turn, and a script with its request and reply.
 */
static uint64_t peak_of_requests(struct limits l)
{
    return 3 * l.clients + 2 * l.script;
}

static void a_members_limits_fit(void **state)
{
    (void)state;
    static const char *const TYPES[] = {"NODE_TYPE=lock_manager", "NODE_TYPE=queue_node", "NODE_TYPE=cache_node",
                                        "NODE_TYPE=lock_manager,queue_node,cache_node"};
    for (size_t i = 0; i < sizeof TYPES / sizeof *TYPES; i++) {
        for (uint64_t mib = 128; mib <= 4 << 20; mib += mib / 8) {
            struct limits l = limits_for(mib, TYPES[i], false);
            uint64_t stored = l.keys + l.queues + l.locks;
            assert_int_equal(l.keys, mib < 16384 ? mib / 2 : 8192);
            assert_in_range(stored + l.copies + l.clients + l.script, 1, mib);
            if (mib >= 512) {
                assert_in_range(stored + l.copies + peak_of_requests(l) + MEMBER_OWN_MIB, 1, mib);
                /* Small databases may use an eighth more than a setting. */
                assert_in_range(stored + stored / 8 + l.copies + l.clients + l.script + MEMBER_OWN_MIB, 1, mib);
            }
        }
    }
}

static void a_gateways_limits_fit(void **state)
{
    (void)state;
    for (uint64_t mib = 128; mib <= 4 << 20; mib += mib / 8) {
        assert_in_range(peak_of_requests(limits_for(mib, "CLUSTER_NODES=n1:7380", true)) + GATEWAY_OWN_MIB, 1, mib);
    }
    assert_int_equal(limits_for(512, "CLUSTER_NODES=n1:7380", true).clients, 96);
}

static void a_setting_changes_only_its_own_limit(void **state)
{
    (void)state;
    struct limits found = limits_for(4096, "CACHE_MEMORY=3gb", false), wanted = {3072, 480, 120, 60, 192, 274};
    assert_memory_equal(&found, &wanted, sizeof found);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_members_limits_fit),
        cmocka_unit_test(a_gateways_limits_fit),
        cmocka_unit_test(a_setting_changes_only_its_own_limit),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
