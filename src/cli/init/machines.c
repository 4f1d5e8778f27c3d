/* Parses, checks and prints the list of a cluster's machines (machines.h). */
#include "cli/init/machines.h"

#include "cli/security/keygen.h"
#include "dns/name_lookup.h"
#include "utils/alloc.h"
#include "utils/config.h"

#include <arpa/inet.h>
#include <errno.h>
#include <stdlib.h>
#include <strings.h>

enum { MACHINES_MAX = 4096, LOOKUP_MS = 10000 };

const char *const MACHINE_ROLE_NAMES[MACHINE_ROLES] = {"node", "gateway", "standby"};

/* A machine's folder and certificate are named after it, so it cannot have the name of another file. */
static const char *const RESERVED[] = {MACHINES_FILE, PASSWORD_FILE, GATEWAY_SECRET_FILE,  "prometheus", "push", "tls",
                                       "ca",          "role",        METRICS_PASSWORD_FILE};

void machines_fini(struct machines *list)
{
    free(list->v);
    *list = (struct machines){0};
}

static bool is_ipv6(const char *host)
{
    struct in6_addr address;
    return inet_pton(AF_INET6, host, &address) == 1;
}

/* Names and hosts end up in a shell script, in YAML and in certificates, so only these characters are allowed. */
static bool is_host(const char *host)
{
    static const char ALLOWED[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-";
    return is_ipv6(host) || (host[0] != '\0' && strchr(".-", host[0]) == NULL && host[strspn(host, ALLOWED)] == '\0');
}

static bool parse(slice_t text, struct machine *m)
{
    const uint8_t *at = text.len > 0 ? memchr(text.ptr, '@', text.len) : NULL;
    slice_t host = at != NULL ? slice_of(at + 1, (size_t)(text.ptr + text.len - at - 1)) : text;
    if (host.len > 2 && host.ptr[0] == '[' && host.ptr[host.len - 1] == ']') {
        host = slice_of(host.ptr + 1, host.len - 2);
    }
    if (host.len == 0 || host.len >= sizeof m->host) {
        return false;
    }
    slice_t name = at != NULL ? slice_of(text.ptr, (size_t)(at - text.ptr)) : config_host_name(host);
    if (name.len == 0 || !config_name_ok(name)) {
        return false;
    }
    memcpy(m->name, name.ptr, name.len);
    memcpy(m->host, host.ptr, host.len);
    return is_host(m->host);
}

/* A certificate has its machine's name and host, and a node is recognised by either. Machines that shared one of them
 * could therefore impersonate each other. */
static bool overlap(const struct machine *a, const struct machine *b)
{
    return strcasecmp(a->name, b->name) == 0 || strcasecmp(a->name, b->host) == 0 ||
           strcasecmp(a->host, b->name) == 0 || strcasecmp(a->host, b->host) == 0;
}

bool machines_add(struct machines *list, enum machine_role role, slice_t text, struct buf *why)
{
    struct machine m = {.role = role};
    if (!parse(text, &m)) {
        buf_printf(why, "'%.*s' is not a valid machine: give a host name, or NAME@HOST for an address, without a port",
                   (int)text.len, (const char *)text.ptr);
        return false;
    }
    for (size_t i = 0; i < sizeof RESERVED / sizeof *RESERVED; i++) {
        if (strcasecmp(m.name, RESERVED[i]) == 0) {
            buf_printf(why, "the name %s is reserved: choose another, as in NAME@%s", m.name, m.host);
            return false;
        }
    }
    for (const struct machine *other = list->v; other != NULL && other < list->v + list->n; other++) {
        if (other->role == role && strcmp(other->name, m.name) == 0 && strcmp(other->host, m.host) == 0) {
            return true;
        }
        if (overlap(other, &m)) {
            buf_printf(why, "%s@%s shares a name or host with the %s %s@%s: choose another, or add --remove %s", m.name,
                       m.host, MACHINE_ROLE_NAMES[other->role], other->name, other->host, other->name);
            return false;
        }
    }
    if (list->n == MACHINES_MAX) {
        buf_printf(why, "a cluster's directory has at most %d machines: remove those that are gone", MACHINES_MAX);
        return false;
    }
    list->v = xreallocarray(list->v, list->n + 1, sizeof m);
    list->v[list->n++] = m;
    return true;
}

struct machine *machines_find(const struct machines *list, slice_t name)
{
    for (size_t i = 0; i < list->n; i++) {
        if (slice_eq(slice_str(list->v[i].name), name)) {
            return &list->v[i];
        }
    }
    return NULL;
}

const struct machine *machines_first(const struct machines *list, enum machine_role role)
{
    for (size_t i = 0; i < list->n; i++) {
        if (list->v[i].role == role) {
            return &list->v[i];
        }
    }
    return NULL;
}

static bool add_line(struct machines *list, const char *line, struct buf *why)
{
    size_t len = strcspn(line, " ");
    for (int role = 0; role < MACHINE_ROLES; role++) {
        if (line[len] == ' ' && slice_eq(slice_of(line, len), slice_str(MACHINE_ROLE_NAMES[role]))) {
            return machines_add(list, (enum machine_role)role, slice_str(line + len + 1), why);
        }
    }
    buf_append_str(why, "each line must have node, gateway or standby, a space, and NAME@HOST");
    return false;
}

bool machines_read(struct machines *list, const char *path, struct buf *why)
{
    struct buf text = {0};
    bool ok = key_file_read(path, &text);
    if (!ok) {
        buf_append_str(why, strerror(errno));
    }
    buf_put_u8(&text, 0);
    char *rest = NULL;
    for (char *line = strtok_r((char *)text.ptr, "\n", &rest); ok && line != NULL; line = strtok_r(NULL, "\n", &rest)) {
        ok = add_line(list, line, why);
    }
    buf_fini(&text);
    if (ok && machines_first(list, MACHINE_NODE) == NULL) {
        buf_append_str(why, "it lists no node");
        return false;
    }
    return ok;
}

/* Loopback addresses count only if there are no others, because Debian maps a machine's own name to 127.0.1.1. */
static bool has_only_ipv6(const struct addrinfo *a)
{
    bool has_ipv4[2] = {false}, has_ipv6[2] = {false}; /* The index says whether the address is loopback. */
    for (; a != NULL; a = a->ai_next) {
        const void *address = a->ai_addr;
        if (a->ai_family == AF_INET6) {
            has_ipv6[IN6_IS_ADDR_LOOPBACK(&((const struct sockaddr_in6 *)address)->sin6_addr) != 0] = true;
        } else {
            has_ipv4[ntohl(((const struct sockaddr_in *)address)->sin_addr.s_addr) >> 24 == IN_LOOPBACKNET] = true;
        }
    }
    bool is_loopback = !has_ipv4[false] && !has_ipv6[false];
    return has_ipv6[is_loopback] && !has_ipv4[is_loopback];
}

void machines_resolve(struct machines *list)
{
    for (struct machine *m = list->v; m < list->v + list->n; m++) {
        struct name_lookup *lookup = m->role != MACHINE_GATEWAY ? name_lookup_start(m->host, 0) : NULL;
        const struct addrinfo *a =
            lookup != NULL && name_lookup_wait(lookup, LOOKUP_MS) ? name_lookup_addresses(lookup) : NULL;
        m->is_ipv6_only = is_ipv6(m->host) || has_only_ipv6(a);
        name_lookup_release(lookup);
    }
}

void machine_append_line(struct buf *out, const struct machine *m)
{
    buf_printf(out, "%s %s@%s\n", MACHINE_ROLE_NAMES[m->role], m->name, m->host);
}

void machine_append_address(struct buf *out, const struct machine *m, int port)
{
    buf_printf(out, is_ipv6(m->host) ? "[%s]:%d" : "%s:%d", m->host, port);
}
