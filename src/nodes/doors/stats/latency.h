/* The latency monitor, which has one event, "command": a reply took at least latency-monitor-threshold. The slow log
 * measures the durations (slowlog.h). */
#ifndef SYN_NODES_DOORS_STATS_LATENCY_H
#define SYN_NODES_DOORS_STATS_LATENCY_H

#include "nodes/doors/door.h"

/* Records an event in doors.latency_events, which is allocated on demand and released with free(). */
void latency_record(struct node *n, uint64_t duration_ms);

extern const struct command_table latency_rows;

#endif
