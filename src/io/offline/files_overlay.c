/* Implements the copy-on-write view of a data directory (files_overlay.h). A file is read from the directory until its
 * first write, which replaces it with a private copy. Nothing is synced, because no write has to outlive the
 * process. */
#include "io/offline/files_overlay.h"

#include "io/free_space.h"
#include "utils/array.h"
#include "utils/buf.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

enum { NAME_BYTES = 256, COPY_BYTES = 1024 * 1024 };

/* The contents of a file, like an inode. A file handle is an index into overlay.bodies. */
struct body {
    char path[NAME_BYTES]; /* name of the original in the directory; unused for a copy */
    int fd;                /* -1 if not open */
    /* True if `fd` is a private, writable file. */
    bool copy;
    bool is_unlinked;
    /* The number of open handles. */
    uint32_t opened;
};

struct name {
    char text[NAME_BYTES];
    uint32_t body;
};

struct overlay {
    int dir, lock, scratch;
    struct body *bodies;
    uint32_t n_bodies, cap_bodies;
    struct name *names; /* sorted by text */
    uint32_t n_names, cap_names;
    uint64_t floor_bytes; /* If not 0, writes leave this much free space in `scratch`. */
    uint64_t scratches;   /* number of scratch files created, for unique names */
};

/* Returns the index of `name` in o->names, or the index at which it would be inserted. */
static uint32_t find_name(const struct overlay *o, const char *name)
{
    uint32_t i = 0;
    while (i < o->n_names && strcmp(o->names[i].text, name) < 0) {
        i++;
    }
    return i;
}

static bool name_exists(const struct overlay *o, uint32_t i, const char *name)
{
    return i < o->n_names && strcmp(o->names[i].text, name) == 0;
}

static uint32_t add_body(struct overlay *o, const char *path, int fd, bool copy)
{
    array_reserve(o->bodies, o->cap_bodies, o->n_bodies + 1);
    struct body *b = &o->bodies[o->n_bodies];
    *b = (struct body){.fd = fd, .copy = copy};
    snprintf(b->path, sizeof b->path, "%s", path);
    return o->n_bodies++;
}

static void add_name(struct overlay *o, const char *text, uint32_t body)
{
    uint32_t i = find_name(o, text);
    if (!name_exists(o, i, text)) {
        (void)array_insert(o->names, o->n_names, o->cap_names, i);
        snprintf(o->names[i].text, NAME_BYTES, "%s", text);
    }
    o->names[i].body = body;
}

