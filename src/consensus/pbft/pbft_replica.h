/* Adapts the PBFT core (pbft.h) to the interface in protocol.h. Only pbft_replica*.c include this header.
 *
 * The core counts batches and requests, whereas the node counts log entries. Each executed request becomes one entry,
 * and each checkpoint adds an ENTRY_CHECKPOINT at the same index on all replicas. Entries are written to the log only
 * after execution. Until then, the core's own records make them durable. */
#ifndef SYN_CONSENSUS_PBFT_REPLICA_H
#define SYN_CONSENSUS_PBFT_REPLICA_H

#include "consensus/entry_log.h"
#include "consensus/pbft/pbft_internal.h"
#include "consensus/protocol.h"

enum {
    REPLICA_CHECKPOINT_INTERVAL = 32, /* The paper's K, in batches. */
    REPLICA_CHECKPOINTS = 8,          /* Exceeds PBFT_CHECKPOINTS_KEPT. */
    /* The number of latency samples buffered. Older ones are overwritten if the node does not collect them. */
    REPLICA_LATENCIES = 64,
    /* The number of recent batches whose log positions are remembered. */
    REPLICA_POSITIONS = 128,
    /* Executed entries are normally written along with the core's next records. Beyond this many bytes they are written
     * without waiting. */
    REPLICA_LAZY_BYTES = 1 << 20
};

/* A disk write in progress. `no` is the number that the node confirms it by (consensus_persist.persist_no), `core_no`
 * is the number of the core's write that it contains (0 if none), and `last` is the last log index that is durable once
 * it completes. */
struct replica_write {
    uint64_t no, core_no, last;
};
/* A linearizable read. It is proposed as an empty request, whose request number is `number`. Once that is executed,
 * `done` is set and `index` is the log index that the node must apply before it reads. `ctx` is the node's handle for
 * the read. */
struct replica_read {
    uint64_t ctx, number, index;
    bool done;
};
/* The digests of the parts into which the node divides its state at a checkpoint, for batch `seq` and log index
 * `index`. They are held back from the core until the log is durable up to that index, so that it signs only a state
 * that survives a crash. `seq` is 0 if the element is unused. */
struct replica_manifest {
    uint64_t seq, index;
    struct buf digests;
};

/* A position in the log: `index` is the last log index after batch `seq` was executed. */
struct replica_position {
    uint64_t seq, index;
};

/* One group's replica under PBFT. */
struct replica {
    struct consensus_options o;
    struct consensus_config config;
    /* The members' node IDs in ascending order, indexed by the core's replica number. */
    node_id_t ids[PBFT_MEMBERS_MAX];
    struct pbft *core;
    uint64_t now_ms, wall_ms;
    bool begun; /* replica_begin has run. */
    /* The time at which the link to the primary closed. It is 0 if the link has not closed, and is reset to 0 by the
     * primary's next message. */
    uint64_t primary_lost_ms;
    /* True if something has happened since the last pbft_turn. */
    bool dirty;

    /* The entries that were executed, restored from disk, or received by state transfer. */
    struct entry_log log;
    uint64_t applied;  /* The last index delivered to the node. */
    uint64_t unstable; /* The first index not yet passed to a write. */
    /* The last index on disk, and the index of the last stable checkpoint's entry. */
    uint64_t durable, stable_index;
    /* A ring that maps the sequence numbers of the latest checkpoints to log indexes. */
    struct {
        uint64_t seq, index;
    } checkpoints[REPLICA_CHECKPOINTS];
    uint32_t n_checkpoints; /* The total ever added to the ring. */
    struct buf payload;     /* Scratch space for building an entry. */

    /* A ring of the positions of the latest batches, and the total ever added to it. */
    struct replica_position positions[REPLICA_POSITIONS];
    uint64_t n_positions;
    /* For each peer, the last position that it had reached when that position left the ring. */
    struct replica_position reached[PBFT_MEMBERS_MAX];

    /* The persist_no of the latest write. */
    uint64_t taken_no;
    /* The writes in progress: an owned ring of cap_writes elements, of which n_writes are used from writes_first on. */
    struct replica_write *writes;
    uint32_t writes_first, n_writes, cap_writes;

