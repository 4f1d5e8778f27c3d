/* Tests the audit log. A line records the user, the address, the command and its outcome, and text from a client cannot
 * forge another line or field. */
#include "one_node.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <cmocka.h>

static int begin(void **state)
{
    static struct one_node o;
    one_start(&o, 1);
    one_open(&o, 1, DOOR_RESP);
    one_open(&o, 2, DOOR_HTTP);
    *state = &o;
    return 0;
}

static int end(void **state)
{
    one_stop(*state);
    return 0;
}

/* Returns the audit lines logged since the last call, each ending in a newline. */
static const char *audited(struct one_node *o)
{
    static char lines[8192];
    size_t n = 0;
    buf_put_u8(&o->log, 0);
    for (char *line = (char *)o->log.ptr, *next; (next = strchr(line, '\n')) != NULL; line = next + 1) {
        if (strncmp(line, "done ", 5) == 0 || strncmp(line, "refused ", 8) == 0 || strncmp(line, "unknown ", 8) == 0) {
            n += (size_t)snprintf(lines + n, sizeof lines - n, "%.*s\n", (int)(next - line), line);
        }
    }
    lines[n] = '\0';
    buf_clear(&o->log);
    return lines;
}

static void test_done(void **state)
{
    struct one_node *o = *state;
    one_ask(o, 1, "CLIENT SETNAME deploy");
    one_ask(o, 1, "LOCK.ACQUIRE r EXCLUSIVE OWNER a");
    assert_string_equal(audited(o), "");
    one_ask(o, 1, "LOCK.FORCE r REASON \"holder is gone\"");
    assert_string_equal(audited(o),
                        "done user=default addr=127.0.0.1:5 name=deploy: LOCK.FORCE r REASON \"holder is gone\"\n");
    one_ask(o, 1, "CLUSTER.REBALANCE");
    assert_string_equal(audited(o), "done user=default addr=127.0.0.1:5 name=deploy: CLUSTER.REBALANCE\n");
}

static void test_refused(void **state)
{
    struct one_node *o = *state;
    one_ask(o, 1, "CLUSTER.TRANSFER 0 n9");
    assert_string_equal(audited(o), "refused user=default addr=127.0.0.1:5 error=\"ERR no such member: see "
                                    "CLUSTER.NODES\": CLUSTER.TRANSFER 0 n9\n");
    one_ask(o, 1, "CLUSTER.TRANSFER 0 n9"); /* At most one refusal is logged per second. */
    assert_string_equal(audited(o), "");
    one_ask(o, 1, "CLUSTER.REBALANCE");
    assert_string_equal(audited(o), "done user=default addr=127.0.0.1:5: CLUSTER.REBALANCE\n");
    one_run(o, 1000);
    one_ask(o, 1, "CLUSTER.REMOVE \"\"");
    assert_string_equal(audited(o), "refused user=default addr=127.0.0.1:5 error=\"ERR no such member: see "
                                    "CLUSTER.NODES\": CLUSTER.REMOVE \"\" (earlier refusals not logged: 1)\n");
}

static void test_client_text_is_quoted(void **state)
{
    struct one_node *o = *state;
    one_ask(o, 1, "LOCK.FORCE \"r: done user=root\" REASON \"say \\\"hi\\\"\"");
    assert_string_equal(
        audited(o), "done user=default addr=127.0.0.1:5: LOCK.FORCE \"r: done user=root\" REASON \"say \"\"hi\"\"\"\n");
}

/* A command still takes effect, and is logged, if its client disconnects before the reply. */
static void test_the_client_leaves(void **state)
{
    struct one_node *o = *state;
    o->slow_disk = true;
    one_send(o, 1, "LOCK.FORCE r REASON gone\r\n");
    one_run(o, 10);
    assert_string_equal(audited(o), "");
    one_close(o, 1);
    one_disk_catches_up(o);
    one_run(o, 100);
    assert_string_equal(audited(o), "done user=default addr=127.0.0.1:5: LOCK.FORCE r REASON gone\n");
}

