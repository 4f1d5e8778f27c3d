/* Implements the sd_notify(3) protocol without libsystemd. Each notification is one datagram. Send errors are ignored,
 * because watchdog and timeout notifications are repeated. */
#include "io/monitoring/systemd_notify.h"

#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

/* Each request extends the start timeout by EXTEND_FACTOR intervals (notify.work_ms). No request is sent if the process
 * worked for at most 1/IDLE_DIVISOR of the last interval, so that a hung start still times out. */
enum { EXTEND_FACTOR = 6, IDLE_DIVISOR = 20 };

/* Parses NOTIFY_SOCKET into w->to. It is an absolute path, or a name in the abstract namespace if it begins with @. */
static bool parse_address(const char *name, struct notify *w)
{
    size_t n = strlen(name);
    if ((name[0] != '/' && name[0] != '@') || n < 2 || n >= sizeof w->to.sun_path) {
        return false;
    }
    w->to = (struct sockaddr_un){.sun_family = AF_UNIX};
    memcpy(w->to.sun_path, name, n);
    if (name[0] == '@') {
        w->to.sun_path[0] = '\0';
    }
    w->to_bytes = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + n);
    return true;
}

/* Returns WATCHDOG_USEC in milliseconds, or 0 if it is not set or WATCHDOG_PID names another process. */
static uint64_t watchdog_ms(void)
{
    const char *usec = getenv("WATCHDOG_USEC"), *pid = getenv("WATCHDOG_PID");
    if (usec == NULL || (pid != NULL && strtol(pid, NULL, 10) != getpid())) {
        return 0;
    }
    return strtoull(usec, NULL, 10) / 1000;
}

void notify_open(struct notify *w)
{
    const char *name = getenv("NOTIFY_SOCKET");
    *w = (struct notify){.fd = -1};
    if (name != NULL && parse_address(name, w)) {
        w->fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
        w->watchdog_ms = watchdog_ms();
    }
}

void notify_close(struct notify *w)
{
    if (w->fd >= 0) {
        close(w->fd);
        w->fd = -1;
    }
}

void notify_send(const struct notify *w, const char *lines)
{
    if (w->fd >= 0) {
        (void)!sendto(w->fd, lines, strlen(lines), MSG_NOSIGNAL, (const struct sockaddr *)&w->to, w->to_bytes);
    }
}

void notify_status(struct notify *w, const char *sentence)
{
    char line[sizeof w->status + 8];
    if (w->fd >= 0 && strncmp(w->status, sentence, sizeof w->status - 1) != 0) {
        snprintf(w->status, sizeof w->status, "%s", sentence);
        snprintf(line, sizeof line, "STATUS=%s", w->status);
        notify_send(w, line);
    }
}

/* Returns a measure of progress: milliseconds of CPU time plus blocks read from disk. It stops growing if the process
 * is blocked. */
static uint64_t work_done(void)
{
    struct rusage u;
    getrusage(RUSAGE_SELF, &u);
    return (uint64_t)(u.ru_utime.tv_sec + u.ru_stime.tv_sec) * 1000 +
           (uint64_t)(u.ru_utime.tv_usec + u.ru_stime.tv_usec) / 1000 + (uint64_t)u.ru_inblock;
}

static void extend_timeout_loop(void *arg)
{
    struct notify *w = arg;
    char line[96];
    uint64_t before = work_done();
    snprintf(line, sizeof line, "EXTEND_TIMEOUT_USEC=%llu\nSTATUS=reading the log and snapshots",
             (unsigned long long)(w->work_ms * 1000 * EXTEND_FACTOR));
    uv_mutex_lock(&w->mutex);
    while (w->working) {
        if (uv_cond_timedwait(&w->wake, &w->mutex, w->work_ms * 1000000) == UV_ETIMEDOUT) {
            uint64_t now = work_done();
            if (now - before > w->work_ms / IDLE_DIVISOR) {
                notify_send(w, line);
            }
            before = now;
        }
    }
    uv_mutex_unlock(&w->mutex);
}

void notify_extend_timeout_start(struct notify *w, uint64_t every_ms)
{
    if (w->fd < 0 || w->working) {
        return;
    }
    w->work_ms = every_ms;
    w->working = true;
    uv_mutex_init(&w->mutex);
    uv_cond_init(&w->wake);
    if (uv_thread_create(&w->worker, extend_timeout_loop, w) != 0) {
        w->working = false;
        uv_cond_destroy(&w->wake);
        uv_mutex_destroy(&w->mutex);
    }
}

void notify_extend_timeout_stop(struct notify *w)
{
    if (!w->working) {
        return;
    }
    uv_mutex_lock(&w->mutex);
    w->working = false;
    uv_cond_signal(&w->wake);
    uv_mutex_unlock(&w->mutex);
    uv_thread_join(&w->worker);
    uv_cond_destroy(&w->wake);
    uv_mutex_destroy(&w->mutex);
}
