/* What a node may ask of the locks where replicas may lie (docs/internals/locks.md, "Where replicas may lie"). */
#ifndef SYN_NODES_LOCK_MANAGER_MAY_ASK_H
#define SYN_NODES_LOCK_MANAGER_MAY_ASK_H

#include "utils/slice.h"

#include <stdbool.h>
#include <stdint.h>

/* Of each kind of operation. A kind that the table leaves out is asked for by nobody, and test_may_ask says so. */
enum may_ask {
    MAY_ASK_UNSAID,
    MAY_ASK_NOBODY, /* what only a leader says, or one group to another */
    MAY_ASK_CLIENT, /* what its clients may ask for, or what is about nobody else */
    MAY_ASK_OWN,    /* about a request of its present life */
    MAY_ASK_PAST,   /* about an earlier life of its own */
    MAY_ASK_BARE,   /* with nothing in it: the replicated state says what follows */
};
enum may_ask locks_may_ask_kind(uint32_t kind);

/* op: an operation as the log has it, asked for by the node whose present life is `origin` (base_node/asker.h).
 * What cluster version `rules` does not have is refused, as an older program refuses what it cannot decode. */
bool locks_may_ask(slice_t op, uint64_t origin, uint32_t rules);

#endif
