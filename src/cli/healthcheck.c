/* synaxis healthcheck: one HTTP GET of /readyz on the node beside us, for containers and supervisors that have no curl. */
#include "cli/cli.h"
#include "cli/cli_ask.h"
#include "cli/cli_output.h"
#include "cli/commands.h"
#include "cli/resp_client.h"

#include <errno.h>
#include <poll.h>
#include <stdlib.h>

/* Reads until the peer closes, the deadline passes or b is full enough; what came is in b. */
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

static int ask_readyz(struct cli *c, const struct endpoint *e)
{
    static const char request[] = "GET /readyz?verbose HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
    uint64_t deadline = now_ms() + c->opt.timeout_ms;
    char why[512];
    struct buf b;
    struct channel wire;
    if (!channel_open(&wire, e, deadline, why, sizeof why)) {
        fprintf(c->err, "synaxis: healthcheck: %s\n", why);
        return CLI_FAILED;
    }
    buf_init(&b);
    if (channel_send(&wire, slice_of(request, sizeof request - 1)) == (ssize_t)sizeof request - 1) {
        read_all(&wire, deadline, &b);
    }
    const char *refusal = channel_failure(&wire, NULL);
    channel_close(&wire);
    bool ready = b.len > 12 && memcmp(b.ptr, "HTTP/1.", 7) == 0 && memcmp(b.ptr + 8, " 200", 4) == 0;
    const uint8_t *body = b.len > 0 ? memmem(b.ptr, b.len, "\r\n\r\n", 4) : NULL;
    if (body != NULL) {
        output_lines(ready ? c->out : c->err, slice_of(body + 4, (size_t)(b.ptr + b.len - body - 4)));
        fputc('\n', ready ? c->out : c->err);
    } else if (refusal != NULL) {
        fprintf(c->err, "synaxis: healthcheck: %s:%u: %s\n", e->host, e->port, refusal);
    } else {
        fprintf(c->err, "synaxis: healthcheck: %s:%u did not answer within %llu ms\n", e->host, e->port,
                (unsigned long long)c->opt.timeout_ms);
    }
    buf_fini(&b);
    return ready ? CLI_OK : CLI_FAILED;
}

int cmd_healthcheck(struct cli *c)
{
    struct endpoint e[ENDPOINTS_MAX];
    if (c->opt.http == NULL) {
        cli_config_read();
    }
    const char *probes = cli_server_setting("PROBE_PORT");
    long probe_port = probes != NULL ? strtol(probes, NULL, 10) : 0;
    const char *port = probe_port != 0 ? probes : cli_server_setting("NODE_PORT");
    char own[300], why[300];
    cli_own_address(port != NULL ? port : "8000", own, sizeof own);
    if (endpoints_parse(c->opt.http != NULL ? c->opt.http : own, 8000, e, why, sizeof why) != 1) {
        fprintf(c->err, "synaxis: healthcheck: --http takes one host:port\n");
        return CLI_USAGE;
    }
    if (e[0].port == probe_port) {
        return ask_readyz(c, &e[0]); /* That port never uses TLS, so the caller need not be able to read the node's key. */
    }
    int code = cli_tls(c, "", true); /* it tells nothing, and the node's certificate may name its host alone */
    return code == CLI_OK ? ask_readyz(c, &e[0]) : code;
}
