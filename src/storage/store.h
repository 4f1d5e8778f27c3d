/* What any store owes a node: one log for all the groups that it hosts, a snapshot of each, and files of messages beside it. A node's driver picks a
 * `struct store_location`; whoever uses the store calls the functions at the end of this page, which go by the store's table. embedded/ keeps everything in
 * files of its own (docs/internals/disk.md).
 *
 * The node describes what to write as records (below) in one buffer per loop turn; store_append takes any number of such buffers together, store_sync
 * makes all of them durable at once: a store that is far away may keep them until then, and needs one journey for both.
 *
 * A store keeps no lock and starts no thread. Either one thread calls everything, or two do (store_set_threaded): the log side appends and syncs, the upkeep side
 * does the rest, each one call at a time. What one side has to tell the other it tells in store_handoff, which their driver calls under one lock, so a side
 * never waits for what the other is doing.
 *
 * After STORE_FAILED every later call answers it too, and the process must stop: what is durable is not known any more. */
#ifndef SYN_STORAGE_STORE_H
#define SYN_STORAGE_STORE_H

#include "consensus/consensus.h"

enum store_status {
    STORE_OK = 0,
    STORE_FULL,      /* not now, for lack of room or of a free descriptor: nothing of this call was written; it may be tried again */
    STORE_FAILED,    /* store_error() says what and where; the process must stop */
    STORE_CORRUPT,   /* damage, or something is not there; store_error() names the place */
    STORE_LOCKED,    /* another process has this place; in a call after store_open: it has taken it since, and the process must stop */
    STORE_MISMATCH,  /* the place belongs to another node, cluster, or a newer format */
};

/* Records, concatenated in a buffer by these encoders (storage/log_codec.c). */
void log_put_hard_state(struct buf *out, uint32_t group, uint64_t term, node_id_t vote, uint64_t commit);
/* As the commit index: the group's replica has ended here. All that was written of it before counts for nothing, but term and vote; until the next
 * hard state nothing is written of it, and its files may go (store_drop). */
#define STORE_ENDED UINT64_MAX
/* Bytes of the group's protocol, behind those that it noted before (anew: instead of them). The next start finds them again (store_group.notes). */
void log_put_notes(struct buf *out, uint32_t group, bool anew, slice_t notes);
/* The run replaces everything of this group at and beyond first_index. */
void log_put_entries(struct buf *out, uint32_t group, uint64_t first_index, uint32_t n_entries, slice_t run);
/* The group's log restarts after index (a snapshot was installed, or made); recovery ignores older entries. */
void log_put_snapshot_mark(struct buf *out, uint32_t group, uint64_t index, uint64_t term, bool installed);

/* How far somebody is with looking at a backlog file from its beginning; all zero there. What it means is for backlog_check to know. */
struct backlog_check {
    uint8_t head[36];
    uint32_t have, crc, left, pad;
};

struct store_options {
    uint64_t node_uuid_seed;   /* randomness for a new node uuid */
    node_id_t self;
    slice_t node_name;         /* checked against the place's identity */
    uint64_t cluster_key;      /* hash of what must be equal in the whole cluster (initial members, GROUPS, consensus) */
    uint32_t groups;
    uint32_t segment_bytes;    /* 16 MiB by default; tests use small ones */
    uint64_t hold_bytes;       /* recovery leaves committed entries of a group in the log when it has more; 0: none */
    /* Looks at the next bytes of a backlog file that a peer sends; end: there are no more. False: they are damaged. NULL: not looked at. */
    bool (*backlog_check)(struct backlog_check *c, slice_t bytes, bool end);
    /* For a look at what is left (`synaxis inspect`, `synaxis rescue`): the place may be any node's, and damage ends neither the opening nor more of the log than it
     * must: store_recovery.damage tells of it. Only over files on which nothing that is written stays (io/offline/files_overlay.h). */
    bool salvage;
};

struct store_group {            /* what recovery found of one group */
    bool exists;
    uint64_t term;
    node_id_t vote;
    uint64_t commit;
    uint64_t snapshot_index;    /* newest whole snapshot, 0: none */
    uint64_t snapshot_term;
    uint64_t snapshot_bytes;    /* as store_table.snapshot_bytes returns it */
    uint64_t first_index;       /* entries [first_index, first_index + n_entries). Those between the snapshot and first_index are committed, and left
                                 * to be read by store_log_replay */
    uint32_t n_entries;
    struct buf run;             /* owned by the store until store_recovered_free */
    struct buf notes;           /* owned by the store, like run */
    uint64_t log_bytes;         /* from the segment on that has the first entry behind the snapshot; 0: there is none */
};

