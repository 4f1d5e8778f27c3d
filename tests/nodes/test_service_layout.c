/* Tests the service layout, which divides groups among services by NODE_TYPE: how it is computed, its text form, the
 * placement of groups, and the creation of a cluster with a layout. */
#include "one_node.h"

#include "communication/peer_codec.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/base_node/membership/node_types.h"
#include "nodes/node_state.h"
#include "nodes/queue_node/group_queue.h"
#include "nodes/queue_node/machine/queue_key_streams.h"
#include "utils/config.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <cmocka.h>

enum { LOCKS = 1, QUEUES = 2, CACHE = 4, ALL = 7 };

static struct one_node o;

static uint32_t fill(struct layout_node *nodes, const uint32_t *serves)
{
    uint32_t n = 0;
    for (; serves[n] != 0; n++) {
        nodes[n] = (struct layout_node){.id = n + 1, .services = serves[n]};
    }
    return n;
}

static const char *line_of(const struct service_layout *s)
{
    static char text[200];
    struct buf b = {0};
    layout_format(s, &b);
    snprintf(text, sizeof text, "%.*s", (int)b.len, b.len > 0 ? (const char *)b.ptr : "");
    buf_fini(&b);
    return text;
}

static const char *divided(uint32_t groups, const uint32_t *serves)
{
    struct layout_node nodes[NODE_MEMBERS_MAX];
    struct service_layout s;
    uint32_t n = fill(nodes, serves);
    return layout_compute(nodes, n, groups, &s) ? line_of(&s) : "too few groups";
}

static void service_names_match_the_setting(void **state)
{
    (void)state;
    struct buf names = {0};
    layout_service_names(layout_all_services(), '|', &names);
    buf_put_u8(&names, 0);
    assert_string_equal((const char *)names.ptr, setting_table[SETTING_NODE_TYPE].choices);
    assert_int_equal(layout_all_services(), ALL);
    buf_fini(&names);
}

static void groups_are_divided_in_proportion(void **state)
{
    (void)state;
    const struct {
        uint32_t groups;
        uint32_t serves[10];
        const char *line;
    } cases[] = {
        {6, {ALL, ALL, ALL}, ""},
        {18, {1, 1, 1, 2, 2, 2, 4, 4, 4}, "NODE_TYPES=lock_manager:6,queue_node:6,cache_node:6\n"},
        {18, {1, 1, 1, 6, 6, 6, 6, 6, 6}, "NODE_TYPES=lock_manager:6,queue_node+cache_node:12\n"},
        {6, {2, 2, 2}, "NODE_TYPES=queue_node:6\n"},
        {3, {1, 2, 4}, "NODE_TYPES=lock_manager:1,queue_node:1,cache_node:1\n"},
        {2, {1, 2, 4}, "too few groups"},
        {1, {LOCKS | CACHE}, "NODE_TYPES=lock_manager+cache_node:1\n"},
        {8, {ALL, ALL, ALL, CACHE}, "NODE_TYPES=lock_manager+queue_node:4,cache_node:4\n"},
        {1024,
         {1, ALL, ALL, ALL, ALL, ALL, ALL, ALL, 4},
         "NODE_TYPES=lock_manager:356,queue_node:312,cache_node:356\n"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        assert_string_equal(divided(cases[i].groups, cases[i].serves), cases[i].line);
    }
}

static void a_line_is_read_as_it_was_written(void **state)
{
    (void)state;
    struct service_layout s;
    slice_t created = SLICE_LIT("GROUPS=18\nNODE_TYPES=lock_manager:6,queue_node+cache_node:12\nCACHE_LEASE=2000\n"),
            line = layout_find_line(created);
    assert_true(layout_parse(line, 18, &s));
    assert_string_equal(line_of(&s), "NODE_TYPES=lock_manager:6,queue_node+cache_node:12\n");
    assert_int_equal(layout_group_services(&s, 5), LOCKS);
    assert_int_equal(layout_group_services(&s, 6), QUEUES | CACHE);
    assert_int_equal(layout_node_services(&s, LOCKS | QUEUES), LOCKS);
    const char *const bad[] = {"NODE_TYPES=lock_manager:6\n",
                               "NODE_TYPES=brain:18\n",
                               "NODE_TYPES=lock_manager\n",
                               "NODE_TYPES=lock_manager:0,cache_node:18\n",
                               "NODE_TYPES=lock_manager:9,lock_manager:9\n",
                               "NODE_TYPES=:18\n",
                               "NODE_TYPES=lock_manager:99999999999999999999\n",
                               "NODE_TYPES=lock_manager:1x8\n"};
    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++) {
        assert_false(layout_parse(layout_find_line(slice_str(bad[i])), 18, &s));
    }
    assert_int_equal(layout_find_line(SLICE_LIT("GROUPS=18\n")).len, 0);
    assert_true(layout_parse(SLICE_NONE, 18, &s) && s.n_classes == 0 && s.all == ALL);
}

