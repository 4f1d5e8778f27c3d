/* Reads entries back from the log: at start-up, to replay those that no snapshot covers, and for followers that need
 * entries which are no longer in memory (docs/internals/disk.md, "Entries that are read back").
 *
 * Callers request only committed entries, but the log may also contain uncommitted ones that a later entry with the
 * same index replaced. An entry is therefore returned only when a later hard state (a record of the term, vote and
 * commit index) shows that its index is committed, or when the durable log ends without replacing it.
 *
 * This code runs on the store's upkeep thread while another thread appends, so it ignores blocks that are not synced
 * yet. A few readers keep their position and read-ahead entries between calls, so that sequential reads load each block
 * once. */
#include "storage/embedded/embedded_private.h"

#include "utils/alloc.h"
#include "utils/assert.h"
#include "utils/crc32c.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

static void reader_begin(struct log_reader *r, uint32_t group, uint64_t from, uint64_t segment, uint64_t ended_block)
{
    replay_fini(&r->held);
    *r = (struct log_reader){.group = group, .at = {segment, 0}, .ended_block = ended_block};
    r->held = (struct replay){.left = from - 1, .base = from - 1, .mark_index = from - 1, .hold_bytes = UINT64_MAX};
}

void log_readers_fini(struct upkeep_side *s)
{
    for (size_t i = 0; i < LOG_READERS; i++) {
        replay_fini(&s->readers[i].held);
    }
}

/* Finds the segment with this number or, if `number` is 0, the first segment that may have an entry of the group at or
 * after `index`. Returns false if there is none. */
static bool find_segment(struct upkeep_side *s, uint32_t group, uint64_t index, uint64_t number, struct segment *out)
{
    bool found = false;
    for (size_t i = 0; i < s->segments.n && !found; i++) {
        const struct segment *g = &s->segments.v[i];
        found = number > 0 ? g->number == number : g->max_index[group] >= index;
        *out = *g;
    }
    return found;
}

/* Returns a reader whose next entry is the group's entry `from`. If there is none, it moves the least recently used
 * reader there. Returns NULL if no segment has the entry. */
static struct log_reader *reader_of_group(struct upkeep_side *s, uint32_t group, uint64_t from)
{
    struct log_reader *oldest = &s->readers[0];
    struct segment g;
    uint64_t ended_block = s->ended[group].block;
    for (size_t i = 0; i < LOG_READERS; i++) {
        struct log_reader *r = &s->readers[i];
        if (r->at.segment > 0 && r->group == group && r->ended_block == ended_block && r->held.base + 1 == from &&
            find_segment(s, group, 0, r->at.segment, &g)) {
            return r;
        }
        oldest = r->used < oldest->used ? r : oldest;
    }
    if (!find_segment(s, group, from, 0, &g)) {
        return NULL;
    }
    reader_begin(oldest, group, from, g.number, ended_block);
    return oldest;
}

/* Applies one log record to the reader. If this node once had a replica of the group that was removed, a STORE_ENDED
 * record in the block r->ended_block marks the removal, and the records before it are skipped. Returns false if the
 * record is inconsistent with those before it. */
static bool apply_record(struct log_reader *r, const struct log_record *rec, uint64_t block)
{
    if (rec->type == LOG_HARD_STATE && rec->commit == STORE_ENDED) {
        r->begun = r->begun || block == r->ended_block;
        return true;
    }
    bool ours = block > r->ended_block || (block == r->ended_block && r->begun),
         old = rec->type == LOG_SNAPSHOT_MARK && rec->index <= r->held.mark_index;
    /* A start also logs a mark for the node's own snapshot. An archive may still need the entries before it. */
    if (ours && rec->type == LOG_SNAPSHOT_MARK && replay_holds(&r->held, rec->index, rec->term)) {
        return true;
    }
    return !ours || old || rec->type == LOG_NOTES || replay_apply(&r->held, rec, false) == NULL;
}

static bool apply_records(struct upkeep_side *s, struct log_reader *r, uint64_t block)
{
    struct reader in = reader_of(buf_slice(&s->read_body));
    struct log_record rec;
    while (log_record_next(&in, s->options.groups, &rec)) {
        if (rec.group == r->group && !apply_record(r, &rec, block)) {
            return false;
        }
    }
    return reader_done(&in);
}

enum next { NEXT_BLOCK, NEXT_END, NEXT_BAD };