struct store_recovery {
    bool fresh;                 /* the place was empty: this node remembers nothing (P8) */
    uint64_t node_uuid;         /* made when the place was; other nodes tell a wiped disk by it */
    uint64_t incarnation;       /* durable count of starts, grows by one each */
    struct store_group *groups; /* options.groups of them; owned */
    uint32_t n_groups;
    struct buf cluster_meta;           /* what store_cluster_meta_write was given last; empty: nothing yet */
    uint64_t torn_bytes;        /* cut from the tail: was never acknowledged */
    uint64_t blocks;            /* written in the life of the log, as far as it is here */
    uint32_t segments;
    struct buf damage;          /* salvage: what was found, a line each */
    node_id_t self;             /* salvage: whose place it is ... */
    struct buf node_name;
};

void store_recovered_free(struct store_recovery *r);

enum store_side { STORE_LOG = 1, STORE_UPKEEP = 2, STORE_BOTH = 3 };

struct store_state {
    uint64_t blocks;        /* of the log that are durable, of all that were ever written */
    uint64_t log_bytes, segments;
    uint64_t room_bytes;    /* as store_prepare saw it last */
    uint64_t usable_bytes;  /* That room plus the size of all log segments and newest snapshots; 0 if it is unknown. */
    uint64_t segment_bytes; /* The size of a whole log segment. */
    bool log_ends;          /* No further segment is ready, and the current one has little room left. */
    bool needs_prepare;     /* the upkeep side should call it now */
    bool shared;            /* others can reach the place, too: store_prepare notices, so call it each second whatever there is to do */
};

/* At a start, before anything is appended: the committed entries [from, upto] of each group (from > upto: none), in one walk through the log, each group's in
 * order. take is given runs, which are borrowed, and answers false when it wants no more. */
struct log_receiver { bool (*on_entries)(void *arg, uint32_t group, uint64_t first, uint32_t n_entries, slice_t run); void *arg; };

struct store { const struct store_table *table; }; /* the head of each store's own struct */

/* Where a store has its data. at: the store's own, borrowed by each call that is given the place. */
struct store_location { const struct store_table *table; const void *at; };

struct store_table {
    /* Before store_open: the number of groups that the place was made for, 0 for a new one, and the node's bytes of store_cluster_meta_write.
     * Returns -errno if a file cannot be read. */
    int64_t (*peek)(const void *at, struct buf *known);
    /* Of a place in which nothing was ever promised (the node belongs to no cluster yet): the next store_open makes it anew with these. 0 or -errno. */
    int (*reinit)(const void *at, uint64_t cluster_key, uint32_t groups);
    /* Counts this start. A store that others reach, too, lets nobody write from now on who opened it before: LOCKED is their answer. */
    enum store_status (*open)(const void *at, const struct store_options *o, struct store **out, struct store_recovery *recovered, struct buf *error);
    /* clean: marks a clean end when the store is healthy. Otherwise it frees the memory and writes nothing, as if the process had died. */
    void (*close)(struct store *s, bool clean);
    /* True: two threads from now on, which call meet; false: one again. Call it alone. */
    void (*set_threaded)(struct store *s, bool apart);
    /* A side tells what it did and hears what the other did: before it begins, and when it has something to tell. Short, and never touches the disk. The answer
     * is good as long as the lock is held. One thread alone needs it for the answer only, with BOTH. */
    const struct store_state *(*handoff)(struct store *s, enum store_side side);
    /* Why the last call of this side was not OK; "" when all were. For that side. */
    const char *(*error)(const struct store *s, enum store_side side);

    /* Log side. */
    enum store_status (*append)(struct store *s, slice_t records);
    enum store_status (*sync)(struct store *s);

