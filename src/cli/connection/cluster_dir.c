/* Finds the cluster that `synaxis init` has set up (cluster_dir.h). */
#include "cli/connection/cluster_dir.h"

#include "cli/cli_ask.h"
#include "cli/init/machines.h"
#include "cli/security/keygen.h"
#include "client/node_url.h"

#include <stdlib.h>
#include <strings.h>
#include <unistd.h>

static struct {
    struct buf nodes; /* This is empty if the directory does not apply, and otherwise ends with a NUL. */
    char ca[KEY_PATH_BYTES], password[KEY_PATH_BYTES];
} selected;

static bool is_node(const struct machines *list, const struct endpoint *e)
{
    for (size_t i = 0; i < list->n; i++) {
        if (list->v[i].role == MACHINE_NODE && strcasecmp(list->v[i].host, e->host) == 0) {
            return e->port == INIT_RESP_PORT;
        }
    }
    return false;
}

static bool are_nodes(const struct machines *list, const char *nodes)
{
    struct endpoint endpoints[ENDPOINTS_MAX];
    struct url_login login = {0};
    char why[300];
    uint32_t n = node_url_parse(nodes, INIT_RESP_PORT, endpoints, &login, why, sizeof why);
    url_login_fini(&login);
    bool all = n > 0 && strcasestr(nodes, "redis://") == NULL; /* That scheme would send the password without TLS. */
    for (uint32_t i = 0; i < n; i++) {
        all = all && is_node(list, &endpoints[i]);
    }
    return all;
}

static void use_directory(const char *dir, const struct machines *list)
{
    for (size_t i = 0; i < list->n; i++) {
        if (list->v[i].role == MACHINE_NODE) {
            machine_append_address(&selected.nodes, &list->v[i], INIT_RESP_PORT);
            buf_put_u8(&selected.nodes, ',');
        }
    }
    selected.nodes.ptr[selected.nodes.len - 1] = '\0';
    key_path(dir, CA_FILE, "", selected.ca);
    key_path(dir, PASSWORD_FILE, "", selected.password);
}

static bool is_set(const char *variable)
{
    const char *value = getenv(variable);
    return value != NULL && value[0] != '\0' && strstr(value, "://") == NULL;
}

/* Returns true if the environment has this setting of a server, with or without its prefix. */
static bool has_setting(const char *name)
{
    char prefixed[64];
    snprintf(prefixed, sizeof prefixed, "SYNAXIS_%s", name);
    return is_set(prefixed) || is_set(name);
}

/* Returns true if the environment's NODE_HOST names a host that is not that of the installed node. A wildcard address,
 * as the container image sets it, names no host. */
static bool names_another_host(void)
{
    cli_config_read();
    const char *installed = cli_config_setting("NODE_HOST"), *host = cli_server_setting("NODE_HOST");
    return installed != NULL && strcmp(host, installed) != 0 && strcmp(host, "0.0.0.0") != 0 && strcmp(host, "::") != 0;
}

int cluster_dir_select(const struct cli *c, const char *nodes)
{
    bool is_named = is_set("SYNAXIS_CLUSTER_DIR");
    const char *dir = is_named ? getenv("SYNAXIS_CLUSTER_DIR") : "/etc/synaxis";
    char path[KEY_PATH_BYTES];
    key_path(dir, MACHINES_FILE, "", path);
    buf_clear(&selected.nodes);
    bool names_a_server = is_set("SYNAXIS_CONFIG") || has_setting("RESP_PORT");
    if (!names_a_server && !is_named && nodes == NULL && names_another_host()) {
        fputs("synaxis: the variable NODE_HOST does not select a node: unset it, or use --nodes\n", c->err);
        return CLI_USAGE;
    }
    if (names_a_server || (!is_named && access(path, R_OK) != 0)) {
        return CLI_OK;
    }
    struct machines list = {0};
    struct buf why = {0};
    bool ok = machines_read(&list, path, &why);
    if (!ok) {
        fprintf(c->err, "synaxis: %s: %.*s\n  Set SYNAXIS_CLUSTER_DIR to a directory that synaxis init has written.\n",
                path, (int)why.len, (const char *)why.ptr);
    } else if (nodes == NULL || are_nodes(&list, nodes)) {
        use_directory(dir, &list);
        if (!is_named) {
            cli_config_read(); /* The node's certificate is needed if the cluster has TLS_AUTH_CLIENTS=yes. */
        }
    }
    machines_fini(&list);
    buf_fini(&why);
    return ok ? CLI_OK : CLI_USAGE;
}

const char *cluster_dir_nodes(void)
{
    return selected.nodes.len > 0 ? (const char *)selected.nodes.ptr : NULL;
}

const char *cluster_dir_setting(const char *name)
{
    bool is_password = strcmp(name, "REQUIREPASS_FILE") == 0 && !has_setting("REQUIREPASS");
    const char *path = strcmp(name, "TLS_CA") == 0 ? selected.ca : is_password ? selected.password : NULL;
    return selected.nodes.len > 0 ? path : NULL;
}
