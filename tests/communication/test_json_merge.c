/* Tests merging the partial JSON objects that several nodes report into one object, and that invalid input is
 * ignored. */
#include "../utils/test.h"

#include "communication/json_merge.h"
#include "utils/limits.h"

static void assert_merged(struct json_merge *j, const char *wanted)
{
    struct buf out = {0};
    json_merge_finish(j, &out);
    buf_put_u8(&out, 0);
    assert_string_equal((const char *)out.ptr, wanted);
    buf_fini(&out);
}

static void numbers_add_and_lists_join(void **state)
{
    (void)state;
    struct json_merge j = {0};
    assert_true(json_merge_add(&j, SLICE_LIT("{\"held\":2,\"by\":\"a\",\"rows\":[{\"name\":\"x\",\"at\":[]}]}")));
    assert_true(
        json_merge_add(&j, SLICE_LIT("{\"held\":40,\"by\":\"b\",\"rows\":[{\"name\":\"y\",\"at\":[1]}],\"more\":7}")));
    assert_merged(
        &j, "{\"held\":42,\"by\":\"a\",\"rows\":[{\"name\":\"x\",\"at\":[]},{\"name\":\"y\",\"at\":[1]}],\"more\":7}");
}

/* A topic has partitions on several nodes, so objects with the same name are merged. Their counts are added, but
 * identifying numbers are not. */
static void objects_of_one_name_become_one(void **state)
{
    (void)state;
    struct json_merge j = {0};
    json_merge_add(&j, SLICE_LIT("{\"t\":[{\"topic\":\"m\",\"messages\":3,\"parts\":[{\"part\":2,\"depth\":3}],"
                                 "\"groups\":[{\"group\":\"g\",\"lag\":1,\"members\":[\"c\"]}]}]}"));
    json_merge_add(&j, SLICE_LIT("{\"t\":[{\"topic\":\"m\",\"messages\":4,\"parts\":[{\"part\":1,\"depth\":4}],"
                                 "\"groups\":[{\"group\":\"g\",\"lag\":5,\"members\":[\"c\",\"d\"]}]}]}"));
    json_merge_sort(&j, "t", 10);
    assert_merged(
        &j, "{\"t\":[{\"topic\":\"m\",\"messages\":7,\"parts\":[{\"part\":1,\"depth\":4},{\"part\":2,\"depth\":3}],"
            "\"groups\":[{\"group\":\"g\",\"lag\":6,\"members\":[\"c\",\"d\"]}]}]}");
    json_merge_add(&j, SLICE_LIT("{\"groups\":[{\"group\":3,\"term\":5,\"replicas\":[]}]}"));
    json_merge_add(&j, SLICE_LIT("{\"groups\":[{\"group\":3,\"replicas\":[]},{\"group\":1,\"replicas\":[]}]}"));
    assert_true(json_merge_has(&j, "groups", "group", 3) && !json_merge_has(&j, "groups", "group", 2));
    assert_int_equal(json_merge_max(&j, "term"), 5);
    json_merge_sort(&j, "groups", 10);
    assert_merged(&j, "{\"groups\":[{\"group\":1,\"replicas\":[]},{\"group\":3,\"term\":5,\"replicas\":[]}]}");
}

static void rows_with_waiters_come_first_and_omitted_rows_are_counted(void **state)
{
    (void)state;
    struct json_merge j = {0};
    json_merge_add(&j, SLICE_LIT("{\"r\":[{\"n\":\"a\",\"w\":[]},{\"n\":\"b\",\"w\":[1]}],\"more\":1}"));
    json_merge_add(&j, SLICE_LIT("{\"r\":[{\"n\":\"c\",\"w\":[]},{\"n\":\"d\",\"w\":[1]}],\"more\":1}"));
    json_merge_sort(&j, "r", 3);
    assert_merged(&j, "{\"r\":[{\"n\":\"b\",\"w\":[1]},{\"n\":\"d\",\"w\":[1]},{\"n\":\"a\",\"w\":[]}],\"more\":3}");
}

static void a_node_cannot_report_as_another(void **state)
{
    (void)state;
    struct json_merge j = {0};
    assert_true(json_merge_add_item(&j, "nodes", "node", "n1", SLICE_LIT("{\"hits\":1}")));
    assert_true(json_merge_add_item(&j, "nodes", "node", "n2", SLICE_LIT("{\"node\":\"n1\",\"hits\":2}")));
    assert_merged(&j, "{\"nodes\":[{\"node\":\"n1\",\"hits\":1},{\"node\":\"n2\",\"hits\":2}]}");
}

static void invalid_input_changes_nothing(void **state)
{
    (void)state;
    struct json_merge j = {0};
    struct buf deep = {0};
    static const char *const bad[] = {"", "[]", "{", "{}x", "\xff", "{\"a\":\"\\u0000\"}", "7"};
    json_merge_add(&j, SLICE_LIT("{\"a\":1}"));
    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++) {
        assert_false(json_merge_add(&j, slice_str(bad[i])));
        assert_false(json_merge_add_item(&j, "nodes", "node", "n", slice_str(bad[i])));
    }
    for (int i = 0; i <= LIMIT_JSON_DEPTH; i++) {
        buf_append_str(&deep, "{\"a\":");
    }
    assert_false(json_merge_add(&j, buf_slice(&deep)));
    json_merge_add(&j, SLICE_LIT("{\"a\":[1]}")); /* When types conflict, the first value is kept. */
    assert_merged(&j, "{\"a\":1}");
    buf_fini(&deep);
}

static void collect(void *arg, slice_t object)
{
    buf_append_slice(arg, object);
}

static void events_are_visited_one_by_one(void **state)
{
    (void)state;
    static const char *const without[] = {"seq", "node", NULL};
    struct buf all = {0};
    slice_t batch = SLICE_LIT("{\"events\":[{\"a\":1,\"node\":\"x\"},7,{\"seq\":1},{\"b\":\"<\\n>\"}],\"lost\":3}");
    assert_true(json_each(batch, "events", without, collect, &all));
    assert_true(slice_eq(buf_slice(&all), SLICE_LIT("{\"a\":1}{\"b\":\"<\\n>\"}")));
    assert_int_equal(json_number_of(batch, "lost"), 3);
    assert_false(json_each(SLICE_LIT("{\"events\":{}}"), "events", without, collect, &all));
    assert_false(json_each(SLICE_LIT("nothing"), "events", without, collect, &all));
    buf_fini(&all);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(numbers_add_and_lists_join),
        cmocka_unit_test(objects_of_one_name_become_one),
        cmocka_unit_test(rows_with_waiters_come_first_and_omitted_rows_are_counted),
        cmocka_unit_test(a_node_cannot_report_as_another),
        cmocka_unit_test(invalid_input_changes_nothing),
        cmocka_unit_test(events_are_visited_one_by_one),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
