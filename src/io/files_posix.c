/* The store's files on a real directory (docs/internals/disk.md, "Files").
 *
 * Responsible for whole reads and writes (short ones and EINTR go on), and for the lock that keeps two processes apart.
 * Not for deciding what an error means: that is the store's.
 * Everything is relative to one directory handle, so that moving the directory away under a running process does not
 * make it write somewhere else. */
#include "io/files_posix.h"

#include "io/free_space.h"
#include "utils/alloc.h"
#include "utils/assert.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

struct files_posix {
    int dir;
    int lock;
};

/* Gives a file that root has just created to the owner of the directory. Otherwise a restore or a start as root would leave files that the service's own
 * user cannot open. A failure is ignored, because this process can use the file all the same. */
static void inherit_owner(int dir, int fd)
{
    struct stat parent, file;
    if (fstat(dir, &parent) == 0 && parent.st_uid != 0 && fstat(fd, &file) == 0 && file.st_uid == 0 && file.st_size == 0 && file.st_nlink == 1) {
        int ignored = fchown(fd, parent.st_uid, parent.st_gid);
        (void)ignored;
    }
}

#ifdef __SANITIZE_THREAD__
/* The runtime exports these, but GCC installs no header for them. */
void __sanitizer_syscall_pre_impl_close(long fd);
void AnnotateIgnoreWritesBegin(const char *file, int line);
void AnnotateIgnoreWritesEnd(const char *file, int line);

/* ThreadSanitizer sees neither openat() nor the system call by which libuv closes a socket, so it would take a file for
 * the socket that last had its number, and report a race. This clears its record of the number and closes nothing. */
static void forget_earlier_use(int fd)
{
    AnnotateIgnoreWritesBegin(__FILE__, __LINE__);
    __sanitizer_syscall_pre_impl_close(fd);
    AnnotateIgnoreWritesEnd(__FILE__, __LINE__);
}
#endif

static int posix_open(void *ctx, const char *path, bool create)
{
    const struct files_posix *p = ctx;
    int fd;
    do {
        fd = openat(p->dir, path, O_RDWR | O_CLOEXEC | O_NOFOLLOW | (create ? O_CREAT : 0), 0600);
    } while (fd < 0 && errno == EINTR);
#ifdef __SANITIZE_THREAD__
    forget_earlier_use(fd);
#endif
    if (fd >= 0 && create) {
        inherit_owner(p->dir, fd);
    }
    return fd < 0 ? -errno : fd;
}

static void posix_close(void *ctx, int fd)
{
    (void)ctx;
    close(fd);
}

static ssize_t posix_pread(void *ctx, int fd, void *p, size_t n, uint64_t off)
{
    (void)ctx;
    size_t done = 0;
    while (done < n) {
        ssize_t r = pread(fd, (char *)p + done, n - done, (off_t)(off + done));
        if (r < 0 && errno == EINTR) {
            continue;
        }
        if (r < 0) {
            return -errno;
        }
        if (r == 0) {
            break;
        }
        done += (size_t)r;
    }
    return (ssize_t)done;
}

/* Pages that are cached would be looked for at each write. */
static void posix_direct(void *ctx, int fd)
{
    (void)ctx;
    posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
    fcntl(fd, F_SETFL, O_DIRECT);
}

/* True: it was on, and what it refused can be written by the page cache. Devices with sectors of 4 KiB take no smaller pieces. */
static bool no_more_direct(int fd)
{
    int flags = fcntl(fd, F_GETFL);
    return flags >= 0 && (flags & O_DIRECT) != 0 && fcntl(fd, F_SETFL, flags & ~O_DIRECT) == 0;
}

static ssize_t posix_pwrite(void *ctx, int fd, const void *p, size_t n, uint64_t off)
{
    (void)ctx;
    size_t done = 0;
    while (done < n) {
        ssize_t r = pwrite(fd, (const char *)p + done, n - done, (off_t)(off + done));
        if (r < 0 && (errno == EINTR || (errno == EINVAL && no_more_direct(fd)))) {
            continue;
        }
        if (r <= 0) {
            return r < 0 ? -errno : -EIO;
        }
        done += (size_t)r;
    }
    return (ssize_t)n;
}

/* An interrupted fdatasync is repeated; any other failure is final and must not be (W5). */
static int posix_sync(void *ctx, int fd)
{
    (void)ctx;
    int r;
    do {
        r = fdatasync(fd);
    } while (r < 0 && errno == EINTR);
    return r < 0 ? -errno : 0;
}

/* Clean pages go; the kernel does it at once for pages that nobody maps or locks. A file system without a page cache has none to drop. */
static int posix_uncache(void *ctx, int fd)
{
    (void)ctx;
    int err = posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
    return err == EINVAL || err == ENOSYS ? 0 : -err;
}

static int64_t posix_size(void *ctx, int fd)
{
    (void)ctx;
    struct stat st;
    return fstat(fd, &st) < 0 ? -errno : (int64_t)st.st_size;
}

static int posix_truncate(void *ctx, int fd, uint64_t size)
{
    (void)ctx;
    int r;
    do {
        r = ftruncate(fd, (off_t)size);
    } while (r < 0 && errno == EINTR);
    return r < 0 ? -errno : 0;
}

