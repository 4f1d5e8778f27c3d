/* Writes a backup file under a temporary name and renames it when it is complete (backup_file.h). */
#include "cli/backup/backup_file.h"

#include "communication/compressed_record.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

/* One sync of gigabytes would hold up the other writers on the disk, such as an archive's marks. */
enum { SYNC_BYTES = 16 * 1024 * 1024 };

static bool failed(struct backup_file *f, const char *what, const char *path)
{
    int err = errno;
    snprintf(f->why, sizeof f->why, "cannot %s %s: %s%s", what, path, strerror(err),
             err == ENOSPC || err == EDQUOT ? "; no partial file is left behind" : "");
    return false;
}

static bool is_stdout(const struct backup_file *f)
{
    return strcmp(f->name, "-") == 0;
}

/* Locks the temporary file, so that two backups cannot mix their records in it. Returns false if another process holds
 * the lock, or renamed the file before it released the lock. A file system without locks is accepted. */
static bool claim(int fd, const char *path)
{
    struct stat opened, named;
    if (flock(fd, LOCK_EX | LOCK_NB) < 0 && errno == EWOULDBLOCK) {
        return false;
    }
    return fstat(fd, &opened) == 0 && lstat(path, &named) == 0 && opened.st_ino == named.st_ino;
}

uint64_t backup_disk_room(int fd, uint64_t floor_bytes)
{
    struct statvfs disk;
    if (fstatvfs(fd, &disk) < 0 || disk.f_blocks == 0) {
        return INT64_MAX;
    }
    uint64_t free_bytes = (uint64_t)disk.f_bavail * disk.f_frsize;
    return free_bytes > floor_bytes ? free_bytes - floor_bytes : 0;
}

bool backup_file_open(struct backup_file *f, const char *name)
{
    *f = (struct backup_file){.name = name, .fd = -1};
    backup_digest_begin(&f->digest);
    if (is_stdout(f)) {
        f->fd = STDOUT_FILENO;
        errno = EINVAL;
        return isatty(f->fd) == 0 || failed(f, "write a backup to", "a terminal");
    }
    if ((size_t)snprintf(f->temporary, sizeof f->temporary, "%s" BACKUP_UNFINISHED, name) >= sizeof f->temporary) {
        errno = ENAMETOOLONG;
        return failed(f, "write", name);
    }
    int fd = open(f->temporary, O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
    if (fd < 0) {
        return failed(f, "write", f->temporary);
    }
    if (!claim(fd, f->temporary)) {
        close(fd);
        snprintf(f->why, sizeof f->why, "another backup is writing %s: wait for it, or choose another name", name);
        return false;
    }
    f->fd = fd;
    return ftruncate(fd, 0) == 0 || failed(f, "write", f->temporary);
}

bool backup_file_put(struct backup_file *f, const struct backup_record *r)
{
    buf_clear(&f->record);
    backup_put(&f->record, r, &f->digest);
    if (r->type == BACKUP_HEAD) {
        f->is_compressed = r->format == COMPRESSED_FORMAT;
    } else if (r->type == BACKUP_DATA && f->is_compressed) {
        compressed_record_pack(&f->record);
    }
    slice_t bytes = buf_slice(&f->record);
    if (f->floor_bytes != 0 && backup_disk_room(f->fd, f->floor_bytes) < bytes.len) {
        errno = ENOSPC;
        return failed(f, "stay above the floor of free space (--min-free) with", f->temporary);
    }
    for (size_t at = 0; at < bytes.len;) {
        ssize_t n = write(f->fd, bytes.ptr + at, bytes.len - at);
        if (n < 0 && errno != EINTR) {
            return failed(f, "write", is_stdout(f) ? "standard output" : f->temporary);
        }
        at += n > 0 ? (size_t)n : 0;
    }
    bool sync_is_due = !is_stdout(f) && f->bytes % SYNC_BYTES + bytes.len >= SYNC_BYTES;
    f->bytes += bytes.len;
    return !sync_is_due || fdatasync(f->fd) == 0 || failed(f, "write", f->temporary);
}

/* Syncs the directory that contains the file `name`. Errors are ignored: some network file systems cannot sync a
 * directory, and that is no reason to discard the backup. */
static void sync_directory(const char *name)
{
    const char *slash = strrchr(name, '/');
    char *dir = slash == NULL ? strdup(".") : strndup(name, slash == name ? 1 : (size_t)(slash - name));
    int fd = dir != NULL ? open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC) : -1;
    if (fd >= 0) {
        fsync(fd);
        close(fd);
    }
    free(dir);
}

bool backup_file_finish(struct backup_file *f)
{
    if (is_stdout(f)) {
        return true;
    }
    if (fsync(f->fd) < 0) {
        return failed(f, "write", f->temporary);
    }
    if (rename(f->temporary, f->name) < 0) {
        return failed(f, "rename the backup to", f->name);
    }
    f->temporary[0] = '\0';
    sync_directory(f->name);
    return true;
}

void backup_file_close(struct backup_file *f)
{
    if (f->fd >= 0 && f->temporary[0] != '\0') {
        unlink(f->temporary);
    }
    if (f->fd >= 0 && !is_stdout(f)) {
        close(f->fd);
    }
    buf_fini(&f->record);
}
