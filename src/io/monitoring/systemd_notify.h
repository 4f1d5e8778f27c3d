/* Sends notifications to systemd, or to any service manager that sets NOTIFY_SOCKET (see sd_notify(3)). If that
 * variable is not set, nothing is sent. */
#ifndef SYN_IO_MONITORING_SYSTEMD_NOTIFY_H
#define SYN_IO_MONITORING_SYSTEMD_NOTIFY_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <uv.h>

/* The interval at which a starting node asks the service manager to extend its start timeout. */
enum { NOTIFY_WORK_MS = 10 * 1000 };

/* The connection to the service manager. */
struct notify {
    int fd; /* -1 if there is no service manager */
    struct sockaddr_un to;
    socklen_t to_bytes;
    uint64_t watchdog_ms; /* the manager expects WATCHDOG=1 within this interval; 0 if it has no watchdog */
    /* work_ms is the interval at which the thread `worker` extends the start timeout, and `working` is true while that
     * thread runs. */
    uint64_t work_ms;
    bool working;
    bool stopping; /* STOPPING=1 has been sent */
    uv_thread_t worker;
    uv_mutex_t mutex;
    uv_cond_t wake;
    char status[256]; /* the status that was sent last */
};

/* Initializes `w` from NOTIFY_SOCKET, WATCHDOG_USEC and WATCHDOG_PID. */
void notify_open(struct notify *w);
/* Closes the socket, if there is one. */
void notify_close(struct notify *w);
/* Sends newline-separated assignments, such as "READY=1", in one datagram. Errors are ignored. */
void notify_send(const struct notify *w, const char *lines);
/* Sends `sentence` as STATUS=, unless it equals the previous status. */
void notify_status(struct notify *w, const char *sentence);
/* Starts a thread that extends the manager's start timeout every `every_ms`, as long as the process uses CPU time or
 * reads from disk. Use it during recovery of the log, which may take longer than the timeout. */
void notify_extend_timeout_start(struct notify *w, uint64_t every_ms);
/* Stops the thread that extends the start timeout, if it runs. */
void notify_extend_timeout_stop(struct notify *w);

#endif
