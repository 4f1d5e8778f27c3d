/* Detects requests that work only because their names share a group, which resharding would change. The result feeds
 * synaxis_cross_slot_total, and never affects a reply or replicated state. */
#ifndef SYN_NODES_DOORS_STATS_SLOT_SPAN_H
#define SYN_NODES_DOORS_STATS_SLOT_SPAN_H

#include "utils/slice.h"

struct command;

/* The hash slots that a request has used so far. It starts zeroed. */
struct slot_span {
    uint16_t first; /* identifies the slot of the first name, or is 0 */
    bool several;
};

/* Adds the stored name of a key, stream, topic or lock. */
void slot_span_add(struct slot_span *span, slice_t name, bool is_lock);

/* Adds the names that decide where a command in this database runs. */
void slot_span_add_command(struct slot_span *span, const struct command *cmd, const slice_t *argv, uint32_t argc,
                           uint32_t database);

#endif
