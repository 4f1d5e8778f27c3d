/* Implements the toy store (toy_store.h). It has no backlog files, so queue messages stay in the node's memory. */
#include "toy_store.h"

#include "storage/embedded/snapshot_file.h"
#include "storage/replay.h"
#include "utils/assert.h"
#include "utils/crc32c.h"

#include <stdlib.h>

/* An open toy store: the state that is lost when the process ends. */
struct toy_open {
    struct store base;
    struct toy *t;
    struct buf unsynced;
    struct toy_snapshot *writing; /* An owned array with each group's snapshot in progress. */
    struct store_state state;
};

static struct toy_open *of(struct store *s)
{
    return (struct toy_open *)s;
}

static void snapshots_free(struct toy_snapshot *v, uint32_t groups)
{
    for (uint32_t g = 0; g < groups; g++) {
        buf_fini(&v[g].bytes);
    }
    free(v);
}

void toy_fini(struct toy *t)
{
    snapshots_free(t->snapshots, t->groups);
    buf_fini(&t->log);
    buf_fini(&t->cluster_meta);
    *t = (struct toy){0};
}

static struct replay log_of(const struct toy *t, uint32_t group)
{
    struct replay r = {.hold_bytes = UINT64_MAX};
    struct reader in = reader_of(buf_slice(&t->log));
    struct log_record rec;
    while (log_record_next(&in, t->groups, &rec)) {
        syn_assert(rec.group != group || replay_apply(&r, &rec, false) == NULL);
    }
    return r;
}

static void forget(struct toy_snapshot *n)
{
    buf_fini(&n->bytes);
    *n = (struct toy_snapshot){0};
}

static void recover_group(struct toy *t, uint32_t group, struct store_group *out)
{
    struct replay r = log_of(t, group);
    if (r.commit == STORE_ENDED) { /* The process crashed before store_drop. */
        forget(&t->snapshots[group]);
    }
    const struct toy_snapshot *n = &t->snapshots[group];
    syn_assert(replay_join_snapshot(&r, n->index, n->term) == NULL);
    if (n->index > 0) { /* A crash may have come between the snapshot and its mark in the log. */
        log_put_snapshot_mark(&t->log, group, n->index, n->term, true);
    }
    *out = (struct store_group){.exists = r.exists,
                                .term = r.term,
                                .vote = r.vote,
                                .commit = r.commit,
                                .snapshot_index = n->index,
                                .snapshot_term = n->term,
                                .first_index = r.base + 1,
                                .n_entries = (uint32_t)r.count,
                                .run = r.run,
                                .notes = r.notes};
    r.run = r.notes = (struct buf){0};
    replay_fini(&r);
}

static enum store_status toy_open(const void *at, const struct store_options *o, struct store **out,
                                  struct store_recovery *rec, struct buf *error)
{
    struct toy *t = *(struct toy *const *)at;
    *rec = (struct store_recovery){.fresh = t->starts == 0};
    if (t->starts++ == 0) {
        t->groups = o->groups;
        t->uuid = o->node_uuid_seed | 1;
        t->snapshots = calloc(o->groups, sizeof *t->snapshots);
    } else if (t->groups != o->groups) {
        buf_append_str(error, "it was made for another number of groups");
        return STORE_MISMATCH;
    }
    struct toy_open *s = calloc(1, sizeof *s);
    syn_assert(s != NULL && t->snapshots != NULL);
    *s = (struct toy_open){.base.table = &toy_table, .t = t, .writing = calloc(o->groups, sizeof *s->writing)};
    rec->node_uuid = t->uuid;
    rec->incarnation = t->starts;
    rec->blocks = t->blocks;
    rec->n_groups = t->groups;
    rec->groups = calloc(t->groups, sizeof *rec->groups);
    buf_append_slice(&rec->cluster_meta, buf_slice(&t->cluster_meta));
    for (uint32_t g = 0; g < t->groups; g++) {
        recover_group(t, g, &rec->groups[g]);
    }
    *out = &s->base;
    return STORE_OK;
}

static enum store_status toy_sync(struct store *s)
{
    struct toy *t = of(s)->t;
    t->blocks += of(s)->unsynced.len > 0;
    buf_append_slice(&t->log, buf_slice(&of(s)->unsynced));
    buf_clear(&of(s)->unsynced);
    return STORE_OK;
}

static void toy_close(struct store *s, bool clean)
{
    if (clean) {
        toy_sync(s);
    }
    snapshots_free(of(s)->writing, of(s)->t->groups);
    buf_fini(&of(s)->unsynced);
    free(s);
}

static const struct store_state *toy_handoff(struct store *s, enum store_side side)
{
    (void)side;
    of(s)->state = (struct store_state){
        .blocks = of(s)->t->blocks, .log_bytes = of(s)->t->log.len, .segments = 1, .room_bytes = UINT64_MAX};
    return &of(s)->state;
}

static const char *toy_error(const struct store *s, enum store_side side)
{
    (void)s;
    (void)side;
    return "the toy has no such thing";
}

static enum store_status toy_append(struct store *s, slice_t records)
{
    buf_append_slice(&of(s)->unsynced, records);
    return STORE_OK;
}

static enum store_status toy_prepare(struct store *s, bool *low)
{
    (void)s;
    *low = false;
    return STORE_OK;
}

static enum store_status toy_trim(struct store *s, const uint64_t *indexes)
{
    (void)s;
    (void)indexes;
    return STORE_OK;
}

