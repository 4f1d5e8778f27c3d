/* Detects stalled calls to Redis (redis_stall_monitor.h). It counts timer ticks instead of reading a clock, so that
 * time during which this process was suspended is not mistaken for a stall. */
#include "io/redis_store/redis_stall_monitor.h"

enum { WATCH_TICK_MS = 500, STALLED_TICKS = 2000 / WATCH_TICK_MS, AWAY_TICKS = 10000 / WATCH_TICK_MS };

static void on_watch_tick(uv_timer_t *timer)
{
    struct redis_stall_monitor *w = timer->data;
    unsigned slowest = 0;
    for (unsigned lane = 0; lane < REDIS_LANES; lane++) {
        uint64_t call = store_backend_current_call(w->backend, lane);
        w->ticks[lane] = call != 0 && call == w->call[lane] ? w->ticks[lane] + 1 : 0;
        w->call[lane] = call;
        slowest = w->ticks[lane] > w->ticks[slowest] ? lane : slowest;
    }
    uint32_t ticks = w->ticks[slowest];
    enum store_reach reach = ticks >= AWAY_TICKS ? REACH_AWAY : ticks >= STALLED_TICKS ? REACH_STALLED : REACH_OK;
    if (reach != w->reported) {
        char why[256];
        store_backend_last_error(w->backend, slowest, why, sizeof why);
        w->reported = reach;
        shell_event(w->shell, &(struct event){.type = EV_STORE_REACH, .value = reach, .text = why});
    }
}

void redis_stall_monitor_start(struct redis_stall_monitor *w, struct shell *shell, struct store_backend *backend)
{
    *w = (struct redis_stall_monitor){.shell = shell, .backend = backend};
    if (backend->link.ctx != NULL) {
        uv_timer_init(&shell->loop, &w->timer);
        w->timer.data = w;
        uv_timer_start(&w->timer, on_watch_tick, WATCH_TICK_MS, WATCH_TICK_MS);
    }
}
