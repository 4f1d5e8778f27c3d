/* Reads an archive's segments in order (archive_reader.h). Each step is read twice, first to check it and then to
 * return its entries, so that memory holds only one record however long the step is. */
#include "io/offline/archive_reader.h"

#include "utils/array.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>
#include <uv.h>

/* A reader that polls spends at most 1 / LISTING_SHARE of its time on listing a directory of LARGE_ARCHIVE segments. */
enum { LISTING_SHARE = 50, LARGE_ARCHIVE = 1000 };

struct archive_reader {
    const char *dir;
    int fd;
    ino_t inode;
    enum archive_kind kind;
    struct archive_scan scan;
    /* The offsets of the current step. They are equal if none is announced. */
    uint64_t step_start, step_end;
    uint64_t announced_until;   /* How far this segment was read, perhaps in an earlier copy of its file. */
    uint64_t cluster_id, chain; /* They are 0 before the first mark. */
    uint32_t groups;            /* It is 0 if the first mark will set the position. */
    uint64_t position[ARCHIVE_GROUPS_MAX], checked[ARCHIVE_GROUPS_MAX];
    uint64_t newest_segment, next_listing_ns;
    char path[PATH_MAX + ARCHIVE_NAME_BYTES], problem[PATH_MAX + 400];
};

static int compare_bases(const void *left, const void *right)
{
    const struct archive_file *a = left, *b = right;
    if (a->segment != b->segment) {
        return a->segment < b->segment ? -1 : 1;
    }
    return (a->wall_ms > b->wall_ms) - (a->wall_ms < b->wall_ms);
}

bool archive_list(const char *dir, struct archive_listing *out, struct buf *error)
{
    *out = (struct archive_listing){0};
    DIR *d = opendir(dir);
    if (d == NULL) {
        buf_printf(error, "cannot read the archive %s: %s", dir, strerror(errno));
        return false;
    }
    size_t cap = 0;
    struct archive_file f;
    for (const struct dirent *e = readdir(d); e != NULL; e = readdir(d)) {
        if (!archive_parse_name(e->d_name, &f)) {
            continue;
        }
        if (f.kind == ARCHIVE_BASE) {
            *array_push(out->bases, out->n_bases, cap) = f;
            continue;
        }
        out->first_segment = out->first_segment == 0 || f.segment < out->first_segment ? f.segment : out->first_segment;
        out->last_segment = f.segment > out->last_segment ? f.segment : out->last_segment;
    }
    closedir(d);
    if (out->n_bases > 1) {
        qsort(out->bases, out->n_bases, sizeof *out->bases, compare_bases);
    }
    return true;
}

static int64_t read_at(void *fd, void *bytes, size_t n, uint64_t offset)
{
    return pread(*(int *)fd, bytes, n, (off_t)offset);
}

struct archive_reader *archive_open(const char *dir, uint64_t segment, const uint64_t *applied, uint32_t groups)
{
    struct archive_reader *r = xcalloc(1, sizeof *r);
    r->dir = dir;
    r->fd = -1;
    r->scan = (struct archive_scan){.read = read_at, .file = &r->fd, .segment = segment};
    if (applied != NULL) {
        syn_assert(groups <= ARCHIVE_GROUPS_MAX);
        r->groups = groups;
        memcpy(r->position, applied, groups * sizeof *applied);
    }
    return r;
}

static void close_segment(struct archive_reader *r)
{
    if (r->fd >= 0) {
        close(r->fd);
    }
    r->fd = -1;
    r->step_start = r->step_end = 0;
}

void archive_close(struct archive_reader *r)
{
    if (r != NULL) {
        close_segment(r);
        buf_fini(&r->scan.record);
        free(r);
    }
}

static const char *path_of(struct archive_reader *r, enum archive_kind kind)
{
    char name[ARCHIVE_NAME_BYTES];
    archive_name(&(struct archive_file){.kind = kind, .segment = r->scan.segment}, name);
    snprintf(r->path, sizeof r->path, "%s/%s", r->dir, name);
    return r->path;
}

