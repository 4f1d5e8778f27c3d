/* How a group's state is proven where replicas may lie (docs/internals/decisions/020-history-instead-of-buckets.md):
 * marks are named, snapshots are agreed on, parts given to others and taken from them. Under Raft a group has none of
 * this (node_group.proof is NULL). */
#ifndef SYN_NODES_BASE_NODE_PROOF_H
#define SYN_NODES_BASE_NODE_PROOF_H

#include "nodes/service.h"
#include "nodes/state_machine/history.h"

enum { PROOF_MARKS = 4 };

/* A snapshot as others can fetch it: the digests of its chunks (machine_chunks), then those of its pieces, which are
 * its bytes cut into equal lengths. */
struct proof_snapshot {
    uint64_t index, term, bytes;
    bool whole; /* all digests are here */
    uint32_t chunks;
    struct buf digests;
    struct buf places[SERVICE_IDS]; /* of the chunks, on this node */
};

/* The first row of a list, as long as a digest, which tells what the digests behind it are of: chunks and pieces of the
 * snapshot at index, then runs of entries up to `upto`. */
struct proof_list {
    uint64_t index, term, upto;
    uint32_t chunks, pieces;
};
void proof_list_begin(struct buf *out, const struct proof_list *l);
bool proof_list_read(slice_t list, struct proof_list *out); /* false: more than f replicas have signed nonsense */

struct proof_mark {
    uint64_t seq, index, snapshot;
    bool named;
    uint32_t n_runs;
    struct history_run *runs;
};

/* The snapshot that is being made, restored or taken, as one row of bytes. */
struct proof_stream {
    struct buf frame; /* of a machine, that fill no frame yet */
    struct buf out;   /* that fill no piece yet */
    bool complete;    /* all are here: out has the last ones, which wait to be written */
    bool unwritten;   /* the disk did not take it: it is named all the same */
};

/* A part on its way to another replica: one at a time. */
struct proof_give {
    bool busy;
    node_id_t to;
    uint64_t seq;
    uint32_t part;
    uint64_t no, next, last;
    struct buf bytes;
};

enum take_phase { TAKE_NOTHING, TAKE_FAILED, TAKE_CHUNKS, TAKE_PIECES, TAKE_WRITES, TAKE_RUNS };
struct proof_take {
    enum take_phase phase;
    uint64_t index, term; /* of the snapshot */
    uint32_t chunks, pieces;
    uint32_t part;     /* the newest that came */
    struct buf wanted; /* of the snapshot's parts, a byte for each; 0: it was here */
    struct buf piece;  /* being read, up to at */
    size_t at;
};

struct group_proof {
    struct history history;
    uint64_t agreed_at;                 /* the entry by which history.agreed is what it is */
    struct proof_snapshot snapshots[2]; /* the agreed one, and the next */
    struct proof_mark marks[PROOF_MARKS];
    uint32_t n_marks;  /* ever */
    bool waits;        /* the next snapshot is due here, and the last one is not written yet: nothing is applied */
    uint64_t said;     /* of which snapshot this node has spoken, in this life */
    bool spoke;        /* of the rules that it knows */
    uint64_t wants_ms; /* when it may ask for the next snapshot */
    struct proof_stream stream;
    struct buf local, restored; /* of a snapshot that is read: what it says for this node alone, and history_save */
    struct proof_give give;
    struct proof_take take;
};

/* What is about to be replaced stays as it is: it would come by the place of the snapshot that is being taken. */
static inline bool proof_applies(const struct group_proof *p)
{
    return !p->waits && p->take.phase != TAKE_CHUNKS && p->take.phase != TAKE_PIECES && p->take.phase != TAKE_WRITES;
}

/* proof.c: marks and words. */
void proof_new(struct node *n, struct node_group *g);
void proof_free(struct node_group *g);
void proof_entry(struct node_group *g, const struct entry *e); /* before it is applied */
void proof_applied(struct node *n, struct node_group *g, const struct entry *e);
void proof_asked(struct node *n, struct node_group *g, const struct applied *e); /* operations of SERVICE_META */
void proof_name(struct node_group *g); /* marks whose snapshots are known by now */
void proof_turn(struct node *n, struct node_group *g);
struct proof_snapshot *proof_snapshot(struct group_proof *p, uint64_t index); /* NULL: it is not known */
struct proof_snapshot *proof_snapshot_new(struct group_proof *p, uint64_t index,
                                          uint64_t term); /* in the place of the one that nobody needs */
struct history_digest proof_root(const struct node *n, const struct proof_snapshot *s);
const struct proof_mark *proof_mark(const struct group_proof *p, uint64_t seq);

/* proof_snapshot.c: snapshots that are equal on all replicas. */
void proof_cut(struct node *n, struct node_group *g); /* behind the newest entry */
void proof_step(struct node *n, struct node_group *g);
void proof_finish(struct node *n, struct node_group *g);  /* writes the end of it once that is safe */
void proof_all_now(struct node *n, struct node_group *g); /* at a start: all but the end */
void proof_refused(struct node *n, struct node_group *g); /* the disk did not take it */
void proof_written(struct node *n, struct node_group *g); /* it is the newest here, or none: the next may begin */
bool proof_head(const struct node *n, struct node_group *g, slice_t part); /* of one that is read */
bool proof_restored(struct node_group *g);                                 /* by a start: all of it was read */
bool proof_restart(
    struct group_proof *p,
    uint64_t index); /* the state is that of the snapshot which was read; index 0: the one before the first entry */
void proof_put_local(struct node_group *g, struct buf *out); /* the end of the file, for this node alone */

/* proof_give.c, proof_take.c: state transfer. */
void proof_serve(struct node *n, struct node_group *g);
void proof_read(struct node *n, struct node_group *g, const struct event *ev); /* EV_SNAP_READ, EV_LOG_READ */
void proof_fetch(struct node *n, struct node_group *g);
bool proof_taken(struct node *n, struct node_group *g,
                 const struct event *ev); /* EV_SNAP_WRITTEN. False: it is not about what is taken */

#endif
