/* Passes the event loop between the main thread and the standby thread (standby.h). */
#include "io/standby.h"

#include "io/shell.h"
#include "lua/scripts.h"
#include "utils/assert.h"

enum {
    AWAY_MS_MAX = 20,
    STACK_BYTES = 8 * 1024 * 1024, /* Scripts recurse deeply. */
};

#define TAKEN_OVER UINT64_MAX

static void on_recall(uv_async_t *recall)
{
    struct shell *s = recall->data;
    s->standby.recalled = true;
    uv_stop(&s->loop);
}

static void run(void *arg)
{
    struct shell *s = arg;
    struct standby *b = &s->standby;
    for (uv_sem_wait(&b->take_over); !b->ending; uv_sem_wait(&b->take_over)) {
        *scripts_of_thread() = *b->main_scripts;
        monitor_watch_this_thread(s);
        b->recalled = false;
        while (!b->recalled && !s->stopping) {
            uv_run(&s->loop, UV_RUN_DEFAULT);
        }
        *b->main_scripts = *scripts_of_thread();
        uv_sem_post(&b->given_back);
    }
}

void standby_start(struct shell *s)
{
    struct standby *b = &s->standby;
    const uv_thread_options_t options = {.flags = UV_THREAD_HAS_STACK_SIZE, .stack_size = STACK_BYTES};
    b->main_scripts = scripts_of_thread();
    b->recall.data = s;
    bool ok = uv_sem_init(&b->take_over, 0) == 0 && uv_sem_init(&b->given_back, 0) == 0 &&
              uv_async_init(&s->loop, &b->recall, on_recall) == 0 &&
              uv_thread_create_ex(&b->thread, &options, run, s) == 0;
    syn_assert(ok);
}

void standby_stop(struct shell *s)
{
    struct standby *b = &s->standby;
    b->ending = true;
    uv_sem_post(&b->take_over);
    uv_thread_join(&b->thread);
    uv_sem_destroy(&b->take_over);
    uv_sem_destroy(&b->given_back);
}

void standby_leave_loop(struct shell *s)
{
    atomic_store_explicit(&s->standby.left_ms, shell_now_ms(s), memory_order_release);
}

void standby_reclaim_loop(struct shell *s)
{
    struct standby *b = &s->standby;
    if (atomic_exchange(&b->left_ms, 0) == TAKEN_OVER) {
        uv_async_send(&b->recall);
        uv_sem_wait(&b->given_back);
        monitor_watch_this_thread(s);
    }
}

void standby_check(struct shell *s, uint64_t now_ms)
{
    struct standby *b = &s->standby;
    uint64_t left_ms = atomic_load(&b->left_ms);
    if (left_ms != 0 && left_ms != TAKEN_OVER && now_ms >= left_ms + AWAY_MS_MAX &&
        atomic_compare_exchange_strong(&b->left_ms, &left_ms, TAKEN_OVER)) {
        uv_sem_post(&b->take_over);
    }
}
