/* What a group's state is made of, where replicas may lie: the newest snapshot that a quorum agreed on, and all entries
 * since (docs/internals/decisions/020-history-instead-of-buckets.md).
 *
 * Replicated state: it is told each entry that is applied and nothing else, so that all replicas cut their snapshots at
 * the same entries and name each state by the same digests. It is pure arithmetic over the log; snapshots themselves
 * are the node's. */
#ifndef SYN_NODES_STATE_MACHINE_LOG_HISTORY_H
#define SYN_NODES_STATE_MACHINE_LOG_HISTORY_H

#include "consensus/consensus.h"
#include "utils/buf.h"

struct history_digest {
    uint8_t b[CONSENSUS_DIGEST_BYTES];
};

/* Consecutive entries. The digest is of history_run_begin and the entries behind it. */
struct history_run {
    uint64_t first, last;
    struct history_digest digest;
};

/* What a member says of the snapshot that it made: all its bytes hang on the root. */
struct history_snapshot {
    uint64_t index, bytes;
    struct history_digest root;
};

struct history_member {
    node_id_t node;
    uint32_t version;
    bool wants_snapshot; /* the next snapshot early */
    struct history_snapshot vote;
};

struct history_options {
    const struct pbft_crypto *crypto;
    uint32_t members;   /* all that there will ever be */
    uint64_t log_least; /* no snapshot for fewer bytes of entries */
    uint32_t run_bytes; /* a run has at most so many, or one entry */
};

struct history {
    struct history_options o;
    struct history_snapshot agreed;                      /* index 0: none yet, the state before the first entry */
    uint64_t pending_index;                              /* entry behind which the next one is made; 0: none is */
    uint64_t logged_bytes;                               /* bytes of the entries since the later of both */
    struct history_member member[CONSENSUS_MEMBERS_MAX]; /* that have said something, by rising node id */
    uint32_t n_members;
    uint64_t last;            /* entry that it was told of */
    uint64_t from;            /* the first that runs and open have */
    struct history_run *runs; /* owned; closed */
    uint32_t n_runs, cap_runs;
    struct buf open; /* the run that goes on; empty: none */
};

void history_init(struct history *h, const struct history_options *o);
void history_fini(struct history *h);

/* The next entry. */
void history_entry(struct history *h, const struct entry *e);
/* That entry was a mark. True: a snapshot is to be made of the state behind it. */
bool history_mark(struct history *h);
/* A member made the snapshot that is due. True: a quorum has said the same, and it is the agreed one from this entry
 * on. */
bool history_vote_snapshot(struct history *h, node_id_t by, const struct history_snapshot *s);
/* A member's disk has no room for a longer log. With f+1 of them the next mark is the place of a snapshot: one of them
 * tells the truth. */
void history_request_snapshot(struct history *h, node_id_t by);
/* A member's program knows these rules. The newest that all members know; 0: not all have said so. */
uint32_t history_report_version(struct history *h, node_id_t by, uint32_t version);
const struct history_member *history_member(const struct history *h, node_id_t node); /* NULL: it has said nothing */

/* Those since the agreed snapshot, the open one as it is; to be freed. NULL: they are not known yet, after
 * history_load. */
struct history_run *history_runs(const struct history *h, uint32_t *n);
/* Where the runs behind the entry `index` begin among the closed ones; n_runs: there are none; UINT32_MAX: no run
 * begins there. */
uint32_t history_run_after(const struct history *h, uint64_t index);

/* What a snapshot behind the last entry has of it, for that is the one that is being made; and back. False: malformed.
 */
void history_save(const struct history *h, struct buf *out);
bool history_load(struct history *h, uint64_t index, slice_t bytes);

/* A run as its digest covers it, and as replicas hand it to each other. */
static inline void history_run_begin(struct buf *out, uint64_t first)
{
    buf_put_u64(out, first);
}

#endif