static enum archive_status damaged(struct archive_reader *r, const char *why)
{
    snprintf(r->problem, sizeof r->problem, "%s is damaged near byte %" PRIu64 ": %s", path_of(r, r->kind),
             r->scan.offset, why);
    return ARCHIVE_DAMAGED;
}

static enum archive_status report(struct archive_reader *r, enum archive_status status, const char *what)
{
    enum archive_kind kind = status == ARCHIVE_GAP ? r->kind : ARCHIVE_SEGMENT;
    snprintf(r->problem, sizeof r->problem, "%s %s", path_of(r, kind), what);
    return status;
}

/* Opens the current segment if it has a new file, which is then read from its start. Returns ARCHIVE_END otherwise. */
static enum archive_status open_segment(struct archive_reader *r)
{
    /* The segment may be renamed between the first two attempts. */
    static const enum archive_kind KINDS[] = {ARCHIVE_SEGMENT, ARCHIVE_OPEN_SEGMENT, ARCHIVE_SEGMENT};
    for (size_t i = 0; i < sizeof KINDS / sizeof *KINDS; i++) {
        struct stat st = {0};
        int fd = open(path_of(r, KINDS[i]), O_RDONLY | O_CLOEXEC | O_NONBLOCK);
        if (fd < 0 && errno == ENOENT) {
            continue;
        }
        if (fd < 0) {
            snprintf(r->problem, sizeof r->problem, "%s cannot be read: %s", r->path, strerror(errno));
            return ARCHIVE_DAMAGED;
        }
        fstat(fd, &st);
        if (r->fd >= 0 && st.st_ino == r->inode && KINDS[i] == r->kind) {
            close(fd);
            break;
        }
        close_segment(r);
        r->fd = fd;
        r->inode = st.st_ino;
        r->kind = KINDS[i];
        return ARCHIVE_OK;
    }
    return ARCHIVE_END;
}

/* Checks that the mark which was just read belongs to this history, and that the entries before it lead to it. */
static enum archive_status check_mark(struct archive_reader *r)
{
    const struct archive_mark *m = &r->scan.mark;
    if (r->groups == 0) {
        r->groups = m->groups;
        memcpy(r->position, m->index, sizeof r->position);
        memcpy(r->checked, m->index, sizeof r->checked);
    }
    if (m->groups != r->groups || (r->cluster_id != 0 && m->cluster_id != r->cluster_id)) {
        return report(r, ARCHIVE_DAMAGED, "belongs to another cluster");
    }
    bool fits = r->chain == 0 || r->chain == r->scan.head.chain;
    for (uint32_t g = 0; g < r->groups; g++) {
        fits = fits && r->checked[g] == (m->index[g] > r->position[g] ? m->index[g] : r->position[g]);
    }
    if (!fits) {
        return r->step_start == 0 ? report(r, ARCHIVE_GAP, "follows a gap, in which entries were not archived")
                                  : damaged(r, "a mark does not match the entries before it");
    }
    r->cluster_id = m->cluster_id;
    r->chain = r->scan.head.chain;
    r->step_end = r->scan.offset;
    return ARCHIVE_OK;
}

