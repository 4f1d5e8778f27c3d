/* What `synaxis backup` asks of the leader of a group (docs/internals/backup.md): a snapshot of it as it is, and that
 * snapshot's bytes, piece by piece. */
#ifndef SYN_NODES_BASE_NODE_RECOVERY_BACKUP_SOURCE_H
#define SYN_NODES_BASE_NODE_RECOVERY_BACKUP_SOURCE_H

#include "nodes/service.h"

/* A read of SERVICE_ADMIN: u8 what, then
 *   CUT   u64 index: 0, or as the answer named it. Answers [made, index, source]: with made 1 there is a snapshot at or
 * behind that index, which is the one named, on the disk of `source`; with 0 it is being made: ask again with the index
 * that is named READ  u64 source, u64 index, u64 offset, u32 bytes. Answers [bytes, last]; null: another one has taken
 * its place, or another node leads: begin with CUT */
enum { BACKUP_SNAPSHOT = 1, BACKUP_READ = 2, BACKUP_READ_MAX = 1024 * 1024 };

enum query_result backup_query(struct node *n, struct node_group *g, const struct pending_read *rd, struct buf *reply,
                               enum reply_kind *kind);
void backup_read(struct node *n, struct node_group *g, const struct event *ev); /* EV_SNAP_RAW with seq */

#endif
