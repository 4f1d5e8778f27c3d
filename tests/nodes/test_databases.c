/* Tests how replies are rewritten for a client that has selected a database. The database prefix is removed from names,
 * but never from stored user data. */
#include "nodes/doors/door.h"
#include "one_node.h"

#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

#define MESSAGE(name)                                                                                                  \
    "%4\r\n$2\r\nid\r\n" name "$7\r\npayload\r\n$7\r\n{db#3}x\r\n$3\r\nkey\r\n$7\r\n{db#3}x\r\n$7\r\nheaders\r\n%"     \
    "1\r\n$2\r\nid\r\n$7\r\n{db#3}x\r\n"

static void test_prefixes_are_stripped_from_names(void **state)
{
    static const struct {
        const char *names, *stored, *expected;
    } rows[] = {
        {NULL, "$7\r\n{db#3}x\r\n", "$7\r\n{db#3}x\r\n"}, /* A value, as GET returns it, is unchanged. */
        {REPLY_NAMES_STRINGS, "*2\r\n$1\r\n0\r\n*3\r\n$7\r\n{db#3}x\r\n$6\r\n{db#3}\r\n$13\r\n{db#3}{db#3}x\r\n",
         "*2\r\n$1\r\n0\r\n*3\r\n$1\r\nx\r\n$0\r\n\r\n$7\r\n{db#3}x\r\n"},
        {REPLY_NAMES_STRINGS, "*2\r\n$7\r\n{db#4}x\r\n-FENCED token 1 of '{db#3}x' is old\r\n",
         "*2\r\n$7\r\n{db#4}x\r\n-FENCED token 1 of 'x' is old\r\n"},
        {"id", "*2\r\n" MESSAGE("$7\r\n{db#3}t\r\n") MESSAGE("$7\r\n{db#3}u\r\n"),
         "*2\r\n" MESSAGE("$1\r\nt\r\n") MESSAGE("$1\r\nu\r\n")},
        {REPLY_NAMES_STREAMS, "%1\r\n$7\r\n{db#3}s\r\n*1\r\n$7\r\n{db#3}s\r\n",
         "%1\r\n$1\r\ns\r\n*1\r\n$7\r\n{db#3}s\r\n"},
        {REPLY_NAMES_STREAMS, "*1\r\n*2\r\n$7\r\n{db#3}s\r\n*1\r\n$7\r\n{db#3}s\r\n",
         "*1\r\n*2\r\n$1\r\ns\r\n*1\r\n$7\r\n{db#3}s\r\n"},
        {REPLY_NAMES_STREAMS, "_\r\n", "_\r\n"},
        {NULL, "-LOCKED {db#3}x held by ann\r\n", "-LOCKED x held by ann\r\n"},
        /* A truncated reply is left unchanged. */
        {"id", "%9\r\n$2\r\nid\r\n$7\r\n{db#3}t\r\n", "%9\r\n$2\r\nid\r\n$7\r\n{db#3}t\r\n"},
    };
    struct one_node *o = *state;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct door_slot slot = {.db = 3, .reply_names = rows[i].names};
        slice_t sent = reply_strip_db_prefix(o->node, &slot, slice_str(rows[i].stored));
        if (!slice_eq(sent, slice_str(rows[i].expected))) {
            fail_msg("%s: '%.*s'", rows[i].stored, (int)sent.len, (const char *)sent.ptr);
        }
    }
}

static int begin(void **state)
{
    static struct one_node o;
    one_start(&o, 1);
    *state = &o;
    return 0;
}

static int end(void **state)
{
    one_stop(*state);
    return 0;
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_prefixes_are_stripped_from_names, begin, end)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
