/* Detects clients that have disappeared, so that their locks are released, and the locks or messages that they wait for
 * go to other clients.
 *
 * TCP keepalive detects a machine that has vanished. A client that sent FIN is harder: it may have closed its socket,
 * or only shut down its sending side, and TCP reveals which only when data is sent to it. If such a client has a
 * blocked command, it is therefore probed with one byte of urgent data (RFC 9293, section 3.8.5). A live client does
 * not see that byte in its stream, and a closed socket responds with a reset. A Unix socket needs no probe, because it
 * reports a hang-up once the client has closed it. */
#include "io/shell.h"

#include "utils/alloc.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

enum { POLL_MS = 1000 };

/* Watches a duplicate of a client's descriptor for a TCP reset. The original would not report one, because libuv does
 * not poll a connection that is neither being read nor written. */
struct client_watch {
    uv_poll_t poll;
    int fd;
    struct client *client;
};

static void set_option(int fd, int level, int name, uint32_t value)
{
    int v = (int)value;
    setsockopt(fd, level, name, &v, sizeof v);
}

/* Sets the keepalive options on a listening socket, from which accepted connections inherit them. Probing starts after
 * half of keepalive_ms without traffic, and up to three probes share the other half. */
void clients_set_keepalive(const struct shell *s, int listener)
{
    if (s->keepalive_ms > 0) {
        uint32_t all = s->keepalive_ms < 2000 ? 2 : s->keepalive_ms / 1000, idle = (all + 1) / 2,
                 step = (all - idle + 2) / 3;
        set_option(listener, SOL_SOCKET, SO_KEEPALIVE, 1);
        set_option(listener, IPPROTO_TCP, TCP_KEEPIDLE, idle < 32767 ? idle : 32767);
        set_option(listener, IPPROTO_TCP, TCP_KEEPINTVL, step < 32767 ? step : 32767);
        set_option(listener, IPPROTO_TCP, TCP_KEEPCNT, (all - idle) / step);
    }
    if (s->user_timeout_ms > 0) {
        set_option(listener, IPPROTO_TCP, TCP_USER_TIMEOUT, s->user_timeout_ms);
    }
}

static void on_unwatched(uv_handle_t *h)
{
    struct client_watch *w = h->data;
    close(w->fd);
    free(w);
}

/* Returns true if the socket reports one of the poll events, a hang-up or an error. */
static bool has_event(int fd, short events)
{
    return poll(&(struct pollfd){.fd = fd, .events = events}, 1, 0) > 0;
}

static void on_event(uv_poll_t *poll, int status, int events)
{
    struct client_watch *w = poll->data;
    int error = 0;
    socklen_t len = sizeof error;
    (void)events;
    getsockopt(w->fd, SOL_SOCKET, SO_ERROR, &error, &len);
    uv_poll_stop(poll);
    if (status < 0 || error != 0 || (w->client->unix_socket && has_event(w->fd, 0))) {
        client_drop_soon(w->client);
    }
}

/* Probes a client that has sent FIN with one byte of urgent data. If a reset comes back, the client has closed its
 * socket, and its connection is dropped. */
void client_watch(struct client *c)
{
    uv_os_fd_t fd;
    if (c->watch != NULL) {
        return;
    }
    int duplicate = uv_fileno((uv_handle_t *)&c->tcp, &fd) == 0 ? dup(fd) : -1;
    if (duplicate < 0) {
        return;
    }
    struct client_watch *w = xcalloc(1, sizeof *w);
    *w = (struct client_watch){.fd = duplicate, .client = c};
    if (uv_poll_init(&c->shell->loop, &w->poll, duplicate) != 0) {
        close(duplicate);
        free(w);
        return;
    }
    w->poll.data = w;
    c->watch = w;
    uv_poll_start(&w->poll, UV_PRIORITIZED, on_event);
    if (!c->unix_socket) {
        send(fd, "", 1, MSG_OOB | MSG_DONTWAIT | MSG_NOSIGNAL);
    }
}

/* Returns true if the connection is deadlocked: bytes are waiting in both directions, and neither amount has changed
 * since the previous poll. */
static bool is_stuck(struct client *c, int fd)
{
    int readable = 0;
    uint64_t unsent = uv_stream_get_write_queue_size((const uv_stream_t *)&c->tcp),
             unread = ioctl(fd, FIONREAD, &readable) == 0 && readable > 0 ? (uint64_t)readable : 0;
    bool stuck = unsent > 0 && unread > 0 && unsent == c->unsent && unread == c->unread;
    c->unsent = unsent;
    c->unread = unread;
    return stuck;
}

/* Checks, once a second, the clients from which the node has stopped reading, because the event loop reports nothing
 * about them. There are two cases:
 * - The client has sent FIN, for example while its pipeline waits on a blocked command. The node is notified, and
 * the client is probed with client_watch.
 * - The client reads no replies until it has sent its whole pipeline, as most libraries do, so both sides wait for each
 * other. EV_CONN_STUCK makes the node buffer more replies for it. */
void clients_poll_paused(struct shell *s)
{
    struct buf stuck = {0}, ended = {0};
    uint64_t now = s->poll_ms;
    if (now - s->clients_polled_ms < POLL_MS) {
        return;
    }
    s->clients_polled_ms = now;
    for (struct map_node *m = map_first(&s->clients); m != NULL; m = map_next(&s->clients, m)) {
        struct client *c = CONTAINER_OF(m, struct client, by_id);
        uv_os_fd_t fd;
        if (!c->reading && !c->ended && uv_fileno((uv_handle_t *)&c->tcp, &fd) == 0 && has_event(fd, POLLRDHUP)) {
            buf_put_u64(&ended, c->id);
            if (c->watch == NULL && !teardown_postponed(c, TEARDOWN_PROBE)) {
                client_watch(c);
            }
        } else if (!c->reading && !c->ended && uv_fileno((uv_handle_t *)&c->tcp, &fd) == 0 && is_stuck(c, fd)) {
            buf_put_u64(&stuck, c->id);
        }
    }
    if (stuck.len > 0) {
        struct event ev = {.type = EV_CONN_STUCK, .data = buf_slice(&stuck)};
        shell_event(s, &ev);
    }
    buf_fini(&stuck);
    for (struct reader ids = reader_of(buf_slice(&ended)); reader_left(&ids) > 0;) {
        shell_event(s, &(struct event){.type = EV_CONN_ENDED, .conn = reader_u64(&ids), .value = 1});
    }
    buf_fini(&ended);
}

void client_unwatch(struct client *c)
{
    if (c->watch != NULL) {
        uv_close((uv_handle_t *)&c->watch->poll, on_unwatched);
        c->watch = NULL;
    }
}
