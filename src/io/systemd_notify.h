/* What systemd, or whoever started the process with NOTIFY_SOCKET, is told of it (sd_notify(3)). Without that variable
 * nothing is sent. */
#ifndef SYN_IO_SYSTEMD_NOTIFY_H
#define SYN_IO_SYSTEMD_NOTIFY_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <uv.h>

enum { NOTIFY_WORK_MS = 10 * 1000 };

struct notify {
    int fd; /* -1: nobody wants to know */
    struct sockaddr_un to;
    socklen_t to_bytes;
    uint64_t watchdog_ms; /* a word is due in each; 0: none is */
    uint64_t work_ms;
    bool working;
    bool stopping; /* said */
    uv_thread_t worker;
    uv_mutex_t mutex;
    uv_cond_t wake;
    char status[256]; /* said last */
};

void notify_open(struct notify *w);
void notify_close(struct notify *w);
void notify_send(const struct notify *w, const char *lines);
/* STATUS=, if it is another one than before. */
void notify_status(struct notify *w, const char *sentence);
/* While the caller reads its log, which may take longer than a start may: asks for more time every so often, as long as
 * the process does something. */
void notify_extend_timeout_start(struct notify *w, uint64_t every_ms);
void notify_extend_timeout_stop(struct notify *w);

#endif
