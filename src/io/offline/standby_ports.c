/* Serves a standby's status to Prometheus and to its other machines (archive_standby.h). The thread reads only the
 * status file, so it also answers while a base is being loaded. It interprets no request, and sends only numbers. */
#include "io/offline/archive_standby.h"

#include "communication/resp_values.h"
#include "io/exit_codes.h"
#include "io/network/listen_address.h"
#include "utils/assert.h"
#include "utils/config.h"

#include <errno.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <unistd.h>

enum { FD_STOP, FD_METRICS, FD_PEERS, FD_COUNT };
enum { REQUEST_WAIT_MS = 500, REQUEST_BYTES = 8192 };

static void put_metrics(slice_t status, struct buf *out)
{
    uint64_t lag_ms = (uint64_t)resp_map_int(status, "lag_ms");
    buf_append_str(out, "# HELP synaxis_standby_lag_seconds The age of the last replayed mark.\n"
                        "# TYPE synaxis_standby_lag_seconds gauge\nsynaxis_standby_lag_seconds ");
    buf_printf(out, resp_map_int(status, "replayed_until_ms") != 0 ? "%.3f\n" : "+Inf\n", (double)lag_ms / 1000);
    buf_printf(out,
               "# HELP synaxis_standby_problem 1 while the standby reports a problem.\n"
               "# TYPE synaxis_standby_problem gauge\nsynaxis_standby_problem %d\n",
               resp_map_int(status, "has_problem") != 0);
}

/* Copies the status, with null for each value that is not a number. */
static void put_numbers(slice_t status, struct buf *out)
{
    struct reader r = reader_of(status);
    struct resp_value map = {0};
    resp_next(&r, &map);
    resp_map(out, map.count);
    for (uint32_t i = 0; i < 2 * map.count; i++) {
        slice_t item = resp_take_value(&r);
        buf_append_slice(out, i % 2 == 0 || (item.len > 0 && item.ptr[0] == ':') ? item : SLICE_LIT("_\r\n"));
    }
}

static void answer(const struct standby_ports *p, int port)
{
    struct pollfd client = {.fd = accept4(p->fds[port].fd, NULL, NULL, SOCK_CLOEXEC | SOCK_NONBLOCK), .events = POLLIN};
    struct buf status = {0}, out = {0};
    char request[REQUEST_BYTES];
    if (client.fd < 0) {
        return;
    }
    /* A node that was promoted earlier also connects to PEER_PORT, and gets no answer. */
    if (poll(&client, 1, REQUEST_WAIT_MS) > 0 && read(client.fd, request, sizeof request) > 0 && request[0] == 'G') {
        inspect_standby(p->data_dir, &status);
        buf_append_str(&out, "HTTP/1.0 200 OK\r\nContent-Type: text/plain; version=0.0.4\r\n\r\n");
        (port == FD_METRICS ? put_metrics : put_numbers)(buf_slice(&status), &out);
        send(client.fd, out.ptr, out.len, MSG_NOSIGNAL);
    }
    close(client.fd);
    buf_fini(&status);
    buf_fini(&out);
}

static void *serve(void *ports)
{
    struct standby_ports *p = ports;
    while (p->fds[FD_STOP].revents == 0) {
        int ready = poll(p->fds, FD_COUNT, -1);
        for (int port = FD_METRICS; port < FD_COUNT && ready > 0; port++) {
            if (p->fds[port].revents != 0) {
                answer(p, port);
            }
        }
    }
    return NULL;
}

/* Returns NULL, or the reason for the failure. */
static const char *listen_on(const char *host, unsigned port, int *listener)
{
    char numeric[64], service[12];
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_NUMERICHOST | AI_NUMERICSERV}, *address;
    const char *why = listen_address_resolve(host, numeric);
    snprintf(service, sizeof service, "%u", port);
    if (why != NULL || getaddrinfo(numeric, service, &hints, &address) != 0) {
        return why != NULL ? why : "the address is not valid";
    }
    int fd = socket(address->ai_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0), on = 1;
    if (fd < 0 || setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) != 0 ||
        bind(fd, address->ai_addr, address->ai_addrlen) != 0 || listen(fd, SOMAXCONN) != 0) {
        why = strerror(errno);
        close(fd);
    }
    *listener = why == NULL ? fd : -1;
    freeaddrinfo(address);
    return why;
}

int standby_ports_open(struct standby_ports *p, const struct config *c, const struct restore_options *o,
                       struct buf *error)
{
    int metrics = -1, peers = -1;
    unsigned peer_port = (unsigned)config_number(c, SETTING_PEER_PORT);
    const char *why = o->http != NULL ? listen_on(o->http, o->http_port, &metrics) : NULL;
    if (why != NULL) {
        buf_printf(error, "cannot listen on the address of --http: %s", why);
        return EXIT_UNAVAILABLE;
    }
    why = o->every_node ? listen_on(config_text(c, SETTING_NODE_HOST), peer_port, &peers) : NULL;
    if (why != NULL) { /* A node of the old cluster may still have the port. */
        fprintf(stderr, "synaxis: restore: the other machines cannot check this one at PEER_PORT: %s\n", why);
    }
    *p = (struct standby_ports){.fds = {{eventfd(0, EFD_CLOEXEC), POLLIN, 0}, {metrics, POLLIN, 0}, {peers, POLLIN, 0}},
                                .data_dir = strdup(config_text(c, SETTING_DATA_DIR))};
    bool started = p->data_dir != NULL && p->fds[FD_STOP].fd >= 0 && pthread_create(&p->thread, NULL, serve, p) == 0;
    syn_assert(started);
    return 0;
}

void standby_ports_close(struct standby_ports *p)
{
    if (p->data_dir != NULL) {
        eventfd_write(p->fds[FD_STOP].fd, 1);
        pthread_join(p->thread, NULL);
        for (int i = 0; i < FD_COUNT; i++) {
            close(p->fds[i].fd);
        }
        free(p->data_dir);
    }
}
