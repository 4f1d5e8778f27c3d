/* Determines how much memory this process may use, for settings whose defaults depend on that. */
#ifndef SYN_IO_MEMORY_MACHINE_MEMORY_H
#define SYN_IO_MEMORY_MACHINE_MEMORY_H

#include <stdint.h>

/* Returns the smallest of the machine's physical memory, the limits of the process's cgroups, and its limits on address
 * space and data (ulimit -v and -d). Returns 0 if none of them is known. */
uint64_t machine_memory_bytes(void);

/* Returns the smallest memory limit of the cgroups (version 1 or 2) that the file `membership` lists and of their
 * ancestors, or UINT64_MAX if there is none. `membership` has the format of /proc/self/cgroup, and `mount` is the
 * directory where cgroups are mounted. */
uint64_t cgroup_memory_bytes(const char *membership, const char *mount);

#endif