static void a_layout_changes_only_the_upper_half_of_the_cluster_key(void **state)
{
    (void)state;
    uint64_t key = 0x0102030405060708, other = layout_cluster_key(key, SLICE_LIT("NODE_TYPES=lock_manager:6\n"));
    assert_true(layout_cluster_key(key, SLICE_NONE) == key);
    assert_true(other != key && (uint32_t)other == (uint32_t)key);
    assert_true(other != layout_cluster_key(key, SLICE_LIT("NODE_TYPES=queue_node:6\n")));
}

/* Each group is placed on as many nodes as possible that run all of its services. If no node runs them, the group is
 * still placed somewhere. */
static void groups_go_to_nodes_that_serve_them(void **state)
{
    (void)state;
    struct layout_node nodes[NODE_MEMBERS_MAX];
    struct service_layout s;
    uint32_t rows[12 * 3] = {0}, n = fill(nodes, (const uint32_t[]){1, 1, 1, 1, 2, 2, 4, 0});
    assert_true(layout_compute(nodes, n, 12, &s));
    layout_place(&s, nodes, n, 16, 12, 3, rows);
    for (uint32_t g = 0; g < 12; g++) {
        uint32_t has = 0;
        for (; has < 3 && rows[g * 3 + has] != 0; has++) {
            assert_int_equal(nodes[rows[g * 3 + has] - 1].services, layout_group_services(&s, g));
        }
        assert_int_equal(has, layout_group_services(&s, g) == LOCKS    ? 3
                              : layout_group_services(&s, g) == QUEUES ? 2
                                                                       : 1);
    }
    nodes[6].services = LOCKS;
    memset(rows, 0, sizeof rows);
    layout_place(&s, nodes, n, 16, 12, 3, rows);
    assert_true(rows[11 * 3] != 0 && rows[11 * 3 + 2] != 0);
}

static void serve_queues(struct node_options *n)
{
    n->services = QUEUES;
}

static void a_cluster_begins_with_its_types_and_keeps_them(void **state)
{
    (void)state;
    one_options = serve_queues;
    one_start(&o, 1);
    assert_true(o.stopped); /* The node stops in order to restart with the layout that it has just learnt. */
    one_begin_again(&o);
    one_open(&o, 1, DOOR_RESP);
    assert_non_null(
        strstr(one_ask(&o, 1, "LOCK.ACQUIRE a EXCLUSIVE"),
               "-NOSERVICE this cluster has no lock_manager, because it was created with NODE_TYPE=queue_node"));
    assert_non_null(strstr(one_ask(&o, 1, "get a"), "NODE_TYPE=cache_node"));
    assert_non_null(strstr(one_ask(&o, 1, "NOSUCH a"), "-ERR unknown command"));
    assert_string_equal(one_ask(&o, 1, "PING"), "+PONG\r\n");
    assert_non_null(strstr(one_ask(&o, 1, "QUEUE.PUBLISH mail letter"), "mail:"));
    o.options.services = ALL; /* A changed setting does not alter the layout that the cluster was created with. */
    one_begin_again(&o);
    one_open(&o, 1, DOOR_RESP);
    assert_false(o.stopped);
    assert_non_null(strstr(one_ask(&o, 1, "GET a"), "-NOSERVICE"));
    one_stop(&o);
    one_options = NULL;
}

enum { TINY_STREAM_BYTES = 64 };

static void serve_queues_with_small_bounds(struct node_options *n)
{
    static struct bounds bounds;
    bounds = BOUNDS_DEFAULT;
    bounds.max[BOUND_PENDING] = bounds.max[BOUND_DEAD] = bounds.max[BOUND_POSITIONS] = 1;
    bounds.max[BOUND_SMALL_STREAM_BYTES] = TINY_STREAM_BYTES;
    n->bounds = &bounds;
    n->services = QUEUES;
    n->groups = 1;
}

