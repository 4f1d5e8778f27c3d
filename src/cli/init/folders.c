/* Writes the folders of `synaxis init` from the templates in share/init/ (init.h). Everything in a folder except its
 * certificate is derived, so a run repairs whatever an interrupted one has left. */
#include "cli/init/init.h"

#include "cli/init/prometheus_file.h"
#include "utils/config.h"

#include <errno.h>
#include <sys/stat.h>
#include <unistd.h>

#define DECLARE_TEMPLATE(name)                                                                                         \
    extern const unsigned char init_##name[];                                                                          \
    extern const size_t init_##name##_bytes
#define TEMPLATE(name) slice_of(init_##name, init_##name##_bytes)

DECLARE_TEMPLATE(install_sh);
DECLARE_TEMPLATE(push_sh);
DECLARE_TEMPLATE(synaxis_conf);
DECLARE_TEMPLATE(gateway_conf);
DECLARE_TEMPLATE(standby_env);
DECLARE_TEMPLATE(prometheus_yml);
DECLARE_TEMPLATE(synaxis_yml);

/* The paths of a machine's folder and of the files in it that are named after the machine. */
struct folder {
    char dir[KEY_PATH_BYTES], tls[KEY_PATH_BYTES], cert[KEY_PATH_BYTES], key[KEY_PATH_BYTES];
};

static void locate(const struct init *in, const struct machine *m, struct folder *f)
{
    key_path(in->dir, m->name, "", f->dir);
    key_path(in->dir, m->name, "/tls", f->tls);
    key_path(f->tls, m->name, ".crt", f->cert);
    key_path(f->tls, m->name, ".key", f->key);
}

static bool replays_archive(const struct init *in, const struct machine *m)
{
    return m == machines_first(&in->machines, MACHINE_STANDBY);
}

/* Appends the machines of a role as the value of CLUSTER_NODES, or else as the quoted targets of Prometheus. */
static void append_list(const struct init *in, enum machine_role role, bool as_members, struct buf *out)
{
    const char *separator = "";
    for (const struct machine *m = in->machines.v; m < in->machines.v + in->machines.n; m++) {
        if (m->role == role) {
            buf_printf(out, "%s%s%s", separator, as_members ? m->name : "", as_members ? "@" : "\"");
            machine_append_address(out, m, as_members ? INIT_PEER_PORT : INIT_HTTP_PORT);
            buf_append_str(out, as_members ? "" : "\"");
            separator = ",";
        }
    }
}

/* Returns true if nodes.conf has the line that the install script recommends for names without an IPv4 address. */
static bool all_listen_on_ipv6(const struct init *in)
{
    static const char LINE[] = "\nNODE_HOST=::\n";
    struct buf lines = {0};
    buf_put_u8(&lines, '\n');
    buf_append_slice(&lines, buf_slice(&in->common));
    buf_put_u8(&lines, '\n');
    bool found = memmem(lines.ptr, lines.len, LINE, sizeof LINE - 1) != NULL;
    buf_fini(&lines);
    return found;
}

static void append_value(const struct init *in, const struct machine *m, slice_t name, struct buf *out)
{
    const struct machine *standby = machines_first(&in->machines, MACHINE_STANDBY);
    if (slice_ieq(name, "name")) {
        buf_append_str(out, m->name);
    } else if (slice_ieq(name, "host")) {
        buf_append_str(out, m->host);
    } else if (slice_ieq(name, "role")) {
        buf_append_str(out, m->role == MACHINE_STANDBY && m != standby ? "spare" : MACHINE_ROLE_NAMES[m->role]);
    } else if (slice_ieq(name, "members")) {
        append_list(in, m->role == MACHINE_STANDBY ? MACHINE_STANDBY : MACHINE_NODE, true, out);
    } else if (slice_ieq(name, "any")) {
        buf_append_str(out, m->is_ipv6_only ? "::" : "0.0.0.0");
    } else if (slice_ieq(name, "any_url")) {
        buf_append_str(out, m->is_ipv6_only || all_listen_on_ipv6(in) ? "[::]" : "0.0.0.0");
    } else if (slice_ieq(name, "common")) {
        buf_append_slice(out, buf_slice(&in->common));
    } else if (slice_ieq(name, "node_targets")) {
        append_list(in, MACHINE_NODE, false, out);
    } else if (slice_ieq(name, "standby_target") && standby != NULL) {
        buf_put_u8(out, '"');
        machine_append_address(out, standby, INIT_STANDBY_PORT);
        buf_put_u8(out, '"');
    }
}

