/* Serves the queries with which `synaxis backup` makes a group's leader create a snapshot, and then downloads that
 * snapshot in pieces (docs/internals/backup.md). */
#ifndef SYN_NODES_BASE_NODE_RECOVERY_BACKUP_SOURCE_H
#define SYN_NODES_BASE_NODE_RECOVERY_BACKUP_SOURCE_H

#include "nodes/service.h"

/* A backup query is a read that consists of the byte SERVICE_ADMIN, one of these codes, and the code's arguments.
 *
 * BACKUP_SNAPSHOT takes a u64 index, which is 0 in the first query. The reply is [made, index, source], where `source`
 * identifies the replying process. If `made` is 1, that node has a snapshot at `index`, which is at or after the
 * requested one. If it is 0, the snapshot is being written, and the client repeats the query with the returned index.
 *
 * BACKUP_READ takes u64 source, u64 index, u64 offset and u32 bytes, and returns at most BACKUP_READ_MAX bytes. The
 * reply is [bytes, last], where `last` is 1 at the end of the snapshot. It is null if the snapshot is gone or its
 * source cannot be reached; the client then starts again with BACKUP_SNAPSHOT.
 *
 * Under PBFT the other two codes are used, whose replies are the same on all correct replicas.
 *
 * BACKUP_MANIFEST takes a u64 index. For index 0 the reply is the node's applied index. Otherwise it is the manifest
 * (state_transfer/checkpoint.h) of the node's snapshot if that is at or after the index, or else null. The node then
 * asks the group for a snapshot, and the client repeats the query.
 *
 * BACKUP_PART takes the u64 index of a snapshot and a u32 number. The reply is the part that has the digest with that
 * number, counted from 0, or null if the node does not have it. */
enum { BACKUP_SNAPSHOT = 1, BACKUP_READ = 2, BACKUP_MANIFEST = 3, BACKUP_PART = 4, BACKUP_READ_MAX = 1024 * 1024 };

/* Executes a backup query. Returns QUERY_DONE with the reply in `reply` and *kind, QUERY_LATER if backup_read will
 * reply after a disk read, or QUERY_UNKNOWN if the query is malformed. */
enum query_result backup_query(struct node *n, struct node_group *g, const struct pending_read *rd, struct buf *reply,
                               enum reply_kind *kind);

/* Returns the node that must serve the query if that is a BACKUP_READ whose source is this node or a linked peer, or
 * a BACKUP_LOG that names a node. Otherwise it returns 0, and the query goes to the leader. A download thus outlasts a
 * change of leader. */
node_id_t backup_read_source(const struct node *n, slice_t query);

/* Serves a query for which backup_read_source has returned this node, whether or not it leads the group. `from` is the
 * requesting node, or 0 for this one. The reply may be sent before the function returns. */
void backup_read_here(struct node *n, struct node_group *g, uint64_t request, node_id_t from, slice_t query);

/* Replies to a BACKUP_READ query when its disk read completes, which is an EV_SNAP_RAW event with `seq` set. */
void backup_read(struct node *n, struct node_group *g, const struct event *ev);

#endif
