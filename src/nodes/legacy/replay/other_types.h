/* Finds the streams that the topic directory owns, which share their names with the keys of the store. */
#ifndef SYN_NODES_LEGACY_REPLAY_OTHER_TYPES_H
#define SYN_NODES_LEGACY_REPLAY_OTHER_TYPES_H

#include "nodes/service.h"

/* Returns the type of the key that another service has under this name, or NULL if there is none. With `named`, a name
 * that is only reserved counts too. */
const char *cache_other_type(const struct node_group *g, slice_t key, bool named);

#endif