static enum store_status toy_cluster_meta_write(struct store *s, slice_t cluster_meta)
{
    buf_clear(&of(s)->t->cluster_meta);
    buf_append_slice(&of(s)->t->cluster_meta, cluster_meta);
    return STORE_OK;
}

static enum store_status toy_drop(struct store *s, uint32_t group)
{
    forget(&of(s)->t->snapshots[group]);
    return STORE_OK;
}

static enum store_status toy_log_read(struct store *s, uint32_t group, uint64_t from, uint64_t upto, struct buf *run,
                                      uint32_t *n_entries)
{
    struct replay r = log_of(of(s)->t, group);
    struct buf before = {0};
    bool found = r.base < from && replay_last(&r) >= upto;
    if (found) {
        replay_take(&r, from - 1, &before);
        *n_entries = replay_take(&r, upto, run);
    }
    buf_fini(&before);
    replay_fini(&r);
    return found ? STORE_OK : STORE_CORRUPT;
}

static enum store_status toy_log_replay(struct store *s, const uint64_t *from, const uint64_t *upto,
                                        const struct log_receiver *to)
{
    (void)s, (void)from, (void)upto, (void)to;
    return STORE_OK; /* Recovery has already returned every entry. */
}

static enum store_status toy_write(struct store *s, uint32_t group, uint64_t index, uint64_t term, uint64_t offset,
                                   slice_t piece, bool last)
{
    struct toy_snapshot *w = &of(s)->writing[group], *newest = &of(s)->t->snapshots[group];
    if (offset == 0) {
        buf_clear(&w->bytes);
        w->index = index;
    }
    if (w->index != index || w->bytes.len != offset || index < newest->index) {
        return STORE_CORRUPT;
    }
    buf_append_slice(&w->bytes, piece);
    if (last) {
        buf_swap(&w->bytes, &newest->bytes);
        newest->index = index;
        newest->term = term;
    }
    return STORE_OK;
}

static uint64_t toy_snapshot_bytes(struct store *s, uint32_t group)
{
    return of(s)->t->snapshots[group].bytes.len;
}

static enum store_status toy_attach(struct store *s, uint32_t group, uint64_t index, slice_t pairs)
{
    (void)s, (void)group, (void)index;
    return pairs.len == 0 ? STORE_OK : STORE_CORRUPT;
}

static enum store_status copy_range(slice_t all, uint64_t offset, uint32_t max, struct buf *out)
{
    if (offset > all.len) {
        return STORE_CORRUPT;
    }
    buf_append(out, all.ptr + offset, all.len - offset < max ? all.len - offset : max);
    return STORE_OK;
}

static enum store_status toy_read(struct store *s, uint32_t group, uint64_t index, uint64_t offset, uint32_t max,
                                  struct buf *out)
{
    const struct toy_snapshot *n = &of(s)->t->snapshots[group];
    return n->index == index ? copy_range(buf_slice(&n->bytes), offset, max, out) : STORE_CORRUPT;
}

/* Encodes the snapshot in the format in which all stores send it. The test's snapshots fit into one chunk. */
static enum store_status toy_read_raw(struct store *s, uint32_t group, uint64_t index, uint64_t offset, uint32_t max,
                                      struct buf *out, bool *last)
{
    const struct toy_snapshot *n = &of(s)->t->snapshots[group];
    struct buf file = {0};
    *last = false;
    if (n->index != index) {
        return STORE_CORRUPT;
    }
    snapshot_put_header(&file, group, index, n->term, SLICE_NONE);
    snapshot_put_chunk(&file, 0, buf_slice(&n->bytes));
    snapshot_put_end(&file, 1, n->bytes.len, file.len, crc32c(0, file.ptr, file.len));
    enum store_status st = copy_range(buf_slice(&file), offset, max, out);
    *last = st == STORE_OK && offset + max >= file.len;
    buf_fini(&file);
    return st;
}

static enum store_status toy_load(struct store *s, uint32_t group, uint64_t index, bool (*fn)(void *arg, slice_t piece),
                                  void *arg)
{
    const struct toy_snapshot *n = &of(s)->t->snapshots[group];
    if (n->index != index) {
        return STORE_CORRUPT;
    }
    fn(arg, buf_slice(&n->bytes));
    return STORE_OK;
}

static enum store_status toy_keep(struct store *s, uint32_t group, const uint64_t *files, size_t n)
{
    (void)s, (void)group, (void)files, (void)n;
    return STORE_OK;
}

/* The table omits the functions for inspecting an unopened store, for use by two threads, for restoring a backup, and
 * for reading and writing backlog files. The test never calls them. */
const struct store_table toy_table = {
    .open = toy_open,
    .close = toy_close,
    .handoff = toy_handoff,
    .error = toy_error,
    .append = toy_append,
    .sync = toy_sync,
    .prepare = toy_prepare,
    .trim = toy_trim,
    .cluster_meta_write = toy_cluster_meta_write,
    .drop = toy_drop,
    .log_read = toy_log_read,
    .log_replay = toy_log_replay,
    .snapshot_write = toy_write,
    .snapshot_bytes = toy_snapshot_bytes,
    .snapshot_attach = toy_attach,
    .snapshot_hold = toy_keep, /* It holds nothing, so a transfer starts over after each snapshot. */
    .snapshot_read_raw = toy_read_raw,
    .snapshot_read = toy_read,
    .snapshot_load = toy_load,
    .backlog_keep = toy_keep,
};
