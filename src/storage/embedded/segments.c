/* Segment files: made ahead, zero-filled, recycled, deleted (docs/internals/disk.md, "Segments"; W6, W7, W8, S30).
 *
 * Responsible for which segment files exist. Not for blocks in them (log_write.c, recovery.c).
 * Invariants: numbers on disk are dense, because every name change is followed by a sync of the directory before the
 * next; a segment gets its number only when all of it is zero on disk, so that no block of an earlier life is in it;
 * a segment goes only when each of its entries is covered by a durable snapshot of this store's own (W7). */
#include "storage/embedded/cluster_meta_file.h"
#include "storage/embedded/embedded_private.h"

#include "utils/alloc.h"
#include "utils/assert.h"
#include "utils/mutant.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

void segment_name(char out[FILE_NAME_BYTES], uint64_t number)
{
    snprintf(out, FILE_NAME_BYTES, "log-%016" PRIx64, number);
}

static bool parse_hex(const char *p, size_t digits, uint64_t *out)
{
    uint64_t v = 0;
    for (size_t i = 0; i < digits; i++) {
        char c = p[i];
        if (!((c >= '0' && c <= '9') || (c >= 'a' && c <= 'f'))) {
            return false;
        }
        v = v << 4 | (uint64_t)(c <= '9' ? c - '0' : c - 'a' + 10);
    }
    *out = v;
    return true;
}

bool segment_number(const char *name, uint64_t *number)
{
    return strlen(name) == 20 && memcmp(name, "log-", 4) == 0 && parse_hex(name + 4, 16, number) && *number > 0;
}

void snapshot_name(char out[FILE_NAME_BYTES], uint32_t group, uint64_t index)
{
    snprintf(out, FILE_NAME_BYTES, "snap-%08" PRIx32 "-%016" PRIx64, group, index);
}

bool snapshot_name_parse(const char *name, uint32_t *group, uint64_t *index)
{
    uint64_t g;
    if (strlen(name) != 30 || memcmp(name, "snap-", 5) != 0 || name[13] != '-' || !parse_hex(name + 5, 8, &g) ||
        !parse_hex(name + 14, 16, index) || *index == 0) {
        return false;
    }
    *group = (uint32_t)g;
    return true;
}

void segment_list_put(struct segment_list *l, const struct segment *g, uint32_t groups)
{
    size_t at = l->n;
    while (at > 0 && l->v[at - 1].number >= g->number) {
        at--;
    }
    if (at == l->n) {
        syn_assert(l->n == 0 || l->v[l->n - 1].number + 1 == g->number);
        l->v = xreallocarray(l->v, ++l->n, sizeof *l->v);
        l->v[at].max_index = xcalloc(groups, sizeof *g->max_index);
    }
    syn_assert(at + 1 == l->n || l->v[at].number == g->number);
    uint64_t *max = l->v[at].max_index;
    memcpy(max, g->max_index, groups * sizeof *max);
    l->v[at] = *g;
    l->v[at].max_index = max;
}

void segment_list_fini(struct segment_list *l)
{
    for (size_t i = 0; i < l->n; i++) {
        free(l->v[i].max_index);
    }
    free(l->v);
    *l = (struct segment_list){0};
}

void segments_let_go(struct upkeep_side *s, uint32_t group)
{
    for (size_t i = 0; i < s->segments.n && s->segments.v[i].number < s->ended[group].segment; i++) {
        s->segments.v[i].max_index[group] = 0;
    }
}

void segment_direct(const struct files *f, int fd)
{
    if (f->direct != NULL) {
        f->direct(f->ctx, fd);
    }
}

int segment_zero(const struct files *f, int fd, uint64_t from, uint64_t to)
{
    static _Alignas(FILES_ALIGN) uint8_t zeros[SEGMENT_ZERO_SLICE]; /* A constant would take space in the program's file. */
    int64_t size = f->zeroed ? f->size(f->ctx, fd) : INT64_MAX;
    if (size < 0 || (uint64_t)size <= from) {
        return size < 0 ? (int)size : f->truncate(f->ctx, fd, to);
    }
    uint64_t unsynced = 0;
    for (uint64_t off = from; off < to;) {
        size_t n = to - off < sizeof zeros ? (size_t)(to - off) : sizeof zeros;
        ssize_t w = f->pwrite(f->ctx, fd, zeros, n, off);
        if (w < 0) {
            return (int)w;
        }
        off += n;
        unsynced += n;
        if (unsynced >= SEGMENT_ZERO_SLICE || off == to) {
            int err = f->sync(f->ctx, fd);
            if (err != 0) {
                return err;
            }
            unsynced = 0;
        }
    }
    return 0;
}

