/* The log side of the store: blocks into the current segment, one sync for all of them (docs/internals/disk.md, "Writing"; W1, W5, W8).
 *
 * Responsible for append, sync, rolling into the next segment, the clean end, and for poisoning. Opening is open.c,
 * which segments exist is segments.c, snapshots are snapshot.c.
 * Invariants: a block carries the number of the last block that was durable when it was written; everything in older
 * segments is durable before the first block of a new one is written; after a failed sync nothing is ever reported
 * durable again (W5, S28); an append that answers FULL has changed nothing (W8). */
#include "storage/embedded/embedded_private.h"

#include "utils/alloc.h"
#include "utils/assert.h"
#include "utils/mutant.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

/* Without a free descriptor nothing was written either. */
static bool is_full(int err)
{
    return err == -ENOSPC || err == -EDQUOT || err == -EMFILE || err == -ENFILE;
}

enum store_status io_error(struct side_error *t, bool may_be_full, const char *what, const char *path, int err)
{
    syn_assert(err < 0);
    bool full = may_be_full && is_full(err);
    if (!t->failed) { /* the first failure is the one to tell */
        snprintf(t->text, ERROR_BYTES, "cannot %s %s: %s%s", what, path, files_why(t->files, err),
                 full ? "" : t->files->why != NULL ? "; the process must stop" : "; the process must stop: what the disk holds is unknown now");
    }
    t->failed = t->failed || !full;
    return err == -ESTALE ? STORE_LOCKED : t->failed ? STORE_FAILED : STORE_FULL;
}

void log_begin_segment(struct log_side *s, uint64_t number, uint64_t bytes, uint64_t first_block)
{
    uint64_t *none = xcalloc(s->options.groups, sizeof *none);
    segment_list_put(&s->recent, &(struct segment){.number = number, .bytes = bytes, .first_block = first_block, .max_index = none}, s->options.groups);
    s->begun = (struct segment_sum){s->begun.segments + 1, s->begun.bytes + bytes};
    free(none);
}

static struct segment *current_segment(struct log_side *s)
{
    return &s->recent.v[s->recent.n - 1];
}

static void note_index(struct log_side *s, uint32_t group, uint64_t index)
{
    uint64_t *max = &current_segment(s)->max_index[group];
    *max = index > *max ? index : *max;
}

/* What is in this segment and before it will be nobody's. */
static void note_end(struct log_side *s, uint32_t group)
{
    current_segment(s)->max_index[group] = 0; /* it is not detached before it was synced, and another followed */
    s->ended[group] = (struct ended){current_segment(s)->number, s->next_block - 1};
}

void log_group_apply(struct log_side *s, const struct log_record *r)
{
    struct log_group *g = &s->groups[r->group];
    switch (r->type) {
    case LOG_HARD_STATE:
        if (r->commit == STORE_ENDED) {
            buf_clear(&g->notes);
            *g = (struct log_group){.notes = g->notes};
        }
        g->term = r->term;
        g->vote = r->vote;
        g->commit = r->commit;
        if (r->commit == STORE_ENDED) {
            note_end(s, r->group);
        }
        break;
    case LOG_ENTRIES:
        g->last_index = r->index + r->n_entries - 1;
        if (r->n_entries > 0) {
            note_index(s, r->group, g->last_index);
        }
        break;
    case LOG_SNAPSHOT_MARK:
        if (r->index >= g->mark_index) {
            g->mark_index = r->index;
            g->mark_term = r->term;
        }
        break;
    case LOG_NOTES:
        if (r->replace) {
            buf_clear(&g->notes);
        }
        buf_append_slice(&g->notes, r->run);
        break;
    case LOG_GROUP:
        *g = (struct log_group){r->term, r->vote, r->commit, r->mark_index, r->mark_term, r->last_index, g->notes};
        break;
    default:
        SYN_UNREACHABLE();
    }
    g->last_index = g->last_index < g->mark_index ? g->mark_index : g->last_index;
}

static void put_preamble(struct log_side *s, struct buf *out)
{
    for (uint32_t i = 0; i < s->options.groups; i++) {
        const struct log_group *g = &s->groups[i];
        log_put_group(out, &(struct log_record){.group = i, .term = g->term, .vote = g->vote, .commit = g->commit,
                                                .mark_index = g->mark_index, .mark_term = g->mark_term,
                                                .last_index = g->last_index});
    }
    for (uint32_t i = 0; i < s->options.groups; i++) {
        if (s->groups[i].notes.len > 0) {
            log_put_notes(out, i, true, buf_slice(&s->groups[i].notes));
        }
    }
}

