/* The inside of the embedded store.
 *
 * Each of its two sides owns a struct, whose functions know no other (docs/internals/disk.md, "Threads"): log_write.c has the log side; segments.c, snapshot.c,
 * backlog.c, log_read.c and free_space.c have the upkeep side. Only handoff.c sees both. */
#ifndef SYN_STORAGE_EMBEDDED_PRIVATE_H
#define SYN_STORAGE_EMBEDDED_PRIVATE_H

#include "storage/embedded/block.h"
#include "storage/embedded/identity.h"
#include "storage/embedded/snapshot_file.h"
#include "storage/replay.h"
#include "storage/snapshot_stream.h"

enum {
    SEGMENT_BYTES_MIN = 64 * 1024,
    SEGMENT_BYTES_FIRST = 1024 * 1024,
    SEGMENT_DOUBLINGS = 16,
    SEGMENT_ZERO_SLICE = 512 * 1024, /* zeros are written and synced in slices, so that the log's own syncs get between */
    LARGE_BLOCKS_PER_SEGMENT = 256,  /* Blocks are large if a whole segment holds fewer than this many. */
    LOG_READERS = 4,         /* each holds what was logged between two hard states, a megabyte or so */
    FILE_NAME_BYTES = 64,
    ERROR_BYTES = 512,
};

#define SPARE_NAME "spare.tmp"
#define BALLAST_NAME "ballast.tmp"
#define PREPARE_NAME "prepare.tmp"

struct side_error { /* a side's own */
    const struct files *files; /* the side's: they say what their errors mean */
    bool failed;     /* for good; text says why, and stays */
    char text[ERROR_BYTES];
};

struct segment { /* one that holds blocks; the last in the list is being written */
    uint64_t number;
    uint64_t bytes;
    uint64_t *max_index; /* owned, per group: no entry in this segment lies beyond */
    uint64_t first_block; /* 0: it was there when the store was opened */
};

struct segment_list { struct segment *v; size_t n; };
struct segment_sum { uint64_t segments, bytes; };

struct segment_file { /* open for writing */
    int fd;          /* -1: none */
    uint64_t number;
    uint64_t bytes;
    uint64_t written; /* The bytes from this offset on read as zeros, but may never have been written (files.allocate). */
};

struct ended { uint64_t segment, block; }; /* where a group's last replica ended; 0: none did */

struct log_group { /* what the next preamble will say */
    uint64_t term;
    node_id_t vote;
    uint64_t commit;
    uint64_t mark_index;
    uint64_t mark_term;
    uint64_t last_index; /* upper bound: an installed snapshot may have cut the log without this side knowing */
    struct buf notes;
};

struct log_side {
    struct files files;
    struct store_options options;
    struct side_error error;
    uint64_t node_uuid;
    struct segment_file file;
    struct segment_file next; /* zeroed, synced, named; the upkeep side made it */
    uint64_t off;          /* where the next block goes */
    uint64_t scratch_end;  /* bytes of a write that failed for lack of room may lie before this offset ... */
    uint64_t scratch_segment; /* ... of this segment */
    uint64_t next_block;
    uint32_t prev_crc;
    bool dirty;
    uint64_t synced;       /* last durable block */
    uint64_t usual_block_bytes; /* A moving average of the size of blocks. */
    uint64_t reserve;      /* bytes of the disk that the log leaves alone */
    struct log_group *groups;
    struct ended *ended;   /* per group */
    struct segment_list recent; /* what the upkeep side may not have heard of; the last is the one in `file` */
    struct segment_sum begun;
    struct buf block;
};

struct snapshot_writer {
    int fd;                /* -1: nothing in progress */
    bool raw;
    uint64_t index;
    uint64_t term;
    uint64_t received;     /* bytes given by the caller so far: the offset of the next chunk */
    uint64_t raw_bytes;    /* uncompressed, in the file so far */
    uint64_t file_bytes;
    uint32_t file_crc;
    uint32_t chunks;
    struct buf attached;   /* pairs: named by snapshot_attach, or by the header of what is received */
    uint64_t attach_index; /* the snapshot that `attached` was named for; 0: none */
    bool attach_refused;   /* ... and that must not be written */
    struct buf head;       /* received: what there is of header and list, until they are complete ... */
    size_t head_bytes;     /* ... and then how long they are; 0: not yet */
    uint64_t attached_bytes;
    struct backlog_check check; /* of the attached file that is being received */
};

struct held_snapshots {
    uint64_t indexes[STORE_HOLDS_MAX]; /* The snapshots that store_snapshot_hold has named. */
    uint32_t n_indexes;
    struct snapshot *replaced;         /* Those of them that are no longer the newest. They have no writer and no holds. */
    uint32_t n_replaced, cap_replaced;
};

struct snapshot {
    uint64_t index;         /* newest durable; 0: none */
    uint64_t term;
    uint64_t bytes;
    struct buf attached;    /* pairs: backlog files that it needs, and how much of each */
    struct snapshot_decoder verified; /* How far the file has been verified for readers. Its index is 0 before the first read. */
    struct snapshot_position read_at; /* where its content was read last; off 0: it was not */
    struct snapshot_writer writer;
    struct held_snapshots holds;
};