/* Reads the next block of the open segment into s->read_body. Returns NEXT_END if the segment has no further durable
 * block. */
static enum next next_block(struct upkeep_side *s, struct log_position *at, int fd, uint64_t size, uint64_t *number)
{
    const struct files *f = &s->files;
    uint8_t header[BLOCK_HEADER_BYTES];
    struct block_header h;
    if (at->off + BLOCK_ALIGN > size) {
        return NEXT_END;
    }
    ssize_t n = f->pread(f->ctx, fd, header, sizeof header, at->off);
    if (n != sizeof header) {
        return NEXT_BAD;
    }
    enum block_check check = block_header_decode(header, &h);
    if (check != BLOCK_OK || h.number > s->synced || h.segment != at->segment ||
        block_span(h.body_len) > size - at->off) {
        return NEXT_END;
    }
    buf_clear(&s->read_body);
    n = f->pread(f->ctx, fd, buf_reserve(&s->read_body, h.body_len), h.body_len, at->off + BLOCK_HEADER_BYTES);
    if (n != (ssize_t)h.body_len || crc32c(0, s->read_body.ptr, h.body_len) != h.body_crc) {
        return NEXT_BAD;
    }
    s->read_body.len = h.body_len;
    at->off += block_span(h.body_len);
    *number = h.number;
    return NEXT_BLOCK;
}

static int open_segment(const struct upkeep_side *s, uint64_t number, uint64_t *size)
{
    const struct files *f = &s->files;
    char name[FILE_NAME_BYTES];
    segment_name(name, number);
    int fd = f->open(f->ctx, name, false);
    int64_t bytes = fd < 0 ? fd : f->size(f->ctx, fd);
    if (fd >= 0 && bytes < 0) {
        f->close(f->ctx, fd);
    }
    *size = bytes < 0 ? 0 : (uint64_t)bytes;
    return bytes < 0 ? -1 : fd;
}

/* Returns the highest index, at most `upto`, that the reader has read and knows to be committed. */
static uint64_t last_committed(const struct log_reader *r, uint64_t upto)
{
    const struct replay *g = &r->held;
    uint64_t last = replay_last(g), committed = g->commit < last ? g->commit : last;
    return committed < upto ? committed : upto;
}

/* Reads blocks until the reader has a committed entry to return, or the segment ends. */
static enum next read_segment(struct upkeep_side *s, struct log_reader *r, uint64_t upto)
{
    uint64_t size, number, base = r->held.base;
    int fd = open_segment(s, r->at.segment, &size);
    enum next st = fd < 0 ? NEXT_BAD : NEXT_BLOCK;
    while (st == NEXT_BLOCK && last_committed(r, upto) <= r->held.base) {
        st = next_block(s, &r->at, fd, size, &number);
        /* The base moves if a received snapshot has replaced the requested entries. */
        st = st == NEXT_BLOCK && (!apply_records(s, r, number) || r->held.base != base) ? NEXT_BAD : st;
    }
    if (fd >= 0) {
        s->files.close(s->files.ctx, fd);
    }
    return st;
}

static enum store_status entries_missing(struct upkeep_side *s, uint32_t group, uint64_t from)
{
    snprintf(s->error.text, ERROR_BYTES,
             "entries of group %" PRIu32 " from %" PRIu64 " on cannot be read back from the log", group, from);
    return STORE_CORRUPT;
}

enum store_status log_read(struct upkeep_side *s, uint32_t group, uint64_t from, uint64_t upto, struct buf *run,
                           uint32_t *n_entries)
{
    syn_assert(group < s->options.groups && from > 0 && from <= upto);
    if (s->error.failed) {
        return STORE_FAILED;
    }
    struct log_reader *r = reader_of_group(s, group, from);
    struct segment next;
    enum next st = r != NULL ? NEXT_BLOCK : NEXT_BAD;
    while (st == NEXT_BLOCK) {
        st = read_segment(s, r, upto);
        if (st == NEXT_END && find_segment(s, group, 0, r->at.segment + 1, &next)) {
            r->at = (struct log_position){r->at.segment + 1, 0};
            st = NEXT_BLOCK;
        } else if (st == NEXT_BLOCK) {
            break;
        }
    }
    uint64_t to = st == NEXT_BLOCK                                  ? last_committed(r, upto)
                  : st == NEXT_END && replay_last(&r->held) >= upto ? upto
                                                                    : 0;
    if (to < from) {
        if (r != NULL) {
            r->at.segment = 0;
        }
        return entries_missing(s, group, from);
    }
    r->used = ++s->reads;
    *n_entries = replay_take(&r->held, to, run);
    /* The returned entries are treated as if a snapshot covered them, so a later copy of one in the log is skipped. */
    r->held.mark_index = to;
    return STORE_OK;
}

