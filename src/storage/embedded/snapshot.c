/* The snapshots of a store: written beside the newest, swapped in when durable (docs/internals/disk.md, "Snapshot files"; W6, W7, S15, S26).
 *
 * Responsible for the life of snapshot files; their format is snapshot_file.c's. Runs on the upkeep side.
 * Invariants: a group's newest snapshot is whole, synced, and its name is in a synced directory before its index is
 * visible to trim (W7) or the older one is removed; the newest never goes backwards; a received file becomes the newest
 * only after all of it was verified, however many of its chunks looked right. */
#include "storage/embedded/snapshot_file.h"
#include "storage/embedded/embedded_private.h"

#include "utils/assert.h"
#include "utils/crc32c.h"
#include "utils/mutant.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

enum {
    /* A snapshot is synced whenever it has grown by this much. One sync of gigabytes would hold up the log's syncs, and the reads of consumers. */
    SYNC_EVERY_BYTES = 8 << 20,
    VERIFY_AHEAD_BYTES = 1 << 20,
};

static void tmp_name(char out[FILE_NAME_BYTES], uint32_t group, uint64_t index)
{
    snapshot_name(out, group, index);
    strcat(out, ".tmp");
}

static enum store_status refuse(struct upkeep_side *s, uint32_t group, uint64_t index, uint64_t at, const char *why)
{
    char name[FILE_NAME_BYTES];
    snapshot_name(name, group, index);
    snprintf(s->error.text, ERROR_BYTES, "%s, offset %" PRIu64 ": %s", name, at, why);
    return STORE_CORRUPT;
}

void snapshot_abort(struct upkeep_side *s, uint32_t group)
{
    syn_assert(group < s->options.groups);
    struct snapshot_writer *w = &s->snapshots[group].writer;
    if (w->fd < 0) {
        return;
    }
    char tmp[FILE_NAME_BYTES];
    tmp_name(tmp, group, w->index);
    s->files.close(s->files.ctx, w->fd);
    w->fd = -1;
    s->files.unlink(s->files.ctx, tmp); /* if it stays, the next start removes it */
    if (w->raw) {
        backlog_forget_received(s, group, buf_slice(&w->attached));
        buf_clear(&w->attached);
    }
}

/* A failed write: without room the snapshot is given up and may be tried again later; otherwise the disk is bad. */
static enum store_status write_failed(struct upkeep_side *s, uint32_t group, const char *what, int err)
{
    char tmp[FILE_NAME_BYTES];
    tmp_name(tmp, group, s->snapshots[group].writer.index);
    enum store_status st = io_error(&s->error, true, what, tmp, err);
    snapshot_abort(s, group);
    return st;
}

static int writer_begin(struct upkeep_side *s, uint32_t group, uint64_t index, uint64_t term, bool raw)
{
    struct snapshot_writer *w = &s->snapshots[group].writer;
    char tmp[FILE_NAME_BYTES];
    snapshot_abort(s, group);
    tmp_name(tmp, group, index);
    int fd = s->files.open(s->files.ctx, tmp, true);
    if (raw || w->attach_index != index) {
        buf_clear(&w->attached);
    }
    buf_clear(&w->head);
    *w = (struct snapshot_writer){.fd = fd, .raw = raw, .index = index, .term = term, .attached = w->attached, .head = w->head,
                                  .attach_index = raw ? 0 : index};
    return fd < 0 ? fd : s->files.truncate(s->files.ctx, fd, 0);
}

static int writer_put(struct upkeep_side *s, struct snapshot_writer *w, slice_t bytes)
{
    ssize_t n = bytes.len == 0 ? 0 : s->files.pwrite(s->files.ctx, w->fd, bytes.ptr, bytes.len, w->file_bytes);
    if (n < 0) {
        return (int)n;
    }
    bool sync_due = w->file_bytes % SYNC_EVERY_BYTES + bytes.len >= SYNC_EVERY_BYTES;
    w->file_bytes += bytes.len;
    w->file_crc = crc32c(w->file_crc, bytes.ptr, bytes.len);
    return sync_due ? s->files.sync(s->files.ctx, w->fd) : 0;
}

