/* Applies the work budget of scripts (cache_node/script_budget.h) to ATOMIC entries. An `op` is a cache entry without
 * its leading service ID. */
#ifndef SYN_NODES_LEGACY_REPLAY_SCRIPT_ENTRIES_H
#define SYN_NODES_LEGACY_REPLAY_SCRIPT_ENTRIES_H

#include "nodes/service.h"

/* Returns true if op has a script, and the group's budget is spent. Depends only on the replicated state. */
bool script_budget_defers(const struct node_group *g, slice_t op);

/* Returns true if replicas skip the entry, because the budget defers it and it is not a duplicate. */
bool legacy_skips_script(const struct node_group *g, slice_t op);

/* Answers services_entry_is_costly() for an entry in one of the old formats. */
bool legacy_entry_is_costly(const struct node_group *g, slice_t payload);

#endif
