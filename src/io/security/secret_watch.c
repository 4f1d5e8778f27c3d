/* Implements secret_watch.h. */
#include "io/security/secret_watch.h"

#include "io/server.h"
#include "utils/config.h"

#include <stdio.h>
#include <sys/stat.h>

enum { POLL_MS = 1000 };

static void on_timer(uv_timer_t *timer);

/* The settings' parser reads the file, so that its contents mean the same as at the start. */
static void read_secret(uv_work_t *work)
{
    struct secret_watch *w = work->data;
    char flag[] = "--gateway-secret-file";
    char *argv[] = {flag, (char *)w->shell->config->values[SETTING_GATEWAY_SECRET].path.ptr};
    struct config_input in = {.argc = 2, .argv = argv, .read_file = server_read_file};
    struct config c;
    struct buf error = {0};
    bool is_valid = config_load(&c, &in, &error);
    snprintf(w->found, sizeof w->found, "%s", is_valid ? config_text(&c, SETTING_GATEWAY_SECRET) : "");
    config_fini(&c);
    buf_fini(&error);
}

static void on_read(uv_work_t *work, int status)
{
    struct secret_watch *w = work->data;
    if (status != 0 || w->shell->stopping) {
        return;
    }
    bool has_failed = w->found[0] == '\0';
    if (has_failed && !w->has_warned) {
        shell_log(
            w->shell, LOG_WARN, ABOUT(SETTINGS),
            "GATEWAY_SECRET_FILE cannot be read, or has no line of 16 to 255 bytes: the earlier secret stays in use");
    } else if (!has_failed && strcmp(w->found, w->options->secret) != 0) {
        memcpy(w->options->secret, w->found, sizeof w->found);
        gateway_set_secret(w->shell->node, w->found);
        shell_log(w->shell, LOG_INFO, ABOUT(SETTINGS), "GATEWAY_SECRET_FILE has changed");
    }
    w->has_warned = has_failed;
    uv_timer_start(&w->timer, on_timer, POLL_MS, 0);
}

static void on_timer(uv_timer_t *timer)
{
    struct secret_watch *w = timer->data;
    uv_queue_work(timer->loop, &w->work, read_secret, on_read);
}

void secret_watch_start(struct secret_watch *w, struct shell *s, struct gateway_options *options)
{
    const struct buf *path = &s->config->values[SETTING_GATEWAY_SECRET].path;
    struct stat file;
    if (path->len == 0 || (stat((const char *)path->ptr, &file) == 0 && !S_ISREG(file.st_mode))) {
        return; /* A pipe can be read only once. */
    }
    *w =
        (struct secret_watch){.shell = s, .options = options, .work.data = w, .has_warned = options->secret[0] == '\0'};
    uv_timer_init(&s->loop, &w->timer);
    w->timer.data = w;
    uv_timer_start(&w->timer, on_timer, POLL_MS, 0);
}