/* Header, chunks and end as this call's bytes of the snapshot make them necessary. */
static int writer_put_chunk(struct upkeep_side *s, uint32_t group, struct snapshot_writer *w, slice_t chunk, bool last)
{
    struct buf b = {0};
    if (w->file_bytes == 0) {
        snapshot_put_header(&b, group, w->index, w->term, buf_slice(&w->attached));
    }
    while (chunk.len > 0) {
        size_t n = chunk.len < SNAPSHOT_CHUNK_MAX ? chunk.len : SNAPSHOT_CHUNK_MAX;
        snapshot_put_chunk(&b, w->chunks++, slice_of(chunk.ptr, n));
        w->raw_bytes += n;
        chunk = slice_of(chunk.ptr + n, chunk.len - n);
    }
    int err = writer_put(s, w, buf_slice(&b));
    if (err == 0 && last) {
        buf_clear(&b);
        snapshot_put_end(&b, w->chunks, w->raw_bytes, w->file_bytes, w->file_crc);
        err = writer_put(s, w, buf_slice(&b));
    }
    buf_fini(&b);
    return err;
}

static void forget_verified(struct snapshot *n)
{
    snapshot_decoder_fini(&n->verified);
    n->verified = (struct snapshot_decoder){0};
}

/* The synced file takes its name; only then is it the newest, and only then does the older one go. */
static enum store_status publish(struct upkeep_side *s, uint32_t group)
{
    const struct files *f = &s->files;
    struct snapshot *n = &s->snapshots[group];
    char tmp[FILE_NAME_BYTES], name[FILE_NAME_BYTES], old[FILE_NAME_BYTES];
    tmp_name(tmp, group, n->writer.index);
    snapshot_name(name, group, n->writer.index);
    uint64_t before = n->index;
    snapshot_name(old, group, before);
    int err = f->rename(f->ctx, tmp, name);
    if (err == 0 && !MUTANT("S26")) {
        err = f->sync_dir(f->ctx);
    }
    if (err != 0) {
        return io_error(&s->error, false, "rename", tmp, err);
    }
    f->close(f->ctx, n->writer.fd);
    n->writer.fd = -1;
    bool remove = before > 0 && before != n->writer.index && !snapshot_keep_if_held(n);
    n->bytes = n->writer.file_bytes;
    n->term = n->writer.term;
    forget_verified(n);
    n->read_at = (struct snapshot_position){0};
    buf_clear(&n->attached);
    buf_append_slice(&n->attached, buf_slice(&n->writer.attached));
    buf_clear(&n->writer.attached);
    n->writer.attach_index = 0;
    n->index = n->writer.index;
    err = remove ? f->unlink(f->ctx, old) : 0;
    if (err == 0 && remove) {
        err = f->sync_dir(f->ctx);
    }
    return err == 0 ? STORE_OK : io_error(&s->error, false, "remove", old, err);
}

enum store_status snapshot_write(struct upkeep_side *s, uint32_t group, uint64_t index, uint64_t term, uint64_t offset,
                                       slice_t chunk, bool last)
{
    syn_assert(group < s->options.groups && index > 0);
    struct snapshot_writer *w = &s->snapshots[group].writer;
    if (s->error.failed) {
        return STORE_FAILED;
    }
    if (index < s->snapshots[group].index) {
        return refuse(s, group, index, 0, "a newer one is here already");
    }
    if (offset == 0 && w->attach_refused && w->attach_index == index) {
        return refuse(s, group, index, 0, "the backlog files that it needs could not be attached");
    }
    int err = offset == 0 ? writer_begin(s, group, index, term, false) : 0;
    if (err == 0 && (w->fd < 0 || w->raw || w->index != index || w->term != term || w->received != offset)) {
        return refuse(s, group, index, offset, w->fd < 0 ? "an earlier write has failed" : "a chunk came out of order");
    }
    err = err == 0 ? writer_put_chunk(s, group, w, chunk, last) : err;
    w->received += chunk.len;
    if (err == 0 && last) {
        err = s->files.sync(s->files.ctx, w->fd);
    }
    if (err != 0) {
        return write_failed(s, group, "write", err);
    }
    if (!last) {
        return STORE_OK;
    }
    enum store_status st = backlog_sync(s, group, buf_slice(&w->attached), buf_slice(&s->snapshots[group].attached));
    if (st != STORE_OK) {
        snapshot_abort(s, group);
        return st;
    }
    return publish(s, group);
}

