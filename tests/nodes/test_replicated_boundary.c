/* Tests the assertions at the boundary of replicated code: a change needs an entry, and an entry gets no hints. */
#include "one_node.h"

#include "nodes/base_node/membership/cluster_version.h"
#include "nodes/cache_node/command_writes.h"
#include "nodes/keyspace/host/node_execution.h"
#include "nodes/lock_manager/machine/lock_sm.h"

#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>
#include <cmocka.h>

typedef void (*exec_fn)(struct command_context *c);

/* Runs a command's function in a child process, and returns true if it has failed an assertion. */
static bool aborts(struct node *n, exec_fn exec, bool in_log)
{
    pid_t child = fork();
    assert_true(child >= 0);
    if (child == 0) {
        struct node_group *g = &n->groups[0];
        struct applied_op entry = {.index = g->applied + 1, .time_ms = g->applied_time};
        struct node_execution e;
        struct buf reply = {0};
        const slice_t argv[] = {SLICE_LIT("CARELESS"), SLICE_LIT("k")};
        /* The trait lets the command begin outside the log. */
        struct command row = {"CARELESS", 2, CMD_WRITE, .exec = exec, .traits = TRAIT_CONDITIONAL};
        signal(SIGABRT, SIG_DFL);
        setrlimit(RLIMIT_CORE, &(struct rlimit){0});
        struct execution *x =
            in_log ? node_execution_open_entry(&e, n, g, &entry) : node_execution_open(&e, n, g, g->applied_time);
        x->current = (struct unit_state){.unit = &(struct unit){0}, .work_left = INT32_MAX};
        if (in_log) {
            cache_commands_begin(g, &entry);
        }
        execute_command(&(struct command_context){&row, argv, 2, .reply = &reply, .run = x});
        _exit(0);
    }
    int status;
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_true(WIFSIGNALED(status) ? WTERMSIG(status) == SIGABRT : WEXITSTATUS(status) == 0);
    return WIFSIGNALED(status);
}

static void clear_keys(struct command_context *c)
{
    command_clear(c, 0);
}

static void end_fill_lease(struct command_context *c)
{
    key_abandon_fill(c, c->argv[1]);
}

static void change_locks(struct command_context *c)
{
    struct buf op = {0};
    lock_op_encode(&op, &(struct lock_op){.kind = LOCK_OP_RELEASE, .n = 1, .resources = &c->argv[1], .lock_id = 1});
    execution_apply_op(c->run, SERVICE_LOCKS, buf_slice(&op), c->reply);
    buf_fini(&op);
}

static void clear_keys_in_entry(struct command_context *c)
{
    if (!command_lacks_entry(c)) {
        command_clear(c, 0);
    }
}

static void use_local_random(struct command_context *c)
{
    resp_u64(c->reply, hints_random(hints_of(c->run)));
}

static void test_a_change_outside_the_log_fails_an_assertion(void **state)
{
    struct node *n = ((struct one_node *)*state)->node;
    const exec_fn careless[] = {clear_keys, end_fill_lease, change_locks};
    for (size_t i = 0; i < sizeof careless / sizeof careless[0]; i++) {
        assert_true(aborts(n, careless[i], false));
        assert_false(aborts(n, careless[i], true));
    }
    assert_false(aborts(n, clear_keys_in_entry, false));
}

static void test_a_hint_in_an_entry_fails_an_assertion(void **state)
{
    struct node *n = ((struct one_node *)*state)->node;
    assert_true(aborts(n, use_local_random, true));
    assert_false(aborts(n, use_local_random, false));
}

static int begin(void **state)
{
    static struct one_node node;
    one_start(&node, 1);
    one_set_version(&node, CLUSTER_VERSION_NEWEST);
    one_open(&node, 1, DOOR_RESP);
    one_ask(&node, 1, "SET k v");
    *state = &node;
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
        cmocka_unit_test(test_a_change_outside_the_log_fails_an_assertion),
        cmocka_unit_test(test_a_hint_in_an_entry_fails_an_assertion),
    };
    return cmocka_run_group_tests(tests, begin, end);
}
