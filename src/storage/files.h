/* The file operations that the store needs, as a table: io/files_posix.c does them on a real directory, storage/embedded/files_mem.c
 * in memory with the crash model of docs/internals/disk.md (unsynced sectors are kept, dropped, torn or garbled; renames wait for the
 * directory's sync). All calls block; they run on the log thread, never on the loop.
 * Results are 0 or a count, or a negative errno. Paths are relative to the data directory, without slashes at the ends. */
#ifndef SYN_STORAGE_FILES_H
#define SYN_STORAGE_FILES_H

#include <stdbool.h>
#include <stdint.h>
#include <string.h>
#include <sys/types.h>

enum { FILES_ALIGN = 4096 }; /* The size of a page. */

struct files {
    void *ctx;
    int (*open)(void *ctx, const char *path, bool create);             /* >= 0: a handle */
    void (*close)(void *ctx, int fd);
    ssize_t (*pread)(void *ctx, int fd, void *p, size_t n, uint64_t off);       /* may be short only at end of file */
    ssize_t (*pwrite)(void *ctx, int fd, const void *p, size_t n, uint64_t off); /* whole n, or an error */
    int (*sync)(void *ctx, int fd);                                    /* fdatasync */
    int (*uncache)(void *ctx, int fd);                                 /* after sync: reads come from the device from now on */
    int64_t (*size)(void *ctx, int fd);
    int (*truncate)(void *ctx, int fd, uint64_t size);
    int (*rename)(void *ctx, const char *from, const char *to);
    int (*unlink)(void *ctx, const char *path);
    int (*sync_dir)(void *ctx);
    /* Calls fn for each name in the directory, in ascending order. */
    int (*list)(void *ctx, void (*fn)(void *arg, const char *name), void *arg);
    uint64_t (*room)(void *ctx);                                       /* bytes that can still be written; UINT64_MAX: not known */
    const char *(*why)(void *ctx, int err);                            /* NULL: strerror says it well */
    /* From now on whole sectors from memory at a multiple of 512 go to the device without the page cache; the rest, and where a file system cannot, as before. NULL: no
     * such thing. */
    void (*direct)(void *ctx, int fd);
    bool shared;                                                       /* others can reach them, too: sync_dir tells whether they are still ours and whole */
    bool zeroed;                                                       /* what truncate adds reads as zeros, takes no room, and may be written like the rest */
    /* Makes the bytes [from, to) read as zeros and reserves their space, without writing them. The file grows if necessary, and needs a sync. The first write
     * to each part then changes the file's metadata too. Returns -EOPNOTSUPP if the file system cannot do this. May be NULL. */
    int (*allocate)(void *ctx, int fd, uint64_t from, uint64_t to);
};

/* -ESTALE from any of them: another process has the files since. */
static inline const char *files_why(const struct files *f, int err) { return f->why != NULL ? f->why(f->ctx, err) : strerror(-err); }

#endif
