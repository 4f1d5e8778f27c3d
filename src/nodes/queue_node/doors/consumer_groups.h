/* Finds a topic's consumer groups in its partitions. The topic directory knows only those that have had a consumer. */
#ifndef SYN_NODES_QUEUE_NODE_DOORS_CONSUMER_GROUPS_H
#define SYN_NODES_QUEUE_NODE_DOORS_CONSUMER_GROUPS_H

#include "nodes/queue_node/doors/queue_door.h"

/* The queries of this file have this number plus that of their Raft group as their part of a struct multi. */
enum { PART_OF_GROUP_SEARCH = 1 << 30 };

/* Adds queries to `m` that collect the names of all consumer groups. */
void group_search_all(struct multi *m);

/* Adds queries that make `m` fail with NOGROUP if the topic has consumer groups, but not this one, whose empty lists
 * would look healthy. */
void group_search_require(struct multi *m, slice_t group);

/* Takes the result of such a query. */
void group_search_take(struct multi *m, slice_t reply);

/* Returns true, once all results have been taken, if group_search_require() has to fail. */
bool group_search_has_failed(const struct multi *m);

/* Keeps a name out of group_search_put_others(). */
void group_search_exclude(struct multi *m, slice_t group);

/* Appends a row of QUEUE.GROUPS to m->out for each other consumer group that was found, and counts it in m->rows. */
void group_search_put_others(struct multi *m);

#endif
