/* Sends the service manager the node's readiness, its watchdog keep-alives and a status line about the cluster. A timer
 * on the event loop sends the keep-alives, so they stop if the loop hangs. During a long command, the monitor thread
 * sends them instead (busy_monitor.h). */
#include "io/monitoring/systemd_notify.h"
#include "io/shell.h"

enum { STATUS_MS = 5000 };

static void send_status(struct shell *s)
{
    char sentence[200];
    node_status_line(s->node, sentence, sizeof sentence);
    notify_status(s->notify, sentence);
}

static void on_notify(uv_timer_t *t)
{
    struct shell *s = t->data;
    if (s->notify->watchdog_ms > 0) {
        notify_send(s->notify, "WATCHDOG=1");
    }
    if (!s->notify->stopping) {
        send_status(s);
    }
}

void shell_notify_ready(struct shell *s)
{
    if (s->notify == NULL || s->notify->fd < 0) {
        return;
    }
    uint64_t half_ms = s->notify->watchdog_ms / 2, every_ms = half_ms > 0 && half_ms < STATUS_MS ? half_ms : STATUS_MS;
    uv_timer_init(&s->loop, &s->notify_timer);
    s->notify_timer.data = s;
    uv_timer_start(&s->notify_timer, on_notify, every_ms, every_ms);
    notify_send(s->notify, "READY=1");
    send_status(s);
}

void shell_notify_stopping(struct shell *s)
{
    if (s->notify != NULL && !s->notify->stopping) {
        s->notify->stopping = true;
        notify_send(s->notify, "STOPPING=1\nSTATUS=handing over leaderships");
    }
}
