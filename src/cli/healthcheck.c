/* synaxis healthcheck: one HTTP GET of /readyz on the node beside us, for containers and supervisors that have no curl. */
#include "cli/cli.h"
#include "cli/cli_ask.h"
#include "cli/cli_output.h"
#include "cli/commands.h"
#include "cli/connection/http_get.h"

#include <stdlib.h>

static int ask_readyz(struct cli *c, const struct endpoint *e)
{
    char why[512];
    struct buf b = {0};
    slice_t body;
    cli_http_get(e, "/readyz?verbose", now_ms() + c->opt.timeout_ms, &b, &body, why);
    bool ready = b.len > 12 && memcmp(b.ptr, "HTTP/1.", 7) == 0 && memcmp(b.ptr + 8, " 200", 4) == 0;
    if (body.ptr != NULL) {
        output_lines(ready ? c->out : c->err, body);
        fputc('\n', ready ? c->out : c->err);
    } else {
        fprintf(c->err, "synaxis: healthcheck: %s\n", why);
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