enum store_status snapshot_attach(struct upkeep_side *s, uint32_t group, uint64_t index, slice_t pairs)
{
    syn_assert(group < s->options.groups && index > 0 && snapshot_list_bad(pairs) == NULL);
    struct snapshot_writer *w = &s->snapshots[group].writer;
    if (s->error.failed) {
        return STORE_FAILED;
    }
    snapshot_abort(s, group);
    buf_clear(&w->attached);
    w->attach_index = index;
    w->attach_refused = pairs.len > SNAPSHOT_ATTACHED_MAX * 16;
    if (w->attach_refused) {
        return refuse(s, group, index, 0, "it needs more backlog files than a snapshot can name");
    }
    buf_append_slice(&w->attached, pairs);
    return STORE_OK;
}

/* Header and list, however few bytes come at a time; chunk becomes what lies behind them. */
static const char *take_head(struct upkeep_side *s, uint32_t group, struct snapshot_writer *w, slice_t *chunk, int *err)
{
    const char *why = NULL;
    size_t had = w->head.len;
    buf_append_slice(&w->head, *chunk);
    size_t head = snapshot_get_header(buf_slice(&w->head), group, w->index, &w->attached, &why);
    if (head == SIZE_MAX) {
        return why;
    }
    size_t took = head == 0 ? chunk->len : head - had;
    *chunk = slice_of(chunk->ptr + took, chunk->len - took);
    w->received += took;
    if (head > 0) {
        w->head_bytes = head;
        w->attached_bytes = backlog_total(buf_slice(&w->attached));
        *err = writer_put(s, w, slice_of(w->head.ptr, head));
        buf_fini(&w->head);
    }
    return NULL;
}

/* What is received is the header with its list, the attached files, and the rest of the snapshot: each byte goes where it belongs. NULL and
 * *err 0: well. */
static const char *put_received(struct upkeep_side *s, uint32_t group, struct snapshot_writer *w, slice_t chunk, int *err)
{
    const char *why = w->head_bytes == 0 && chunk.len > 0 ? take_head(s, group, w, &chunk, err) : NULL;
    if (why != NULL) {
        return why;
    }
    uint64_t end = w->head_bytes + w->attached_bytes;
    if (*err == 0 && chunk.len > 0 && w->received < end) {
        size_t take = end - w->received < chunk.len ? (size_t)(end - w->received) : chunk.len;
        *err = backlog_write_attached(s, group, w, w->received - w->head_bytes, slice_of(chunk.ptr, take));
        if (*err == -EBADMSG) {
            *err = 0;
            return "one of its backlog files is damaged where it comes from";
        }
        chunk = slice_of(chunk.ptr + take, chunk.len - take);
        w->received += take;
    }
    *err = *err == 0 ? writer_put(s, w, chunk) : *err;
    w->received += chunk.len;
    return NULL;
}

enum store_status snapshot_write_raw(struct upkeep_side *s, uint32_t group, uint64_t index, uint64_t term, uint64_t offset,
                                           slice_t chunk, bool last)
{
    if (group >= s->options.groups || index == 0) {
        return refuse(s, group, index, 0, "there is no such group or index");
    }
    struct snapshot *n = &s->snapshots[group];
    struct snapshot_writer *w = &n->writer;
    if (s->error.failed) {
        return STORE_FAILED;
    }
    if (index < n->index) {
        return refuse(s, group, index, 0, "a newer one is here already");
    }
    int err = offset == 0 ? writer_begin(s, group, index, term, true) : 0;
    if (err == 0 && (w->fd < 0 || !w->raw || w->index != index || w->term != term || w->received != offset)) {
        return refuse(s, group, index, 0, "a chunk came out of order, or after the transfer was given up");
    }
    const char *bad = err == 0 ? put_received(s, group, w, chunk, &err) : NULL;
    if (bad != NULL) {
        snapshot_abort(s, group);
        return refuse(s, group, index, 0, bad);
    }
    err = err == 0 && last ? s->files.sync(s->files.ctx, w->fd) : err;
    if (err != 0) {
        return write_failed(s, group, "write", err);
    }
    if (!last) {
        return STORE_OK;
    }
    const char *why = NULL;
    uint64_t at = 0;
    enum snapshot_result r = snapshot_walk(&s->files, w->fd, group, index, term, NULL, NULL, &at, &why, &err);
    if (r == SNAPSHOT_OK && w->received < w->head_bytes + w->attached_bytes) {
        r = SNAPSHOT_BAD;
        why = "its backlog files are not complete";
    }
    if (r == SNAPSHOT_OK) {
        err = backlog_publish(s, group, buf_slice(&w->attached));
        return err == 0 ? publish(s, group) : io_error(&s->error, false, "rename", "a received backlog file", err);
    }
    snapshot_abort(s, group);
    return r == SNAPSHOT_IO ? io_error(&s->error, false, "read", "a received snapshot", err)
                            : refuse(s, group, index, at, why);
}

