/* Implements unix_socket.h. */
#include "io/network/unix_socket.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

static struct sockaddr_un address_of(const char *path)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    snprintf(address.sun_path, sizeof address.sun_path, "%s", path);
    return address;
}

/* Returns 0 if no process listens on an existing socket. */
static int check_stale(const char *path)
{
    struct sockaddr_un address = address_of(path);
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return -errno;
    }
    int err = connect(fd, (struct sockaddr *)&address, sizeof address) == 0 || errno == EAGAIN ? EADDRINUSE : errno;
    close(fd);
    return err == ECONNREFUSED ? 0 : -err;
}

int unix_socket_check(const char *path)
{
    struct sockaddr_un copy = address_of(path);
    struct stat file;
    if (faccessat(AT_FDCWD, dirname(copy.sun_path), W_OK | X_OK, AT_EACCESS) != 0) {
        return -errno;
    }
    if (lstat(path, &file) != 0) {
        return errno == ENOENT ? 0 : -errno;
    }
    return S_ISSOCK(file.st_mode) ? check_stale(path) : -ENOTSOCK;
}

int unix_socket_listen(const char *path, mode_t mode, int backlog)
{
    int err = unix_socket_check(path);
    if (err != 0) {
        return err;
    }
    unlink(path);
    struct sockaddr_un address = address_of(path);
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return -errno;
    }
    /* Nobody can connect before listen(), so no client gets in before the mode is set. */
    if (bind(fd, (struct sockaddr *)&address, sizeof address) != 0 || chmod(path, mode) != 0 ||
        listen(fd, backlog) != 0) {
        err = -errno;
        close(fd);
        return err;
    }
    return fd;
}

void unix_socket_remove(const char *path)
{
    if (unix_socket_check(path) == 0) {
        unlink(path);
    }
}

const char *unix_socket_explain(int err)
{
    switch (-err) {
    case EADDRINUSE:
        return "another process listens on it: give each node its own path";
    case ENOTSOCK:
        return "a file that is not a socket has this name: remove it, or choose another path";
    case ENOENT:
        return "its directory does not exist";
    case EROFS:
        return "its directory is read-only: under systemd, use /run/synaxis";
    default:
        return strerror(-err);
    }
}
