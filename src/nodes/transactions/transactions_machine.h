/* What a group remembers of its transactions: who was answered what, for nodes that ask again after a change of leader
 * (state_machine/dedup.h). */
#ifndef SYN_NODES_TRANSACTIONS_TRANSACTIONS_MACHINE_H
#define SYN_NODES_TRANSACTIONS_TRANSACTIONS_MACHINE_H

#include "nodes/state_machine/snapshot_writer.h"
#include "nodes/state_machine/dedup.h"
#include "nodes/state_machine/snapshot_records.h"

struct transactions_machine {
    struct dedup dedup;
    struct snap_writer snap_writer;
    uint8_t table;           /* of the dedup's, that the cut is at */
    bool empty;              /* the cut: nothing was done before it */
    uint64_t now_ms, digest; /* log time of the newest transaction; of all of them and what they were answered */
    struct record_reader in;
    bool head, end; /* of what is restored */
    bool no_dedup;  /* the protocol lets nothing come twice: what is remembered would be memory for a liar to fill */
};

void transactions_machine_init(struct transactions_machine *m, uint64_t hash_key, const struct bounds *bounds,
                               bool no_dedup);
void transactions_machine_fini(struct transactions_machine *m);
/* A group without transactions writes nothing: programs that know none read its snapshot, too. */
void transactions_snapshot_begin(struct transactions_machine *m);
bool transactions_snapshot_step(struct transactions_machine *m, size_t bytes, struct buf *out);
bool transactions_restore(struct transactions_machine *m, slice_t piece);
bool transactions_restore_end(const struct transactions_machine *m);

#endif