static enum store_status open_for_reading(struct upkeep_side *s, uint32_t group, uint64_t index, int *fd)
{
    if (s->error.failed) {
        return STORE_FAILED;
    }
    if (snapshot_find(s, group, index) == NULL) {
        return refuse(s, group, index, 0, "it is neither the newest here nor held");
    }
    char name[FILE_NAME_BYTES];
    snapshot_name(name, group, index);
    *fd = s->files.open(s->files.ctx, name, false);
    if (*fd == -ENOENT) {
        return refuse(s, group, index, 0, "the file was deleted");
    }
    return *fd < 0 ? io_error(&s->error, false, "open", name, *fd) : STORE_OK;
}

/* Verifies the snapshot's file up to offset `upto`, so that damage is found here and not when a backup is restored. Reading all of a large file at once
 * would keep other jobs waiting. */
static enum store_status verify(struct upkeep_side *s, uint32_t group, struct snapshot *n, int fd, uint64_t upto)
{
    struct snapshot_decoder *d = &n->verified;
    struct buf bytes = {0}, content = {0};
    ssize_t got = 0;
    d->group = group;
    d->index = n->index;
    d->term = n->term;
    for (uint64_t at; got >= 0 && d->error == NULL && !d->ended && (at = snapshot_decoder_file_offset(d)) < upto;) {
        size_t want = n->bytes - at < VERIFY_AHEAD_BYTES ? (size_t)(n->bytes - at) : VERIFY_AHEAD_BYTES;
        got = want > 0 ? s->files.pread(s->files.ctx, fd, buf_reserve(&bytes, want), want, at) : 0;
        d->error = got == 0 ? "the file ends too early" : NULL;
        for (slice_t in = slice_of(bytes.ptr, got > 0 ? (size_t)got : 0); in.len > 0 && snapshot_decode(d, &in, &content);) {
            buf_clear(&content);
        }
    }
    buf_fini(&bytes);
    buf_fini(&content);
    enum store_status st = got < 0 ? io_error(&s->error, false, "read", "a snapshot", (int)got) :
                           d->error != NULL ? refuse(s, group, n->index, d->file_bytes, d->error) : STORE_OK;
    if (st != STORE_OK) {
        forget_verified(n);
    } else if (d->ended) {
        snapshot_decoder_fini(d);
    }
    return st;
}

/* 0, or -errno; -ENODATA: something is shorter than it was. */
static int read_virtual(struct upkeep_side *s, uint32_t group, slice_t attached, int fd, uint64_t offset, size_t want, struct buf *out)
{
    uint64_t head = SNAPSHOT_HEADER_BYTES + (attached.len > 0 ? attached.len + 4 : 0), extra = backlog_total(attached);
    while (want > 0) {
        bool in_files = offset >= head && offset < head + extra;
        uint64_t end = offset < head ? head : in_files ? head + extra : UINT64_MAX;
        size_t take = end - offset < want ? (size_t)(end - offset) : want;
        int err = 0;
        if (in_files) {
            err = backlog_read_attached(s, group, attached, offset - head, take, out);
        } else {
            ssize_t got = s->files.pread(s->files.ctx, fd, buf_reserve(out, take), take, offset < head ? offset : offset - extra);
            err = got < 0 ? (int)got : (size_t)got < take ? -ENODATA : 0;
            out->len += err == 0 ? take : 0;
        }
        if (err != 0) {
            return err;
        }
        offset += take;
        want -= take;
    }
    return 0;
}

