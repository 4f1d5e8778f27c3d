/* Restricts the node's process before it accepts clients, to limit the damage that an exploit or a crash can do. */
#ifndef SYN_IO_SECURITY_SANDBOX_H
#define SYN_IO_SECURITY_SANDBOX_H

#include <stdbool.h>
#include <stddef.h>

/* Disables core dumps, both to files and to a crash handler, because the process's memory contains passwords and client
 * data. The hard limit RLIMIT_CORE is not changed. */
void sandbox_disable_core_dumps(void);
/* Sets no_new_privs for the calling thread and the threads that it starts later, so call it while the process has only
 * one thread. Returns false if the system does not support it. */
bool sandbox_no_new_privileges(void);
/* Sets no_new_privs, and installs a seccomp filter on all threads that denies system calls which a server never needs.
 * Returns true if the filter was installed. In either case it writes a sentence for the log to `message`. */
bool sandbox_filter_syscalls(char *message, size_t size);

#endif