/* The records are the node's own: a malformed one, or a gap, is a bug here and now, not a riddle at the next start. */
static void check_records(const struct log_side *s, slice_t records)
{
    struct reader r = reader_of(records);
    struct log_record rec;
    while (log_record_next(&r, s->options.groups, &rec)) {
        syn_assert(rec.type != LOG_GROUP);
    }
    syn_assert(reader_done(&r));
}

static void apply_records(struct log_side *s, slice_t records)
{
    struct reader r = reader_of(records);
    struct log_record rec;
    while (log_record_next(&r, s->options.groups, &rec)) {
        syn_assert(rec.type == LOG_HARD_STATE || s->groups[rec.group].commit != STORE_ENDED);
        syn_assert(rec.type != LOG_ENTRIES || rec.index <= s->groups[rec.group].last_index + 1);
        log_group_apply(s, &rec);
    }
}

/* Moves what it has to where it can be written from without the page cache; there it stays until it grows. */
static void align(struct buf *b)
{
    if ((uintptr_t)b->ptr % FILES_ALIGN != 0) {
        size_t cap = (b->cap + FILES_ALIGN - 1) / FILES_ALIGN * FILES_ALIGN;
        uint8_t *p = aligned_alloc(FILES_ALIGN, cap);
        syn_assert(p != NULL);
        memcpy(p, b->ptr, b->len);
        free(b->ptr);
        *b = (struct buf){.ptr = p, .len = b->len, .cap = cap};
    }
}

bool log_has_large_blocks(const struct log_side *s)
{
    return s->usual_block_bytes > s->options.segment_bytes / LARGE_BLOCKS_PER_SEGMENT;
}

/* Returns the offset up to which zeros must follow a block that ends at `end`. They overwrite what a failed write has left. In a segment that was only allocated,
 * they complete the last page, which the kernel would do more slowly, and spare the next small blocks an update of the file's metadata. */
static uint64_t padded_end(const struct log_side *s, const struct segment_file *f, uint64_t end)
{
    if (end > f->written && s->files.allocate != NULL) {
        uint64_t wanted = end + (log_has_large_blocks(s) ? 0 : SEGMENT_ZERO_SLICE), limit = f->bytes / BLOCK_ALIGN * BLOCK_ALIGN;
        wanted = (wanted + FILES_ALIGN - 1) / FILES_ALIGN * FILES_ALIGN;
        end = wanted < limit ? wanted : limit;
    }
    return s->scratch_segment == f->number && s->scratch_end > end ? s->scratch_end : end;
}

/* Builds a block for this place and writes it there; the writer itself does not move on. */
static enum store_status write_block(struct log_side *s, enum block_kind kind, struct segment_file *f, uint64_t off,
                                     struct block_header *h)
{
    struct buf *b = &s->block;
    *h = (struct block_header){.kind = (uint16_t)kind, .node_uuid = s->node_uuid, .segment = f->number,
                               .segment_bytes = f->bytes, .number = s->next_block,
                               .synced = s->synced, .prev_crc = s->prev_crc};
    block_seal(b, h);
    uint64_t end = padded_end(s, f, off + b->len);
    size_t len = (size_t)(end - off);
    /* A virtual disk fills new space twice as fast if the pages of the buffer line up with those of the file. */
    size_t skip = end > f->written ? (size_t)(off % FILES_ALIGN) : 0;
    buf_reserve(b, skip + len - b->len);
    align(b);
    if (skip > 0) {
        memmove(b->ptr + skip, b->ptr, b->len);
    }
    memset(b->ptr + skip + b->len, 0, len - b->len);
    ssize_t n = s->files.pwrite(s->files.ctx, f->fd, b->ptr + skip, len, off);
    if (n < 0) {
        char name[FILE_NAME_BYTES];
        segment_name(name, f->number);
        s->scratch_end = end;
        s->scratch_segment = f->number;
        return io_error(&s->error, true, "write", name, (int)n);
    }
    syn_assert((size_t)n == len);
    f->written = end > f->written ? end : f->written;
    return STORE_OK;
}

static void advance(struct log_side *s, uint64_t off, const struct block_header *h)
{
    s->off = off + block_span(h->body_len);
    s->usual_block_bytes = (s->usual_block_bytes * 7 + block_span(h->body_len)) / 8;
    s->prev_crc = h->header_crc;
    s->next_block++;
    s->scratch_end = 0;
    s->dirty = true;
}

