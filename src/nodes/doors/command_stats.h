/* Per-command statistics for INFO commandstats and INFO errorstats. */
#ifndef SYN_NODES_DOORS_COMMAND_STATS_H
#define SYN_NODES_DOORS_COMMAND_STATS_H

#include "nodes/doors/door.h"

/* The counters of one command since the node started, or since CONFIG RESETSTAT. doors.stats[i] belongs to the command
 * doors.table[i]. */
struct command_stats {
    uint64_t calls, failed; /* calls that were answered, and those of them that got an error */
    uint64_t rejected;      /* calls that were refused before they began */
    uint64_t ms;            /* total time from the start of each call to its reply */
};

/* Counts the reply that fills a slot. Does nothing if no command has begun in that slot. */
void command_stats_record(struct node *n, const struct door_slot *s, bool failed);

/* Counts a RESP error by its first word. */
void error_stats_record(struct doors *d, slice_t error);

/* Implements CONFIG RESETSTAT: zeroes the command and error statistics, and the totals of connections and commands. */
void command_stats_reset(struct doors *d);

/* Appends the "commandstats" section of INFO. */
void info_commandstats(struct node *n, struct buf *b);

/* Appends the "errorstats" section of INFO. */
void info_errorstats(struct node *n, struct buf *b);

#endif
