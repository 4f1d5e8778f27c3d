/* Creates and removes the file of UNIX_SOCKET. Errors are negative errno values, as in libuv. */
#ifndef SYN_IO_NETWORK_UNIX_SOCKET_H
#define SYN_IO_NETWORK_UNIX_SOCKET_H

#include <sys/types.h>

/* Returns 0 if a socket can be created at `path`: its directory is writable, and either nothing has that name, or a
 * stale socket, on which no process listens. Changes nothing. */
int unix_socket_check(const char *path);

/* Returns a non-blocking socket that listens at `path`, or an error. A stale socket is replaced. */
int unix_socket_listen(const char *path, mode_t mode, int backlog);

/* Removes the file after its listener was closed, unless another process has taken over the path. */
void unix_socket_remove(const char *path);

/* Returns the text for an error of these functions. */
const char *unix_socket_explain(int err);

#endif
