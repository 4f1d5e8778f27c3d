/* Measures what a full database's keys have added in a group since it became full (docs/internals/tenants.md,
 * "Draining"). The overdraft begins with the first write beyond a limit, and ends with the first growth that fits. */
#ifndef SYN_NODES_CACHE_NODE_MACHINE_CACHE_SM_OVERDRAFT_H
#define SYN_NODES_CACHE_NODE_MACHINE_CACHE_SM_OVERDRAFT_H

#include "nodes/cache_node/machine/cache_sm.h"
#include "nodes/state_machine/tenant_rule.h"

/* The store keeps these rows of one number for each database. OVERDRAFT_ROW has 1 plus the size at which the overdraft
 * began, or 0. The rows before it belong to the allowances of cluster version 11. */
enum { ALLOWANCE_ROWS = 6, OVERDRAFT_ROW = ALLOWANCE_ROWS, OVERDRAFT_ROWS };

/* An entry calls this before it writes beyond a limit. It begins the overdraft, or moves its beginning down to the
 * present size, so that a database that has shrunk cannot grow back while it is still full. */
void cache_sm_begin_overdraft(struct cache_sm *m, uint32_t database);

/* Returns how much of the overdraft is used. Room that has since been freed or granted repays it. */
uint64_t cache_sm_overdrawn_bytes(const struct cache_sm *m, uint32_t database);

/* Returns by how much the database would be beyond the end of its overdraft with `bytes` more, or 0. */
uint64_t cache_sm_overshoot(const struct cache_sm *m, uint32_t database, uint64_t bytes);

/* Returns false if `bytes` exceed the database's whole limit and its overdraft together. */
bool cache_sm_could_hold(const struct cache_sm *m, uint32_t database, uint64_t bytes);

/* Returns true if `bytes` would not fit even if all databases were empty. */
bool cache_sm_exceeds_whole_limit(const struct cache_sm *m, uint32_t database, uint64_t bytes);

/* Returns LEVEL_HALF_DRAWN or LEVEL_OVERDRAWN if the database is full and has used that much, else LEVEL_AMPLE. */
enum tenant_level cache_sm_overdraft_level(const struct cache_sm *m, uint32_t database);

/* Returns the rows' share of the digest, which is 0 if all are empty. */
uint64_t sm_overdrafts_digest(const struct cache_sm *m);

/* These write the rows to a snapshot, and load one record. The latter returns false if it is malformed. */
void sm_overdrafts_save(struct cache_sm *m);
bool sm_overdraft_restore(struct cache_sm *m, struct reader *r);

#endif
