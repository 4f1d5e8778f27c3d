/* The counters and rates of INFO stats, and the formats of INFO's fields. */
#ifndef SYN_NODES_DOORS_STATS_INFO_STATS_H
#define SYN_NODES_DOORS_STATS_INFO_STATS_H

#include "nodes/node_state.h"

/* Appends a numeric field. */
void info_put(struct buf *b, const char *name, uint64_t value);

/* Appends a size twice, as Redis does: in bytes, and in a "_human" field such as 1.50M. */
void info_put_size(struct buf *b, const char *name, uint64_t bytes);

/* Appends the fields of node.counters, and their rates. */
void info_stats_put(struct node *n, struct buf *b);

/* Takes a sample for the rates if one is due. Call it at the start of every turn. */
void info_stats_sample(struct node *n);

/* Makes INFO count from zero again. The counters of GET /metrics are not affected. */
void info_stats_reset(struct node *n);

#endif
