/* Implements the probes of --check-config (start_probe.h), in the order in which a start would fail. */
#include "io/startup/start_probe.h"

#include "io/exit_codes.h"
#include "io/network/unix_socket.h"
#include "io/redis_store/redis_link.h"
#include "io/security/acl_file.h"
#include "io/startup/store_backend.h"
#include "utils/config.h"

#include <errno.h>
#include <fcntl.h>
#include <netdb.h>
#include <stdio.h>
#include <sys/file.h>
#include <unistd.h>

/* Checks that an existing data directory and its files can be written. Sets *in_use if a node has it open. */
static int probe_directory(const char *path, bool *in_use, struct buf *error)
{
    int dir = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (dir < 0) {
        return 0; /* The caller has checked that the directory can be created. */
    }
    int lock = openat(dir, "LOCK", O_RDWR | O_CLOEXEC | O_NOFOLLOW);
    int err = lock < 0 && errno != ENOENT ? errno : faccessat(dir, ".", W_OK | X_OK, AT_EACCESS) != 0 ? errno : 0;
    if (lock >= 0) {
        *in_use = flock(lock, LOCK_SH | LOCK_NB) != 0;
        close(lock);
    }
    close(dir);
    if (err != 0) {
        buf_printf(error, "cannot write in the data directory %s: %s", path, strerror(err));
    }
    return err != 0 ? EXIT_IO : 0;
}

/* Checks that Redis is reachable and accepts the login. Opening the store would take it away from a running node. */
static int probe_redis(const struct config *c, struct buf *error)
{
    struct redis_url url;
    struct redis_link link;
    struct redis_reply reply;
    if (!redis_url_parse(config_text(c, SETTING_REDIS_URL), &url, error)) {
        return EXIT_USAGE;
    }
    redis_link_open(&url, "check", &link);
    slice_t argv[] = {SLICE_LIT("SCRIPT"), SLICE_LIT("LOAD"), SLICE_LIT("return 0")};
    bool replied = link.call(link.ctx, 0, argv, 3, &reply), ok = replied && reply.kind != REDIS_ERROR;
    if (!ok) {
        slice_t why = replied ? reply.text : slice_str(link.why(link.ctx, 0));
        buf_printf(error, "the Redis of REDIS_URL at %s cannot be used: %.*s", url.host, (int)why.len,
                   (const char *)why.ptr);
    }
    redis_link_close(&link);
    explicit_bzero(&url, sizeof url);
    return ok ? 0 : EXIT_IO;
}

static int probe_acl_file(struct config *c, struct buf *error)
{
    const char *path = config_text(c, SETTING_ACL_FILE);
    if (path[0] == '\0') {
        return 0;
    }
    struct node_acl_file file;
    bool ok = acl_file_open(&file, path, config_text(c, SETTING_REQUIREPASS)[0] != '\0', error);
    acl_file_close(&file);
    return ok ? 0 : EXIT_USAGE;
}

/* Returns 0 if the port can be bound, or else an errno. */
static int try_port(const char *host, unsigned port)
{
    char service[12];
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_NUMERICHOST | AI_NUMERICSERV}, *address;
    snprintf(service, sizeof service, "%u", port);
    if (getaddrinfo(host, service, &hints, &address) != 0) {
        return EADDRNOTAVAIL;
    }
    int fd = socket(address->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0), on = 1;
    bool bound = fd >= 0 && setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) == 0 &&
                 bind(fd, address->ai_addr, address->ai_addrlen) == 0;
    int err = bound ? 0 : errno;
    if (fd >= 0) {
        close(fd);
    }
    freeaddrinfo(address);
    return err;
}

static int probe_ports(struct config *c, const char *host, bool node_runs, struct buf *error)
{
    for (int s = 0; s < SETTING_COUNT; s++) {
        bool listens = setting_table[s].type == SETTING_TYPE_PORT && s != SETTING_ANNOUNCE_PORT &&
                       s != SETTING_ANNOUNCE_SENTINEL_PORT;
        unsigned port = listens ? (unsigned)config_number(c, (enum setting)s) : 0;
        int err = port != 0 ? try_port(host, port) : 0;
        if (err == EADDRINUSE && !node_runs) {
            buf_printf(&c->warnings, "%s:%u (%s) is in use: the node can start only once that port is free\n", host,
                       port, setting_table[s].name);
        } else if (err != 0 && err != EADDRINUSE) {
            buf_printf(error, "cannot listen on %s:%u (%s): %s", host, port, setting_table[s].name, strerror(err));
            return EXIT_UNAVAILABLE;
        }
    }
    return 0;
}

static int probe_unix_socket(struct config *c, bool node_runs, struct buf *error)
{
    const char *path = config_text(c, SETTING_UNIX_SOCKET);
    int err = path[0] != '\0' ? -unix_socket_check(path) : 0;
    if (err == 0 || (err == EADDRINUSE && node_runs)) {
        return 0;
    }
    /* A missing directory may be DATA_DIR, or one that systemd creates when it starts the node. */
    bool may_change = err == EADDRINUSE || err == ENOENT;
    buf_printf(may_change ? &c->warnings : error, "cannot listen on %s (UNIX_SOCKET): %s\n", path,
               unix_socket_explain(-err));
    return may_change ? 0 : EXIT_UNAVAILABLE;
}

int start_probe(struct config *c, const char *host, struct buf *error)
{
    bool node_runs = false;
    int code = store_backend_is_directory(c) ? probe_directory(config_text(c, SETTING_DATA_DIR), &node_runs, error)
                                             : probe_redis(c, error);
    code = code != 0 ? code : probe_acl_file(c, error);
    code = code != 0 ? code : probe_unix_socket(c, node_runs, error);
    return code != 0 ? code : probe_ports(c, host, node_runs, error);
}
