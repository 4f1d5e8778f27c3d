/* The users as a replicated state: whoever changes them read them before, says what was there, and what is to be there
 * instead. Pure and deterministic.
 *
 * An operation is for one moment of the table: if somebody else was faster it does nothing, and its sender begins anew
 * with what there is by then. So all that a change takes (names of commands, slow hashes) is done by one node, once,
 * and programs that know other commands apply the same entry alike. */
#ifndef SYN_NODES_ACCESS_ACCESS_MACHINE_H
#define SYN_NODES_ACCESS_ACCESS_MACHINE_H

#include "nodes/access/access_table.h"
#include "nodes/state_machine/dedup.h"

enum { ACCESS_DEDUP_SIZE = 64 };

struct access_machine {
    struct access_table table;
    struct request_id recent[ACCESS_DEDUP_SIZE]; /* the newest that were done, a ring: they may come twice */
    uint64_t n_recent;                           /* ever */
    uint64_t digest;                             /* of all this; 0: nobody has changed anything */
    struct buf snapshot;                         /* a snapshot in the making */
    size_t snapshot_at;
    struct buf restored;
};

/* An operation: u64 origin, u64 sequence, u64 version of the table that it is for, u32 count, names and lines (empty:
 * the user goes). */
void access_op_encode(struct request_id req, uint64_t version, const struct access_table *puts,
                      const struct access_table *drops, struct buf *out);
enum access_result { ACCESS_DONE, ACCESS_CONFLICT /* somebody else was faster */, ACCESS_TOO_LARGE, ACCESS_BAD };
enum access_result access_machine_apply(struct access_machine *m, uint64_t index, slice_t op, struct request_id *req);

void access_machine_snapshot_begin(struct access_machine *m);
bool access_machine_snapshot_step(struct access_machine *m, size_t bytes,
                                  struct buf *out); /* true: that was the last piece; the first may be */
void access_machine_snapshot_abort(struct access_machine *m);
bool access_machine_restore_end(struct access_machine *m); /* of the pieces in `restored`; false: malformed */
void access_machine_fini(struct access_machine *m);

#endif
