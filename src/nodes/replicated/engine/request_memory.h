/* Bounds the memory that one command, transaction or script takes on a replica, besides the keys that it stores
 * (docs/limits.md, "Memory for one request"). The bounds follow the group's SCRIPT_MEMORY, which is replicated
 * (ceiling.h), and apply from FEATURE_BOUNDED_ENTRIES on. */
#ifndef SYN_NODES_REPLICATED_ENGINE_REQUEST_MEMORY_H
#define SYN_NODES_REPLICATED_ENGINE_REQUEST_MEMORY_H

#include "nodes/replicated/engine/engine.h"

struct engine_machine;
struct execution;

/* No bound is lower than this, so that the smallest node can return every element that its clients can send. */
enum { REQUEST_BYTES_MIN = 32 * 1024 * 1024 };

/* Returns the size that a request or a reply may have in a group. This ignores the cluster version. */
uint64_t request_size_limit(const struct engine_machine *m);

/* Returns true if a group serves no blocked client until some of its pop records have ended. */
bool pop_records_are_full(const struct engine_machine *m, uint32_t cluster_version);

/* Returns `bytes`, which is a fixed limit for replies, or the group's limit if that applies and is lower. */
uint64_t request_reply_limit(const struct execution *x, uint64_t bytes);

/* Returns the limit for the temporary data of a unit, or UINT64_MAX if the cluster version has none. */
uint64_t request_memory_limit(const struct execution *x);

/* Returns true if the command may have this much temporary data in total, which it frees before it ends. Otherwise the
 * reply has an error, and the unit ends as it does at the work ceiling. */
bool command_may_borrow(struct command_context *c, uint64_t bytes);

/* Works like command_may_borrow() for bytes that stay in memory until the unit ends, and adds them to its account. */
bool command_hold(struct command_context *c, uint64_t bytes);

/* Adds bytes to the unit's account in the middle of a change. Beyond the limit, the unit has no work left. */
void unit_hold(struct execution *x, uint64_t bytes);

#endif