/* Passes the reader's committed entries to the receiver `to`. `end` is true once the whole log has been read; nothing
 * can replace an entry then, so all entries up to `upto` are passed. Returns false if the receiver wants no more. */
static bool deliver(struct upkeep_side *s, struct log_reader *r, uint64_t upto, bool end, const struct log_receiver *to)
{
    uint64_t committed = end && replay_last(&r->held) >= upto ? upto : last_committed(r, upto),
             first = r->held.base + 1;
    if (committed < first) {
        return true;
    }
    buf_clear(&s->read_body);
    uint32_t n = replay_take(&r->held, committed, &s->read_body);
    r->held.mark_index = committed;
    return to->on_entries(to->arg, r->group, first, n, buf_slice(&s->read_body));
}

/* The state of one pass over the log that replays all groups together. */
struct walk {
    struct upkeep_side *s;
    struct log_reader *readers; /* one per group */
    const uint64_t *upto;
    const struct log_receiver *to;
    uint64_t segment; /* the oldest segment that is needed */
    /* True once the receiver wants no more entries. */
    bool stopped;
};

static enum next walk_block(struct walk *w, uint64_t segment, uint64_t number)
{
    struct reader in = reader_of(buf_slice(&w->s->read_body));
    struct log_record rec;
    while (log_record_next(&in, w->s->options.groups, &rec)) {
        struct log_reader *r = &w->readers[rec.group];
        if (r->at.segment > 0 && r->at.segment <= segment && !apply_record(r, &rec, number)) {
            return NEXT_BAD;
        }
    }
    for (uint32_t g = 0; g < w->s->options.groups && !w->stopped; g++) {
        w->stopped = w->readers[g].at.segment > 0 && !deliver(w->s, &w->readers[g], w->upto[g], false, w->to);
    }
    return NEXT_BLOCK;
}

/* Replays the segments in order. Returns NEXT_END after the last one, NEXT_BAD if a block cannot be read, or NEXT_BLOCK
 * if the receiver stopped early. */
static enum next walk(struct walk *w)
{
    struct log_position at = {w->segment, 0};
    struct segment next;
    enum next st = NEXT_END;
    do {
        uint64_t size, number;
        int fd = open_segment(w->s, at.segment, &size);
        st = fd < 0 ? NEXT_BAD : NEXT_BLOCK;
        while (st == NEXT_BLOCK && !w->stopped) {
            st = next_block(w->s, &at, fd, size, &number);
            st = st == NEXT_BLOCK ? walk_block(w, at.segment, number) : st;
        }
        if (fd >= 0) {
            w->s->files.close(w->s->files.ctx, fd);
        }
        at = (struct log_position){at.segment + 1, 0};
    } while (st == NEXT_END && find_segment(w->s, 0, 0, at.segment, &next));
    return st;
}

enum store_status log_replay(struct upkeep_side *s, const uint64_t *from, const uint64_t *upto,
                             const struct log_receiver *to)
{
    struct walk w = {.s = s, .readers = xcalloc(s->options.groups, sizeof *w.readers), .upto = upto, .to = to};
    for (uint32_t g = 0; g < s->options.groups; g++) {
        struct segment first;
        if (from[g] <= upto[g] && find_segment(s, g, from[g], 0, &first)) {
            reader_begin(&w.readers[g], g, from[g], first.number, s->ended[g].block);
            w.segment = w.segment == 0 || first.number < w.segment ? first.number : w.segment;
        }
    }
    enum next end = w.segment > 0 ? walk(&w) : NEXT_END;
    enum store_status st = STORE_OK;
    for (uint32_t g = 0; g < s->options.groups; g++) {
        struct log_reader *r = &w.readers[g];
        bool wanted = from[g] <= upto[g] && st == STORE_OK && !w.stopped;
        w.stopped = w.stopped || (wanted && r->at.segment > 0 && end == NEXT_END && !deliver(s, r, upto[g], true, to));
        st = wanted && !w.stopped && r->held.base < upto[g] ? entries_missing(s, g, r->held.base + 1) : st;
        replay_fini(&r->held);
    }
    free(w.readers);
    return st;
}