/* Where reading a group's entries goes on, and what was read ahead of what was asked for. */
struct log_position { uint64_t segment, off; };
struct log_reader {
    uint32_t group;
    struct log_position at;   /* segment 0: nowhere */
    uint64_t used;         /* greater: later */
    uint64_t ended_block;         /* the block in which the last replica ended: what is before that is not this one's; 0: none did */
    bool begun;            /* that end was read */
    struct replay held;
};

struct upkeep_side {
    struct files files;
    struct store_options options;
    struct side_error error;
    struct identity identity;     /* its floor is filled in for each write from `synced` */
    struct snapshot *snapshots;   /* per group */
    struct log_reader readers[LOG_READERS];
    struct buf read_body;         /* the block that is being read back */
    uint64_t reads;
    struct segment_file ready;    /* the next segment, until the log side takes it */
    uint64_t made;                /* the number of the last one that was made */
    bool have_spare;              /* a recycled segment waits as SPARE_NAME */
    uint64_t spare_bytes;         /* Its size, which is less than segment_bytes for the first segments. */
    uint64_t ballast_bytes;       /* The size of BALLAST_NAME, which holds space for compaction (free_space.c). */
    bool has_backlog;             /* The store has, or has had, a backlog file. */
    struct segment_sum gone;
    bool low;                     /* room_is_low answered so */
    uint64_t room, reserve;       /* as it saw them last */
    uint64_t usable;              /* See store_state.usable_bytes. */

    /* As the log side told last. */
    struct segment_list segments;
    struct ended *ended;          /* per group */
    uint64_t synced;
    bool large_blocks;            /* The result of log_has_large_blocks. */
};

struct store_handoff { /* handoff.c's: what one side has told and the other has not heard yet */
    struct side_error error;
    struct segment_list segments;
    struct ended *ended;
    uint64_t synced;
    bool large_blocks;
    uint64_t ballast_bytes;
    struct segment_file ready;
    uint64_t reserve;
    uint64_t newest, made;        /* segments, by number */
    struct segment_sum begun, gone;
    uint64_t segment_left; /* The unused bytes of the current segment. */
    struct store_state state;
};

struct embedded {
    struct store base;
    bool threaded;                   /* two threads use it, which meet when they will; otherwise each call begins with it */
    struct log_side log;
    struct upkeep_side upkeep;
    struct store_handoff handoff;
};

void segment_name(char out[FILE_NAME_BYTES], uint64_t number);
bool segment_number(const char *name, uint64_t *number);
void snapshot_name(char out[FILE_NAME_BYTES], uint32_t group, uint64_t index);
bool snapshot_name_parse(const char *name, uint32_t *group, uint64_t *index);
int segment_zero(const struct files *f, int fd, uint64_t from, uint64_t to);      /* and sync; 0 or -errno */
/* Makes the bytes [from, to) of a segment durably zero, and updates file->written. For `large_blocks` it only allocates them, if the file system can.
 * Returns 0 or -errno. */
int segment_clear(const struct files *f, struct segment_file *file, uint64_t from, uint64_t to, bool large_blocks);
void segment_direct(const struct files *f, int fd); /* its whole blocks need no page cache from now on */
/* Puts what is known of a segment at the end of the list, or in the place of what was known of it. */
void segment_list_put(struct segment_list *l, const struct segment *g, uint32_t groups);
void segment_list_fini(struct segment_list *l);

/* Turns a failed file operation into a status: FULL for lack of room when may_be_full, otherwise the store has failed. */
enum store_status io_error(struct side_error *t, bool may_be_full, const char *what, const char *path, int err);

/* log_write.c */
enum store_status log_append(struct log_side *s, slice_t records);
enum store_status log_sync(struct log_side *s);
/* Returns true if recent blocks were so large that writing zeros in advance would cost more than the metadata updates that it saves. */
bool log_has_large_blocks(const struct log_side *s);
bool log_end(struct log_side *s); /* marks a clean end. False: it could not */
/* From now on blocks go to this segment. */
void log_begin_segment(struct log_side *s, uint64_t number, uint64_t bytes, uint64_t first_block);
/* What a record changes in what the writer knows; also used by recovery, so that both count alike. */
void log_group_apply(struct log_side *s, const struct log_record *r);

/* handoff.c */
void embedded_handoff(struct embedded *s, enum store_side side);

/* embedded.c */
extern const struct store_table embedded_table;

/* open.c */
enum store_status embedded_open(const void *at, const struct store_options *o, struct store **out, struct store_recovery *recovered, struct buf *error);
void embedded_close(struct store *base, bool clean);

/* probe_directory.c */
int64_t embedded_peek(const void *at, struct buf *known);
int embedded_reinit(const void *at, uint64_t cluster_key, uint32_t groups);

