/* The parts of keyspace notifications that only the engine and the store use. Commands use key_event() (engine.h). */
#ifndef SYN_NODES_KEYSPACE_HOST_KEY_EVENTS_H
#define SYN_NODES_KEYSPACE_HOST_KEY_EVENTS_H

#include "nodes/replicated/engine/engine.h"

/* Returns true if the event "new" is enabled and the key does not exist. Call it before the key is written, and then
 * key_created_event() if the write has succeeded. */
bool key_would_be_new(struct command_context *c, slice_t name);
void key_created_event(struct command_context *c, slice_t name);

/* The callback `expired` of struct cache_sm_options. `group` is a struct node_group. */
void key_events_expired(void *group, slice_t name, bool only_fields, bool key_remains);

#endif
