/* The replication link to a Redis (PSYNC). After the snapshot, a thread receives the stream of commands into a
 * temporary file, sends acknowledgements, and resumes a broken connection. The source therefore neither buffers output
 * nor times out, however slow the target is. Offsets are the source's replication offsets. */
#ifndef SYN_CLI_IMPORT_FOLLOW_REPLICA_LINK_H
#define SYN_CLI_IMPORT_FOLLOW_REPLICA_LINK_H

#include "cli/import/import.h"

enum { REPLICATION_ID_BYTES = 40 };

enum link_state {
    LINK_UP,
    LINK_RECONNECTING,
    /* The remaining states are final. */
    LINK_NEEDS_SNAPSHOT, /* the source no longer has the commands that were missed */
    LINK_UNREACHABLE,
    LINK_FAILED,
};

struct link_status {
    enum link_state state;
    char id[REPLICATION_ID_BYTES + 1];
    uint64_t snapshot_offset, received_offset;
    uint32_t breaks;
    char why[2 * IMPORT_REASON_BYTES]; /* explains the latest break or the final state */
};

/* Requests and receives a snapshot, and starts the thread. *snapshot_fd becomes a temporary RDB file, which the caller
 * closes. On failure it stops the import and returns NULL. */
struct replica_link *replica_link_open(struct import *im, int *snapshot_fd);
void replica_link_close(struct replica_link *l);

struct link_status replica_link_status(struct replica_link *l);
/* Appends the next bytes of the stream to `out`, and sets when they arrived, on the clock of now_ms(). Returns false
 * if there are none within wait_ms. */
bool replica_link_read(struct replica_link *l, struct buf *out, uint64_t *arrived_ms, uint32_t wait_ms);
/* Sets the offset that is acknowledged to the source, up to which the target has committed the stream. */
void replica_link_acknowledge(struct replica_link *l, uint64_t offset);

#endif
