/* Opens the listening sockets, and accepts connections from clients and peers.
 *
 * It does not use uv_listen. When descriptors run out, libuv closes a spare one in order to accept and drop the pending
 * connections. If another thread takes that descriptor first, libuv retries forever and blocks the event loop. Here the
 * listener pauses instead, and new connections wait in the kernel's backlog. */
#include "io/shell.h"

#include "io/network/unix_socket.h"
#include "utils/assert.h"
#include "utils/limits.h"

#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <sys/socket.h>
#include <unistd.h>

enum { BACKLOG = 1024, BACKOFF_MS = 100, WARN_INTERVAL_MS = 10 * 1000 };

/* Selects Reno congestion control for a socket, if the kernel has it. Small, latency-sensitive messages gain nothing
 * from pacing, and BBR arms a timer for each segment (docs/internals/event-loop.md, "Sockets"). Accepted
 * sockets inherit the setting. */
void shell_tune(int fd)
{
    setsockopt(fd, IPPROTO_TCP, TCP_CONGESTION, "reno", 4);
}

static void on_readable(uv_poll_t *poll, int status, int events);

static void on_backoff_end(uv_timer_t *timer)
{
    struct listener *l = timer->data;
    uv_poll_start(&l->poll, UV_READABLE, on_readable);
}

/* Stops accepting for BACKOFF_MS after an error, and logs a rate-limited warning. */
static void back_off(struct listener *l, int err)
{
    uv_poll_stop(&l->poll);
    uv_timer_start(&l->backoff, on_backoff_end, BACKOFF_MS, 0);
    uint64_t now_ms = shell_now_ms(l->shell);
    if (now_ms < l->next_warning_ms || l->what == LISTEN_PROBES) { /* The monitor thread must not use the logger. */
        return;
    }
    l->next_warning_ms = now_ms + WARN_INTERVAL_MS;
    char port[16], text[256];
    snprintf(port, sizeof port, "port %u", l->port);
    snprintf(text, sizeof text, "cannot accept connections on %s: %s; new connections wait in the backlog%s",
             l->what == LISTEN_UNIX ? "UNIX_SOCKET" : port, uv_strerror(err),
             err == UV_EMFILE ? " (raise this process's limit: ulimit -n, LimitNOFILE)" : "");
    shell_log(l->shell, LOG_WARN, ABOUT(OTHER), text);
}

static void on_readable(uv_poll_t *poll, int status, int events)
{
    (void)events;
    struct listener *l = poll->data;
    int err = status;
    /* Hundreds of gateways dial at once. Accepted in one turn, they would displace each other before their HELLOs. */
    int most = l->what == 0 ? LIMIT_PREAUTH_LINKS / 8 : BACKLOG;
    for (int i = 0; err == 0 && i < most; i++) {
        int fd = accept4(l->fd, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
        if (fd < 0) {
            err = errno == ECONNABORTED || errno == EINTR ? 0 : uv_translate_sys_error(errno);
        } else if (l->what == 0) {
            peers_accept(l->shell, fd);
        } else if (l->what == LISTEN_PROBES) {
            probes_accept(l->shell, fd);
        } else {
            clients_accept(l->shell, l->what, fd);
        }
    }
    if (err != 0 && err != UV_EAGAIN) {
        back_off(l, err);
    }
}

/* Creates a listening socket. Returns its descriptor, or a negative libuv error. */
static int open_socket(const struct shell *s, const struct sockaddr_storage *addr, int what)
{
    int on = 1, off = 0, fd = socket(addr->ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return uv_translate_sys_error(errno);
    }
    bool ipv6 = addr->ss_family == AF_INET6;
    setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
    if (ipv6) {
        setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &off, sizeof off);
    }
    shell_tune(fd);
    if (what != 0) {
        clients_set_keepalive(s, fd);
    }
    if (bind(fd, (const struct sockaddr *)addr, ipv6 ? sizeof(struct sockaddr_in6) : sizeof(struct sockaddr_in)) != 0 ||
        listen(fd, BACKLOG) != 0) {
        int err = uv_translate_sys_error(errno);
        close(fd);
        return err;
    }
    return fd;
}

/* Starts accepting on a listening socket. If `fd` is an error, it returns that. */
static int add_listener(struct shell *s, int fd, uint16_t port, int what)
{
    if (fd < 0) {
        return fd;
    }
    syn_assert(s->n_listeners < sizeof s->listeners / sizeof s->listeners[0]);
    struct listener *l = &s->listeners[s->n_listeners++];
    *l = (struct listener){.shell = s, .fd = fd, .what = what, .port = port};
    uv_loop_t *loop = what == LISTEN_PROBES ? &s->monitor.loop : &s->loop;
    s->serves_probes |= what == LISTEN_PROBES;
    uv_timer_init(loop, &l->backoff);
    int rc = uv_poll_init_socket(loop, &l->poll, fd);
    l->poll.data = l->backoff.data = l;
    return rc == 0 ? uv_poll_start(&l->poll, UV_READABLE, on_readable) : rc;
}

int shell_listen(struct shell *s, const char *host, uint16_t port, int what)
{
    struct sockaddr_storage addr;
    int rc = uv_ip4_addr(host, port, (struct sockaddr_in *)&addr);
    if (rc != 0) {
        rc = uv_ip6_addr(host, port, (struct sockaddr_in6 *)&addr);
    }
    int fd = rc == 0 ? open_socket(s, &addr, what) : rc;
    return add_listener(s, fd, port, what);
}

int shell_listen_unix(struct shell *s, const char *path, mode_t mode)
{
    int fd = unix_socket_listen(path, mode, BACKLOG);
    s->unix_path = fd >= 0 ? path : NULL;
    return add_listener(s, fd, 0, LISTEN_UNIX);
}

void listeners_close(struct shell *s)
{
    while (s->n_listeners > 0) {
        close(s->listeners[--s->n_listeners].fd);
    }
    if (s->unix_path != NULL) {
        unix_socket_remove(s->unix_path);
        s->unix_path = NULL;
    }
}
