/* Watches the event loop from a thread of its own (busy_monitor.h). */
#include "io/monitoring/busy_monitor.h"

#include "io/monitoring/systemd_notify.h"
#include "io/shell.h"
#include "nodes/base_node/peers/peer_condition.h"
#include "nodes/doors/http/serving.h"
#include "utils/assert.h"

#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

enum {
    /* A working loop may wait this long for a processor or a disk read. */
    WAIT_MS_MAX = 100,
    /* If two checks are further apart, the whole process was stopped, and the time between them does not count. */
    GAP_MS_MAX = 1000,
    /* A check may be this late on any machine. One check adds so little that a single stop never seems a shortage. */
    TIMER_SLACK_MS = 2,
    OVERSLEPT_MS_MAX = BUSY_USAGE_MS / 4,
    CROWDED_THREADS_PER_CPU = 3,
    PUBLISH_MS = 50,
    STALLED_MS = 5000,
    NS_PER_MS = 1000 * 1000,
};

/* Returns the processor time of the loop's thread, or 0 if that thread has ended. */
static uint64_t loop_cpu_ns(const struct busy_monitor *m)
{
    struct timespec ts;
    if (clock_gettime(atomic_load(&m->cpu_clock), &ts) != 0) {
        return 0;
    }
    return (uint64_t)ts.tv_sec * 1000 * NS_PER_MS + (uint64_t)ts.tv_nsec;
}

/* Returns true if the loop has consumed processor time lately, but not more than any command can need. */
static bool is_working(struct busy_monitor *m, const struct busy_frame *f, uint64_t now_ms)
{
    uint64_t cpu_ns = loop_cpu_ns(m);
    if (cpu_ns == 0) {
        return false;
    }
    m->progressed_ms = cpu_ns != m->cpu_ns ? now_ms : m->progressed_ms;
    m->cpu_ns = cpu_ns;
    if (m->busy_ms == 0 || f->group != m->entry.group || f->index != m->entry.index) {
        m->entry = *f;
        m->entry_cpu_ns = cpu_ns;
    }
    return now_ms - m->progressed_ms <= WAIT_MS_MAX &&
           (cpu_ns - m->entry_cpu_ns) / NS_PER_MS < atomic_load(&m->cpu_limit_ms);
}

/* Returns true if the whole cluster runs on this machine, and many threads wait for its processors, now or on average.
 * A lack of processor time is then not this node's fault, and no other node would do better. */
static bool all_nodes_are_crowded(const struct busy_monitor *m)
{
    FILE *file = atomic_load(&m->shares_machine) ? fopen("/proc/loadavg", "re") : NULL;
    if (file == NULL) {
        return false;
    }
    char average[16], running[16];
    bool is_read = fscanf(file, "%15s %*s %*s %15s", average, running) == 2;
    fclose(file);
    long limit = CROWDED_THREADS_PER_CPU * sysconf(_SC_NPROCESSORS_ONLN);
    return is_read && (strtol(average, NULL, 10) >= limit || strtol(running, NULL, 10) > limit);
}

static void feed_watchdog(struct shell *s, uint64_t now_ms)
{
    if (s->notify != NULL && s->notify->watchdog_ms > 0 &&
        now_ms - s->monitor.notified_ms >= s->notify->watchdog_ms / 4) {
        s->monitor.notified_ms = now_ms;
        notify_send(s->notify, "WATCHDOG=1");
    }
}

/* Everything that was acknowledged is durable, so this is as safe as a crash. */
static void exit_without_disk(const struct shell *s)
{
    struct logger own; /* The shell's logger has a buffer that only the loop may use. */
    logger_init(&own, s->logger->level, s->logger->format, s->logger->node, s->logger->sink);
    logger_write_about(&own, shell_wall_ms(), LOG_WARN, &ABOUT(STOP), "",
                       SLICE_LIT("stopped without waiting any longer for the disk; no acknowledged write is lost"));
    _exit(s->exit_code);
}

/* The loop cannot tell whether it waits for input or for a processor, but this thread knows when it was due. */
static void count_oversleeping(struct busy_monitor *m, uint64_t now_ms)
{
    uint64_t due_ms = m->woke_ms + m->interval_ms + TIMER_SLACK_MS;
    uint64_t late_ms = m->woke_ms != 0 && now_ms > due_ms ? now_ms - due_ms : 0;
    atomic_fetch_add(&m->usage_overslept_ms, late_ms < OVERSLEPT_MS_MAX ? late_ms : OVERSLEPT_MS_MAX);
    m->woke_ms = now_ms;
}

static void on_check(uv_timer_t *timer)
{
    struct shell *s = timer->data;
    struct busy_monitor *m = &s->monitor;
    uint64_t since_ms = atomic_load(&m->working_since_ms);
    uint64_t now_ms = shell_now_ms(s), exit_at_ms = atomic_load(&m->exit_at_ms);
    if (exit_at_ms != 0 && now_ms >= exit_at_ms) {
        exit_without_disk(s);
    }
    standby_check(s, now_ms);
    count_oversleeping(m, now_ms);
    if (since_ms == 0 || now_ms - since_ms < m->interval_ms) {
        return;
    }
    if (since_ms != m->iteration_ms) {
        m->iteration_ms = m->checked_ms = since_ms;
        m->busy_ms = 0;
    }
    uint64_t gap_ms = now_ms - m->checked_ms;
    struct busy_frame frame = node_busy_frame(s->node, m->busy_ms + gap_ms);
    m->checked_ms = now_ms;
    if (gap_ms > GAP_MS_MAX || !is_working(m, &frame, now_ms)) {
        return;
    }
    m->first_cpu_ns = m->busy_ms == 0 ? m->cpu_ns : m->first_cpu_ns;
    m->busy_ms += gap_ms;
    frame.is_starved =
        (m->cpu_ns - m->first_cpu_ns) / NS_PER_MS * BUSY_STARVED_SHARE + WAIT_MS_MAX < m->busy_ms - gap_ms &&
        !all_nodes_are_crowded(m);
    uv_mutex_lock(&m->mutex);
    m->period = (struct busy_period){now_ms - m->busy_ms, now_ms};
    atomic_store(&m->unreported, true);
    peers_send_busy(s, &frame);
    uv_mutex_unlock(&m->mutex);
    feed_watchdog(s, now_ms);
}