    /* Upkeep side, between two other calls: makes ready what the log will need next. FULL: room is short, the node refuses new writes and asks again
     * later; what is in flight still fits. low (may be NULL): only what gives room back should go on. */
    enum store_status (*prepare)(struct store *s, bool *low);
    /* Which log index each group no longer needs (its durable snapshot covers it). */
    enum store_status (*trim)(struct store *s, const uint64_t *snapshot_index_per_group);
    /* What the node knows of its cluster beside the log: at most 120 KiB, replaced as a whole, durable with OK.
     * FULL: nothing has changed; it may be tried again. */
    enum store_status (*cluster_meta_write)(struct store *s, slice_t known);
    /* Removes what there is of the group, and lets go of its entries: a hard state with STORE_ENDED is durable, and nothing was written of it since. */
    enum store_status (*drop)(struct store *s, uint32_t group);
    /* Appends committed entries of a group to run, from `from` on and at most up to `upto`, which is durable; n_entries: how many, at least one.
     * CORRUPT: the log does not have them any more, or they are damaged. */
    enum store_status (*log_read)(struct store *s, uint32_t group, uint64_t from, uint64_t upto, struct buf *run, uint32_t *n_entries);
    enum store_status (*log_replay)(struct store *s, const uint64_t *from, const uint64_t *upto, const struct log_receiver *to);

    /* Upkeep side: snapshots, one newest per group. Pieces are written in order; last makes it durable, and only then is it the newest. Bad or missing
     * bytes answer CORRUPT. */
    enum store_status (*snapshot_write)(struct store *s, uint32_t group, uint64_t index, uint64_t term, uint64_t offset, slice_t piece, bool last);
    /* Returns the space that the group's newest snapshot takes after compression, without its backlog files. */
    uint64_t (*snapshot_bytes)(struct store *s, uint32_t group);
    /* Names the backlog files that the snapshot of this index needs, as pairs (u64 number, u64 bytes > 0) with ascending numbers, before its first write. They
     * are durable when it is, travel with it (read_raw, write_raw), and stay as long as it is the newest; snapshot_load does not deliver them.
     * CORRUPT: there are too many; that snapshot will be refused. One of them is missing or shorter than named when the snapshot is complete: its
     * last write answers CORRUPT. */
    enum store_status (*snapshot_attach)(struct store *s, uint32_t group, uint64_t index, slice_t pairs);
    /* Replaces the list of the group's held snapshots, at most STORE_HOLDS_MAX. When a newer snapshot replaces a held one, the held one stays readable, with its
     * backlog files, until it is no longer listed or the store is closed. Unknown indexes are ignored. */
    enum store_status (*snapshot_hold)(struct store *s, uint32_t group, const uint64_t *indexes, size_t n);
    /* Bytes of the newest or a held snapshot for a peer or a backup, and the same for restoring a backup: its header with the list, the attached files' first bytes as the
     * list says, and the rest of it (docs/internals/disk.md, "A snapshot on its way to a peer": every store speaks this). CORRUPT, reading: it is gone, or
     * a file of it is damaged; writing: an offset out of order, or bytes that are not that snapshot, or a backlog file in which backlog_check found damage:
     * nothing of it stays. */
    enum store_status (*snapshot_read_raw)(struct store *s, uint32_t group, uint64_t index, uint64_t offset, uint32_t max, struct buf *out, bool *last);
    enum store_status (*snapshot_write_raw)(struct store *s, uint32_t group, uint64_t index, uint64_t term, uint64_t offset, slice_t piece, bool last);
    /* Reads and verifies the newest snapshot, calling fn with pieces in order. fn returns false to stop. */
    enum store_status (*snapshot_load)(struct store *s, uint32_t group, uint64_t index, bool (*fn)(void *arg, slice_t piece), void *arg);
    /* Appends what was written to the newest or a held snapshot from offset on, at most max bytes, less where it ends. */
    enum store_status (*snapshot_read)(struct store *s, uint32_t group, uint64_t index, uint64_t offset, uint32_t max, struct buf *out);

    /* Upkeep side: backlog files, messages that lie outside the log. Numbers are the caller's, never used twice by any node. Writes append: offset is the
     * file's length so far, a multiple of BACKLOG_ALIGN (tearing a later append must not reach what was synced); 0 makes it. Not durable before a
     * snapshot is that names it. FULL: the file is as it was, and it may be tried again. CORRUPT: the file does not end at offset, or is not there. */
    enum store_status (*backlog_write)(struct store *s, uint32_t group, uint64_t file, uint64_t offset, slice_t data);
    /* Appends exactly these bytes to out. CORRUPT: the file is missing, or ends before. What is in them is for the caller to check. */
    enum store_status (*backlog_read)(struct store *s, uint32_t group, uint64_t file, uint64_t offset, uint32_t bytes, struct buf *out);
    /* Removes the group's backlog files but these, those that its newest or a held snapshot needs, and those of one that is being written or received. */
    enum store_status (*backlog_keep)(struct store *s, uint32_t group, const uint64_t *files, size_t n);
};

