/* The keyspace notifications of the store. Commands use key_event() (replicated/engine/engine.h). */
#ifndef SYN_NODES_KEYSPACE_HOST_KEY_EVENTS_H
#define SYN_NODES_KEYSPACE_HOST_KEY_EVENTS_H

#include "utils/slice.h"

/* The callback `expired` of struct cache_sm_options. `group` is a struct node_group. */
void key_events_expired(void *group, slice_t name, bool only_fields, bool key_remains);

#endif
