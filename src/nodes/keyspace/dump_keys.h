/* Encodes the keys of a restored node as an RDB file (docs/internals/replay.md, "Importing keys"). */
#ifndef SYN_NODES_KEYSPACE_DUMP_KEYS_H
#define SYN_NODES_KEYSPACE_DUMP_KEYS_H

#include "utils/key_sink.h"

struct node;

/* Passes the file to `sink`. `wall_ms` is the Unix time of the state, for groups that have not recorded theirs. The
 * node can only be freed afterwards. Returns false if the sink has failed, or with a message in `error`. */
bool node_dump_keys(struct node *n, uint64_t wall_ms, const struct key_sink *sink, struct buf *error);

#endif
