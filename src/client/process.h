/* Tells a process from its ancestors, however it was forked, and keeps the table of its sockets. Any thread may call
 * these functions. See docs/internals/libraries.md, "Connections". */
#ifndef SYN_CLIENT_PROCESS_H
#define SYN_CLIENT_PROCESS_H

#include <stdint.h>

/* Returns a number that is not 0, and that no ancestor of this process has had. An object records it, and may be used
 * only while it is the same. The first call in a child closes its copies of the parent's sockets. */
uint64_t process_identity(void);

/* Lock and unlock a mutex for the tables that all clients share. A child never inherits it in the locked state. */
void process_lock(void);
void process_unlock(void);

/* Returns a non-blocking TCP socket that a child does not keep, or -1 with errno set. */
int process_open_socket(int family);

/* Closes a socket that this process has opened, and ends its connection even if a child still has a copy. */
void process_close_socket(int fd);

#endif
