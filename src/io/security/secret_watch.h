/* Reads a gateway's GATEWAY_SECRET_FILE every second, on a worker thread, and gives a changed secret to its node. */
#ifndef SYN_IO_SECURITY_SECRET_WATCH_H
#define SYN_IO_SECURITY_SECRET_WATCH_H

#include "io/shell.h"

struct secret_watch {
    struct shell *shell;
    struct gateway_options *options;
    uv_timer_t timer;
    uv_work_t work;
    char found[256]; /* The result of the latest read, which is empty if that has failed. */
    bool has_warned;
};

/* Starts watching, if the secret came from a regular file. A change is also stored in `options`, for the next node of
 * this process. `w` and `options` must outlive the shell's loop. */
void secret_watch_start(struct secret_watch *w, struct shell *s, struct gateway_options *options);

#endif
