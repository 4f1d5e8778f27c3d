/* Names dated backups and applies their retention (backup_directory.h). */
#include "cli/backup/backup_directory.h"

#include "cli/backup/backup_file.h"
#include "client/system.h"
#include "utils/assert.h"

#include <ctype.h>
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

/* Every name starts like this, where # stands for a digit. Names therefore sort by date. */
static const char NAME_START[] = "synaxis-########T######Z";

#define ENDING ".backup"

enum { CLUSTER_ID_DIGITS = 16, NAME_RETRY_MS = 100 };

static bool failed(struct backup_directory *d, const char *what, const char *name)
{
    snprintf(d->why, sizeof d->why, "cannot %s %s%s%s: %s", what, d->path, name[0] != '\0' ? "/" : "", name,
             strerror(errno));
    return false;
}

static bool is_cluster_id(slice_t id)
{
    bool valid = id.len == CLUSTER_ID_DIGITS;
    for (size_t i = 0; i < id.len && valid; i++) {
        valid = isxdigit(id.ptr[i]) != 0;
    }
    return valid;
}

/* Sets d->name from the current time. Returns true if neither a complete nor a partial backup has that name. */
static bool try_name(struct backup_directory *d, int dir)
{
    char start[sizeof NAME_START], partial[sizeof d->name + sizeof BACKUP_UNFINISHED];
    struct timespec now;
    struct tm utc;
    struct stat st;
    clock_gettime(CLOCK_REALTIME, &now);
    size_t length = strftime(start, sizeof start, "synaxis-%Y%m%dT%H%M%SZ", gmtime_r(&now.tv_sec, &utc));
    syn_assert(length > 0);
    snprintf(d->name, sizeof d->name, "%s%s", start, d->ending);
    snprintf(partial, sizeof partial, "%s" BACKUP_UNFINISHED, d->name);
    return fstatat(dir, partial, &st, AT_SYMLINK_NOFOLLOW) < 0 && fstatat(dir, d->name, &st, AT_SYMLINK_NOFOLLOW) < 0;
}

bool backup_directory_open(struct backup_directory *d, const char *path, slice_t cluster_id)
{
    *d = (struct backup_directory){.path = path, .ending = ENDING};
    if (is_cluster_id(cluster_id)) {
        snprintf(d->ending, sizeof d->ending, "-%.*s" ENDING, CLUSTER_ID_DIGITS, (const char *)cluster_id.ptr);
    }
    if (mkdir(path, 0700) < 0 && errno != EEXIST) {
        return failed(d, "create the directory", "");
    }
    int dir = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (dir < 0) {
        return failed(d, "open the directory", "");
    }
    while (!try_name(d, dir)) {
        sleep_ms(NAME_RETRY_MS);
    }
    close(dir);
    /* The path fits, because open() refuses one that is longer than PATH_MAX. */
    snprintf(d->file, sizeof d->file, "%s%s%s", path, path[strlen(path) - 1] == '/' ? "" : "/", d->name);
    return true;
}

/* Returns true if `name` is the name of one of this cluster's backups, followed by `suffix`. */
static bool has_own_name(const struct backup_directory *d, const char *name, const char *suffix)
{
    for (const char *p = NAME_START; *p != '\0'; p++, name++) {
        if (*p == '#' ? !isdigit((unsigned char)*name) : *p != *name) {
            return false;
        }
    }
    size_t length = strlen(d->ending);
    return strncmp(name, d->ending, length) == 0 && strcmp(name + length, suffix) == 0;
}

/* Opens `name` if it is a regular file, and returns -1 otherwise. */
static int open_regular(int dir, const char *name, int access)
{
    struct stat st;
    if (fstatat(dir, name, &st, AT_SYMLINK_NOFOLLOW) < 0 || !S_ISREG(st.st_mode)) {
        return -1;
    }
    return openat(dir, name, access | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
}

static bool has_backup_header(int dir, const char *name)
{
    static const char magic[] = BACKUP_MAGIC;
    uint8_t head[BACKUP_HEAD_BYTES + sizeof magic - 1];
    int fd = open_regular(dir, name, O_RDONLY);
    if (fd < 0) {
        return false;
    }
    bool whole = read(fd, head, sizeof head) == (ssize_t)sizeof head;
    close(fd);
    return whole && head[0] == BACKUP_HEAD && memcmp(head + BACKUP_HEAD_BYTES, magic, sizeof magic - 1) == 0;
}

static bool delete_file(struct backup_directory *d, int dir, const char *name)
{
    return unlinkat(dir, name, 0) == 0 || errno == ENOENT || failed(d, "delete", name);
}

/* Deletes a partial file, unless a running backup holds its lock. */
static bool delete_if_abandoned(struct backup_directory *d, int dir, const char *name)
{
    int fd = open_regular(dir, name, O_RDWR);
    if (fd < 0) {
        return true;
    }
    bool ok = flock(fd, LOCK_EX | LOCK_NB) < 0 || delete_file(d, dir, name);
    close(fd);
    return ok;
}

static int newest_first(const struct dirent **a, const struct dirent **b)
{
    return strcmp((*b)->d_name, (*a)->d_name);
}

bool backup_directory_prune(struct backup_directory *d, uint64_t keep)
{
    struct dirent **entries = NULL;
    syn_assert(keep > 0);
    if (strcmp(d->ending, ENDING) == 0) {
        snprintf(
            d->why, sizeof d->why,
            "the node knows no ID that tells this cluster's backups from another's. Under PBFT, that needs cluster "
            "version 13: run synaxis cluster upgrade");
        return false;
    }
    int dir = open(d->path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (dir >= 0) {
        flock(dir, LOCK_EX); /* Concurrent backups take turns, if the file system can lock a directory. */
    }
    int count = dir < 0 ? -1 : scandirat(dir, ".", &entries, NULL, newest_first);
    bool ok = count >= 0 || failed(d, "read the directory", "");
    /* The new backup always stays, even if the clock was set back and other names sort after it. It does not count
     * if a concurrent backup has deleted it. */
    uint64_t kept = ok && has_backup_header(dir, d->name) ? 1 : 0;
    for (int i = 0; i < count; i++) {
        const char *name = entries[i]->d_name;
        if (has_own_name(d, name, BACKUP_UNFINISHED)) {
            ok = delete_if_abandoned(d, dir, name) && ok;
        } else if (has_own_name(d, name, "") && strcmp(name, d->name) != 0 && has_backup_header(dir, name) &&
                   kept++ >= keep) {
            bool deleted = delete_file(d, dir, name);
            d->deleted += deleted;
            ok = ok && deleted;
        }
        free(entries[i]);
    }
    free(entries);
    if (dir >= 0) {
        close(dir);
    }
    return ok;
}
