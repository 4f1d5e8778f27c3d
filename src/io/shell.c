/* The loop's turns: events in as they happen, one EV_TURN_END per iteration, effects out in list order.
 *
 * A turn ends in the check phase, right after poll, so everything that one poll delivered is one batch; and in the prepare
 * phase for what timers did. Nothing here blocks: the log and the snapshots have threads of their own. */
#include "io/security/certs.h"
#include "io/shell.h"

#include "nodes/base_node/links.h"
#include "nodes/base_node/replica/disk_health.h"
#include "nodes/doors/doors.h"

#include "utils/alloc.h"
#include "utils/assert.h"
#include "utils/limits.h"

#include <stdio.h>
#include <stdlib.h>
#include <time.h>

enum { NAP_US = 400, WALL_SLACK_MS = 5, MANY_EFFECTS = 200 /* a millisecond or more */ };
/* How long a stopping process waits for its last disk work, normally and if the disk has stalled. */
enum { LAST_WRITES_MS = 10 * 1000, STALLED_LAST_WRITES_MS = 1000 };

/* It goes on while the machine sleeps: leases, locks and sessions end for everybody else meanwhile. libuv's timers stand still then, and so are late
 * after it by at most what is left until the node's next housekeeping. */
static uint64_t elapsed_ns(void)
{
    struct timespec ts;
    clock_gettime(CLOCK_BOOTTIME, &ts);
    return (uint64_t)ts.tv_sec * 1000000000 + (uint64_t)ts.tv_nsec;
}

uint64_t shell_now_ms(const struct shell *s)
{
    return (elapsed_ns() - s->clock_base_ns) / 1000000 + 1;
}

static uint64_t wall_ns(void)
{
    struct timespec ts;
    clock_gettime(CLOCK_REALTIME, &ts);
    return (uint64_t)ts.tv_sec * 1000000000 + (uint64_t)ts.tv_nsec;
}

uint64_t shell_wall_ms(void)
{
    return wall_ns() / 1000000;
}

/* Unix time by the clock of now_ms, set anew when somebody has set the wall clock. Two clocks that are read one after the other part by a millisecond now
 * and then, and with them what PEXPIRETIME says of a key. Within a millisecond the wall clock is read once. */
static uint64_t wall_at(struct shell *s, uint64_t now_ms)
{
    if (now_ms == s->wall_read_ms) {
        return (uint64_t)((int64_t)now_ms + s->wall_ahead_ms);
    }
    s->wall_read_ms = now_ms;
    int64_t ahead_ms = (int64_t)(shell_wall_ms() - now_ms), change = ahead_ms - s->wall_ahead_ms;
    bool parted = change > WALL_SLACK_MS || change < -WALL_SLACK_MS;
    if (parted && (s->wall_ahead_ms == 0 || shell_now_ms(s) <= now_ms + 1)) { /* else this thread was held up between the two */
        s->wall_ahead_ms = ahead_ms;
    }
    return (uint64_t)((int64_t)now_ms + s->wall_ahead_ms);
}

static void shell_log_text(const struct shell *s, enum log_level level, struct log_about about, slice_t text)
{
    logger_write_about(s->logger, shell_wall_ms(), level, &about, about.peer != 0 ? node_name_of(s->node, about.peer) : "", text);
}

void shell_log(const struct shell *s, enum log_level level, struct log_about about, const char *text)
{
    shell_log_text(s, level, about, slice_str(text));
}

void shell_refused(struct shell *s, enum refused_reason count, const uv_tcp_t *tcp, bool peer, const char *why)
{
    char remote[64], text[512];
    uint64_t held;
    struct event ev = {.type = EV_CONN_REFUSED, .value = count};
    transport_remote_address(tcp, remote, sizeof remote);
    shell_event(s, &ev);
    if (log_limit_pass(&s->refusals, shell_now_ms(s), &held)) {
        snprintf(text, sizeof text, "a %s at %s was refused: %s", peer ? "peer" : "client", remote, why);
        shell_log(s, LOG_WARN, peer ? ABOUT(LINK_REFUSED) : ABOUT(CLIENT_CLOSED), text);
    }
}

void shell_stop(struct shell *s, int code)
{
    if (!s->stopping) {
        if (code != NODE_EXIT_RESTART) {
            shell_notify_stopping(s);
        }
        s->stopping = true;
        s->exit_code = code;
        if (code != NODE_EXIT_RESTART) {
            monitor_exit_after(s, disk_is_stalled(s->node) ? STALLED_LAST_WRITES_MS : LAST_WRITES_MS);
        }
        uv_stop(&s->loop);
    }
}