/* Creates an unlinked temporary file. Returns its descriptor, or a negative errno. */
static int scratch_file(struct overlay *o)
{
    int fd = o->scratch >= 0 ? openat(o->scratch, ".", O_RDWR | O_TMPFILE | O_CLOEXEC, 0600) : -1;
    if (fd >= 0) { /* Not every file system has O_TMPFILE. */
        return fd;
    }
    char name[64];
    snprintf(name, sizeof name, ".synaxis-%ld-%llu", (long)getpid(), (unsigned long long)o->scratches++);
    fd = o->scratch < 0 ? memfd_create(name, MFD_CLOEXEC)
                        : openat(o->scratch, name, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (fd >= 0 && o->scratch >= 0) {
        unlinkat(o->scratch, name, 0);
    }
    return fd < 0 ? -errno : fd;
}

static int body_open(const struct overlay *o, struct body *b)
{
    if (b->fd < 0) {
        b->fd = openat(o->dir, b->path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
    }
    return b->fd < 0 ? -errno : 0;
}

static int copy_all(int from, int to)
{
    uint8_t *p = xmalloc(COPY_BYTES);
    off_t at = 0;
    ssize_t n = 0, done = 0;
    do {
        n = pread(from, p, COPY_BYTES, at);
        for (done = 0; n > done;) {
            ssize_t w = pwrite(to, p + done, (size_t)(n - done), at + done);
            if (w <= 0) {
                free(p);
                return w < 0 ? -errno : -EIO;
            }
            done += w;
        }
        at += n > 0 ? n : 0;
    } while (n > 0);
    int err = n < 0 ? -errno : 0;
    free(p);
    return err;
}

/* Replaces the file with a private copy, unless it already is one. Returns 0 or a negative errno. */
static int copy_on_write(struct overlay *o, struct body *b)
{
    int err = b->copy ? 0 : body_open(o, b), fd = !b->copy && err == 0 ? scratch_file(o) : err;
    if (b->copy || fd < 0) {
        return fd < 0 ? fd : 0;
    }
    err = copy_all(b->fd, fd);
    close(err == 0 ? b->fd : fd);
    if (err == 0) {
        b->fd = fd;
        b->copy = true;
    }
    return err;
}

static int overlay_open(void *ctx, const char *path, bool create)
{
    struct overlay *o = ctx;
    uint32_t i = find_name(o, path);
    if (!name_exists(o, i, path)) {
        int fd = create ? scratch_file(o) : -ENOENT;
        if (fd < 0) {
            return fd;
        }
        add_name(o, path, add_body(o, path, fd, true));
    }
    uint32_t at = o->names[i].body;
    int err = body_open(o, &o->bodies[at]);
    o->bodies[at].opened += err == 0;
    return err < 0 ? err : (int)at;
}

static void overlay_close(void *ctx, int at)
{
    struct body *b = &((struct overlay *)ctx)->bodies[at];
    /* A file of the real directory is closed with its last handle, because there may be more of them than a process can
     * keep open. A private copy has no name, so it stays open until it is unlinked. */
    if (--b->opened == 0 && (!b->copy || b->is_unlinked)) {
        close(b->fd);
        b->fd = -1;
    }
}

static ssize_t overlay_pread(void *ctx, int at, void *p, size_t n, uint64_t off)
{
    const struct body *b = &((struct overlay *)ctx)->bodies[at];
    size_t done = 0;
    ssize_t r = 1;
    while (done < n && r > 0) {
        r = pread(b->fd, (char *)p + done, n - done, (off_t)(off + done));
        done += r > 0 ? (size_t)r : 0;
    }
    return r < 0 ? -errno : (ssize_t)done;
}

static ssize_t overlay_pwrite(void *ctx, int at, const void *p, size_t n, uint64_t off)
{
    struct overlay *o = ctx;
    bool is_full = o->floor_bytes != 0 && free_space_of(o->scratch) < o->floor_bytes + n;
    int err = is_full ? -ENOSPC : copy_on_write(o, &o->bodies[at]);
    for (size_t done = 0; err == 0 && done < n;) {
        ssize_t w = pwrite(o->bodies[at].fd, (const char *)p + done, n - done, (off_t)(off + done));
        err = w < 0 ? -errno : w == 0 ? -EIO : 0;
        done += w > 0 ? (size_t)w : 0;
    }
    return err < 0 ? err : (ssize_t)n;
}

static int overlay_sync(void *ctx, int at)
{
    (void)ctx, (void)at;
    return 0;
}

static int64_t overlay_size(void *ctx, int at)
{
    struct stat st;
    return fstat(((struct overlay *)ctx)->bodies[at].fd, &st) < 0 ? -errno : (int64_t)st.st_size;
}

static int overlay_truncate(void *ctx, int at, uint64_t size)
{
    struct overlay *o = ctx;
    int err = copy_on_write(o, &o->bodies[at]);
    return err != 0 ? err : ftruncate(o->bodies[at].fd, (off_t)size) < 0 ? -errno : 0;
}

static int overlay_unlink(void *ctx, const char *path)
{
    struct overlay *o = ctx;
    uint32_t i = find_name(o, path);
    if (!name_exists(o, i, path)) {
        return -ENOENT;
    }
    struct body *b = &o->bodies[o->names[i].body];
    b->is_unlinked = true;
    if (b->copy && b->opened == 0) {
        close(b->fd);
        b->fd = -1;
        b->copy = false; /* No name or handle refers to this body any more. */
    }
    memmove(o->names + i, o->names + i + 1, (o->n_names - i - 1) * sizeof *o->names);
    o->n_names--;
    return 0;
}

static int overlay_rename(void *ctx, const char *from, const char *to)
{
    struct overlay *o = ctx;
    uint32_t i = find_name(o, from);
    if (!name_exists(o, i, from)) {
        return -ENOENT;
    }
    uint32_t body = o->names[i].body;
    memmove(o->names + i, o->names + i + 1, (o->n_names - i - 1) * sizeof *o->names);
    o->n_names--;
    overlay_unlink(o, to);
    add_name(o, to, body);
    return 0;
}

static int overlay_sync_dir(void *ctx)
{
    (void)ctx;
    return 0;
}

static int overlay_list(void *ctx, void (*fn)(void *arg, const char *name), void *arg)
{
    const struct overlay *o = ctx;
    for (uint32_t i = 0; i < o->n_names; i++) {
        fn(arg, o->names[i].text);
    }
    return 0;
}

static uint64_t overlay_room(void *ctx)
{
    const struct overlay *o = ctx;
    return o->scratch >= 0 ? free_space_of(o->scratch) : UINT64_MAX;
}

static void overlay_free(struct overlay *o)
{
    for (uint32_t i = 0; i < o->n_bodies; i++) {
        if (o->bodies[i].fd >= 0) {
            close(o->bodies[i].fd);
        }
    }
    if (o->lock >= 0) {
        close(o->lock);
    }
    if (o->dir >= 0) {
        close(o->dir);
    }
    free(o->bodies);
    free(o->names);
    free(o);
}

static int not_hidden(const struct dirent *d)
{
    return d->d_name[0] != '.';
}

/* Adds the directory's regular files to the overlay, except hidden ones. Returns 0 or a negative errno. */
static int read_names(struct overlay *o)
{
    struct dirent **found = NULL;
    int n = scandirat(o->dir, ".", &found, not_hidden, NULL);
    for (int i = 0; i < n; i++) {
        struct stat st;
        if (fstatat(o->dir, found[i]->d_name, &st, AT_SYMLINK_NOFOLLOW) == 0 && S_ISREG(st.st_mode)) {
            add_name(o, found[i]->d_name, add_body(o, found[i]->d_name, -1, false));
        }
        free(found[i]);
    }
    free(found);
    return n < 0 ? -errno : 0;
}

static struct files overlay_files(struct overlay *o)
{
    return (struct files){.ctx = o,
                          .open = overlay_open,
                          .close = overlay_close,
                          .pread = overlay_pread,
                          .pwrite = overlay_pwrite,
                          .sync = overlay_sync,
                          .uncache = overlay_sync,
                          .size = overlay_size,
                          .truncate = overlay_truncate,
                          .rename = overlay_rename,
                          .unlink = overlay_unlink,
                          .sync_dir = overlay_sync_dir,
                          .list = overlay_list,
                          .room = overlay_room};
}

static const char *scratch_why(void *ctx, int err)
{
    (void)ctx;
    return err == -ENOSPC ? "temporary files may take only half of the free space: set TMPDIR to a larger disk"
                          : strerror(-err);
}

enum store_status files_overlay_open_empty(const char *scratch, struct files *out, struct buf *error)
{
    int dir = access(scratch, W_OK) == 0 ? open(scratch, O_RDONLY | O_DIRECTORY | O_CLOEXEC) : -1;
    if (dir < 0) {
        buf_printf(error, "cannot write temporary files in %s: %s; set TMPDIR to another directory", scratch,
                   strerror(errno));
        return STORE_FAILED;
    }
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) == 0) { /* Every file stays open, because it has no name. */
        setrlimit(RLIMIT_NOFILE, &(struct rlimit){limit.rlim_max, limit.rlim_max});
    }
    struct overlay *o = xmalloc(sizeof *o);
    *o = (struct overlay){.dir = dir, .lock = -1, .scratch = dir, .floor_bytes = free_space_of(dir) / 2};
    *out = overlay_files(o);
    out->why = scratch_why;
    return STORE_OK;
}

