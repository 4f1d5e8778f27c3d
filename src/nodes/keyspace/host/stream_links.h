/* Connects a group's key store with its queue machine, which share the streams (replicated/engine/stream_key.h). Each
 * `group` is a struct node_group. */
#ifndef SYN_NODES_KEYSPACE_HOST_STREAM_LINKS_H
#define SYN_NODES_KEYSPACE_HOST_STREAM_LINKS_H

#include "nodes/node_state.h"

/* The callbacks release, release_all, external_bytes, stream_bytes and has_unlisted of struct cache_sm_options. */
void group_release_stream(void *group, uint8_t type, slice_t handle);
void group_release_streams(void *group);
uint64_t group_stream_bytes(void *group);
uint64_t group_database_stream_bytes(void *group, uint32_t database);
bool group_has_streams_without_keys(void *group);

/* The callbacks key_stream, has_room and has_free_room of struct queue_sm_options. */
uint64_t group_stream_root(void *group, slice_t name);
bool group_stream_has_room(void *group, slice_t name, uint64_t bytes);
bool group_stream_has_free_room(void *group, slice_t name, uint64_t bytes);

/* Carries out stream_key_prepare_update() in the entry `e`. */
void stream_key_update(struct node *n, struct node_group *g, const struct applied_op *e, slice_t name, uint64_t ttl_ms);

#endif