static void test_http(void **state)
{
    struct one_node *o = *state;
    static const char body[] = "{\"resource_id\":\"web\",\"reason\":\"stuck\"}";
    char request[256];
    snprintf(request, sizeof request, "POST /lock/force HTTP/1.1\r\nHost: localhost\r\nContent-Length: %zu\r\n\r\n%s",
             sizeof body - 1, body);
    one_send(o, 2, request);
    one_run(o, 100);
    assert_string_equal(audited(o), "done user=default addr=127.0.0.1:5: LOCK.FORCE web REASON stuck\n");
}

/* Sends a pipeline, and returns its audit lines. */
static const char *lines_of(struct one_node *o, const char *commands)
{
    one_send(o, 1, commands);
    one_run(o, 1100);
    return audited(o);
}

#define DONE "done user=default addr=127.0.0.1:5"

static void test_a_flush_is_logged_only_if_it_runs(void **state)
{
    struct one_node *o = *state;
    assert_string_equal(lines_of(o, "SELECT 3\r\nMULTI\r\nFLUSHDB\r\nDISCARD\r\n"), "");
    assert_string_equal(lines_of(o, "WATCH k\r\nSET k 1\r\nMULTI\r\nFLUSHDB\r\nEXEC\r\n"), "");
    assert_string_equal(lines_of(o, "SET k 1\r\nFLUSHDB\r\n"), DONE " db=3: FLUSHDB\n");
    assert_string_equal(lines_of(o, "MULTI\r\nFLUSHDB\r\nCONFIG SET slowlog-max-len 5\r\nEXEC\r\n"),
                        DONE " db=3: FLUSHDB\n" DONE " db=3: CONFIG SET slowlog-max-len 5\n");
    assert_string_equal(lines_of(o, "EVAL \"for i = 1, 9 do redis.call('flushdb') end error('x')\" 0\r\n"),
                        DONE " db=3: FLUSHDB\n");
    assert_string_equal(lines_of(o, "EVAL_RO \"redis.call('flushdb')\" 0\r\n"), "");
}

static void test_a_flush_outlasts_its_client(void **state)
{
    struct one_node *o = *state;
    one_open(o, 3, DOOR_RESP);
    one_ask(o, 3, "SELECT 3");
    o->slow_disk = true;
    one_send(o, 1, "FLUSHALL\r\n");
    one_send(o, 3, "EVAL \"redis.call('flushdb')\" 0\r\n");
    one_run(o, 10);
    one_close(o, 1);
    one_close(o, 3);
    one_disk_catches_up(o);
    one_run(o, 100);
    assert_string_equal(audited(o), "unknown user=default addr=127.0.0.1:5 error=\"UNCERTAIN the client disconnected "
                                    "before the reply\": FLUSHALL\n" DONE " db=3: FLUSHDB\n");
}

static void test_config_set_shows_no_secret(void **state)
{
    static const char *const commands[] = {
        "CONFIG SET requirepass hunter2\r\n", "CONFIG SET requirepass my hunter2\r\n",
        "CONFIG SET slowlog-max-len 5 masterauth hunter2\r\n", "CONFIG SET requirepass=hunter2\r\n"};
    for (size_t i = 0; i < sizeof commands / sizeof *commands; i++) {
        const char *line = lines_of(*state, commands[i]);
        assert_non_null(strstr(line, " ***\n"));
        assert_null(strstr(line, "hunter2"));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_done, begin, end),
        cmocka_unit_test_setup_teardown(test_refused, begin, end),
        cmocka_unit_test_setup_teardown(test_client_text_is_quoted, begin, end),
        cmocka_unit_test_setup_teardown(test_the_client_leaves, begin, end),
        cmocka_unit_test_setup_teardown(test_http, begin, end),
        cmocka_unit_test_setup_teardown(test_a_flush_is_logged_only_if_it_runs, begin, end),
        cmocka_unit_test_setup_teardown(test_a_flush_outlasts_its_client, begin, end),
        cmocka_unit_test_setup_teardown(test_config_set_shows_no_secret, begin, end),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
