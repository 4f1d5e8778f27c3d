/* The list of a cluster's machines, which `synaxis init` keeps in the file `machines` of the cluster's directory. Each
 * line has a role and NAME@HOST. The other commands read it to find the nodes (connection/cluster_dir.c). */
#ifndef SYN_CLI_INIT_MACHINES_H
#define SYN_CLI_INIT_MACHINES_H

#include "utils/buf.h"

/* The files of a cluster's directory that /etc/synaxis also has on a node. */
#define MACHINES_FILE "machines"
#define PASSWORD_FILE "password"
#define GATEWAY_SECRET_FILE "gateway-secret"
#define METRICS_PASSWORD_FILE "metrics-password"
#define CA_FILE "tls/ca.crt"

/* The ports of a cluster that `synaxis init` has set up. */
enum { INIT_RESP_PORT = 7379, INIT_PEER_PORT = 7380, INIT_HTTP_PORT = 8000, INIT_STANDBY_PORT = 8001 };

/* The standbys are the members of the cluster that a promotion creates. The first of them replays the archive. */
enum machine_role { MACHINE_NODE, MACHINE_GATEWAY, MACHINE_STANDBY, MACHINE_ROLES };
extern const char *const MACHINE_ROLE_NAMES[MACHINE_ROLES];

struct machine {
    enum machine_role role;
    char name[64];
    char host[256];    /* An IPv6 address has no brackets. */
    bool is_ipv6_only; /* machines_resolve sets this. */
};

/* A list of machines, which starts zeroed and is released with machines_fini. */
struct machines {
    struct machine *v;
    size_t n;
};

/* Frees the list, and leaves it empty. */
void machines_fini(struct machines *list);
/* Adds the machine that `text` names as NAME@HOST or HOST, unless it is listed with that role and host already. Returns
 * false and appends the reason to `why` if the text is invalid, or if another machine has that name or host. */
bool machines_add(struct machines *list, enum machine_role role, slice_t text, struct buf *why);
/* Returns the machine of that name, or NULL. */
struct machine *machines_find(const struct machines *list, slice_t name);
/* Returns the first machine with that role, or NULL. */
const struct machine *machines_first(const struct machines *list, enum machine_role role);
/* Adds the machines of the file at `path`. Returns false and appends the reason to `why` if the file is unreadable or
 * invalid, or lists no node. */
bool machines_read(struct machines *list, const char *path, struct buf *why);
/* Looks up the hosts of nodes and standbys, and notes which have only IPv6 addresses. A name that does not resolve here
 * counts as IPv4, and the install script checks that on the machine. */
void machines_resolve(struct machines *list);
/* Appends the machine's line of that file. */
void machine_append_line(struct buf *out, const struct machine *m);
/* Appends HOST:PORT, with brackets around an IPv6 address. */
void machine_append_address(struct buf *out, const struct machine *m, int port);

#endif