static void begin_block(struct log_side *s)
{
    buf_clear(&s->block);
    memset(buf_reserve(&s->block, BLOCK_HEADER_BYTES), 0, BLOCK_HEADER_BYTES);
    s->block.len = BLOCK_HEADER_BYTES;
}

static enum store_status extend(struct log_side *s, struct segment_file *f, uint64_t bytes)
{
    int err = segment_clear(&s->files, f, f->bytes, bytes, log_has_large_blocks(s));
    if (err != 0) {
        char name[FILE_NAME_BYTES];
        segment_name(name, f->number);
        s->files.truncate(s->files.ctx, f->fd, f->bytes);
        return io_error(&s->error, true, "extend", name, err);
    }
    f->bytes = bytes;
    return STORE_OK;
}

/* The block becomes the first of the next segment: preamble and records in one, so that there is no state between. */
static enum store_status append_rolling(struct log_side *s, slice_t records)
{
    struct segment_file *next = &s->next;
    begin_block(s);
    put_preamble(s, &s->block);
    buf_append_slice(&s->block, records);
    uint64_t span = block_span(s->block.len - BLOCK_HEADER_BYTES);
    enum store_status st = span > next->bytes ? extend(s, next, span) : STORE_OK;
    struct block_header h;
    if (st != STORE_OK || (st = write_block(s, BLOCK_PREAMBLE, next, 0, &h)) != STORE_OK) {
        return st;
    }
    if (s->file.fd >= 0) {
        s->files.close(s->files.ctx, s->file.fd);
    }
    s->file = *next;
    next->fd = -1;
    log_begin_segment(s, s->file.number, s->file.bytes, h.number);
    advance(s, 0, &h);
    return STORE_OK;
}

static enum store_status append_here(struct log_side *s, slice_t records)
{
    struct block_header h;
    begin_block(s);
    buf_append_slice(&s->block, records);
    enum store_status st = write_block(s, BLOCK_RECORDS, &s->file, s->off, &h);
    if (st == STORE_OK) {
        advance(s, s->off, &h);
    }
    return st;
}

/* The upkeep side is late with the next segment, since a job of it takes long: this one becomes longer by a little. */
static enum store_status append_longer(struct log_side *s, slice_t records)
{
    uint64_t end = s->off + block_span(records.len), bytes = s->file.bytes + SEGMENT_ZERO_SLICE;
    bytes = bytes < end ? end : bytes;
    if (!room_for(&s->files, bytes - s->file.bytes, s->reserve)) {
        return io_error(&s->error, true, "extend", "the log", -ENOSPC);
    }
    enum store_status st = extend(s, &s->file, bytes);
    s->begun.bytes += s->file.bytes - current_segment(s)->bytes;
    current_segment(s)->bytes = s->file.bytes;
    return st == STORE_OK ? append_here(s, records) : st;
}

enum store_status log_append(struct log_side *s, slice_t records)
{
    if (s->error.failed) {
        return STORE_FAILED;
    }
    check_records(s, records);
    syn_assert(records.len <= BLOCK_BODY_MAX / 2);
    bool fits = s->file.fd >= 0 && s->off + block_span(records.len) <= s->file.bytes;
    enum store_status st = fits ? STORE_OK : log_sync(s); /* what is older is durable before it goes on elsewhere, or the file changes */
    if (st == STORE_OK) {
        st = fits ? append_here(s, records) : s->next.fd >= 0 ? append_rolling(s, records) : append_longer(s, records);
    }
    if (st == STORE_OK) {
        apply_records(s, records);
    }
    return st;
}

enum store_status log_sync(struct log_side *s)
{
    if (s->error.failed) {
        return STORE_FAILED;
    }
    if (!s->dirty) {
        return STORE_OK;
    }
    int err = MUTANT("S29") ? 0 : s->files.sync(s->files.ctx, s->file.fd);
    if (err != 0 && MUTANT("S28")) {
        err = s->files.sync(s->files.ctx, s->file.fd);
    }
    if (err != 0) {
        char name[FILE_NAME_BYTES];
        segment_name(name, s->file.number);
        return io_error(&s->error, false, "sync", name, err);
    }
    s->dirty = false;
    s->synced = s->next_block - 1;
    return STORE_OK;
}

bool log_end(struct log_side *s)
{
    struct block_header h;
    if (s->file.fd < 0 || log_sync(s) != STORE_OK) {
        return false;
    }
    if (s->off + block_span(0) <= s->file.bytes) {
        begin_block(s);
        if (write_block(s, BLOCK_END, &s->file, s->off, &h) != STORE_OK) {
            return false;
        }
        advance(s, s->off, &h);
    }
    return log_sync(s) == STORE_OK;
}
