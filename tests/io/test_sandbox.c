/* Tests the process sandbox: the system calls that it blocks on all threads, the operations that must keep working, and
 * the disabling of core dumps. */
#include "io/security/sandbox.h"

#include <errno.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <netdb.h>
#include <pthread.h>
#include <sched.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/ptrace.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>
#include <cmocka.h>

static pthread_barrier_t both;

/* Tries four forbidden system calls and returns how many failed with EPERM. */
static int refused(void)
{
    char *const none[] = {NULL};
    int n = execve("/bin/true", none, none) == -1 && errno == EPERM;
    n += ptrace(PTRACE_TRACEME, 0, NULL, NULL) == -1 && errno == EPERM;
    n += mount("none", "/nowhere", "tmpfs", 0, NULL) == -1 && errno == EPERM;
    n += unshare(CLONE_NEWUSER) == -1 && errno == EPERM;
    return n;
}

static void *on_thread(void *arg)
{
    pthread_barrier_wait(&both); /* This thread is running before the filter is installed. */
    pthread_barrier_wait(&both);
    *(int *)arg = refused();
    return NULL;
}

static int nothing_breaks(void)
{
    struct addrinfo *list = NULL;
    pthread_t t;
    int ignored, ok = getaddrinfo("localhost", "1", NULL, &list) == 0;
    freeaddrinfo(list);
    ok += pthread_barrier_init(&both, NULL, 1) == 0 && pthread_create(&t, NULL, on_thread, &ignored) == 0 &&
          pthread_join(t, NULL) == 0;
    return ok;
}

/* Installs the filter and checks its effect. Returns an exit code: 0 for success, or 77 if the system does not support
 * filters. */
static int confined(void)
{
    char message[256];
    pthread_t t;
    int refused_on_thread = 0;
    pthread_barrier_init(&both, NULL, 2);
    pthread_create(&t, NULL, on_thread, &refused_on_thread);
    pthread_barrier_wait(&both);
    if (!sandbox_filter_syscalls(message, sizeof message)) {
        fprintf(stderr, "%s\n", message);
        return 77;
    }
    pthread_barrier_wait(&both);
    pthread_join(t, NULL);
    return refused() == 4 && refused_on_thread == 4 && nothing_breaks() == 2 ? 0 : 1;
}

static int in_a_process(int (*what)(void))
{
    int status;
    pid_t child = fork();
    if (child == 0) {
        _exit(what());
    }
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_true(WIFEXITED(status));
    return WEXITSTATUS(status);
}

static void test_forbidden_calls_fail(void **state)
{
    (void)state;
    int code = in_a_process(confined);
    if (code == 77) {
        skip();
    }
    assert_int_equal(code, 0);
}

/* Imitates a container whose own filter forbids installing another one. The node must carry on without its filter. */
static int in_a_container(void)
{
    struct sock_filter steps[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, __NR_seccomp, 0, 1),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | ENOSYS),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };
    struct sock_fprog filter = {.len = sizeof steps / sizeof *steps, .filter = steps};
    char message[256];
    if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) != 0 || prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &filter) != 0) {
        return 77;
    }
    bool done = sandbox_filter_syscalls(message, sizeof message);
    if (strstr(message, "not filtered in this build") != NULL) {
        return 77;
    }
    return !done && strstr(message, "the node runs without it") != NULL && nothing_breaks() == 2 ? 0 : 1;
}

static void test_a_missing_filter_is_not_fatal(void **state)
{
    (void)state;
    int code = in_a_process(in_a_container);
    if (code == 77) {
        skip();
    }
    assert_int_equal(code, 0);
}

static int without_cores(void)
{
    struct rlimit before, after;
    getrlimit(RLIMIT_CORE, &before);
    before.rlim_cur = before.rlim_max;
    setrlimit(RLIMIT_CORE, &before);
    sandbox_disable_core_dumps();
    getrlimit(RLIMIT_CORE, &after);
    return after.rlim_cur <= 1 && after.rlim_max == before.rlim_max ? 0 : 1;
}

/* A limit of 0 does not stop a dump that core_pattern pipes to a program. */
static int without_piped_cores(void)
{
    struct rlimit limit;
    getrlimit(RLIMIT_CORE, &limit);
    limit.rlim_cur = 0;
    setrlimit(RLIMIT_CORE, &limit);
    sandbox_disable_core_dumps();
    getrlimit(RLIMIT_CORE, &limit);
    return limit.rlim_cur == 1 || prctl(PR_GET_DUMPABLE, 0, 0, 0, 0) == 0 ? 0 : 1;
}

static int without_piped_cores_under_a_hard_limit(void)
{
    setrlimit(RLIMIT_CORE, &(struct rlimit){0, 0});
    return without_piped_cores();
}

static void test_core_dumps_are_disabled(void **state)
{
    (void)state;
    assert_int_equal(in_a_process(without_piped_cores), 0);
    assert_int_equal(in_a_process(without_piped_cores_under_a_hard_limit), 0);
    assert_int_equal(in_a_process(without_cores), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_forbidden_calls_fail),
                                       cmocka_unit_test(test_a_missing_filter_is_not_fatal),
                                       cmocka_unit_test(test_core_dumps_are_disabled)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