void monitor_report(struct shell *s, uint64_t now_ms)
{
    struct busy_monitor *m = &s->monitor;
    uv_mutex_lock(&m->mutex);
    struct busy_period period = m->period;
    atomic_store(&m->unreported, false);
    uv_mutex_unlock(&m->mutex);
    /* The work went on for a while after the last check. */
    period.until_ms = period.until_ms + WAIT_MS_MAX < now_ms ? period.until_ms + WAIT_MS_MAX : now_ms;
    node_was_busy(s->node, period);
}

static void begin_measurement(struct busy_monitor *m, uint64_t now_ms)
{
    m->usage_since_ms = now_ms;
    m->usage_cpu_ns = loop_cpu_ns(m);
    m->usage_working_ms = 0;
    atomic_store(&m->usage_overslept_ms, 0);
}

void monitor_begin_wait(struct shell *s)
{
    struct busy_monitor *m = &s->monitor;
    uint64_t since_ms = atomic_load_explicit(&m->working_since_ms, memory_order_relaxed);
    if (since_ms == 0) {
        return;
    }
    atomic_store_explicit(&m->working_since_ms, 0, memory_order_relaxed);
    uint64_t now_ms = shell_now_ms(s);
    m->usage_working_ms += now_ms - since_ms;
    if (now_ms - m->usage_since_ms >= BUSY_USAGE_MS) {
        uint64_t cpu_ms = (loop_cpu_ns(m) - m->usage_cpu_ns) / NS_PER_MS;
        uint64_t overslept_ms = atomic_load(&m->usage_overslept_ms);
        uint64_t working_ms = m->usage_working_ms > overslept_ms ? m->usage_working_ms : overslept_ms;
        if (working_ms > WAIT_MS_MAX && working_ms > cpu_ms * BUSY_STARVED_SHARE && all_nodes_are_crowded(m)) {
            working_ms = cpu_ms;
        }
        node_usage_measured(s->node, (struct busy_usage){now_ms - m->usage_since_ms, working_ms, cpu_ms});
        begin_measurement(m, now_ms);
    }
}

void monitor_publish(struct shell *s, uint64_t now_ms)
{
    struct busy_monitor *m = &s->monitor;
    if (now_ms - atomic_load_explicit(&m->published_ms, memory_order_relaxed) >= PUBLISH_MS) {
        atomic_store(&m->ready, s->serves_probes && node_is_ready(s->node));
        atomic_store(&m->serves, s->serves_probes && node_can_serve(s->node));
        atomic_store(&m->cpu_limit_ms, node_busy_limit_ms(s->node));
        atomic_store(&m->shares_machine, node_shares_machine_with_all(s->node));
        atomic_store(&m->published_ms, now_ms);
    }
}

bool monitor_is_alive(const struct shell *s)
{
    uint64_t now_ms = shell_now_ms(s);
    return now_ms < atomic_load(&s->monitor.published_ms) + STALLED_MS ||
           now_ms < s->monitor.period.until_ms + STALLED_MS;
}

static void on_stop(uv_async_t *stop)
{
    uv_stop(stop->loop);
}

static void run(void *loop)
{
    uv_run(loop, UV_RUN_DEFAULT);
}

void monitor_init(struct shell *s)
{
    struct busy_monitor *m = &s->monitor;
    bool ok = uv_mutex_init(&m->mutex) == 0 && uv_loop_init(&m->loop) == 0 &&
              uv_async_init(&m->loop, &m->stop, on_stop) == 0 && uv_timer_init(&m->loop, &m->timer) == 0;
    syn_assert(ok);
    m->timer.data = s;
}

void monitor_start(struct shell *s)
{
    struct busy_monitor *m = &s->monitor;
    m->interval_ms = node_busy_interval_ms(s->node);
    atomic_store(&m->cpu_limit_ms, node_busy_limit_ms(s->node));
    atomic_store(&m->published_ms, shell_now_ms(s));
    uv_timer_start(&m->timer, on_check, m->interval_ms, m->interval_ms);
    monitor_watch_this_thread(s);
    int rc = uv_thread_create(&m->thread, run, &m->loop);
    syn_assert(rc == 0);
}

void monitor_watch_this_thread(struct shell *s)
{
    clockid_t clock;
    int rc = pthread_getcpuclockid(pthread_self(), &clock);
    syn_assert(rc == 0);
    atomic_store(&s->monitor.cpu_clock, clock);
    begin_measurement(&s->monitor, shell_now_ms(s));
}

void monitor_exit_after(struct shell *s, uint64_t ms)
{
    atomic_store(&s->monitor.exit_at_ms, shell_now_ms(s) + ms);
}

void monitor_stop(struct shell *s)
{
    uv_async_send(&s->monitor.stop);
    uv_thread_join(&s->monitor.thread);
}

void monitor_fini(struct shell *s)
{
    probes_close_all(s);
    shell_close_loop(&s->monitor.loop);
    uv_mutex_destroy(&s->monitor.mutex);
}
