/* Reports the free space of a file system. */
#ifndef SYN_IO_FREE_SPACE_H
#define SYN_IO_FREE_SPACE_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/statvfs.h>

/* Returns the bytes that this process may still write to the file system of `fd`, or UINT64_MAX if that is unknown.
 * Some file systems, such as ramfs and many that use FUSE, report a size of 0, which does not mean that they are
 * full. */
static inline uint64_t free_space_of(int fd)
{
    struct statvfs v;
    bool known = fstatvfs(fd, &v) == 0 && v.f_blocks != 0 && v.f_frsize != 0;
    return known ? (uint64_t)v.f_bavail * v.f_frsize : UINT64_MAX;
}

#endif