/* Appends the template, with each {{name}} replaced by its value for the machine. */
static void render(const struct init *in, const struct machine *m, slice_t template, struct buf *out)
{
    const uint8_t *at = template.ptr, *end = at + template.len, *open, *close;
    while ((open = memmem(at, (size_t)(end - at), "{{", 2)) != NULL &&
           (close = memmem(open, (size_t)(end - open), "}}", 2)) != NULL) {
        buf_append(out, at, (size_t)(open - at));
        append_value(in, m, slice_of(open + 2, (size_t)(close - open - 2)), out);
        at = close + 2;
    }
    buf_append(out, at, (size_t)(end - at));
}

bool init_write(const struct init *in, const char *dir, const char *name, slice_t text, mode_t mode)
{
    char path[KEY_PATH_BYTES];
    struct buf old = {0}, wanted = {0};
    key_path(dir, name, "", path);
    buf_append_slice(&wanted, text);
    bool ok = (key_file_read(path, &old) && slice_eq(buf_slice(&old), text)) ||
              key_file_write(in->cli, path, &wanted, mode, true) == CLI_OK;
    buf_fini(&old);
    buf_fini(&wanted);
    return ok;
}

static bool write_template(const struct init *in, const struct machine *m, const char *dir, const char *name,
                           slice_t template, mode_t mode)
{
    struct buf text = {0};
    render(in, m, template, &text);
    bool ok = init_write(in, dir, name, buf_slice(&text), mode);
    buf_fini(&text);
    return ok;
}

static bool remove_file(const struct init *in, const char *path)
{
    return unlink(path) == 0 || errno == ENOENT || keygen_report_error(in->cli, path, strerror(errno)) == CLI_OK;
}

static bool needs_certificate(const struct init *in, const struct folder *f)
{
    return in->cli->opt.rotate || access(f->cert, F_OK) != 0 || access(f->key, F_OK) != 0;
}

static bool generate_certificate(const struct init *in, const struct machine *m, struct tls_pem_pair *pair)
{
    char names[sizeof *m + sizeof KEYGEN_LOOPBACK_NAMES];
    bool has_host = strcmp(m->name, m->host) != 0;
    snprintf(names, sizeof names, "%s " KEYGEN_LOOPBACK_NAMES "%s%s", m->name, has_host ? " " : "",
             has_host ? m->host : "");
    return keygen_issue(in->cli, &in->ca, m->name, names, pair);
}

/* The old certificate is deleted first, so an interruption cannot leave it beside a key that does not match. */
static bool issue_certificate(const struct init *in, const struct machine *m, const struct folder *f)
{
    struct tls_pem_pair pair = {0};
    bool ok = generate_certificate(in, m, &pair) && remove_file(in, f->cert) &&
              key_file_write(in->cli, f->key, &pair.key, 0600, true) == CLI_OK &&
              key_file_write(in->cli, f->cert, &pair.cert, 0644, true) == CLI_OK;
    tls_pem_pair_wipe(&pair);
    return ok;
}

/* Writes the nodes that the machine's commands connect to. A node comes first in its own list. */
static bool write_nodes(const struct init *in, const struct machine *m, const char *dir)
{
    struct buf text = {0};
    if (m->role == MACHINE_NODE) {
        machine_append_line(&text, m);
    }
    for (const struct machine *other = in->machines.v; other < in->machines.v + in->machines.n; other++) {
        if (other->role == MACHINE_NODE && other != m) {
            machine_append_line(&text, other);
        }
    }
    bool ok = init_write(in, dir, MACHINES_FILE, buf_slice(&text), 0644);
    buf_fini(&text);
    return ok;
}

