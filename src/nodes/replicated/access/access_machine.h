/* The user table as a deterministic, replicated state machine.
 *
 * Changes use optimistic concurrency. A node reads the table, computes the new rows, and proposes them with the version
 * that it read. If the table has changed in between, the operation does nothing and the node starts again. All parsing
 * of command names and all password hashing thus happen on one node, and releases that know different commands still
 * apply the entry identically. */
#ifndef SYN_NODES_REPLICATED_ACCESS_ACCESS_MACHINE_H
#define SYN_NODES_REPLICATED_ACCESS_ACCESS_MACHINE_H

#include "nodes/replicated/access/access_table.h"
#include "nodes/state_machine/dedup.h"

enum { ACCESS_DEDUP_SIZE = 64 };

/* The replicated state. A zeroed struct is an empty machine. */
struct access_machine {
    struct access_table table;
    /* A ring of the most recently applied requests, which is used to recognize retries. */
    struct request_id recent[ACCESS_DEDUP_SIZE];
    uint64_t n_recent;   /* the number of requests that have ever been applied */
    uint64_t digest;     /* a hash of the fields above; 0 if the table was never changed */
    struct buf snapshot; /* the snapshot in progress, of which snapshot_at bytes are written */
    size_t snapshot_at;
    /* The snapshot pieces that have been received so far during a restore. */
    struct buf restored;
};

/* Appends an operation that deletes the users in `drops` and stores those in `puts`; either may be NULL. The format is
 * the request ID (u64 origin, which identifies the requesting process, and u64 sequence number), the u64 table version
 * that the operation expects, a u32 count, and that many pairs of name and rules. Empty rules delete the user. */
void access_op_encode(struct request_id req, uint64_t version, const struct access_table *puts,
                      const struct access_table *drops, struct buf *out);
/* The result of applying an operation. */
enum access_result {
    ACCESS_DONE,
    ACCESS_CONFLICT,  /* The table has changed since the requester read it. */
    ACCESS_TOO_LARGE, /* The table would exceed LIMIT_USERS_BYTES. */
    ACCESS_BAD        /* The operation is malformed. */
};
/* Applies the operation in the entry at `index`, and stores its request ID in *req. The table changes only if the
 * result is ACCESS_DONE. A retry of a recent request also returns ACCESS_DONE, and changes nothing. */
enum access_result access_machine_apply(struct access_machine *m, uint32_t cluster_version, uint64_t index, slice_t op,
                                        struct request_id *req);

/* Starts a snapshot by encoding the whole state at once. */
void access_machine_snapshot_begin(struct access_machine *m);
/* Appends the next `bytes` bytes of the snapshot at most. Returns true for the last piece, which may be empty. */
bool access_machine_snapshot_step(struct access_machine *m, size_t bytes, struct buf *out);
/* Frees the snapshot in progress, if there is one. */
void access_machine_snapshot_abort(struct access_machine *m);
/* Decodes the pieces that were collected in m->restored. Returns false if they are malformed. */
bool access_machine_restore_end(struct access_machine *m);
/* Frees the machine's memory. */
void access_machine_fini(struct access_machine *m);

#endif
