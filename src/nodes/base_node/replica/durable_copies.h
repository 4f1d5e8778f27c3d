/* A read that asks how many replicas have a log entry on disk, for WAITAOF.
 *
 * The query is SERVICE_ADMIN, DURABLE_COPIES_QUERY and a u64 index, where 0 means the newest applied entry. The result
 * is a RESP array of that index, whether the asking node has the entry, and how many other replicas do. If the asking
 * node has no replica, the leader takes its place. */
#ifndef SYN_NODES_BASE_NODE_REPLICA_DURABLE_COPIES_H
#define SYN_NODES_BASE_NODE_REPLICA_DURABLE_COPIES_H

#include "nodes/base_node/reads.h"
#include "nodes/node_state.h"

/* The codes below this one belong to backups (backup_source.h). */
enum { DURABLE_COPIES_QUERY = 32 };

/* Answers the query. Returns QUERY_UNKNOWN if it is malformed. */
enum query_result durable_copies_query(const struct node *n, const struct node_group *g, const struct pending_read *rd,
                                       struct buf *reply);

#endif
