/* What commands are counted for (command_stats.c). */
#ifndef SYN_NODES_DOORS_COMMAND_STATS_H
#define SYN_NODES_DOORS_COMMAND_STATS_H

#include "nodes/doors/door.h"

/* Of one command since the start, or since CONFIG RESETSTAT; doors.stats has them in the places of doors.table. */
struct command_stats {
    uint64_t calls, failed; /* that were answered; with an error */
    uint64_t rejected;      /* that never began */
    uint64_t ms;            /* from each to its answer */
};

void command_stats_record(struct node *n, const struct door_slot *s, bool failed);
void command_stats_reset(struct doors *d);
void info_commandstats(struct node *n, struct buf *b);
void info_errorstats(struct node *n, struct buf *b);

#endif