/* Millions of objects take a quarter of a second to free: a thread of libuv does it. */
struct discarding {
    uv_work_t work;
    void (*discard)(void *what);
    void *what;
};

static void on_discard(uv_work_t *w)
{
    struct discarding *d = w->data;
    d->discard(d->what);
}

static void on_discarded(uv_work_t *w, int status)
{
    (void)status;
    free(w->data);
}

static void shell_discard(struct shell *s, struct effect *e)
{
    struct discarding *d = xmalloc(sizeof *d);
    *d = (struct discarding){.work.data = d, .discard = e->discard, .what = e->what};
    e->what = NULL;
    int rc = uv_queue_work(&s->loop, &d->work, on_discard, on_discarded);
    syn_assert(rc == 0);
}

/* What takes long for another reason (a slow hash, a file). */
struct working {
    uv_work_t work;
    struct shell *shell;
    struct effect effect;
};

static void on_work(uv_work_t *w)
{
    struct working *k = w->data;
    k->effect.work(k->effect.what);
}

static void on_worked(uv_work_t *w, int status)
{
    struct working *k = w->data;
    if (status == 0 && !k->shell->stopping) {
        struct event ev = {.type = EV_WORKED, .what = k->effect.what, .worked = k->effect.worked};
        shell_event(k->shell, &ev);
    }
    k->effect.discard(k->effect.what);
    free(k);
}

static void shell_work(struct shell *s, struct effect *e)
{
    struct working *k = xmalloc(sizeof *k);
    *k = (struct working){.work.data = k, .shell = s, .effect = *e};
    k->effect.data = (struct buf){0};
    e->what = NULL;
    int rc = uv_queue_work(&s->loop, &k->work, on_work, on_worked);
    syn_assert(rc == 0);
}

static void shell_effect(struct shell *s, struct effect *e)
{
    switch (e->type) {
    case EF_REPLY: clients_reply(s, e); break;
    case EF_CLOSE_CONN: clients_close(s, e->conn); break;
    case EF_PAUSE_CONN: clients_pause(s, e->conn); break;
    case EF_RESUME_CONN: clients_resume(s, e->conn); break;
    case EF_LINK_SEND: peers_send(s, e); break;
    case EF_LINK_CLOSE: peers_close(s, e->link); break;
    case EF_DIAL: peers_dial(s, e->peer, buf_slice(&e->data)); break;
    case EF_LOG:
    case EF_SNAP_WRITE:
    case EF_SNAP_READ_RAW:
    case EF_SNAP_READ:
    case EF_SNAP_HOLD:
    case EF_SNAP_ATTACH:
    case EF_LOG_READ:
    case EF_BACKLOG_WRITE:
    case EF_BACKLOG_READ:
    case EF_BACKLOG_KEEP:
    case EF_DROP:
    case EF_CLUSTER_META:
    case EF_TRIM: disk_effect(s, e); break;
    case EF_DISCARD: shell_discard(s, e); break;
    case EF_WORK: shell_work(s, e); break;
    case EF_LOGLINE:
        shell_log_text(s, (enum log_level)e->value, (struct log_about){(enum log_event)e->index, e->group, e->peer}, buf_slice(&e->data));
        break;
    case EF_STOP:
        buf_swap(&s->learned, &e->data);
        shell_stop(s, (int)e->value);
        break;
    default: SYN_UNREACHABLE();
    }
}

static void note_working(struct shell *s, uint64_t now_ms)
{
    if (atomic_load_explicit(&s->monitor.working_since_ms, memory_order_relaxed) == 0) {
        atomic_store_explicit(&s->monitor.working_since_ms, now_ms, memory_order_relaxed);
    }
}

