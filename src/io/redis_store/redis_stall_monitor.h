/* Notifies the node when its store threads have been waiting for Redis for too long, and when Redis responds again.
 * Those threads are blocked while they wait, so a timer on the event loop watches them. */
#ifndef SYN_IO_REDIS_STORE_REDIS_STALL_MONITOR_H
#define SYN_IO_REDIS_STORE_REDIS_STALL_MONITOR_H

#include "io/startup/store_backend.h"
#include "io/shell.h"

/* The monitor's timer, and what it observed at its last tick. */
struct redis_stall_monitor {
    uv_timer_t timer;
    struct shell *shell;
    struct store_backend *backend;
    /* For each lane (connection to Redis), the id of the call that was in progress at the last tick, or 0. */
    uint64_t call[REDIS_LANES];
    uint32_t ticks[REDIS_LANES]; /* The number of ticks that each lane has spent in that call. */
    /* The state that was last sent to the node with EV_STORE_REACH. */
    enum store_reach reported;
};

/* Starts the timer if the backend is Redis. `w` must stay valid until shell_fini, which closes the timer. */
void redis_stall_monitor_start(struct redis_stall_monitor *w, struct shell *shell, struct store_backend *backend);

#endif
