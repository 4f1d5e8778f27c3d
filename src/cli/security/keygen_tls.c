/* Implements `synaxis keygen --tls`, which generates a certificate authority (CA), a certificate for each node, and one
 * for clients (docs/tls.md). The CA's key also signs later certificates, so the output directory must not be kept on a
 * node.
 *
 * The operands are members in the syntax of CLUSTER_NODES. A node that is listed several times gets all its hosts in
 * one certificate. */
#include "cli/security/keygen.h"

#include "tls/cert_generate.h"
#include "utils/config.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

enum { NODES_MAX = 64, NAMES_BYTES = 8192 };

#define CLIENT "client"

struct node_names {
    char node[64];
    char names[NAMES_BYTES]; /* hosts and addresses, separated by spaces */
};

struct node_list {
    struct node_names nodes[NODES_MAX];
    size_t n;
};

/* Returns the host of "host:port" or "[address]:port". An IPv6 address without brackets has no port, and is returned
 * whole. */
static slice_t host_of(slice_t s)
{
    const uint8_t *colon = s.len > 0 ? memchr(s.ptr, ':', s.len) : NULL,
                  *last = s.len > 0 ? memrchr(s.ptr, ':', s.len) : NULL;
    const uint8_t *close = s.len > 0 && s.ptr[0] == '[' ? memchr(s.ptr, ']', s.len) : NULL;
    if (close != NULL) {
        return slice_of(s.ptr + 1, (size_t)(close - s.ptr - 1));
    }
    return colon != NULL && colon == last ? slice_of(s.ptr, (size_t)(colon - s.ptr)) : s;
}

static struct node_names *find_or_add_node(struct node_list *w, slice_t node)
{
    for (size_t i = 0; i < w->n; i++) {
        if (slice_eq(slice_str(w->nodes[i].node), node)) {
            return &w->nodes[i];
        }
    }
    if (w->n == NODES_MAX) {
        return NULL;
    }
    struct node_names *n = &w->nodes[w->n++];
    snprintf(n->node, sizeof n->node, "%.*s", (int)node.len, (const char *)node.ptr);
    snprintf(n->names, sizeof n->names, "%.*s %s", (int)strlen(n->node), (const char *)node.ptr, KEYGEN_LOOPBACK_NAMES);
    return n;
}

/* Parses one member, in the form NODE, NODE@HOST, NODE@HOST:PORT or HOST:PORT, and adds it to `w`. In the last form the
 * node's name is derived from the host. */
static bool parse_member(const struct cli *c, struct node_list *w, slice_t text)
{
    const uint8_t *at = text.len > 0 ? memchr(text.ptr, '@', text.len) : NULL;
    slice_t host = at != NULL             ? host_of(slice_of(at + 1, (size_t)(text.ptr + text.len - at - 1)))
                   : config_name_ok(text) ? SLICE_NONE
                                          : host_of(text);
    slice_t node = at != NULL     ? slice_of(text.ptr, (size_t)(at - text.ptr))
                   : host.len > 0 ? config_host_name(host)
                                  : text;
    struct node_names *n = config_name_ok(node) ? find_or_add_node(w, node) : NULL;
    if (n == NULL || slice_eq(node, SLICE_LIT("ca"))) {
        fprintf(c->err,
                "synaxis: keygen: '%.*s' is not a valid node: give NAME or NAME@HOST for at most %d nodes, or the "
                "value of CLUSTER_NODES\n",
                (int)text.len, (const char *)text.ptr, NODES_MAX);
        return false;
    }
    size_t len = strlen(n->names);
    /* The host is not validated here, because tls_generate_cert checks its characters. */
    if (host.len > 0 && !slice_eq(host, node)) {
        int more = snprintf(n->names + len, sizeof n->names - len, " %.*s", (int)host.len, (const char *)host.ptr);
        if (more >= (int)(sizeof n->names - len)) {
            fprintf(c->err,
                    "synaxis: keygen: the host names of node '%.*s' exceed %zu bytes: give fewer or shorter ones\n",
                    (int)node.len, (const char *)node.ptr, sizeof n->names - 1);
            return false;
        }
    }
    return true;
}

static bool parse_operands(const struct cli *c, struct node_list *w)
{
    for (int i = 0; i < c->argc; i++) {
        for (const char *p = c->argv[i];; p++) {
            size_t len = strcspn(p, ",");
            if (!parse_member(c, w, slice_of(p, len))) {
                return false;
            }
            p += len;
            if (*p == '\0') {
                break;
            }
        }
    }
    return true;
}

static bool read_whole(const struct cli *c, const char *path, struct buf *out)
{
    return key_file_read(path, out) || keygen_report_error(c, path, strerror(errno)) == CLI_OK;
}

static int write_pem_pair(const struct cli *c, const char *name, const struct tls_pem_pair *m, bool replace)
{
    char cert[KEY_PATH_BYTES], key[KEY_PATH_BYTES];
    key_path(c->opt.out, name, ".crt", cert);
    key_path(c->opt.out, name, ".key", key);
    int code = key_file_write(c, key, &m->key, 0600, replace);
    return code != CLI_OK ? code : key_file_write(c, cert, &m->cert, 0644, replace);
}