/* segments.c */
void segments_let_go(struct upkeep_side *s, uint32_t group); /* what it has in segments before the one in which its last replica ended is nobody's */
enum store_status segments_prepare(struct upkeep_side *s);
enum store_status segments_trim(struct upkeep_side *s, const uint64_t *snapshot_index_per_group);
uint64_t segment_next_bytes(const struct upkeep_side *s);    /* of the one that comes after the current one */
enum store_status write_floor(struct upkeep_side *s);
enum store_status upkeep_write_cluster_meta(struct upkeep_side *s, slice_t known);

/* log_read.c */
enum store_status log_read(struct upkeep_side *s, uint32_t group, uint64_t from, uint64_t upto, struct buf *run, uint32_t *n_entries);
enum store_status log_replay(struct upkeep_side *s, const uint64_t *from, const uint64_t *upto, const struct log_receiver *to);
void log_readers_fini(struct upkeep_side *s);

/* free_space.c */
bool room_is_low(struct upkeep_side *s);
void room_release_ballast(struct upkeep_side *s, uint64_t bytes); /* Shrinks the ballast until a write of `bytes` fits. */
void room_refill_ballast(struct upkeep_side *s); /* Grows the ballast to a segment's size, as far as there is room. */
bool room_for(const struct files *f, uint64_t bytes, uint64_t reserve);

/* snapshot.c */
enum store_status snapshot_write(struct upkeep_side *s, uint32_t group, uint64_t index, uint64_t term, uint64_t offset, slice_t chunk, bool last);
enum store_status snapshot_attach(struct upkeep_side *s, uint32_t group, uint64_t index, slice_t pairs);
void snapshot_abort(struct upkeep_side *s, uint32_t group);
enum store_status snapshot_read_raw(struct upkeep_side *s, uint32_t group, uint64_t index, uint64_t offset, uint32_t max, struct buf *out, bool *last);
enum store_status snapshot_write_raw(struct upkeep_side *s, uint32_t group, uint64_t index, uint64_t term, uint64_t offset, slice_t chunk, bool last);
enum store_status snapshot_read(struct upkeep_side *s, uint32_t group, uint64_t index, uint64_t offset, uint32_t max, struct buf *out);
enum store_status snapshot_load(struct upkeep_side *s, uint32_t group, uint64_t index, bool (*fn)(void *arg, slice_t piece), void *arg);
enum store_status snapshot_drop(struct upkeep_side *s, uint32_t group); /* of a group whose replica has ended: all of its files */

/* held_snapshots.c */
enum store_status snapshot_hold(struct upkeep_side *s, uint32_t group, const uint64_t *indexes, size_t n);
/* Returns the group's newest or held snapshot at this index, or NULL if there is none. */
struct snapshot *snapshot_find(struct upkeep_side *s, uint32_t group, uint64_t index);
/* Called when `newest` is about to be replaced. Returns true if it is held, so that its file must stay. */
bool snapshot_keep_if_held(struct snapshot *newest);
void held_snapshots_fini(struct held_snapshots *h);

/* backlog.c */
enum store_status backlog_write(struct upkeep_side *s, uint32_t group, uint64_t file, uint64_t offset, slice_t data);
enum store_status backlog_read(struct upkeep_side *s, uint32_t group, uint64_t file, uint64_t offset, uint32_t bytes, struct buf *out);
enum store_status backlog_keep(struct upkeep_side *s, uint32_t group, const uint64_t *files, size_t n);
void backlog_name(char out[FILE_NAME_BYTES], uint32_t group, uint64_t number);
bool backlog_name_parse(const char *name, uint32_t *group, uint64_t *number);
uint64_t backlog_total(slice_t attached);                     /* bytes */
/* Makes the attached files durable; they must be as long as the list says. `durable` lists the prefixes that need no further sync. */
enum store_status backlog_sync(struct upkeep_side *s, uint32_t group, slice_t attached, slice_t durable);
/* The bytes of the virtual sequence of attached files, from `at` on. 0, or -errno; -ENODATA: one is missing or short. */
int backlog_read_attached(struct upkeep_side *s, uint32_t group, slice_t attached, uint64_t at, size_t n, struct buf *out);
/* 0, or -errno; -EBADMSG: options.backlog_check found damage. */
int backlog_write_attached(struct upkeep_side *s, uint32_t group, struct snapshot_writer *w, uint64_t at, slice_t bytes);
/* Received files get their names; before, they are under .tmp. One that is here already and longer stays as it is. */
int backlog_publish(struct upkeep_side *s, uint32_t group, slice_t attached);
void backlog_forget_received(struct upkeep_side *s, uint32_t group, slice_t attached);

/* recovery.c: reads the log, cuts a torn tail, leaves the writer where the next block goes. floor: the identity's. groups: one per group. */
enum store_status recovery_run(struct log_side *s, uint64_t floor, const uint64_t *numbers, size_t n, struct replay *groups, uint64_t *torn_bytes,
                               struct buf *error);

#endif
