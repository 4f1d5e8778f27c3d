/* Tests notifications to systemd. They work with both path and abstract socket names, and the start-up timeout is
 * extended only while the process is doing work. */
#include "io/monitoring/systemd_notify.h"

#include <poll.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <cmocka.h>

enum { EVERY_MS = 50 };

/* Binds a datagram socket to `name`, sets NOTIFY_SOCKET to that name, and returns the descriptor. */
static int listen_at(const char *name)
{
    struct sockaddr_un a = {.sun_family = AF_UNIX};
    int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    memcpy(a.sun_path, name, strlen(name));
    if (name[0] == '@') {
        a.sun_path[0] = '\0';
    }
    assert_int_equal(
        bind(fd, (struct sockaddr *)&a, (socklen_t)(offsetof(struct sockaddr_un, sun_path) + strlen(name))), 0);
    setenv("NOTIFY_SOCKET", name, 1);
    return fd;
}

static const char *receive(int fd, int ms)
{
    static char text[512];
    struct pollfd p = {.fd = fd, .events = POLLIN};
    ssize_t n = poll(&p, 1, ms) == 1 ? recv(fd, text, sizeof text - 1, 0) : 0;
    text[n > 0 ? n : 0] = '\0';
    return text;
}

static void test_both_kinds_of_names(void **state)
{
    char path[64], abstract[64];
    (void)state;
    snprintf(path, sizeof path, "/tmp/synaxis-notify-%d", getpid());
    snprintf(abstract, sizeof abstract, "@synaxis-notify-%d", getpid());
    const char *const names[] = {path, abstract};
    for (int i = 0; i < 2; i++) {
        struct notify w;
        int fd = listen_at(names[i]);
        notify_open(&w);
        notify_send(&w, "READY=1");
        assert_string_equal(receive(fd, 10000), "READY=1");
        notify_status(&w, "all is well");
        notify_status(&w, "all is well");
        notify_status(&w, "a node is gone");
        assert_string_equal(receive(fd, 10000), "STATUS=all is well");
        assert_string_equal(receive(fd, 10000), "STATUS=a node is gone");
        notify_close(&w);
        close(fd);
    }
    unlink(path);
}

static void test_missing_or_invalid_socket(void **state)
{
    static const char *const names[] = {"", "/", "relative", "vsock:2:1234"};
    struct notify w;
    (void)state;
    unsetenv("NOTIFY_SOCKET");
    notify_open(&w);
    assert_int_equal(w.fd, -1);
    notify_send(&w, "READY=1");
    notify_extend_timeout_start(&w, 1);
    assert_false(w.working);
    for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
        setenv("NOTIFY_SOCKET", names[i], 1);
        notify_open(&w);
        assert_int_equal(w.fd, -1);
    }
}

static void test_the_watchdog_is_for_one_process(void **state)
{
    struct notify w;
    char pid[16];
    (void)state;
    int fd = listen_at("@synaxis-notify-watchdog");
    setenv("WATCHDOG_USEC", "30000000", 1);
    snprintf(pid, sizeof pid, "%d", getpid());
    setenv("WATCHDOG_PID", pid, 1);
    notify_open(&w);
    assert_int_equal(w.watchdog_ms, 30000);
    notify_close(&w);
    setenv("WATCHDOG_PID", "1", 1);
    notify_open(&w);
    assert_int_equal(w.watchdog_ms, 0);
    notify_close(&w);
    unsetenv("WATCHDOG_USEC");
    unsetenv("WATCHDOG_PID");
    close(fd);
}

static void test_a_long_start(void **state)
{
    struct notify w;
    volatile uint64_t sum = 0;
    (void)state;
    int fd = listen_at("@synaxis-notify-start");
    notify_open(&w);
    notify_extend_timeout_start(&w, EVERY_MS);
    const char *message;
    /* The extensions stop while this thread is idle. A busy machine may charge it some CPU time at first. */
    for (int extensions = 0; receive(fd, 4 * EVERY_MS)[0] != '\0'; extensions++) {
        assert_in_range(extensions, 0, 100);
    }
    while ((message = receive(fd, 0))[0] == '\0') {
        for (int i = 0; i < 1000 * 1000; i++) {
            sum += (uint64_t)i;
        }
    }
    assert_string_equal(message, "EXTEND_TIMEOUT_USEC=300000\nSTATUS=reading the log and snapshots");
    notify_extend_timeout_stop(&w);
    while (receive(fd, 0)[0] != '\0') {
    }
    assert_string_equal(receive(fd, 4 * EVERY_MS), "");
    notify_close(&w);
    close(fd);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_both_kinds_of_names),
        cmocka_unit_test(test_missing_or_invalid_socket),
        cmocka_unit_test(test_the_watchdog_is_for_one_process),
        cmocka_unit_test(test_a_long_start),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
