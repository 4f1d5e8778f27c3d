/* Implements `synaxis init`, which keeps a cluster's CA, secrets and list of machines in one directory, with a folder
 * for each machine (docs/install.md).
 *
 * A run first checks everything, and then writes the secrets, the list and the folders, in that order. Once the list
 * exists, a secret may therefore be in use, and a missing one is an error rather than a reason to create another. */
#include "cli/init/init.h"

#include "cli/commands.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/random.h>
#include <unistd.h>

enum { SECRET_BYTES = 24, DIR_BYTES_MAX = KEY_PATH_BYTES - 256 };

#define CA_KEY_FILE "tls/ca.key"
/* A new CA's key has this name until its certificate is written, so that a run can tell half a CA from a damaged one.
 */
#define PENDING_KEY_FILE "tls/ca.pending"

extern const unsigned char init_nodes_conf[];
extern const size_t init_nodes_conf_bytes;

static bool fail(const struct init *in, const char *name, const char *why)
{
    fprintf(in->cli->err, "synaxis: init: %s/%s: %s\n", in->dir, name, why);
    return false;
}

/* Reads a file of the directory. `out` stays empty if the file is missing and not `required`. */
static bool load(const struct init *in, const char *name, bool required, struct buf *out)
{
    char path[KEY_PATH_BYTES];
    key_path(in->dir, name, "", path);
    if (!key_file_read(path, out) && errno != ENOENT) {
        return fail(in, name, strerror(errno));
    }
    return !required || out->len > 0 ||
           fail(in, name, "it is missing or empty, and a new one would not match the machines: copy it from a node");
}

static bool load_files(struct init *in, bool exists)
{
    return load(in, CA_FILE, exists, &in->ca.cert) && load(in, CA_KEY_FILE, false, &in->ca.key) &&
           (in->ca.cert.len > 0 || in->ca.key.len == 0 || load(in, CA_FILE, true, &in->ca.cert)) &&
           (in->ca.cert.len == 0 || in->ca.key.len > 0 || load(in, PENDING_KEY_FILE, false, &in->ca.key)) &&
           load(in, PASSWORD_FILE, exists, &in->password) &&
           load(in, GATEWAY_SECRET_FILE, exists, &in->gateway_secret) &&
           load(in, METRICS_PASSWORD_FILE, false, &in->metrics_password) && load(in, COMMON_FILE, false, &in->common);
}

/* Secrets are hexadecimal, so that they need no escaping in a URL. */
static bool ensure_secret(const struct init *in, const char *name, struct buf *secret)
{
    uint8_t bytes[SECRET_BYTES];
    if (secret->len > 0) {
        return true;
    }
    if (getrandom(bytes, sizeof bytes, 0) != sizeof bytes) {
        return fail(in, name, "the system gave no random bytes");
    }
    for (size_t i = 0; i < sizeof bytes; i++) {
        buf_printf(secret, "%02x", bytes[i]);
    }
    buf_put_u8(secret, '\n');
    return init_write(in, in->dir, name, buf_slice(secret), 0600);
}

static bool ensure_ca(struct init *in, int dir_fd)
{
    char tls[KEY_PATH_BYTES];
    key_path(in->dir, "tls", "", tls);
    if (in->ca.cert.len == 0) {
        tls_generate_ca(KEYGEN_CA_DAYS, &in->ca);
        if (key_directory_create(in->cli, tls) != CLI_OK ||
            !init_write(in, in->dir, PENDING_KEY_FILE, buf_slice(&in->ca.key), 0600) ||
            !init_write(in, in->dir, CA_FILE, buf_slice(&in->ca.cert), 0644)) {
            return false;
        }
    }
    return faccessat(dir_fd, CA_KEY_FILE, F_OK, 0) == 0 ||
           renameat(dir_fd, PENDING_KEY_FILE, dir_fd, CA_KEY_FILE) == 0 || errno == ENOENT ||
           fail(in, CA_KEY_FILE, strerror(errno));
}

/* Takes the next item from a comma-separated list. Returns false at its end, or if *list is NULL. */
static bool next_item(const char **list, slice_t *item)
{
    if (*list == NULL) {
        return false;
    }
    *item = slice_of(*list, strcspn(*list, ","));
    *list = (*list)[item->len] == ',' ? *list + item->len + 1 : NULL;
    return true;
}