static bool write_folder(const struct init *in, const struct machine *m)
{
    struct folder f;
    char standby_env[KEY_PATH_BYTES];
    locate(in, m, &f);
    key_path(f.dir, "standby.env", "", standby_env);
    bool ok = key_directory_create(in->cli, f.dir) == CLI_OK && key_directory_create(in->cli, f.tls) == CLI_OK &&
              (!needs_certificate(in, &f) || issue_certificate(in, m, &f)) &&
              init_write(in, f.dir, CA_FILE, buf_slice(&in->ca.cert), 0644) &&
              init_write(in, f.dir, GATEWAY_SECRET_FILE, buf_slice(&in->gateway_secret), 0600);
    if (m->role == MACHINE_GATEWAY) {
        ok = ok && write_template(in, m, f.dir, "gateway.conf", TEMPLATE(gateway_conf), 0600);
    } else {
        ok = ok && write_template(in, m, f.dir, "synaxis.conf", TEMPLATE(synaxis_conf), 0600) &&
             init_write(in, f.dir, PASSWORD_FILE, buf_slice(&in->password), 0600) &&
             init_write(in, f.dir, METRICS_PASSWORD_FILE, buf_slice(&in->metrics_password), 0600) &&
             write_nodes(in, m, f.dir) &&
             (replays_archive(in, m) ? write_template(in, m, f.dir, "standby.env", TEMPLATE(standby_env), 0600)
                                     : remove_file(in, standby_env));
    }
    return ok && write_template(in, m, f.dir, "install", TEMPLATE(install_sh), 0700);
}

/* The generated part of the existing prometheus.yml may list the machines of the previous run, or of this one. */
static bool read_own_prometheus_part(const struct init *in, struct buf *own)
{
    struct buf generated = {0};
    struct init previous = *in;
    previous.machines = in->before;
    render(in, in->machines.v, TEMPLATE(prometheus_yml), &generated);
    if (in->before.n > 0) {
        render(&previous, in->before.v, TEMPLATE(prometheus_yml), &generated);
    }
    bool ok = prometheus_file_read_own_part(in, buf_slice(&generated), own);
    buf_fini(&generated);
    return ok;
}

bool init_write_prometheus_file(const struct init *in)
{
    char dir[KEY_PATH_BYTES];
    struct buf text = {0};
    key_path(in->dir, "prometheus", "", dir);
    render(in, in->machines.v, TEMPLATE(prometheus_yml), &text);
    bool ok = key_directory_create(in->cli, dir) == CLI_OK && read_own_prometheus_part(in, &text) &&
              init_write(in, dir, "prometheus.yml", buf_slice(&text), 0644);
    buf_fini(&text);
    return ok;
}

bool init_write_folders(const struct init *in)
{
    char dir[KEY_PATH_BYTES];
    bool ok = true;
    for (size_t i = 0; i < in->machines.n && ok; i++) {
        ok = write_folder(in, &in->machines.v[i]);
    }
    key_path(in->dir, "prometheus", "", dir);
    return ok && init_write(in, in->dir, "push", TEMPLATE(push_sh), 0700) && init_write_prometheus_file(in) &&
           init_write(in, dir, "synaxis.yml", TEMPLATE(synaxis_yml), 0644) &&
           init_write(in, dir, METRICS_PASSWORD_FILE, buf_slice(&in->metrics_password), 0600) &&
           init_write(in, dir, "ca.crt", buf_slice(&in->ca.cert), 0644);
}

