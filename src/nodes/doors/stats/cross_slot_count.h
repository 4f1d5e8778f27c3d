/* Counts the requests that use several hash slots (slot_span.h). */
#ifndef SYN_NODES_DOORS_STATS_CROSS_SLOT_COUNT_H
#define SYN_NODES_DOORS_STATS_CROSS_SLOT_COUNT_H

#include "nodes/node_state.h"

/* Counts a request if it has used `several` slots, and records the time for `synaxis promote`. */
static inline void cross_slot_count(struct node *n, enum metric_cross_slot kind, bool several)
{
    metrics_add_at(&n->metrics, METRIC_CROSS_SLOT_TOTAL, kind, several);
    if (several && kind != CROSS_SLOT_SPLITTABLE) {
        n->switching.cross_slot_ms = n->now_ms;
    }
}

#endif