static void drop(struct machines *list, struct machine *m)
{
    memmove(m, m + 1, (size_t)(list->v + --list->n - m) * sizeof *m);
}

/* Makes the standbys the nodes, and drops the old nodes. It does nothing if `name` is a node already. */
static bool promote(struct machines *list, const char *name, struct buf *why)
{
    const struct machine *m = machines_find(list, slice_str(name));
    if (m != NULL && m->role == MACHINE_NODE) {
        return true;
    }
    if (m == NULL || m != machines_first(list, MACHINE_STANDBY)) {
        buf_printf(why, "%s does not run the standby: give --promoted the first machine of --standby", name);
        return false;
    }
    for (size_t i = list->n; i-- > 0;) {
        if (list->v[i].role == MACHINE_NODE) {
            drop(list, &list->v[i]);
        } else if (list->v[i].role == MACHINE_STANDBY) {
            list->v[i].role = MACHINE_NODE;
        }
    }
    return true;
}

static bool apply_options(struct init *in, struct buf *why)
{
    const struct cli_options *o = &in->cli->opt;
    const char *added[MACHINE_ROLES] = {o->new_nodes, o->gateways, o->standby}, *removed = o->remove;
    bool ok = o->promoted == NULL || promote(&in->machines, o->promoted, why);
    for (slice_t name; ok && next_item(&removed, &name);) {
        struct machine *m = machines_find(&in->machines, name);
        if (m != NULL) {
            drop(&in->machines, m);
        } else {
            fprintf(in->cli->err, "synaxis: init: warning: '%.*s' is not listed, so there is nothing to remove\n",
                    (int)name.len, (const char *)name.ptr);
        }
    }
    for (int role = 0; role < MACHINE_ROLES; role++) {
        for (slice_t text; ok && next_item(&added[role], &text);) {
            ok = machines_add(&in->machines, (enum machine_role)role, text, why);
        }
    }
    if (ok && machines_first(&in->machines, MACHINE_NODE) == NULL) {
        buf_printf(why, "the cluster in %s would have no node: name some with --nodes, or check --out", in->dir);
        return false;
    }
    return ok;
}

/* Deletes the folders of the machines that are gone, or whose certificate or secrets no longer fit them. */
static bool remove_outdated_folders(const struct init *in)
{
    for (size_t i = 0; i < in->before.n; i++) {
        const struct machine *old = &in->before.v[i], *now = machines_find(&in->machines, slice_str(old->name));
        bool stays = now != NULL && strcmp(now->host, old->host) == 0 &&
                     (now->role == MACHINE_GATEWAY) == (old->role == MACHINE_GATEWAY);
        if (!stays && !init_remove_folder(in, old)) {
            return false;
        }
    }
    return true;
}

static bool write_all(struct init *in, int dir_fd)
{
    struct buf list = {0};
    for (size_t i = 0; i < in->machines.n; i++) {
        machine_append_line(&list, &in->machines.v[i]);
    }
    if (in->common.len == 0) {
        buf_append(&in->common, init_nodes_conf, init_nodes_conf_bytes);
    }
    machines_resolve(&in->machines);
    /* Prometheus' targets change before the list of machines does. Otherwise, the run after an interruption would take
     * the old targets for an operator's edit. */
    bool ok = ensure_ca(in, dir_fd) && ensure_secret(in, PASSWORD_FILE, &in->password) &&
              ensure_secret(in, GATEWAY_SECRET_FILE, &in->gateway_secret) &&
              ensure_secret(in, METRICS_PASSWORD_FILE, &in->metrics_password) &&
              init_write(in, in->dir, COMMON_FILE, buf_slice(&in->common), 0600) && remove_outdated_folders(in) &&
              (in->before.n == 0 || init_write_prometheus_file(in)) &&
              init_write(in, in->dir, MACHINES_FILE, buf_slice(&list), 0644) && init_write_folders(in);
    buf_fini(&list);
    return ok;
}

