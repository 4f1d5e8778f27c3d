/* Writes, closes and recovers segments (archive_writer.h). */
#include "cli/backup/archive_writer.h"

#include "cli/resp_client.h"
#include "client/words.h"
#include "communication/compressed_record.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#define LOCK_NAME "archive.lock"

/* Only closed segments are shipped, so these times trade a remote standby's lag against the number of files. */
enum { BUSY_SEGMENT_MS = 5000, IDLE_SEGMENT_MS = 60000, SEGMENT_BYTES = 64 * 1024 * 1024 };

bool archive_each_file(int dir, void (*visit)(void *arg, const struct archive_file *file), void *arg)
{
    struct archive_file file;
    int fd = openat(dir, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    DIR *d = fd >= 0 ? fdopendir(fd) : NULL;
    if (d == NULL) {
        return false;
    }
    errno = 0;
    for (const struct dirent *e = readdir(d); e != NULL; errno = 0, e = readdir(d)) {
        if (archive_parse_name(e->d_name, &file)) {
            visit(arg, &file);
        }
    }
    bool complete = errno == 0;
    closedir(d);
    return complete;
}

static bool return_to_mark(struct archive_writer *w)
{
    memcpy(w->written, w->mark.index, sizeof w->written);
    memcpy(w->last_entry, w->mark.last_entry, sizeof w->last_entry);
    w->bytes = w->marked_bytes;
    return w->fd < 0 || ftruncate(w->fd, (off_t)w->bytes) == 0;
}

static bool failed(struct archive_writer *w, const char *what)
{
    snprintf(w->why, sizeof w->why, "cannot %s the archive %s: %s", what, w->path, strerror(errno));
    w->must_close = !return_to_mark(w) || w->must_close;
    return false;
}

static const char *name_of(enum archive_kind kind, uint64_t segment, char name[ARCHIVE_NAME_BYTES])
{
    archive_name(&(struct archive_file){.kind = kind, .segment = segment}, name);
    return name;
}

static int64_t read_at(void *fd, void *bytes, size_t n, uint64_t offset)
{
    return pread(*(int *)fd, bytes, n, (off_t)offset);
}

/* Adopts the header and the last intact mark of a segment, if it has one, and keeps an open segment open. Returns false
 * if the file exists and cannot be opened. */
static bool recover_segment(struct archive_writer *w, enum archive_kind kind, uint64_t segment)
{
    char name[ARCHIVE_NAME_BYTES];
    int fd = openat(w->dir, name_of(kind, segment, name),
                    (kind == ARCHIVE_SEGMENT ? O_RDONLY : O_RDWR | O_NOFOLLOW) | O_CLOEXEC);
    if (fd < 0) {
        return errno == ENOENT;
    }
    struct archive_scan scan = {.read = read_at, .file = &fd, .segment = segment};
    enum archive_record last;
    do {
        last = archive_scan_next(&scan);
        if (last == ARCHIVE_RECORD_MARK) {
            w->head = scan.head;
            w->mark = scan.mark;
            w->marked_bytes = scan.offset;
        }
    } while (scan.why == NULL && last != ARCHIVE_RECORD_END);
    buf_fini(&scan.record);
    if (kind == ARCHIVE_OPEN_SEGMENT && w->mark.cluster_id != 0) {
        w->fd = fd;
        w->must_close = w->has_marked_entries = true;
    } else {
        w->needs_chain = w->needs_chain || (kind == ARCHIVE_SEGMENT && last != ARCHIVE_RECORD_END);
        close(fd);
    }
    return true;
}

/* The number of the open or next segment, and that of the newest closed one below `limit`. */
struct segment_search {
    uint64_t next, limit, closed;
};

static void note_segment(void *arg, const struct archive_file *file)
{
    struct segment_search *s = arg;
    uint64_t next = file->segment + (file->kind != ARCHIVE_OPEN_SEGMENT);
    s->next = next > s->next ? next : s->next;
    if (file->kind == ARCHIVE_SEGMENT && file->segment < s->limit && file->segment > s->closed) {
        s->closed = file->segment;
    }
}

/* Damaged segments are passed over, because an older one still tells which cluster the archive belongs to. */
static bool recover(struct archive_writer *w)
{
    struct segment_search s = {.limit = UINT64_MAX};
    bool ok = archive_each_file(w->dir, note_segment, &s) && recover_segment(w, ARCHIVE_OPEN_SEGMENT, s.next);
    while (ok && w->mark.cluster_id == 0 && s.closed != 0) {
        s = (struct segment_search){.next = s.next, .limit = s.closed};
        ok = recover_segment(w, ARCHIVE_SEGMENT, s.limit) && archive_each_file(w->dir, note_segment, &s);
    }
    w->needs_chain = w->needs_chain || w->mark.cluster_id == 0 || w->head.segment + 1 < s.next;
    w->head.segment = s.next;
    memcpy(w->written, w->mark.index, sizeof w->written);
    memcpy(w->last_entry, w->mark.last_entry, sizeof w->last_entry);
    return ok || failed(w, "read");
}

bool archive_writer_open(struct archive_writer *w, const char *path)
{
    char id[17];
    random_id(id);
    *w = (struct archive_writer){.path = path, .dir = -1, .lock = -1, .fd = -1};
    w->head.archive_id = strtoull(id, NULL, 16);
    if (mkdir(path, 0700) < 0 && errno != EEXIST) {
        return failed(w, "create");
    }
    w->dir = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    w->lock = w->dir < 0 ? -1 : openat(w->dir, LOCK_NAME, O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
    if (w->lock < 0) {
        return failed(w, "write");
    }
    if (flock(w->lock, LOCK_EX | LOCK_NB) == 0) {
        return recover(w);
    }
    if (errno != EWOULDBLOCK) {
        return failed(w, "lock");
    }
    snprintf(w->why, sizeof w->why, "another archiver is writing %s: stop it, or choose another directory", path);
    return false;
}

void archive_writer_fini(struct archive_writer *w)
{
    const int fds[] = {w->fd, w->lock, w->dir};
    for (size_t i = 0; i < sizeof fds / sizeof *fds; i++) {
        if (fds[i] >= 0) {
            close(fds[i]);
        }
    }
    buf_fini(&w->record);
}

bool archive_writer_is_displaced(const struct archive_writer *w)
{
    char path[PATH_MAX + sizeof LOCK_NAME];
    struct stat named, locked;
    snprintf(path, sizeof path, "%s/" LOCK_NAME, w->path);
    return stat(path, &named) < 0 ? errno == ENOENT : fstat(w->lock, &locked) == 0 && named.st_ino != locked.st_ino;
}

static bool append(struct archive_writer *w, slice_t bytes)
{
    for (size_t at = 0; at < bytes.len;) {
        ssize_t n = pwrite(w->fd, bytes.ptr + at, bytes.len - at, (off_t)(w->bytes + at));
        if (n < 0 && errno != EINTR) {
            return false;
        }
        at += n > 0 ? (size_t)n : 0;
    }
    w->bytes += bytes.len;
    return true;
}

/* Appends and syncs what was encoded in w->record, and empties that. */
static bool commit_record(struct archive_writer *w)
{
    bool ok = append(w, buf_slice(&w->record)) && fdatasync(w->fd) == 0;
    buf_clear(&w->record);
    return ok;
}

bool archive_writer_close_segment(struct archive_writer *w)
{
    char from[ARCHIVE_NAME_BYTES], to[ARCHIVE_NAME_BYTES];
    if (w->fd < 0) {
        return true;
    }
    w->must_close = true;
    if (!return_to_mark(w)) {
        return failed(w, "write");
    }
    archive_put_end(&w->record);
    if (!commit_record(w)) {
        return failed(w, "write");
    }
    name_of(ARCHIVE_OPEN_SEGMENT, w->head.segment, from);
    if (renameat(w->dir, from, w->dir, name_of(ARCHIVE_SEGMENT, w->head.segment, to)) < 0) {
        if (errno != ENOENT) {
            return failed(w, "write");
        }
        w->needs_chain = true; /* Somebody has deleted the open segment. */
    }
    fsync(w->dir); /* Some network file systems cannot sync a directory. */
    close(w->fd);
    w->fd = -1;
    w->head.segment++;
    w->has_marked_entries = false;
    return true;
}

/* Makes sure that a segment is open and may grow. */
static bool prepare_segment(struct archive_writer *w)
{
    char name[ARCHIVE_NAME_BYTES];
    if (w->must_close && !archive_writer_close_segment(w)) {
        return false;
    }
    if (w->fd >= 0) {
        return true;
    }
    unlinkat(w->dir, name_of(ARCHIVE_OPEN_SEGMENT, w->head.segment, name), 0); /* It has no durable mark. */
    w->fd = openat(w->dir, name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (w->fd < 0) {
        return failed(w, "write");
    }
    w->bytes = w->marked_bytes = w->first_entry_ms = 0;
    w->opened_ms = now_ms();
    w->must_close = false;
    w->head.is_compressed = true;
    archive_put_head(&w->record, &w->head);
    archive_put_mark(&w->record, &w->mark);
    if (!commit_record(w)) {
        failed(w, "write");
        close(w->fd);
        w->fd = -1;
        return false;
    }
    fsync(w->dir);
    w->marked_bytes = w->bytes;
    return true;
}

bool archive_writer_begin_chain(struct archive_writer *w, const struct archive_mark *mark)
{
    if (!archive_writer_close_segment(w)) {
        return false;
    }
    w->head.chain = w->head.segment = w->head.segment != 0 ? w->head.segment : mark->wall_ms;
    w->mark = *mark;
    return_to_mark(w);
    w->needs_chain = !prepare_segment(w);
    return !w->needs_chain;
}

bool archive_writer_put_run(struct archive_writer *w, const struct archive_run *run, slice_t record)
{
    if (!prepare_segment(w)) {
        return false;
    }
    syn_assert(run->first == w->written[run->group] + 1);
    w->written[run->group] += run->count;
    w->last_entry[run->group] = archive_run_last_entry(*run);
    w->first_entry_ms = w->first_entry_ms != 0 ? w->first_entry_ms : now_ms();
    buf_append_slice(&w->record, record);
    compressed_record_pack(&w->record);
    bool ok = append(w, buf_slice(&w->record)) || failed(w, "write");
    w->saved_bytes += ok ? record.len - w->record.len : 0;
    buf_clear(&w->record);
    return ok;
}

bool archive_writer_put_mark(struct archive_writer *w, const struct archive_mark *mark)
{
    if (!prepare_segment(w)) {
        return false;
    }
    syn_assert(memcmp(w->written, mark->index, mark->groups * sizeof *mark->index) == 0);
    archive_put_mark(&w->record, mark);
    if (!commit_record(w)) {
        w->must_close = true;
        return failed(w, "write");
    }
    bool due = mark->switch_state != w->mark.switch_state || mark->switch_id != w->mark.switch_id ||
               w->bytes >= SEGMENT_BYTES || now_ms() - w->opened_ms >= IDLE_SEGMENT_MS ||
               (w->first_entry_ms != 0 && now_ms() - w->first_entry_ms >= BUSY_SEGMENT_MS);
    w->mark = *mark;
    w->marked_bytes = w->bytes;
    w->has_marked_entries = w->first_entry_ms != 0;
    return !due || archive_writer_close_segment(w);
}