enum store_status files_overlay_open(const char *dir, int scratch, struct files *out, struct buf *error)
{
    struct overlay *o = xmalloc(sizeof *o);
    *o = (struct overlay){.dir = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC), .lock = -1, .scratch = scratch};
    int err = o->dir < 0 ? -errno : read_names(o);
    enum store_status st = err == 0 ? STORE_OK : STORE_FAILED;
    if (err != 0) {
        buf_printf(error, "cannot read the directory %s: %s", dir, strerror(-err));
    } else if (!name_exists(o, find_name(o, "IDENTITY"), "IDENTITY")) {
        buf_printf(error, "%s is not a node's data directory: it has no IDENTITY file", dir);
        st = STORE_CORRUPT;
    } else {
        o->lock = openat(o->dir, "LOCK", O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
        if (o->lock >= 0 && flock(o->lock, LOCK_SH | LOCK_NB) < 0 && errno == EWOULDBLOCK) {
            buf_printf(error, "a node is running on %s: stop it first, or query it with synaxis status", dir);
            st = STORE_LOCKED;
        }
    }
    if (st != STORE_OK) {
        overlay_free(o);
        return st;
    }
    *out = overlay_files(o);
    return STORE_OK;
}

void files_overlay_close(struct files *f)
{
    overlay_free(f->ctx);
    f->ctx = NULL;
}
