/* Finds descendants by the parent IDs in /proc, because not every kernel has /proc/PID/task/TID/children. */
#include "cli/process/descendants.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { PID_LIMIT = 4 * 1024 * 1024, PASSES_MAX = 8 };
enum { STAT_PID = 1, STAT_PARENT = 4, STAT_ARGUMENTS_START = 48, STAT_ARGUMENTS_END = 49 };

/* Returns a numeric field of /proc/`process`/stat, or 0. */
static unsigned long stat_field(const char *process, int field)
{
    char text[1024];
    snprintf(text, sizeof text, "/proc/%s/stat", process);
    int fd = open(text, O_RDONLY);
    ssize_t len = read(fd, text, sizeof text - 1);
    close(fd);
    text[len > 0 ? len : 0] = '\0';
    const char *at = field == STAT_PID ? text : strrchr(text, ')'); /* The second field can contain any character. */
    for (int i = 2; i < field && at != NULL; i++) {
        at = strchr(at + 1, ' ');
    }
    return at != NULL ? strtoul(at, NULL, 10) : 0;
}

struct tree {
    bool contains[PID_LIMIT];
    pid_t descendants[PID_LIMIT]; /* A parent precedes its children. */
    size_t count;
};

/* Adds the processes whose parent is in the tree. Returns true if there were any. */
static bool add_children(struct tree *tree)
{
    _Alignas(struct dirent64) char entries[8192];
    size_t before = tree->count;
    int proc = open("/proc", O_RDONLY | O_DIRECTORY);
    for (ssize_t len; (len = getdents64(proc, entries, sizeof entries - sizeof(struct dirent64))) > 0;) {
        for (ssize_t at = 0; at < len;) {
            const struct dirent64 *entry = (const void *)(entries + at);
            unsigned long pid = strtoul(entry->d_name, NULL, 10) % PID_LIMIT;
            if (pid != 0 && !tree->contains[pid] &&
                tree->contains[stat_field(entry->d_name, STAT_PARENT) % PID_LIMIT]) {
                tree->contains[pid] = true;
                tree->descendants[tree->count++] = (pid_t)pid;
            }
            at += entry->d_reclen;
        }
    }
    close(proc);
    return tree->count > before;
}

/* Signals a process by its ID in a /proc that belongs to an outer PID namespace. */
static void signal_through_proc(pid_t pid, int number)
{
    char path[32];
    snprintf(path, sizeof path, "/proc/%d", pid);
    int fd = open(path, O_RDONLY | O_DIRECTORY);
    syscall(SYS_pidfd_send_signal, fd, number, NULL, 0);
    close(fd);
}

void descendants_signal(pid_t known, pid_t only_group, int number)
{
    if (known != 0 && number == SIGKILL) { /* The search takes long if the machine has many processes. */
        kill(known, SIGKILL);
    }
    pid_t self = (pid_t)(stat_field("self", STAT_PID) % PID_LIMIT);
    struct tree *tree = mmap(NULL, sizeof *tree, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    /* The search comes first, so that the programs that a signal handler starts to clean up are not signalled. */
    if (tree != MAP_FAILED && self != 0) {
        tree->contains[self] = true;
        for (int pass = 0; pass < PASSES_MAX && add_children(tree); pass++) {
        }
    }
    if (known != 0) {
        kill(known, number);
    }
    if (tree == MAP_FAILED) {
        return;
    }
    for (size_t i = 0; i < tree->count; i++) {
        pid_t pid = tree->descendants[i], group = getpgid(pid);
        if (self != getpid()) {
            signal_through_proc(pid, number);
        } else if (number == SIGKILL && group > 1 && group != self && tree->contains[group]) {
            kill(-group, number); /* No process escapes from this by forking. */
        } else if (pid != known && (known == 0 || group != -known) && (only_group == 0 || group == only_group)) {
            kill(pid, number);
        }
    }
    munmap(tree, sizeof *tree);
}

void process_set_title(const char *title)
{
    unsigned long start = stat_field("self", STAT_ARGUMENTS_START), end = stat_field("self", STAT_ARGUMENTS_END);
    prctl(PR_SET_NAME, title);
    if (start == (unsigned long)program_invocation_name && end > start) {
        memset(program_invocation_name, 0, end - start);
        snprintf(program_invocation_name, end - start, "%s", title);
    }
}