int segment_clear(const struct files *f, struct segment_file *file, uint64_t from, uint64_t to, bool large_blocks)
{
    int err = large_blocks && f->allocate != NULL ? f->allocate(f->ctx, file->fd, from, to) : -EOPNOTSUPP;
    if (err != -EOPNOTSUPP) {
        return err == 0 ? f->sync(f->ctx, file->fd) : err;
    }
    err = segment_zero(f, file->fd, from, to);
    file->written = err == 0 && file->written >= from ? to : file->written;
    return err;
}

/* Zeroes `from`, an old segment or nothing yet, and gives it the next number. */
static int make_ready(struct upkeep_side *s, const char *from, struct segment_file *out)
{
    const struct files *f = &s->files;
    out->fd = f->open(f->ctx, from, true);
    if (out->fd < 0) {
        return out->fd;
    }
    int64_t size = f->size(f->ctx, out->fd);
    int err = size < 0 ? (int)size : 0;
    /* A small spare is reused as it is if it would grow into the reserve. */
    if (s->have_spare && size >= SEGMENT_BYTES_FIRST && (uint64_t)size < out->bytes && size % BLOCK_ALIGN == 0 &&
        (s->low || !room_for(f, out->bytes - (uint64_t)size, s->reserve))) {
        out->bytes = (uint64_t)size;
    }
    if (err == 0 && (uint64_t)size > out->bytes) {
        err = f->truncate(f->ctx, out->fd, out->bytes);
    }
    segment_direct(f, out->fd);
    if (err == 0 && !(MUTANT("S30") && size > 0)) {
        err = segment_clear(f, out, 0, out->bytes, s->large_blocks && !s->low); /* Reallocating a spare may need free space. */
    }
    char name[FILE_NAME_BYTES];
    segment_name(name, out->number);
    int there = err == 0 ? f->open(f->ctx, name, false) : -ENOENT;
    if (there >= 0) { /* a rename would destroy it, whoever it belongs to */
        f->close(f->ctx, there);
        err = -EEXIST;
    }
    if (err == 0) {
        err = f->rename(f->ctx, from, name);
    }
    if (err == 0 && !MUTANT("S26")) {
        err = f->sync_dir(f->ctx);
    }
    if (err != 0) {
        f->close(f->ctx, out->fd);
        out->fd = -1;
    }
    return err;
}

/* The first segments are small and double, so that a new node has little to zero before it serves; later ones are whole. */
static uint64_t segment_size(const struct upkeep_side *s, uint64_t number)
{
    uint64_t bytes = number <= SEGMENT_DOUBLINGS ? (uint64_t)SEGMENT_BYTES_FIRST << (number - 1) : s->options.segment_bytes;
    return bytes < s->options.segment_bytes ? bytes : s->options.segment_bytes;
}

static uint64_t newest_number(const struct upkeep_side *s)
{
    return s->segments.n == 0 ? 0 : s->segments.v[s->segments.n - 1].number;
}

uint64_t segment_next_bytes(const struct upkeep_side *s)
{
    return segment_size(s, newest_number(s) + 1);
}

static enum store_status make_next(struct upkeep_side *s)
{
    const char *from = s->have_spare ? SPARE_NAME : PREPARE_NAME;
    struct segment_file f = {.fd = -1, .number = newest_number(s) + 1, .bytes = segment_next_bytes(s)};
    int err = s->have_spare || room_for(&s->files, f.bytes, s->reserve) ? make_ready(s, from, &f) : -ENOSPC;
    if (err != 0) {
        if (!s->have_spare) {
            s->files.unlink(s->files.ctx, from);
        }
        return io_error(&s->error, true, "prepare a segment as", from, err);
    }
    s->have_spare = false;
    s->ready = f;
    s->made = f.number;
    return STORE_OK;
}

