/* Implements struct store_table for the embedded store. The store has two sides, which may run on separate threads: the
 * log side appends to the log, and the upkeep side does everything else. Each function forwards to one of them. */
#include "storage/embedded/embedded.h"

#include "storage/embedded/embedded_private.h"

/* Returns the embedded store. With two threads, the caller decides when the sides exchange their state (handoff.c).
 * With one thread it is done here, before every operation, so that each side sees the other's latest changes. */
static struct embedded *enter(struct store *base)
{
    struct embedded *s = (struct embedded *)base;
    if (!s->threaded) {
        embedded_handoff(s, STORE_BOTH);
    }
    return s;
}

static struct log_side *log_of(struct store *s)
{
    return &enter(s)->log;
}
static struct upkeep_side *upkeep_of(struct store *s)
{
    return &enter(s)->upkeep;
}

/* Returns the upkeep side, having made room for a write of `bytes` if the ballast can. */
static struct upkeep_side *upkeep_for_write(struct store *s, uint64_t bytes)
{
    struct upkeep_side *u = upkeep_of(s);
    room_release_ballast(u, bytes);
    return u;
}

static void set_threaded(struct store *s, bool threaded)
{
    enter(s)->threaded = threaded;
    enter(s);
}

static const struct store_state *do_handoff(struct store *base, enum store_side side)
{
    struct embedded *s = (struct embedded *)base;
    embedded_handoff(s, s->threaded ? side : STORE_BOTH);
    return &s->handoff.state;
}

static const char *error(const struct store *base, enum store_side side)
{
    const struct embedded *s = (const struct embedded *)base;
    return side == STORE_LOG ? s->log.error.text : s->upkeep.error.text;
}

static enum store_status append(struct store *s, slice_t records)
{
    return log_append(log_of(s), records);
}
static enum store_status sync(struct store *s)
{
    return log_sync(log_of(s));
}

static enum store_status prepare(struct store *s, bool *low)
{
    struct upkeep_side *u = upkeep_of(s);
    /* Files in Redis (`shared`) can be lost, or taken over by another process. For them sync_dir is a cheap check that
     * fails if either has happened. */
    int err = u->files.shared && !u->error.failed ? u->files.sync_dir(u->files.ctx) : 0;
    enum store_status st =
        err == 0 ? segments_prepare(u) : io_error(&u->error, false, "rely on", "what was written", err);
    if (st == STORE_OK && ((struct embedded *)s)->threaded) { /* Offline tools do not compact. */
        room_refill_ballast(u);
    }
    if (low != NULL && st != STORE_FAILED) {
        *low = room_is_low(u) || st == STORE_FULL;
    }
    return st;
}

static enum store_status trim(struct store *s, const uint64_t *indexes)
{
    return segments_trim(upkeep_of(s), indexes);
}
static enum store_status set_cluster_meta(struct store *s, slice_t cluster_meta)
{
    return upkeep_write_cluster_meta(upkeep_for_write(s, cluster_meta.len), cluster_meta);
}
static enum store_status drop(struct store *s, uint32_t group)
{
    return snapshot_drop(upkeep_of(s), group);
}

static enum store_status read_log(struct store *s, uint32_t group, uint64_t from, uint64_t upto, struct buf *run,
                                  uint32_t *n_entries)
{
    return log_read(upkeep_of(s), group, from, upto, run, n_entries);
}

static enum store_status replay(struct store *s, const uint64_t *from, const uint64_t *upto,
                                const struct log_receiver *to)
{
    return log_replay(upkeep_of(s), from, upto, to);
}

static enum store_status write_snapshot(struct store *s, uint32_t group, uint64_t index, uint64_t term, uint64_t offset,
                                        slice_t piece, bool last)
{
    return snapshot_write(upkeep_for_write(s, piece.len), group, index, term, offset, piece, last);
}

static uint64_t newest_snapshot_bytes(struct store *s, uint32_t group)
{
    return upkeep_of(s)->snapshots[group].bytes;
}

static enum store_status attach(struct store *s, uint32_t group, uint64_t index, slice_t pairs)
{
    return snapshot_attach(upkeep_of(s), group, index, pairs);
}

static enum store_status hold(struct store *s, uint32_t group, const uint64_t *indexes, size_t n)
{
    return snapshot_hold(upkeep_of(s), group, indexes, n);
}

static enum store_status read_raw(struct store *s, uint32_t group, uint64_t index, uint64_t offset, uint32_t max,
                                  struct buf *out, bool *last)
{
    return snapshot_read_raw(upkeep_of(s), group, index, offset, max, out, last);
}

static enum store_status write_raw(struct store *s, uint32_t group, uint64_t index, uint64_t term, uint64_t offset,
                                   slice_t piece, bool last)
{
    return snapshot_write_raw(upkeep_for_write(s, piece.len), group, index, term, offset, piece, last);
}

static enum store_status read_snapshot(struct store *s, uint32_t group, uint64_t index, uint64_t offset, uint32_t max,
                                       struct buf *out)
{
    return snapshot_read(upkeep_of(s), group, index, offset, max, out);
}

static enum store_status load(struct store *s, uint32_t group, uint64_t index, bool (*fn)(void *arg, slice_t piece),
                              void *arg)
{
    return snapshot_load(upkeep_of(s), group, index, fn, arg);
}

static enum store_status write_backlog(struct store *s, uint32_t group, uint64_t file, uint64_t offset, slice_t data)
{
    upkeep_of(s)->has_backlog = true;
    return backlog_write(upkeep_for_write(s, data.len), group, file, offset, data);
}

static enum store_status read_backlog(struct store *s, uint32_t group, uint64_t file, uint64_t offset, uint32_t bytes,
                                      struct buf *out)
{
    return backlog_read(upkeep_of(s), group, file, offset, bytes, out);
}

static enum store_status keep_backlog(struct store *s, uint32_t group, const uint64_t *files, size_t n)
{
    return backlog_keep(upkeep_of(s), group, files, n);
}

const struct store_table embedded_table = {
    .peek = embedded_peek,
    .reinit = embedded_reinit,
    .open = embedded_open,
    .close = embedded_close,
    .set_threaded = set_threaded,
    .handoff = do_handoff,
    .error = error,
    .append = append,
    .sync = sync,
    .prepare = prepare,
    .trim = trim,
    .cluster_meta_write = set_cluster_meta,
    .drop = drop,
    .log_read = read_log,
    .log_replay = replay,
    .snapshot_write = write_snapshot,
    .snapshot_bytes = newest_snapshot_bytes,
    .snapshot_attach = attach,
    .snapshot_hold = hold,
    .snapshot_read_raw = read_raw,
    .snapshot_write_raw = write_raw,
    .snapshot_load = load,
    .snapshot_read = read_snapshot,
    .backlog_write = write_backlog,
    .backlog_read = read_backlog,
    .backlog_keep = keep_backlog,
};

struct store_location embedded_location(const struct files *files)
{
    return (struct store_location){&embedded_table, files};
}