bool init_remove_folder(const struct init *in, const struct machine *m)
{
    static const char *const FILES[] = {"install",     "synaxis.conf",      "gateway.conf",
                                        "standby.env", MACHINES_FILE,       PASSWORD_FILE,
                                        CA_FILE,       GATEWAY_SECRET_FILE, METRICS_PASSWORD_FILE};
    struct folder f;
    locate(in, m, &f);
    bool ok = remove_file(in, f.cert) && remove_file(in, f.key);
    for (size_t i = 0; i < sizeof FILES / sizeof *FILES && ok; i++) {
        char path[KEY_PATH_BYTES];
        key_path(f.dir, FILES[i], "", path);
        ok = remove_file(in, path);
    }
    rmdir(f.tls);
    rmdir(f.dir);
    return ok;
}

/* Serves the rendered settings at `arg` to config_load. The files that they name exist only on the machine, so any
 * valid secret stands in for those. */
static bool read_rendered(void *arg, const char *path, struct buf *out, const char **why)
{
    (void)why;
    buf_append_slice(out, strcmp(path, COMMON_FILE) == 0 ? buf_slice(arg) : SLICE_LIT("a-secret-on-the-machine"));
    return true;
}

static bool check_settings(const struct init *in, const struct machine *m)
{
    struct buf text = {0}, why = {0};
    struct config config;
    char *const flags[] = {"--config", COMMON_FILE};
    /* The common settings may override the template's, but not each other. */
    struct init without_common = *in;
    without_common.common = (struct buf){0};
    buf_append_str(&text, "# BEGIN synaxis init\n");
    render(&without_common, m, TEMPLATE(synaxis_conf), &text);
    buf_append_str(&text, "# END synaxis init\n");
    buf_append_slice(&text, buf_slice(&in->common));
    struct config_input input = {.argc = 2, .argv = flags, .read_file = read_rendered, .arg = &text};
    if (config_load(&config, &input, &why) && (config_number(&config, SETTING_RESP_PORT) != INIT_RESP_PORT ||
                                               config_number(&config, SETTING_PEER_PORT) != INIT_PEER_PORT ||
                                               config_number(&config, SETTING_NODE_PORT) != INIT_HTTP_PORT)) {
        buf_append_str(&why, "the other machines expect the default ports");
    }
    bool ok = why.len == 0;
    if (!ok) {
        fprintf(in->cli->err, "synaxis: init: %s would get wrong settings; correct the names or %s/%s:\n%.*s\n",
                m->name, in->dir, COMMON_FILE, (int)why.len, (const char *)why.ptr);
    }
    config_fini(&config);
    buf_fini(&text);
    buf_fini(&why);
    return ok;
}

/* Checks the certificate that the machine keeps, or else that the existing CA can issue it one. */
static bool check_certificate(const struct init *in, const struct machine *m)
{
    struct folder f;
    struct tls_pem_pair pair = {0};
    struct buf why = {0};
    bool ok = false;
    locate(in, m, &f);
    if (!needs_certificate(in, &f)) {
        key_file_read(f.cert, &pair.cert);
        ok = tls_check_cert(&in->ca.cert, &pair.cert, false, &why);
        if (!ok) {
            fprintf(in->cli->err, "synaxis: init: nodes would refuse %s: %.*s\n  Add --renew to replace it.\n", f.cert,
                    (int)why.len, (const char *)why.ptr);
        }
    } else if (in->ca.key.len == 0) {
        fprintf(in->cli->err, "synaxis: init: a certificate for %s needs the CA's key: put it back as %s/%s\n", m->name,
                in->dir, "tls/ca.key");
    } else {
        ok = generate_certificate(in, m, &pair);
    }
    tls_pem_pair_wipe(&pair);
    buf_fini(&why);
    return ok;
}

bool init_check_folders(const struct init *in)
{
    for (const struct machine *m = in->machines.v; m < in->machines.v + in->machines.n; m++) {
        if ((m->role != MACHINE_GATEWAY && !check_settings(in, m)) ||
            (in->ca.cert.len > 0 && !check_certificate(in, m))) {
            return false;
        }
    }
    struct buf own = {0};
    bool ok = read_own_prometheus_part(in, &own);
    buf_fini(&own);
    return ok;
}