enum store_status segments_prepare(struct upkeep_side *s)
{
    if (s->error.failed) {
        return STORE_FAILED;
    }
    if (s->made > newest_number(s)) {
        return STORE_OK;
    }
    enum store_status st = make_next(s);
    /* Once per segment: a log whose newest files vanished is told from one that never had them. */
    if (st == STORE_OK && s->identity.floor > 0) {
        st = write_floor(s);
        st = st == STORE_FULL ? STORE_OK : st;
    }
    return st;
}

enum store_status write_floor(struct upkeep_side *s)
{
    struct identity id = s->identity;
    id.floor = s->synced;
    int err = identity_write(&s->files, &id);
    return err == 0 ? STORE_OK : io_error(&s->error, true, "write", "IDENTITY", err);
}

enum store_status upkeep_write_cluster_meta(struct upkeep_side *s, slice_t known)
{
    if (s->error.failed) {
        return STORE_FAILED;
    }
    int err = cluster_meta_write(&s->files, known);
    enum store_status st = err == 0 ? STORE_OK : io_error(&s->error, true, "write", "KNOWN", err);
    if (st == STORE_OK && s->identity.format < IDENTITY_FORMAT) {
        uint16_t former = s->identity.format;
        s->identity.format = IDENTITY_FORMAT;
        st = write_floor(s);
        s->identity.format = st == STORE_OK ? IDENTITY_FORMAT : former;
    }
    return st;
}

/* Takes the oldest segment off the list when every entry in it is covered, and the next one's preamble, which speaks for it, is durable. 0: it stays. */
static uint64_t detach_oldest(struct upkeep_side *s, const uint64_t *limit, uint64_t *bytes)
{
    struct segment_list *l = &s->segments;
    bool ok = l->n > 1 && l->v[1].first_block <= s->synced;
    for (uint32_t g = 0; ok && g < s->options.groups; g++) {
        ok = l->v[0].max_index[g] <= limit[g];
    }
    if (!ok) {
        return 0;
    }
    uint64_t number = l->v[0].number;
    *bytes = l->v[0].bytes;
    s->gone = (struct segment_sum){s->gone.segments + 1, s->gone.bytes + l->v[0].bytes};
    free(l->v[0].max_index);
    memmove(l->v, l->v + 1, --l->n * sizeof *l->v);
    return number;
}

/* A segment that grew (append_longer) gives that back as soon as the log is done with it: the disk may be full because of it. */
static int cut_spare(const struct upkeep_side *s, uint64_t bytes)
{
    const struct files *f = &s->files;
    int fd = bytes > s->options.segment_bytes ? f->open(f->ctx, SPARE_NAME, false) : -1;
    int err = fd < 0 ? 0 : f->truncate(f->ctx, fd, s->options.segment_bytes);
    if (fd >= 0) {
        f->close(f->ctx, fd);
    }
    return err;
}

static enum store_status retire(struct upkeep_side *s, uint64_t number, uint64_t bytes)
{
    const struct files *f = &s->files;
    char name[FILE_NAME_BYTES];
    segment_name(name, number);
    bool recycle = !s->have_spare && !f->zeroed; /* there a new file is the cheaper one */
    int err = recycle ? f->rename(f->ctx, name, SPARE_NAME) : f->unlink(f->ctx, name);
    if (err == 0) {
        err = f->sync_dir(f->ctx);
    }
    err = err == 0 && recycle ? cut_spare(s, bytes) : err;
    s->spare_bytes = !recycle ? s->spare_bytes : bytes < s->options.segment_bytes ? bytes : s->options.segment_bytes;
    s->have_spare = s->have_spare || (recycle && err == 0);
    return err == 0 ? STORE_OK : io_error(&s->error, false, "retire", name, err);
}

enum store_status segments_trim(struct upkeep_side *s, const uint64_t *snapshot_index_per_group)
{
    if (s->error.failed) {
        return STORE_FAILED;
    }
    uint64_t *limit = xcalloc(s->options.groups, sizeof *limit);
    for (uint32_t g = 0; g < s->options.groups; g++) {
        uint64_t durable = s->snapshots[g].index;
        limit[g] = snapshot_index_per_group[g];
        limit[g] = limit[g] > durable && !MUTANT("W7") ? durable : limit[g];
    }
    enum store_status st = STORE_OK;
    uint64_t old, bytes;
    while (st == STORE_OK && (old = detach_oldest(s, limit, &bytes)) > 0) {
        st = retire(s, old, bytes);
    }
    free(limit);
    return st;
}
