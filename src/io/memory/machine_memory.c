/* Determines how much memory this process may use (machine_memory.h). It does not use libuv for this, because the
 * version in Debian 12 reads only the root cgroup, and so misses the limit of a systemd service. */
#include "io/memory/machine_memory.h"

#include "utils/compare.h"

#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

/* Returns the limit in a cgroup's file, or UINT64_MAX if the file is missing or contains "max". */
static uint64_t limit_in_file(const char *hierarchy, const char *cgroup, const char *name)
{
    char path[PATH_MAX];
    unsigned long long bytes = 0;
    int len = snprintf(path, sizeof path, "%s%s/%s", hierarchy, cgroup, name);
    FILE *f = len < (int)sizeof path ? fopen(path, "re") : NULL;
    if (f == NULL) {
        return UINT64_MAX;
    }
    int fields = fscanf(f, "%llu", &bytes);
    fclose(f);
    return fields == 1 ? bytes : UINT64_MAX;
}

/* Returns the smallest limit of a cgroup and its ancestors, shortening `cgroup` in place. The root is included, because
 * in a container it is the container's own cgroup, and often the only one that is visible. */
static uint64_t limit_of_ancestors(const char *hierarchy, char *cgroup, const char *name)
{
    uint64_t limit = limit_in_file(hierarchy, cgroup, name);
    for (char *slash; (slash = strrchr(cgroup, '/')) != NULL;) {
        *slash = '\0';
        limit = min_u64(limit, limit_in_file(hierarchy, cgroup, name));
    }
    return limit;
}

uint64_t cgroup_memory_bytes(const char *membership, const char *mount)
{
    FILE *f = fopen(membership, "re");
    if (f == NULL) {
        return UINT64_MAX;
    }
    char line[PATH_MAX], version1[PATH_MAX];
    snprintf(version1, sizeof version1, "%s/memory", mount);
    uint64_t limit = UINT64_MAX;
    while (fgets(line, sizeof line, f) != NULL) { /* A line is "number:controllers:path". */
        line[strcspn(line, "\n")] = '\0';
        char *controllers = strchr(line, ':');
        char *cgroup = controllers != NULL ? strchr(++controllers, ':') : NULL;
        if (cgroup == NULL) {
            continue;
        }
        *cgroup++ = '\0';
        if (controllers[0] == '\0') {
            limit = min_u64(limit, limit_of_ancestors(mount, cgroup, "memory.max"));
        } else if (strstr(controllers, "memory") != NULL) {
            limit = min_u64(limit, limit_of_ancestors(version1, cgroup, "memory.limit_in_bytes"));
        }
    }
    fclose(f);
    return limit;
}

static uint64_t process_limit(int resource)
{
    struct rlimit limit;
    return getrlimit(resource, &limit) == 0 && limit.rlim_cur != RLIM_INFINITY ? limit.rlim_cur : UINT64_MAX;
}

uint64_t machine_memory_bytes(void)
{
    long pages = sysconf(_SC_PHYS_PAGES), page_bytes = sysconf(_SC_PAGESIZE);
    uint64_t bytes = pages > 0 && page_bytes > 0 ? (uint64_t)pages * (uint64_t)page_bytes : UINT64_MAX;
    bytes = min_u64(bytes, cgroup_memory_bytes("/proc/self/cgroup", "/sys/fs/cgroup"));
    bytes = min_u64(bytes, min_u64(process_limit(RLIMIT_AS), process_limit(RLIMIT_DATA)));
    return bytes != UINT64_MAX ? bytes : 0;
}
