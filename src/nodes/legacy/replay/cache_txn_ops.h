/* The cache's part in transactions (struct txn_ops in service.h). */
#ifndef SYN_NODES_LEGACY_REPLAY_CACHE_TXN_OPS_H
#define SYN_NODES_LEGACY_REPLAY_CACHE_TXN_OPS_H

#include "nodes/cache_node/machine/cache_sm.h"
#include "nodes/legacy/replay/cache_entries.h"
#include "nodes/service.h"

/* The cache's transaction hooks. They lack add_op, because no such part is built any more. */
extern const struct txn_ops CACHE_TXN_OPS;

/* An ATOMIC entry begins with a u8 kind and three u64 fields that identify the request (cache_put_head), which make up
 * ATOMIC_HEAD_BYTES. Then come a u8 enum cache_multi, the u64 wall time and, at ATOMIC_COUNT_AT, the u32 number of
 * operations. */
enum { ATOMIC_HEAD_BYTES = 1 + 3 * 8, ATOMIC_COUNT_AT = ATOMIC_HEAD_BYTES + 1 + 8 };

#endif