/* An effect may lead to another event at once (a reply that left, a refused dial): its effects have a list of their own. */
void shell_event(struct shell *s, struct event *ev)
{
    syn_assert(s->depth < 8);
    struct effects fx = s->depth < 2 ? s->spare[s->depth] : (struct effects){0};
    uint32_t depth = s->depth++;
    ev->now_ms = shell_now_ms(s);
    ev->wall_ms = wall_at(s, ev->now_ms);
    ev->unread_ms = ev->now_ms - s->read_ms;
    note_working(s, ev->now_ms);
    if (atomic_load_explicit(&s->monitor.unreported, memory_order_relaxed)) {
        monitor_report(s, ev->now_ms);
    }
    node_step(s->node, ev, &fx);
    s->turn_open |= ev->type != EV_TURN_END && (ev->type != EV_CONN_DRAINED || ev->ok);
    for (uint32_t i = 0; i < fx.count; i++) {
        bool begins = fx.items[i].type == EF_LOG && (fx.count - i > MANY_EFFECTS || node_held_for(s->node) == 0);
        shell_effect(s, &fx.items[i]);
        if (begins) {
            log_thread_go(s->log); /* else it begins behind them, which may be the loop's own */
        }
    }
    effects_clear(&fx);
    s->depth--;
    if (depth < 2) {
        s->spare[depth] = fx;
    } else {
        effects_fini(&fx);
    }
}

static void on_timer(uv_timer_t *t)
{
    struct shell *s = t->data;
    s->timer_at_ms = UINT64_MAX;
    s->turn_open = true;
}

static void shell_arm(struct shell *s)
{
    uint64_t at = node_deadline_ms(s->node);
    if (at == s->timer_at_ms) {
        return;
    }
    s->timer_at_ms = at;
    if (at == UINT64_MAX) {
        uv_timer_stop(&s->timer);
        return;
    }
    uint64_t now = shell_now_ms(s);
    uv_update_time(&s->loop);
    uv_timer_start(&s->timer, on_timer, at > now ? at - now : 0, 0);
}

static void shell_turn(struct shell *s)
{
    if (node_deadline_ms(s->node) <= shell_now_ms(s)) {
        s->turn_open = true;
    }
    for (int rounds = 0; s->turn_open && rounds < 4; rounds++) {
        s->turn_open = false;
        struct event ev = {.type = EV_TURN_END, .value = s->polls};
        shell_event(s, &ev);
        doors_turn_measured(s->node, shell_now_ms(s));
        clients_notify_drained(s);
    }
    shell_arm(s);
}

static void on_at_once(uv_idle_t *i)
{
    uv_idle_stop(i);
}

/* Makes uv_run return if the main thread should flush the log itself. The standby thread can only take over a loop that is not running. */
static bool shell_plan_flush(struct shell *s)
{
    s->flush_due = s->flush_due || (!s->stopping && node_held_for(s->node) != 0 && log_thread_prefers_caller(s->log));
    if (s->flush_due) {
        uv_stop(&s->loop);
    }
    return s->flush_due;
}

static void shell_flush(struct shell *s)
{
    s->flush_due = false;
    if (!log_thread_take(s->log)) {
        return;
    }
    struct log_thread *log = s->log;
    monitor_begin_wait(s);
    standby_leave_loop(s);
    log_thread_write_taken(log);
    standby_reclaim_loop(s);
    log_thread_deliver(log);
    s->just_flushed = true;
}

/* While a log write is on its way the node would only keep what the sockets bring. Each wake-up for a few of them costs more than the
 * few, so the loop sleeps until the write is done, or does it, but not long: a slow disk must not keep peers waiting. Then it looks at the sockets without waiting. */
static void shell_nap(struct shell *s)
{
    uint64_t seq = node_held_for(s->node);
    if (s->log == NULL) {
        return; /* A gateway has no log. */
    }
    if (seq == 0 || s->stopping) {
        log_thread_go(s->log);
    } else if (!shell_plan_flush(s) && log_thread_settle(s->log, seq, NAP_US)) {
        uv_idle_start(&s->at_once, on_at_once);
    }
}

static void on_prepare(uv_prepare_t *p)
{
    struct shell *s = p->data;
    teardowns_run(s);
    bool read_first = s->just_flushed; /* What came during the flush belongs in the next batch. */
    s->just_flushed = false;
    if (!read_first) {
        shell_turn(s);
    }
    if (read_first || !list_empty(&s->teardowns)) {
        uv_idle_start(&s->at_once, on_at_once);
    }
    monitor_begin_wait(s); /* Waiting for the log is not work. */
    if (!read_first) {
        shell_nap(s);
    }
    s->poll_ms = shell_now_ms(s);
    monitor_publish(s, s->poll_ms);
    monitor_begin_wait(s);
    s->polls++;
}

static void on_check(uv_check_t *c)
{
    struct shell *s = c->data;
    s->read_ms = s->poll_ms;
    clients_poll_paused(s);
    shell_sample_metrics(s);
    shell_turn(s);
    shell_plan_flush(s);
}