enum { BACKLOG_ALIGN = 512, STORE_HOLDS_MAX = 24 };

/* Each function of the table under its name, for those who use a store. */
static inline int64_t store_peek(const struct store_location *p, struct buf *known) { return p->table->peek(p->at, known); }
static inline int store_reinit(const struct store_location *p, uint64_t cluster_key, uint32_t groups) { return p->table->reinit(p->at, cluster_key, groups); }
static inline enum store_status store_open(const struct store_location *p, const struct store_options *o, struct store **out, struct store_recovery *recovered,
                                           struct buf *error)
{
    return p->table->open(p->at, o, out, recovered, error);
}
static inline void store_close(struct store *s)
{
    if (s != NULL) {
        s->table->close(s, true);
    }
}
static inline void store_abandon(struct store *s) /* the process died (simulator, tests) */
{
    if (s != NULL) {
        s->table->close(s, false);
    }
}
static inline void store_set_threaded(struct store *s, bool apart) { s->table->set_threaded(s, apart); }
static inline const struct store_state *store_handoff(struct store *s, enum store_side side) { return s->table->handoff(s, side); }
static inline const char *store_error(const struct store *s, enum store_side side) { return s->table->error(s, side); }
static inline enum store_status store_append(struct store *s, slice_t records) { return s->table->append(s, records); }
static inline enum store_status store_sync(struct store *s) { return s->table->sync(s); }
static inline enum store_status store_prepare(struct store *s, bool *low) { return s->table->prepare(s, low); }
static inline enum store_status store_trim(struct store *s, const uint64_t *indexes) { return s->table->trim(s, indexes); }
static inline enum store_status store_cluster_meta_write(struct store *s, slice_t known) { return s->table->cluster_meta_write(s, known); }
static inline enum store_status store_drop(struct store *s, uint32_t group) { return s->table->drop(s, group); }
static inline enum store_status store_log_read(struct store *s, uint32_t group, uint64_t from, uint64_t upto, struct buf *run, uint32_t *n_entries)
{
    return s->table->log_read(s, group, from, upto, run, n_entries);
}
static inline enum store_status store_log_replay(struct store *s, const uint64_t *from, const uint64_t *upto, const struct log_receiver *to)
{
    return s->table->log_replay(s, from, upto, to);
}
static inline enum store_status store_snapshot_write(struct store *s, uint32_t group, uint64_t index, uint64_t term, uint64_t offset, slice_t piece, bool last)
{
    return s->table->snapshot_write(s, group, index, term, offset, piece, last);
}
static inline enum store_status store_snapshot_attach(struct store *s, uint32_t group, uint64_t index, slice_t pairs)
{
    return s->table->snapshot_attach(s, group, index, pairs);
}
static inline enum store_status store_snapshot_hold(struct store *s, uint32_t group, const uint64_t *indexes, size_t n)
{
    return s->table->snapshot_hold(s, group, indexes, n);
}
static inline enum store_status store_snapshot_read_raw(struct store *s, uint32_t group, uint64_t index, uint64_t offset, uint32_t max, struct buf *out, bool *last)
{
    return s->table->snapshot_read_raw(s, group, index, offset, max, out, last);
}
static inline enum store_status store_snapshot_write_raw(struct store *s, uint32_t group, uint64_t index, uint64_t term, uint64_t offset, slice_t piece, bool last)
{
    return s->table->snapshot_write_raw(s, group, index, term, offset, piece, last);
}
static inline enum store_status store_snapshot_load(struct store *s, uint32_t group, uint64_t index, bool (*fn)(void *arg, slice_t piece), void *arg)
{
    return s->table->snapshot_load(s, group, index, fn, arg);
}
static inline enum store_status store_snapshot_read(struct store *s, uint32_t group, uint64_t index, uint64_t offset, uint32_t max, struct buf *out)
{
    return s->table->snapshot_read(s, group, index, offset, max, out);
}
static inline enum store_status store_backlog_write(struct store *s, uint32_t group, uint64_t file, uint64_t offset, slice_t data)
{
    return s->table->backlog_write(s, group, file, offset, data);
}
static inline enum store_status store_backlog_read(struct store *s, uint32_t group, uint64_t file, uint64_t offset, uint32_t bytes, struct buf *out)
{
    return s->table->backlog_read(s, group, file, offset, bytes, out);
}
static inline enum store_status store_backlog_keep(struct store *s, uint32_t group, const uint64_t *files, size_t n)
{
    return s->table->backlog_keep(s, group, files, n);
}

#endif
