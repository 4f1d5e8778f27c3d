/* Implements http_get.h. */
#include "cli/connection/http_get.h"

#include <errno.h>
#include <poll.h>
#include <stdio.h>

/* Reads until the peer closes the connection, the deadline passes, or 64 KiB have arrived. */
static void read_all(struct channel *wire, uint64_t deadline_ms, struct buf *b)
{
    while (b->len < 64 * 1024) {
        uint64_t now = now_ms();
        struct pollfd p = {.fd = wire->fd, .events = POLLIN};
        if (now >= deadline_ms || poll(&p, 1, (int)(deadline_ms - now)) == 0) {
            return;
        }
        ssize_t n = channel_recv(wire, b);
        if (n == 0 || (n < 0 && errno != EAGAIN && errno != EINTR)) {
            return;
        }
    }
}

bool cli_http_get(const struct endpoint *e, const char *path, uint64_t deadline_ms, struct buf *response, slice_t *body,
                  char why[static 512])
{
    char request[256];
    struct channel wire;
    *body = SLICE_NONE;
    if (!channel_open(&wire, e, deadline_ms, why, 512)) {
        return false;
    }
    int len =
        snprintf(request, sizeof request, "GET %s HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n", path);
    if (channel_send(&wire, slice_str(request)) == len) {
        read_all(&wire, deadline_ms, response);
    }
    snprintf(why, 512, "%s:%u: %s", e->host, e->port, channel_failure(&wire, "it did not answer within the timeout"));
    channel_close(&wire);
    const uint8_t *end = response->len > 0 ? memmem(response->ptr, response->len, "\r\n\r\n", 4) : NULL;
    *body = end != NULL ? slice_of(end + 4, (size_t)(response->ptr + response->len - end - 4)) : SLICE_NONE;
    return true;
}
