/* Decides whether the command-line client uses TLS, and with which files. They come from its options, from
 * SYNAXIS_TLS_CA, from the cluster's directory, or from the settings of the server on this machine. */
#include "cli/cli_ask.h"

#include "cli/cli.h"
#include "cli/connection/cluster_dir.h"
#include "tls/tls_context.h"

#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

enum { WARNING_INTERVAL_MS = 60 * 1000 };

/* Returns true if the environment or the local server's settings turn TLS on. TLS_CA alone does not, because another
 * program may have set that variable. */
static bool is_configured_locally(void)
{
    const char *ca = getenv("SYNAXIS_TLS_CA"), *name = getenv("SYNAXIS_TLS_SERVER_NAME");
    return (ca != NULL && ca[0] != '\0') || (name != NULL && name[0] != '\0') || cluster_dir_nodes() != NULL ||
           (cli_server_setting("TLS_CERT") != NULL && cli_server_setting("TLS_KEY") != NULL);
}

void cli_warn_of_tls_refusal(const char *why)
{
    static _Atomic uint64_t next_ms;
    uint64_t due_ms = next_ms;
    if (now_ms() >= due_ms && atomic_compare_exchange_strong(&next_ms, &due_ms, now_ms() + WARNING_INTERVAL_MS)) {
        fprintf(stderr, "synaxis: cannot reconnect to %s\n  Renewed certificate files need no restart.\n", why);
    }
}

int cli_tls(struct cli *c, const char *nodes, bool skip_verify)
{
    const struct cli_options *o = &c->opt;
    bool by_url = strcasestr(nodes, "rediss://") != NULL,
         requested = o->tls || o->cacert != NULL || o->cert != NULL || o->tls_server_name != NULL || by_url;
    bool plain = !requested && strcasestr(nodes, "redis://") != NULL;
    if (plain || (!requested && !is_configured_locally())) {
        return channel_configure_tls(NULL, NULL) ? CLI_OK : CLI_USAGE;
    }
    struct buf error = {0};
    struct tls_files f = {.ca = o->cacert != NULL ? o->cacert : cli_server_setting("TLS_CA"),
                          .cert = o->cert != NULL ? o->cert : cli_server_setting("TLS_CERT"),
                          .key = o->cert != NULL ? o->cert_key : cli_server_setting("TLS_KEY"),
                          .server_name =
                              o->tls_server_name != NULL ? o->tls_server_name : getenv("SYNAXIS_TLS_SERVER_NAME"),
                          .skip_verify = skip_verify};
    if (f.cert != NULL && f.key == NULL) { /* One file may hold both the certificate and the key. */
        f.key = f.cert;
    }
    bool ok = channel_configure_tls(&f, &error);
    if (!ok) {
        fprintf(c->err, "synaxis: %s: %.*s\n", c->command->path, (int)error.len, (const char *)error.ptr);
    }
    buf_fini(&error);
    return ok ? CLI_OK : CLI_USAGE;
}