/* Checks the next step of the open file. At the segment's end it moves to the next one, and returns ARCHIVE_END. */
static enum archive_status check_step(struct archive_reader *r)
{
    r->scan.offset = r->step_start;
    if (r->fd < 0 || (r->kind == ARCHIVE_OPEN_SEGMENT && archive_scan_is_at_tail(&r->scan))) {
        return ARCHIVE_END;
    }
    memcpy(r->checked, r->position, r->groups * sizeof *r->checked);
    for (struct archive_run *run = &r->scan.run;;) {
        switch (archive_scan_next(&r->scan)) {
        case ARCHIVE_RECORD_HEAD:
            break;
        case ARCHIVE_RECORD_RUN:
            if (r->step_start == 0 || run->group >= r->groups || run->first > r->checked[run->group] + 1) {
                return damaged(r, "entries are missing");
            }
            archive_run_skip(run, r->checked[run->group]);
            r->checked[run->group] += run->count;
            break;
        case ARCHIVE_RECORD_MARK:
            return check_mark(r);
        case ARCHIVE_RECORD_END:
            close_segment(r);
            r->scan.segment++;
            r->announced_until = 0;
            return ARCHIVE_END;
        case ARCHIVE_RECORD_SHORT:
            return r->kind == ARCHIVE_OPEN_SEGMENT ? ARCHIVE_END : report(r, ARCHIVE_INCOMPLETE, "is cut short");
        default:
            return damaged(r, r->scan.why);
        }
    }
}

static enum archive_status find_step(struct archive_reader *r)
{
    for (;;) {
        enum archive_status status = check_step(r);
        if (status != ARCHIVE_OK) {
            enum archive_status opened = open_segment(r);
            if (opened != ARCHIVE_OK) {
                return opened == ARCHIVE_END ? status : opened;
            }
        } else if (r->step_end > r->announced_until ||
                   memcmp(r->checked, r->position, r->groups * sizeof *r->checked) != 0) {
            return ARCHIVE_OK;
        }
        r->step_start = r->step_end;
    }
}

static void find_newest_segment(struct archive_reader *r)
{
    struct archive_listing files;
    struct buf ignored = {0};
    uint64_t began_ns = uv_hrtime();
    if (began_ns >= r->next_listing_ns && archive_list(r->dir, &files, &ignored)) {
        uint64_t of_base = files.n_bases > 0 ? files.bases[files.n_bases - 1].segment : 0;
        r->newest_segment = files.last_segment > of_base ? files.last_segment : of_base;
        if (files.last_segment - files.first_segment >= LARGE_ARCHIVE) {
            r->next_listing_ns = began_ns + (uv_hrtime() - began_ns) * LISTING_SHARE;
        }
        free(files.bases);
    }
    buf_fini(&ignored);
}

enum archive_status archive_next_mark(struct archive_reader *r, struct archive_step *step)
{
    if (r->step_end > r->step_start) {
        memcpy(r->position, r->checked, r->groups * sizeof *r->position);
        r->announced_until = r->step_start = r->step_end;
    }
    enum archive_status status = find_step(r);
    if (status == ARCHIVE_END) {
        find_newest_segment(r);
        status = find_step(r); /* The archive may have grown before it was listed. */
    }
    if (status == ARCHIVE_END && r->newest_segment >= r->scan.segment + (r->fd >= 0)) {
        status = report(r, ARCHIVE_INCOMPLETE, "is missing");
    }
    *step = (struct archive_step){.cluster_id = r->cluster_id, .segment = r->scan.segment};
    if (status == ARCHIVE_OK) {
        step->mark = &r->scan.mark;
        step->restorable = memcmp(r->checked, step->mark->index, r->groups * sizeof *r->checked) == 0;
        r->scan.offset = r->step_start;
    }
    return status;
}

enum archive_status archive_next_run(struct archive_reader *r, struct archive_run *run)
{
    while (memcmp(r->checked, r->position, r->groups * sizeof *r->checked) != 0) {
        bool is_run = archive_scan_next(&r->scan) == ARCHIVE_RECORD_RUN;
        *run = r->scan.run;
        if (!is_run || run->group >= r->groups || run->first > r->position[run->group] + 1 ||
            run->first + run->count - 1 > r->checked[run->group]) {
            r->step_end = r->step_start;
            return damaged(r, "it changed while it was read");
        }
        archive_run_skip(run, r->position[run->group]);
        r->position[run->group] += run->count;
        if (run->count > 0) {
            return ARCHIVE_OK;
        }
    }
    return ARCHIVE_END;
}

const char *archive_problem(const struct archive_reader *r)
{
    return r->problem;
}