static void on_signal(uv_signal_t *sig, int signum)
{
    struct shell *s = sig->data;
    if (signum == SIGHUP) {
        if (s->certs != NULL) {
            certs_reload(s->certs);
        } else if (s->config->is_gateway) {
            shell_log(s, LOG_INFO, ABOUT(SETTINGS), "SIGHUP: nothing to reload; a GATEWAY_SECRET_FILE is read every second");
        } else {
            shell_log(s, LOG_INFO, ABOUT(SETTINGS), "SIGHUP: nothing to reload");
        }
        return;
    }
    if (s->signals++ > 0) {
        shell_log(s, LOG_WARN, ABOUT(STOP), "second signal: stopping at once");
        shell_stop(s, 0);
        return;
    }
    shell_notify_stopping(s);
    struct event ev = {.type = EV_SHUTDOWN};
    shell_event(s, &ev);
}

static void signal_start(struct shell *s, uv_signal_t *sig, int signum)
{
    uv_signal_init(&s->loop, sig);
    sig->data = s;
    uv_signal_start(sig, on_signal, signum);
}

void shell_init(struct shell *s, struct logger *logger)
{
    s->logger = logger;
    s->clock_base_ns = elapsed_ns() - wall_ns() % 1000000; /* milliseconds begin when those of the wall clock do, in every process of a machine */
    s->timer_at_ms = UINT64_MAX;
    s->next_id = 1;
    s->frame_bytes_max = 8 * 1024 * 1024;
    s->max_clients = LIMIT_CONNECTIONS;
    map_init(&s->clients);
    map_init(&s->links);
    list_init(&s->teardowns);
    list_init(&s->dials);
    list_init(&s->probes);
    list_init(&s->handshakes);
    list_init(&s->handshakes_ready);
    int rc = uv_loop_init(&s->loop);
    syn_assert(rc == 0);
    uv_prepare_init(&s->loop, &s->prepare);
    uv_check_init(&s->loop, &s->check);
    uv_timer_init(&s->loop, &s->timer);
    uv_timer_init(&s->loop, &s->links_timer);
    s->links_timer.data = s;
    monitor_init(s);
    uv_timer_init(&s->loop, &s->handshake_timer);
    uv_idle_init(&s->loop, &s->handshake_round);
    uv_idle_init(&s->loop, &s->at_once);
    s->prepare.data = s->check.data = s->timer.data = s->handshake_timer.data = s->handshake_round.data = s;
    signal_start(s, &s->sighup, SIGHUP);
}

void shell_catch_stop_signals(struct shell *s)
{
    signal_start(s, &s->sigterm, SIGTERM);
    signal_start(s, &s->sigint, SIGINT);
}

int shell_run(struct shell *s)
{
    uv_prepare_start(&s->prepare, on_prepare);
    uv_check_start(&s->check, on_check);
    s->turn_open = true;
    standby_start(s);
    monitor_start(s);
    while (!s->stopping) {
        uv_run(&s->loop, UV_RUN_DEFAULT);
        if (s->flush_due && !s->stopping) {
            shell_flush(s);
        }
    }
    standby_stop(s);
    return s->exit_code;
}

void shell_finish_writes(struct shell *s)
{
    if (s->log != NULL) {
        log_thread_stop(s->log, NULL);
    }
    monitor_stop(s);
}

static void close_handle(uv_handle_t *h, void *arg)
{
    (void)arg;
    if (!uv_is_closing(h)) {
        uv_close(h, NULL);
    }
}

void shell_close_loop(uv_loop_t *loop)
{
    uv_walk(loop, close_handle, NULL);
    while (uv_run(loop, UV_RUN_DEFAULT) != 0) {
        /* A log write that fails during the shutdown calls uv_stop(), which ends one run before the handles are closed. */
    }
    uv_loop_close(loop);
}

void shell_fini(struct shell *s)
{
    clients_close_all(s);
    peers_close_all(s);
    shell_close_loop(&s->loop);
    monitor_fini(s);
    listeners_close(s);
    map_fini(&s->clients);
    map_fini(&s->links);
    buf_fini(&s->ciphertext);
    buf_fini(&s->plaintext);
    buf_fini(&s->drained);
    buf_fini(&s->drained_notifying);
    effects_fini(&s->spare[0]);
    effects_fini(&s->spare[1]);
}
