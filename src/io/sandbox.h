/* What a node's process gives up for good before its first client comes (sandbox.c). */
#ifndef SYN_IO_SANDBOX_H
#define SYN_IO_SANDBOX_H

#include <stdbool.h>
#include <stddef.h>

/* Memory has passwords and what clients store: none of it is written to a core file, nor given to a program that takes
 * them. The hard limit stays. */
void sandbox_disable_core_dumps(void);
/* No new privileges for this thread and those that it starts: to be called while it is the only one. False: the system
 * has nothing of the kind. */
bool sandbox_no_new_privileges(void);
/* No new privileges, and no more of the system calls that a server never needs; for all threads. Writes what came of it
 * as one sentence, true also where the system offers nothing of it. */
bool sandbox_filter_syscalls(char *said, size_t size);

#endif
