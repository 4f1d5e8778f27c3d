/* What a command may learn from the node that runs it outside the log. An entry has no hints, because replicas would
 * get different answers. keyspace/host/local_hints.c implements these functions. */
#ifndef SYN_NODES_REPLICATED_ENGINE_LOCAL_HINTS_H
#define SYN_NODES_REPLICATED_ENGINE_LOCAL_HINTS_H

#include "nodes/replicated/channels.h"
#include "utils/buf.h"
#include "utils/settings/eviction_policy.h"

struct command_context;
struct local_hints;

uint64_t hints_random(const struct local_hints *h);

/* Returns true if a write may be tried outside the log, in case it changes nothing. A poll is an XREADGROUP. */
bool hints_tries_writes(const struct local_hints *h, bool is_poll);

/* Returns true if a script may be tried outside the log. */
bool hints_tries_scripts(const struct local_hints *h);

/* Returns the number of a channel's subscribers in the cluster, without those by pattern. */
uint64_t hints_subscribers(const struct local_hints *h, enum subscription_kind kind, slice_t channel);

/* With write-back, returns true if a write may lack room, so that the key's owner must not acknowledge it. */
bool hints_write_needs_leader(const struct local_hints *h, uint32_t database);

/* These return what OBJECT IDLETIME and OBJECT FREQ show. `is_cached` says that the command runs on a cached copy. */
uint32_t hints_idle_seconds(const struct local_hints *h, slice_t key, bool is_cached);
uint32_t hints_frequency(const struct local_hints *h, slice_t key);
enum eviction_policy hints_policy(const struct local_hints *h, uint32_t database);

/* Notes a command that a dry run cannot execute. Returns true if the script may still be admitted, and should go on. */
bool hints_skip_call(const struct local_hints *h, struct command_context *c);

#endif