static void report(const struct init *in)
{
    for (const struct machine *m = in->machines.v; m < in->machines.v + in->machines.n; m++) {
        fprintf(in->cli->out, "%-8s %s/%s\n", MACHINE_ROLE_NAMES[m->role], in->dir, m->name);
    }
    if (!in->cli->opt.quiet) {
        fprintf(in->cli->err,
                "Install the folders with %s/push, or copy each to its machine and run its install script.\n", in->dir);
    }
    const char *named = getenv("SYNAXIS_CLUSTER_DIR");
    if (!in->cli->opt.quiet && (named == NULL || strcmp(named, in->dir) != 0)) {
        fprintf(in->cli->err, "To use the cluster from this machine: export SYNAXIS_CLUSTER_DIR=%s\n", in->dir);
    }
}

/* Returns a file that a first run would replace although it has not written it, or NULL. */
static const char *foreign_file(int dir_fd)
{
    static const char *const FILES[] = {"push", "prometheus/prometheus.yml", "prometheus/synaxis.yml",
                                        "prometheus/ca.crt", "prometheus/metrics-password"};
    for (size_t i = 0; i < sizeof FILES / sizeof *FILES; i++) {
        if (faccessat(dir_fd, FILES[i], F_OK, 0) == 0) {
            return FILES[i];
        }
    }
    return NULL;
}

static int run_locked(struct init *in, int dir_fd)
{
    struct buf why = {0};
    char path[KEY_PATH_BYTES];
    key_path(in->dir, MACHINES_FILE, "", path);
    bool exists = access(path, F_OK) == 0 || errno != ENOENT;
    int code = CLI_FAILED;
    if (faccessat(dir_fd, "role", F_OK, 0) == 0 || faccessat(dir_fd, "synaxis.conf", F_OK, 0) == 0) {
        fprintf(in->cli->err, "synaxis: init: %s has one machine's settings: give --out the cluster's directory\n",
                in->dir);
    } else if (!exists && foreign_file(dir_fd) != NULL) {
        fprintf(in->cli->err, "synaxis: init: %s already has %s, which it would replace: give --out a new directory\n",
                in->dir, foreign_file(dir_fd));
    } else if (exists && !(machines_read(&in->before, path, &why) && machines_read(&in->machines, path, &why))) {
        fprintf(in->cli->err, "synaxis: init: %s: %.*s\n", path, (int)why.len, (const char *)why.ptr);
    } else if (!apply_options(in, &why)) {
        fprintf(in->cli->err, "synaxis: init: %.*s\n", (int)why.len, (const char *)why.ptr);
        code = CLI_USAGE;
    } else if (load_files(in, exists) && init_check_folders(in) && write_all(in, dir_fd)) {
        report(in);
        code = CLI_OK;
    }
    buf_fini(&why);
    return code;
}

int cmd_init(struct cli *c)
{
    struct init in = {.cli = c, .dir = c->opt.out != NULL ? c->opt.out : getenv("SYNAXIS_CLUSTER_DIR")};
    if (in.dir == NULL || in.dir[0] == '\0' || strlen(in.dir) > DIR_BYTES_MAX) {
        fprintf(c->err, "synaxis: init: name the cluster's directory with --out or SYNAXIS_CLUSTER_DIR\n");
        return CLI_USAGE;
    }
    bool is_new = access(in.dir, F_OK) != 0;
    if (key_directory_create(c, in.dir) != CLI_OK) {
        return CLI_FAILED;
    }
    /* The lock makes simultaneous runs take turns. */
    int dir_fd = open(in.dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    int code = dir_fd >= 0 && flock(dir_fd, LOCK_EX) == 0 ? run_locked(&in, dir_fd)
                                                          : keygen_report_error(c, in.dir, strerror(errno));
    if (code != CLI_OK && is_new) {
        rmdir(in.dir); /* This succeeds only if nothing was written. */
    }
    if (dir_fd >= 0) {
        close(dir_fd);
    }
    machines_fini(&in.machines);
    machines_fini(&in.before);
    tls_pem_pair_wipe(&in.ca);
    buf_fini(&in.password);
    buf_fini(&in.gateway_secret);
    buf_fini(&in.metrics_password);
    buf_fini(&in.common);
    return code;
}
