/* Finds lost and damaged files, and deletes old ones (archive_upkeep.h). */
#include "cli/backup/archive_upkeep.h"

#include "cli/backup/archive_age.h"
#include "cli/resp_client.h"
#include "communication/backup_codec.h"
#include "utils/array.h"
#include "utils/crc32c.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    FRAME_BYTES = BACKUP_HEAD_BYTES + BACKUP_TAIL_BYTES,
    BASE_END_BYTES = FRAME_BYTES + sizeof(uint64_t) + crypto_hash_sha256_BYTES,
    PASS_BYTES = 256 * 1024 * 1024, /* A pass verifies this much, and leaves the rest to the next ones. */
    OPEN_COST_BYTES = 128 * 1024,
};

struct checked_file {
    struct archive_file file;
    uint64_t bytes, changed_ns;
    uint64_t verified;   /* The records before this offset are intact. */
    int64_t finished_ms; /* The file was finished by this value of now_ms(), which may be before the machine started. */
    bool has_end, is_damaged;
};

/* A base sorts before the segment in which its replay starts. */
static int compare_files(const void *left, const void *right)
{
    const struct archive_file *a = left, *b = right;
    return a->segment != b->segment ? (a->segment < b->segment ? -1 : 1) : (int)a->kind - (int)b->kind;
}

static void add_file(void *upkeep, const struct archive_file *file)
{
    struct archive_upkeep *u = upkeep;
    if (file->segment < u->open_segment) {
        *array_push(u->files, u->count, u->cap) =
            (struct checked_file){.file = *file, .finished_ms = (int64_t)now_ms()};
    }
}

/* Only the first loss of a pass is printed, because there may be thousands. */
static void report_loss(struct archive_upkeep *u, const struct archive_file *file, const char *how)
{
    char name[ARCHIVE_NAME_BYTES];
    archive_name(file, name);
    if (!u->found_loss) {
        fprintf(u->c->err, "synaxis: backup: %s/%s is %s; synaxis inspect lists the times that can be restored\n",
                u->writer->path, name, how);
    }
    u->found_loss = true;
}

/* Lists the files again, and keeps what is known about each. Returns false if the directory cannot be read. */
static bool list_files(struct archive_upkeep *u)
{
    struct checked_file *old = u->files;
    size_t old_count = u->count;
    u->files = xcalloc(old_count + 1, sizeof *old);
    u->cap = old_count + 1;
    u->count = 0;
    bool is_complete = archive_each_file(u->writer->dir, add_file, u);
    qsort(u->files, u->count, sizeof *old, compare_files);
    for (size_t i = 0; i < old_count; i++) {
        struct checked_file *f = bsearch(&old[i], u->files, u->count, sizeof *old, compare_files);
        if (f != NULL && f->file.wall_ms == old[i].file.wall_ms) {
            *f = old[i];
        } else if (f == NULL && is_complete && !old[i].is_damaged) {
            report_loss(u, &old[i].file, "missing");
        }
    }
    free(old);
    return is_complete;
}

/* Reads a record of a base or a segment, which are framed alike. Returns false unless it is intact. */
static bool read_record(int fd, uint64_t offset, struct buf *record)
{
    uint8_t head[BACKUP_HEAD_BYTES];
    buf_clear(record);
    if (pread(fd, head, sizeof head, (off_t)offset) != sizeof head || le32_get(head + 1) > ARCHIVE_RECORD_MAX) {
        return false;
    }
    size_t size = le32_get(head + 1) + FRAME_BYTES, covered = size - BACKUP_TAIL_BYTES;
    uint8_t *bytes = buf_reserve(record, size);
    record->len = size;
    return pread(fd, bytes, size, (off_t)offset) == (ssize_t)size &&
           crc32c(0, bytes, covered) == le32_get(bytes + covered);
}

