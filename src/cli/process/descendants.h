/* Signals the descendants of this process, whatever their process group or session. */
#ifndef SYN_CLI_PROCESS_DESCENDANTS_H
#define SYN_CLI_PROCESS_DESCENDANTS_H

#include <sys/types.h>

/* Sends a signal once to each descendant that /proc shows, and to `known`, which is a target in the form of kill(2), or
 * 0. If `only_group` is not 0, it skips the descendants outside that process group. It can miss a process that starts
 * meanwhile. It is safe after fork(). */
void descendants_signal(pid_t known, pid_t only_group, int number);

/* Changes the name and the command line that ps shows for this process. This overwrites the strings of argv. */
void process_set_title(const char *title);

#endif