/* Loads the CA from the output directory, or generates and writes one if there is none. *is_new says which happened.
 * Returns an exit code. */
static int load_or_create_ca(const struct cli *c, struct tls_pem_pair *out, bool *is_new)
{
    char cert[KEY_PATH_BYTES], key[KEY_PATH_BYTES];
    key_path(c->opt.out, "ca", ".crt", cert);
    key_path(c->opt.out, "ca", ".key", key);
    *is_new = access(cert, F_OK) != 0 && access(key, F_OK) != 0;
    if (!*is_new) {
        return read_whole(c, cert, &out->cert) && read_whole(c, key, &out->key) ? CLI_OK : CLI_FAILED;
    }
    tls_generate_ca(KEYGEN_CA_DAYS, out);
    return write_pem_pair(c, "ca", out, false);
}

bool keygen_issue(const struct cli *c, const struct tls_pem_pair *ca, const char *name, const char *names,
                  struct tls_pem_pair *out)
{
    struct buf why = {0};
    bool is_made = tls_generate_cert(ca, name, names, (uint32_t)c->opt.days, out, &why);
    bool ok = is_made && tls_check_cert(&ca->cert, &out->cert, true, &why);
    if (!ok) {
        fprintf(c->err, "synaxis: %s: %s%.*s\n", name, is_made ? "nodes would refuse a certificate from this CA: " : "",
                (int)why.len, (const char *)why.ptr);
    }
    if (!ok && is_made) {
        fprintf(c->err, "  docs/tls.md explains how to replace the CA.\n");
    }
    buf_fini(&why);
    return ok;
}

static int generate_cert(const struct cli *c, const struct tls_pem_pair *ca, const char *name, const char *names,
                         bool replace)
{
    struct tls_pem_pair m = {0};
    int code = keygen_issue(c, ca, name, names, &m) ? write_pem_pair(c, name, &m, replace) : CLI_FAILED;
    if (code == CLI_OK) {
        const char *form =
            c->opt.json ? "{\"name\":\"%s\",\"certificate\":\"%s/%s.crt\",\"key\":\"%s/%s.key\",\"names\":\"%s\"}\n"
                        : "%s: %s/%s.crt and %s/%s.key, for %s\n";
        fprintf(c->out, form, name, c->opt.out, name, c->opt.out, name, names != NULL ? names : "client programs");
    }
    tls_pem_pair_wipe(&m);
    return code;
}

/* Returns false if `name` already has a certificate and --rotate was not given, because that certificate may be in
 * use. */
static bool may_generate(const struct cli *c, const char *name)
{
    char cert[KEY_PATH_BYTES];
    key_path(c->opt.out, name, ".crt", cert);
    if (!c->opt.rotate && access(cert, F_OK) == 0) {
        keygen_report_error(c, cert, "already exists, so nothing was written; use --rotate to replace it");
        return false;
    }
    return true;
}

static void print_next_steps(const struct cli *c, const struct node_list *w)
{
    const char *out = c->opt.out, *node = w->nodes[0].node;
    if (c->opt.rotate) {
        fprintf(c->err, "Copy the new .crt and .key over the old ones; a running node reloads them automatically.\n");
        return;
    }
    fprintf(c->err,
            "Give each node ca.crt and its own two files: scp %s/ca.crt %s/%s.crt %s/%s.key HOST:tls/\n"
            "Then start it with TLS_CERT=tls/%s.crt TLS_KEY=tls/%s.key TLS_CA=tls/ca.crt. Clients need ca.crt. "
            "%s/ca.key signs certificates: do not keep it on any node.\n",
            out, out, node, out, node, node, node, out);
}

int keygen_tls(struct cli *c)
{
    struct node_list w = {0};
    struct tls_pem_pair ca = {0};
    bool needs_client_cert;
    c->opt.out = c->opt.out != NULL ? c->opt.out : "tls";
    if (!parse_operands(c, &w)) {
        return CLI_FAILED;
    }
    for (size_t i = 0; i < w.n; i++) {
        if (!may_generate(c, w.nodes[i].node)) {
            return CLI_FAILED;
        }
    }
    int code = key_directory_create(c, c->opt.out);
    code = code != CLI_OK ? code : load_or_create_ca(c, &ca, &needs_client_cert);
    for (size_t i = 0; i < w.n && code == CLI_OK; i++) {
        bool client = strcmp(w.nodes[i].node, CLIENT) == 0;
        code = generate_cert(c, &ca, w.nodes[i].node, client ? NULL : w.nodes[i].names, c->opt.rotate);
        needs_client_cert = needs_client_cert && !client;
    }
    code = code == CLI_OK && needs_client_cert ? generate_cert(c, &ca, CLIENT, NULL, false) : code;
    if (code == CLI_OK && !c->opt.json && !c->opt.quiet) {
        print_next_steps(c, &w);
    }
    tls_pem_pair_wipe(&ca);
    return code;
}