/* Runs a command, and returns what it adds to the memory that streams count. */
static int64_t growth_of(const char *command)
{
    const struct queue_sm *sm = queue_machine(&o.node->groups[0])->sm;
    uint64_t before = queue_sm_stream_bytes(sm);
    const char *reply = one_ask(&o, 1, command);
    assert_true(reply[0] != '-' && reply[0] != '\0');
    queue_sm_check(sm);
    return (int64_t)(queue_sm_stream_bytes(sm) - before);
}

static void what_fits_a_topic_cannot_fill_the_memory_of_queue_nodes(void **state)
{
    (void)state;
    one_options = serve_queues_with_small_bounds;
    one_start(&o, 1);
    one_options = NULL;
    one_begin_again(&o);
    one_open(&o, 1, DOOR_RESP);
    assert_true(growth_of("XADD s * f v") > STREAM_OVERHEAD_BYTES + 1);
    growth_of("XADD s * f v");
    growth_of("XADD s * f v");
    assert_int_equal(growth_of("XGROUP CREATE s first 0"), 0);
    assert_int_equal(growth_of("XREADGROUP GROUP first c COUNT 2 STREAMS s >"), 0);
    assert_int_equal(growth_of("XREADGROUP GROUP first c STREAMS s >"), STREAM_PEND_BYTES);
    assert_int_equal(growth_of("XGROUP CREATE s second 0"), STREAM_GROUP_BYTES);
    assert_int_equal(-growth_of("XGROUP DESTROY s first"), STREAM_GROUP_BYTES + STREAM_PEND_BYTES);

    growth_of("EVAL \"for i = 1, 200 do redis.call('XADD', i, '*', 'f', 'v') end\" 0");
    assert_int_equal(growth_of("XADD t * f v"), STREAM_OVERHEAD_BYTES + 1);
    one_stop(&o);
}

static void a_node_with_all_services_announces_no_layout(void **state)
{
    (void)state;
    struct buf encoded = {0};
    one_start(&o, 1);
    assert_false(o.stopped);
    node_types_encode(o.node, &encoded);
    assert_int_equal(encoded.len, 0);
    assert_string_equal(o.node->opt.creation_settings, "");
    one_stop(&o);
}

static void the_shards_of_a_formerly_single_keyspace_are_balanced(void **state)
{
    struct service_layout s;
    struct layout_node nodes[6];
    uint32_t ring[11 * 3] = {0}, rows[11 * 3] = {0}, again[11 * 3] = {0}, replicas[7] = {0}, led[7] = {0};
    (void)state;
    for (uint32_t i = 0; i < 6; i++) {
        nodes[i] = (struct layout_node){.id = i + 1, .services = layout_all_services()};
    }
    assert_true(layout_parse(SLICE_LIT("NODE_TYPES=all;shards=1>6\n"), 11, &s));
    layout_place(&s, nodes, 6, 128, 11, 3, ring);
    layout_balance(&s, nodes, 6, &(struct replica_table){11, 3, ring}, &(struct replica_table){11, 3, rows});
    for (uint32_t i = 0; i < 11 * 3; i++) {
        bool is_shard = i / 3 == 0 || i / 3 >= 6;
        replicas[rows[i]] += is_shard;
        led[rows[i]] += is_shard && i % 3 == 0;
    }
    for (uint32_t id = 1; id <= 6; id++) {
        assert_int_equal(replicas[id], 3);
        assert_int_equal(led[id], 1);
    }
    layout_balance(&s, nodes, 6, &(struct replica_table){11, 3, rows}, &(struct replica_table){11, 3, again});
    assert_memory_equal(rows, again, sizeof rows);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_shards_of_a_formerly_single_keyspace_are_balanced),
        cmocka_unit_test(service_names_match_the_setting),
        cmocka_unit_test(groups_are_divided_in_proportion),
        cmocka_unit_test(a_line_is_read_as_it_was_written),
        cmocka_unit_test(a_layout_changes_only_the_upper_half_of_the_cluster_key),
        cmocka_unit_test(groups_go_to_nodes_that_serve_them),
        cmocka_unit_test(a_cluster_begins_with_its_types_and_keeps_them),
        cmocka_unit_test(what_fits_a_topic_cannot_fill_the_memory_of_queue_nodes),
        cmocka_unit_test(a_node_with_all_services_announces_no_layout),
    };
    return cmocka_run_group_tests_name("service_layout", tests, NULL, NULL);
}