enum store_status snapshot_read_raw(struct upkeep_side *s, uint32_t group, uint64_t index, uint64_t offset, uint32_t max,
                                          struct buf *out, bool *last)
{
    int fd;
    *last = false;
    enum store_status st = open_for_reading(s, group, index, &fd);
    if (st != STORE_OK) {
        return st;
    }
    struct snapshot *n = snapshot_find(s, group, index);
    uint64_t files = backlog_total(buf_slice(&n->attached)), total = n->bytes + files;
    st = verify(s, group, n, fd, (offset > files && offset <= total ? offset - files : 0) + max + VERIFY_AHEAD_BYTES);
    if (st == STORE_OK && offset <= total) {
        size_t want = total - offset < max ? (size_t)(total - offset) : max;
        int err = read_virtual(s, group, buf_slice(&n->attached), fd, offset, want, out);
        *last = err == 0 && offset + want == total;
        st = err == -ENODATA ? refuse(s, group, index, 0, "the file, or one of its backlog files, was cut") :
             err != 0 ? io_error(&s->error, false, "read", "a snapshot", err) : STORE_OK;
    } else if (st == STORE_OK) {
        st = refuse(s, group, index, 0, "the offset lies beyond its end");
    }
    s->files.close(s->files.ctx, fd);
    return st;
}

enum store_status snapshot_read(struct upkeep_side *s, uint32_t group, uint64_t index, uint64_t offset, uint32_t max, struct buf *out)
{
    int fd;
    enum store_status st = open_for_reading(s, group, index, &fd);
    if (st != STORE_OK) {
        return st;
    }
    struct snapshot *n = snapshot_find(s, group, index);
    if (n->read_at.off == 0 || n->read_at.raw > offset) {
        n->read_at = (struct snapshot_position){.off = SNAPSHOT_HEADER_BYTES + (n->attached.len > 0 ? n->attached.len + 4 : 0)};
    }
    const char *why = NULL;
    int err = 0;
    enum snapshot_result r = snapshot_read_part(&s->files, fd, n->bytes - SNAPSHOT_END_BYTES, &n->read_at, offset, max, out, &why, &err);
    s->files.close(s->files.ctx, fd);
    return r == SNAPSHOT_IO ? io_error(&s->error, false, "read", "a snapshot", err) : r == SNAPSHOT_BAD ? refuse(s, group, index, 0, why) : STORE_OK;
}

enum store_status snapshot_load(struct upkeep_side *s, uint32_t group, uint64_t index,
                                      bool (*fn)(void *arg, slice_t piece), void *arg)
{
    int fd;
    enum store_status st = open_for_reading(s, group, index, &fd);
    if (st == STORE_OK) {
        const char *why = NULL;
        int err = 0;
        uint64_t at = 0;
        enum snapshot_result r = snapshot_walk(&s->files, fd, group, index, snapshot_find(s, group, index)->term, fn, arg, &at, &why, &err);
        st = r == SNAPSHOT_IO ? io_error(&s->error, false, "read", "a snapshot", err) : r == SNAPSHOT_BAD ? refuse(s, group, index, at, why) : STORE_OK;
        s->files.close(s->files.ctx, fd);
    }
    return st;
}

/* The snapshot goes before the backlog files that it names, each for good: what a crash leaves is whole, or nobody's. */
enum store_status snapshot_drop(struct upkeep_side *s, uint32_t group)
{
    syn_assert(group < s->options.groups);
    struct snapshot *n = &s->snapshots[group];
    uint64_t index = n->index;
    enum store_status st = snapshot_hold(s, group, NULL, 0);
    if (st != STORE_OK) {
        return st;
    }
    snapshot_abort(s, group);
    if (index > 0) {
        char name[FILE_NAME_BYTES];
        snapshot_name(name, group, index);
        int err = s->files.unlink(s->files.ctx, name);
        err = err == 0 ? s->files.sync_dir(s->files.ctx) : err;
        if (err != 0) {
            return io_error(&s->error, false, "remove", name, err);
        }
    }
    n->index = 0;
    n->term = n->bytes = 0;
    forget_verified(n);
    buf_clear(&n->attached);
    buf_clear(&n->writer.attached);
    n->writer.attach_index = 0;
    segments_let_go(s, group);
    return backlog_keep(s, group, NULL, 0);
}
