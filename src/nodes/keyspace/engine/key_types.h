/* What the key store calls for keys whose data lies outside it. Commands use key_type_info() (engine.h). */
#ifndef SYN_NODES_KEYSPACE_ENGINE_KEY_TYPES_H
#define SYN_NODES_KEYSPACE_ENGINE_KEY_TYPES_H

#include "utils/slice.h"

/* The callbacks of cache_sm_options for keys whose value is a handle. `group` is a struct node_group. */
void key_types_release(void *group, uint8_t type, slice_t handle);
void key_types_release_all(void *group);
uint64_t key_types_bytes(void *group);

#endif
