/* Tells the node when its store threads have been waiting for Redis, and when Redis answers again. Those threads are
 * blocked meanwhile, so a timer of the event loop watches them. */
#ifndef SYN_IO_REDIS_STALL_MONITOR_H
#define SYN_IO_REDIS_STALL_MONITOR_H

#include "io/store_backend.h"
#include "io/shell.h"

struct redis_stall_monitor {
    uv_timer_t timer;
    struct shell *shell;
    struct store_backend *backend;
    uint64_t call[REDIS_LANES];  /* The call that each lane was in at the last tick, or 0. */
    uint32_t ticks[REDIS_LANES]; /* For how many ticks it has been in that call. */
    enum store_reach reported;
};

/* Starts the timer if the place is in Redis. `w` must stay valid until shell_fini, which closes the timer. */
void redis_stall_monitor_start(struct redis_stall_monitor *w, struct shell *shell, struct store_backend *place);

#endif
