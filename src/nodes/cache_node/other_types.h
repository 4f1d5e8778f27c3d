/* Looks up keys of other types than string, such as streams, in the same replica of a group (struct key_type_ops in
 * service.h). */
#ifndef SYN_NODES_CACHE_NODE_OTHER_TYPES_H
#define SYN_NODES_CACHE_NODE_OTHER_TYPES_H

#include "nodes/service.h"

/* What TYPE says of the key that another service has by this name. NULL: none has one. named: one that is no key yet
 * counts, too. */
const char *cache_other_type(const struct node_group *g, slice_t key, bool named);
const char *cache_sm_other_type(void *arg /* struct node_group */, slice_t key); /* cache_sm_options.other_type */

#endif
