/* The replicated state of the transaction service. It remembers the replies to recent transactions, so that a request
 * which is resent after a change of leader is not applied twice (state_machine/dedup.h). */
#ifndef SYN_NODES_TRANSACTIONS_TRANSACTIONS_MACHINE_H
#define SYN_NODES_TRANSACTIONS_TRANSACTIONS_MACHINE_H

#include "nodes/state_machine/snapshot_writer.h"
#include "nodes/state_machine/dedup.h"
#include "nodes/state_machine/snapshot_records.h"

struct transactions_machine {
    struct dedup dedup;
    struct snap_writer snap_writer;
    uint8_t table; /* the deduplication table that the snapshot is writing */
    bool empty;    /* true if no transaction preceded the current snapshot */
    /* The log time (the group's own clock) of the newest transaction, and a digest of all transactions and their
     * replies. */
    uint64_t now_ms, digest;
    struct record_reader in;
    bool head, end; /* whether a restore has read the head record and the end record */
    /* True under PBFT, where no replies are remembered: the protocol itself drops duplicates, and a faulty node could
     * otherwise fill the memory with remembered replies. */
    bool no_dedup;
};

/* Initializes an empty machine. `bounds` must outlive it. */
void transactions_machine_init(struct transactions_machine *m, uint64_t hash_key, const struct bounds *bounds,
                               bool no_dedup);
/* Frees the machine's memory, and abandons a snapshot in progress. */
void transactions_machine_fini(struct transactions_machine *m);
/* Starts a snapshot. It is empty if the group has never had a transaction, so that releases without transactions can
 * read the group's snapshot. */
void transactions_snapshot_begin(struct transactions_machine *m);
/* Appends at most `bytes` bytes of the snapshot to `out`. Returns true if the snapshot is complete. */
bool transactions_snapshot_step(struct transactions_machine *m, size_t bytes, struct buf *out);
/* Restores the next piece of a snapshot. Returns false if it is malformed. */
bool transactions_restore(struct transactions_machine *m, slice_t piece);
/* Returns true if the restored pieces formed a complete snapshot, which may be empty. */
bool transactions_restore_end(const struct transactions_machine *m);

#endif