    struct replica_read *reads; /* The pending reads, oldest first. Owned. */
    uint32_t n_reads, cap_reads;
    struct replica_manifest manifests[PBFT_CHECKPOINTS_KEPT];

    /* The number of refused messages, by reason. */
    uint64_t refused[CONSENSUS_REFUSALS];
    /* A ring of commit latencies in ms, the number of samples ever added, the number that the node has collected, and
     * the sequence number of the last batch that was measured. */
    uint64_t latencies[REPLICA_LATENCIES], n_latencies, latencies_taken, timed_seq;
};

/* Returns the log index of the ENTRY_CHECKPOINT after batch `seq`, given the number of requests executed up to it. Each
 * executed request and each checkpoint takes one index of the node's log. */
static inline uint64_t replica_checkpoint_index(const struct replica *r, uint64_t seq, uint64_t requests)
{
    return requests + seq / r->core->o.interval;
}
/* Returns the core's replica number for a node, or config.count if the node is not a member. */
uint32_t replica_number(const struct replica *r, node_id_t id);
/* Advances the core's clock to `now_ms`, never backwards, and schedules a turn of the core. */
void replica_clock(struct replica *r, uint64_t now_ms);

/* pbft_replica_log.c: log entries, writes and reads. */
/* Implements consensus_restore_entries. Entries after the last stable checkpoint are dropped, because the core executes
 * their batches again after a restart. */
void replica_restore_entries(struct replica *r, uint64_t first_index, slice_t run, uint32_t n_entries);
/* Completes recovery after the entries are restored. Requests a state transfer if the log does not end at the stable
 * checkpoint. */
void replica_begin(struct replica *r);
/* Implements consensus_take_persist. It first runs the core's turn if one is scheduled. */
bool replica_take_persist(struct replica *r, struct consensus_persist *out);
/* Implements consensus_persisted. */
void replica_persisted(struct replica *r, uint64_t persist_no);
/* Implements consensus_take_committed, turning the core's executed requests and checkpoints into log entries. */
bool replica_take_committed(struct replica *r, struct entry *out);
/* Implements consensus_read by proposing an empty request. Returns false if the core refuses it. */
bool replica_read(struct replica *r, uint64_t ctx, uint64_t now_ms);
/* Implements consensus_take_read. */
bool replica_take_read(struct replica *r, uint64_t *ctx, uint64_t *index);
/* Completes the pending reads up to request `number`, with `index` as their read index. It covers only reads that were
 * numbered in the same epoch (see pbft_epoch). */
void replica_reads_done(struct replica *r, uint64_t number, uint64_t index);
/* Returns the log index of the checkpoint at batch `seq`, or 0 if it is not among those remembered. */
uint64_t replica_find_checkpoint(const struct replica *r, uint64_t seq);
/* Remembers the log index of the checkpoint at batch `seq`, replacing the oldest one. */
void replica_add_checkpoint(struct replica *r, uint64_t seq, uint64_t index);
/* Returns the last log index of a peer, translated from the last batch that the peer is known to have. The result is
 * interpolated if that batch's position is no longer remembered, as when the peer catches up from far behind. */
uint64_t replica_peer_index(const struct replica *r, uint32_t peer);

/* pbft_replica_state_parts.c: checkpoints and state transfer. */
/* Implements consensus_checkpoint_digests. */
void replica_checkpoint_digests(struct replica *r, uint64_t seq, slice_t digests);
/* Passes to the core, for signing, each held manifest whose log entries have become durable. */
void replica_sign_durable_manifests(struct replica *r);
/* Each remaining function replica_X implements consensus_X of consensus.h. */
bool replica_wants_part(struct replica *r, node_id_t *to, uint64_t *seq, uint32_t *part);
void replica_send_part(struct replica *r, node_id_t to, uint64_t seq, uint32_t part, slice_t bytes);
bool replica_take_part(struct replica *r, struct consensus_part_in *out);
void replica_request_parts(struct replica *r, const uint8_t *want, uint32_t n);
void replica_installed(struct replica *r, uint64_t index, uint64_t term, const struct consensus_config *config);
void replica_append_verified(struct replica *r, uint64_t first_index, slice_t run, uint32_t n_entries);
void replica_state_transfer_done(struct replica *r, bool ok);

#endif