/* Verifies a file as far as the budget allows. The end of an urgent or shrunken file is checked in any case. */
static void check_file(struct archive_upkeep *u, struct checked_file *f, bool is_urgent, int64_t *budget)
{
    char name[ARCHIVE_NAME_BYTES];
    struct stat st = {0};
    archive_name(&f->file, name);
    fstatat(u->writer->dir, name, &st, 0); /* If this fails, the file counts as empty. */
    uint64_t changed_ns = (uint64_t)st.st_ctim.tv_sec * 1000000000 + (uint64_t)st.st_ctim.tv_nsec;
    if (f->bytes != (uint64_t)st.st_size || f->changed_ns != changed_ns) {
        is_urgent = is_urgent || f->bytes > (uint64_t)st.st_size;
        *f = (struct checked_file){
            .file = f->file, .bytes = (uint64_t)st.st_size, .changed_ns = changed_ns, .finished_ms = f->finished_ms};
    }
    bool is_due = f->has_end ? f->verified<f->bytes && * budget> 0 : is_urgent || *budget > 0;
    if (!is_due || f->is_damaged || f->file.kind == ARCHIVE_OPEN_SEGMENT) {
        return;
    }
    struct buf record = {0};
    int fd = openat(u->writer->dir, name, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    uint64_t end_bytes = f->file.kind == ARCHIVE_BASE ? BASE_END_BYTES : FRAME_BYTES;
    f->has_end = fd >= 0 && f->bytes > end_bytes && read_record(fd, f->bytes - end_bytes, &record) &&
                 record.ptr[0] == BACKUP_END;
    f->is_damaged = !f->has_end;
    for (*budget -= OPEN_COST_BYTES; !f->is_damaged && f->verified<f->bytes && * budget> 0;) {
        f->is_damaged = !read_record(fd, f->verified, &record);
        f->verified += record.len;
        *budget -= (int64_t)record.len;
    }
    if (f->is_damaged) {
        report_loss(u, &f->file, "damaged");
    }
    if (fd >= 0) {
        close(fd);
    }
    buf_fini(&record);
}

/* Checks the files from the newest to the oldest. Returns the position of the newest base, or the number of files. */
static size_t check_files(struct archive_upkeep *u)
{
    int64_t budget = PASS_BYTES;
    uint64_t next = u->open_segment, missing = 0;
    size_t newest = u->count;
    bool is_intact = true;
    for (size_t i = u->count; i-- > 0;) {
        struct checked_file *f = &u->files[i];
        bool is_base = f->file.kind == ARCHIVE_BASE;
        check_file(u, f, newest == u->count, &budget);
        missing = missing == 0 && f->file.segment + !is_base < next ? next - 1 : missing;
        next = f->file.kind == ARCHIVE_SEGMENT ? f->file.segment : next;
        is_intact = is_intact && missing == 0 && !f->is_damaged;
        if (is_base && missing != 0 && missing >= u->checked_until) {
            report_loss(u, &(struct archive_file){.kind = ARCHIVE_SEGMENT, .segment = missing}, "missing");
        }
        if (is_base && newest == u->count) {
            newest = i;
            u->usable_base = is_intact ? f->file.segment : 0;
        }
        u->log_bytes += newest == u->count ? f->bytes : 0;
    }
    u->checked_until = u->open_segment;
    return newest;
}

/* Deletes the files before an intact base, whose position is below `limit`. The oldest go first, so that no base is
 * left without its segments. */
static void prune(struct archive_upkeep *u, size_t limit)
{
    uint64_t cap = u->c->opt.max_size != 0 ? u->c->opt.max_size : UINT64_MAX, rest = u->open_bytes;
    size_t first_kept = 0, deleted = 0;
    for (size_t i = 0; i < u->count; i++) {
        rest += u->files[i].bytes;
    }
    u->is_over_cap = rest > cap;
    for (size_t i = 0; i < limit; rest -= u->files[i++].bytes) {
        const struct checked_file *f = &u->files[i];
        if (f->file.kind == ARCHIVE_BASE && !f->is_damaged &&
            (u->is_over_cap || now_ms() - (uint64_t)f->finished_ms >= u->retain_ms)) {
            first_kept = i;
            u->is_over_cap = rest > cap;
        }
    }
    for (char name[ARCHIVE_NAME_BYTES]; deleted < first_kept; deleted++) {
        archive_name(&u->files[deleted].file, name);
        if (unlinkat(u->writer->dir, name, 0) < 0 && errno != ENOENT) {
            fprintf(u->c->err, "synaxis: backup: cannot delete %s/%s: %s\n", u->writer->path, name, strerror(errno));
            break;
        }
    }
    u->count -= deleted;
    memmove(u->files, u->files + deleted, u->count * sizeof *u->files);
}

/* Dates the files of earlier runs by how much time has been archived since. */
static void date_old_files(struct archive_upkeep *u)
{
    uint64_t *end_ms = xcalloc(u->count + 1, sizeof *end_ms), wall_ms = 0;
    int64_t at_ms = (int64_t)now_ms();
    for (size_t i = u->count; i-- > 0;) {
        struct checked_file *f = &u->files[i];
        if (f->file.kind != ARCHIVE_BASE) {
            end_ms[i] = wall_ms;
            f->finished_ms = at_ms;
            at_ms -= (int64_t)archive_segment_span_ms(u->writer->dir, &f->file, &wall_ms);
            continue;
        }
        size_t last = i; /* A base is finished together with the segment that reaches its time. */
        while (last + 1 < u->count && end_ms[last] < f->file.wall_ms) {
            last++;
        }
        f->finished_ms = u->files[last].finished_ms;
    }
    free(end_ms);
}

void *archive_upkeep_run(void *upkeep)
{
    struct archive_upkeep *u = upkeep;
    u->found_loss = false;
    u->usable_base = 0;
    u->log_bytes = u->open_bytes;
    if (list_files(u)) {
        if (u->checked_until == 0) {
            date_old_files(u);
        }
        size_t newest = check_files(u);
        prune(u, newest + (u->usable_base != 0));
    }
    return NULL;
}
