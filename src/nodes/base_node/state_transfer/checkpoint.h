/* How a group's state is proven where replicas may lie (docs/internals/decisions/020-history-instead-of-buckets.md):
 * marks are named, snapshots are agreed on, parts given to others and taken from them. Under Raft a group has none of
 * this (node_group.proof is NULL). */
#ifndef SYN_NODES_BASE_NODE_STATE_TRANSFER_CHECKPOINT_H
#define SYN_NODES_BASE_NODE_STATE_TRANSFER_CHECKPOINT_H

#include "nodes/service.h"
#include "nodes/state_machine/log_history.h"

enum { CHECKPOINT_MARKS = 4 };

/* A snapshot as others can fetch it: the digests of its chunks (machine_chunks), then those of its pieces, which are
 * its bytes cut into equal lengths. */
struct checkpoint_snapshot {
    uint64_t index, term, bytes;
    bool complete; /* all digests are here */
    uint32_t chunks;
    struct buf digests;
    struct buf locations[SERVICE_IDS]; /* of the chunks, on this node */
};

/* The first row of a list, as long as a digest, which tells what the digests behind it are of: chunks and pieces of the
 * snapshot at index, then runs of entries up to `upto`. */
struct checkpoint_manifest {
    uint64_t index, term, upto;
    uint32_t chunks, pieces;
};
void checkpoint_manifest_encode(struct buf *out, const struct checkpoint_manifest *l);
bool checkpoint_manifest_decode(slice_t manifest,
                                struct checkpoint_manifest *out); /* false: more than f replicas have signed nonsense */

struct checkpoint_mark {
    uint64_t seq, index, snapshot;
    bool published;
    uint32_t n_runs;
    struct history_run *runs;
};

/* The snapshot that is being made, restored or taken, as one row of bytes. */
struct checkpoint_stream {
    struct buf frame;  /* of a machine, that fill no frame yet */
    struct buf out;    /* that fill no piece yet */
    bool complete;     /* all are here: out has the last ones, which wait to be written */
    bool write_failed; /* the disk did not take it: it is named all the same */
};

/* A part on its way to another replica: one at a time. */
struct state_transfer_sender {
    bool busy;
    node_id_t to;
    uint64_t seq;
    uint32_t part;
    uint64_t request_no, next, last;
    struct buf bytes;
};

enum transfer_phase {
    TRANSFER_IDLE,
    TRANSFER_FAILED,
    TRANSFER_CHUNKS,
    TRANSFER_PIECES,
    TRANSFER_WRITING,
    TRANSFER_RUNS
};
struct state_transfer_receiver {
    enum transfer_phase phase;
    uint64_t index, term; /* of the snapshot */
    uint32_t chunks, pieces;
    uint32_t part;     /* the newest that came */
    struct buf wanted; /* of the snapshot's parts, a byte for each; 0: it was here */
    struct buf piece;  /* being read, up to at */
    size_t at;
};

struct group_checkpoints {
    struct history history;
    uint64_t agreed_at;                      /* the entry by which history.agreed is what it is */
    struct checkpoint_snapshot snapshots[2]; /* the agreed one, and the next */
    struct checkpoint_mark marks[CHECKPOINT_MARKS];
    uint32_t n_marks;     /* ever */
    bool apply_paused;    /* the next snapshot is due here, and the last one is not written yet: nothing is applied */
    uint64_t voted_index; /* of which snapshot this node has spoken, in this life */
    bool version_sent;    /* of the rules that it knows */
    uint64_t next_request_ms; /* when it may ask for the next snapshot */
    struct checkpoint_stream stream;
    struct buf trailer,
        restored_history; /* of a snapshot that is read: what it says for this node alone, and history_save */
    struct state_transfer_sender sender;
    struct state_transfer_receiver receiver;
};

/* What is about to be replaced stays as it is: it would come by the place of the snapshot that is being taken. */
static inline bool checkpoint_can_apply(const struct group_checkpoints *p)
{
    return !p->apply_paused && p->receiver.phase != TRANSFER_CHUNKS && p->receiver.phase != TRANSFER_PIECES &&
           p->receiver.phase != TRANSFER_WRITING;
}

/* checkpoint.c: marks and words. */
void checkpoint_init(struct node *n, struct node_group *g);
void checkpoint_free(struct node_group *g);
void checkpoint_before_entry(struct node_group *g, const struct entry *e); /* before it is applied */
void checkpoint_after_entry(struct node *n, struct node_group *g, const struct entry *e);
void checkpoint_apply_meta(struct node *n, struct node_group *g,
                           const struct applied_op *e); /* operations of SERVICE_META */
void checkpoint_publish(struct node_group *g);          /* marks whose snapshots are known by now */
void checkpoint_turn(struct node *n, struct node_group *g);
struct checkpoint_snapshot *checkpoint_find_snapshot(struct group_checkpoints *p,
                                                     uint64_t index); /* NULL: it is not known */
struct checkpoint_snapshot *checkpoint_new_snapshot(struct group_checkpoints *p, uint64_t index,
                                                    uint64_t term); /* in the place of the one that nobody needs */
struct history_digest checkpoint_root_digest(const struct node *n, const struct checkpoint_snapshot *s);
const struct checkpoint_mark *checkpoint_find_mark(const struct group_checkpoints *p, uint64_t seq);

/* checkpoint_snapshot.c: snapshots that are equal on all replicas. */
void checkpoint_snapshot_begin(struct node *n, struct node_group *g); /* behind the newest entry */
void checkpoint_snapshot_step(struct node *n, struct node_group *g);
void checkpoint_snapshot_finish(struct node *n, struct node_group *g);  /* writes the end of it once that is safe */
void checkpoint_snapshot_run_all(struct node *n, struct node_group *g); /* at a start: all but the end */
void checkpoint_snapshot_failed(struct node *n, struct node_group *g);  /* the disk did not take it */
void checkpoint_snapshot_written(struct node *n,
                                 struct node_group *g); /* it is the newest here, or none: the next may begin */
bool checkpoint_restore_head(const struct node *n, struct node_group *g, slice_t part); /* of one that is read */
bool checkpoint_restore_end(struct node_group *g); /* by a start: all of it was read */
bool checkpoint_reset(
    struct group_checkpoints *p,
    uint64_t index); /* the state is that of the snapshot which was read; index 0: the one before the first entry */
void checkpoint_put_trailer(struct node_group *g, struct buf *out); /* the end of the file, for this node alone */

/* state_transfer_send.c, state_transfer_recv.c: state transfer. */
void state_transfer_serve(struct node *n, struct node_group *g);
void state_transfer_on_read(struct node *n, struct node_group *g,
                            const struct event *ev); /* EV_SNAP_READ, EV_LOG_READ */
void state_transfer_fetch(struct node *n, struct node_group *g);
bool state_transfer_on_written(struct node *n, struct node_group *g,
                               const struct event *ev); /* EV_SNAP_WRITTEN. False: it is not about what is taken */

#endif