static int posix_allocate(void *ctx, int fd, uint64_t from, uint64_t to)
{
    (void)ctx;
    int r;
    do {
        r = fallocate(fd, FALLOC_FL_ZERO_RANGE, (off_t)from, (off_t)(to - from));
    } while (r < 0 && errno == EINTR);
    bool unsupported = r < 0 && (errno == ENOSYS || errno == EINVAL || errno == EPERM); /* EPERM comes from a seccomp filter. */
    return unsupported ? -EOPNOTSUPP : r < 0 ? -errno : 0;
}

static int posix_rename(void *ctx, const char *from, const char *to)
{
    const struct files_posix *p = ctx;
    return renameat(p->dir, from, p->dir, to) < 0 ? -errno : 0;
}

static int posix_unlink(void *ctx, const char *path)
{
    const struct files_posix *p = ctx;
    return unlinkat(p->dir, path, 0) < 0 ? -errno : 0;
}

static int posix_sync_dir(void *ctx)
{
    const struct files_posix *p = ctx;
    int r;
    do {
        r = fsync(p->dir);
    } while (r < 0 && errno == EINTR);
    return r < 0 ? -errno : 0;
}

static int not_hidden(const struct dirent *d)
{
    return d->d_name[0] != '.';
}

static int by_bytes(const struct dirent **a, const struct dirent **b)
{
    return strcmp((*a)->d_name, (*b)->d_name);
}

static int posix_list(void *ctx, void (*fn)(void *arg, const char *name), void *arg)
{
    const struct files_posix *p = ctx;
    struct dirent **names = NULL;
    int n = scandirat(p->dir, ".", &names, not_hidden, by_bytes);
    if (n < 0) {
        return -errno;
    }
    for (int i = 0; i < n; i++) {
        fn(arg, names[i]->d_name);
        free(names[i]);
    }
    free(names);
    return 0;
}

static uint64_t posix_room(void *ctx)
{
    const struct files_posix *p = ctx;
    return free_space_of(p->dir);
}

static enum store_status refuse(struct files_posix *p, struct buf *error, const char *what, const char *dir, int err)
{
    if (err == EWOULDBLOCK) {
        buf_printf(error, "the data directory %s is in use by another process", dir);
    } else {
        buf_printf(error, "cannot %s %s: %s", what, dir, strerror(err));
    }
    if (p->lock >= 0) {
        close(p->lock);
    }
    if (p->dir >= 0) {
        close(p->dir);
    }
    free(p);
    return err == EWOULDBLOCK ? STORE_LOCKED : STORE_FAILED;
}

static struct files files_of(struct files_posix *p)
{
    return (struct files){p,          posix_open,     posix_close,  posix_pread,  posix_pwrite,   posix_sync,
                          posix_uncache, posix_size, posix_truncate, posix_rename, posix_unlink, posix_sync_dir, posix_list, posix_room, NULL, posix_direct, false, false,
                          posix_allocate};
}

static struct files_posix *files_new(void)
{
    struct files_posix *p = xmalloc(sizeof *p);
    *p = (struct files_posix){-1, -1};
    return p;
}

enum store_status files_posix_open(const char *dir, struct files *out, struct buf *error)
{
    struct files_posix *p = files_new();
    if (mkdir(dir, 0700) < 0 && errno != EEXIST) {
        return refuse(p, error, "create the data directory", dir, errno);
    }
    p->dir = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (p->dir < 0) {
        return refuse(p, error, "open the data directory", dir, errno);
    }
    p->lock = openat(p->dir, "LOCK", O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
    if (p->lock < 0) {
        return refuse(p, error, "write in the data directory", dir, errno);
    }
    inherit_owner(p->dir, p->lock);
    if (flock(p->lock, LOCK_EX | LOCK_NB) < 0) {
        return refuse(p, error, "lock the data directory", dir, errno);
    }
    *out = files_of(p);
    return STORE_OK;
}

/* 0, or why a directory of that name could not be made. */
static int why_not_made(const char *dir)
{
    char parent[1100];
    int n = snprintf(parent, sizeof parent, "%s", dir);
    while (n > 1 && parent[n - 1] == '/') {
        parent[--n] = '\0';
    }
    char *slash = strrchr(parent, '/');
    if (slash != NULL) {
        slash[slash == parent ? 1 : 0] = '\0';
    }
    return access(slash != NULL ? parent : ".", W_OK | X_OK) < 0 ? errno : 0;
}

enum store_status files_posix_open_readonly(const char *dir, struct files *out, struct buf *error)
{
    struct files_posix *p = files_new();
    out->ctx = NULL;
    p->dir = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (p->dir >= 0) {
        *out = files_of(p);
        return STORE_OK;
    }
    struct stat link;
    int open_err = errno;
    bool missing = open_err == ENOENT && lstat(dir, &link) != 0; /* A dangling symbolic link cannot be created. */
    int err = missing ? why_not_made(dir) : open_err;
    if (err != 0) {
        return refuse(p, error, missing ? "create the data directory" : "open the data directory", dir, err);
    }
    free(p);
    return STORE_OK;
}

void files_posix_close(struct files *f)
{
    struct files_posix *p = f->ctx;
    if (p->lock >= 0) {
        close(p->lock); /* closing releases the lock; the file stays, so that nobody can hold a lock on a deleted one */
    }
    close(p->dir);
    free(p);
    f->ctx = NULL;
}
