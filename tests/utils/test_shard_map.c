/* A resharded cluster gives every slot one group, and a split moves a name only from a parent to its child. */
#include "test.h"

#include "utils/hash_ring.h"
#include "utils/placement/shard_map.h"

static struct shard_map map_of(const char *text, uint32_t groups)
{
    struct shard_map map;
    assert_true(shard_map_parse(slice_str(text), groups, &map));
    return map;
}

static slice_t name_of(uint32_t i, char text[32])
{
    return slice_of(text, (size_t)snprintf(text, 32, "key:%u", i));
}

static void the_groups_of_the_shards_are_pinned(void **state)
{
    static const uint32_t from_single[] = {0, 8, 6, 9, 7, 10}, from_sharded[] = {0, 2, 3, 1, 4, 5};
    struct shard_map single = map_of("1>3>6", 11), sharded = map_of("2>6", 6);
    char text[32];
    (void)state;
    for (uint32_t i = 0; i < 200; i++) {
        slice_t name = name_of(i, text);
        assert_int_equal(shard_map_follow(&single, 0, name), from_single[name_group(name, 6)]);
        assert_int_equal(shard_map_follow(&single, 4, name), 4);
        assert_int_equal(shard_map_follow(&sharded, name_group(name, 2), name), from_sharded[name_group(name, 6)]);
    }
    for (uint32_t database = 1; database < 16; database++) {
        snprintf(text, sizeof text, "{db#%u}key", database);
        assert_int_equal(shard_map_follow(&sharded, 1, slice_str(text)), 1);
    }
}

static void a_name_moves_only_to_a_child_of_its_group(void **state)
{
    struct shard_map steps[] = {{0}, map_of("3>9", 9), map_of("3>9>18", 18), map_of("3>9>18>1008", 1008)};
    char text[32];
    (void)state;
    for (uint32_t i = 0; i < 30000; i++) {
        slice_t name = name_of(i, text);
        uint32_t group = shard_map_follow(&steps[3], i % 3, name);
        assert_in_range(group, 0, 1007);
        for (uint32_t splits = 0; splits < 3; splits++) {
            assert_int_equal(shard_map_ancestor(&steps[3], group, splits),
                             shard_map_follow(&steps[splits], i % 3, name));
        }
    }
}

static void impossible_histories_are_refused(void **state)
{
    static const char *const texts[] = {"",     "12",  ">12",  "1>",  "0>12", "6>6",          "12>6",
                                        "5>12", "2>4", "1>13", "1>x", "1>>2", "1>4294967298", ">>>>>>>>>>>>"};
    struct shard_map map;
    (void)state;
    for (size_t i = 0; i < sizeof texts / sizeof texts[0]; i++) {
        assert_false(shard_map_parse(slice_str(texts[i]), 12, &map));
    }
    assert_int_equal(map_of("1>2>4>8>16>32>64>128>256>512>1024", 1024).original_groups, 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_groups_of_the_shards_are_pinned),
        cmocka_unit_test(a_name_moves_only_to_a_child_of_its_group),
        cmocka_unit_test(impossible_histories_are_refused),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
