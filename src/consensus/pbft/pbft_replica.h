/* PBFT's core as a replica behind protocol.h: shared by pbft_replica*.c, and included by nobody else.
 *
 * The core counts batches and requests. The node counts log entries: each request that was executed is one, and each
 * checkpoint one more, an ENTRY_CHECKPOINT, at the same place on all replicas. They are written to the log once they
 * are executed; what makes them safe before that are the core's own records. */
#ifndef SYN_CONSENSUS_PBFT_REPLICA_H
#define SYN_CONSENSUS_PBFT_REPLICA_H

#include "consensus/entry_log.h"
#include "consensus/pbft/pbft.h"
#include "consensus/protocol.h"

enum {
    REPLICA_CHECKPOINT_INTERVAL = 32, /* K */
    REPLICA_CHECKPOINTS = 8,          /* more than the core keeps */
    REPLICA_LATENCIES = 64,           /* those that nobody takes in time are forgotten */
    REPLICA_LAZY_BYTES = 1 << 20      /* of executed entries that wait for another reason to write; then they are one */
};

struct replica_write {
    uint64_t no, core_no, last;
}; /* core_no 0: nothing of the core's; last: entry */
struct replica_read {
    uint64_t ctx, number, index;
    bool done;
};
struct replica_manifest {
    uint64_t seq, index;
    struct buf digests;
}; /* of a mark; until this disk can rebuild that state */

struct replica {
    struct consensus_options o;
    struct consensus_config config;
    node_id_t ids[PBFT_MEMBERS_MAX]; /* by the core's numbers: ascending */
    struct pbft *core;
    uint64_t now_ms, wall_ms;
    bool begun;               /* what a start found is here */
    uint64_t primary_lost_ms; /* the link to it ended then, and it has said nothing since; 0: it has */
    bool dirty;               /* the core has not had its turn since something happened */

    struct entry_log log; /* executed, restored or proven */
    uint64_t applied;     /* handed out */
    uint64_t unstable;    /* the next to be written */
    uint64_t durable, stable_index;
    struct {
        uint64_t seq, index;
    } checkpoints[REPLICA_CHECKPOINTS]; /* the newest */
    uint32_t n_checkpoints;             /* ever */
    struct buf payload;                 /* of the entry in the making */

    uint64_t taken_no;
    struct replica_write *writes; /* owned; [first, first + n) of cap, a ring */
    uint32_t writes_first, n_writes, cap_writes;

    struct replica_read *reads; /* owned, oldest first */
    uint32_t n_reads, cap_reads;
    struct replica_manifest manifests[PBFT_CHECKPOINTS_KEPT];

    uint64_t refused[CONSENSUS_REFUSALS];
    uint64_t latencies[REPLICA_LATENCIES], n_latencies, latencies_taken, timed_seq;
};

/* Index of the mark behind batch seq, when so many requests were executed by then. */
static inline uint64_t replica_checkpoint_index(const struct replica *r, uint64_t seq, uint64_t requests)
{
    return requests + seq / r->core->o.interval;
}
uint32_t replica_number(const struct replica *r, node_id_t id); /* config.count: it is no member */
void replica_clock(struct replica *r, uint64_t now_ms);

/* pbft_replica_log.c: entries, writes, reads. */
void replica_restore_entries(struct replica *r, uint64_t first_index, slice_t run, uint32_t n_entries);
void replica_begin(struct replica *r);
bool replica_take_persist(struct replica *r, struct consensus_persist *out);
void replica_persisted(struct replica *r, uint64_t persist_no);
bool replica_take_committed(struct replica *r, struct entry *out);
bool replica_read(struct replica *r, uint64_t ctx, uint64_t now_ms);
bool replica_take_read(struct replica *r, uint64_t *ctx, uint64_t *index);
void replica_reads_done(struct replica *r, uint64_t number, uint64_t index); /* up to that number */
uint64_t replica_find_checkpoint(const struct replica *r, uint64_t seq);     /* index; 0: not known any more */
void replica_add_checkpoint(struct replica *r, uint64_t seq, uint64_t index);

/* pbft_replica_checkpoint.c: checkpoints and state transfer. */
void replica_checkpoint_digests(struct replica *r, uint64_t seq, slice_t digests);
void replica_sign_durable_manifests(struct replica *r);
bool replica_wants_part(struct replica *r, node_id_t *to, uint64_t *seq, uint32_t *part);
void replica_send_part(struct replica *r, node_id_t to, uint64_t seq, uint32_t part, slice_t bytes);
bool replica_take_part(struct replica *r, struct consensus_part_in *out);
void replica_request_parts(struct replica *r, const uint8_t *want, uint32_t n);
void replica_installed(struct replica *r, uint64_t index, uint64_t term, const struct consensus_config *config);
void replica_append_verified(struct replica *r, uint64_t first_index, slice_t run, uint32_t n_entries);
void replica_state_transfer_done(struct replica *r, bool ok);

#endif
